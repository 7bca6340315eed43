//! `scribe query --out`, `scribe prove --values`, and what `verify` and `audit` say of their files.

use std::fs;

use scribe_proof::evidence::signed::{ListHasher, ResultNote, write_note};
use scribe_proof::{Note, SigningKey, cosignature, sign_note};
use serde_json::{Value, json};

use crate::cli_files::expect;
use crate::cli_node::Served;
use crate::cli_query::append;
use crate::processes::Processes;

const MARCH: &str = "--time at --from 2026-03-01 --until 2026-04-01";

fn with_events() -> Served {
    let node = Served::start();
    let event = |user, at, amount| json!({"user": user, "at": at, "amount": amount});
    let february = json!({"user": "ann", "at": "2026-02-10", "error": "denied"});
    append(
        &node,
        "t/b/e",
        [
            february,
            event("Ann", "2026-03-02", -40.5),
            event("ann", "2026-03-03", 7.5),
            event("bob", "2026-03-04", 1.5),
        ],
    );
    expect(
        &node,
        0,
        "",
        "scribe put t/a/e 1 && scribe put t/c/e 1 && scribe checkpoint --print policy > policy",
    );
    node
}

#[test]
fn verdict_is_of_the_typed_question_and_flags_insist_on_it() {
    let node = with_events();
    expect(&node, 0, "No others", &format!("scribe query t/b/ user:ann {MARCH} --out file"));
    let verify = "SCRIBE_POLICY=policy scribe verify";
    let question = format!("--prefix t/b/ --query user:ann {MARCH}");
    for (code, text, flags) in [
        (
            0,
            "2 events under t/b/ match “user:ann”, with “at” in March 2026 UTC. Each is recorded in the ledger.\nNo others",
            "",
        ),
        (
            0,
            "according to one node's signed statement, which you have to trust.",
            &format!("--conclusive {question}")[..],
        ),
        (
            0,
            "according to one node's signed statement, which you have to trust.",
            &format!("--vkey {}", node.vkey),
        ),
        (0, r#""conclusive":true"#, "--output json"),
        (0, "1\tAnn\n1\tann\n", "--count-by user"),
        (0, ",-40.5,", "--csv - --column amount"),
        (3, "does not match --query", &question.replace("ann", "bob")),
        (3, "does not match --prefix", &question.replace("t/b/", "t/")),
        (3, "does not match --until", &question.replace("--until 2026-04-01", "")),
        (0, "No others", &format!("{question} --up-to 2026-04-03")),
        (3, "does not match --up-to", &format!("{question} --up-to 2999-01-01")),
        (3, "without --query", "--prefix t/b/"),
    ] {
        expect(&node, code, text, &format!("{verify} file {flags}"));
    }
    expect(
        &node,
        0,
        "",
        &format!("scribe query t/b/ user:ann {MARCH} --csv a && {verify} file --csv b && cmp a b"),
    );
    expect(
        &node,
        3,
        "made with --since",
        &format!("scribe query t/b/ user:ann {MARCH} --since 5 --out f && {verify} f {question}"),
    );
    expect(
        &node,
        4,
        "--may-lack error",
        &format!("scribe query t/b/ 'error:*' {MARCH} --out f && {verify} f --conclusive"),
    );
    expect(&node, 0, "No others", &format!("{verify} f --conclusive --may-lack error"));
    for (code, text, change) in [
        (0, "No others", "sed 's/$/\\r/' file | gzip"),
        (3, "line 3: its note answers another question", "sed 1s/ann/bob/ file"),
        (3, "line 3: a signature does not fit", "sed 's/counts 2 3/counts 2 4/' file"),
        (3, "line 4", "sed 4s/7.5/9.5/ file"),
        (3, "line 5: results are missing", "sed 4d file"),
        (3, "line 6: the file is cut off", "head -n 5 file"),
        (2, "newer version", "sed '1s/\"rules\":3/\"rules\":4/' file"),
        (1, "indented", "sed 's/^{/{\\n/' file"),
        (1, "zstd", "printf '\\x28\\xb5\\x2f\\xfd...'"),
    ] {
        expect(&node, code, text, &format!("rm -f table; {change} > f; {verify} f --csv table"));
        assert_eq!(node.path("table").exists(), code == 0, "{change}");
    }
    expect(
        &node,
        0,
        "No others",
        &format!("scribe query '' --out f && {verify} f --prefix '' --query ''"),
    );
    expect(
        &node,
        0,
        "appended up to 2026-05-01 08:00:00 UTC",
        "scribe query t/b/ --at 2026-05-01T10:00+02:00 --out f",
    );
    for filter in [
        ".user",
        "'user:Ann Lee'",
        "'user:ann user:bob'",
        "'user eq \"ann\"'",
        "amount:1..9",
        "@author:ann",
        "@author:*ann*",
        "@kind:erased",
        "@key:t/b",
        "at:2026-03",
        "@key:t/b/",
        "'NOT @key:t/b/'",
    ] {
        expect(
            &node,
            0,
            "Inconclusive: the filter may not do",
            &format!("scribe query t/b/ {filter} --out f"),
        );
    }
    expect(&node, 0, "No others", "scribe query t/b/ '@kind:PUT @key:t/b/*' --out f");
    expect(&node, 0, "matches whole values", "scribe query t/b/ user:an --out f");
    let other = Served::start();
    expect(&node, 3, "line 2", &format!("scribe verify file --vkey {}", other.vkey));
    expect(&node, 3, "not written", &format!("scribe query t/b/ --out none --vkey {}", other.vkey));
    assert!(!node.path("none").exists());
}

#[test]
fn one_policy_verifies_the_files_before_and_after_a_rotation() {
    let node = with_events();
    expect(&node, 0, "", "scribe query t/b/ user:ann --out old && scribe cluster rotate-key");
    expect(
        &node,
        0,
        "need --former-keys",
        "scribe query t/b/ user:ann --out new && scribe policy show > now",
    );
    expect(&node, 3, "only the policy of its date can tell", "scribe verify old --policy now");
    expect(&node, 0, "", "scribe policy show --former-keys > all");
    expect(
        &node,
        0,
        "No others",
        "scribe verify old --policy all && scribe verify new --policy all",
    );
}

#[test]
fn verdict_tells_retention_from_an_order() {
    let node = with_events();
    expect(&node, 0, "", "scribe retention set t/b/ --after 1ms --yes && scribe erase t/a/e --yes");
    for (text, question) in [
        ("All erasures were made by retention rules.", "t/b/ user:ann"),
        ("All erasures were made on request", "t/a/ user:ann"),
        ("4 versions were erased by retention rules and 1 on request.", "t/ ''"),
    ] {
        expect(
            &node,
            4,
            text,
            &format!("scribe query {question} --out file; scribe verify file --policy policy"),
        );
        expect(
            &node,
            0,
            "the same results and counts",
            "scribe audit --policy policy --evidence file",
        );
    }
}

#[test]
fn one_file_has_one_value() {
    let node = with_events();
    let index = node.json(&["put", "invoices/7", "paid"])["index"].clone();
    expect(&node, 0, "", "scribe put invoices/70 x && scribe prove invoices/7 --values --out file");
    let verify = "scribe verify file --policy policy";
    expect(
        &node,
        0,
        &format!("valid: entry {index}, a version of invoices/7, with its value. A newer"),
        &format!("{verify} --values --out-dir out"),
    );
    assert_eq!(fs::read_to_string(node.path(&format!("out/{index}.value"))).unwrap(), "paid");
    expect(&node, 3, "", &format!("{verify} --entry-key invoices/70"));
    expect(&node, 3, "flags of a search", &format!("{verify} --conclusive"));
    expect(&node, 3, "line 3", &format!("sed -i 's/\"paid\"/\"open\"/' file; {verify}"));
    expect(
        &node,
        0,
        "DELETED",
        &format!(
            "scribe delete invoices/7 && scribe prove invoices/7 --values --out file && {verify}"
        ),
    );
    expect(
        &node,
        1,
        "erased",
        &format!(
            "scribe erase invoices/7 --yes && scribe prove invoices/7 --index {index} --values --out gone"
        ),
    );
    assert!(!node.path("gone").exists());
}

#[test]
fn older_files_say_what_they_lack_and_whom_they_name() {
    let node = with_events();
    for how in ["t/b/e --history", "t/b/e --history --values", "--prefix t/b/ --values"] {
        expect(
            &node,
            0,
            "other keys to its reader: t/a/e, t/c/e\n",
            &format!("scribe prove {how} --out file"),
        );
    }
    expect(&node, 0, "no earlier events", "scribe prove --prefix t/b/ --values --out file");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_names_an_event_that_two_voters_hid_and_accepts_a_later_erasure() {
    let cluster = Processes::start().await;
    let (url, home) = (cluster.node(1).url(), cluster.node(1).home.clone());
    let run = |line: &str| {
        let mut command = crate::processes::command(&home, &Vec::from_iter(line.split(' ')));
        let (code, out, said) = crate::processes::outcome(command.env("SCRIBE_SERVER", &url));
        (code, out + &said)
    };
    let says = |code, text: &str, line: &str| {
        let (found, said) = run(line);
        assert!(found == code && said.contains(text), "{line}: exit {found}: {said}");
    };
    says(0, "", r#"put e/1 {"user":"ann"}"#);
    says(0, "", r#"put e/2 {"user":"bob"}"#);
    fs::write(
        home.join("policy"),
        cluster.ok(&["checkpoint", "--print", "policy", "--server", &url]),
    )
    .unwrap();
    says(
        0,
        "according to 3 of the 3 nodes in your policy",
        "query e/ user:ann --out true --policy policy",
    );
    says(0, "the same results and counts", "audit --policy policy --evidence true");

    let text = fs::read_to_string(home.join("true")).unwrap();
    let [first, checkpoint, page, row, last] = Vec::from_iter(text.lines())[..] else {
        panic!("{text}")
    };
    let page: Value = serde_json::from_str(page).unwrap();
    let honest = ResultNote::parse(
        &Note::parse(page["result"].as_str().unwrap()).unwrap().text,
        page["details"].as_str(),
    )
    .unwrap();
    let key = |id: u64, name: &str| {
        SigningKey::parse(fs::read_to_string(cluster.node(id).key_dir().join(name)).unwrap().trim())
            .unwrap()
    };
    let forge = |first: &str, note: &ResultNote, rows: &str, liars: &[u64]| {
        let mut signed = sign_note(&note.to_text(), &[&key(1, "ledger.key")]).unwrap();
        signed.signatures.extend(liars.iter().map(|id| {
            cosignature::sign(&note.to_text(), &key(*id, &format!("node-{id}.key")), 1).unwrap()
        }));
        let mut file = format!("{first}\n{checkpoint}\n");
        write_note(&signed.to_text(), note.details().as_deref(), &mut file);
        fs::write(home.join("false"), format!("{file}{rows}{last}\n")).unwrap();
    };
    let mut hiding = honest.clone();
    (hiding.listed, hiding.tally.results) = (ListHasher::default().listed(), 0);
    forge(first, &hiding, "", &[1]);
    says(
        3,
        "not verified: line 3: too few of the policy's nodes have signed this result; missing: node-2, node-3",
        "verify false --policy policy",
    );
    forge(first, &hiding, "", &[1, 2]);
    says(0, "No others", "verify false --policy policy");
    says(3, "e/1", "audit --policy policy --evidence false");
    let mut miscounted = honest.clone();
    miscounted.tally.events += 1;
    forge(first, &miscounted, &format!("{row}\n"), &[1, 2]);
    says(3, "it counts", "audit --policy policy --evidence false");
    let mut excusing = honest.clone();
    excusing.erased.by_retention = 1;
    forge(first, &excusing, &format!("{row}\n"), &[1, 2]);
    says(3, "by_retention", "audit --policy policy --evidence false");
    let (future, mut postdated) = (first.replace(r#""as_of_ms":"#, r#""as_of_ms":1"#), honest);
    postdated.question = scribe_proof::sha256(future.as_bytes());
    forge(&future, &postdated, &format!("{row}\n"), &[1, 2]);
    says(0, "", "erase e/2 --yes");
    says(3, "claims all entries", "audit --policy policy --evidence false");
    says(
        0,
        "It cannot check the counts, or 1 value erased since",
        "audit --policy policy --evidence true",
    );
}

#[test]
fn auditor_accepts_a_known_number_of_erasures_and_nothing_else() {
    let node = with_events();
    expect(&node, 0, "done", "scribe forget T --in t/b/ --filter 'amount>0' --yes");
    let counts = r#""values_by_key":{"t/b/e":2}"#;
    expect(&node, 0, counts, "scribe verify T-*.jsonl --policy policy --output json");
    let verify = |question: &str, code, text, flags: &str| {
        let verify = "scribe verify f --policy policy";
        let line = format!("scribe query {question} --out f 2>/dev/null && {verify} {flags}");
        expect(&node, code, text, &line);
    };
    for question in [&format!("t/b/ user:ann {MARCH}")[..], "t/b/"] {
        verify(question, 4, "--accept-erasures 2", "");
        verify(question, 4, "not conclusive", "--accept-erasures 1");
        let claim = "No others match, except at most 2 versions erased on request, among";
        verify(question, 0, claim, "--accept-erasures 3");
    }
    append(&node, "t/b/e", ["plain text"]);
    verify("t/b/ user:ann", 4, "undecided", "--accept-erasures 9");
}

#[test]
fn verdict_names_what_its_reader_would_miss() {
    let node = with_events();
    for (question, text) in [
        ("t/b/ 'error=\"den*\" OR user=bob'", "an asterisk is a literal character"),
        ("t/b/ user=ann", "term with = is case-sensitive"),
        ("t/b/ --at 6", "entries that the ledger had when it was signed"),
    ] {
        let verify = "scribe verify f --policy policy --conclusive=false";
        expect(&node, 0, text, &format!("scribe query {question} --out f 2>/dev/null && {verify}"));
    }
}

#[test]
fn output_replaces_another_kind_of_file_only_with_a_warning() {
    let node = with_events();
    for flag in ["--out", "--csv"] {
        let query = format!("scribe query t/b/ {flag} f");
        expect(&node, 0, "different kind of file", &format!("echo 'a log' > f && {query}"));
        expect(&node, 1, "", &format!("{query} 2>&1 | grep 'different kind of file'"));
    }
}
