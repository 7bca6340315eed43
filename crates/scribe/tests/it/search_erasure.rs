//! What the search commands and the audit say about erased values.

use std::fs;

use crate::audit_indexes::{indexed, run, says};
use crate::erasure_support::wait_done;
use crate::search_support::erase;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_say_what_is_erased_and_the_audit_holds() {
    let (ledger, server, url) = indexed().await;
    let (node, place) = (&ledger.node, ledger.directory.path());
    // Its key has a later version.
    let erased = node
        .components()
        .reading
        .find_version(b"log/3", None, scribe_proof::TreeSize::new(100))
        .unwrap()
        .unwrap();
    wait_done(node, erase(node, "log/", &[erased.get()]).await).await;
    says(place, &format!("find log/ user=u3 --all --server {url}"), 0, ", 1 erased");
    let prove = |question: &str| format!("prove {question} --server {url}");
    says(place, &prove("--prefix log/ --where user=u3 --all --out after"), 0, ", 1 erased\n");
    says(place, &prove("log/3 --history --values --out history"), 0, "1 of the values is erased");
    says(place, "verify after --policy policy", 4, ", 1 erased");
    says(place, "verify all --policy policy", 4, ", 0 erased");
    says(
        place,
        "verify history --policy policy --csv csv --out-dir out",
        0,
        "1 of the values is erased",
    );
    let report = run(place, "verify history --policy policy --output json", 0);
    assert_eq!(serde_json::from_str::<serde_json::Value>(&report).unwrap()["erased"], 1);
    let csv = fs::read_to_string(place.join("csv")).unwrap();
    assert!(csv.contains(&format!("\n{erased},log/3,erased,")), "{csv}");
    run(place, &format!("verify out/{erased}.erasure.tlog-proof --policy policy"), 0);
    assert!(!place.join(format!("out/{erased}.value")).exists());

    let audit = |source: &str| {
        let said = run(place, &format!("audit {source} --policy policy"), 0);
        assert!(
            said.contains("1 index state computed again")
                && said.contains("1 index state computed only in part"),
            "{said}"
        );
        for file in ["all", "after"] {
            says(
                place,
                &format!("audit {source} --policy policy --evidence {file}"),
                0,
                "1 erased or lost value could not",
            );
        }
    };
    audit(&url);
    drop(server);
    node.shutdown().await;
    audit("data");
}
