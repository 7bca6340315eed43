//! The rules in force: all access entries up to a tree size, folded in order.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use scribe_proof::hash::Hash;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_protocol::wire::{
    ACCESS_VERSION, Access, AccessChange, AccessRecord, KnownPrincipal, Principal, Public,
};

use super::identities::Identities;
pub use super::not_allowed::NotAllowed;
use super::reach::check_name;
use crate::ledger::system::NodeId;
use crate::limits;

/// A token that counted when the request came.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Credential {
    /// Id of the principal.
    pub principal: u64,
    /// Hash of the token, or of the identity that a JWT has matched.
    pub token: Hash,
}

/// In whose name something is written.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Writer {
    /// A client without a token.
    #[default]
    Anyone,
    /// The ledger itself.
    Ledger,
    /// The operator of this node.
    Operator(NodeId),
    /// A principal, by one of its tokens.
    Principal(Credential),
}

impl Writer {
    /// The author in the leaf: `p` and the principal's id, `n` and the node's id, or nothing.
    pub fn author(&self) -> Bytes {
        match self {
            Self::Anyone | Self::Ledger => Bytes::new(),
            Self::Operator(node) => format!("n{node}").into(),
            Self::Principal(credential) => format!("p{}", credential.principal).into(),
        }
    }
}

/// Who may do what.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rules {
    pub(super) epoch: TreeSize,
    requires_authentication: bool,
    pub(super) public: Public,
    principals: BTreeMap<u64, Arc<Principal>>,
    /// By hash: the principal's id, and when the token ends.
    tokens: HashMap<Hash, (u64, Option<u64>)>,
    pub(super) identities: Identities,
}

impl Rules {
    /// Tree size after the newest access entry or sign-in entry; empty before the first.
    pub fn epoch(&self) -> TreeSize {
        self.epoch
    }

    /// Whether requests need a token.
    pub fn requires_authentication(&self) -> bool {
        self.requires_authentication
    }

    /// What requests without a token may read: everything from a ledger without authentication.
    pub fn public(&self) -> Public {
        if self.requires_authentication { self.public } else { Public::Names }
    }

    /// The principals by id.
    pub fn principals(&self) -> &BTreeMap<u64, Arc<Principal>> {
        &self.principals
    }

    /// Adds the access entry at `index`. An entry of a later version denies access to everybody: what it takes away
    /// is unknown.
    pub fn fold(&mut self, index: LeafIndex, body: &[u8]) {
        self.epoch = index.tree_size();
        let Some(record) = parse(body) else {
            *self = Rules { epoch: self.epoch, requires_authentication: true, ..Rules::default() };
            return;
        };
        match record.change {
            AccessChange::Add(principal) => self.put(index.get(), principal),
            AccessChange::Set { id, principal } => self.put(id, principal),
            AccessChange::Remove { id } => self.take(id),
            AccessChange::Ledger { closed, public } => {
                (self.requires_authentication, self.public) = (closed, public)
            }
        }
    }

    fn put(&mut self, id: u64, principal: Principal) {
        self.tokens.retain(|_, (principal, _)| *principal != id);
        for token in &principal.tokens {
            self.tokens.insert(token.sha256.into(), (id, token.expires_ms));
        }
        self.principals.insert(id, Arc::new(principal));
    }

    fn take(&mut self, id: u64) {
        self.principals.remove(&id);
        self.identities.set(id, Vec::new());
        self.tokens.retain(|_, (principal, _)| *principal != id);
    }

    /// Checks a change before it becomes an entry.
    ///
    /// # Errors
    /// The rule that it breaks.
    pub fn check(&self, change: &AccessChange) -> Result<(), String> {
        let known = |id: &u64| match self.principals.contains_key(id) {
            true => Ok(()),
            false => Err(format!("there is no principal p{id}")),
        };
        match change {
            AccessChange::Add(principal) => {
                if self.principals.len() >= limits::PRINCIPALS_MAX {
                    return Err(format!(
                        "there are {} principals, which is the most",
                        limits::PRINCIPALS_MAX
                    ));
                }
                self.check_principal(None, principal)
            }
            AccessChange::Set { id, principal } => {
                known(id)?;
                self.check_principal(Some(*id), principal)
            }
            AccessChange::Remove { id } => known(id),
            AccessChange::Ledger { .. } => Ok(()),
        }
    }

    fn check_principal(&self, id: Option<u64>, principal: &Principal) -> Result<(), String> {
        let name = &principal.name;
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
        if name.is_empty()
            || name.len() > limits::PRINCIPAL_NAME_LENGTH_MAX
            || !name.bytes().all(allowed)
        {
            return Err(format!(
                "a principal's name has 1 to {} letters, digits and - _ ., found `{}`",
                limits::PRINCIPAL_NAME_LENGTH_MAX,
                name.escape_debug()
            ));
        }
        let mut others = self.principals.iter().filter(|(other, _)| Some(**other) != id);
        if let Some((other, _)) = others.find(|(_, other)| other.name == *name) {
            return Err(format!(
                "p{other} is called `{name}` already; `scribe access token {name}` prints another token for it, `scribe \
                 access change {name}` changes its permissions"
            ));
        }
        for names in [&principal.read, &principal.write] {
            if names.len() > limits::PERMISSION_NAMES_MAX {
                return Err(format!(
                    "a right has {} names, allowed are {}",
                    names.len(),
                    limits::PERMISSION_NAMES_MAX
                ));
            }
            names.iter().try_for_each(|name| check_name(name))?;
        }
        if principal.tokens.len() > limits::PRINCIPAL_TOKENS_MAX {
            return Err(format!(
                "`{name}` would have {} tokens, allowed are {}; `scribe access revoke {name}/TOKEN` ends one",
                principal.tokens.len(),
                limits::PRINCIPAL_TOKENS_MAX
            ));
        }
        for (place, token) in principal.tokens.iter().enumerate() {
            let used = self.tokens.get(&token.sha256.into());
            let twice = principal.tokens[..place].iter().any(|other| other.sha256 == token.sha256);
            if twice || used.is_some_and(|(other, _)| Some(*other) != id) {
                return Err("each token belongs to one principal, once".to_owned());
            }
        }
        Ok(())
    }

    /// The principal that a token stands for.
    ///
    /// # Errors
    /// The token is not known, or has ended.
    pub fn identify(&self, token: &Hash, now_ms: u64) -> Result<Credential, NotAllowed> {
        let hint = "`scribe access token NAME` makes another one on a member's machine";
        let Some((id, expires_ms)) = self.tokens.get(token) else {
            if let Some(principal) = self.identities.writer(token) {
                return Ok(Credential { principal, token: *token });
            }
            return Err(NotAllowed::unknown("the token is not known, or was revoked", hint));
        };
        if expires_ms.is_some_and(|expires_ms| expires_ms <= now_ms) {
            let name = self.principals.get(id).map_or("", |principal| &principal.name);
            return Err(NotAllowed::unknown(&format!("the token of `{name}` has expired"), hint));
        }
        Ok(Credential { principal: *id, token: *token })
    }

    /// What a credential's principal may do now.
    ///
    /// # Errors
    /// The token does not count any more.
    pub fn principal(
        &self,
        credential: &Credential,
        now_ms: u64,
    ) -> Result<&Arc<Principal>, NotAllowed> {
        let found = self.identify(&credential.token, now_ms)?;
        let principal = self.principals.get(&found.principal);
        // The token may belong to another principal by now.
        principal.filter(|_| found.principal == credential.principal).ok_or_else(|| {
            NotAllowed::unknown("the token's principal was removed", "send the request again")
        })
    }

    /// The rules as clients see them.
    pub fn to_wire(&self) -> Access {
        let principals = self.principals.iter();
        Access {
            epoch: self.epoch.get(),
            closed: self.requires_authentication,
            public: self.public,
            principals: principals
                .map(|(id, principal)| KnownPrincipal { id: *id, principal: (**principal).clone() })
                .collect(),
            server: String::new(),
            archived: None,
        }
    }
}

/// Writes the body of an access entry.
///
/// # Errors
/// It is longer than `limits::ACCESS_RECORD_LENGTH_MAX`.
pub fn encode(record: &AccessRecord) -> Result<Bytes, String> {
    let body = serde_json::to_vec(record).unwrap_or_default();
    if body.len() > limits::ACCESS_RECORD_LENGTH_MAX {
        return Err(format!(
            "the principal's permissions and tokens are too large: {} bytes, limit {}",
            body.len(),
            limits::ACCESS_RECORD_LENGTH_MAX
        ));
    }
    Ok(body.into())
}

/// Reads the body of an access entry; `None` if a later version wrote it.
pub fn parse(body: &[u8]) -> Option<AccessRecord> {
    let record: AccessRecord = serde_json::from_slice(body).ok()?;
    (record.version == ACCESS_VERSION).then_some(record)
}

#[cfg(test)]
mod tests {
    use super::*;
    use scribe_protocol::wire::{AccessToken, HexHash};

    fn principal(name: &str, token: u8) -> Principal {
        Principal {
            name: name.to_owned(),
            write: vec!["orders/".to_owned()],
            tokens: vec![AccessToken { sha256: HexHash([token; 32]), expires_ms: Some(1_000) }],
            ..Principal::default()
        }
    }

    fn fold(rules: &mut Rules, index: u64, change: AccessChange) {
        rules.check(&change).unwrap();
        let record = AccessRecord { version: ACCESS_VERSION, node: 1, uid: 0, change };
        rules.fold(LeafIndex::new(index), &encode(&record).unwrap());
    }

    #[test]
    fn newest_state_counts_and_removal_is_for_good() {
        let mut rules = Rules::default();
        fold(&mut rules, 4, AccessChange::Add(principal("shop", 1)));
        let credential = rules.identify(&Hash([1; 32]), 999).unwrap();
        assert_eq!(credential.principal, 4);
        assert!(rules.identify(&Hash([1; 32]), 1_000).unwrap_err().rule.contains("expired"));
        fold(&mut rules, 7, AccessChange::Set { id: 4, principal: principal("shop", 2) });
        assert!(rules.principal(&credential, 0).unwrap_err().unknown_client, "an old token");
        assert_eq!(rules.identify(&Hash([2; 32]), 0).unwrap().principal, 4);
        fold(&mut rules, 8, AccessChange::Remove { id: 4 });
        assert!(rules.identify(&Hash([2; 32]), 0).is_err());
        assert_eq!(rules.epoch(), TreeSize::new(9));
        assert!(rules.check(&AccessChange::Remove { id: 4 }).is_err());
    }

    #[test]
    fn token_that_moves_to_another_principal_does_not_speak_for_the_first() {
        let mut rules = Rules::default();
        fold(&mut rules, 4, AccessChange::Add(principal("shop", 1)));
        let credential = rules.identify(&Hash([1; 32]), 0).unwrap();
        fold(&mut rules, 7, AccessChange::Remove { id: 4 });
        fold(&mut rules, 8, AccessChange::Add(principal("other", 1)));
        assert!(rules.principal(&credential, 0).unwrap_err().unknown_client);
    }

    #[test]
    fn names_and_tokens_are_unique() {
        let mut rules = Rules::default();
        fold(&mut rules, 4, AccessChange::Add(principal("shop", 1)));
        let refused = |other| rules.check(&AccessChange::Add(other)).unwrap_err();
        assert!(refused(principal("shop", 2)).contains("p4 is called `shop` already"));
        assert!(refused(principal("other", 1)).contains("one principal"));
        assert!(refused(principal("", 3)).contains("1 to 64"));
        assert!(refused(principal("a/b", 3)).contains("found `a/b`"));
        let empty = Principal { read: vec![String::new()], ..principal("other", 3) };
        assert!(refused(empty).contains("empty"));
        rules.check(&AccessChange::Set { id: 4, principal: principal("shop", 1) }).unwrap();
    }

    #[test]
    fn entry_of_a_later_version_takes_all_permissions() {
        let mut rules = Rules::default();
        fold(&mut rules, 4, AccessChange::Add(principal("shop", 1)));
        rules.fold(LeafIndex::new(5), br#"{"version":2,"node":1,"uid":0,"change":"?"}"#);
        assert!(rules.requires_authentication() && rules.principals().is_empty());
        assert!(rules.identify(&Hash([1; 32]), 0).is_err());
    }
}
