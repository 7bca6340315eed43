//! Reads the lines of a signed result, or of the file of one value, and tells the page what they say.

use std::collections::BTreeSet;

use scribe_proof::evidence::EvidenceError;
use scribe_proof::evidence::signed::{Row, SignedResult, Statement, Verifier};
use scribe_proof::filter::{Content, Field};
use scribe_proof::query::{Lack, Query, Timeline};
use scribe_proof::{Policy, readable};

use super::coverage::{describe_coverage, describe_names};
use super::events::{Event, EventTable, Events};
use super::table::Table;
use super::{
    Input, Members, Session, describe_checkpoint, describe_cosigners, describe_entry, kind_name,
};
use crate::json::Json;

const ALL_GAPS: (Lack, Option<String>) = (Lack::Events, None);

/// A file that is being read. The page shows and saves nothing of it before the whole file is valid.
#[derive(Debug)]
pub(super) struct SignedFile {
    policy: Policy,
    verifier: Verifier,
    /// The added columns, if the page wants the CSV file or the one value.
    saved_columns: Option<String>,
    table: Option<Table>,
    events: Events,
    pub(super) listed: u64,
}

impl SignedFile {
    pub(super) fn new(policy: Policy, saved_columns: Option<String>) -> SignedFile {
        let verifier = Verifier::new(policy.clone());
        SignedFile {
            policy,
            verifier,
            saved_columns,
            table: None,
            events: Events::default(),
            listed: 0,
        }
    }

    pub(super) fn line(&mut self, line: &[u8]) -> Result<(), EvidenceError> {
        let row = self.verifier.line(line)?;
        let asked = self.verifier.asked();
        if let Some((columns, asked)) = self.saved_columns.as_ref().zip(asked) {
            self.table.get_or_insert_with(|| Table::new(asked.undecided, &asked.query, columns));
        }
        let Some(row) = row else { return Ok(()) };
        self.listed += 1;
        let (event_ms, undecided) = (row.event_ms, row.undecided);
        let event = Event::of(row.entry.index().get(), kind_of(&row), &row.version());
        let event = Event { number: self.listed, event_ms, undecided, ..event };
        let place = match asked.is_some_and(|asked| asked.query.is_described()) {
            true => (event_ms.unwrap_or(u64::MAX), 0, event.index),
            false => (0, 0, self.listed),
        };
        match &mut self.table {
            Some(table) => table.push_signed(&event),
            None => self.events.add(place, event),
        }
        Ok(())
    }

    /// The next part of the table.
    pub(super) fn csv(&mut self) -> Json {
        self.table.as_mut().map_or(Json::Null, |table| Json::Text(table.take()))
    }
}

impl Session {
    /// Answers `{ok, proves, rows, fields, listed, csv, csv_note, checkpoint, cosigned}`. A query adds `signed`. One value adds `entry`, `metadata`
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
            ("listed", Json::text(file.listed)),
        ];
        let (is_saving, mut query) = (file.saved_columns.is_some(), Query::default());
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
                let accepted = BTreeSet::from_iter(names.lines());
                result.may_lack_in = (result.acceptable_lacks().into_iter().chain([ALL_GAPS]))
                    .filter(|(lack, keys)| {
                        accepted.contains(&*name_of_lack(*lack, keys.as_deref()))
                    })
                    .collect();
                let count = String::from_utf8_lossy(&self.inputs[Input::AcceptedErasures as usize]);
                result.accepted_erasures = count.parse().unwrap_or(0);
                let accounted = result.accounted_for_by(&self.orders);
                if accounted == result.erased.by_order {
                    result.accepted_erasures = accounted;
                }
                members.extend(describe_query(&result, &file.policy, accounted));
                query = result.asked.query;
            }
            Statement::Entry(row) => {
                if has_key && self.refuses_key(&row.entry.key) {
                    return Ok(());
                }
                members.extend(describe_one_value(&row, is_saving));
                self.entry = Some(row.entry);
            }
            _ => {
                self.fail("evidence", "this page cannot show this kind of file");
                return Ok(());
            }
        }
        if !is_saving {
            members.extend(self.keep_table(EventTable::new(file.events, query)));
        }
        self.tell(members);
        Ok(())
    }
}

fn describe_query(result: &SignedResult, policy: &Policy, accounted: u64) -> Members {
    let tree = result.checkpoint.checkpoint();
    let report = policy.evaluate(&result.checkpoint).ok();
    let checkpoint = vec![
        ("origin", Json::text(&tree.origin)),
        ("tree_size", Json::text(tree.size)),
        ("root_hash", Json::text(tree.root)),
        ("signed_by", Json::maybe(report.as_ref().map(|report| &report.log))),
        ("is_listed", Json::Flag(report.as_ref().is_some_and(|report| report.serial > 0))),
    ];
    vec![
        ("proves", Json::text("query")),
        ("signed", describe_result(result, accounted)),
        ("checkpoint", Json::Object(checkpoint)),
        ("cosigned", report.as_ref().map_or(Json::Null, describe_cosigners)),
    ]
}

/// What the reader can accept in one log, and before several logs' gaps, all gaps at once.
fn offered_lacks(result: &SignedResult) -> Vec<(Lack, Option<String>)> {
    let mut lacks = result.acceptable_lacks();
    if lacks.iter().filter(|(lack, _)| *lack == Lack::Events).count() > 1 {
        lacks.retain(|lack| *lack != ALL_GAPS);
        lacks.insert(0, ALL_GAPS);
    }
    lacks
}

/// As `scribe verify --may-lack` takes it.
fn name_of_lack(lack: Lack, keys: Option<&str>) -> String {
    let log = keys.map(|keys| format!(":{}", readable::show_key(keys.as_bytes())));
    format!("@{}{}", lack.name(), log.unwrap_or_default())
}

/// The fields and roles that the reader can accept, and then the gaps. The page gives each `name` back as it is.
fn describe_offers(result: &SignedResult) -> [Json; 2] {
    let (query, lacks) = (&result.asked.query, offered_lacks(result));
    let offer = |name: String, shown: &str, count: Option<u64>, keys: Option<&str>| {
        Json::Object(vec![
            ("name", Json::Text(name)),
            ("shown", Json::text(shown)),
            ("count", Json::maybe(count)),
            ("log", Json::maybe(keys.map(|keys| readable::show_key(keys.as_bytes())))),
        ])
    };
    let offers_of = |wanted: Lack| {
        Vec::from_iter(lacks.iter().filter(|(lack, _)| *lack == wanted).map(|(lack, keys)| {
            let keys = keys.as_deref();
            let position = keys.and_then(|keys| query.streams.position_of(keys.as_bytes()));
            let counts = position.map(|position| result.tally.coverage.counts(position));
            let count = counts.map_or(result.tally.gaps, |counts| lack.count_in(&counts));
            offer(name_of_lack(*lack, keys), &name_of_lack(*lack, None), Some(count), keys)
        }))
    };
    let absent = result.acceptable_fields().flat_map(|field| {
        let role = query.role_of(field);
        let in_logs = role.map_or(Vec::new(), |role| offers_of(Lack::Role(role)));
        let in_all = offer(field.name.clone(), &field.name, role.map(|_| field.objects), None);
        (in_logs.len() != 1).then_some(in_all).into_iter().chain(in_logs)
    });
    [Json::List(absent.collect()), Json::List(offers_of(Lack::Events))]
}

fn describe_result(result: &SignedResult, accounted: u64) -> Json {
    let SignedResult { asked, tally, .. } = result;
    let ([absent, gaps], report, summary) =
        (describe_offers(result), result.report(), result.summary());
    let query = &asked.query;
    let is_of_event = |field: &&Field| {
        matches!(field, Field::Path(_) | Field::Metadata(_)) && Some(*field) != query.time.as_ref()
    };
    let columns = query.filter.fields().iter().filter(is_of_event).map(|it| query.name_of(it));
    let has_chosen_start = asked.since.or(asked.appended_since_ms).is_some();
    Json::Object(vec![
        ("prefix", Json::text(readable::show_key(asked.prefix.as_bytes()))),
        ("filter", Json::text(asked.query.filter.as_str())),
        ("time_field", Json::maybe(asked.query.time.as_ref())),
        ("columns", Json::List(columns.map(Json::Text).collect())),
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
        ("absent", absent),
        ("gaps", gaps),
        ("acceptable_erasures", Json::maybe(result.acceptable_erasures())),
        ("erased_on_request", Json::text(result.erased.by_order)),
        ("accounted", Json::text(accounted)),
        ("exceptions", Json::maybe(result.exceptions())),
        ("open", Json::List(result.gaps().iter().map(|gap| Json::text(gap.name())).collect())),
        ("head", Json::List(summary.head.iter().map(Json::text).collect())),
        ("tail", Json::List(summary.tail.iter().map(Json::text).collect())),
        ("coverage", describe_coverage(&report)),
        ("names", describe_names(&report)),
    ])
}

fn describe_one_value(row: &Row, is_saving: bool) -> Members {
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
        ("cosigned", describe_cosigners(row.entry.report())),
    ]
}

fn kind_of(row: &Row) -> &'static str {
    match row.version().content {
        Content::Lost => "lost",
        Content::Erased => "erased",
        _ => kind_name(row.entry.kind, None),
    }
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
        let mut accepted = case["may_lack"].as_str().unwrap_or("").to_owned();
        for lack in case["may_lack_in"].as_array().into_iter().flatten() {
            let parts = lack.as_array().unwrap().iter().filter_map(Value::as_str);
            accepted += &format!("\n{}", Vec::from_iter(parts).join(":"));
        }
        put(&mut session, Input::MayLack, accepted.as_bytes());
        session.evidence_begin(false);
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
        let cases = [read_cases("result.json"), read_cases("result3.json")].concat();
        for (case, piece_length) in cases.iter().zip([7, 500, 1 << 20].into_iter().cycle()) {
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
            let mut listed = Vec::from_iter(entries.iter().map(|row| row["index"].to_string()));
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
