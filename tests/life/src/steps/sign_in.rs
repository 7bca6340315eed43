//! An identity is admitted, reads with its JWT, and is removed.

use std::time::{SystemTime, UNIX_EPOCH};

use scribe_oracle::Rule;
use scribe_rig::jwt::Signer;
use serde_json::{Value, json};

use crate::http::Message;
use crate::life::{Done, Life};

const RECORDS: &str = "reads";

/// Sends a change as the operator until the rules show it.
fn change(
    life: &mut Life<'_>,
    n: usize,
    changes: &Value,
    sign_in: &Value,
    is_made: impl Fn(&Value) -> bool,
) -> Done {
    life.until("a change of identities is made", |life| {
        let rules = match life.nodes[n].get("/v1/access/issuers").json() {
            Ok(rules) if !is_made(&rules) => rules,
            other => return Ok(other.map(drop)),
        };
        let body = json!({ "if_epoch": rules["epoch"], "changes": changes, "sign_in": sign_in });
        let request =
            Message::new("POST /v1/access/issuers").with("content-type", "application/json");
        Ok(life.nodes[n].ask(&request.with_body(body.to_string())).json().map(drop))
    })
}

/// From then on, each step checks that no node serves this JWT.
pub fn admit_and_remove(life: &mut Life<'_>) -> Done {
    let n = life.any_running();
    let (name, signer) = (format!("staff{}", life.fresh()), Signer::new(1));
    let issuer = json!({ "name": "company", "url": "company", "audience": "ledger", "keys": [signer.jwk()], "record_reads": RECORDS });
    let identities = |all: Value| json!({ "identities": { "principal": name, "identities": all } });
    let admitting = json!([{ "issuer": issuer }, identities(json!([{ "issuer": "company", "claims": { "/sub": name } }]))]);
    let principal = json!([{ "add": { "name": name, "read_all": true } }]);
    change(life, n, &principal, &admitting, |rules| !rules["identities"][&name].is_null())?;

    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let token = signer
        .sign(&json!({ "iss": "company", "aud": "ledger", "sub": name, "exp": now + 80_000 }));
    // The rules must come back from the disk.
    life.restart(n)?;
    let request =
        Message::new("GET /v1/keys?limit=1").with("authorization", format!("Bearer {token}"));
    life.until("a valid JWT reads", |life| {
        Ok(request.send(life.nodes[n].http, life.setup.patience).json())
    })?;
    let record = life.until("the record is read", |life| {
        Ok(life.nodes[n].get(&format!("/v1/keys/{RECORDS}")).json())
    })?;
    if record["sub"] != name {
        return Err(Rule::Closed.breach("a read has no record", record.to_string()).into());
    }
    // `restore-at` may cut here.
    life.put(n, 10, "appended")?;
    change(life, n, &json!([]), &json!([identities(json!([]))]), |rules| {
        rules["identities"][&name].is_null()
    })?;
    let size = life.observe_current(n)?;
    life.revoked.push((size, token));
    Ok(())
}
