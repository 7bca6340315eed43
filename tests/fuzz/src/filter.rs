//! The fuzz targets of the filter and of descriptions.

use scribe_proof::Metadata;
use scribe_proof::description::Descriptions;
use scribe_proof::filter::{Content, EventTime, Field, Filter, LEVELS_MAX, Version, fold, quoted};
use scribe_proof::query::{Evaluator, Outcome, Query};

/// A line with a filter, and then a value. A mistake lies inside the filter. NOT turns a decided outcome round, and leaves
/// an undecided one. Each text that a field has is found by its own term, also after folding, and as a whole word.
pub fn filter(data: &[u8]) {
    let (line, value) = data.split_at(data.iter().position(|byte| *byte == b'\n').unwrap_or(0));
    let (text, metadata) = (String::from_utf8_lossy(line), Metadata::default());
    if let Some(time) = EventTime::parse(&text) {
        assert!(time.first_ms <= time.last_ms);
    }
    let filter = match Filter::parse(&text) {
        Ok(filter) => filter,
        Err(error) => {
            assert!(text.get(error.at.clone()).is_some() && !error.hint.is_empty());
            return assert_eq!(error.pointer(&text).matches('\n').count(), 1);
        }
    };
    let version = Version::new(b"key", b"p1", 0, Content::Value(value, &metadata));
    let outcome = |filter| {
        let mut query = Query::new(filter);
        query.time = Field::parse("t").ok();
        Evaluator::new(&query).evaluate(&version).outcome
    };
    match Filter::parse(&format!("-({text})")) {
        Ok(negated) => {
            let expected = match outcome(filter.clone()) {
                Outcome::Result => Outcome::LeftOut,
                Outcome::LeftOut => Outcome::Result,
                undecided => undecided,
            };
            assert_eq!(outcome(negated), expected);
        }
        Err(_) => assert!(
            filter.is_empty() || text.len() > 4_000 || text.matches('(').count() >= LEVELS_MAX
        ),
    }
    for field in filter.fields() {
        assert_eq!(Field::parse(&field.to_string()).as_ref(), Ok(field));
        for found in field.texts(&version).iter().filter(|found| found.len() < 500).take(4) {
            let own = Filter::parse(&format!("{field}={}", quoted(found))).expect("a quoted text");
            assert!(own.doubts().is_empty());
            assert_eq!(outcome(own), Outcome::Result);
            let folded = fold(found);
            assert_eq!(fold(&folded), folded);
            // A blank word is an error, and folding can make a text too long for a filter.
            for operator in [':', '~'] {
                if let Ok(loose) = Filter::parse(&format!("{field}{operator}{}", quoted(&folded))) {
                    assert_eq!(outcome(loose), Outcome::Result);
                }
            }
        }
    }
}

/// A line with a list of descriptions, and then a value. The list reads back from its own JSON. Each actor that the value
/// shows is found by its own term, a time is never moved by more than 14 hours, and a result matches a name in one way.
pub fn descriptions(data: &[u8]) {
    let (line, value) =
        data.split_at(data.iter().position(|byte| *byte == b'\n').unwrap_or(data.len()));
    let Ok(streams) = Descriptions::parse(line) else { return };
    assert_eq!(Descriptions::parse(streams.to_json().as_bytes()).as_ref(), Ok(&streams));
    let query_of = |filter: &str| {
        let mut query = Query::new(Filter::parse_described(filter).expect("a quoted text"));
        query.streams = streams.clone();
        query
    };
    let (reader, metadata) = (query_of(""), Metadata::default());
    for description in streams.iter().take(4) {
        assert!(!description.in_words(None, Some(u64::MAX)).contains('\n'));
        let version =
            Version::new(description.keys().as_bytes(), b"", 0, Content::Value(value, &metadata));
        if let Some((time, place)) = description.time_in_line(value) {
            assert!(time.first_ms <= time.last_ms && value.get(place).is_some());
        }
        for text in reader.texts(&Field::Time, &version) {
            let Some(time) = description.read_time(&text) else { continue };
            assert!(time.first_ms <= time.last_ms);
            if let Some(plain) =
                EventTime::parse(&text).filter(|_| description.formats().is_empty())
            {
                assert!(
                    time.first_ms + 14 * 3_600_000 >= plain.first_ms
                        && time.last_ms <= plain.last_ms + 14 * 3_600_000
                );
            }
        }
        let roles = reader.roles(&version).expect("a described query");
        for name in roles.who.iter().filter(|name| name.len() < 500).take(4) {
            let evaluated =
                Evaluator::new(&query_of(&format!("@who={}", quoted(name)))).evaluate(&version);
            assert_eq!((evaluated.outcome, evaluated.lacking), (Outcome::Result, None));
        }
        let mut evaluator = Evaluator::new(&query_of("@who:ann"));
        let is_result = evaluator.evaluate(&version.at(0)).outcome == Outcome::Result;
        let (names, coverage) = (&evaluator.tally().names, &evaluator.tally().coverage);
        assert_eq!(
            names.whole + names.last_part + names.session + names.text,
            u64::from(is_result)
        );
        assert!(
            coverage.logs().all(|(_, log)| log.results + log.others <= log.events + log.untimed)
        );
    }
}
