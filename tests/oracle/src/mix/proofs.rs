//! Verifies receipts, answers and evidence files, and compares what they prove with a scan of the final ledger.

use std::fmt::Display;
use std::ops::Range;

use scribe_proof::evidence::Verifier;
use scribe_proof::{
    Answer, Entry, Included, LeafIndex, LeafKind, Question, Receipt, Search, SearchAnswer, TreeSize,
};
use serde_json::Value;

use super::response::{is_fault, items};
use super::view::{View, same};
use super::{CheckResult, FIELD, PREFIX, require};

pub(super) fn invalid(error: impl Display) -> String {
    format!("the proof is not valid: {error}")
}

impl View<'_> {
    pub(super) fn included(&self, entry: &Included<Entry>) -> CheckResult<u64> {
        let index = entry.index().get();
        same("the proved leaf", entry.leaf_hash, self.ledger.row(index)?.leaf_hash).map(|()| index)
    }

    /// Returns the index that a receipt proves.
    pub(super) fn receipt(&self, text: &str) -> CheckResult<u64> {
        self.included(
            &Receipt::parse(text).and_then(|receipt| receipt.verify(self.key)).map_err(invalid)?,
        )
    }

    /// Checks the receipts that `Scribe-Prove` asked for.
    pub(super) fn attached_proof(&self, proof: &Value, entries: Range<u64>) -> CheckResult {
        let receipts = items(&proof["receipts"]).iter();
        let proved: CheckResult<Vec<u64>> =
            receipts.map(|text| self.receipt(text.as_str().unwrap_or_default())).collect();
        same("the entries with a receipt", proved?, entries.collect())
    }

    pub(super) fn receipts(&self) -> CheckResult<u64> {
        let results = items(&self.response.json["receipts"]);
        same("the number of receipts", results.len(), self.request.wanted.len())?;
        let mut size = 0;
        for (result, (key, asked)) in results.iter().zip(&self.request.wanted) {
            let index = match result["error"]["code"].as_str() {
                None => Some(self.receipt(result["receipt"].as_str().unwrap_or_default())?),
                Some("not_found") => None,
                Some("future") if *asked >= Some(self.known()) => continue,
                Some(code) if is_fault(code) => continue,
                Some(code) => return Err(format!("a receipt is refused with `{code}`")),
            };
            size = size.max(self.found(key, *asked, index)?);
        }
        Ok(size)
    }

    /// A proof may leave out the ledger's own entries at the end: they change no key.
    fn proved_size(&self, size: TreeSize) -> CheckResult<u64> {
        let (mut least, most) = self.sizes().into_inner();
        while least > 0 && self.ledger.is(least - 1, LeafKind::System) {
            least -= 1;
        }
        self.check_size(size.get(), least..=most)
    }

    /// The versions that a proof about keys must have, ascending.
    fn claimed(&self, size: u64) -> Vec<u64> {
        let key = self.request.key();
        let mut versions: Vec<u64> = match self.request.text("?proves") {
            Some("latest") => self.ledger.newest(key, size).into_iter().collect(),
            Some("history") => self.ledger.versions(key, size).to_vec(),
            _ => self.range(size).map(|(_, index)| index).collect(),
        };
        versions.retain(|index| Some(*index) >= self.request.number("?since"));
        versions.sort_unstable();
        versions
    }

    pub(super) fn answer(&self) -> CheckResult<u64> {
        let request = self.request;
        let bytes = |name| request.text(name).map(str::as_bytes);
        let key = request.key().as_bytes();
        let question = match (request.text("?proves"), bytes("?prefix")) {
            (Some("find"), _) => return self.search_answer(),
            (Some("latest"), _) => Question::latest(key),
            (Some("history"), _) => {
                Question::history(key, LeafIndex::new(request.number("?since").unwrap_or(0)))
            }
            (_, Some(prefix)) => Question::prefix(prefix),
            (_, None) => Question::list(bytes("?start").unwrap_or_default(), bytes("?end")),
        };
        let answer = Answer::parse(self.response.text()).map_err(invalid)?;
        let at = self.at().map(|_| answer.at());
        let proved = answer.verify(self.key, &question, at).map_err(invalid)?;
        self.included(proved.state())?;
        let size = self.proved_size(proved.at())?;
        let mut found: Vec<u64> =
            proved.versions.iter().map(|version| version.index.get()).collect();
        found.sort_unstable();
        same("the proved versions", found, self.claimed(size)).map(|()| size)
    }

    fn search_answer(&self) -> CheckResult<u64> {
        let [value, from, until] =
            ["?value", "?from", "?until"].map(|name| self.request.number(name));
        let search =
            Search::new(PREFIX, FIELD, value.unwrap_or_default().to_string()).between(from, until);
        let answer = SearchAnswer::parse(self.response.text()).map_err(invalid)?;
        let at = self.at().and(self.response.tree_size()).map(TreeSize::new);
        let proved =
            answer.verify(self.key, &search, search.places().start, at).map_err(invalid)?;
        self.included(&proved.entry)?;
        let size = self.proved_size(proved.at)?;
        let found = proved.records.iter().map(|record| record.place.index.get()).collect();
        same("the proved matches", self.unerased(found), self.matches(size, true)).map(|()| size)
    }

    pub(super) fn evidence(&self) -> CheckResult<u64> {
        let request = self.request;
        let (mut verifier, mut found) = (Verifier::new(self.key), Vec::new());
        for line in request.earlier.text.lines().chain(self.response.text().lines()) {
            for hit in verifier.line(line.as_bytes()).map_err(invalid)? {
                let index = hit.version.index.get();
                if let (Some(value), true) =
                    (&self.ledger.row(index)?.value, request.has("?values"))
                {
                    same(
                        "the value",
                        hit.opened.as_ref().map(|opened| &opened.value[..]),
                        Some(value.as_bytes()),
                    )?;
                }
                found.push(index);
            }
        }
        let proved = verifier.finish().map_err(invalid)?;
        self.included(&proved.state)?;
        let reach = proved.reach.get();
        require!(
            request.has("?at") || Some(reach) >= request.number("?known"),
            "the file reaches only {reach} entries"
        );
        // The first part chose the size, before this request began.
        let floor = if request.has("?cursor") { 0 } else { self.floor };
        let size = View { floor, ..*self }.proved_size(proved.at)?;
        let mut expected = match request.has("?field") {
            true => self.matches(size, request.has("?all")),
            false => self.unerased(self.claimed(size)),
        };
        if request.text("?proves") == Some("list") {
            expected.retain(|index| self.ledger.is(*index, LeafKind::Put));
        }
        same("the results of the file", self.unerased(found), expected).map(|()| size)
    }
}
