//! On a ledger with authentication, an operator admits workloads by their JWTs, and ends each identity a moment later.
//!
//! The clients write as these identities, also after their end. The outsiders ask with their JWTs.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use scribe_rig::jwt::Signer;
use scribe_store::access::jwt::Jwt;
use scribe_store::access::sign_in::sign_in;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::chance::Chance;
use crate::clients::Clients;
use crate::http;
use crate::machine::Machine;
use crate::outsiders::{Outsider, Outsiders};
use crate::searches::PREFIX;

const AUDIENCE: &str = "ledger";
const REMOVAL_ATTEMPTS: u64 = 8;

/// Of the principal, and of its issuer.
fn name_of(workload: u64) -> String {
    format!("workload-{workload}")
}

fn issuer(workload: u64, key_seed: u8) -> Value {
    let name = name_of(workload);
    json!({ "issuer": { "name": name, "url": name, "audience": AUDIENCE, "keys": [Signer::new(key_seed).jwk()] } })
}

pub fn token(workload: u64, expires_ms: u64) -> String {
    let claims = json!({ "iss": name_of(workload), "aud": AUDIENCE, "sub": "job", "exp": expires_ms / 1_000 });
    Signer::new(1).sign(&claims)
}

/// Returns the index of the transaction's first entry, if the change is known to be made.
async fn change(machine: &Machine, changes: Value, sign_in: Value) -> Option<u64> {
    let if_epoch = machine.node()?.access_in_memory()?.epoch().get();
    let request = json!({ "if_epoch": if_epoch, "changes": changes, "sign_in": sign_in });
    http::operate(machine, "POST /v1/access/issuers", &[], &request).await.json["indexes"][0]
        .as_u64()
}

pub async fn govern(clients: Arc<Clients>, outsiders: Arc<Outsiders>) {
    let mut chance = Chance::new(clients.options.seed, "sign-in");
    // A new name each time: an earlier attempt may have been written.
    for workload in (0..).take_while(|_| !clients.stopping.load(Relaxed)) {
        sleep(chance.ms(100..=1_000)).await;
        if !outsiders.requires_authentication() {
            continue;
        }
        let machine: &Arc<Machine> = chance.pick(&clients.machines);
        let name = name_of(workload);
        let write = Vec::from_iter(
            (0..clients.options.keys.min(16)).map(|number| format!("{PREFIX}{number}")),
        );
        let principal = json!([{ "add": { "name": name, "read_all": true, "write": write } }]);
        let identities =
            |all: Value| json!({ "identities": { "principal": name, "identities": all } });
        let identity = identities(json!([{ "issuer": name, "claims": { "/sub": "job" } }]));
        let Some(index) = change(machine, principal, json!([issuer(workload, 1), identity])).await
        else {
            continue;
        };
        outsiders.lock_out(Outsider::ExpiredJwt(workload), index);
        use_while_valid(&clients, &outsiders, machine, workload).await;

        sleep(chance.ms(200..=3_000)).await;
        let removal = match chance.below(3) {
            0 => json!([identities(json!([]))]),
            1 => json!([identities(json!([])), { "remove_issuer": { "name": name } }]),
            _ => json!([issuer(workload, 2)]),
        };
        for _ in 0..REMOVAL_ATTEMPTS {
            let machine: &Arc<Machine> = chance.pick(&clients.machines);
            if let Some(index) = change(machine, json!([]), removal.clone()).await {
                outsiders.lock_out(Outsider::RemovedJwt(workload), index);
                break;
            }
            sleep(chance.ms(100..=1_000)).await;
        }
    }
}

/// Shows that the token works, and lets the clients write with the credential that a node would forward.
async fn use_while_valid(
    clients: &Clients,
    outsiders: &Outsiders,
    machine: &Machine,
    workload: u64,
) -> Option<()> {
    let (rules, now_ms) = machine
        .node()
        .and_then(|node| Some((node.access_in_memory()?, node.base().later_time_ms())))?;
    let text = token(workload, now_ms + 3_600_000);
    let signed_in =
        sign_in(&rules, &Jwt::parse(text.as_bytes()).ok()?, None, now_ms, |_| Arc::default())
            .ok()?;
    clients.credentials.lock().push(signed_in.credential);
    (http::status_with_token(machine, "GET /v1/entries/0", &text).await == 200)
        .then(|| outsiders.count("reads_with_jwt"))
}
