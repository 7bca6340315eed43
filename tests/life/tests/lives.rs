//! A few lives for each change, and the proof that the test notices a program that breaks a promise.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use scribe_scale::scaled;

const LIFE: &str = env!("CARGO_BIN_EXE_scribe-life");

fn run(command: &mut Command) -> (Option<i32>, String) {
    let scribe = Path::new(LIFE).with_file_name("scribe");
    assert!(scribe.exists(), "these tests need `scribe`: run them with `cargo test --workspace`");
    let output = command.output().unwrap();
    (
        output.status.code(),
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
    )
}

#[test]
fn drawn_lives_keep_every_promise() {
    let lives = scaled(1, 4);
    let (code, said) =
        run(Command::new(LIFE).args(["--seed=1", &format!("--lives={lives}"), "--steps=10"]));
    assert!(code == Some(0) && said.contains(&format!("\n{lives} lives, {lives}")), "{said}");
}

/// Only the first node is told the size of the segments. The others evict, so they have it from the ledger.
#[test]
#[ignore = "large: `.ci/run large` runs it"]
fn evicted_ledger_grows_is_lost_and_comes_back() {
    let life = "s3+archive close revoke evict grow store-flaky lose-all restore evict drill";
    let (code, said) = run(Command::new(LIFE).args(["--replay", life]));
    assert!(code == Some(0) && said.contains("1 lives, 9 steps, 0 violations"), "{said}");
}

#[test]
#[ignore = "large: `.ci/run large` runs it"]
fn events_are_found_after_eviction_and_a_restore() {
    let life = "s3+archive stream evict grow add-index evidence lose-all restore find evidence";
    let (code, said) = run(Command::new(LIFE).args(["--replay", life]));
    assert!(code == Some(0) && said.contains("1 lives, 9 steps, 0 violations"), "{said}");
}

#[test]
fn erased_values_stay_gone_after_eviction_a_join_and_a_restore() {
    let life = "s3+archive evict erase-version grow erase-prefix lose-all restore-at";
    let (code, said) = run(Command::new(LIFE).args(["--replay", life]));
    assert!(code == Some(0) && said.contains("1 lives, 6 steps, 0 violations"), "{said}");
}

#[test]
#[ignore = "large: `.ci/run large` runs it"]
fn erasure_keeps_its_promises_when_something_else_goes_wrong() {
    let lives = [
        "folder flip-bit close erase-refused:1 hold-import",
        "s3+archive archive-back hold-restore",
    ];
    let (code, said) = run(Command::new(LIFE).args(lives.map(|life| format!("--replay={life}"))));
    assert!(code == Some(0) && said.contains("2 lives, 6 steps, 0 violations"), "{said}");
}

/// Runs a life with a `scribe` that is a shell script. The script's last line must run the real one, `$real`.
fn with_script(script: &str, arguments: &[&str]) -> (Option<i32>, String) {
    let dir = tempfile::tempdir().unwrap();
    let (liar, scribe) = (dir.path().join("liar"), Path::new(LIFE).with_file_name("scribe"));
    fs::write(&liar, format!("#!/bin/sh\nreal='{}'\n{script}\n", scribe.display())).unwrap();
    fs::set_permissions(&liar, fs::Permissions::from_mode(0o755)).unwrap();
    run(Command::new(LIFE).env("TMPDIR", dir.path()).arg("--bin").arg(liar).args(arguments))
}

#[test]
fn erasure_of_too_much_and_a_copy_that_stays_are_found() {
    let too_much =
        r#"[ "$1" = erase ] && key=$2 && shift 2 && set -- erase --prefix "${key%/*}/" "$@""#;
    let copy = r#"[ "$1" = erase ] && head -c 65536 data/log/0*.seg >data/copy"#;
    for (line, violation) in [
        (too_much, "kept: a value is erased that no order names"),
        (copy, "erased: a node has the"),
    ] {
        let script = format!("{line}\nexec \"$real\" \"$@\"");
        let (code, said) = with_script(&script, &["--replay", "folder erase-key"]);
        assert!(code == Some(1) && said.contains(&format!("VIOLATION {violation}")), "{said}");
    }
}

#[test]
#[ignore = "large: `.ci/run large` runs it"]
fn restore_revives_no_access_and_one_that_does_is_found() {
    let lives = ["revoke:1", "sign-in:1"]
        .map(|step| format!("--replay=folder+archive close:1 {step} lose-all:1 restore-at:1"));
    let (code, said) = run(Command::new(LIFE).args(&lives));
    assert!(code == Some(0) && said.contains("2 lives, 8 steps, 0 violations"), "{said}");

    let script = "[ \"$1\" = serve ] && rm -f data/RESTORED-ACCESS\nexec \"$real\" \"$@\"";
    let (code, said) = with_script(script, &[&lives[0], &lives[1]]);
    assert!(code == Some(1) && said.contains("2 lives, 8 steps, 2 violations"), "{said}");
    assert!(said.contains("VIOLATION closed: a node serves a revoked token"), "{said}");
}

#[test]
fn command_that_lies_is_found_and_the_life_is_shrunk() {
    let (code, said) = with_script(
        "[ \"$1\" = import ] && exit 0\nexec \"$real\" \"$@\"",
        &["--shrink", "--replay", "folder write close import-damaged:3 write"],
    );
    assert!(code == Some(1) && said.contains("VIOLATION honest: `import` ends with 0"), "{said}");
    assert!(said.contains("--replay 'folder import-damaged:3'"), "{said}");
    assert!(said.contains("$ scribe import ../export.ndjson"), "{said}");
}
