//! Each of these decisions has one place in the source, and stays there.

use crate::tidy::{NODE_SOURCES, Report, SourceFile, rust_files};

/// Results whose error is only text. A caller cannot tell such errors apart without reading their words.
const TEXT_ERRORS: usize = 136;

/// Fails if a file below `directories` has one of the `texts` in its code, unless its path ends with one of `places`.
fn only_in(rule: &str, directories: &[&str], texts: &[&str], places: &[&str]) {
    let mut broken = Report::new(rule);
    let mut is_anywhere = false;
    for file in directories.iter().copied().flat_map(rust_files) {
        for (number, code) in file.code() {
            let Some(text) = texts.iter().find(|text| code.contains(**text)) else { continue };
            is_anywhere = true;
            if !places.iter().any(|place| file.path.ends_with(place)) {
                broken.at(&file, number, format!("`{text}`"));
            }
        }
    }
    assert!(is_anywhere, "no file has {texts:?}: tell this test the new name");
    broken.check();
}

#[test]
fn one_rule_makes_a_leader_step_down() {
    let rule = "a part only reports its fault, and node/leading.rs decides who leads";
    let directories = ["crates/scribe-node/src/node", "crates/scribe-node/src/publisher"];
    // The others are an operator's transfer or removal, and a stop.
    only_in(rule, &directories, &["transfer_leader("], &["node/leading.rs", "members/changes.rs"]);
    only_in(rule, &directories, &[".hand_over("], &["node/administering.rs", "start/mod.rs"]);
}

#[test]
fn one_loop_runs_the_duties() {
    let rule = "background work is a `Duty` (node/base/duty.rs)";
    // Beside the loop: the service for peers.
    let places = ["duties/run.rs", "node/mod.rs", "node/serving.rs"];
    only_in(rule, &["crates/scribe-node/src/node"], &["Node::of(", "Node { inner }"], &places);
}

#[test]
fn one_function_chooses_the_tls_provider() {
    let rule = "call `scribe_protocol::tls::tls_provider` (decision 49)";
    let directories = ["crates", "tests/nodes"];
    only_in(rule, &directories, &["default_provider("], &["scribe-protocol/src/tls.rs"]);
}

#[test]
fn forget_and_the_senders_share_their_stored_names() {
    let rule = "`forget` must read what the senders write: use `scribe_protocol::names`";
    let directories = [
        "crates/scribe-client/src",
        "crates/scribe-protocol/src",
        "crates/scribe-node/src",
        "crates/scribe-postgres/src",
        "crates/scribe-ship/src",
    ];
    // A signed result counts the gaps of sources, so the verifier has their prefix.
    let all = [&directories[..], &["crates/scribe-proof/src"]].concat();
    only_in(rule, &all, &["\"sources/\""], &["scribe-proof/src/query/records.rs"]);
    let names = [
        "source-operation",
        "source-lsn",
        "source-migration",
        "source-former-key",
        "source-next-key",
        "move-delete",
        "repair-delete",
        "piece",
    ];
    for name in names {
        only_in(rule, &directories, &[&format!("\"{name}\"")], &["scribe-protocol/src/names.rs"]);
    }
}

#[test]
fn tasks_start_boxed() {
    let rule =
        "tokio's code for a task is compiled for each type: use `task::spawn` or `blocking::run`";
    let mut broken = Report::new(rule);
    // The import starts its work before it awaits it. The forwarder must not depend on the store.
    let places = ["world/blocking.rs", "world/task.rs", "import/offline.rs", "forwarding/state.rs"];
    for file in NODE_SOURCES.into_iter().flat_map(rust_files) {
        if file.is_test() || places.iter().any(|place| file.path.ends_with(place)) {
            continue;
        }
        for (number, code) in file.code().take_while(|(_, code)| code != "mod tests {") {
            if code.contains("tokio::spawn(") || code.contains("spawn_blocking(") {
                broken.at(&file, number, "starts a task of its own type".to_owned());
            }
        }
    }
    broken.check();
}

#[test]
fn one_type_has_the_words_for_not_ready() {
    let rule = "`NotReady` writes and reads these words";
    let words = ["is being built:", "still sorting", "last attempt failed"];
    let others =
        ["crates/scribe-client/src", "crates/scribe-protocol/src", "crates/scribe-postgres/src"];
    only_in(rule, &[&NODE_SOURCES[..], &others].concat(), &words, &["wire/not_ready.rs"]);
}

#[test]
fn errors_that_are_only_text_become_fewer() {
    let sources =
        ["crates", "tests/oracle"].into_iter().flat_map(rust_files).filter(|file| !file.is_test());
    let found: usize = sources.map(|file| text_errors(&file)).sum();
    assert!(
        found <= TEXT_ERRORS,
        "{found} of `Result<_, String>`, allowed are {TEXT_ERRORS}: use an enum"
    );
    assert_eq!(found, TEXT_ERRORS, "lower `TEXT_ERRORS`, so that the count cannot rise again");
}

fn text_errors(file: &SourceFile) -> usize {
    let code: String = file.code().map(|(_, code)| code.replace(' ', "")).collect();
    let has_text_error = |(start, _): &(usize, &str)| {
        let mut depth = 0;
        let end = code[*start..].find(|letter| {
            depth += i32::from(letter == '<') - i32::from(letter == '>');
            letter == '>' && depth == 0
        });
        end.is_some_and(|end| code[..start + end].trim_end_matches(',').ends_with(",String"))
    };
    code.match_indices("Result<").filter(has_text_error).count()
}

#[test]
fn one_rig_starts_nodes() {
    let mut broken = Report::new("a test starts `scribe serve` through `scribe_rig::Server`");
    // The first one tests the pipe of the log, which the rig does not have.
    let excused = ["it/cli_log.rs", "src/one_place.rs"];
    for file in ["crates/scribe/tests", "tests"].into_iter().flat_map(rust_files) {
        let mut names_serve = false;
        for (number, code) in file.code() {
            names_serve = code.contains("\"serve\"") || (names_serve && !code.contains("test]"));
            let is_excused = excused.iter().any(|place| file.path.ends_with(place));
            if names_serve && code.contains(".spawn()") && !is_excused {
                broken.at(&file, number, "starts a process".to_owned());
            }
        }
    }
    broken.check();
}
