//! What an older copy of a ledger must revoke, so that it admits no request that the ledger has come to refuse.
//!
//! Later grants are not repeated: the reason for going back may be that the later entries cannot be trusted.

use scribe_protocol::permissions::covers_key;
use scribe_protocol::wire::{
    ACCESS_VERSION, AccessChange, AccessRecord, Identity, Principal, SignInChange,
};

use super::rules::{Rules, encode};

/// Changes that only take permissions away.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Revocations {
    /// Of identities. They come first, because an identity with `narrow` is only accepted with its principal's prefix.
    pub sign_in: Vec<SignInChange>,
    /// Of the ledger and its principals.
    pub changes: Vec<AccessChange>,
}

impl Revocations {
    /// The changes after which `older` allows only what both `older` and `newer` allow.
    pub fn between(older: &Rules, newer: &Rules) -> Self {
        let mut all = Self::default();
        let public = older.public().min(newer.public());
        let closed = older.requires_authentication() || newer.requires_authentication();
        if (closed, public) != (older.requires_authentication(), older.public()) {
            all.changes.push(AccessChange::Ledger { closed, public });
        }
        for (&id, old) in older.principals() {
            let kept = newer.principals().get(&id).map(|new| intersection(old, new));
            let change = kept.map(|principal| AccessChange::Set { id, principal });
            match change.filter(|change| can_be_appended(older, change)) {
                None => all.changes.push(AccessChange::Remove { id }),
                Some(change) => {
                    all.sign_in.extend(identities_left(older, newer, id, &old.name));
                    if !matches!(&change, AccessChange::Set { principal, .. } if *principal == **old)
                    {
                        all.changes.push(change);
                    }
                }
            }
        }
        all
    }

    /// The number of entries that they take.
    pub fn count(&self) -> usize {
        self.sign_in.len() + self.changes.len()
    }
}

/// The names of two definitions together may exceed the limits of one.
fn can_be_appended(rules: &Rules, change: &AccessChange) -> bool {
    let (node, uid) = (u64::MAX, u32::MAX);
    let record = AccessRecord { version: ACCESS_VERSION, node, uid, change: change.clone() };
    rules.check(change).is_ok() && encode(&record).is_ok()
}

fn intersection(old: &Principal, new: &Principal) -> Principal {
    if old == new {
        return old.clone();
    }
    let tokens = new.tokens.iter().filter_map(|token| {
        let mut kept = old.tokens.iter().find(|it| it.sha256 == token.sha256)?.clone();
        kept.expires_ms = lower_limit(kept.expires_ms, token.expires_ms);
        Some(kept)
    });
    Principal {
        name: old.name.clone(),
        read: shared_names((old.read_all, &old.read), (new.read_all, &new.read)),
        write: shared_names((old.write_all, &old.write), (new.write_all, &new.write)),
        read_all: old.read_all && new.read_all,
        write_all: old.write_all && new.write_all,
        audit: old.audit && new.audit,
        status: old.status && new.status,
        requests_per_second: lower_limit(old.requests_per_second, new.requests_per_second),
        write_bytes_per_day: lower_limit(old.write_bytes_per_day, new.write_bytes_per_day),
        tokens: tokens.collect(),
    }
}

/// `None` is no limit.
fn lower_limit<T: Ord>(old: Option<T>, new: Option<T>) -> Option<T> {
    old.into_iter().chain(new).min()
}

/// Whether a permission is for all keys, and its names.
type Permission<'a> = (bool, &'a [String]);

fn shared_names(old: Permission<'_>, new: Permission<'_>) -> Vec<String> {
    let covers = |(all, names): Permission<'_>, name: &String| {
        all || names.iter().any(|wider| covers_key(wider, name.as_bytes()))
    };
    let kept = old.1.iter().filter(|name| covers(new, name));
    let is_narrower = |name: &&String| {
        covers(old, name) && !kept.clone().any(|kept| covers_key(kept, name.as_bytes()))
    };
    let narrowed = new.1.iter().filter(is_narrower).filter(|_| !(old.0 && new.0));
    kept.clone().chain(narrowed).cloned().collect()
}

/// An identity stays only if neither it nor its issuer has changed.
fn identities_left(older: &Rules, newer: &Rules, id: u64, name: &str) -> Option<SignInChange> {
    let (older, newer) = (&older.identities, &newer.identities);
    let old = older.of_principals.get(&id)?;
    let new = newer.of_principals.get(&id).map_or(&[][..], |all| all);
    let stays = |identity: &&Identity| {
        new.contains(identity)
            && older.issuers.get(&identity.issuer) == newer.issuers.get(&identity.issuer)
    };
    // The first match counts, so without an identity that narrows, a wider one after it would match instead.
    let identities: Vec<_> = if old.iter().chain(new).any(|it| it.narrow.is_some()) {
        let same = old.iter().zip(new).map_while(|(old, new)| (old == new).then_some(old));
        same.take_while(stays).cloned().collect()
    } else {
        old.iter().filter(stays).cloned().collect()
    };
    (identities.len() < old.len())
        .then(|| SignInChange::Identities { principal: name.to_owned(), identities })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use scribe_proof::index::LeafIndex;
    use scribe_protocol::permissions::may_read;
    use scribe_protocol::wire::Public;
    use serde_json::{Value, json};

    use super::super::changes::{fold_entry, subtype_of};
    use super::*;

    fn after(rules: &Rules, changes: &[Value]) -> Rules {
        let mut rules = rules.clone();
        for change in changes {
            let is_sign_in = change.get("issuer").or(change.get("identities")).is_some();
            let member = if is_sign_in { "sign_in" } else { "change" };
            let body = json!({"version": 1, "node": 1, "uid": 0, member: change}).to_string();
            let index = LeafIndex::new(rules.epoch().get());
            fold_entry(&mut rules, index, subtype_of(body.as_bytes()), body.as_bytes());
        }
        rules
    }

    fn permission() -> impl Strategy<Value = Value> {
        let names = ["a", "a/", "a/b", "a/b/", "a/b/c", "c/"].to_vec();
        (any::<bool>(), prop::sample::subsequence(names, 0..4))
            .prop_map(|(all, read)| json!({"name": "shop", "read_all": all, "read": read}))
    }

    proptest! {
        #[test]
        fn a_key_stays_readable_only_if_both_definitions_allow_it(old in permission(), new in permission()) {
            let older = after(&Rules::default(), &[json!({"add": old})]);
            let newer = after(&older, &[json!({"set": {"id": 0, "principal": new}})]);
            let changes = Revocations::between(&older, &newer).changes;
            let left = after(&older, &changes.iter().map(|it| json!(it)).collect::<Vec<_>>());
            for key in ["a", "a/x", "a/b", "a/b/x", "a/b/c", "c/x", "d"] {
                let reads = |rules: &Rules| may_read(&rules.principals()[&0], key.as_bytes());
                prop_assert_eq!(reads(&left), reads(&older) && reads(&newer), "{}", key);
            }
            prop_assert_eq!(Revocations::between(&left, &newer).count(), 0);
        }
    }

    #[test]
    fn the_ledger_is_closed_again_but_never_opened() {
        let open = Rules::default();
        let closed = after(&open, &[json!({"ledger": {"closed": true, "public": "proofs"}})]);
        let closing = AccessChange::Ledger { closed: true, public: Public::Proofs };
        assert_eq!(Revocations::between(&open, &closed).changes, [closing]);
        assert_eq!(Revocations::between(&closed, &open).count(), 0);
    }

    #[test]
    fn an_identity_ends_with_a_change_of_itself_or_its_issuer() {
        let issuer = |url| json!({"issuer": {"name": "company", "url": url, "audience": "ledger"}});
        let identity = |sub| json!({"issuer": "company", "claims": {"/sub": sub}, "narrow": null});
        let staff = |all: Value| json!({"identities": {"principal": "staff", "identities": all}});
        let both = staff(json!([identity("ann"), identity("bob")]));
        let admitted = [json!({"add": {"name": "staff"}}), issuer("https://a.example"), both];
        let older = after(&Rules::default(), &admitted);
        let left = |change| json!(Revocations::between(&older, &after(&older, &[change])).sign_in);
        let replaced = staff(json!([identity("bob"), identity("eve")]));
        assert_eq!(left(replaced), json!([staff(json!([identity("bob")]))]));
        assert_eq!(left(issuer("https://b.example")), json!([staff(json!([]))]));
        assert_eq!(left(issuer("https://a.example")), json!([]));

        let narrow = |claim| json!({"issuer": "company", "claims": {}, "narrow": claim});
        let list = |claim| staff(json!([identity("ann"), narrow(claim), identity("bob")]));
        let older = after(&older, &[list("/tenant")]);
        let left = Revocations::between(&older, &after(&older, &[list("/team")])).sign_in;
        assert_eq!(json!(left), json!([staff(json!([identity("ann")]))]));
    }
}
