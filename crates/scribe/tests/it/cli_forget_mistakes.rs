//! Orders that cannot have been meant. Each rejection is followed by the nearest order that is meant.

use serde_json::json;

use crate::cli_erase::{run, says};
use crate::cli_files::expect;
use crate::cli_node::Served;
use crate::cli_query::{append, numbers};

/// Only customer 0 has a phone number.
fn append_customers(node: &Served, stream: &str) {
    let phone = |n| if n == 0 { "555" } else { "" };
    append(
        node,
        stream,
        (0..5).map(|n| json!({"n": n, "user": format!("u{n}"), "phone": phone(n)})),
    );
}

#[test]
fn empty_string_as_an_alternative_erases_nothing() {
    let node = Served::start();
    append_customers(&node, "s");
    for command in [
        r#"forget T --in s --filter 'user=u1 OR phone=""'"#,
        r#"forget T --in s --filter 'user:u1 OR (n>0 phone:"")'"#,
        r#"forget T --in s --filter 'n>0 phone=(556 OR "")'"#,
        r#"forget T --in s --filter user=u1 --in s --filter 'phone=""'"#,
        r#"forget T --in s --filter 'phone=""'"#,
    ] {
        expect(&node, 1, "an empty string", &format!("scribe {command} --yes"));
    }
    for (filter, left) in [
        (r#"user=u1 phone="""#, &[4, 3, 2, 0][..]),
        (r#"user=u2 OR user="""#, &[4, 3, 0]),
        (r#"(user=u9 OR user=u3) phone="""#, &[4, 0]),
        (r#"-phone=(556 OR "")"#, &[4]),
        (r#"phone="" phone:*"#, &[]),
    ] {
        expect(&node, 0, "done", &format!("scribe forget T --in s --filter '{filter}' --yes"));
        assert_eq!(numbers(&node, &["s"]), left, "{filter}");
    }
}

#[test]
fn key_or_prefix_does_not_override_a_filter() {
    let node = Served::start();
    append_customers(&node, "a/eu/app");
    for places in [
        "--prefix a/ --in a/",
        "--prefix a/ --in a/eu/app",
        "--key a/eu/app --in a/eu/app",
        "--prefix a/eu/ --in a/",
        "--key a/eu/app --in a/",
    ] {
        says(&node, 1, &format!("forget T {places} --filter user=u1 --yes"), "does not match");
    }
    for (key, value) in [
        ("a/row", r#"{"user":"former"}"#),
        ("a/row", r#"{"user":"u1"}"#),
        ("a/1/profile", r#"{"user":"u1"}"#),
        ("a/1/invoice", r#"{"eur":40}"#),
    ] {
        run(&node, 0, &format!("put {key} {value}"));
    }
    let meant = "forget T --key a/row --prefix a/1/ --in a/ --filter user=u1 --yes";
    says(&node, 0, meant, "5 values in 4 keys");
    assert_eq!(numbers(&node, &["a/eu/app"]), [4, 3, 2, 0]);
}

#[test]
fn period_accepts_months_and_rejects_an_ambiguous_unit() {
    let node = Served::start();
    let days_ago = |days: i64| jiff::Timestamp::now() - jiff::SignedDuration::from_hours(24 * days);
    append(&node, "s", [600, 500].map(|n| json!({"n": n, "at": days_ago(n).to_string()})));
    says(&node, 1, "forget T --in s --filter @kind:put --time at --until 18m --yes", "18min");
    run(&node, 0, "forget T --in s --filter @kind:put --time at --until 18mo --yes");
    assert_eq!(numbers(&node, &["s"]), [500]);
}

#[test]
fn order_is_not_complete_while_only_the_pause_of_retention_keeps_values() {
    let node = Served::start();
    for key in ["a/paused", "a/held"] {
        append_customers(&node, key);
    }
    run(&node, 0, "hold add a/held --reference TAX");
    let pause = run(&node, 0, "hold add --prefix a/ --reference rule-7-needs-review");
    let forget = "forget T --in a/ --filter user=u1 --yes";
    says(&node, 1, forget, "not erased: 1 value");
    says(&node, 1, &format!("{forget} --output json"), r#""complete":false"#);
    run(&node, 0, &format!("hold end {}", pause.split('\t').next().unwrap()));
    says(&node, 0, forget, "done");
}

#[test]
fn hint_shows_how_to_rule_out_plain_text() {
    let node = Served::start();
    append(&node, "s", ["listening on port 3000", r#"{"user":"u-1042"}"#]);
    let forget = "scribe forget T --in s --yes --filter";
    expect(&node, 1, r#"user=u-1042 "u-1042""#, &format!("{forget} user=u-1042"));
    expect(&node, 0, "done", &format!(r#"{forget} 'user=u-1042 "u-1042"'"#));
}

#[test]
fn rerun_and_status_name_the_requests_of_an_earlier_run() {
    let node = Served::start();
    for line in ["put c/12/name Ann", "put c/21/name Bob", "erasure guard --delay 1h"] {
        run(&node, 0, line);
    }
    run(&node, 2, "forget T --prefix c/12/ --yes");
    let warning = "has also requested the keys below `c/12/`";
    says(&node, 2, "forget T --prefix c/21/ --yes", warning);
    says(&node, 0, "erasure status T", "scribe erasure cancel T");
    assert!(!run(&node, 2, "forget T --prefix c/12/ --prefix c/21/ --yes").contains(warning));
}

#[test]
fn guard_that_one_node_cannot_satisfy_needs_consent_at_a_terminal() {
    let node = Served::start();
    let guard = "script -qec 'scribe erasure guard --delay 1h --second-author' /dev/null";
    expect(&node, 1, "the guard was not set", &format!("echo no | {guard}"));
    says(&node, 0, "erasure list", "there are no erasures");
    expect(&node, 0, "this ledger has one node", &format!("echo yes | {guard}"));
    says(&node, 0, "erasure list", "guard");
}
