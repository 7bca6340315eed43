//! The issuers and identities in force: a part of the [rules](super::rules::Rules).
//!
//! A leader never sees a JWT. The node that verifies one names it by a *credential hash*: of the principal, the identity and the
//! issuer, and of the signing key if the ledger has the issuer's keys. When an entry removes or changes any of these, the hash is
//! unknown from that entry on. So the leader refuses a write in flight, as it does for a revoked token.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use scribe_proof::hash::{Hash, sha256};
use scribe_protocol::wire::{Identity, Issuer};

use super::jwk::Jwk;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Identities {
    /// By name.
    pub(super) issuers: BTreeMap<String, Arc<Issuer>>,
    /// By the principal's id. No list is empty.
    pub(super) of_principals: BTreeMap<u64, Arc<[Identity]>>,
    /// By credential hash: the principal's id, and whether the identity may write.
    credentials: HashMap<Hash, (u64, bool)>,
}

/// `key` is one of the issuer's own `keys`, or `None` if the nodes fetch them.
pub(super) fn credential_hash(
    principal: u64,
    identity: &Identity,
    issuer: &Issuer,
    key: Option<&Jwk>,
) -> Hash {
    // Members of two versions must agree, so this names each field.
    let parts = (principal, &identity.claims, &identity.narrow, &issuer.url, &issuer.audience, key);
    sha256(&[b"scribe/i1\n", &serde_json::to_vec(&parts).unwrap_or_default()[..]].concat())
}

impl Identities {
    /// Whether the hash is of an identity in force.
    pub(super) fn has(&self, hash: &Hash) -> bool {
        self.credentials.contains_key(hash)
    }

    /// The principal as which the hash may write. An identity that only reads has none.
    pub(super) fn writer(&self, hash: &Hash) -> Option<u64> {
        self.credentials
            .get(hash)
            .and_then(|(principal, may_write)| may_write.then_some(*principal))
    }

    /// Adds or replaces an issuer, or with `None` removes it.
    pub(super) fn set_issuer(&mut self, name: String, issuer: Option<Issuer>) {
        match issuer {
            Some(issuer) => self.issuers.insert(name, Arc::new(issuer)),
            None => self.issuers.remove(&name),
        };
        self.credentials.clear();
        for principal in Vec::from_iter(self.of_principals.keys().copied()) {
            self.add_credentials(principal);
        }
    }

    pub(super) fn set(&mut self, principal: u64, identities: Vec<Identity>) {
        if self.of_principals.remove(&principal).is_some() {
            self.credentials.retain(|_, (owner, _)| *owner != principal);
        }
        if !identities.is_empty() {
            self.of_principals.insert(principal, identities.into());
            self.add_credentials(principal);
        }
    }

    fn add_credentials(&mut self, principal: u64) {
        for identity in self.of_principals.get(&principal).into_iter().flat_map(|all| all.iter()) {
            let Some(issuer) = self.issuers.get(&identity.issuer) else { continue };
            for key in issuer.keys.iter().map(Some).chain(issuer.keys.is_empty().then_some(None)) {
                let hash = credential_hash(principal, identity, issuer, key);
                self.credentials.insert(hash, (principal, identity.may_write()));
            }
        }
    }
}
