//! The verified calls of the command line, against a real node. `tests/clients/liar` has the lies.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};

use serde_json::Value;

use crate::cli_node::Served;
use crate::processes::{command, outcome};

fn with_key() -> Served {
    let served = Served::start();
    fs::write(served.path("vkey"), served.ok(&["checkpoint", "--print", "vkey"])).unwrap();
    served
}

const PROVED: [&str; 5] = ["--proved", "--vkey", "vkey", "--pin", "pin"];

#[test]
fn transaction_writes_all_or_nothing() {
    let served = with_key();
    let first = served.json(&["put", "order", "open"])["index"].to_string();
    let steps = [
        "transaction",
        "--delete",
        "cart",
        "--put",
        "order",
        "-1",
        "--if-index",
        "order",
        &first,
        "--delete",
        "draft",
        "--if-absent",
        "refund",
        "--output",
        "json",
    ];
    let lines = served.ok(&[&steps[..], &PROVED].concat());
    let entries: Vec<Value> =
        lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(
        entries.iter().map(|entry| &entry["key"]).collect::<Vec<_>>(),
        ["cart", "order", "draft"]
    );
    assert_eq!(entries[1]["prev"].to_string(), first);
    let (status, printed, said) = served.run(&steps);
    assert!(status == 1 && printed.is_empty() && said.contains("because of `order`"), "{said}");
    assert_eq!(served.ok(&["history", "cart"]).lines().count(), 1);

    // As PowerShell saves it.
    let text = "\u{feff}{\"operations\": [{\"put\": {\"key\": \"a\", \"value\": \"1\"}},\r\n{\"put\": {\"key\": \"a\", \"value\": \"2\"}}]}";
    fs::write(
        served.path("file"),
        text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>(),
    )
    .unwrap();
    assert_eq!(served.ok(&["transaction", "--file", "file"]).lines().count(), 2);
    assert_eq!(served.ok(&["get", "a"]), "2");
    for (wrong, expected) in [
        (&["--if-absent", "a"][..], "needs a put or a delete"),
        (&["--put", "a", "3", "--if-index", "a", "x"], "a key and a number"),
        (&["--delete", "a", "--if-absent", "a"], "one condition"),
        (&["--file", "vkey"], "is no transaction"),
    ] {
        let (status, _, said) = served.run(&[&["transaction"], wrong].concat());
        assert!(status == 1 && said.contains(expected), "{said}");
    }
    served.stop();
}

#[test]
fn proved_commands_print_what_the_others_print() {
    let served = with_key();
    let proved = |arguments: &[&str]| served.ok(&[arguments, &PROVED].concat());
    fs::write(served.path("lines"), "a/1\tx\na/2\ty\na/3\tz\nb\tz\n").unwrap();
    proved(&["import", "lines", "--format", "lines", "--yes"]);
    proved(&["delete", "a/2"]);
    let put = ["put", "a/1", "new", "--idempotency-key", "once"];
    assert!(!proved(&put).contains("appended earlier"));
    assert_eq!(proved(&put), served.ok(&put));
    for arguments in [
        &["get", "a/1"][..],
        &["list", "--prefix", "a/"],
        &["list", "--prefix", "a/", "--start", "a/2", "--end", "c", "--output", "json"],
        &["list", "--limit", "2"],
        &["watch", "--prefix", "a/", "--until-now"],
    ] {
        assert_eq!(proved(arguments), served.ok(arguments), "{arguments:?}");
    }
    let history = served.ok(&["history", "a/1"]).replace("3 bytes", "-").replace("1 bytes", "-");
    assert_eq!(proved(&["history", "a/1"]), history);
    assert_eq!(proved(&["history", "a/1", "--included"]), history);

    // A pin of another ledger: it is found before the write.
    let other = with_key();
    fs::copy(served.path("pin"), other.path("pin")).unwrap();
    fs::copy(served.path("vkey"), other.path("vkey")).unwrap();
    assert_eq!(other.run(&[&["put", "k", "v"][..], &PROVED].concat()).0, 3);
    assert_eq!(other.run(&["get", "k"]).0, 1);
    other.stop();
    served.stop();
}

/// Runs a command against a server that has one reply to all requests.
fn against_canned(served: &Served, reply: String, arguments: &[&str]) -> (i32, String, String) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let head = BufReader::new(&stream).lines().map_while(Result::ok);
            head.take_while(|line| !line.is_empty()).for_each(drop);
            let _ = write!(stream, "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{reply}");
        }
    });
    outcome(command(&served.path("."), arguments).env("SCRIBE_SERVER", url))
}

#[test]
fn prove_compares_the_answer_with_the_question() {
    let served = Served::start();
    served.ok(&["put", "a", "v"]);
    let answer = served.ok(&["prove", "a", "--latest", "--out", "-"]);
    for (arguments, expected) in [
        (&["a", "--latest"][..], 0),
        (&["b", "--latest"], 3),
        (&["a", "--history"], 3),
        (&["--prefix", "a"], 3),
        (&["a", "--latest", "--at", "1"], 3),
        (&["a", "--latest", "--at", "200"], 3),
    ] {
        let arguments = [&["prove", "--out", "-"], arguments].concat();
        let (status, printed, said) = against_canned(&served, answer.clone(), &arguments);
        assert_eq!(
            (status, printed.is_empty()),
            (expected, expected != 0),
            "{arguments:?}: {said}"
        );
    }
    served.stop();
}
