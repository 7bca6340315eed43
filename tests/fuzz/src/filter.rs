//! The fuzz target of the filter.

use scribe_proof::Metadata;
use scribe_proof::filter::{Content, EventTime, Field, Filter, LEVELS_MAX, Version, quoted};
use scribe_proof::query::{Judge, Outcome, Query};

/// A line with a filter, and then a value. A mistake lies inside the filter. NOT turns a decided outcome round, and leaves
/// an undecided one. Each text that a field has is found by its own term.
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
        Judge::new(&query).judge(&version).outcome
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
        }
    }
}
