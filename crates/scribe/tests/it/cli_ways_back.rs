//! An older copy of a ledger gets the erasures, holds and rules of a kept list.

use std::fs;
use std::path::Path;

use scribe_node::node::options::NodeOptions;
use scribe_node::node::repair::new_keys;
use serde_json::Value;
use tempfile::TempDir;

use crate::cli_node::Served;
use crate::files::copy_dir;
use crate::processes::{command, outcome};

const DIRECTORIES: &str = "--data-dir scribe-data --key-dir scribe-keys";

#[track_caller]
fn expect(line: &str, code: i32, (found, stdout, stderr): (i32, String, String)) -> String {
    assert_eq!(found, code, "{line}: {stdout}{stderr}");
    stdout + &stderr
}

#[track_caller]
fn run(node: &Served, code: i32, line: &str) -> String {
    expect(line, code, node.run(&line.split(' ').collect::<Vec<_>>()))
}

#[track_caller]
fn offline(home: &Path, code: i32, line: &str) -> String {
    let line = format!("{line} {DIRECTORIES}");
    expect(&line, code, outcome(&mut command(home, &line.split(' ').collect::<Vec<_>>())))
}

fn serve(home: TempDir) -> Served {
    Served::start_with(home, ".", &["serve", "--http-addr", "127.0.0.1:0"])
}

fn index_of(node: &Served, line: &str) -> Value {
    node.json(&line.split(' ').collect::<Vec<_>>())["index"].clone()
}

/// What the holds and rules in force say, sorted.
fn in_force(node: &Served) -> Vec<String> {
    let list = run(node, 0, "erasure list");
    let says = list.lines().filter_map(|line| line.split_once("\tin force\t"));
    let rules = says.filter(|(_, says)| says.starts_with("hold") || says.contains(" after "));
    let mut rules: Vec<_> = rules.map(|(_, says)| says.to_owned()).collect();
    rules.sort();
    rules
}

/// An export, and the list of a ledger that has gone on since.
struct Kept {
    home: TempDir,
    /// The flags that name the export's size and ledger.
    below: String,
    rules: Vec<String>,
}

impl Kept {
    fn new(is_guarded: bool) -> Kept {
        let node = Served::start();
        for key in ["mail/7/1", "c/1/name", "c/2/name", "c/3/name"] {
            run(&node, 0, &format!("put {key} value"));
        }
        run(&node, 0, "put stream event");
        run(&node, 0, "erase stream --no-delete --yes");
        run(&node, 0, "retention set mail/ --after 3d --yes");
        run(&node, 0, "retention set logs/ --after 3d --yes");
        let ended = index_of(&node, "hold add --prefix c/1/");
        if is_guarded {
            run(&node, 0, "erasure guard --delay 1ms");
        }
        run(&node, 0, "export --out export");
        let export = fs::read_to_string(node.path("export")).unwrap();
        let head: Value = serde_json::from_str(export.lines().next().unwrap()).unwrap();
        if is_guarded {
            run(&node, 2, "erasure guard --delay 0");
            let list = run(&node, 0, "erasure list");
            let request = list.lines().find(|line| line.contains("\trequested\t")).unwrap();
            run(&node, 0, &format!("erasure confirm {}", request.split('\t').next().unwrap()));
        }
        for line in [
            &format!("hold end {ended}"),
            "erase --prefix c/1/ --yes",
            "erase --prefix c/2/ --yes",
            // It overlaps two earlier erasures.
            "hold add --prefix c/",
            "hold add --prefix mail/7/ --reference case-88",
            "retention set logs/ --after 10y --yes",
            "erasure guard --delay 72h",
            "erasure list --out list",
        ] {
            run(&node, 0, line);
        }
        let below =
            format!("--below {} --of {}", head["tree_size"], head["origin"].as_str().unwrap());
        Kept { rules: in_force(&node), home: node.stop(), below }
    }

    fn new_machine(&self) -> TempDir {
        let home = tempfile::tempdir().unwrap();
        for name in ["export", "list"] {
            fs::copy(self.home.path().join(name), home.path().join(name)).unwrap();
        }
        home
    }

    fn expect_repeated(&self, node: Served) {
        let (pauses, rules): (Vec<_>, Vec<_>) =
            in_force(&node).into_iter().partition(|rule| rule.contains("-needs-review"));
        assert_eq!((pauses.len(), &rules), (2, &self.rules));
        expect_erased(node);
    }
}

fn expect_erased(node: Served) {
    for key in ["c/1/name", "c/2/name"] {
        assert!(run(&node, 0, &format!("history {key}")).contains("erased by"));
    }
    assert_eq!([node.ok(&["get", "c/3/name"]), node.ok(&["get", "mail/7/1"])], ["value"; 2]);
    run(&node, 0, &format!("audit {} --vkey {}", node.url, node.vkey));
}

#[test]
fn import_and_repair_repeat_a_list_before_the_first_start() {
    let kept = Kept::new(false);
    let home = kept.new_machine();
    let said = offline(home.path(), 0, "import export --erasures list");
    assert!(said.contains("2 erasures, 2 holds and 2 changes"), "{said}");
    assert!(said.contains("is not repeated: guard with a delay of 3 days"), "{said}");
    let said = offline(home.path(), 0, "import export --erasures list");
    assert!(said.contains("0 erasures, 0 holds and 0 changes"), "{said}");
    kept.expect_repeated(serve(home));

    let home = kept.new_machine();
    let said = offline(home.path(), 0, "import export");
    assert!(said.contains("retention is stopped") && said.contains("repair --erasures"), "{said}");
    assert!(offline(home.path(), 1, "repair --erasures list --below 2").contains("with --of"));
    let repair = format!("repair --erasures list {}", kept.below);
    let too_large = repair.replace("--below ", "--below 9");
    assert!(offline(home.path(), 1, &too_large).contains("found the size"));
    assert!(offline(home.path(), 0, &repair).contains("the next start repeats 2 erasures"));
    let node = serve(home);
    assert!(!node.path("scribe-data/LISTED-ERASURES").exists());
    run(&node, 0, &format!("erase --again list {} --yes", kept.below));
    assert!(!node.ok(&["list"]).contains("c/2/name"), "this command also deletes the keys");
    kept.expect_repeated(node);
}

#[test]
fn erase_again_repeats_holds_and_rules_around_its_erasures() {
    let kept = Kept::new(false);
    let home = kept.new_machine();
    offline(home.path(), 0, "import export");
    let (node, again) = (serve(home), format!("erase --again list {}", kept.below));
    let (before, said) = (in_force(&node), run(&node, 0, &again));
    assert!(said.contains("--yes repeats: hold the keys below `mail/7/` (case-88)"), "{said}");
    assert_eq!(in_force(&node), before);
    run(&node, 0, &format!("{again} --yes"));
    assert!(!run(&node, 0, &format!("{again} --yes")).contains("repeated: hold"));
    assert!(node.ok(&["list"]).contains("stream"), "an earlier erasure has kept this key");
    kept.expect_repeated(node);
}

#[test]
fn under_the_guard_of_the_copy_holds_come_first_and_a_repair_does_the_rest() {
    let kept = Kept::new(true);
    let home = kept.new_machine();
    offline(home.path(), 0, "import export");
    let node = serve(home);
    let said = run(&node, 2, &format!("erase --again list {} --yes", kept.below));
    assert!(said.contains("scribe repair --erasures"), "{said}");
    let rules = in_force(&node).join("\n");
    for hold in ["`c/`", "`mail/7/` (case-88)", "`logs/` (rule-"] {
        assert!(rules.contains(&format!("hold the keys below {hold}")), "{rules}");
    }
    let home = node.stop();
    offline(home.path(), 0, &format!("repair --erasures list {}", kept.below));
    expect_erased(serve(home));
}

#[test]
fn archive_with_objects_of_an_older_copy_is_not_called_good() {
    let directory = tempfile::tempdir().unwrap();
    let url = format!("file://{}", directory.path().display());
    let serve = ["serve", "--http-addr", "127.0.0.1:0", "--archive", &url];
    let node = Served::start_with(tempfile::tempdir().unwrap(), ".", &serve);
    run(&node, 0, "put c/1 value --wait archived");
    let (log, old) = (directory.path().join("log"), node.path("old"));
    copy_dir(&log, &old);
    run(&node, 0, "erase c/1 --yes --wait 60s");
    run(&node, 0, "put c/2 value --wait archived");
    let home = node.stop();
    let (_, json, _) =
        outcome(&mut command(home.path(), &["archive", "check", &url, "--output", "json"]));
    assert_eq!(serde_json::from_str::<Value>(&json).unwrap()["old_versions_checked"], false);
    copy_dir(&old, &log);
    let checked = outcome(&mut command(home.path(), &["archive", "check", &url]));
    let said = expect("archive check", 3, checked);
    assert!(said.contains("has erased values") && !said.contains("is good"), "{said}");
}

/// A ledger after these commands, a backup of it, and the backup's size.
fn with_backup(lines: &[&str]) -> (Served, TempDir, u64) {
    let node = Served::start();
    for line in lines {
        run(&node, 0, line);
    }
    let size = index_of(&node, "put last x").as_u64().unwrap() + 1;
    let (home, backup) = (node.stop(), tempfile::tempdir().unwrap());
    let mut copy = std::process::Command::new("cp");
    assert!(
        copy.arg("-a").arg(home.path().join(".")).arg(backup.path()).status().unwrap().success()
    );
    (serve(home), backup, size)
}

#[test]
fn second_list_adds_to_the_first_and_the_file_of_a_ticket_is_no_list() {
    let (node, backup, size) = with_backup(&["put a x", "put b x"]);
    for key in ["a", "b"] {
        run(&node, 0, &format!("erase {key} --yes --out-dir T"));
        run(&node, 0, &format!("erasure list --out {key}"));
    }
    let repair = |list| format!("repair --erasures {} --below {size}", node.path(list).display());
    assert!(offline(backup.path(), 1, &repair("T/erasures.jsonl")).contains("not the whole list"));
    for list in ["b", "a"] {
        assert!(offline(backup.path(), 0, &repair(list)).contains("repeats 2 erasures"));
    }
    run(&serve(backup), 1, "get b");
}

#[test]
fn size_that_is_too_small_keeps_no_ended_rule() {
    let (node, backup, _) = with_backup(&["retention set logs/ --after 2d --yes"]);
    let rule = index_of(&node, "retention list");
    run(&node, 0, &format!("retention end {rule}"));
    run(&node, 0, "erasure list --out list");
    let list = format!("{} --below {rule}", node.path("list").display());
    assert!(offline(backup.path(), 1, &format!("repair --erasures {list}")).contains("too small"));
    let copy = serve(backup);
    run(&copy, 0, &format!("erase --again {list} --yes"));
    assert!(in_force(&copy).is_empty());
}

#[test]
fn rule_that_the_copy_never_had_waits_for_a_review_and_stays_ended() {
    let (node, backup, size) = with_backup(&[]);
    run(&node, 0, "retention set logs/ --after 1ms --yes");
    run(&node, 0, "erasure list --out list");
    let again = format!("erase --again {} --below {size} --yes", node.path("list").display());
    let copy = serve(backup);
    run(&copy, 0, "put logs/1 x");
    assert!(run(&copy, 0, &again).contains("retention is stopped"));
    run(&copy, 0, "retention run --yes");
    assert_eq!(copy.ok(&["get", "logs/1"]), "x");
    run(&copy, 0, &format!("retention end {}", index_of(&copy, "retention list")));
    run(&copy, 0, &format!("hold end {}", index_of(&copy, "hold list")));
    assert!(run(&copy, 0, &again).contains("is not repeated"));
    assert!(in_force(&copy).is_empty());
}

#[test]
fn new_keys_stop_retention_and_an_older_list_undoes_nothing_that_the_archive_knows() {
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [old, new] = directories.each_ref().map(|it| format!("file://{}", it.path().display()));
    let serve = |home, url: &str| {
        Served::start_with(home, ".", &["serve", "--http-addr", "127.0.0.1:0", "--archive", url])
    };
    let node = serve(tempfile::tempdir().unwrap(), &old);
    run(&node, 0, "retention set mail/ --after 1d --yes");
    let size = index_of(&node, "retention set logs/ --after 1d --yes").as_u64().unwrap() + 1;
    for line in [
        "retention set logs/ --after 2d --yes",
        "erasure list --out list",
        "retention set logs/ --after 10y --yes",
        "put z z --wait archived",
    ] {
        run(&node, 0, line);
    }
    let (home, origin) = (tempfile::tempdir().unwrap(), node.vkey.split('+').next().unwrap());
    let list = format!("{} --below {size} --of {origin}", node.path("list").display());
    offline(home.path(), 0, &format!("restore {old} --at {size}"));
    assert!(offline(home.path(), 0, "repair --new-keys").contains("retention is stopped"));
    offline(home.path(), 0, &format!("repair --erasures {list}"));
    let copy = serve(home, &new);
    run(&copy, 0, &format!("erase --again {list} --yes"));
    let rules = in_force(&copy).join("\n");
    for part in ["`logs/` after 10 years", "-was-changed", "-needs-review"] {
        assert!(rules.contains(part), "{rules}");
    }
    assert!(run(&copy, 0, "retention list").contains("stopped for the keys below `mail/`"));
}

#[test]
fn a_restore_to_a_point_repeats_later_revocations_but_no_grants() {
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [old, new] = directories.each_ref().map(|it| format!("file://{}", it.path().display()));
    let serve = |home, url: &str| {
        Served::start_with(home, ".", &["serve", "--http-addr", "127.0.0.1:0", "--archive", url])
    };
    let node = serve(tempfile::tempdir().unwrap(), &old);
    let token = |line: &str| node.ok(&line.split(' ').collect::<Vec<_>>()).trim().to_owned();
    let kept = token("access add shop --read a/ --write a/ --keep-open");
    let leaked = token("access token shop");
    let removed = token("access add old --read-all --keep-open");
    let size = index_of(&node, "put a/1 x").as_u64().unwrap() + 1;
    for line in [&format!("revoke {leaked}"), "revoke old", "change shop --read-all", "close"] {
        run(&node, 0, &format!("access {line}"));
    }
    let later = token("access token shop");
    run(&node, 0, "put z z --wait archived --server unix:scribe-keys/operator.sock");

    let home = tempfile::tempdir().unwrap();
    let said = offline(home.path(), 0, &format!("restore {old} --at {size}"));
    assert!(said.contains("later revocations") && said.contains("have access: shop\n"), "{said}");
    offline(home.path(), 0, "repair --new-keys");
    // A start that crashes before it removes the file must not fail the next one.
    let file = home.path().join("scribe-data/RESTORED-ACCESS");
    let entries = fs::read(&file).unwrap();
    let home = serve(home, &new).stop();
    assert!(!file.exists());
    fs::write(&file, entries).unwrap();
    let copy = serve(home, &new);
    let is_allowed = |token: &str, line: &[&str]| {
        let mut asking = command(&copy.path("."), line);
        let (code, _, said) =
            outcome(asking.args(["--server", &copy.url]).env("SCRIBE_TOKEN", token));
        assert!(code == 0 || said.contains("token") || said.contains("may not"), "{said}");
        code == 0
    };
    assert!(is_allowed(&kept, &["get", "a/1"]));
    assert!(!is_allowed(&kept, &["get", "z"]) && !is_allowed(&kept, &["put", "a/2", "x"]));
    for token in [&leaked, &removed, &later, ""] {
        assert!(!is_allowed(token, &["get", "a/1"]), "{token}");
    }
}

#[test]
fn the_audit_of_a_restore_that_awaits_its_erasures_reports_no_loss() {
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [old, new] = directories.each_ref().map(|it| format!("file://{}", it.path().display()));
    let serve = |home, url: &str| {
        Served::start_with(home, ".", &["serve", "--http-addr", "127.0.0.1:0", "--archive", url])
    };
    let node = serve(tempfile::tempdir().unwrap(), &old);
    let size = index_of(&node, "put secret x").as_u64().unwrap() + 1;
    run(&node, 0, "erase secret --yes --wait 5m");
    run(&node, 0, "put z z --wait archived");
    let home = tempfile::tempdir().unwrap();
    offline(home.path(), 0, &format!("restore {old} --at {size}"));
    let audit = outcome(&mut command(home.path(), &["audit", "scribe-data"]));
    let said = expect("audit", 1, audit);
    assert!(said.contains("await its first start") && !said.contains("loss"), "{said}");
    offline(home.path(), 0, "repair --new-keys");
    offline(home.path(), 0, "repair --check");
    let copy = serve(home, &new);
    let audit = outcome(&mut command(&copy.path("."), &["audit", &copy.url]));
    expect("audit", 0, audit);
}

#[test]
fn erase_again_deletes_the_keys_that_the_original_has_deleted() {
    let row = r#"put r/1 {"m":"a"}"#;
    let (node, backup, size) = with_backup(&[row, "put quiet x", "put busy x", "put back x"]);
    for index in [index_of(&node, "history r/1"), index_of(&node, row)] {
        run(&node, 0, &format!("erase r/1 --index {index} --yes"));
    }
    for line in [
        "erase quiet --no-delete --yes",
        "erase busy --no-delete --yes",
        "erase back --yes",
        "put busy y",
        "put back y",
        "erasure list --out list",
    ] {
        run(&node, 0, line);
    }
    let copy = serve(backup);
    run(&copy, 0, &format!("erase --again {} --below {size} --yes", node.path("list").display()));
    let list = copy.ok(&["list"]);
    let keys: Vec<_> = list.lines().filter_map(|line| line.split('\t').nth(1)).collect();
    assert_eq!(keys, ["busy", "last", "quiet"]);
}

#[test]
fn new_keys_of_the_library_stop_retention_too() {
    let node = Served::start();
    run(&node, 0, "retention set logs/ --after 1d --yes");
    let home = node.stop();
    let [data_dir, key_dir] = ["scribe-data", "scribe-keys"].map(|name| home.path().join(name));
    fs::remove_dir_all(&key_dir).unwrap();
    let outcome = new_keys(&NodeOptions { data_dir, key_dir, ..NodeOptions::default() }).unwrap();
    assert!(outcome.0.summary.contains("retention"), "{outcome:?}");
    assert!(in_force(&serve(home)).concat().contains("-needs-review"));
}

#[test]
fn restore_pauses_retention_and_the_pause_lets_an_erasure_be_repeated() {
    let directory = tempfile::tempdir().unwrap();
    let url = format!("file://{}", directory.path().display());
    let serving = ["serve", "--http-addr", "127.0.0.1:0", "--archive", &url];
    let node = Served::start_with(tempfile::tempdir().unwrap(), ".", &serving);
    run(&node, 0, "retention set logs/ --after 1d --yes");
    let size = index_of(&node, "put logs/1 value --wait archived").as_u64().unwrap() + 1;
    run(&node, 0, "export --out export");
    run(&node, 0, "erase logs/1 --yes --wait 2m");
    run(&node, 0, "erasure list --out list");
    let origin = node.vkey.split('+').next().unwrap().to_owned();
    let (old, new) = (node.stop(), tempfile::tempdir().unwrap());

    offline(new.path(), 0, &format!("import {}/export", old.path().display()));
    let copy = serve(new);
    run(&copy, 1, "erase logs/1 --yes");
    run(
        &copy,
        0,
        &format!("erase --again {}/list --below {size} --of {origin} --yes", old.path().display()),
    );
    assert!(run(&copy, 0, "history logs/1").contains("erased by"));
    run(&copy, 0, &format!("audit {} --vkey {}", copy.url, copy.vkey));

    fs::remove_dir_all(old.path().join("scribe-data")).unwrap();
    fs::remove_file(old.path().join("scribe-keys/last-signed")).unwrap();
    let said = offline(old.path(), 0, &format!("restore {url} --trust-checkpoint archive"));
    assert!(said.contains("retention is stopped"), "{said}");
    assert!(in_force(&Served::start_with(old, ".", &serving)).concat().contains("-needs-review"));
}
