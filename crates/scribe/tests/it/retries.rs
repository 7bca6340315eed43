//! A repeated import brings no erased value back.

use std::fs;
use std::sync::Arc;

use crate::cli_files::{expect, versions};
use crate::cli_node::Served;
use crate::clocks::{MINUTE, Off, world};
use crate::erasure_support::erase;
use crate::processes::{command, outcome};
use crate::support::TestServer;
use crate::test_ledger::TestLedger;

#[test]
fn named_import_holds_back_the_lines_of_erased_keys() {
    let node = Served::start();
    let import = |options: &str, code, text| {
        expect(
            &node,
            code,
            text,
            &format!("scribe import rows --format lines --idempotency-key n {options}"),
        );
    };
    fs::write(node.path("rows"), "a/1\tsecret\nb\tother\n").unwrap();
    import("", 0, "2 entries appended");
    node.ok(&["erase", "--prefix", "a/", "--yes", "--wait", "5m"]);
    node.ok(&["put", "a/1", "later"]);
    fs::write(node.path("rows"), "a/1\tsecret\nb\tother\na/2\tnew\n").unwrap();
    import("", 1, "line 1: held back: it may be an erased value of `a/1`");
    import("", 1, "0 entries appended, 2 already imported");
    import("--dry-run", 0, "values of `a/1` would be held back");
    assert_eq!([node.ok(&["get", "a/1"]), node.ok(&["get", "a/2"])], ["later", "new"]);
    import("--allow-erased", 0, "1 entries appended, 2 already imported");
    assert_eq!(node.ok(&["get", "a/1"]), "secret");

    expect(&node, 0, "", "scribe access add blind --write a/ --write b >blind");
    import("--token-file blind", 1, "found 2 of 3 lines");
}

#[test]
fn import_that_version_0_1_0_began_is_recognized_by_an_erased_line() {
    let node = Served::start();
    node.ok(&["put", "a", "1", "--idempotency-key", "jobs-1"]);
    fs::write(node.path("begun"), r#"{"key":"b","value":"2","idempotency_key":"jobs-2"}"#).unwrap();
    node.ok(&["import", "begun", "--format", "bulk"]);
    node.ok(&["erase", "a", "--yes", "--wait", "5m"]);
    let import = r"printf 'a\t1\nb\t2\n' | scribe import - --format lines --idempotency-key jobs";
    expect(&node, 1, "0 entries appended, 1 already imported", import);
    assert_eq!(versions(&node, "b"), 1);
}

#[test]
fn converted_import_refuses_erased_records_without_times_or_the_permission_to_read() {
    let node = Served::start();
    let import = |rows: &str, convert: &str, options: &str, code, text| {
        fs::write(node.path("rows"), format!("id,at\n{rows}\n")).unwrap();
        let convert = format!("scribe convert csv rows --key shop/{{id}} --value at {convert}");
        expect(&node, code, text, &format!("{convert} | scribe import - {options}"));
    };
    let refusal = "erased value back, found a record of `shop/a`";
    import("a,2024-03-01", "", "", 0, "3 entries appended");
    node.ok(&["erase", "--prefix", "shop/", "--yes"]);
    import("b,1\na,2024-03-01", "", "", 1, refusal);
    assert_eq!(node.ok(&["list", "--prefix", "shop/"]), "");
    import("b,1", "", "", 0, "3 entries appended");
    import("a,new", "", "--allow-erased", 0, "3 entries appended");
    // The ledger serves this record, so it is not the erased one.
    import("a,new\nb,2", "", "", 0, "4 entries appended");
    import("a,2024-03-01", "--time at", "", 1, refusal);
    import("a,2224-03-01", "--time at", "", 0, "3 entries appended");

    expect(
        &node,
        0,
        "",
        "scribe access add blind --write shop/ --read import/ --write import/ >blind",
    );
    import("a,2024-03-01\nb,3", "", "--token-file blind", 1, refusal);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn named_import_takes_a_key_whose_erased_version_is_over_a_day_old() {
    let clock = Arc::new(Off::default());
    let mut ledger = TestLedger::start_with(|options| options.world = world(&clock)).await;
    ledger.put("a/old", "1").await;
    clock.set(25 * 60 * MINUTE);
    ledger.restart().await;
    let server = TestServer::over(&ledger.node).await;
    assert_eq!(server.put("/v1/keys/a%2Fnew?wait=published", b"1").await.status, 201);
    erase(&ledger.node, "a/").await;
    let (home, url) = (tempfile::tempdir().unwrap(), format!("--server=http://{}", server.addr));
    fs::write(home.path().join("rows"), "a/old\t2\na/new\t2\n").unwrap();
    let import = ["import", "rows", "--format=lines", "--idempotency-key=n", &url];
    let (code, _, said) = outcome(&mut command(home.path(), &import));
    assert!(code == 1 && said.contains("line 2: held back"), "{said}");
    assert_eq!(ledger.value("a/old").unwrap(), "2");
}
