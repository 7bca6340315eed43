//! The totals of a query's pages so far, and the *carry* in which a client returns them with its next request. Pure.
//!
//! `docs/api.md` has the format. A carry needs no signature: a forged one changes only its sender's summary.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use scribe_proof::hash::sha256;
use scribe_proof::query::{Evaluator, Question, Tally};
use scribe_protocol::wire::{CARRY_LENGTH_MAX, QueryCounts, QueryCoverage, QueryNames};
use serde::{Deserialize, Serialize};

use super::stream_gaps::{StreamGap, StreamGaps};

const VERSION: u8 = 1;
const CHECKSUM_LENGTH: usize = 16;
/// Each costs lookups, and no PostgreSQL server has so many replication slots.
const CONNECTORS_MAX: usize = 1_000;

/// All that a summary needs of some pages. The sum does not depend on where they end.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Totals {
    /// Whether the pages before a cursor are left out.
    pub(super) is_continued: bool,
    pub(super) tally: Tally,
    pub(super) stream_gaps: StreamGaps,
    /// In a query of the whole ledger: the connectors whose rows the pages have read.
    pub(super) connector_names: BTreeSet<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Content {
    continued: bool,
    counts: QueryCounts,
    coverage: Option<QueryCoverage>,
    names: Option<QueryNames>,
    stream_gaps: Vec<StreamGap>,
    /// Each with a `/` at its end. As one text, they can be counted before they are allocated.
    connectors: String,
}

/// Why a carry is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CarryError {
    /// It is of another release.
    #[error("the carry has version {0}, and this node reads version {VERSION}")]
    Version(u8),
    /// Its checksum or its content is wrong.
    #[error("the carry is damaged, or belongs to another cursor")]
    Mismatch,
    /// It has the counts of other fields.
    #[error("the carry belongs to a query with another count_by")]
    OtherFields,
}

fn sealed(content: &[u8], cursor: &[u8]) -> Vec<u8> {
    let checksum = sha256(&[&sha256(cursor).0, content].concat());
    [&[VERSION], &checksum.0[..CHECKSUM_LENGTH], content].concat()
}

impl Totals {
    /// The carry for the page at this cursor.
    pub(super) fn to_carry(&self, question: &Question, cursor: &[u8]) -> String {
        let (query, tally) = (&question.query, &self.tally);
        let content = Content {
            continued: self.is_continued,
            counts: tally.into(),
            coverage: (query.is_described())
                .then(|| QueryCoverage::new(&tally.coverage, &query.streams)),
            names: QueryNames::if_asked(&tally.names, query),
            stream_gaps: self.stream_gaps.iter().cloned().collect(),
            connectors: (self.connector_names.iter().take(CONNECTORS_MAX))
                .map(|name| format!("{name}/"))
                .collect(),
        };
        let content =
            serde_json::to_vec(&content).expect("it has no map with other keys than text");
        URL_SAFE_NO_PAD.encode(sealed(&content, cursor))
    }

    /// Reads the carry that came with this cursor.
    pub(super) fn from_carry(
        carry: &[u8],
        question: &Question,
        cursor: &[u8],
    ) -> Result<Totals, CarryError> {
        // A shell's tools end it with a newline.
        let text = Some(carry.trim_ascii()).filter(|text| text.len() <= CARRY_LENGTH_MAX);
        let bytes = text.and_then(|text| URL_SAFE_NO_PAD.decode(text).ok()).unwrap_or_default();
        let content = match bytes.split_first_chunk::<{ 1 + CHECKSUM_LENGTH }>() {
            Some(([version, ..], _)) if *version != VERSION => Err(CarryError::Version(*version)),
            Some((_, content)) if sealed(content, cursor) == bytes => Ok(content),
            _ => Err(CarryError::Mismatch),
        }?;
        let totals = Totals::from_content(content, question).ok_or(CarryError::Mismatch)?;
        let names = |tally: &Tally| Vec::from_iter(tally.fields.iter().map(|it| it.name.clone()));
        if names(&totals.tally) != names(Evaluator::new(&question.query).tally()) {
            return Err(CarryError::OtherFields);
        }
        Ok(totals)
    }

    fn from_content(content: &[u8], Question { prefix, query, .. }: &Question) -> Option<Totals> {
        let Content { continued, counts, coverage, names, stream_gaps, connectors } =
            serde_json::from_slice(content).ok()?;
        // The notes on a connector name its columns, and only a reader of all keys may learn those of any.
        let connectors = connectors.split_terminator('/');
        (connectors.clone().count() <= if prefix.is_empty() { CONNECTORS_MAX } else { 0 })
            .then_some(())?;
        Some(Totals {
            is_continued: continued,
            tally: counts.tally_with(coverage.as_ref(), names.as_ref(), query)?,
            stream_gaps: StreamGaps::of(stream_gaps, &query.streams)?,
            connector_names: connectors.map(str::to_owned).collect(),
        })
    }
}

/// Fuzz target: totals that are accepted have a summary, and read the same after they are written again. The input is tried as a
/// carry, and as the content of one, because no fuzzer would find the checksum.
#[cfg(feature = "fuzzing")]
pub fn fuzz_query_carry(data: &[u8]) {
    use scribe_proof::query::{Report, reasons_of};

    for question in &*samples::QUESTIONS {
        for carry in [data, URL_SAFE_NO_PAD.encode(sealed(data, b"cursor")).as_bytes()] {
            let Ok(totals) = Totals::from_carry(carry, question, b"cursor") else { continue };
            let again = totals.to_carry(question, b"cursor");
            assert_eq!(
                Totals::from_carry(again.as_bytes(), question, b"cursor").as_ref(),
                Ok(&totals)
            );
            assert!(Totals::from_carry(again.as_bytes(), question, b"other").is_err());
            let mut tally = totals.tally.clone();
            tally.add(&totals.tally);
            tally.add_outline(&totals.tally.outline());
            let reasons = reasons_of(question, &tally, false, false);
            let notes = totals.stream_gaps.notes(&question.query.streams);
            scribe_protocol::wire::QuerySummary::new(
                &Report::of(question, tally),
                reasons,
                notes,
                "",
            );
        }
    }
}

#[cfg(any(test, feature = "fuzzing"))]
mod samples {
    use std::sync::LazyLock;

    use scribe_proof::description::Descriptions;
    use scribe_proof::filter::Filter;
    use scribe_proof::query::{Query, Question};

    /// A plain query of all keys, and a described one with a name.
    pub(super) static QUESTIONS: LazyLock<[Question; 2]> = LazyLock::new(|| {
        let plain = Query::new(Filter::parse("a:1").expect("a filter"));
        let mut described = Query::new(Filter::parse_described("@who:ann").expect("a filter"));
        let streams = br#"[{"keys":"t/a","time":"at","who":["by"]},{"keys":"t/b","time":"at"}]"#;
        described.streams = Descriptions::parse(streams).expect("descriptions");
        let mut described = Question::new("t/".to_owned(), described);
        described.as_of_ms = 1_806_883_200_000;
        [Question::new(String::new(), plain), described]
    });
}

#[cfg(test)]
mod tests {
    use scribe_proof::description::{Descriptions, LIST_LENGTH_MAX};
    use scribe_proof::leaf::KEY_LENGTH_MAX;
    use scribe_proof::query::{CALENDAR_CELLS_MAX, LogCounts};

    use super::samples::QUESTIONS;
    use super::*;

    const CONTENT: &str = include_str!("../../../../../tests/fuzz/corpus/query_carry/described");
    const CARRY: &str = include_str!("../../../../../tests/fuzz/corpus/query_carry/sealed");

    fn read(content: &str, question: &Question) -> Result<Totals, CarryError> {
        let carry = URL_SAFE_NO_PAD.encode(sealed(content.as_bytes(), b"cursor"));
        Totals::from_carry(carry.as_bytes(), question, b"cursor")
    }

    #[test]
    fn vector_is_read_only_with_its_cursor_and_version() {
        let question = &QUESTIONS[1];
        let totals = Totals::from_carry(CARRY.as_bytes(), question, b"cursor").unwrap();
        assert_eq!((totals.tally.results, totals.tally.coverage.runs(0).len()), (2, 2));
        assert_eq!(read(CONTENT, question).as_ref(), Ok(&totals));
        assert_eq!(totals.to_carry(question, b"cursor"), CARRY);
        let rejection =
            |carry: &str, cursor| Totals::from_carry(carry.as_bytes(), question, cursor).err();
        assert_eq!(rejection(&format!("{CARRY}\r\n"), b"cursor"), None);
        assert_eq!(rejection(CARRY, b"other!"), Some(CarryError::Mismatch));
        assert_eq!(rejection(&CARRY[..CARRY.len() - 4], b"cursor"), Some(CarryError::Mismatch));
        assert_eq!(
            rejection(&format!("Ag{}", &CARRY[2..]), b"cursor"),
            Some(CarryError::Version(2))
        );
    }

    #[test]
    fn forged_content_must_fit_its_question() {
        for (honest, forged, error) in [
            (r#""keys":"t/a","results""#, r#""keys":"t/c","results""#, CarryError::Mismatch),
            (r#"{"untimed":1}"#, r#"{"untimed":2}"#, CarryError::Mismatch),
            ("[0,0]", "[0,3]", CarryError::Mismatch),
            ("[20520,1]", "[20520,100000]", CarryError::Mismatch),
            (r#""connectors":"""#, r#""connectors":"shop/""#, CarryError::Mismatch),
            ("@who", "@what", CarryError::OtherFields),
        ] {
            assert_eq!(
                read(&CONTENT.replace(honest, forged), &QUESTIONS[1]),
                Err(error),
                "{forged}"
            );
        }
    }

    #[test]
    fn largest_totals_fit_the_limit() {
        let (mut question, mut totals) = (QUESTIONS[1].clone(), Totals::default());
        // The shortest descriptions give the most logs.
        let logs = LIST_LENGTH_MAX / r#"{"keys":"0000","time":"a"},"#.len() - 1;
        let list = Vec::from_iter((0..logs).map(|n| format!(r#"{{"keys":"{n:04x}","time":"a"}}"#)));
        question.query.streams =
            Descriptions::parse(format!("[{}]", list.join(",")).as_bytes()).unwrap();
        // All logs together have at most 2^48 events.
        let (mut counts, most) = (LogCounts::default(), (1 << 48) / logs as u64);
        (counts.results, counts.events, counts.untimed, counts.erased) = (most, most, most, most);
        (counts.gaps, counts.others, counts.lacking) = (most, most, [most; 3]);
        for at in 0..logs {
            let days = (CALENDAR_CELLS_MAX + at) / logs;
            let runs = Vec::from_iter((1_000_000..).step_by(2).take(days).map(|day| day..day + 1));
            totals.tally.coverage.insert(at, counts, &runs).unwrap();
        }
        let keys = (0..64).map(|n| StreamGap::Undescribed(vec![n], vec![255; KEY_LENGTH_MAX - 1]));
        totals.stream_gaps = StreamGaps::of(keys.collect(), &question.query.streams).unwrap();
        totals.connector_names =
            (0..CONNECTORS_MAX).map(|n| format!("{n:0KEY_LENGTH_MAX$}")).collect();
        for n in 0..101 {
            totals.tally.names.actors.add(format!("{n:\0>256}"), most);
            totals.tally.names.mentions.add((0, format!("{n:\0>256}")), most);
        }
        let length = totals.to_carry(&question, b"").len();
        assert!(length <= CARRY_LENGTH_MAX, "{length}");
    }
}
