//! Reads the filter and the period that narrow an evidence file, and tells the page what they have found.

use std::ops::Range;

use scribe_proof::filter::{Field, Filter, FilterError, parse_moment};
use scribe_proof::query::{Narrowed, Query};

use super::{Input, Session};
use crate::json::Json;

/// The name of the page's switch that lists the undecided versions.
const LISTER: &str = "“Show the undecided versions”";

/// A mistake in one input.
struct Mistake {
    input: Input,
    at: Range<usize>,
    rule: String,
    hint: String,
}

impl Mistake {
    fn of_filter(input: Input, error: FilterError) -> Mistake {
        Mistake { input, at: error.at, rule: error.rule, hint: error.hint }
    }

    /// The whole input is wrong.
    fn whole(input: Input, rule: impl ToString, hint: &str) -> Mistake {
        Mistake { input, at: 0..usize::MAX, rule: rule.to_string(), hint: hint.into() }
    }
}

impl Session {
    /// See [`crate::read_query`]. Answers `{ok}`, or `{ok: false, input, error, hint, marked}`. `marked` is the input in
    /// three parts: before the mistake, the mistake, and after it.
    pub fn read_query(&mut self, now_ms: u64) {
        self.reading = None;
        let Mistake { input, at, rule, hint } = match self.parse_query(now_ms) {
            Ok(query) => {
                self.query = Some(query);
                return self.tell(vec![("ok", Json::Flag(true))]);
            }
            Err(mistake) => mistake,
        };
        let bytes = &self.inputs[input as usize];
        let (start, end) = (at.start.min(bytes.len()), at.end.min(bytes.len()));
        let marked = [0..start, start..end, end..bytes.len()]
            .map(|part| Json::text(String::from_utf8_lossy(bytes.get(part).unwrap_or_default())));
        self.tell(vec![
            ("ok", Json::Flag(false)),
            ("input", Json::text(input as u32)),
            ("error", Json::text(rule)),
            ("hint", Json::text(hint)),
            ("marked", Json::List(marked.into())),
        ]);
    }

    fn parse_query(&self, now_ms: u64) -> Result<Query, Mistake> {
        let text = |input: Input| {
            str::from_utf8(&self.inputs[input as usize])
                .map_err(|_| Mistake::whole(input, "it must be text in UTF-8", "type it again"))
        };
        let given = |input| text(input).map(|text| Some(text).filter(|text| !text.is_empty()));
        let moment = |input| {
            let hint = "March is from 2026-03-01 until 2026-04-01";
            let ms = given(input)?.map(|text| parse_moment(text, now_ms));
            ms.transpose().map_err(|error| Mistake::whole(input, error, hint))
        };
        let filter = Filter::parse(text(Input::Filter)?);
        let mut query =
            Query::new(filter.map_err(|error| Mistake::of_filter(Input::Filter, error))?);
        let time = given(Input::TimeField)?.map(Field::parse).transpose();
        query.time = time.map_err(|error| Mistake::of_filter(Input::TimeField, error))?;
        (query.from_ms, query.until_ms) = (moment(Input::From)?, moment(Input::Until)?);
        if query.until_ms.is_some_and(|until| until <= query.from_ms.unwrap_or(0)) {
            return Err(Mistake::whole(
                Input::Until,
                "a period must end after it begins",
                "the end is not included: 1 March is from 2026-03-01 until 2026-03-02",
            ));
        }
        Ok(query)
    }
}

/// `{results, undecided, time_field, open, sentences}`. The verdict is green only if `open` is empty.
pub(super) fn describe(narrowed: &Narrowed) -> Json {
    let (query, tally) = (&narrowed.report.query, &narrowed.report.tally);
    Json::Object(vec![
        ("results", Json::text(tally.results)),
        ("undecided", Json::text(tally.undecided())),
        ("time_field", Json::maybe(query.time.as_ref())),
        ("open", Json::List(narrowed.gaps().iter().map(|gap| Json::text(gap.name())).collect())),
        ("sentences", Json::List(narrowed.sentences(LISTER).iter().map(Json::text).collect())),
    ])
}

#[cfg(test)]
mod tests;
