//! Imports that are repeated: with a file that has grown or changed, after an upgrade, with few permissions, on three nodes.

use std::fs;
use std::io::Write as _;
use std::process::Stdio;

use crate::cli_files::{expect, versions};
use crate::cli_node::Served;
use crate::processes::{Processes, command};

/// Each row is `KEY,DAY[,deleted]`, in March.
fn csv(rows: &str) -> String {
    let row = |row: &str| {
        let cells: Vec<_> = row.split(',').collect();
        format!("{},2024-03-{:0>2},{}\n", cells[0], cells[1], cells.len() > 2)
    };
    "id,at,gone\n".to_owned() + &rows.split(' ').map(row).collect::<String>()
}

const CONVERT: &str = "convert csv rows --key shop/{id} --value at --time at --deleted gone";

#[track_caller]
fn bring(node: &Served, rows: &str, options: &str, code: i32, text: &str) {
    fs::write(node.path("rows"), csv(rows)).unwrap();
    expect(node, code, text, &format!("scribe {CONVERT} 2>/dev/null | scribe import - {options}"));
}

#[test]
fn records_with_times_are_appended_once() {
    let node = Served::start();
    let counts = || ["a", "b", "c"].map(|key| versions(&node, &format!("shop/{key}")));
    bring(&node, "a,1 a,1 b,2 b,3,deleted a,4 c,4", "", 0, "9 entries appended");
    node.ok(&["put", "shop/c", "by hand"]);
    let grown = "a,1 a,1 b,2 b,3,deleted a,4 c,4 b,5";
    bring(&node, grown, "--dry-run", 0, "7 entries are already imported");
    bring(&node, grown, "", 0, "3 entries appended, 7 already imported");
    assert_eq!((counts(), node.ok(&["get", "shop/c"]).as_str()), ([3, 4, 2], "by hand"));

    // A third equal record and a late one are new. The last record of their key must stay the latest.
    bring(&node, "a,1 a,1 a,1 a,2 a,4 b,5", "", 0, "5 entries appended, 3 already imported");
    assert_eq!((counts(), node.ok(&["get", "shop/a"]).as_str()), ([6, 4, 2], "2024-03-04"));
    bring(&node, "b,5", "--older", 0, "3 entries appended");
}

#[test]
fn an_earlier_export_with_equal_times_is_refused() {
    let node = Served::start();
    let import = |rows: &str, code, text| {
        fs::write(node.path("rows"), format!("id,at,state\n{rows}")).unwrap();
        let convert = "scribe convert csv rows --key shop/{id} --value state --time at 2>/dev/null";
        expect(&node, code, text, &format!("{convert} | scribe import -"));
    };
    import("a,2024-03-01,draft\na,2024-03-01,paid\n", 0, "4 entries appended");
    import("a,2024-03-01,draft\n", 1, "--older");
    assert_eq!((node.ok(&["get", "shop/a"]).as_str(), versions(&node, "shop/a")), ("paid", 2));
}

#[test]
fn writes_of_others_are_neither_buried_nor_a_reason_to_double() {
    let node = Served::start();
    bring(&node, "a,1 a,4", "", 0, "4 entries appended");
    let others = r"seq 20 | sed 's#^#shop/a\t#' | scribe import - --format lines";
    expect(&node, 0, "20 entries appended", others);
    bring(&node, "a,1 a,4 b,5", "", 0, "3 entries appended, 2 already imported");
    bring(&node, "a,1 a,2 a,4", "", 1, "later versions of `shop/a`");
    assert_eq!((node.ok(&["get", "shop/a"]).as_str(), versions(&node, "shop/a")), ("20", 22));
}

#[test]
fn an_older_record_does_not_bring_a_deleted_key_back() {
    let node = Served::start();
    bring(&node, "a,9,deleted", "", 0, "4 entries appended");
    bring(&node, "a,8", "", 1, "the later time 2024-03-09");
    assert_eq!(versions(&node, "shop/a"), 2);
}

#[test]
fn a_grown_file_brings_no_erased_record_back() {
    let node = Served::start();
    bring(&node, "a,1 b,1 c,1", "", 0, "5 entries appended");
    node.ok(&["erase", "shop/a", "--yes"]);
    node.ok(&["erase", "shop/b", "--no-delete", "--yes"]);
    bring(&node, "a,1 c,1 c,2", "", 1, "erased value back, found a record of `shop/a`");
    bring(&node, "b,1 c,1 c,2", "", 1, "erased value back, found a record of `shop/b`");
    bring(&node, "c,1 c,2", "", 0, "3 entries appended, 1 already imported");
    fs::write(node.path("rows"), csv("a,1").replace("2024", "2224")).unwrap();
    expect(&node, 0, "3 entries appended", &format!("scribe {CONVERT} | scribe import -"));
}

#[test]
fn a_prefix_permission_is_enough_to_compare() {
    let node = Served::start();
    let add = "scribe access add shop --read shop/ --write shop/ --read import/ --write import/ >shop &&
        scribe access add blind --write shop/ --read import/ --write import/ >blind &&
        scribe access add writer --write shop/ >writer && scribe access add odd --read 'R&D x/' >odd";
    expect(&node, 0, "", add);
    bring(&node, "a,1 a,2", "--token-file shop", 0, "4 entries appended");
    bring(&node, "a,1 a,2 a,3", "--token-file shop", 0, "3 entries appended, 2 already imported");
    bring(&node, "a,3 a,4", "--token-file blind", 1, "may also read these keys");
    bring(&node, "a,4", "--token-file shop --delimiter ,", 1, "need --format lines");
    bring(&node, "a,3 a,4", "--token-file shop", 0, "3 entries appended, 1 already imported");
    bring(&node, "a,5", "--token-file writer", 1, "under import/");
    let named = "scribe import - --format lines --idempotency-key n --token-file writer";
    for text in ["1 entries appended", "1 already imported"] {
        expect(&node, 0, text, &format!(r"printf 'shop/b\t1' | {named}"));
    }
    expect(&node, 1, "?prefix=R%26D%20x/ ", "scribe list --token-file odd");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_node_of_a_cluster_knows_the_records() {
    let cluster = Processes::start().await;
    let home = tempfile::tempdir().unwrap();
    let ok = |line: &str| {
        crate::processes::ok(&mut command(home.path(), &line.split(' ').collect::<Vec<_>>()))
    };
    for (id, rows) in [(1, "a,1 a,2"), (2, "a,1 a,2 a,3"), (3, "a,1 a,2 a,3 a,4")] {
        fs::write(home.path().join("rows"), csv(rows)).unwrap();
        fs::write(home.path().join("bulk"), ok(CONVERT)).unwrap();
        let server = format!("--server {}", cluster.node(id).url());
        ok(&format!("import bulk {server}"));
        ok(&format!("import rows --format lines --delimiter , --idempotency-key n {server}"));
        for key in ["shop/a", "a"] {
            assert_eq!(ok(&format!("history {key} {server}")).lines().count() as u64, id + 1);
        }
    }
}

#[test]
fn an_import_that_the_last_release_began_is_continued() {
    let node = Served::start();
    // What `import --idempotency-key jobs` of 0.1.0 sent before it was interrupted.
    let begun = r#"{"key":"a","value":"1","idempotency_key":"jobs-2"}
{"key":"b","value":"2","idempotency_key":"jobs-3"}"#;
    fs::write(node.path("begun"), begun).unwrap();
    node.ok(&["import", "begun", "--format", "bulk"]);
    let import =
        r"printf '\na\t1\nb\t2\nc\t3\n' | scribe import - --format lines --idempotency-key";
    expect(&node, 0, "1 entries appended, 2 already imported", &format!("{import} jobs"));
    expect(&node, 0, "0 entries appended, 3 already imported", &format!("{import} jobs"));
    expect(&node, 0, "3 entries appended", &format!("{import} others"));
    assert_eq!(versions(&node, "a"), 2);
}

#[test]
fn a_pipe_is_checked_if_it_ends_and_streamed_if_not() {
    let node = Served::start();
    fs::write(node.path("cut"), "{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\",\"va").unwrap();
    fs::write(node.path("western"), b"a\t1\nb\tcaf\xe9\nc\t3\n").unwrap();
    expect(&node, 1, "cut off", "scribe import - --format bulk <cut");
    expect(&node, 1, "cut off", "cat cut | scribe import - --format bulk");
    expect(&node, 1, "--encoding", "cat western | scribe import - --format lines");
    assert_eq!(node.ok(&["list"]), "");

    let arguments = ["import", "-", "--format", "lines", "--server", &node.url];
    let mut import = command(&node.path("."), &arguments).stdin(Stdio::piped()).spawn().unwrap();
    let mut pipe = import.stdin.take().unwrap();
    pipe.write_all(b"first\t1\n").unwrap();
    let wait = "timeout 60 bash -c 'until scribe get first; do sleep 0.2; done'";
    expect(&node, 0, "", wait);
    pipe.write_all(b"second\t2\n").unwrap();
    drop(pipe);
    assert!(import.wait().unwrap().success());
    assert_eq!(node.ok(&["get", "second"]), "2");
}
