//! `scribe forget`, and the commands that take its reference.

use std::fs;

use scribe_client::client::ForgetOutcome;
use scribe_client::wire::{ForgetRequest, OrderFileRequest, OrderRequest};
use scribe_client::{Client, ErrorCode, Keys};
use serde_json::{Value, json};

use crate::cli_erase::{json, run, says};
use crate::cli_files::expect;
use crate::cli_node::Served;
use crate::cli_query::{append, numbers};
use crate::processes::metric;

const FORGET: &str = "forget T-17 --key mail/7 --prefix c/1/ --in audit/ --filter user.id=u-1042";

fn event(n: usize, id: &str) -> Value {
    json!({"n": n, "user": {"id": id}})
}

/// The person has 4 values in 3 keys, and so many events. Event 0 and the key `c/10/name` are another's.
fn fill(node: Served, events: usize) -> Served {
    for key in ["mail/7", "c/1/name", "c/1/name", "c/1/invoices/1", "c/10/name"] {
        run(&node, 0, &format!("put {key} {key}-{}", size(&node)));
    }
    append(
        &node,
        "audit/app",
        (0..=events).map(|n| event(n, if n == 0 { "u-1" } else { "u-1042" })),
    );
    fs::write(node.path("vkey"), &node.vkey).unwrap();
    node
}

fn size(node: &Served) -> u64 {
    metric(&node.url, "scribe_tree_size_leaves")
}

/// Runs the order to its end. Returns its file's name, and the verdict.
#[track_caller]
fn finish(node: &Served) -> (String, String) {
    let file = json(node, &format!("{FORGET} --yes"))["file"].as_str().unwrap().to_owned();
    assert_eq!(numbers(node, &["audit/"]), [0]);
    let verdict = run(node, 0, &format!("verify {file} --vkey vkey"));
    (file, verdict)
}

fn entries(node: &Served, state: &str) -> Vec<Value> {
    let all = node.ok(&["erasure", "list", "--json"]);
    all.lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap())
        .filter(|it| it["state"] == state)
        .collect()
}

#[test]
fn three_places_take_one_command_and_a_rerun_covers_both_runs() {
    let serve = ["serve", "--http-addr=127.0.0.1:0", "--log=debug"];
    let node = fill(Served::start_with(tempfile::tempdir().unwrap(), ".", &serve), 3);
    run(&node, 0, "prove c/1/name --out old.proof");
    let hold =
        json(&node, "hold add --prefix c/1/invoices/ --younger-than 10y --reference TAX")["index"]
            .clone();
    let stays =
        format!("1 value under hold {hold} (TAX) on the keys below `c/1/invoices/`, until 20");
    let before = size(&node);
    says(&node, 0, FORGET, "to erase: 6 values in 3 keys; to delete: 2 keys");
    says(&node, 0, FORGET, &format!("to keep: {stays}"));
    expect(
        &node,
        1,
        "the answer was not T-17",
        &format!("echo yes | script -qec 'scribe {FORGET}' /dev/null"),
    );
    assert_eq!(size(&node), before);
    expect(
        &node,
        0,
        "done, except 1 held value: wrote T-17-20",
        &format!("echo T-17 | script -qec 'scribe {FORGET}' /dev/null"),
    );
    let (first, verdict) = finish(&node);
    assert!(
        verdict.starts_with("proved: order T-17 erased 6 values") && verdict.contains(&stays),
        "{verdict}"
    );
    expect(
        &node,
        0,
        "audit/app,c/1/invoices/1,c/10/name,sources/.ledger/",
        "scribe list | cut -f2 | paste -sd,",
    );
    says(
        &node,
        0,
        &format!("verify old.proof --erasure {first} --done {first} --vkey vkey"),
        "reported it done",
    );

    run(&node, 0, &format!("hold end {hold}"));
    says(&node, 0, FORGET, "erased: 6 values in");
    let (second, later) = finish(&node);
    assert!(later.contains("erased 7 values") && !later.contains("not erased"), "{later}");
    assert!(first != second && run(&node, 0, &format!("verify {first} --vkey vkey")) == verdict);
    run(&node, 1, "forget T-18 --in audit/ --filter usr=u-1042");
    expect(&node, 1, "", "grep -rl u-1042 scribe-* T-17*");
    let log = node.log();
    assert!(log.contains("request answered") && !log.contains("u-1042"));
}

#[test]
fn changed_file_is_refused() {
    let node = fill(Served::start(), 2);
    run(&node, 0, "forget T-16 --prefix c/10/ --yes");
    fs::rename(node.path(&finish(&node).0), node.path("f")).unwrap();
    let other = "head -1 T-16*";
    for (code, text, change) in [
        (0, "erased 6 values", r"printf '\xef\xbb\xbf'; sed 's/$/\r/' f"),
        (3, "line 3: ", r"sed '3s/nindex /nindex 1/' f"),
        (3, "line 1: ", r"sed '1s/nindex /nindex 1/2' f"),
        (3, "missing or added", "sed 2d f"),
        (3, "repeated or moved", "sed 2p f"),
        (3, "cut off", "sed '$d' f"),
        (3, "follows the file's last line", &format!("cat f; {other}")),
        (3, "another order than the first line", &format!("{other}; cat f")),
        (3, "its entry is of another order", &format!("{other} | sed s/T-16/T-17/; sed 1d f")),
        (3, "no line of an order's file", &format!(r#"{other} | sed 's/"order"/"x"/'; cat f"#)),
        (3, "does not report each erasure", "sed '$d' f; tail -1 T-16* | sed s/T-16/T-17/"),
        (2, "newer version", r#"sed 's/"format":1/"format":2/' f"#),
    ] {
        expect(&node, code, text, &format!("({change}) > g; scribe verify g --vkey vkey"));
    }
}

#[test]
fn bad_request_erases_nothing() {
    let node = fill(Served::start(), 1);
    append(&node, "names", [json!({"name": "Renée", "mail": "o'brien@example.com"})]);
    let before = size(&node);
    for (flags, expected) in [
        (" --key mail/7", "a reference has 1 to 64"),
        ("17 --key mail/7", "no plain number"),
        ("../T --key mail/7", "a reference has"),
        ("T --prefix c/1", "would also take a key like `c/10`"),
        ("T --prefix=", "would erase the whole ledger"),
        ("T --key c/1/", "names only one key"),
        ("T --key mail/7 --key c/1", "leaves out the values in"),
        ("T --in audit/ --filter u-1", "only within a longer one"),
        ("T --in names --filter \"René\"", "only within a longer one"),
        ("T --in names --filter brien@example.com", "only within a longer one"),
        ("T --in audit/ --filter @kind:put --time n", "without a period"),
        ("T --in audit/ --filter user.id:*u-1*", "only within a longer one"),
        ("T --in audit/ --filter user.id=U-1042", "the other spellings: user.id=u-1042"),
        ("T --in audit/ --filter 1042", "only within a longer one"),
        ("T --key mail/8", "nothing was ever written"),
        ("T --in audit/", "found 1 --in and 0 --filter"),
        ("T --prefix audit/ --filter n=1", "found 0 --in and 1 --filter"),
        ("T --prefix audit/ --until 2020-01-01", "narrow only --in"),
        ("T --key mail/7 --in= --filter n=1", "would erase the whole ledger"),
        ("T --key mail/7 --in audit/ --filter=", "an empty filter"),
        ("T --key mail/7 --in audit --filter n=1", "Nothing was written to audit."),
        ("T --key mail/7 --in audit/ --filter -usr:x", "found none with “usr”"),
        (
            "T --key mail/7 --in audit/ --filter user.id:U-1042",
            "the other spellings: user.id=u-1042",
        ),
        ("T --key mail/7 --in audit/ --filter -user.id:\"b*\"", "* is only a star"),
    ] {
        says(&node, 1, &format!("forget {flags} --yes"), expected);
    }
    says(&node, 1, "forget T --key mail/7 --out-dir vkey --yes", "cannot create");
    assert_eq!(size(&node), before);
}

#[test]
fn rerun_may_miss_a_field_but_not_inside_a_not_and_an_unreadable_version_stays() {
    let node = fill(Served::start(), 1);
    append(&node, "audit/app", [json!({"n": 2, "guest": "ann"})]);
    for _ in 0..2 {
        says(&node, 0, "forget T-1 --in audit/ --filter guest=ann --yes", "done: wrote");
    }
    says(&node, 1, "forget T-1 --in audit/ --filter -guest=bob --yes", "found none with “guest”");
    says(
        &node,
        0,
        "forget T-1 --in audit/ --filter gest=bob --yes",
        "warning: no event in the keys below `audit/` has “gest”",
    );
    let either = "forget T-2 --in audit/ --filter guest=bob\tOR\tn=1";
    says(&node, 1, either, "--may-lack");
    says(&node, 0, &format!("{either} --may-lack guest"), "to erase: 1 value");
    says(&node, 0, "forget T-2 --in audit/ --filter u-1042", "to erase: 1 value");
    run(&node, 0, "put audit/raw u-1042");
    says(&node, 1, &format!("{FORGET} --yes"), "not complete: wrote");
    expect(&node, 0, "NOT COMPLETE: not erased: 1 version", "scribe verify T-17* --vkey vkey");
    expect(&node, 3, "", "scribe verify T-17* --vkey vkey --conclusive");
    says(&node, 0, &format!("{FORGET} --yes --keep-undecided"), "done: wrote");
    says(&node, 0, "get audit/raw", "u-1042");
}

#[test]
fn period_costs_a_range_and_deletes_no_stream() {
    let node = Served::start();
    let at = |n| if n < 198 { "2019-05-01" } else { "2026-05-01" };
    append(&node, "s", (0..200).map(|n| json!({"n": n, "at": at(n)})));
    let period = "--filter @kind:put --time at --until 2020-01-01";
    run(&node, 0, &format!("forget T-1 --in s {period} --yes --wait 2m"));
    assert_eq!((numbers(&node, &["s"]), entries(&node, "done").len()), (vec![199, 198], 2));
    says(&node, 0, "get s", "199");
}

#[test]
#[ignore = "large: `.ci/run large` runs it"]
fn one_confirm_or_cancel_takes_all_3000_requests() {
    let node = fill(Served::start(), 3_000);
    run(&node, 0, "erasure guard --delay 1ms");
    let request = format!("{FORGET} --yes");
    says(&node, 2, &request, "requested by n1: 3,004 values");
    let before = size(&node);
    says(&node, 2, &request, "to erase: 0 values");
    assert_eq!(size(&node), before);
    says(&node, 0, "erasure status", ": order T-17;");
    says(&node, 0, &format!("erasure cancel {}", before - 1), "the order is not complete");
    says(&node, 0, "erasure cancel T-17", "cancelled, and still there: 3,004 values");
    assert!(entries(&node, "requested").is_empty());
    run(&node, 2, &request);
    says(&node, 0, "erasure confirm T-17 --wait 2m", "erased: 3,004 values");
    assert!(entries(&node, "requested").is_empty());
    assert_eq!(metric(&node.url, "scribe_erasure_request_waiting_seconds"), 0);
    assert!(finish(&node).1.contains("erased 3,004 values"));
    expect(&node, 0, "audit/app,c/10/name\n", "scribe list | cut -f2 | paste -sd,");
}

#[test]
fn request_of_another_author_is_shown_and_a_partial_view_confirms_nothing() {
    let node = fill(Served::start(), 1);
    let operator = "--server unix:scribe-keys";
    expect(&node, 0, "", "scribe access add app --erase c/10/ > token");
    run(&node, 0, &format!("erasure guard --delay 1ms {operator}"));
    run(&node, 2, &format!("{FORGET} --yes {operator}"));
    let shown = json(&node, &format!("erasure status T-17 {operator}"))["tree_size"].clone();
    says(&node, 1, "forget T-17 --prefix c/1/ --token-file token", "no permission to erase");
    says(&node, 1, "forget T-17 --in c/10/ --filter a=b --token-file token", "may not read");
    let slipped = "forget T-17 --prefix c/10/ --yes --token-file token";
    let said = run(&node, 2, slipped);
    assert!(said.contains("partial") && !said.contains("c/1/"), "{said}");
    says(&node, 1, "erasure confirm T-17 --token-file token", "is partial for you");
    says(&node, 1, &format!("erasure confirm T-17 {operator}"), "several authors");
    says(&node, 2, &format!("erasure confirm T-17 --below {shown} {operator}"), "erased: 5 values");
    run(&node, 0, &format!("get c/10/name {operator}"));
    run(&node, 0, &format!("erasure confirm T-17 {operator}"));
    says(&node, 0, slipped, "the file is partial");
    expect(&node, 0, "the file is partial", "scribe verify T-17* --vkey vkey");
}

#[test]
fn corrected_filter_under_a_guard_does_not_keep_the_mistaken_request() {
    let node = fill(Served::start(), 2);
    let forget = |code, filters: &str, text| {
        says(&node, code, &format!("forget T-17 {filters} --yes --server unix:scribe-keys"), text)
    };
    let (mistaken, meant) =
        ("--in audit/ --filter user.id=u-1", "--in audit/ --filter user.id=u-1042");
    run(&node, 0, "erasure guard --delay 1h --server unix:scribe-keys");
    forget(2, mistaken, "T-17");
    forget(1, meant, "scribe erasure cancel T-17");
    forget(2, "--key mail/7", "T-17");
    forget(2, &format!("{mistaken} {meant}"), "T-17");
    run(&node, 0, "erasure cancel T-17 --server unix:scribe-keys");
    forget(2, meant, "T-17");
}

#[test]
fn prefix_does_not_leave_the_key_of_its_own_name() {
    let node = fill(Served::start(), 1);
    run(&node, 0, "put c/1 ann@example.com");
    says(&node, 1, "forget T-17 --prefix c/1/ --yes", "omits the values of the key `c/1`");
    says(&node, 0, "forget T-17 --prefix c/1/ --key c/1 --yes", "done");
    says(&node, 0, "forget T-17 --prefix c/1/ --yes", "wrote T-17");
}

#[tokio::test]
async fn order_takes_only_what_its_plan_has_shown() {
    let node = fill(Served::start(), 2);
    let client = Client::new(&node.url).unwrap();
    let request = ForgetRequest::new("T-17").prefix("c/1/").search("audit/", "user.id=u-1042");
    let ending = json(&node, "hold add --prefix c/1/invoices/")["index"].clone();
    let plan = client.plan_forget(&request, &|_| {}).await.unwrap();
    let order = OrderRequest::erase("T-17", plan.parts);

    // This hold is on the last transaction's keys.
    let arriving = json(&node, "hold add audit/app")["index"].clone();
    let before = size(&node);
    assert_eq!(client.send_order(&order, &|_| {}).await.unwrap_err().code(), Some(ErrorCode::Held));
    assert_eq!(size(&node), before);
    for hold in [ending, arriving] {
        run(&node, 0, &format!("hold end {hold}"));
    }
    append(&node, "audit/app", [event(3, "u-1042")]);
    run(&node, 0, "put c/1/name new");
    let status = client.send_order(&order, &|_| {}).await.unwrap();
    assert_eq!((plan.values, status.values), (4, 4));
    assert_eq!(client.send_order(&order, &|_| {}).await.unwrap().newest, status.newest);
    says(&node, 0, "get c/1/name", "new");
    run(&node, 0, "erasure status T-17 --wait 2m");
    let page = client
        .order_file(&OrderFileRequest::new(request.clone(), plan.since), &|_| {})
        .await
        .unwrap();
    assert_eq!(page.remains.unwrap().left, 3);
    assert!(matches!(client.forget(&request).await.unwrap(), ForgetOutcome::Done { .. }));
    assert_eq!(client.erase(&Keys::prefix(b"c/1/")).dry_run().send().await.unwrap().values, 0);
}

/// A transaction is in the ledger whole or not at all. So a crash leaves what an export up to that transaction has.
#[test]
#[ignore = "large: `.ci/run large` runs it"]
fn rerun_finishes_an_order_that_ends_after_any_transaction() {
    let node = fill(Served::start(), 1_030);
    let before = size(&node);
    run(&node, 0, "export --out before");
    finish(&node);
    run(&node, 0, "export --out after");
    let [old, new] = ["before", "after"].map(|name| fs::read_to_string(node.path(name)).unwrap());
    // The marker; two ranges; 1,024 versions; the other six. The tombstones follow.
    for written in [1, 3, 1_027, 1_033] {
        let home = tempfile::tempdir().unwrap();
        let entries_before = old.lines().skip(1).take(before as usize);
        let lines = new
            .lines()
            .take(1)
            .chain(entries_before)
            .chain(new.lines().skip(1 + before as usize).take(written));
        fs::write(home.path().join("cut"), lines.flat_map(|line| [line, "\n"]).collect::<String>())
            .unwrap();
        let directories =
            format!("--data-dir {0}/scribe-data --key-dir {0}/scribe-keys", home.path().display());
        says(&node, 1, &format!("import {}/cut {directories}", home.path().display()), "cut off");
        fs::remove_file(home.path().join("scribe-data/IMPORTING")).unwrap();
        run(&node, 0, &format!("repair --new-keys {directories}"));
        let copy = Served::start_with(home, ".", &["serve", "--http-addr=127.0.0.1:0"]);
        fs::write(copy.path("vkey"), &copy.vkey).unwrap();
        if written < 1_033 {
            says(&copy, 0, "erasure status T-17", "is not finished");
            says(&copy, 1, "erasure confirm T-17", "repeat the order's `scribe forget`");
        }
        assert!(finish(&copy).1.contains("erased 1,034 values"), "{written}");
        assert_eq!(
            (entries(&copy, "done").len(), entries(&copy, "requested").len()),
            (1_032, 0),
            "{written}"
        );
        expect(&copy, 0, "audit/app,c/10/name\n", "scribe list | cut -f2 | paste -sd,");
    }
}

#[test]
fn age_must_say_whether_it_means_months_or_minutes() {
    let node = Served::start();
    for line in [
        "retention set p/ --after 18m",
        "retention set p/ --after 18m --yes",
        "hold add p --younger-than 18m --dry-run",
        "hold add p --younger-than 18m",
    ] {
        says(&node, 1, line, "write 18mo for months, or 18min for minutes");
        run(&node, 0, &line.replace("18m", "18mo"));
    }
    says(&node, 0, "retention list", "after 18 months");
}

#[test]
fn file_says_which_places_it_speaks_of_and_needs_no_further_erasure() {
    let node = fill(Served::start(), 1);
    run(&node, 0, "export --out export");
    finish(&node);
    says(&node, 0, "forget T-17 --prefix c/10/ --yes --out-dir narrow", "done with these places");
    expect(&node, 0, "NOT CHECKED", "scribe verify narrow/* --vkey vkey");
    run(&node, 0, "erasure list --out list");
    run(&node, 0, "erasure guard --delay 1h");
    append(&node, "audit/app", [event(2, "u-1042")]);
    says(&node, 2, &format!("{FORGET} --yes"), "--file-only");
    says(&node, 1, &format!("{FORGET} --file-only --out-dir early"), "not complete: wrote");
    expect(&node, 0, "NOT COMPLETE: not erased: 1 value", "scribe verify early/* --vkey vkey");

    run(&node, 0, "import export --erasures list --data-dir copy --key-dir keys");
    let copy = Served::start_with(
        node.stop(),
        ".",
        &["serve", "--http-addr=127.0.0.1:0", "--data-dir=copy", "--key-dir=keys"],
    );
    fs::write(copy.path("vkey"), &copy.vkey).unwrap();
    assert!(finish(&copy).1.contains("erased 6 values"));
}

#[test]
fn other_spelling_is_taken_or_left_as_the_filter_says() {
    let node = Served::start();
    append(&node, "s", [event(0, "ann"), event(1, "Ann"), event(2, "ANN")]);
    run(&node, 1, "forget T --in s --filter user.id=(ann\tOR\tAnn) --yes");
    run(&node, 0, "forget T --in s --filter user.id=(ann\tOR\tAnn)\t-user.id=ANN --yes");
    assert_eq!(numbers(&node, &["s"]), [2]);
}

/// Sends a text as a source does whose file has been quiet, even if the text ends inside a line.
fn send_quiet(node: &Served, text: &str) {
    let send = "touch -d '-6 minutes' log; scribe append s log --source web --lines";
    expect(node, 0, "appended", &format!("printf '{text}' >>log; {send}"));
}

#[test]
fn split_line_goes_whole_or_stays_whole() {
    let node = Served::start();
    // The name is in the first part, in the last part, and in none. Then a part seems to have it.
    for text in [r"1 bob\n2 ann ca", r"rd-2\n3 card-3 by", r" ann\n4 a", "n", r"n card-4\n5 ann"] {
        send_quiet(&node, text);
        run(&node, 0, &format!("put other {}", size(&node)));
    }
    send_quiet(&node, r"a\n6 ann ca");
    says(&node, 1, "forget T --in s --filter ann --yes", "only within a longer one");
    let forget = "scribe forget T --in s --filter 'ann -anna' --yes";
    expect(&node, 0, "to erase: 8 values", forget);
    // The rest of a line comes after its beginning is erased.
    send_quiet(&node, r"rd-6\n");
    expect(&node, 0, "to erase: 1 value", forget);
    let kept = node.ok(&["query", "s", "@kind:put", "--output", "json"]);
    assert!(!kept.contains("rd-") && kept.contains("1 bob") && kept.contains("5 ann"), "{kept}");
}

#[test]
fn split_line_of_json_is_read_whole() {
    let node = Served::start();
    for text in [r#"{"user":"ann","#, r#""n":1}\n{"user":"b"#, r#"ob","n":2}\n"#] {
        send_quiet(&node, text);
    }
    says(&node, 0, "forget T --in s --filter user=ann --yes", "to erase: 2 values");
}

#[test]
fn escape_ends_a_word_only_inside_json() {
    let node = Served::start();
    let lines = [r#"app: {"to":"hi\nann \u003cbob\u003e Ren\u00e9 CORP\\tina"}"#, r"CORP\rjones"];
    fs::write(node.path("log"), lines.join("\n")).unwrap();
    node.append_from("s", "log");
    for word in ["ann", "bob"] {
        says(&node, 0, &format!("forget T --in s --filter {word}"), "to erase: 1 value");
    }
    for word in ["Ren", "ina", "jones"] {
        says(&node, 1, &format!("forget T --in s --filter {word}"), "within a longer one");
    }
}
