//! Reads the lines of a signed result, or of the file of one value, and tells the page what they say.

use std::collections::BTreeMap;

use scribe_proof::description::Roles;
use scribe_proof::evidence::EvidenceError;
use scribe_proof::evidence::signed::{Row, SignedResult, Statement, Verifier};
use scribe_proof::filter::Content;
use scribe_proof::query::{Timeline, Undecided};
use scribe_proof::{Policy, PolicyReport, readable};

use super::evidence::{ROWS_MAX, describe_value};
use super::table::Table;
use super::{Input, Session, describe_checkpoint, describe_entry, kind_name};
use crate::json::Json;

type Members = Vec<(&'static str, Json)>;

/// A file that is being read. The page shows and saves nothing of it before the whole file is valid.
#[derive(Debug)]
pub(super) struct SignedFile {
    policy: Policy,
    verifier: Verifier,
    /// Whether the page wants the table, or the one value.
    is_saving: bool,
    table: Option<Table>,
    /// The first rows: those of a described result by event time and leaf index, others by their position.
    rows: BTreeMap<(u64, u64), Json>,
    pub(super) listed: u64,
}

impl SignedFile {
    pub(super) fn new(policy: Policy, is_saving: bool) -> SignedFile {
        let verifier = Verifier::new(policy.clone());
        SignedFile { policy, verifier, is_saving, table: None, rows: BTreeMap::new(), listed: 0 }
    }

    pub(super) fn line(&mut self, line: &[u8]) -> Result<(), EvidenceError> {
        let row = self.verifier.line(line)?;
        if self.is_saving && self.table.is_none() {
            self.table = self
                .verifier
                .asked()
                .map(|asked| Table::new(asked.undecided, asked.query.is_described()));
        }
        let Some(row) = row else { return Ok(()) };
        self.listed += 1;
        let roles = self.verifier.asked().and_then(|asked| asked.query.roles(&row.version()));
        let place = match roles {
            Some(_) => (row.event_ms.unwrap_or(u64::MAX), row.entry.index().get()),
            None => (0, self.listed),
        };
        if self.rows.len() < ROWS_MAX
            || self.rows.last_key_value().is_some_and(|(last, _)| place < *last)
        {
            self.rows.insert(place, describe_row(&row, roles.as_ref()));
        }
        if self.rows.len() > ROWS_MAX {
            self.rows.pop_last();
        }
        if let Some(table) = &mut self.table {
            table.push_signed(&row, kind_of(&row), roles.as_ref());
        }
        Ok(())
    }

    /// The next part of the table.
    pub(super) fn csv(&mut self) -> Json {
        self.table.as_mut().map_or(Json::Null, |table| Json::Text(table.take()))
    }
}

impl Session {
    /// Answers `{ok, proves, rows, listed, csv, csv_note, checkpoint, cosigned}`. A query adds `signed`. One value adds `entry`, `metadata`
    /// and `value_hex`, and [`Session::value_begin`] may follow.
    pub(super) fn signed_end(
        &mut self,
        mut file: SignedFile,
        has_key: bool,
    ) -> Result<(), EvidenceError> {
        file.table.iter_mut().for_each(Table::flush);
        let is_unsorted = file.table.as_ref().is_some_and(|table| !table.is_sorted());
        let mut members = vec![
            ("ok", Json::Flag(true)),
            ("csv", file.csv()),
            ("csv_note", Json::maybe(is_unsorted.then_some(Timeline::UNSORTED))),
            ("rows", Json::List(file.rows.into_values().collect())),
            ("listed", Json::text(file.listed)),
        ];
        match file.verifier.finish()? {
            Statement::Query(mut result) => {
                if has_key && self.refuses_key(result.asked.prefix.as_bytes()) {
                    return Ok(());
                }
                let names = String::from_utf8_lossy(&self.inputs[Input::MayLack as usize]);
                result.may_lack = names
                    .lines()
                    .filter_map(|name| result.asked.query.parse_field(name).ok())
                    .collect();
                let count = String::from_utf8_lossy(&self.inputs[Input::AcceptedErasures as usize]);
                result.accepted_erasures = count.parse().unwrap_or(0);
                members.extend(describe_query(&result, &file.policy));
            }
            Statement::Entry(row) => {
                if has_key && self.refuses_key(&row.entry.key) {
                    return Ok(());
                }
                members.extend(describe_one_value(&row, &file.policy, file.is_saving));
                self.entry = Some(row.entry);
            }
            _ => {
                self.fail("evidence", "this page cannot show this kind of file");
                return Ok(());
            }
        }
        self.tell(members);
        Ok(())
    }
}

fn describe_query(result: &SignedResult, policy: &Policy) -> Members {
    let tree = result.checkpoint.checkpoint();
    let report = policy.evaluate(&result.checkpoint).ok();
    let checkpoint = vec![
        ("origin", Json::text(&tree.origin)),
        ("tree_size", Json::text(tree.size)),
        ("root_hash", Json::text(tree.root)),
        ("signed_by", Json::maybe(report.as_ref().map(|report| &report.log))),
    ];
    vec![
        ("proves", Json::text("query")),
        ("signed", describe_result(result)),
        ("checkpoint", Json::Object(checkpoint)),
        ("cosigned", report.map_or(Json::Null, |report| cosigned(policy, &report))),
    ]
}

fn describe_result(result: &SignedResult) -> Json {
    let SignedResult { asked, tally, .. } = result;
    // The page gives `name` back as it is.
    let absent = result.acceptable_fields().map(|field| {
        Json::Object(vec![
            ("name", Json::Text(field.name.clone())),
            ("shown", Json::text(&field.name)),
            ("lacking", Json::maybe(asked.query.role_of(field).map(|_| field.objects))),
        ])
    });
    let has_chosen_start = asked.since.or(asked.appended_since_ms).is_some();
    Json::Object(vec![
        ("prefix", Json::text(readable::show_key(asked.prefix.as_bytes()))),
        ("filter", Json::text(asked.query.filter.as_str())),
        ("time_field", Json::maybe(asked.query.time.as_ref())),
        ("is_described", Json::Flag(asked.query.is_described())),
        ("from_ms", Json::maybe(asked.query.from_ms)),
        ("until_ms", Json::maybe(asked.query.until_ms)),
        ("since", Json::maybe(asked.since)),
        ("appended_since_ms", Json::maybe(asked.appended_since_ms)),
        ("at", Json::text(asked.at)),
        ("as_of_ms", Json::text(asked.as_of_ms)),
        ("limit", Json::maybe(asked.limit)),
        ("lists_undecided", Json::Flag(asked.undecided)),
        ("skips_older", Json::Flag(tally.early > 0 && tally.ahead == 0)),
        ("has_chosen_start", Json::Flag(has_chosen_start)),
        ("results", Json::text(tally.results)),
        ("undecided", Json::text(tally.undecided())),
        ("signers", Json::text(result.signers.signed)),
        ("nodes", Json::text(result.signers.nodes)),
        ("absent", Json::List(absent.collect())),
        ("acceptable_erasures", Json::maybe(result.acceptable_erasures())),
        ("exceptions", Json::maybe(result.exceptions())),
        ("open", Json::List(result.gaps().iter().map(|gap| Json::text(gap.name())).collect())),
        ("sentences", Json::List(result.sentences().iter().map(Json::text).collect())),
    ])
}

fn describe_one_value(row: &Row, policy: &Policy, is_saving: bool) -> Members {
    let metadata = match row.version().content {
        Content::Value(_, metadata) => Json::Object(super::describe_metadata(metadata)),
        _ => Json::Null,
    };
    let saved = row.value.iter().filter(|_| is_saving).flatten();
    let digits = saved.flat_map(|byte| [byte >> 4, byte & 15]);
    vec![
        ("proves", Json::text("entry")),
        ("entry", describe_entry(&row.entry)),
        ("metadata", metadata),
        (
            "value_hex",
            Json::Text(digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()),
        ),
        ("checkpoint", describe_checkpoint(&row.entry)),
        ("cosigned", cosigned(policy, row.entry.report())),
    ]
}

/// For each witness of the policy: when it cosigned the checkpoint.
fn cosigned(policy: &Policy, report: &PolicyReport) -> Json {
    let times = policy.witness_keys().map(|(name, _)| {
        let cosigner = report.cosigners.iter().find(|cosigner| cosigner.name == name);
        Json::maybe(cosigner.map(|cosigner| cosigner.timestamp_s))
    });
    Json::List(times.collect())
}

fn kind_of(row: &Row) -> &'static str {
    match row.version().content {
        Content::Lost => "lost",
        Content::Erased => "erased",
        _ => kind_name(row.entry.kind, None),
    }
}

fn describe_row(row: &Row, roles: Option<&Roles>) -> Json {
    let mut members = vec![
        ("key", Json::text(readable::show_key(&row.entry.key))),
        ("index", Json::text(row.entry.index())),
        ("kind", Json::text(kind_of(row))),
        ("undecided", Json::maybe(row.undecided.map(Undecided::name))),
        ("time_ms", Json::maybe(row.event_ms)),
        ("author", Json::text(readable::show_key(&row.entry.author))),
    ];
    members.extend(
        roles.map(|roles| ("roles", Json::List(roles.cells().iter().map(Json::text).collect()))),
    );
    members.extend(row.value.as_deref().into_iter().flat_map(describe_value));
    Json::Object(members)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::tests::{answer, put, read_cases};
    use super::*;

    fn read(case: &Value, piece_length: usize, key: Option<&str>) -> Value {
        let mut session = Session::default();
        put(&mut session, Input::Trust, case["policy"].as_str().unwrap().as_bytes());
        session.read_trust();
        put(&mut session, Input::EntryKey, key.unwrap_or_default().as_bytes());
        put(&mut session, Input::MayLack, case["may_lack"].as_str().unwrap_or("").as_bytes());
        session.evidence_begin();
        for piece in case["evidence"].as_str().unwrap().as_bytes().chunks(piece_length) {
            put(&mut session, Input::Piece, piece);
            session.evidence_piece();
            assert!(answer(&session)["rows"].is_null(), "a row before the end");
            if answer(&session)["ok"] == false {
                return answer(&session);
            }
        }
        session.evidence_end(key.is_some());
        answer(&session)
    }

    #[test]
    fn vectors_get_their_verdict_in_pieces_of_any_length() {
        for (case, piece_length) in
            read_cases("result.json").iter().zip([7, 500, 1 << 20].into_iter().cycle())
        {
            let found = read(case, piece_length, None);
            let name = &case["name"];
            assert_eq!(found["ok"], case["valid"], "{name}: {found}");
            let Some(entries) = case["entries"].as_array() else {
                let line = format!("line {}:", case["line"]);
                assert!(found["error"].as_str().unwrap().starts_with(&line), "{name}: {found}");
                assert_eq!(
                    json!([found["later"], found["too_few_signers"], found["rows"]]),
                    json!([case["needs_newer_version"], case["too_few_signers"], null]),
                    "{name}"
                );
                continue;
            };
            let shown = found["rows"].as_array().unwrap().iter();
            let mut shown =
                Vec::from_iter(shown.map(|row| row["index"].as_str().unwrap().to_owned()));
            let mut listed =
                Vec::from_iter(entries.iter().take(ROWS_MAX).map(|row| row["index"].to_string()));
            // Described rows are in the order of their event times.
            if name.as_str().unwrap().starts_with("described") {
                shown.sort();
                listed.sort();
            }
            assert_eq!(shown, listed, "{name}");
            assert_eq!(found["listed"], entries.len().to_string(), "{name}");
            assert_eq!(found["signed"]["open"], case["open"], "{name}");
        }
    }

    #[test]
    fn a_file_about_another_key_is_refused() {
        let cases = read_cases("result.json");
        for (name, key) in [("several pages", "log/"), ("one value", "bad/1")] {
            let case = cases.iter().find(|case| case["name"] == name).unwrap();
            assert_eq!(read(case, 500, Some(key))["ok"], true);
            assert_eq!(read(case, 500, Some("log"))["step"], "key");
        }
    }
}
