//! Compares the pages of a query, and signed results, with a scan of the final ledger.

use scribe_proof::evidence::signed::{Statement, Verifier};
use scribe_proof::{LeafKind, Policy};
use serde_json::Value;

use super::proofs::invalid;
use super::response::{items, number};
use super::view::{View, same};
use super::{CheckResult, FIELD, Row, require};

impl View<'_> {
    fn uses_event_time(&self) -> bool {
        self.request.has("?time") || self.request.has("?described")
    }

    /// Whether a version is a result; `None` if it is undecided.
    fn is_result(&self, row: &Row) -> Option<bool> {
        let request = self.request;
        let filter = match (request.number(".group"), &row.value) {
            (None, _) => Some(true),
            (Some(_), None) => return Some(false),
            (Some(group), Some(value)) => value
                .starts_with('{')
                .then(|| value.starts_with(&format!("{{\"{FIELD}\":{group},"))),
        };
        let period =
            request.number("?from").unwrap_or(0)..request.number("?until").unwrap_or(u64::MAX);
        let in_period = match self.uses_event_time() && period != (0..u64::MAX) {
            // No value of the mix has a time.
            true => None,
            false => Some(period.contains(&row.timestamp_ms)),
        };
        match (filter, in_period) {
            (Some(false), _) | (_, Some(false)) => Some(false),
            _ => filter.and(in_period),
        }
    }

    /// The versions with this outcome among `size` entries, in the order of the query. None of them is ever erased.
    fn queried(&self, size: u64, outcome: Option<bool>) -> Vec<u64> {
        let request = self.request;
        let name = request.text(".name").unwrap_or_default();
        let mut all: Vec<u64> = (request.number("?since").unwrap_or(0)..size).collect();
        all.retain(|index| {
            let row = &self.ledger.rows[*index as usize];
            row.kind != LeafKind::System
                && (row.key == name || (name.ends_with('/') && row.key.starts_with(name)))
                && row.timestamp_ms >= request.number("?appended_since").unwrap_or(0)
                && row.erased_by.is_none()
                && self.is_result(row) == outcome
        });
        if !request.has("?oldest_first") {
            all.reverse();
        }
        all
    }

    pub(super) fn signed_result(&self) -> CheckResult<u64> {
        let request = self.request;
        let mut verifier = Verifier::new(Policy::from_key(self.key.clone()).map_err(invalid)?);
        let mut found = Vec::new();
        for line in request.earlier.text.lines().chain(self.response.text().lines()) {
            let Some(row) = verifier.line(line.as_bytes()).map_err(invalid)? else { continue };
            let index = self.included(&row.entry)?;
            let erased_by = self.ledger.row(index)?.erased_by;
            let is_erased = erased_by.is_some_and(|by| by < row.entry.tree_size().get());
            same("whether the note's tree erases the value", row.value.is_none(), is_erased)?;
            found.extend(erased_by.is_none().then_some(index));
        }
        let Statement::Query(result) = verifier.finish().map_err(invalid)? else {
            return Err("the file is no signed result".to_owned());
        };
        same(
            "whether the file is described",
            result.asked.query.is_described(),
            request.has("?described"),
        )?;
        // The first part chose the size, before this request began.
        let floor = if request.has("?cursor") { 0 } else { self.floor };
        let size = self.check_size(result.asked.at, View { floor, ..*self }.sizes())?;
        require!(
            self.ledger.size_at(result.asked.as_of_ms) <= size,
            "an entry of the file's time lies after its {size} entries"
        );
        let mut expected = self.queried(size, (!request.has("?undecided")).then_some(true));
        if result.is_partial {
            expected.truncate(found.len());
        } else if self.ledger.erasures.is_empty() {
            let counts = [Some(true), None].map(|outcome| self.queried(size, outcome).len() as u64);
            same("the signed counts", [result.tally.results, result.tally.undecided()], counts)?;
        }
        same("the versions of the signed result", found, expected).map(|()| size)
    }

    pub(super) fn query(&self) -> CheckResult<u64> {
        let (size, request, json) = (self.size()?, self.request, &self.response.json);
        let mut found = [request.earlier.indexes.clone(), self.whole_entries(size)?].concat();
        found.retain(|index| self.ledger.row(*index).is_ok_and(|row| row.erased_by.is_none()));
        let mut expected = self.queried(size, (!request.has("?undecided")).then_some(true));
        if !json["next"].is_null() {
            expected.truncate(found.len());
        }
        same("the versions of the query", found, expected)?;
        if self.ledger.erasures.is_empty() && !request.has("?cursor") && json["next"].is_null() {
            let count = |name| number(&json["counts"], name);
            let results = self.queried(size, Some(true)).len() as u64;
            same("the number of results", count("results")?, results)?;
            let undecided = count("unreadable")? + count("untimed")?;
            same(
                "the number of undecided versions",
                undecided,
                self.queried(size, None).len() as u64,
            )?;
            let sum = |all: &Value, count: fn(&Value) -> &Value| -> u64 {
                items(all).iter().filter_map(|one| count(one).as_u64()).sum()
            };
            let grouped = sum(&json["groups"]["values"], |group| &group["count"]);
            same(
                "the sum of the groups",
                grouped,
                if request.has("?count_by") { results } else { 0 },
            )?;
            let has_bars = request.has("?chart") && !self.uses_event_time();
            let bars = sum(&json["chart"]["bars"], |bar| &bar[1]);
            same("the sum of the chart", bars, if has_bars { results } else { 0 })?;
        }
        Ok(size)
    }
}
