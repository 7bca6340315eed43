//! `scribe query`, against real processes.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead as _, BufReader, Read as _};
use std::process::Stdio;

use scribe_client::wire::At;
use scribe_client::{Client, Error, MemoryPin, QueryRequest, VerifierKey, VerifyingClient};
use serde_json::{Value, json};

use crate::cli_erase::{json, run, says};
use crate::cli_files::expect;
use crate::cli_node::Served;
use crate::processes::{Processes, command, get, outcome, signal};

const MARCH_MS: u64 = 1_772_323_200_000;
const APRIL_MS: u64 = 1_775_001_600_000;

/// Runs a query that must succeed: its lines of JSON, and its summary.
#[track_caller]
pub fn query(node: &Served, arguments: &[&str]) -> (Vec<Value>, String) {
    let (code, stdout, stderr) = node.run(&[&["query", "--output", "json"], arguments].concat());
    assert_eq!(code, 0, "{arguments:?}: {stderr}");
    (stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect(), stderr)
}

/// The `n` of each result.
#[track_caller]
pub fn numbers(node: &Served, arguments: &[&str]) -> Vec<u64> {
    let values = query(node, arguments).0.into_iter().filter_map(|line| value_of(&line));
    values.filter_map(|value| value["n"].as_u64()).collect()
}

fn value_of(line: &Value) -> Option<Value> {
    serde_json::from_str(line["value"].as_str()?).ok()
}

pub fn append(node: &Served, key: &str, events: impl IntoIterator<Item = impl ToString>) {
    let lines: String = events.into_iter().map(|event| event.to_string() + "\n").collect();
    fs::write(node.path("events"), lines).unwrap();
    node.append_from(key, "events");
}

/// The lengths of the lists have no common factor, so the fields vary apart from each other.
fn event(n: u64) -> Value {
    let one_of = |all: &[&'static str]| all[n as usize % all.len()];
    // Not in the ledger's order, and with events on both ends of March.
    let time_ms = MARCH_MS + n * 37 % 240 * 6 * 3_600_000 - 10 * 86_400_000;
    let actions = [
        "user.login",
        "audit.stop",
        "audit.change",
        "team.add_member",
        "team.remove",
        "document.export",
        "myteam.add",
    ];
    let mut event = json!({
        "n": n,
        "at": jiff::Timestamp::from_millisecond(time_ms as i64).unwrap().to_string(),
        "at_ms": time_ms,
        "actor": {"id": one_of(&["u-1", "u-10", "u-2"])},
        "ip": format!("192.0.2.{}", 70 + n % 11),
        "org": format!("c{:03}", 35 + n % 13),
        "action": one_of(&actions),
        "mfa": n.is_multiple_of(2),
        "read_only": n % 5 < 2,
        "group": one_of(&["Site-Admins", "sales", "admin", "adm", "support"]),
        "rows": n % 17 * 1_000,
        "targets": [{"id": format!("doc-{}", n % 19)}, {"id": format!("doc-{}", n % 23)}],
        "note": if n.is_multiple_of(29) { "User was Deactivated today" } else { "active" },
    });
    if !n.is_multiple_of(31) {
        event["country"] = one_of(&["DE", "US", "FR", "de"]).into();
    }
    if n % 37 < 5 {
        event["error"] = one_of(&["AccessDenied", "Throttled", "AccessDenied"]).into();
    }
    event
}

#[tokio::test(flavor = "multi_thread")]
async fn fifteen_questions_take_one_command_each_on_three_nodes() {
    let cluster = Processes::start().await;
    // More than a page.
    let events: Vec<Value> = (0..2_100).map(event).collect();
    let client = cluster.client(1);
    for (key, some) in ["t/a", "t/b", "t/a"].into_iter().zip(events.chunks(700)) {
        client
            .append(key, some.iter().map(Value::to_string).collect::<Vec<_>>())
            .send()
            .await
            .unwrap();
    }
    client.put("t2/a", event(0).to_string()).send().await.unwrap();

    fn text<'a>(event: &'a Value, pointer: &str) -> &'a str {
        event.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
    }
    fn is_in_march(event: &Value) -> bool {
        (MARCH_MS..APRIL_MS).contains(&event["at_ms"].as_u64().unwrap())
    }
    let march = |time| ["--time", time, "--from", "2026-03-01", "--until", "2026-04-01"];
    type Question<'a> = (&'a str, &'a [&'a str], fn(&Value) -> bool);
    let questions: [Question<'_>; 14] = [
        ("actor.id:u-1", &[], |it| it["actor"]["id"] == "u-1"),
        ("ip:192.0.2.76", &[], |it| it["ip"] == "192.0.2.76"),
        ("org:c042", &[], |it| it["org"] == "c042"),
        ("action:user.login mfa:false", &[], |it| {
            it["action"] == "user.login" && it["mfa"] == false
        }),
        ("actor.id:u-1 read_only:false", &[], |it| {
            it["actor"]["id"] == "u-1" && it["read_only"] == false
        }),
        ("action:(audit.stop OR audit.change)", &[], |it| {
            text(it, "/action").starts_with("audit.")
        }),
        ("action:team.add_member group:*admin*", &[], |it| {
            it["action"] == "team.add_member" && text(it, "/group").to_lowercase().contains("admin")
        }),
        ("action:document.export rows>10000", &[], |it| {
            it["action"] == "document.export" && it["rows"].as_u64() > Some(10_000)
        }),
        ("action:team.*", &[], |it| text(it, "/action").starts_with("team.")),
        ("-country:(DE OR US)", &[], |it| !["DE", "de", "US"].contains(&text(it, "/country"))),
        ("targets.id:doc-1", &[], |it| {
            it["targets"].as_array().unwrap().iter().any(|target| target["id"] == "doc-1")
        }),
        ("deactivated", &[], |it| it["note"] != "active"),
        ("", &march("at"), is_in_march),
        ("actor.id:u-1", &march("at_ms"), |it| it["actor"]["id"] == "u-1" && is_in_march(it)),
    ];
    let urls = cluster.urls_from(0);
    let ask = |node: usize, arguments: &[&str]| -> Vec<Value> {
        let common = ["query", "t/", "--output", "json", "--server", &urls[node % 3]];
        let lines = cluster.ok(&[&common, arguments].concat());
        lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    };
    for (number, (filter, flags, is_true)) in questions.into_iter().enumerate() {
        let truth: Vec<_> = events.iter().rev().filter(|event| is_true(event)).cloned().collect();
        assert!((10..events.len()).contains(&truth.len()), "{filter}: {}", truth.len());
        let found = ask(number, &[&[filter], flags].concat());
        let found: Vec<_> = found.iter().map(|line| value_of(line).unwrap()).collect();
        assert!(found == truth, "{filter}: {} results, true are {}", found.len(), truth.len());
    }
    let mut truth = BTreeMap::<&str, u64>::new();
    events
        .iter()
        .filter_map(|event| event["error"].as_str())
        .for_each(|error| *truth.entry(error).or_default() += 1);
    let truth: Vec<_> =
        truth.iter().map(|(value, count)| json!({"value": value, "count": count})).collect();
    assert_eq!((ask(2, &["error:*", "--count-by", "error"]), truth.len()), (truth, 2));
}

#[test]
fn flags_narrow_a_query_and_the_summary_says_what_is_open() {
    let node = Served::start();
    let events = [
        r#"{"n":0,"u":"ann","at":"2026-02-28T23:59:59Z"}"#,
        r#"{"n":1,"u":"ann","at":"2026-03-01 00:00:00"}"#,
        r#"{"n":2,"u":"bob","at":1772409600}"#,
        r#"{"n":3,"u":"ann"}"#,
        "no JSON",
        r#"{"n":5,"u":"ann","at":"2026-03-05"}"#,
    ];
    // Two transactions: `--at` sees only whole ones.
    events.chunks(3).for_each(|some| append(&node, "t/log", some));
    let (all, _) = query(&node, &["t/log", "--oldest-first"]);
    let index = |n: usize| all[n]["index"].to_string();
    run(&node, 0, &format!("erase t/log --index {} --no-delete --yes", index(5)));
    run(&node, 0, "put t/row {\"n\":6,\"u\":\"bob\"}");
    run(&node, 0, "delete t/row");

    // A filter that begins with `-` is one, wherever the flags stand.
    assert_eq!(numbers(&node, &["t/", "-u:ann", "--oldest-first"]), [2, 6]);
    assert_eq!(numbers(&node, &["--limit", "1", "t/", "--oldest-first", "-u:ann"]), [2]);
    assert_eq!(numbers(&node, &["t/", "u:ann", "--since", &index(1), "--at", &index(4)]), [1]);
    assert_eq!(numbers(&node, &["", "u:ann", "--from", "1h", "--appended-since", "1h"]), [3, 1, 0]);
    says(&node, 0, &format!("query t/ --at {}", index(1)), "is inside a transaction");
    says(
        &node,
        0,
        "query t/ --since 2019 --at 3",
        "among the entries since index 2,019 and below index 3.",
    );
    says(&node, 0, "query t/ u:ann --until 1h", "own timestamp, pass --time FIELD");
    says(&node, 0, "query t/ u:ann --limit 1", "so far. The query stopped early");
    says(&node, 0, "query t/ u:ann --limit 0", "3 events under t/ match “u:ann”.");
    says(&node, 0, "query t/ usr:ann", "No event has “usr”");
    says(&node, 0, "query t", "Nothing was written to t. Add a trailing /");
    says(&node, 0, "query u:ann", "the prefix comes before the filter");
    says(
        &node,
        0,
        "query t/ u:* --count-by at --limit 1",
        "--limit leaves out 2. It is missing in 2 results",
    );

    let march = "t/ u:ann --time at --from 2026-03-01 --until 2026-04-01";
    says(&node, 0, &format!("query {march}"), "--zone says in which they are");
    let march = Vec::from_iter(march.split(' ').chain(["--zone", "UTC"]));
    let proved = ["--proved", "--vkey", &node.vkey];
    for flags in [&[][..], &proved] {
        let (found, summary) = query(&node, &[&march[..], flags].concat());
        assert_eq!((found.len(), &found[0]["event_ms"]), (1, &json!(MARCH_MS)));
        let open = "3 more could match: 1 erased, 1 that the filter cannot read, 1 without a readable time";
        assert!(summary.contains(open), "{summary}");
        assert_eq!(summary.contains("Not verified: completeness"), !flags.is_empty());
        assert_eq!(found[0]["checkpoint_size"].is_u64(), !flags.is_empty());

        let listed = node.ok(&[&["query", "--undecided"], &march[..], flags].concat());
        let ends = listed.lines().map(|line| (&line[..2], line.rsplit('\t').next().unwrap()));
        let reasons = [("-\t", "erased"), ("-\t", "unreadable"), ("-\t", "untimed")];
        assert_eq!(ends.collect::<Vec<_>>(), reasons);

        let newest = node.ok(&[&["query", "t/", "--limit", "3"], flags].concat());
        let newest: Vec<_> =
            newest.lines().map(|line| line.splitn(4, '\t').last().unwrap()).collect();
        let lost = if flags.is_empty() { " or lost" } else { "" };
        let erased = format!("\terased{lost} by {}", json(&node, "erasure status")["index"]);
        assert_eq!(newest, ["\tdeleted", "{\"n\":6,\"u\":\"bob\"}", &erased]);
    }
    let other = Served::start();
    says(&node, 3, &format!("query t/ --proved --vkey {}", other.vkey), "verification failed");
}

#[test]
fn mistakes_are_named_before_anything_is_sent() {
    let directory = tempfile::tempdir().unwrap();
    let cases: [(&[&str], &str); 7] = [
        (&["a:1 b!=2"], "\n  a:1 b!=2\n       ^\nhint: for \"is not\", write -a:x"),
        (
            &["a:1", "OR", "-b:2", "--limit", "5"],
            "found 3\nhint: put it in single quotes: 'a:1 OR -b:2'",
        ),
        (&["--oldest-frist"], "there is no flag `--oldest-frist`"),
        (&["a:1", "--limt", "5"], "there is no flag `--limt`"),
        (&["--from", "2026-03-01", "--until", "2026-03-01"], "the period is empty"),
        (&["--from", "1h", "--until", "2h"], "an age counts back"),
        (&["--column", "a", "--output", "json"], "--column is for text and --csv"),
    ];
    for (arguments, expected) in cases {
        let mut query = command(directory.path(), &["query", "t/", "--server", "unix:none.sock"]);
        let (code, stdout, stderr) = outcome(query.args(arguments));
        assert!(
            code == 1 && stdout.is_empty() && stderr.contains(expected),
            "{arguments:?}: {stderr}"
        );
    }
}

#[test]
fn text_of_users_stays_text_in_lines_and_tables() {
    let node = Served::start();
    append(&node, "s", [json!({"a": "=1+1", "b": ["x\u{1b}[2J\n9\ty", "\u{202e}z"]})]);
    node.ok(&["put", "s", "@raw\u{1b}[2J\tcolumn\nline"]);
    for flags in ["", " --column b", " --count-by b", " --count-by b --output json"] {
        let said = run(&node, 0, &format!("query s{flags}"));
        let hides =
            |letter| letter == '\u{1b}' || (letter == '\u{202e}' && !flags.ends_with("json"));
        assert!(!said.contains(hides), "{flags}: {said:?}");
        let lines = node.ok(&format!("query s{flags}").split(' ').collect::<Vec<_>>());
        assert!(
            lines.lines().count() == 2 && lines.lines().all(|line| line.split('\t').count() <= 4),
            "{lines}"
        );
    }
    let said = run(&node, 0, "query s --csv s.csv --column a --column nope");
    assert!(
        said.contains("no row has the field “nope”") && said.contains("2 events in s"),
        "{said}"
    );
    let table = fs::read_to_string(node.path("s.csv")).unwrap();
    assert!(
        table.starts_with("\u{feff}index,key,kind,event_time,ledger_time,author,a,nope,value\r\n")
    );
    assert!(table.contains(",\"'@raw") && table.contains(",'=1+1,,"), "{table}");
    assert_eq!(node.ok(&["query", "s", "--count-by", "a", "--csv", "-"]), "a,count\r\n'=1+1,1\r\n");
}

#[test]
fn busiest_values_are_summed_over_pages_of_many_values() {
    let node = Served::start();
    // A page ends after seven of these events. `ann` is in all of them, and the first has the same users as the last.
    let event = |n: u32| {
        let mut users = Vec::from_iter((0..5_000).map(|user| format!("{}-{user}", n % 29)));
        users.push("ann".to_owned());
        json!({ "user": users })
    };
    append(&node, "s", (0..30).map(event));
    let (code, stdout, stderr) =
        node.run(&["query", "s", "--count-by", "user", "--limit", "2", "--csv", "-"]);
    assert_eq!((code, &stdout[..]), (0, "user,count\r\nann,30\r\n0-0,2\r\n"));
    assert!(stderr.contains("has 145,001 values"), "{stderr}");
}

#[test]
fn large_query_is_refused_or_stopped_and_never_looks_complete() {
    let node = Served::start();
    append(&node, "s", (0..10_001).map(|n| json!({"n": n})));
    append(&node, "wide", [json!({"n": Vec::from_iter(0..10_001)})]);
    let (code, stdout, stderr) = node.run(&["query", "wide", "--count-by", "n", "--csv", "n.csv"]);
    assert!(code == 1 && stdout.is_empty() && stderr.contains("10000 in one result"), "{stderr}");
    assert!(!node.path("n.csv").exists());
    assert_eq!(node.ok(&["query", "s", "--count-by", "n"]).lines().count(), 10_001);
    expect(&node, 0, "[]", "scribe query s 2>said | head -1; echo \"[$(cat said)]\"");

    // The pipe holds a small part of the results, so the command cannot end before the signal.
    for is_read in [true, false] {
        let mut query = command(&node.path("."), &["query", "s", "--server", &node.url]);
        let mut query = query.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(query.stdout.take().unwrap()).lines();
        lines.next().unwrap().unwrap();
        signal(query.id(), "INT");
        assert!(!is_read || lines.by_ref().count() < 10_000);
        let mut said = String::new();
        query.stderr.take().unwrap().read_to_string(&mut said).unwrap();
        assert!(said.contains("its output is not complete") && !said.contains("of s."), "{said}");
        assert_eq!(query.wait().unwrap().code(), Some(2));
    }
}

/// Answers the first connection with this page, and passes all others on to the node.
async fn replaying(node: &Served, page: Vec<u8>) -> String {
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _};
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let address = node.url.trim_start_matches("http://").to_owned();
    tokio::spawn(async move {
        let mut first = tokio::io::BufReader::new(listener.accept().await.unwrap().0).lines();
        while !first.next_line().await.unwrap().unwrap().is_empty() {}
        let head = format!(
            "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n",
            page.len()
        );
        first.get_mut().write_all(&[head.into_bytes(), page].concat()).await.unwrap();
        while let Ok((mut client, _)) = listener.accept().await {
            let mut node = tokio::net::TcpStream::connect(&address).await.unwrap();
            tokio::spawn(
                async move { tokio::io::copy_bidirectional(&mut client, &mut node).await },
            );
        }
    });
    url
}

#[tokio::test(flavor = "multi_thread")]
async fn verifying_client_refuses_a_true_entry_of_another_question_and_takes_a_late_erasure() {
    let node = Served::start();
    append(&node, "t/log", [json!({"u": "ann", "n": 0}), json!({"u": "ann", "n": 1})]);
    let (_, page) = get(node.url.trim_start_matches("http://"), "/v1/query?prefix=t/&filter=u:ann");
    let newest = query(&node, &["t/"]).0[0]["index"].as_u64().unwrap();
    let ask = async |request: QueryRequest| {
        let client = Client::new(replaying(&node, page.clone()).await).unwrap();
        let key = VerifierKey::parse(&node.vkey).unwrap();
        let verifying = VerifyingClient::with_key(client, key, MemoryPin::default()).unwrap();
        let mut query = verifying.query(&request);
        let found = query.next(10).await.map(|found| found.unwrap().len());
        (found, query.report().tally.results, query.report().tally.erased)
    };
    let asked = |change: &dyn Fn(&mut QueryRequest)| {
        let mut request = QueryRequest::new("t/", "u:ann").unwrap();
        change(&mut request);
        request
    };
    assert!(matches!(ask(asked(&|_| ())).await, (Ok(2), 2, 0)));
    for other in [
        QueryRequest::new("t/", "n:1").unwrap(),
        QueryRequest::new("t/", "u>1").unwrap(),
        asked(&|request| request.prefix = "t/lo".to_owned()),
        asked(&|request| request.oldest_first = true),
        asked(&|request| request.since = Some(newest)),
        asked(&|request| request.appended_since_ms = Some(200_000_000_000_000)),
        asked(&|request| request.at = Some(At::Time("2001-01-01T00:00:00Z".to_owned()))),
    ] {
        let outcome = ask(other.clone()).await;
        let is_refused =
            matches!(&outcome, (Err(Error::Verification(why)), 0, 0) if why.step() == "question");
        assert!(is_refused, "{other:?}: {outcome:?}");
    }
    run(&node, 0, &format!("erase t/log --index {newest} --no-delete --yes"));
    let outcome = ask(asked(&|_| ())).await;
    assert!(matches!(outcome, (Ok(1), 1, 1)), "{outcome:?}");
}
