//! `filter.json`, whose outcomes follow from the rules and not from this crate; and the sentences of a summary.

use scribe_proof::filter::{Content, Field, Filter, Rules, Version, parse_moment, quoted};
use scribe_proof::query::{Evaluator, GROUP_BYTES_MAX, GROUPS_MAX, Groups, Outcome, Query, Report};
use scribe_proof::{Metadata, sha256};
use serde_json::{Value, json};

use crate::results::{COUNTS, counts_of};

/// A number of valid cases from the beginning of `filter.json`, and the hash of their inputs, outcomes, times and counts.
/// New cases go after the last valid one, and get a new row. Never change a row: signed files with rules 1 rely on it.
const PINS: [(usize, &str); 1] =
    [(137, "b5172389ffa6bf2bdfd0cc3c36ad148c70a00d1a66925ab7979c3fb42ec09930")];

pub fn name_of(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Result => "result",
        Outcome::Undecided(reason) => reason.name(),
        _ => "left_out",
    }
}

/// Checks each case. Returns a line for each valid one, with all that voters must agree on.
fn check_cases(check: fn(&Value, &str, Value)) -> Vec<String> {
    let mut lines = Vec::new();
    let file: Value =
        serde_json::from_slice(&std::fs::read(crate::vectors::path("filter")).unwrap()).unwrap();
    for case in file["cases"].as_array().unwrap() {
        let (text, name) = (|member: &str| case[member].as_str(), &case["name"]);
        let filter = Filter::parse_by(text("filter").unwrap(), Rules::V1, false);
        if case["valid"] == false {
            let error = filter.expect_err(text("name").unwrap());
            assert_eq!(serde_json::json!([error.at.start, error.at.end]), case["at"], "{name}");
            assert!(error.rule.contains(text("error").unwrap()), "{name}: {error}");
            assert!(error.hint.contains(text("hint").unwrap()), "{name}: {}", error.hint);
            continue;
        }
        let mut query = Query::new(filter.unwrap_or_else(|error| panic!("{name}: {error}")));
        query.time = text("time").map(|name| Field::parse(name).unwrap());
        [query.from_ms, query.until_ms] =
            ["from", "until"].map(|end| text(end).map(|time| parse_moment(time, 0).unwrap()));
        let pairs = case["metadata"].as_object().into_iter().flatten();
        let pairs = pairs.map(|(name, text)| (name.clone(), text.as_str().unwrap().to_owned()));
        let metadata = Metadata::new("", pairs.collect()).unwrap();
        let content = match text("kind") {
            Some("delete") => Content::Delete,
            Some("erased") => Content::Erased,
            Some("lost") => Content::Lost,
            _ => Content::Value(text("value").unwrap().as_bytes(), &metadata),
        };
        let mut evaluator = Evaluator::new(&query);
        let evaluated = evaluator.evaluate(&Version::new(b"k", b"p41", 1_000, content));
        let counts = counts_of(evaluator.tally());
        check(case, "outcome", name_of(evaluated.outcome).into());
        let optional = [
            ("event_ms", json!(evaluated.event_ms)),
            ("counts", COUNTS.into_iter().zip(counts).filter(|(_, count)| *count > 0).collect()),
            ("doubtful", json!(!query.filter.doubts().is_empty())),
        ];
        for (member, found) in optional.into_iter().filter(|(member, _)| case.get(member).is_some())
        {
            check(case, member, found);
        }
        if let Some(words) = case["notes"].as_array() {
            let notes = query.filter.notes();
            let fits =
                notes.iter().zip(words).all(|(note, words)| note.contains(words.as_str().unwrap()));
            assert!(fits && notes.len() == words.len(), "{name}: {notes:?}");
        }
        let inputs = ["filter", "time", "from", "until", "kind", "value"].map(text);
        let fields = Vec::from_iter(
            evaluator.tally().fields.iter().map(|it| (&it.name, it.events, it.objects)),
        );
        let line = (
            inputs,
            &metadata.pairs,
            name_of(evaluated.outcome),
            evaluated.event_ms,
            counts,
            fields,
        );
        lines.push(json!(line).to_string());
    }
    lines
}

#[test]
fn filter_vectors_hold() {
    check_cases(|case, member, found| assert_eq!(found, case[member], "{}", case["name"]));
}

#[test]
fn outcomes_and_counts_change_only_with_the_number_of_the_rules() {
    let lines = check_cases(|_, _, _| ());
    let hash = |count: usize| sha256(lines[..count.min(lines.len())].concat().as_bytes()).to_hex();
    for (count, pinned) in PINS {
        assert_eq!(
            hash(count),
            pinned,
            "an outcome, time or count of filter.json has changed, so voters of two versions would disagree; \
             hint: add a version to filter::Rules instead. If a text that was a time gets another one, \
             also raise the summaries' MAGIC in crates/scribe-store/src/store/view/selecting/summary.rs"
        );
    }
    let row = (lines.len(), hash(lines.len()));
    assert!(
        PINS.iter().any(|pin| pin.0 == row.0),
        "filter.json has new cases; hint: add {row:?} to PINS. The last release must decide and count them in the same way"
    );
}

fn summary(query: &Query, values: &[&str]) -> Vec<String> {
    let (mut evaluator, metadata) = (Evaluator::new(query), Metadata::default());
    for value in values {
        evaluator.evaluate(&Version::new(
            b"t/a",
            b"",
            0,
            Content::Value(value.as_bytes(), &metadata),
        ));
    }
    evaluator.evaluate(&Version::new(b"t/a", b"", 0, Content::Erased));
    let mut report = Report::new("t/".into(), query.clone());
    report.tally.add(evaluator.tally());
    report.sentences("--undecided")
}

#[test]
fn word_that_is_only_in_metadata_is_counted() {
    let metadata = Metadata::new("", vec![("user".into(), "ann@example.com".into())]).unwrap();
    for (word, count) in [("ann@example.com", 1), ("bob@example.com", 0)] {
        let mut evaluator = Evaluator::new(&Query::new(Filter::parse(word).unwrap()));
        evaluator.evaluate(&Version::new(b"k", b"", 0, Content::Value(br#"{"eur":1}"#, &metadata)));
        assert_eq!((evaluator.tally().results, evaluator.tally().in_names), (0, count), "{word}");
    }
}

#[test]
fn summary_counts_what_is_open_and_names_a_mistyped_field() {
    let by_rules_1 = |text: &str| Filter::parse_by(text, Rules::V1, false).unwrap();
    let values = [
        r#"{"user":"ann","at":"2026-03-02 10:00:00","org":{"id":1}}"#,
        r#"{"user":"ann"}"#,
        r#"{"at":1772323200}"#,
        r#"{"usr":"ann","at":"2026-04-02"}"#,
    ];
    let mut query = Query::new(by_rules_1("user:ann"));
    query.time = Some(Field::parse("at").unwrap());
    [query.from_ms, query.until_ms] =
        ["2026-03-01", "2026-04-01"].map(|day| parse_moment(day, 0).ok());
    let expected = [
        "1 event under t/ matches “user:ann”, with “at” in March 2026 UTC.",
        "2 more could match: 1 erased, 1 without a readable time. --undecided lists them.",
        "“user” is in 2 of the period's 3 events.",
        "“at” is in 2 of the period's 3 events.",
        "Times without a zone count as UTC.",
    ];
    assert_eq!(summary(&query, &values), expected);
    query.filter = Filter::parse("user:\"özil\"").unwrap();
    let today = summary(&query, &values).concat();
    assert!(today.contains("--zone") && !today.contains("as UTC") && !today.contains("differ"));
    query.filter = by_rules_1("user:\"özil\"");
    assert!(summary(&query, &values).iter().any(|line| line.contains("Ö and ö differ")));
    for (word, is_in_names) in
        [("org", true), (r#""\"id\":1""#, true), ("ann", false), ("usr", false)]
    {
        query.filter = by_rules_1(word);
        assert_eq!(
            summary(&query, &values).iter().any(|line| line.contains("only at values")),
            is_in_names,
            "{word}"
        );
    }
    assert!(
        summary(&query, &[r#"{"at":"2026-02-28 23:30:00"}"#])
            .last()
            .unwrap()
            .contains("count as UTC")
    );
    query.filter = by_rules_1("usr:ann OR org:1");
    let found = summary(&query, &values);
    assert_eq!(found[2], "No event of this period has “usr”. Field names are case-sensitive.");
    assert!(found[3].contains("“org”. In 1 event it is an object"), "{found:?}");
}

#[test]
fn filter_says_where_it_may_not_mean_what_it_seems_to() {
    for (doubtful, words, plain) in [
        (r#"a:"*\\x""#, "only a star", r#"a:*"\\x" c:"\u002a""#),
        (r#""x*""#, "only a star", "x"),
        (r#"a="C:\\x\temp""#, "\\t is a control", r#"a="C:\\temp" b="\u0009\"""#),
        ("ip:192.0.2.0/24", "not as a network", r#"ip:"192.0.2.0/24" a:1.2/3"#),
        ("ip=(x OR 2001:db8::/32)", "not as a network", "a:x::y/1"),
        ("-user=bob OR ann", "For a list", "-bob OR ann"),
        (r#"a:""*"#, "matches every value", r#"a:"""#),
        ("a:/svc-.+/", "no regular expressions", "a:/var/log/"),
        ("user=bob OR ann", "For a list", r#"user=bob OR "ann" OR cy"#),
    ] {
        let doubts = Filter::parse(doubtful).unwrap().doubts().to_vec();
        assert!(doubts.len() == 1 && doubts[0].contains(words), "{doubtful}: {doubts:?}");
        assert_eq!(Filter::parse(plain).unwrap().notes(), [""; 0], "{plain}");
    }
    let starred = Filter::parse(r#"action="s3:*""#).unwrap();
    assert!(!starred.may_mean_more() && starred.notes()[0].contains("literal character"));
    let spaced = Filter::parse("name:Homer Simpson a:1 AND word").unwrap();
    assert!(
        spaced.doubts().is_empty()
            && matches!(&spaced.notes()[..], [one] if one.contains("“Simpson”"))
    );
    assert_eq!(quoted("\\n\n"), r#""\\n\u000a""#);
}

#[test]
fn error_points_at_the_mistake_also_in_a_long_filter() {
    let pointer = |text: &str| Filter::parse(text).unwrap_err().pointer(text);
    assert_eq!(pointer("\"é\":1 b>soon c"), "\"é\":1 b>soon c\n        ^^^^");
    let long = pointer(&format!("{}a!{}", "word ".repeat(50), "\u{1b}".repeat(3_000)));
    assert!(long.len() < 600 && !long.contains('\u{1b}'), "{long}");
}

#[test]
fn ages_count_back_and_odd_names_read_back() {
    let moments = ["90s", "2w", "999999999999w", "24", "-1h", "+1h", "1H", "h"];
    let found = moments.map(|text| parse_moment(text, 2_000_000_000).ok());
    assert_eq!(found[..3], [Some(1_999_910_000), Some(790_400_000), Some(0)]);
    assert_eq!(found[3..], [None; 5]);
    for name in ["@key", "@meta.", "-a", "or", "a b", "\"", "a.b", "null"] {
        let field = Field::Path(name.into());
        assert_eq!(Field::parse(&field.to_string()).as_ref(), Ok(&field));
        assert_eq!(Filter::parse(&format!("{field}={}", quoted(name))).unwrap().fields(), [field]);
    }
}

#[test]
fn groups_count_a_text_once_for_each_result_and_have_a_bound() {
    let mut groups = Groups::default();
    for texts in [&["b", "a", "b"][..], &[], &["b"]] {
        groups.count(texts.iter().map(|text| (*text).to_owned()).collect()).unwrap();
    }
    assert_eq!((groups.sorted(), groups.without), (vec![("b", 2), ("a", 1)], 1));
    assert!(groups.add("x".repeat(GROUP_BYTES_MAX - 1), 1).is_err());

    let numbers = |count: usize| Vec::from_iter((0..count).chain([0]).map(|n| n.to_string()));
    let mut other = Groups::default();
    assert!(other.count(numbers(10_001)).is_err() && other.count(numbers(10_000)).is_ok());
    other.add("a".into(), 2).unwrap();
    assert_eq!(groups.size_with(&other), (10_002, 38_892));
    groups.add_all(other).unwrap();
    assert_eq!(groups.sorted()[..3], [("a", 3), ("b", 2), ("0", 1)]);

    (10_000..GROUPS_MAX - 2).for_each(|n| groups.add(n.to_string(), 1).unwrap());
    assert!(groups.add("a".into(), 1).is_ok() && groups.add("c".into(), 1).is_err());
}
