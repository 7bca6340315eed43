//! Reads an evidence file in pieces. It keeps one line, and the versions for the page's table.

use scribe_proof::evidence::signed::begins_signed_file;
use scribe_proof::evidence::{
    Asked, Erased, EvidenceError, Hit, LINE_LENGTH_MAX, Proved, Reason, Verifier,
};
use scribe_proof::field_index::TIME_END;
use scribe_proof::query::Query;
use scribe_proof::{Policy, readable};

use super::erasures::ErasureFile;
use super::events::{Event, EventTable, Events};
use super::signed::SignedFile;
use super::table::Table;
use super::{
    Input, Members, Session, Trusted, cause_of, describe_checkpoint, describe_cosigners, kind_name,
    refusal,
};
use crate::json::Json;

/// A line of this length is too long, with any line end and byte order mark.
const LINE_LENGTH_REFUSED: usize = LINE_LENGTH_MAX + 6;

/// A file that is being read.
#[derive(Debug)]
pub(super) struct Reading {
    verifier: Verifier<Trusted>,
    /// For `signed`. The first line takes it.
    policy: Option<Policy>,
    /// If the first line begins such a file, this reads all lines in place of `verifier`.
    signed: Option<SignedFile>,
    /// Likewise.
    erasures: Option<ErasureFile>,
    /// The beginning of the next line.
    line: Vec<u8>,
    /// The added columns, if the page wants the CSV file.
    saved_columns: Option<String>,
    read: Read,
}

/// What the lines so far have shown.
#[derive(Debug, Default)]
struct Read {
    /// The page gets them only when the whole file is valid.
    events: Events,
    /// The page gets it in parts, and saves it only when the whole file is valid.
    table: Option<Table>,
    results: u64,
    /// Results whose value is erased.
    erased: u64,
    /// Those of them that are lost.
    lost: u64,
}

impl Reading {
    fn piece(&mut self, piece: &[u8]) -> Result<(), Members> {
        for part in piece.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(part);
            if part.ends_with(b"\n") || self.line.len() >= LINE_LENGTH_REFUSED {
                self.end_line()?;
            }
        }
        Ok(())
    }

    fn end_line(&mut self) -> Result<(), Members> {
        match self.policy.take() {
            Some(policy) if begins_signed_file(&self.line) => {
                self.signed = Some(SignedFile::new(policy, self.saved_columns.take()));
            }
            Some(policy) => self.erasures = ErasureFile::begun_by(&self.line, policy),
            None => {}
        }
        if let Some(signed) = &mut self.signed {
            return signed.line(&std::mem::take(&mut self.line)).map_err(refused);
        }
        if let Some(erasures) = &mut self.erasures {
            return erasures.line(&std::mem::take(&mut self.line));
        }
        let hits = self.verifier.line(&self.line).map_err(refused)?;
        self.line.clear();
        hits.iter().for_each(|hit| self.take(hit));
        Ok(())
    }

    fn take(&mut self, hit: &Hit) {
        let (read, erased) = (&mut self.read, self.verifier.erased());
        read.results += 1;
        read.erased += u64::from(erased.is_some());
        read.lost += u64::from(erased.is_some_and(Erased::is_lost));
        let written_ms = erased.map(|erased| erased.entry.timestamp_ms);
        let event_ms = hit.opened.as_ref().map(|opened| opened.event_ms).or(written_ms);
        let time = self.verifier.time_field();
        let finer_ns =
            time.zip(hit.opened.as_ref()).map(|(time, it)| time.nanoseconds_in(&it.value));
        let is_untimed = finer_ns == Some(None);
        let event = Event { number: read.results, event_ms, is_untimed, ..event_of(hit, erased) };
        let is_search = matches!(self.verifier.asked(), Some(Asked::Find { .. }));
        let Some(table) = &mut read.table else {
            // A search has the results of one millisecond in random order.
            let by_time = (event_ms.unwrap_or(0), finer_ns.flatten().unwrap_or(0), event.index);
            read.events.add(if is_search { by_time } else { (0, 0, read.results) }, event);
            return;
        };
        let kind = if erased.is_some() { "erased" } else { event.kind };
        let row = table.row(&event, kind);
        match is_search {
            true => table.push_in_order(row, hit, self.verifier.time_field()),
            false => table.push(&row),
        }
    }

    fn end(mut self) -> Result<(Proved, Read), EvidenceError> {
        let proved = self.verifier.finish()?;
        self.read.table.iter_mut().for_each(Table::flush);
        Ok((proved, self.read))
    }
}

impl Read {
    fn csv(&mut self) -> Json {
        self.table.as_mut().map_or(Json::Null, |table| Json::Text(table.take()))
    }
}

impl Session {
    /// See [`crate::evidence_begin`]. Answers `{ok}`, or an error with step `trust`.
    pub fn evidence_begin(&mut self, writes_csv: bool) {
        self.reading = None;
        self.table.take_if(|_| !writes_csv);
        let Some(trusted) = &self.trust else {
            return self.fail("trust", "say whom you trust first");
        };
        let policy = match trusted.to_policy() {
            Ok(policy) => policy,
            Err(error) => return self.fail("trust", error),
        };
        let columns = &self.inputs[Input::Columns as usize];
        let saved_columns = writes_csv.then(|| String::from_utf8_lossy(columns).into_owned());
        let table = saved_columns.as_ref().map(|it| Table::new(false, &Query::default(), it));
        self.reading = Some(Reading {
            verifier: Verifier::new(trusted.clone()),
            policy: Some(policy),
            signed: None,
            erasures: None,
            line: Vec::new(),
            saved_columns,
            read: Read { table, ..Read::default() },
        });
        self.tell(vec![("ok", Json::Flag(true))]);
    }

    /// See [`crate::evidence_piece`]. Answers `{ok, results, csv}` with the file's number so far, or `{ok: false, step, error, later}`.
    pub fn evidence_piece(&mut self) {
        let Some(reading) = &mut self.reading else {
            return self.fail("evidence", "no evidence file was started");
        };
        if let Err(refused) = reading.piece(&self.inputs[Input::Piece as usize]) {
            self.reading = None;
            return self.tell(refused);
        }
        let (results, csv) = match &mut reading.signed {
            Some(signed) => (signed.listed, signed.csv()),
            // The first line decides which columns the table has.
            None if reading.policy.is_some() => (0, Json::text("")),
            None => (reading.read.results, reading.read.csv()),
        };
        self.tell(vec![("ok", Json::Flag(true)), ("results", Json::text(results)), ("csv", csv)]);
    }

    /// See [`crate::evidence_end`]. Answers `{ok, question, at, time_ms, results, erased, lost, rows, fields, csv, search, checkpoint,
    /// cosigned}`, or an error as [`Session::evidence_piece`] does. `signed.rs` and `erasures.rs` have the answers for their files.
    pub fn evidence_end(&mut self, has_key: bool) {
        let Some(mut reading) = self.reading.take() else {
            return self.fail("evidence", "no evidence file was started");
        };
        if !reading.line.is_empty()
            && let Err(refused) = reading.end_line()
        {
            return self.tell(refused);
        }
        if let Some(file) = reading.erasures {
            let members = file.end(&mut self.orders).unwrap_or_else(|refused| refused);
            return self.tell(members);
        }
        if let Some(file) = reading.signed {
            return self
                .signed_end(file, has_key)
                .unwrap_or_else(|error| self.tell(refused(error)));
        }
        let (proved, mut read) = match reading.end() {
            Err(error) => return self.tell(refused(error)),
            Ok(ended) => ended,
        };
        let (about, question) = describe_question(&proved.asked);
        if has_key && self.refuses_key(about) {
            return;
        }
        // A later state entry says nothing about the time of an earlier size.
        let state_ms =
            (proved.state.index() == proved.at.next_index()).then_some(proved.state.timestamp_ms);
        let time_ms = proved.searched.as_ref().map(|searched| searched.until_ms).or(state_ms);
        let search = proved.summary().map_or(Json::Null, |searched| {
            Json::Object(vec![
                ("time_field", Json::maybe(searched.time_field.as_ref())),
                ("unreadable", Json::text(searched.unreadable)),
                ("erased", Json::text(searched.erased)),
                ("untimed", Json::text(searched.untimed)),
                ("replaced", Json::text(searched.replaced)),
                (
                    "open",
                    Json::List(
                        searched.open().iter().map(|open| Json::text(open.name())).collect(),
                    ),
                ),
            ])
        });
        let mut members = vec![
            ("ok", Json::Flag(true)),
            ("question", question),
            ("at", Json::text(proved.at)),
            ("reach", Json::text(proved.reach)),
            ("time_ms", Json::maybe(time_ms)),
            ("results", Json::text(proved.results)),
            ("erased", Json::text(read.erased)),
            ("lost", Json::text(read.lost)),
            ("csv", read.csv()),
            ("search", search),
            ("checkpoint", describe_checkpoint(&proved.state)),
            ("cosigned", describe_cosigners(proved.state.report())),
        ];
        if read.table.is_none() {
            members.extend(self.keep_table(EventTable::new(read.events, Query::default())));
        }
        self.tell(members);
    }

    /// Answers with an error if the file is about another key or prefix than the user gave.
    pub(super) fn refuses_key(&mut self, about: &[u8]) -> bool {
        let given = readable::read_key(&self.inputs[Input::EntryKey as usize]);
        let is_other = !given.is_ok_and(|given| given == about);
        if is_other {
            let about = readable::show_key(about);
            self.fail("key", format!("the file is about {about}, not about the key you gave"));
        }
        is_other
    }
}

fn refused(error: EvidenceError) -> Members {
    let cause = if let Reason::Proof(error) = &error.reason { cause_of(error) } else { None };
    let mut members = refusal(error.step(), &error, cause);
    members.extend([
        ("later", Json::Flag(error.needs_newer_version())),
        ("too_few_signers", Json::Flag(matches!(error.reason, Reason::TooFewSigners(_)))),
        ("other_ledger_key", Json::Flag(matches!(error.reason, Reason::OtherLedgerKey))),
    ]);
    members
}

/// The key or prefix that a question is about, and the question.
fn describe_question(asked: &Asked) -> (&[u8], Json) {
    let shown = |text: &str| Json::text(readable::show_key(text.as_bytes()));
    let (proves, about, mut members) = match asked {
        Asked::Find { search, all } => {
            let members = vec![
                ("field", shown(&search.field)),
                ("value", shown(&search.value)),
                ("all", Json::Flag(*all)),
                ("from_ms", Json::maybe(Some(search.from_ms).filter(|ms| *ms > 0))),
                ("until_ms", Json::maybe(Some(search.until_ms).filter(|ms| *ms < TIME_END))),
            ];
            ("find", search.prefix.as_bytes(), members)
        }
        Asked::List { prefix, .. } => ("list", &prefix[..], Vec::new()),
        Asked::History { key, .. } => ("history", &key[..], Vec::new()),
        _ => ("unknown", &[][..], Vec::new()),
    };
    members
        .extend([("proves", Json::text(proves)), ("about", Json::text(readable::show_key(about)))]);
    (about, Json::Object(members))
}

fn event_of(hit: &Hit, erased: Option<&Erased>) -> Event {
    let (index, kind) = (hit.version.index.get(), kind_name(hit.version.kind, None));
    let Some(version) = hit.with_content(erased) else {
        return Event { index, key: hit.version.key.to_vec(), kind, ..Event::default() };
    };
    let erased_by = erased.map(|erased| erased.erasure_receipt.index.get());
    Event { erased_by, ..Event::of(index, kind, &version) }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::tests::{answer, put};
    use super::*;

    /// Reads a file as the page does.
    fn check<'a>(policy: &str, pieces: impl Iterator<Item = &'a [u8]>, key: Option<&str>) -> Value {
        let mut session = Session::default();
        put(&mut session, Input::Trust, policy.as_bytes());
        session.read_trust();
        put(&mut session, Input::EntryKey, key.unwrap_or_default().as_bytes());
        session.evidence_begin(false);
        for piece in pieces {
            put(&mut session, Input::Piece, piece);
            session.evidence_piece();
            assert!(!session.answer().contains("rows"), "a row before the end");
            if answer(&session)["ok"] == false {
                return answer(&session);
            }
        }
        session.evidence_end(key.is_some());
        answer(&session)
    }

    fn cases() -> Vec<Value> {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../testdata/vectors/evidence.json");
        let mut file: Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
        serde_json::from_value(file["cases"].take()).unwrap()
    }

    fn check_case(case: &Value, piece_length: usize, key: Option<&str>) -> Value {
        let pieces = case["evidence"].as_str().unwrap().as_bytes().chunks(piece_length);
        check(case["policy"].as_str().unwrap(), pieces, key)
    }

    #[test]
    fn vectors_get_their_verdict_in_pieces_of_any_length() {
        for (case, piece_length) in cases().iter().zip([7, 500, 1 << 20].into_iter().cycle()) {
            let (found, name) = (check_case(case, piece_length, None), &case["name"]);
            assert_eq!(found["ok"], case["valid"], "{name}: {found}");
            let Some(results) = case["results"].as_array() else {
                let expected = json!([case["step"], case["needs_newer_version"], null]);
                assert_eq!(
                    json!([found["step"], found["later"], found["rows"]]),
                    expected,
                    "{name}"
                );
                continue;
            };
            let text = |number: &Value| {
                number.as_u64().map_or(Value::Null, |number| number.to_string().into())
            };
            let rows = found["rows"].as_array().unwrap().iter().map(|row| {
                let time = if row["erased_by"].is_null() { "time_ms" } else { "erased_by" };
                [row["index"].clone(), row[time].clone()]
            });
            let mut ordered = Vec::from_iter(results);
            if case["asked"]["proves"] == "find" {
                ordered.sort_by_key(|row| (row["event_ms"].as_u64(), row["index"].as_u64()));
            }
            let wanted = ordered.iter().map(|row| {
                [text(&row["index"]), text(row.get("erased_by").unwrap_or(&row["event_ms"]))]
            });
            assert!(rows.eq(wanted), "{name}");
            assert_eq!(found["results"], results.len().to_string(), "{name}");
            let erased = results.iter().filter(|row| row.get("erased_by").is_some());
            assert_eq!(found["erased"], erased.count().to_string(), "{name}");
            assert_eq!(found["at"], text(&case["at"]), "{name}");
            for count in ["unreadable", "erased", "untimed"] {
                assert_eq!(found["search"][count], text(&case[count]), "{name}");
            }
            let times = found["cosigned"].as_array().unwrap().iter().map(|it| &it["time"]);
            assert_eq!(Vec::from_iter(times), ["1790000000"; 2], "{name}");
        }
    }

    #[test]
    fn a_file_about_another_key_is_refused_and_an_earlier_size_has_no_time() {
        let cases = cases();
        let named = |name: &str| cases.iter().find(|case| case["name"] == name).unwrap();
        for name in ["find: all versions", "list: keys"] {
            assert!(check_case(named(name), 500, Some("log/"))["time_ms"].is_string());
            assert_eq!(check_case(named(name), 500, Some("log"))["step"], "key");
        }
        let early = check_case(named("list: as of an earlier size"), 500, None);
        assert_eq!(json!([early["at"], early["time_ms"]]), json!(["20", null]));
    }

    #[test]
    fn saved_table_has_every_version_and_marks_the_erased_ones() {
        let cases = cases();
        let case = cases.iter().find(|it| it["name"] == "history: two values are erased").unwrap();
        let (mut session, mut table) = (Session::default(), String::new());
        put(&mut session, Input::Trust, case["policy"].as_str().unwrap().as_bytes());
        session.read_trust();
        session.evidence_begin(true);
        for piece in case["evidence"].as_str().unwrap().as_bytes().chunks(5_000) {
            put(&mut session, Input::Piece, piece);
            session.evidence_piece();
            table += answer(&session)["csv"].as_str().unwrap();
        }
        session.evidence_end(false);
        table += answer(&session)["csv"].as_str().unwrap();
        let rows = Vec::from_iter(table.lines());
        assert_eq!(rows[0], "index,key,kind,event_time,ledger_time,author,value");
        assert_eq!(rows.len(), 1 + case["results"].as_array().unwrap().len());
        assert_eq!(rows.iter().filter(|row| row.contains(",log/1,erased,")).count(), 2);
    }

    #[test]
    fn a_line_without_an_end_is_refused_at_the_limit() {
        let (piece, policy) = (vec![b' '; 1 << 20], cases()[0]["policy"].take());
        let found = check(policy.as_str().unwrap(), std::iter::repeat_n(&piece[..], 49), None);
        assert_eq!(found["error"], "line 1: it is longer than 48 MiB");
    }
}
