//! Adds principals and issuers of JWTs to a ledger.

use scribe_client::Token;
use scribe_client::wire::{AccessChange, AccessRequest, AccessToken, Principal};
use scribe_node::node::{AccessError, Node};
use scribe_rig::jwt::Signer;
use serde_json::{Value, json};

pub fn named(name: &str) -> Principal {
    Principal { name: name.to_owned(), ..Principal::default() }
}

pub fn below_orders(name: &str) -> Principal {
    let names = vec!["orders/".to_owned()];
    Principal { read: names.clone(), write: names, ..named(name) }
}

/// Changes the rules; the index of each change.
pub async fn change(node: &Node, changes: Vec<AccessChange>) -> Vec<u64> {
    let if_epoch = node.base().access().await.unwrap().epoch().get();
    let request = AccessRequest { if_epoch, changes, keep_open: false };
    node.change_access(request, 0).await.unwrap().indexes
}

/// Admits a principal with one token; its id and the token.
pub async fn admit(node: &Node, seed: u8, principal: Principal) -> (u64, Token) {
    let token = Token::from_random(&[seed; 64]).unwrap();
    let known = AccessToken { sha256: token.hash().into(), expires_ms: None };
    let principal = Principal { tokens: vec![known], ..principal };
    let id = change(node, vec![AccessChange::Add(principal)]).await[0];
    (id, token)
}

pub const APP: &str = "https://app.example";

pub const AUDIENCE: &str = "example.com/audit";

/// `base` with more members. A member that is `null` is left out.
pub fn with(mut base: Value, more: &Value) -> Value {
    let members = base.as_object_mut().unwrap();
    members.extend(more.as_object().unwrap().clone());
    members.retain(|_, value| !value.is_null());
    base
}

/// The change that makes the issuer `app`, with the key of `Signer::new(1)`.
pub fn app(more: &Value) -> Value {
    let keys = [Signer::new(1).jwk()];
    let issuer = json!({ "name": "app", "url": APP, "audience": AUDIENCE, "life_max_ms": 900_000, "keys": keys });
    json!({ "issuer": with(issuer, more) })
}

/// Adds principals and makes changes of issuers and identities, in one transaction. Returns the last index.
pub async fn try_apply(node: &Node, principals: Value, changes: Value) -> Result<u64, AccessError> {
    let added = Vec::from_iter(
        principals.as_array().unwrap().iter().map(|principal| json!({ "add": principal })),
    );
    let if_epoch = node.base().access().await.unwrap().epoch().get();
    let request = json!({ "if_epoch": if_epoch, "changes": added, "sign_in": changes });
    let changed = node
        .components()
        .access
        .change_sign_in(serde_json::from_value(request).unwrap(), 0)
        .await?;
    Ok(*changed.indexes.last().unwrap())
}
