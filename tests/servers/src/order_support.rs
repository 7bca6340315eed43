//! Orders an erasure through the HTTP API.

use serde_json::Value;

use crate::support::TestServer;

pub const ERASURES: &str = "/v1/erasures";

/// Writes an erasure entry as the operator of a ledger without authentication; its index.
pub async fn order(server: &TestServer, body: Value) -> u64 {
    let reply = server.post(ERASURES, &body).await;
    assert_eq!(reply.status, 201, "{body}: {}", reply.text());
    reply.json()["entries"][0].as_u64().unwrap()
}
