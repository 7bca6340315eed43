//! Reads the file of an erasure order, or a list of erasures' receipts, and tells the page what it says.

use scribe_proof::erasure::{Action, Erasure, ErasureError, InArchive};
use scribe_proof::included_erasure::IncludedErasure;
use scribe_proof::order_file::{
    OrderFileError, OrderVerdict, OrderVerifier, format_of, listed_receipt,
};
use scribe_proof::query::{counted, grouped};
use scribe_proof::{Entry, Policy, PolicyError, Receipt, ReceiptError, SystemKind};

use super::{Members, describe_checkpoint, describe_cosigners, describe_entry, refusal};
use crate::json::Json;

/// A file that is being read.
#[derive(Debug)]
pub(super) struct ErasureFile {
    policy: Policy,
    lines: u64,
    /// Reads all lines, if the first is that of an order.
    order: Option<OrderVerifier>,
    /// The entries of a list.
    entries: Vec<Json>,
    /// Whether each of them calls the list partial, as the lines of an order do.
    is_partial: bool,
    /// The last line so far, whose checkpoint the page shows.
    last: Vec<u8>,
}

fn without_mark(line: &[u8]) -> &[u8] {
    line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line)
}

impl ErasureFile {
    /// `None` if this is the first line of another kind of file.
    pub(super) fn begun_by(line: &[u8], policy: Policy) -> Option<ErasureFile> {
        let line = without_mark(line);
        line.trim_ascii_start()
            .strip_prefix(b"{")?
            .trim_ascii_start()
            .strip_prefix(br#""erasure""#)?;
        let order = format_of(line).map(|_| OrderVerifier::default());
        let (entries, last) = (Vec::new(), Vec::new());
        Some(ErasureFile { policy, lines: 0, order, entries, is_partial: true, last })
    }

    pub(super) fn line(&mut self, line: &[u8]) -> Result<(), Members> {
        self.lines += 1;
        let line = if self.lines == 1 { without_mark(line) } else { line };
        if line.trim_ascii().is_empty() {
            return Ok(());
        }
        line.clone_into(&mut self.last);
        let read = match &mut self.order {
            Some(order) => order.line(line, &self.policy),
            None => self.add_to_list(line),
        };
        read.map_err(|error| refused(self.lines, &error))
    }

    fn add_to_list(&mut self, line: &[u8]) -> Result<(), OrderFileError> {
        // An order's file with a changed first line must not pass as a list.
        if self.is_partial && format_of(line).is_some() {
            return Err(OrderFileError::Line("an earlier line of the order's file was changed"));
        }
        let (found, is_partial) = self.verified(line)?;
        self.is_partial &= is_partial;
        self.entries.push(describe_entry(&found.entry));
        Ok(())
    }

    fn verified(&self, line: &[u8]) -> Result<(IncludedErasure, bool), OrderFileError> {
        let (text, is_partial) =
            listed_receipt(line).ok_or(OrderFileError::Line("it has no receipt"))?;
        let receipt = Receipt::parse(&text)?;
        match IncludedErasure::new(receipt.verify(&self.policy)?, receipt) {
            Ok(found) => Ok((found, is_partial)),
            Err(ErasureError::UnknownVersion(later)) => Err(OrderFileError::Format(later.into())),
            Err(_) => Err(OrderFileError::Line("its receipt is not that of an erasure entry")),
        }
    }

    /// Answers `{ok, proves, checkpoint, cosigned}`. A list adds `entries`. An order adds `order`, and joins `orders`.
    pub(super) fn end(self, orders: &mut Vec<OrderVerdict>) -> Result<Members, Members> {
        let (last, _) = self.verified(&self.last).map_err(|error| refused(self.lines, &error))?;
        let mut members = vec![
            ("ok", Json::Flag(true)),
            ("checkpoint", describe_checkpoint(&last.entry)),
            ("cosigned", describe_cosigners(last.entry.report())),
        ];
        let Some(order) = self.order else {
            members.extend([
                ("proves", Json::text("erasures")),
                ("entries", Json::List(self.entries)),
            ]);
            return Ok(members);
        };
        let verdict = order.finish().map_err(|error| refused(self.lines + 1, &error))?;
        members.extend([("proves", Json::text("order")), ("order", describe_order(&verdict))]);
        orders.push(verdict);
        Ok(members)
    }
}

fn refused(line: u64, error: &OrderFileError) -> Members {
    let cause = if let OrderFileError::Receipt(cause) = error { Some(cause) } else { None };
    let is_later = matches!(error, OrderFileError::Format(_))
        || cause.is_some_and(ReceiptError::needs_newer_version);
    let has_other_key =
        matches!(cause, Some(ReceiptError::Signature(PolicyError::NotSigned { .. })));
    let step = cause.map_or("evidence", ReceiptError::step);
    let mut members = refusal(step, format!("line {line}: {error}"), cause);
    members
        .extend([("later", Json::Flag(is_later)), ("other_ledger_key", Json::Flag(has_other_key))]);
    members
}

fn describe_order(verdict: &OrderVerdict) -> Json {
    let by_key = verdict.values_by_key.iter().map(|(key, values)| {
        Json::Object(vec![("key", Json::text(key)), ("values", Json::text(values))])
    });
    Json::Object(vec![
        ("reference", Json::text(&verdict.reference)),
        ("values", Json::text(verdict.values)),
        ("has_further_values", Json::Flag(verdict.stated_values > 0)),
        ("is_done", Json::Flag(verdict.done_ms.is_some())),
        ("leaves_values", Json::Flag(verdict.leaves_values() || verdict.may_keep_versions)),
        ("by_key", Json::List(by_key.collect())),
        ("sentences", Json::List(verdict.sentences().iter().map(Json::text).collect())),
    ])
}

/// What an erasure entry says. `None` for any other entry.
pub(super) fn said_by(entry: &Entry) -> Option<String> {
    if entry.system_kind != Some(SystemKind::Erasure) {
        return None;
    }
    let Erasure { action, keys, requested, reference, .. } =
        Erasure::parse(&entry.key, &entry.body).ok()?;
    let age = |ms: u64| match ms % 86_400_000 {
        0 => counted(ms / 86_400_000, "day"),
        _ => counted(ms.div_ceil(1_000), "second"),
    };
    let says = match action {
        Action::Erase { ground, below, only_last } => {
            let what = match only_last {
                true => format!("entry {} of {keys}", grouped(below.get() - 1)),
                false => format!("{keys} in the first {} entries", grouped(below.get())),
            };
            format!("erase {what}, on the ground “{}”", ground.name())
        }
        Action::Hold { age_ms: 0 } => format!("hold {keys}"),
        Action::Hold { age_ms } => format!("hold {keys} while younger than {}", age(age_ms)),
        Action::Retain { age_ms } => format!("erase {keys} after {}", age(age_ms)),
        Action::Guard { delay_ms, second_author } => {
            let second = if second_author { "a" } else { "no" };
            format!("an erasure needs a delay of {} and {second} second author", age(delay_ms))
        }
        Action::End { of } => format!("end entry {}", grouped(of.get())),
        Action::Done { below, archive } => {
            let but = match archive {
                InArchive::MayKeepVersions => ", but the archive's store may keep older versions",
                _ => "",
            };
            format!("the erasures in the first {} entries are done{but}", grouped(below.get()))
        }
        Action::Allow { principal } => format!("p{principal} may erase {keys}"),
        _ => return None,
    };
    let request = if requested { "only a request: " } else { "" };
    let reference = if reference.is_empty() { reference } else { format!(" ({reference})") };
    Some(format!("{request}{says}{reference}"))
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::super::tests::{answer, put};
    use super::super::{Input, Session};

    fn read(vkey: &str, file: &str) -> Value {
        let mut session = Session::default();
        put(&mut session, Input::Trust, vkey.as_bytes());
        session.read_trust();
        session.evidence_begin(false);
        put(&mut session, Input::Piece, file.as_bytes());
        session.evidence_piece();
        if answer(&session)["ok"] == true {
            session.evidence_end(false);
        }
        answer(&session)
    }

    #[test]
    fn order_files_get_the_verdict_of_the_vectors_and_never_pass_as_lists() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../testdata/order-files.json");
        let vectors: Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
        let vkey = vectors["vkey"].as_str().unwrap();
        for case in vectors["cases"].as_array().unwrap() {
            let file = case["file"].as_str().unwrap();
            let found = read(vkey, &format!("\u{feff}{}", file.replace('\n', "\r\n")));
            match case["error"].as_str() {
                Some(error) => assert!(found["error"].as_str().unwrap().contains(error), "{found}"),
                None => assert_eq!(found["order"]["values"], case["values"].to_string()),
            }
        }
        let file = vectors["cases"][0]["file"].as_str().unwrap();
        for (from, to) in [
            (r#""order""#, r#""other""#),
            (r#""format":1"#, r#""format":1,"format":1"#),
            (r#""format":1"#, r#""format":1,"more":1"#),
            (r#""left":0"#, r#""left":"0""#),
        ] {
            assert_eq!(read(vkey, &file.replacen(from, to, 1))["ok"], false, "{to}");
        }
        assert_eq!(read(vkey, &file.replace(r#""order""#, r#""other""#))["proves"], "erasures");
    }
}
