//! Released ledgers with descriptions, columns, signed results of described queries, and the fields that sources gained in 0.1.5.

use std::fs;

use serde_json::json;

use super::from_level_4::{Opened, check_files, run};
use super::from_level_6::compare_outputs;
use super::from_level_7::count_versions;
use super::row_keys::write_export;
use super::{RELEASE_0_1_6, compare_more_entries_than, is_before, level, options, text, unpack};
use crate::erasure_support::files_with;
use crate::test_cluster::eventually;

pub async fn described_results(commit: &str) {
    let top = unpack(commit, &["described"]);
    let home = &top.path().join("described");
    let rules = if is_before(commit, RELEASE_0_1_6) { 2 } else { 3 };
    for name in ["search.evidence", "roles.evidence"] {
        assert!(text(home, name).contains(&format!(r#""rules":{rules}"#)), "{name}");
    }
    check_files(home, level(commit, 5), &[("search", 9), ("roles", 2)]).await;
    let verify = "--policy policy --descriptions descriptions.json --conclusive";
    run(home, &format!("verify search.evidence {verify}"));

    // Today's node signs by the release's descriptions, and adds to their list.
    let ledger = Opened::compared(home, &options(home), level(commit, 5)).await;
    ledger.run("query audit/ --who ann --from 2026-03-01 --until 2026-04-01 --out today.evidence");
    run(home, &format!("verify today.evidence {verify} --csv today.csv"));
    let released = text(home, "search.csv");
    assert_eq!(
        text(home, "today.csv"),
        format!("\u{feff}{}", released.trim_start_matches('\u{feff}'))
    );
    ledger.run("describe audit/payroll --ignore");
    assert_eq!(ledger.run("query audit/ --who ann --from 2026-03-01").lines().count(), 8);
    ledger.stop().await;
}

/// 0.1.5 has hashed texts without folding them, so its columns are rebuilt. Later ones are used as they are.
pub async fn columns(commit: &str) {
    let top = unpack(commit, &["described"]);
    let home = &top.path().join("described");
    let directory = home.join("data/summaries");
    let count_with = |wanted: &str| files_with(&directory, &[wanted.into()]).len();
    let written = || {
        let modified = |name| fs::metadata(directory.join(name)).unwrap().modified().unwrap();
        ["0000000000", "0000000001"].map(modified)
    };
    assert_eq!((count_with("SCRCOL1\n"), count_with("kept-in-a-column")), (2, 1));
    let released = written();

    let options = scribe::NodeOptions { query_columns: None, ..options(home) };
    let ledger = Opened::compared(home, &options, level(commit, 5)).await;
    eventually("the node has the columns of both segments", async || {
        ledger.server.get("/metrics").await.text().contains("\nscribe_column_segments 2\n")
    })
    .await;
    compare_outputs(&ledger, home);
    if is_before(commit, RELEASE_0_1_6) {
        eventually("both files are rebuilt", async || {
            written().iter().zip(&released).all(|(today, released)| today != released)
        })
        .await;
        compare_outputs(&ledger, home);
    } else {
        assert_eq!(written(), released);
    }

    let erasure = ledger.order(json!({"action": "erase", "key": "audit/payroll"})).await.json();
    ledger.wait_done(&erasure["entries"][0]).await;
    ledger.stop().await;
    assert_eq!(count_with("kept-in-a-column"), 0, "an erasure reaches the columns");
}

pub async fn repeats_and_pending_lines(commit: &str) {
    let top = unpack(commit, &["repeated"]);
    let home = &top.path().join("repeated");
    let of_repeats = if is_before(commit, RELEASE_0_1_6) { "keeps_repeats" } else { "compared" };
    for field in [of_repeats, "pending"] {
        let wanted = format!("\"{field}\":true").into_bytes();
        assert!(!files_with(&home.join("data/log"), &[wanted]).is_empty(), "{field}");
    }
    let ledger = Opened::start(home, &options(home)).await;
    compare_more_entries_than(70, &ledger.node, home).await;

    // The release has sent row 7 three times. Its export is deleted, so only its records can tell.
    let send = "append audit/repeats exports/repeats/ --source repeats --csv --row-key id";
    ledger.run(send);
    assert_eq!(count_versions(&ledger.node, "audit/repeats"), 72);
    fs::remove_file(home.join("exports/repeats/0.csv")).unwrap();
    write_export(&home.join("exports/repeats/1.csv"), "id,user\n7,u7\n7,u7\n7,again\n7,today\n");
    ledger.run(send);
    assert_eq!(count_versions(&ledger.node, "audit/repeats"), 73);
    assert!(ledger.run("get audit/repeats").contains("today"));

    assert_eq!(count_versions(&ledger.node, "audit/pending"), 1);
    write_export(&home.join("exports/pending/0.log"), "whole\nwithout a newline until today\n");
    ledger.run("append audit/pending exports/pending/0.log --source pending");
    assert_eq!(count_versions(&ledger.node, "audit/pending"), 2);
    assert_eq!(ledger.run("get audit/pending").trim_end(), "without a newline until today");
    ledger.stop().await;
}
