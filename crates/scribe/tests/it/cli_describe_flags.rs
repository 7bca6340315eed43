//! `scribe describe` with kinds, sessions, several times and text logs.

use serde_json::{Value, json};

use crate::cli_files::{expect, shell};
use crate::cli_node::Served;
use crate::cli_query::append;

fn stored(node: &Served, keys: &str) -> Value {
    node.json(&["describe", keys])[0].clone()
}

#[test]
fn kind_fits_a_plain_log_yields_to_flags_and_rejects_another_kind() {
    let node = Served::start();
    let event = json!({"requestReceivedTimestamp": "2026-03-02T09:00:00Z", "verb": "get", "user": {"username": "ann", "uid": "7"}});
    append(&node, "audit/k8s", [event]);
    for (code, text, line) in [
        (0, "  cloudtrail ", "scribe describe --help"),
        (0, "hint: scribe describe audit/k8s --kind kubernetes", "scribe describe audit/k8s"),
        (1, "the kinds are", "scribe describe audit/k8s --kind kubernets"),
        (1, "use --kind kubernetes", "scribe describe audit/k8s --kind okta"),
        (1, "closest are", "scribe describe audit/k8s --kind kubernetes --who user.id"),
        (1, "@meta.source-time", "scribe describe audit/ --kind postgres"),
        (1, "cannot be used with", "scribe describe audit/k8s --kind kubernetes --ignore"),
        (1, "--kind", "scribe describe audit/k8s --who user.uid"),
        (1, "", "scribe get scribe/descriptions"),
        (0, "Stored", "scribe describe audit/k8s --kind kubernetes"),
        (0, "ann", "scribe query audit/ --who ann --count-by @who | grep -P '^1\\t'"),
        (0, "was not checked", "scribe describe audit/okta --kind okta"),
        (0, "shop/schema: ignored", "scribe describe shop --kind postgres"),
    ] {
        expect(&node, code, text, line);
    }
    let mut wanted = stored(&node, "audit/k8s");
    wanted["who"] = json!(["user.uid"]);
    node.ok(&["describe", "audit/k8s", "--kind", "kubernetes", "--who", "user.uid"]);
    assert_eq!(stored(&node, "audit/k8s"), wanted);
}

#[test]
fn conditions_and_sessions_are_checked_stored_and_followed() {
    let node = Served::start();
    let at = "2026-03-02T09:00:00Z";
    append(
        &node,
        "log",
        [
            json!({"at": at, "user": "ann", "granted": "k1"}),
            json!({"at": at, "user": "admin", "key": "k1"}),
            json!({"at": at, "issuer": "ann", "type": "guest"}),
            json!({"at": at, "issuer": "ann", "type": "role", "user": "bob"}),
            json!({"at": at, "type": "timer"}),
        ],
    );
    let describe = "scribe describe log --time at --who user";
    let all = "--who-if issuer type=guest --session key --opens-session granted";
    for (code, text, flags) in [
        (1, "--session: none of", "--session kye"),
        (1, "--opens-session: none of", "--opens-session grant"),
        (1, "--who-if: none of", "--who-if isuer type=guest"),
        (1, "“typ”", "--who-if issuer typ=guest"),
        (1, "“typ”", "--no-actor typ=timer"),
        (1, "invalid filter", "--no-actor '(type=timer'"),
        (1, "may not mean", "--no-actor 'type=timer OR cron'"),
        (1, "invalid field", "--who-if @key type=guest"),
        (0, "no actor was found in 1 of", all),
        (0, "--no-actor matches 5 of", "--no-actor"),
    ] {
        expect(&node, code, text, &format!("{describe} {flags}"));
    }
    let (code, said) = shell(&node, &format!("{describe} {all} --no-actor type=timer"));
    assert!(
        code == 0 && said.contains("--no-actor matches 1 of") && !said.contains("warning"),
        "{said}"
    );
    let found = node.json(&["query", "log", "--who", "ann", "--out", "file"]);
    assert_eq!((&found["results"], &found["conclusive"]), (&json!(3), &json!(true)));
}

#[test]
fn several_times_and_formats_are_read_and_a_named_zone_states_its_rules() {
    let node = Served::start();
    append(&node, "log", [json!({"old": "13.03.2026 09:00"}), json!({"new": "2026/03/14 09:00"})]);
    let describe = "scribe describe log --time old --time new --no-actor --zone Europe/Berlin --format '%d.%m.%Y %H:%M'";
    expect(&node, 0, "unreadable in 1 of", describe);
    expect(&node, 0, "fits none of these", &format!("{describe} --format %Y%m%d"));
    expect(&node, 1, "“newer”", &format!("{describe} --time newer"));
    let (code, said) = shell(&node, &format!("{describe} --format '%Y/%m/%d %H:%M'"));
    let version = format!("version {} of the zone rules", scribe_node::zones::version());
    assert!(code == 0 && said.contains(&version) && !said.contains("warning"), "{said}");
    let times = "2026-03-13T08:00:00.000Z\n2026-03-14T08:00:00.000Z\n";
    expect(&node, 0, times, "scribe query log --described | cut -f1");

    append(&node, "both", [json!({"at": "3/4/2026"})]);
    let both = "scribe describe both --time at --zone UTC --format %d/%m/%Y --format %m/%d/%Y";
    expect(&node, 1, "read differently", both);
}

#[test]
fn text_log_is_suggested_checked_and_needs_a_year() {
    let node = Served::start();
    append(
        &node,
        "vpn",
        [
            "[7] 13/03/2026 09:15:00 ann connected",
            "no time here",
            "[8] 04/03/2026 10:00:00 joann left",
        ],
    );
    append(&node, "auth", ["Mar  4 09:15:00 db1 sshd[7]: key of ann is valid from 2026-01-01"]);
    let format = "--format '%d/%m/%Y %H:%M:%S'";
    for (code, text, line) in [
        (0, &format!("scribe describe vpn --text {format} --zone ZONE")[..], "vpn"),
        (1, "requires the --format", "vpn --text"),
        (1, &format!("use {format}"), "vpn --text --format %Y-%m-%d"),
        (1, "other order", "vpn --text --format '%m/%d/%Y %H:%M:%S' --zone UTC"),
        (1, "has no zone", &format!("vpn --text {format}")),
        (1, "--who and --who-if cannot be used", &format!("vpn --text {format} --who user")),
        (1, "use --text", "vpn --time at"),
        (1, "RSYSLOG_FileFormat", "auth"),
        (1, "RSYSLOG_FileFormat", "auth --kind syslog"),
        (1, "RSYSLOG_FileFormat", "auth --text --format '%b %d %H:%M:%S'"),
        (1, "RSYSLOG_FileFormat", "auth --text --format %Y-%m-%d --zone UTC"),
        (0, "unreadable in 1 of", &format!("vpn --text {format} --zone +01:00")),
    ] {
        expect(&node, code, text, &format!("scribe describe {line}"));
    }
    let found = node.ok(&["query", "vpn", "--who", "ann"]);
    assert!(found.starts_with("2026-03-13T08:15:00.000Z") && found.lines().count() == 1, "{found}");
}

#[test]
fn listing_has_the_newest_event_of_each_log() {
    let node = Served::start();
    append(
        &node,
        "a/x",
        [json!({"at": "2026-03-09T00:00:00Z"}), json!({"at": "2026-03-02T00:00:00Z"})],
    );
    append(&node, "a/own", (0..50).map(|_| json!({"at": "2026-04-01T00:00:00Z"})));
    for keys in ["a/", "a/own", "a/silent"] {
        node.ok(&["describe", keys, "--time", "at"]);
    }
    let listed = node.ok(&["describe", "a/"]);
    let newest =
        listed.lines().skip(1).step_by(2).map(|line| line.split(", appended 20").next().unwrap());
    assert_eq!(
        Vec::from_iter(newest),
        [
            "  newest event: 2026-03-02T00:00:00.000Z",
            "  newest event: 2026-04-01T00:00:00.000Z",
            "  no events"
        ]
    );
}
