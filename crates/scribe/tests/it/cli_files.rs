//! Files as people bring them, through the commands: right, or refused before anything is written.

use std::fs;

use scribe_scale::variants;

use crate::cli_node::Served;
use crate::processes::{binary, outcome};

/// Runs a line of a shell beside the node. Returns the exit code and all that it printed.
pub fn shell(node: &Served, line: &str) -> (i32, String) {
    let path =
        format!("{}:{}", binary().parent().unwrap().display(), std::env::var("PATH").unwrap());
    // To look a program up in a changed `PATH`, Rust forks the whole test process, which is far slower than a spawn.
    let mut command = std::process::Command::new("/usr/bin/env");
    command.args(["bash", "-o", "pipefail", "-c", line]).current_dir(node.path("."));
    let (code, stdout, stderr) = outcome(command.env("PATH", path).env("SCRIBE_SERVER", &node.url));
    (code, stdout + &stderr)
}

#[track_caller]
pub fn expect(node: &Served, code: i32, text: &str, line: &str) {
    let (found, said) = shell(node, line);
    assert!(found == code && said.contains(text), "{line}: exit {found}: {said}");
}

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{}", text.replace('\n', "\r\n"))
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect()
}

pub fn versions(node: &Served, key: &str) -> usize {
    node.ok(&["history", key]).lines().count()
}

#[test]
fn lines_are_read_however_they_were_saved() {
    let node = Served::start();
    fs::write(node.path("western"), b"data/1\tx\ndata/caf\xe9\t\x80\n").unwrap();
    expect(&node, 1, "--encoding", "scribe import western --format lines");
    expect(
        &node,
        1,
        "inside a line",
        r"printf 'a\t1\nb\t2\rc\t3\n' >mixed; scribe import mixed --format lines",
    );
    expect(
        &node,
        1,
        "cut off",
        "seq -f '%g=x' 9999 | gzip | head -c -4 | scribe import - --format lines --delimiter =",
    );
    expect(
        &node,
        1,
        "cut off",
        r#"printf '{"key":"a","value":"1"}\n{"key":"b","va' >cut; scribe import cut --format bulk"#,
    );
    for quoted in [r#""b"="2""#, r#"b="27"" screen""#] {
        fs::write(node.path("quoted"), format!("a=1\n{quoted}\nc=3\n")).unwrap();
        expect(&node, 1, "line 2: a key and", "scribe import quoted --format lines --delimiter =");
    }
    assert_eq!(node.ok(&["list"]), "");
    let json = r#"printf 'a="x"\n  \nb=""\n' | scribe import - --format lines --delimiter ="#;
    expect(&node, 0, "2 entries appended", json);

    node.ok(&[
        "import",
        "western",
        "--format",
        "lines",
        "--encoding",
        "windows-1252",
        "--delimiter",
        "tab",
    ]);
    assert_eq!(node.ok(&["get", "data/café"]), "€");
    expect(
        &node,
        0,
        "base64:",
        "scribe import western --format lines --encoding bytes && scribe list",
    );
    expect(
        &node,
        0,
        "3 entries appended",
        r"printf 'a\t1\rb\t2\rc\t3' | scribe import - --format lines",
    );
    fs::write(node.path("wide"), utf16("{\"key\":\"wide\",\"value\":\"é\"}\n")).unwrap();
    expect(&node, 0, "é", "gzip wide && scribe import wide.gz --format bulk && scribe get wide");
    expect(
        &node,
        0,
        "café",
        r"printf 'id\ncaf\xe9\n' | scribe convert csv - --key '{id}' --encoding latin1",
    );
    let saved = r"printf 'id\né\n' | scribe convert csv - --key '{id}' | iconv -f utf-8 -t latin1";
    expect(&node, 1, "line 2: text must be UTF-8", &format!("{saved} | scribe import -"));
}

#[test]
fn an_export_must_be_whole() {
    let (old, new) = (Served::start(), Served::start());
    expect(&old, 0, "", "for key in a b c; do scribe put $key 1; done; scribe export --out whole");
    fs::copy(old.path("whole"), new.path("whole")).unwrap();
    let damages = [
        "head -n -1 whole",
        "grep -v '\"key\":\"b\"' whole",
        "cat whole whole",
        "sed 's/\"value\":\"1/&0/' whole",
    ];
    for (step, damage) in (0..).zip(damages) {
        for way in variants(
            step,
            [" >part; scribe import part", " | scribe import -", " | scribe import - --dry-run"],
        ) {
            expect(&new, 1, "must be complete", &format!("{damage}{way}"));
        }
    }
    expect(&new, 1, "an empty file", ": >part; scribe import part");
    assert_eq!(new.ok(&["list"]), "");
    expect(&new, 0, "1 entries appended", "grep '\"key\":\"b\"' whole | scribe import - --partial");
    expect(&new, 0, "3 entries appended", "gzip <whole | scribe import -");
}

#[test]
fn a_changed_file_loses_no_line_and_doubles_none() {
    let node = Served::start();
    let import = |lines: &str| {
        fs::write(node.path("jobs"), lines.replace(' ', "\n")).unwrap();
        node.ok(&[
            "import",
            "jobs",
            "--format",
            "lines",
            "--delimiter",
            "=",
            "--idempotency-key",
            "jobs",
        ]);
    };
    import("a=on a=off a=on b=new");
    import("top=1 a=on a=off a=on b=new end=1");
    assert_eq!(["top", "a", "b", "end"].map(|key| versions(&node, key)), [1, 3, 1, 1]);
    // An older version that comes late must not stay the latest.
    for _ in 0..2 {
        import("b=old a=on a=off a=on b=new");
        assert_eq!(
            (node.ok(&["get", "b"]).as_str(), versions(&node, "b"), versions(&node, "a")),
            ("new", 3, 3)
        );
    }
}

#[test]
fn a_conversion_is_compared_with_the_ledger() {
    let node = Served::start();
    let bring = |rows: &str, convert: &str, import: &str| {
        format!(
            r"printf 'id,v\n{rows}' | scribe convert csv - --key '{{id}}' --value v {convert} | scribe import - {import}"
        )
    };
    expect(&node, 0, "3 entries appended", &bring("mode,on", "", ""));
    expect(&node, 0, "imported before", &bring("mode,on", "", ""));
    expect(&node, 0, "3 entries appended", &bring("mode,off", "", ""));
    expect(&node, 1, "--source", &bring("mode,on", "", ""));
    expect(&node, 0, "3 entries appended", &bring("mode,on", "--source again", ""));

    let history = r"a,2024-02-01\nb,2024-01-05\na,2024-02-02";
    let summary = "3 records, 2 keys, 1 keys with several versions, 0 deletions; from 2024-01-05 to 2024-02-02";
    expect(&node, 0, summary, &bring(history, "--time v 2>/dev/null", "--dry-run"));
    expect(
        &node,
        0,
        r#""keys_with_versions":1"#,
        &bring(history, "--time v", "--dry-run --output json"),
    );
    expect(&node, 0, "5 entries appended", &bring(history, "--time v", ""));
    expect(&node, 1, "--older", &bring("a,2024-01-31", "--time v", ""));
    assert_eq!(node.ok(&["get", "a"]), "2024-02-02");
    expect(&node, 0, "3 entries appended", &bring("a,2024-01-31", "--time v", "--older"));
    expect(&node, 0, "imported before", &bring(history, "--time v", ""));
}

#[test]
fn proofs_and_settings_are_read_however_they_were_saved() {
    let node = Served::start();
    let prepare = "scribe put a 1 && scribe checkpoint --print vkey >vkey && scribe prove a --out receipt && scribe prove a --latest --out answer";
    expect(&node, 0, "", prepare);
    let text = |name| fs::read_to_string(node.path(name)).unwrap();
    fs::write(node.path("vkey"), utf16(&text("vkey"))).unwrap();
    for proof in [text("receipt"), text("answer")] {
        let western = proof
            .chars()
            .map(|letter| if letter == '\u{2014}' { 0x97 } else { letter as u8 })
            .collect();
        for saved in [
            utf16(&proof),
            proof.replace('\n', "\r\n").into(),
            format!("\u{feff}{proof}").into(),
            western,
        ] {
            fs::write(node.path("saved"), saved).unwrap();
            expect(&node, 0, "was saved as", "scribe verify saved --vkey vkey --entry-key a");
        }
        for mailed in [&format!("{proof}\n"), &format!("\n {proof}  \n"), proof.trim_end()] {
            fs::write(node.path("saved"), mailed).unwrap();
            expect(&node, 0, "", "scribe verify saved --vkey vkey --entry-key a");
        }
        fs::write(node.path("saved"), proof.replace('\n', " \n")).unwrap();
        expect(&node, 3, "changed by an editor", "scribe verify saved --vkey vkey");
        let (rest, signature) = proof.split_at(proof.len() - 20);
        fs::write(
            node.path("saved"),
            utf16(&format!("{rest}AAAAAAAA{}", &signature[8..]).replacen("\n\n", "\n\nx", 1)),
        )
        .unwrap();
        expect(&node, 3, "verification failed", "scribe verify saved --vkey vkey");
    }
    fs::write(node.path("wide.toml"), utf16("data_dir = \"café\"\n")).unwrap();
    expect(&node, 0, "café", "scribe check-config --config wide.toml");
    expect(
        &node,
        1,
        "in line 2",
        r"printf '\n# caf\xe9' >western.toml; scribe check-config --config western.toml",
    );
    for command in [
        "check-config --config",
        "list --token-file",
        "list --cacert",
        "access apply",
        "verify --vkey vkey",
    ] {
        expect(&node, 1, "bytes allowed", &format!("scribe {command} /dev/zero"));
    }
}

#[test]
fn an_empty_file_removes_no_principal() {
    let node = Served::start();
    expect(&node, 0, "", "scribe access add shop --read-all >token && : >empty");
    expect(&node, 1, "--remove-all", "scribe access apply empty");
    expect(&node, 0, "", "scribe list --token-file token");
    expect(&node, 0, "remove p", "scribe access apply empty --remove-all");
}

#[test]
fn apply_asks_at_a_terminal_before_it_removes_a_principal() {
    let node = Served::start();
    expect(
        &node,
        0,
        "",
        "scribe access add shop --read-all >token; echo '[principals.other]' >access.toml",
    );
    let apply = "script -qec 'scribe access apply access.toml' /dev/null";
    expect(&node, 1, "nothing was changed", &format!("echo no | {apply}"));
    expect(&node, 0, "", "scribe list --token-file token");
    expect(&node, 0, "remove p", &format!("echo yes | {apply}"));
}

#[test]
fn apply_warns_of_a_life_max_below_the_usual_token() {
    let node = Served::start();
    let issuer = "[issuers.company]\nurl = \"https://127.0.0.1:1\"\naudience = \"ledger\"\nlife_max = \"15m\"";
    expect(
        &node,
        0,
        "warning: `life_max` of `company`",
        &format!("echo '{issuer}' >a.toml; scribe access apply a.toml"),
    );
    expect(
        &node,
        1,
        "",
        "sed -i s/15m/1h/ a.toml; scribe access apply a.toml 2>&1 | grep 'warning: .life_max'",
    );
}

#[test]
fn a_pipe_is_not_replaced_by_a_file() {
    let node = Served::start();
    expect(
        &node,
        0,
        "",
        "scribe put a 1 --wait published && scribe policy show >old && mkfifo pipe",
    );
    let update = "scribe policy update --policy old --out pipe --yes";
    expect(&node, 0, "quorum", &format!("timeout 60 cat pipe & {update} && test -p pipe && wait"));
    let monitor = "timeout 60 scribe monitor $SCRIBE_SERVER --policy old --once --state pipe";
    expect(&node, 1, "must be a file", monitor);
}

#[test]
fn users_text_stays_text() {
    let node = Served::start();
    for key in ["it's>x $(y)", "-n"] {
        node.ok(&["put", "--", key, "1"]);
        node.ok(&["delete", "--", key]);
        let (_, _, said) = node.run(&["get", "--", key]);
        let command = said.lines().last().unwrap().split('`').nth(1).unwrap();
        assert_eq!(shell(&node, command), (0, node.ok(&["history", "--", key])));
    }
    let line = r#"{"key":"k\u009b","value":"\u001b[2J","metadata":{"by":" desk "}}"#;
    fs::write(node.path("bulk"), line).unwrap();
    node.ok(&["import", "bulk", "--format", "bulk"]);
    assert_eq!(node.ok(&["get", "k\u{9b}"]), "\x1b[2J");
    assert_eq!(node.json(&["get", "k\u{9b}"])["metadata"]["by"], " desk ");
    expect(&node, 1, "cannot keep spaces", "scribe put spaced 1 --meta 'by=desk '");
    expect(&node, 0, r"\u{1b}[2J", "script -qec 'scribe get k\u{9b}' /dev/null </dev/null");
    expect(&node, 0, r"k\u009b", "script -qec 'scribe list --output json' /dev/null </dev/null");

    let prepare = "cp -r scribe-keys 'My Keys' && chmod 644 'My Keys/ledger.key'";
    let serve =
        "timeout 60 scribe serve --data-dir other --key-dir 'My Keys' --http-addr 127.0.0.1:0";
    expect(
        &node,
        2,
        "chmod 600 'My Keys/ledger.key'",
        &format!("{prepare} && unset SCRIBE_SERVER && {serve}"),
    );
}
