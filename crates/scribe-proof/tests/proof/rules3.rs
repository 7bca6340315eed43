//! Properties of rules 3 on which voters rely to agree, however each of them splits its work.

use std::collections::{BTreeMap, BTreeSet};

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use scribe_proof::description::Descriptions;
use scribe_proof::evidence::signed::ResultNote;
use scribe_proof::filter::{Content, DAY_MS, Filter, Version, fold};
use scribe_proof::query::{CalendarUnit, Coverage, Evaluator, LogCounts, Query, Tally};
use scribe_proof::{Metadata, sha256};
use serde_json::{Value, json};

use crate::results::*;

/// Characters that compose, reorder, expand or vanish, among any others.
fn text() -> impl Strategy<Value = String> {
    let tricky = "aAeiIsS ıİßẞΣςͅᾼᾳǰΐÅÅﬁ™＜=<\u{301}\u{307}\u{308}\u{323}\u{338}\u{345}\u{ad}\u{34f}\u{200d}\u{1100}\u{1175}\u{11b7}기ｶﾞ\u{f73}";
    let letter = prop_oneof![4 => select(Vec::from_iter(tricky.chars())), 1 => any::<char>()];
    vec(letter, 0..8).prop_map(String::from_iter)
}

/// The digits compose with nothing, and protect the ends from trimming.
fn untrimmed(text: &str) -> String {
    let folded = fold(&format!("0{text}0"));
    folded[1..folded.len() - 1].into()
}

#[test]
fn folding_of_all_code_points_changes_only_with_the_rules() {
    let mut table = String::new();
    for letter in '\0'..=char::MAX {
        let (text, folded) = (letter.to_string(), untrimmed(&letter.to_string()));
        if folded != text {
            assert_eq!(untrimmed(&folded), folded, "{letter:?}");
            table += &format!("{:X} {folded}\n", u32::from(letter));
        }
    }
    assert_eq!(
        sha256(table.as_bytes()).to_hex(),
        "224e4052272e330b881e91cc8d5b45db15aaa120d76c1510d9598a104714ba17",
        "voters of two versions would disagree; hint: keep the Unicode tables that rules 3 name"
    );
}

#[test]
fn unassigned_character_separates_marks_unless_it_is_ignorable() {
    for (text, folded) in [
        ("E\u{378}\u{301}É", "e\u{378}\u{301}é"),
        ("İ\u{e000}\u{307}\u{10ffff}", "i\u{e000}\u{307}\u{10ffff}"),
        ("E\u{e0fff}\u{301}", "é"),
        ("İ\u{2065}\u{307}", "i"),
    ] {
        assert_eq!(fold(text), folded, "{text:?}");
    }
}

fn tally_of<'a>(query: &Query, events: impl IntoIterator<Item = &'a (String, String)>) -> Tally {
    let (mut evaluator, metadata) = (Evaluator::new(query), Metadata::default());
    for (key, value) in events {
        let content = if value.is_empty() {
            Content::Erased
        } else {
            Content::Value(value.as_bytes(), &metadata)
        };
        evaluator.evaluate(&Version::new(key.as_bytes(), b"", 0, content).at(0));
    }
    evaluator.tally().clone()
}

fn query_for_ann() -> Query {
    let mut query = Query::new(Filter::parse_described("@who:ann").unwrap());
    query.streams = Descriptions::parse(PEOPLE_STREAMS.as_bytes()).unwrap();
    query
}

/// Each number gives an actor and a field of its own, so that a few hundred events exceed the limits of both lists.
fn event((number, kind, days): (u16, u8, u64)) -> (String, String) {
    let (odd, time) =
        (["", "\"", "\\", "\n", "\u{1b}", "é", "\u{7f}"][usize::from(number % 7)], day(days));
    let value = match kind {
        0..=3 => json!({ "t": time, "user": format!("{number}{odd}/ann") }).to_string(),
        4..=7 => json!({ "t": time, "user": "bob", format!("{odd}f{number}"): "ann" }).to_string(),
        8 => json!({ "user": "ann", "opens": "K1" }).to_string(),
        9 => json!({ "t": time }).to_string(),
        _ => String::new(),
    };
    (LOGS[1 + usize::from(number % 2)].into(), value)
}

fn events() -> impl Strategy<Value = Vec<(String, String)>> {
    vec((0..300_u16, 0..11_u8, 0..400_u64).prop_map(event), 0..500)
}

/// The year and month of a day since 1970, as a number from 0.
fn month_of(day: u32) -> u32 {
    let date = scribe_proof::field::show_time(u64::from(day) * DAY_MS);
    (date[..4].parse::<u32>().unwrap() - 1970) * 12 + date[5..7].parse::<u32>().unwrap() - 1
}

fn coverage_of(position: usize, days: impl IntoIterator<Item = u32>) -> Coverage {
    let (mut coverage, mut counts) = (Coverage::new(CalendarUnit::Day), LogCounts::default());
    let runs = Vec::from_iter(days.into_iter().map(|day| day..day + 1));
    counts.events = runs.len() as u64;
    coverage.insert(position, counts, &runs).unwrap();
    coverage
}

/// Each log has one event on each of 100 days that lie `step` days apart, and `more` adds a day to the first log.
fn assert_coarsening(step: u32, more: Option<u32>, unit: CalendarUnit) {
    let days = || (1..=100).map(|at| at * step);
    let mut pages = Vec::from_iter((0..1_000).map(|position| coverage_of(position, days())));
    // The same days again add events, but no days.
    pages.push(coverage_of(7, days()));
    pages.extend(more.map(|day| coverage_of(0, [day])));
    let sum = |pages: &mut dyn Iterator<Item = &Coverage>| {
        let mut sum = Coverage::default();
        pages.for_each(|page| sum.add(page));
        sum
    };
    let whole = sum(&mut pages.iter());
    assert_eq!((whole.unit(), whole.counts(7).events), (unit, 200));
    let expected: BTreeSet<u32> = match unit {
        CalendarUnit::Day => days().collect(),
        CalendarUnit::Month => days().map(month_of).collect(),
        _ => BTreeSet::new(),
    };
    assert_eq!(BTreeSet::from_iter(whole.runs(7).into_iter().flatten()), expected);
    assert!(sum(&mut pages.iter().rev()) == whole);
    let parts = [&pages[1..], &pages[..1]].map(|part| sum(&mut part.iter()));
    assert!(sum(&mut parts.iter()) == whole);
    // A part that is already coarse must give the same as its days would.
    let (mut first, mut last) = (pages[3].clone(), whole.clone());
    first.add(&whole);
    last.add(&pages[3]);
    assert!(first == last && first.unit() == unit && first.runs(3) == whole.runs(3));
}

#[test]
fn calendars_coarsen_after_100_000_days_in_any_order() {
    assert_coarsening(2, None, CalendarUnit::Day);
    assert_coarsening(2, Some(1), CalendarUnit::Month);
    // The additional day lies in a month that the log already has, and then in a new one.
    assert_coarsening(40, Some(41), CalendarUnit::Month);
    assert_coarsening(40, Some(1), CalendarUnit::None);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4_000))]

    #[test]
    fn folding_is_idempotent(text in text()) {
        prop_assert_eq!(fold(&fold(&text)), fold(&text));
    }

    #[test]
    fn folding_is_the_same_in_parts(one in text(), other in text(), between in select(vec![" ", "/", "@", "7"])) {
        prop_assert_eq!(untrimmed(&format!("{one}{between}{other}")), untrimmed(&one) + between + &untrimmed(&other));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn pages_add_up_to_the_same_in_any_split_and_order(events in events(), pages in vec(0..5_usize, 500)) {
        let query = query_for_ann();
        let (whole, mut sum) = (tally_of(&query, &events), Tally::default());
        for page in 0..5 {
            let own = events.iter().zip(&pages).rev().filter(|(_, of)| **of == page);
            sum.add(&tally_of(&query, own.map(|(event, _)| event)));
        }
        prop_assert_eq!(&sum, &whole);
        let mut actors = BTreeMap::new();
        for value in events.iter().filter_map(|(_, value)| serde_json::from_str::<Value>(value).ok()) {
            if let Some(user) = value["user"].as_str().filter(|user| user.ends_with("ann")) {
                *actors.entry(user.to_owned()).or_insert(0) += 1;
            }
        }
        let found = Vec::from_iter(sum.names.actors.iter().map(|(actor, count)| (actor.clone(), count)));
        prop_assert_eq!(found, Vec::from_iter(actors.into_iter().take(101)));
    }

    #[test]
    fn note_and_details_read_back(events in events()) {
        let query = query_for_ann();
        let honest = PERSON.scan(PEOPLE_HEAD, 0..32);
        let mut note = ResultNote::parse(&honest.to_text(), Some(&honest.more.details_text())).unwrap();
        note.tally = tally_of(&query, &events);
        let details = note.details().unwrap();
        prop_assert_eq!(&details, &additions_of(&query, &note.tally).details_text());
        prop_assert_eq!(ResultNote::parse(&note.to_text(), Some(&details)), Some(note));
    }

    /// Two different zones may share a name, as after an update of the zone rules.
    #[test]
    fn descriptions_read_back_with_shared_zones(zones in vec((select(vec!["A", "B"]), 0..2_i32), 1..12)) {
        let zone = |(name, hours): &(&str, i32)| json!({ "name": name, "offsets": [[0, 3_600 * hours]] });
        let list = zones.iter().enumerate().map(|(at, it)| json!({ "keys": format!("k{}", 20 - at), "time": "t", "zone": zone(it) }));
        let parsed = Descriptions::parse(Value::from_iter(list).to_string().as_bytes()).unwrap();
        let text = parsed.to_json();
        let again = Descriptions::parse(text.as_bytes()).unwrap();
        prop_assert_eq!(&again, &parsed);
        for (description, (_, hours)) in again.iter().zip(zones.iter().rev()) {
            let time = description.read_time("2026-03-01 01:00:00").unwrap();
            prop_assert_eq!(time.first_ms, day(0) + 3_600_000 * u64::from(*hours == 0));
        }
        let mut latest = BTreeMap::new();
        let changes = zones.iter().rev().filter(|(name, hours)| latest.insert(name, hours) != Some(hours));
        prop_assert_eq!(text.matches("offsets").count(), changes.count());
    }
}
