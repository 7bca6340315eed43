//! Queries of tables that `scribe postgres` follows, after a migration has changed how their rows are stored.

use serde_json::{Value, json};

use crate::signed_results::signed;
use crate::support::TestServer;
use crate::test_ledger::{TestLedger, policy};

/// A ledger whose connector `shop` has recorded this schema, and two rows from before and after a column was renamed.
async fn shop(schema: &Value) -> (TestLedger, TestServer) {
    let ledger = TestLedger::start().await;
    ledger.put("shop/schema", &schema.to_string()).await;
    ledger.put("shop/public.orders/1", r#"{"id":1,"customer":17}"#).await;
    ledger.put("shop/public.orders/2", r#"{"id":2,"buyer":17}"#).await;
    ledger.put("shop/position", "{}").await;
    let server = TestServer::over(&ledger.node).await;
    (ledger, server)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signed_result_on_a_renamed_column_is_rejected() {
    let (ledger, server) = shop(&json!({"tables": [{
        "folder": "public.orders",
        "catalog": {"schema": "public", "name": "orders", "is_partitioned": false},
        "columns": [{"names": ["id"]}, {"names": ["buyer", "customer"]}],
    }]}))
    .await;
    let advice = "(buyer=VALUE OR customer=VALUE)";
    let one_name = "prefix=shop/public.orders/&filter=buyer%3D17";

    let rejected = server.get(&format!("/v1/evidence?proves=query&{one_name}")).await;
    assert_eq!(rejected.status, 400, "{}", rejected.text());
    assert!(rejected.text().contains(advice), "{}", rejected.text());

    let page = server.get(&format!("/v1/query?{one_name}")).await;
    assert!(page.status == 200 && page.text().contains(advice), "{}", page.text());

    let both_names = format!("{one_name}+OR+customer%3D17");
    assert_eq!(signed(&server, &both_names, &policy(&ledger.node)).await.tally.results, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_of_another_program_are_not_taken_for_a_connector() {
    let (ledger, server) = shop(&json!({"tables": ["orders"]})).await;
    let question = "prefix=shop/public.orders/&filter=buyer%3D17";
    assert_eq!(signed(&server, question, &policy(&ledger.node)).await.tally.results, 1);
}
