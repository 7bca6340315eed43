//! A search claims no more than it knows, and shows events in the order in which they happened.

use std::fs;

use scribe_client::{Client, ErrorCode, Search};
use serde_json::{Value, json};

use crate::cli_node::Served;

const MARCH: &str = "--from 2024-03-01 --until 2024-04-01";

/// A ledger whose stream `log` has these events from leaf index 3 on, and an index of `user` by `at`.
fn ledger(events: impl IntoIterator<Item = Value>) -> Served {
    let served = Served::start();
    let lines: Vec<String> = events.into_iter().map(|event| event.to_string()).collect();
    fs::write(served.path("vkey"), out(&served, "checkpoint --print vkey")).unwrap();
    fs::write(served.path("events"), lines.join("\n")).unwrap();
    served.append_from("log", "events");
    out(&served, "index add log user --time at");
    served
}

fn out(served: &Served, command: &str) -> String {
    served.ok(&command.split(' ').collect::<Vec<_>>())
}

#[track_caller]
fn says(served: &Served, command: &str, exit: i32, words: &str) {
    let (code, stdout, stderr) = served.run(&command.split(' ').collect::<Vec<_>>());
    let said = stdout + &stderr;
    assert!(code == exit && said.contains(words), "{command}: {code}: {said}");
}

fn column(text: &str, separator: char, at: usize) -> Vec<&str> {
    text.lines().map(|line| line.split(separator).nth(at).unwrap()).collect()
}

#[test]
fn unreadable_times_are_never_denied() {
    let times = [json!(1_709_900_000_000_u64), json!("2024-03-05 09:00:00"), Value::Null];
    let served = ledger(times.map(|at| json!({"user": "ada", "at": at})));
    let prove = "prove --prefix log --where user=ada --all --out e";
    for command in
        [prove, "find log user=ada --all", "find log user=ada --all --proved --vkey vkey"]
    {
        says(
            &served,
            &format!("{command} {MARCH}"),
            0,
            ": 3 matching versions without a readable at",
        );
    }
    says(
        &served,
        "verify e --vkey vkey",
        4,
        "or else a ledger time, in March 2024 UTC. There may be others",
    );
    says(
        &served,
        "verify e --vkey vkey --conclusive=false",
        0,
        "attested by any one node of the ledger",
    );
    says(&served, "verify e --vkey vkey --output json", 4, r#""open":["time"]"#);
    says(&served, "verify e --vkey vkey", 4, "not conclusive");
    says(&served, prove, 0, "the ledger's for 3 results without a readable at");
    says(&served, "verify e --vkey vkey --conclusive --csv - --column at", 0, ",1709900000000,");
}

#[test]
fn each_version_that_was_not_searched_is_listed_with_its_reason() {
    let timed = json!({"user": "ada", "at": "2024-03-05T09:00:00Z"});
    let first = [timed.clone(), timed.clone(), timed, json!({"user": "ada", "at": 17})];
    let served = ledger(first.into_iter().chain((0..1_001).map(|n| json!({"user": ["ada", n]}))));
    out(&served, "erase log --index 3 --ground request --yes");
    out(&served, "erase log --index 4 --ground lost --yes");
    let listed = out(&served, &format!("find log user=ada --all {MARCH} --unsearched"));
    let indexes: Vec<String> = (7..1_008).chain([3, 4, 6]).map(|n| n.to_string()).collect();
    assert_eq!(column(&listed, '\t', 1), indexes);
    assert_eq!(column(&listed, '\t', 4)[1_000..], ["unreadable", "erased", "lost", "untimed"]);
    let counts = "1,001 versions without a readable user, 2 erased or lost";
    for command in [
        "find log user=ada --all --limit 1",
        "find log user=ada --all --proved --included --vkey vkey",
        "prove --prefix log --where user=ada --all --out e",
    ] {
        says(&served, command, 0, &format!("{counts} (1 lost)"));
    }
    let sentence = format!("No others among those searched\nnot searched: {counts}\n");
    says(&served, "verify e --vkey vkey", 4, &sentence);
    says(&served, "prove log --history --values --at 1008 --out e", 0, "1 of the values is lost");
    says(&served, "verify e --vkey vkey --output json", 0, r#""lost":1"#);
    assert_eq!(out(&served, "history log --limit 1005 --metadata a").lines().count(), 1_005);
}

#[test]
fn events_of_one_millisecond_are_in_order_across_pages() {
    // The first one happened last, by a microsecond.
    let at = |n| if n == 0 { "2024-03-05T09:00:00.000001Z" } else { "2024-03-05T09:00:00Z" };
    let served = ledger((0..1_010).map(|n| json!({"user": "ada", "at": at(n)})));
    let expected: Vec<String> = (4..1_013).chain([3]).map(|n| n.to_string()).collect();
    for (more, count) in [("", 1_010), (" --limit 3", 3), (" --proved --vkey vkey", 1_010)] {
        let found = out(&served, &format!("find log user=ada --all{more}"));
        assert_eq!(column(&found, '\t', 1), expected[..count], "{more}");
    }
    out(&served, "prove --prefix log --where user=ada --all --out e");
    assert_eq!(column(&out(&served, "verify e --vkey vkey --csv -"), ',', 0)[1..], expected);
}

#[test]
fn table_has_lists_objects_and_metadata() {
    let event = json!({"user": "ada", "ips": [1, 2], "o": {"a": 1}, "text": "a\u{a0}\u{e0100}"});
    let served = ledger([event.clone()]);
    let found = out(&served, "find log user=ada");
    assert_eq!(serde_json::from_str::<Value>(column(&found, '\t', 3)[0]).unwrap(), event);
    out(&served, r#"put log {"user":"ada","o":1,"o":2,"ips":null} --meta who=clerk"#);
    out(&served, "prove --prefix log --where user=ada --all --out e");
    let verify =
        "verify e --vkey vkey --csv - --column ips --column o --column typo --metadata who";
    for words in [
        "typo,value,who\r\n",
        r#","[1,2]","{""a"":1}",,"#,
        ",,1 | 2,,",
        ",clerk\r\n",
        "warning: no result has the field typo",
    ] {
        says(&served, verify, 0, words);
    }
    out(&served, "delete log");
    for more in ["--author", "--proved --vkey vkey"] {
        let versions = out(&served, &format!("history log --metadata who {more}"));
        assert_eq!(column(&versions, '\t', 6), ["", "clerk", ""]);
    }
}

#[test]
fn verify_insists_on_each_part_and_mistaken_questions_get_a_word() {
    let served = ledger(["ada", "ada", "bob"].map(|user| json!({"user": user})));
    let replaced = "--all also finds 2 earlier versions";
    says(&served, "prove --prefix log --where user=ada --out e", 0, replaced);
    says(&served, "verify e --vkey vkey --current --time at --values", 0, replaced);
    says(&served, "index add log/ user", 0, "not that key itself");
    out(&served, "prove --prefix log/ --where user=ada --all --out empty");
    says(&served, "verify empty --vkey vkey --ledger-time", 4, "the index contains no versions");
    out(&served, "prove log --history --out answer");
    for other in
        ["e --time t", "e --ledger-time", "empty --time at", "empty --current", "answer --values"]
    {
        says(&served, &format!("verify {other} --vkey vkey"), 3, "verification failed");
    }
    says(&served, "find log user=a*", 0, "it knows no `*`");
    says(&served, "find log user!=ada", 1, "it knows no `*`");
    let text = fs::read_to_string(served.path("e")).unwrap();
    for saved in [text.replace('\n', "\r"), text + "  \n"] {
        fs::write(served.path("saved"), saved).unwrap();
        says(&served, "verify saved --vkey vkey", 3, "an editor may have");
    }
}

#[tokio::test]
async fn cursor_of_a_dropped_index_is_refused() {
    let served = ledger((0..3).map(|n| json!({"user": "ada", "n": n})));
    let client = Client::new(&served.url).unwrap();
    let first = client.find(&Search::new("log", "user", "ada")).all(true).limit(1);
    let second = first.clone().cursor(first.send().await.unwrap().next.unwrap());
    assert_eq!(second.send().await.unwrap().entries.len(), 1);
    out(&served, "index drop log user");
    out(&served, "index add log user");
    assert_eq!(second.send().await.unwrap_err().code(), Some(ErrorCode::InvalidArgument));
}

#[test]
fn missing_cosignature_is_told_at_once_and_is_no_tampering() {
    let key = scribe_proof::SigningKey::cosigner_from_seed("witness.example/w", &[7; 32]).unwrap();
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let witness = format!("{} http://{}", key.verifier_key(), silent.local_addr().unwrap());
    let serve = ["serve", "--http-addr", "127.0.0.1:0", "--witness", &witness];
    let served = Served::start_with(tempfile::tempdir().unwrap(), ".", &serve);
    let vkey = out(&served, "checkpoint --print vkey");
    let policy = format!("log {vkey}witness w {}\nquorum w\n", key.verifier_key());
    fs::write(served.path("policy"), policy).unwrap();
    out(&served, "put a 1");
    for prove in ["prove a --latest", "prove a --history --values"] {
        says(&served, &format!("{prove} --out e"), 0, "witness.example/w has not cosigned");
        says(&served, "verify e --policy policy", 3, "not verified: a cosignature is missing");
        says(&served, "verify e --policy policy", 3, "a witness also refuses to cosign a fork");
        says(&served, &format!("{prove} --out none --policy policy"), 2, "nothing was written");
        assert!(!served.path("none").exists());
    }
    says(&served, "get a --proved --policy policy", 3, "a cosignature is missing");
}

#[test]
fn policy_with_a_former_node_is_called_out_of_date_and_a_write_says_its_outcome() {
    let key = scribe_proof::SigningKey::cosigner_from_seed("example.com/node/9", &[7; 32]).unwrap();
    let served = Served::start();
    let policy = format!("log {}\nwitness w {}\nquorum w\n", served.vkey, key.verifier_key());
    fs::write(served.path("policy"), policy).unwrap();
    out(&served, "put a 1 --wait published");
    for write in ["put a 2", "delete a", "transaction --put a 2"] {
        says(&served, &format!("{write} --proved --policy policy"), 3, "nothing was written");
    }
    assert_eq!(out(&served, "get a"), "1");
    for line in [
        "get a --proved --policy policy",
        &format!("audit {} --policy policy", served.url),
        &format!("monitor {} --once --state state --policy policy", served.url),
    ] {
        let (code, stdout, stderr) = served.run(&line.split(' ').collect::<Vec<_>>());
        let said = stdout + &stderr;
        assert!(code == 3 && said.contains("policy is out of date"), "{line}: {said}");
    }
}

#[test]
fn proved_write_that_fails_after_it_is_appended_says_so() {
    let served = Served::start();
    // The name is too long for the temporary file beside it, so no newer checkpoint can be kept.
    let (put, pin) = (format!("--proved --vkey {} --pin", served.vkey), "p".repeat(250));
    out(&served, &format!("put a 1 {put} pin"));
    fs::rename(served.path("pin"), served.path(&pin)).unwrap();
    says(&served, &format!("put a 2 {put} {pin}"), 2, "it has appended the write");
    assert_eq!(out(&served, "get a"), "2");
}
