//! `scribe describe`, and what `query`, `verify`, `audit` and `forget` do with descriptions.

use std::fs;

use serde_json::json;

use crate::cli_files::expect;
use crate::cli_node::Served;
use crate::cli_query::append;

const ANN: &str = "--who ann --from 2026-03-01 --until 2026-04-01";
const BANK: &str = "scribe describe audit/bank --time Posted --who User --what Type";
const FORMAT: &str = "--format '%m/%d/%Y %I:%M %p'";

fn with_four_logs() -> Served {
    let node = Served::start();
    let okta = |at, id| json!({"published": at, "actor": {"id": id}, "type": "=login()"});
    append(
        &node,
        "audit/okta",
        [okta("2026-03-04T22:00:00Z", "ann"), okta("2026-03-01T00:00:00Z", "bob")],
    );
    let bank = |at| json!({"Posted": at, "User": "Ann", "Type": "Transfer"});
    append(&node, "audit/bank", [bank("3/31/2026 8:00 PM"), bank("3/4/2026 4:05 PM")]);
    let inner =
        json!({"CreationTime": "2026-03-04T21:30:00", "UserId": "ann", "ObjectId": "a\u{1b}b"});
    append(&node, "audit/m365", [json!({"AuditData": inner.to_string()})]);
    append(&node, "audit/app", [json!({"ts": 1_772_323_200, "by": ["svc", "ann"]})]);
    expect(&node, 0, "", "scribe policy show > policy");
    node
}

fn describe_all(node: &Served) {
    for (text, line) in [
        ("4 March 2026, 21:05 UTC", &format!("{BANK} {FORMAT} --zone America/New_York")[..]),
        (
            "--who actor.id is in 2 of",
            "scribe describe audit/okta --time published --who actor.id --what type",
        ),
        (
            "",
            "scribe describe audit/m365 --time AuditData.CreationTime --zone UTC --who AuditData.UserId --object AuditData.ObjectId",
        ),
        ("", "scribe describe audit/app --time ts --who by"),
    ] {
        expect(node, 0, text, line);
    }
}

#[test]
fn four_logs_form_one_conclusive_file_in_the_order_of_their_times() {
    let node = with_four_logs();
    describe_all(&node);
    let lines = node.ok(&[
        "query",
        "audit/",
        "--who",
        "ann",
        "--from",
        "2026-03-01",
        "--until",
        "2026-04-01",
    ]);
    let without_index = |line: &str| {
        Vec::from_iter(
            line.split('\t').enumerate().filter(|(at, _)| *at != 1).map(|(_, cell)| cell),
        )
        .join("|")
    };
    assert_eq!(
        Vec::from_iter(lines.lines().map(without_index)),
        [
            "2026-03-01T00:00:00.000Z|audit/app|svc | ann||",
            "2026-03-04T21:05:00.000Z|audit/bank|Ann|Transfer|",
            "2026-03-04T21:30:00.000Z|audit/m365|ann||a\\u{1b}b",
            "2026-03-04T22:00:00.000Z|audit/okta|ann|=login()|",
        ]
    );
    expect(
        &node,
        0,
        "No others",
        &format!(
            "scribe query audit/ {ANN} --out file --csv a && scribe describe audit/ --output json > list"
        ),
    );
    expect(
        &node,
        0,
        "--count-by @who lists the actors",
        "scribe query audit/ --who nobody --out none",
    );
    let verify = "scribe verify --policy policy";
    let question = format!("--conclusive --prefix audit/ {ANN}");
    for (code, text, flags) in [
        (
            0,
            "- audit/bank: time “Posted” as “%m/%d/%Y %I:%M %p” in America/New_York (-05:00 or -04:00)",
            &format!("{question} --descriptions list --csv b")[..],
        ),
        (3, "without --descriptions", &question),
        (3, "without --prefix and --descriptions", ANN),
        (3, "does not match --who", &format!("{question} --descriptions list --who bob")),
        (
            3,
            "without --who or --described",
            "--prefix audit/ --query @who:ann --time @time --from 2026-03-01 --until 2026-04-01",
        ),
        (3, "does not match --descriptions", "--descriptions <(sed s/actor.id/type/ list)"),
        (3, "differ for audit/okta", "--descriptions <(sed s/actor.id/type/ list)"),
        (1, "not a list of descriptions", "--descriptions policy"),
        (0, "2\tann\n", "--count-by @who"),
    ] {
        expect(&node, code, text, &format!("{verify} file {flags}"));
    }
    let table = fs::read_to_string(node.path("b")).unwrap();
    assert!(
        table.starts_with(
            "\u{feff}index,key,kind,event_time,ledger_time,author,who,what,object,value"
        ) && table.contains(",ann,'=login(),")
    );
    expect(
        &node,
        0,
        "",
        &format!("cmp a b && scribe query audit/ {ANN} --policy policy --csv c && cmp a c"),
    );
    expect(&node, 3, "another question", &format!("sed 1s/actor.id/type/ file > f && {verify} f"));
    let of_one_log =
        format!("scribe query audit/okta {ANN} --out f && {verify} f --descriptions list");
    expect(&node, 0, "No others", &of_one_log);
    expect(&node, 0, "", "scribe audit --evidence file --policy policy");
    expect(
        &node,
        3,
        "not described",
        &format!(
            "scribe query audit/ --out f && {verify} f --prefix audit/ --query '' --described"
        ),
    );
}

#[test]
fn table_of_logs_counts_the_results_of_keys_without_a_description() {
    let node = with_four_logs();
    describe_all(&node);
    expect(
        &node,
        0,
        "other keys",
        "scribe put audit/new '{\"by\":\"piet\"}' && scribe query audit/ --described piet 2>&1",
    );
}

#[test]
fn each_gap_makes_the_result_inconclusive_and_names_its_stream() {
    let node = with_four_logs();
    describe_all(&node);
    let signed = format!(
        "scribe query audit/ {ANN} --out file && scribe verify file --policy policy --conclusive"
    );
    for (key, event, text) in [
        ("audit/new", json!({"user": "ann"}), "audit/new has no description"),
        (
            "audit/m365",
            json!({"AuditData": "{\"UserId\":\"ann\""}),
            "audit/m365 has events that the filter cannot read",
        ),
        (
            "audit/bank",
            json!({"Posted": "2026-03-05", "User": "ann"}),
            "audit/bank has matching events whose time is unreadable",
        ),
        (
            "audit/okta",
            json!({"published": "2026-03-05T00:00:00Z", "user": "ann"}),
            "audit/okta has events without @who",
        ),
    ] {
        let since = format!(
            "--since $(scribe put {key} {:?} --output json | grep -o '\"index\":[0-9]*' | cut -d: -f2)",
            event.to_string()
        );
        expect(&node, 4, text, &signed.replace("--out", &format!("{since} --out")));
        expect(&node, 0, text, &format!("scribe query audit/ {ANN}"));
    }
    expect(&node, 4, "1 event without “@who”", "scribe verify file --policy policy --conclusive");
    expect(
        &node,
        4,
        "--may-lack @who",
        "scribe verify file --policy policy --conclusive --may-lack '\"@who\"'",
    );
    expect(
        &node,
        0,
        "No others",
        "scribe verify file --policy policy --conclusive --may-lack @who",
    );
    expect(
        &node,
        0,
        "- audit/new: ignored",
        &format!("scribe describe audit/new --ignore && scribe query audit/ {ANN} --out file"),
    );
}

#[test]
fn blank_actor_is_missing_and_a_last_part_is_named() {
    let node = with_four_logs();
    describe_all(&node);
    let event = |ts: u64, by: &str| json!({"ts": ts, "by": by});
    let (march, may) = (1_772_323_300, 1_777_593_600);
    append(
        &node,
        "audit/app",
        [event(march, "role/Ann"), event(march, "joann"), event(may, "x:ann")],
    );
    for flags in ["", "--out file"] {
        expect(&node, 0, "“role/Ann” (1)", &format!("scribe query audit/ {ANN} {flags}"));
        expect(&node, 0, "5 events", &format!("scribe query audit/ {ANN} {flags}"));
    }
    expect(&node, 0, "repeat --who", "scribe query audit/ --who ann,bob");
    expect(&node, 0, "1 event", "scribe query audit/ --who ann '\"Transfer\"' --until 2026-04-01");

    append(&node, "audit/app", [event(march, "")]);
    expect(&node, 0, "is in 4 of the newest 5", "scribe describe audit/app --time ts --who by");
    expect(&node, 0, "1 event", "scribe query audit/ --described '-@who:*'");
    let signed = format!(
        "scribe query audit/ {ANN} --out file && scribe verify file --policy policy --conclusive"
    );
    expect(&node, 4, "audit/app has events without @who", &signed);
}

#[test]
fn describe_teaches_and_stores_only_what_fits() {
    let node = with_four_logs();
    for (code, text, line) in [
        (
            0,
            "3/4/2026 4:05 PM  (time, needs --format '%m/%d/%Y %I:%M %p' --zone ZONE)",
            "scribe describe audit/bank",
        ),
        (0, "AuditData.ObjectId      a\\u{1b}b", "scribe describe audit/m365"),
        (0, "[]", "scribe describe audit/ --output json"),
        (1, "add a trailing /", "scribe describe audit"),
        (
            1,
            "closest are actor.id (“bob”)",
            "scribe describe audit/okta --time published --who actor",
        ),
        (1, "use --format '%m/%d/%Y %I:%M %p'", BANK),
        (1, "has no zone", &format!("{BANK} {FORMAT}")),
        (1, "other order", &format!("{BANK} --format '%d/%m/%Y %I:%M %p' --zone UTC")),
        (1, "a directive other than", &format!("{BANK} --format %D")),
        (1, "unknown zone “EST”", &format!("{BANK} {FORMAT} --zone EST")),
        (1, "found 9, limit 8", &format!("{BANK}{}", " --who a".repeat(8))),
        (1, "no description of its own", "scribe describe audit/bank --remove"),
        (1, "no stream has a description", "scribe query audit/ --who ann"),
        (
            1,
            "no stream has a description",
            "scribe query audit/ --who ann --proved --policy policy",
        ),
        (1, "is not a name of --who", "scribe query audit/ --who Ann Lee"),
        (1, "empty", "scribe query audit/ --who ''"),
        (1, "", "scribe get scribe/descriptions"),
        (0, "was not checked", "scribe describe later/ --time at"),
        (0, "Removed later/", "scribe describe later/ --remove"),
        (
            0,
            "scribe hold add",
            "scribe retention set scribe/ --after 90d --yes && scribe describe settings/ --ignore",
        ),
    ] {
        expect(&node, code, text, line);
    }
}

#[test]
fn renamed_field_can_be_described_although_only_old_events_have_it() {
    let node = Served::start();
    let event = |field: &str| json!({"at": 1_772_323_200, field: "ann"});
    append(&node, "log", ["user"].into_iter().chain(["actor"; 1_000]).map(event));
    let describe = "scribe describe log --time at --who actor";
    expect(&node, 1, "“usr”", &format!("{describe} --who usr"));
    expect(&node, 0, "only in older events", &format!("{describe} --who user"));
    expect(&node, 0, "1,001 events", "scribe query log --who ann --count-by @who");
}

#[test]
fn names_are_literal() {
    let node = Served::start();
    let names = ["CORP\\tom", "Ann \"A\" Lee", "svc-?", "O'Neil OR x"];
    append(
        &node,
        "log",
        names.into_iter().chain(["svc-1"]).map(|name| json!({"at": 1_772_323_200, "by": name})),
    );
    node.ok(&["describe", "log", "--time", "at", "--who", "by"]);
    for name in names {
        let found = node.json(&["query", "log", "--who", name, "--out", "file"]);
        assert_eq!((&found["results"], &found["conclusive"]), (&json!(1), &json!(true)), "{name}");
    }
}

#[test]
fn plain_queries_and_erasures_do_not_change() {
    let node = with_four_logs();
    let plain = "{ scribe query audit/ ann --at 8 --output json; scribe query audit/ 'AuditData.UserId:ann OR @who:ann' --at 8; \
                 scribe forget T-1 --in audit/okta --filter actor.id:ann --dry-run | grep -v 'as of'; } 2>&1";
    expect(&node, 0, "", &format!("{plain} | cat > before"));
    describe_all(&node);
    expect(&node, 0, "", &format!("{plain} | diff before - && grep -q 'pass --described' before"));
    expect(&node, 1, "--in audit/bank --filter User=Ann", "scribe forget T-1 --who ann --yes");
    expect(&node, 0, "pass --described or --time", "scribe query audit/ --until 2026-04-01");
}

#[test]
fn only_operators_describe_and_a_principals_list_is_passed_over() {
    let node = with_four_logs();
    describe_all(&node);
    let operator = "--key-dir scribe-keys";
    expect(
        &node,
        0,
        "",
        &format!("scribe access add sender --read-all --write-all {operator} > token"),
    );
    let sender = "SCRIBE_TOKEN_FILE=token scribe";
    expect(&node, 0, "4 events", &format!("{sender} query audit/ {ANN}"));
    expect(&node, 1, "only operators", &format!("{sender} describe audit/okta --ignore"));
    expect(
        &node,
        0,
        "",
        &format!(r#"{sender} put scribe/descriptions '[{{"keys":"audit/","ignore":true}}]'"#),
    );
    expect(&node, 1, "a principal wrote", &format!("{sender} query audit/ {ANN}"));
    expect(
        &node,
        0,
        "a principal wrote",
        &format!("scribe describe audit/app --time ts --who by {operator}"),
    );
    expect(&node, 0, "4 events", &format!("{sender} query audit/ {ANN}"));
    expect(&node, 1, "", &format!("{sender} describe audit/ | grep ignored"));
}
