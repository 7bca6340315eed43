//! What `scribe forget` does with other spellings, whole words, local times and `--who`.

use serde_json::json;

use crate::cli_files::{expect, shell};
use crate::cli_node::Served;
use crate::cli_query::{append, numbers};

fn forget(node: &Served, code: i32, text: &str, flags: &str) {
    expect(node, code, text, &format!("scribe forget T --yes {flags}"));
}

#[test]
fn other_spelling_of_a_name_erases_nothing() {
    let node = Served::start();
    let spellings = ["MÜLLER", " Müller", "Mu\u{308}ller", "Mül\u{ad}ler", "Ｍüller"];
    for (number, other) in spellings.into_iter().enumerate() {
        let stream = format!("s{number}");
        let users = ["Müller", other, "Muller"].into_iter().zip(0..);
        append(&node, &stream, users.map(|(user, n)| json!({"n": n, "user": user})));
        for filter in [r#"user="Müller""#, r#"user:"Müller""#, r#"user:"Müll"*"#] {
            forget(
                &node,
                1,
                "the other spellings: user=\"",
                &format!("--in {stream} --filter '{filter}'"),
            );
        }
        forget(&node, 1, "Unicode form", &format!(r#"--in {stream} --filter 'user="{other}"'"#));
        assert_eq!(numbers(&node, &[&stream]), [2, 1, 0], "{other}");
        let only_one = format!(r#"--in {stream} --filter 'user="Müller" -user="{other}"'"#);
        forget(&node, 0, "done", &only_one);
        assert_eq!(numbers(&node, &[&stream]), [2, 1], "{other}");
    }
}

#[test]
fn whole_word_passes_over_longer_words_and_rejects_longer_names() {
    let node = Served::start();
    let lines = ["ann in", "joann in", "bob in", "Bob in", "eve in", "eve.lee in"].into_iter();
    append(&node, "s", lines.zip(0..).map(|(line, n)| json!({"n": n, "line": line})));
    for field in ["", "line"] {
        forget(&node, 1, "line=\"Bob in\"", &format!("--in s --filter '{field}~bob'"));
        forget(&node, 1, "within a longer one", &format!("--in s --filter '{field}~eve'"));
    }
    assert_eq!(numbers(&node, &["s"]).len(), 6);
    forget(&node, 0, "done", "--in s --filter '~ann'");
    forget(&node, 0, "done", "--in s --filter '~eve -~eve.lee'");
    assert_eq!(numbers(&node, &["s"]), [5, 3, 2, 1]);
}

#[test]
fn local_time_near_an_edge_is_erased_only_with_its_zone() {
    let node = Served::start();
    let times = ["2026-03-10 09:00:00", "2026-04-01 00:30:00", "2026-04-01 02:30:00"].into_iter();
    append(&node, "s", times.zip(0..).map(|(at, n)| json!({"n": n, "at": at})));
    let march = "--in s --filter @kind:put --until 2026-04-01";
    forget(&node, 1, "--time", &format!("{march} --zone UTC"));
    forget(&node, 1, "unknown zone", &format!("{march} --time at --zone CET"));
    forget(&node, 1, "pass --zone", &format!("{march} --time at"));
    assert_eq!(numbers(&node, &["s"]), [2, 1]);
    forget(&node, 0, "done", &format!("{march} --time at --zone Europe/Berlin"));
    assert_eq!(numbers(&node, &["s"]), [2]);
}

#[test]
fn order_searches_the_ledgers_own_keys() {
    let node = Served::start();
    append(&node, "log", [json!({"at": 1_772_323_200})]);
    expect(&node, 0, "", "scribe append log events --source web1 && scribe describe log --time at");
    forget(&node, 0, "keys: scribe/descriptions", "--in scribe/ --filter '\"at\"'");
    forget(&node, 0, "keys: sources/web1/", "--in sources/ --filter stream=log");
}

#[test]
fn searches_that_who_prints_erase_what_the_query_finds() {
    let node = Served::start();
    let at = "2026-03-02T09:00:00Z";
    let mut events = vec![
        json!({"at": at, "n": 0, "user": "bob", "key": "other", "issuer": "ann", "type": "role"}),
        json!({"at": at, "user": "Ann"}),
        json!({"at": at, "user": "role/o'neil\u{202e}/ann"}),
        json!({"at": at, "issuer": "ann", "type": "guest"}),
    ];
    // They exceed the length of one filter.
    for key in (0..60).map(|number| format!("session-{number:0100}")) {
        events.push(json!({"at": at, "user": "ann", "granted": key}));
        events.push(json!({"at": at, "user": "admin", "key": key}));
    }
    append(&node, "a/app", events);
    let wrapped = |user| json!({"at": at, "data": json!({"by": user}).to_string()});
    append(&node, "a/wrapped", [wrapped("ann"), wrapped("bob")]);
    append(&node, "a/text", ["2026-03-02 ann in", "2026-03-02 joann in"]);
    for flags in [
        "a/app --time at --who user --who-if issuer type=guest --session key --opens-session granted",
        "a/wrapped --time at --who data.by",
        "a/text --text --format %Y-%m-%d --zone UTC",
    ] {
        expect(&node, 0, "", &format!("scribe describe {flags}"));
    }
    let (code, said) = shell(&node, "scribe forget T --who ann --yes");
    assert!(code == 1 && !said.contains('\u{202e}'), "{said}");
    let searches = Vec::from_iter(said.lines().filter(|line| line.starts_with("  --in")));
    forget(&node, 0, "to erase: 125 values", &searches.join("\n"));
    assert_eq!(node.ok(&["query", "a/", "--who", "ann"]), "");
    assert_eq!(numbers(&node, &["a/app"]), [0]);
}
