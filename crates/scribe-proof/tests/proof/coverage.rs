//! What a summary makes of its counts: silences, the first names, and what is open.

use scribe_proof::description::Descriptions;
use scribe_proof::filter::{DAY_MS, Filter};
use scribe_proof::query::{
    Coverage, FirstCounts, Gap, LogCounts, Query, Question, Report, Tally, open_codes, reasons_of,
};

/// 1 March 2026, in days since 1970.
const MARCH: u32 = 20_513;

/// The first log has events in these runs, each a first day and a length.
fn days(runs: &[(u32, u32)]) -> Coverage {
    let runs = Vec::from_iter(runs.iter().map(|(first, length)| *first..first + length));
    let (mut coverage, mut counts) = (Coverage::default(), LogCounts::default());
    counts.events = runs.iter().map(|run| run.len() as u64).sum();
    coverage.insert(0, counts, &runs).unwrap();
    coverage
}

fn question() -> Question {
    let mut query = Query::new(Filter::parse_described("").unwrap());
    query.streams =
        Descriptions::parse(br#"[{"keys":"a","time":"at"},{"keys":"b","time":"at"}]"#).unwrap();
    Question::new(String::new(), query)
}

#[test]
fn silence_is_the_first_longest_run_of_whole_days_that_the_query_covers() {
    let ms = |day: u32| u64::from(MARCH + day) * DAY_MS;
    let (fortnight, later) = ((Some(ms(0)), Some(ms(14))), ms(400));
    for (period, as_of_ms, runs, expected) in [
        (fortnight, later, &[(0, 14)][..], [None, Some((0, 14))]),
        (fortnight, later, &[(4, 1), (9, 1)], [Some((0, 4)), Some((0, 14))]),
        ((Some(ms(0) + 1), Some(ms(14) - 1)), later, &[(0, 1)], [Some((1, 12)); 2]),
        (fortnight, ms(5) - 1, &[(0, 1), (12, 1)], [Some((1, 4)), Some((0, 5))]),
        ((None, None), later, &[(3, 1)], [Some((4, 396)), None]),
    ] {
        let (mut asked, mut tally) = (question(), Tally::default());
        ((asked.query.from_ms, asked.query.until_ms), asked.as_of_ms) = (period, as_of_ms);
        tally.coverage =
            days(&Vec::from_iter(runs.iter().map(|(day, length)| (MARCH + day, *length))));
        let silences = Report::of(&asked, tally).logs().into_iter().map(|log| log.silence);
        let silences = silences.map(|it| it.map(|run| (run.start - MARCH, run.end - run.start)));
        assert_eq!(Vec::from_iter(silences), expected, "{period:?} {runs:?}");
    }
}

#[test]
fn first_names_are_those_with_the_least_bytes() {
    let mut names = FirstCounts::default();
    // UTF-16 has the other order.
    for name in ["\u{10000}".to_owned(), "\u{ffff}".to_owned()]
        .into_iter()
        .chain((0..100).map(|n| n.to_string()))
    {
        names.add(name, 1);
    }
    assert_eq!((names.iter().len(), names.iter().last().unwrap().0.as_str()), (101, "\u{ffff}"));
}

#[test]
fn open_has_each_reason_that_may_hide_a_result() {
    let (mut asked, mut tally) = (question(), Tally::default());
    (asked.query.from_ms, asked.as_of_ms) = (Some(10 * DAY_MS), DAY_MS);
    (tally.erased, tally.early, tally.gaps, tally.names.unlisted_sessions) = (1, 1, 1, 1);
    let reasons = reasons_of(&asked, &tally, false, false);
    assert!(reasons.iter().map(|it| it.0).eq([Gap::Later, Gap::RecordedGap, Gap::UnlistedSession]));
    let open = open_codes(&Report::of(&asked, tally), &reasons);
    assert_eq!(open, ["unproved", "undecided", "recorded_gap", "unlisted_session"]);
}
