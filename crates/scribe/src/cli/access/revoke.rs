//! `scribe access revoke`: ends a principal, or one of its tokens.

use scribe_client::wire::{
    Access, AccessChange, AccessLog, AccessToken, KnownPrincipal, Principal,
};
use scribe_client::{Client, Token};

use super::change::{Changes, Effect, archived, change_with_sign_in};
use super::{find, in_force, short};
use crate::cli::output::{Failure, say};

/// What the command's argument names.
enum Target<'a> {
    Principal { name: &'a str },
    TokenId { name: &'a str, id: &'a str },
    Token(Token),
}

pub(super) async fn run(client: &Client, argument: &str) -> Result<Effect, Failure> {
    let target = Target::parse(argument)?;
    let (access, changed) = change_with_sign_in(client, true, async |access: &Access| {
        let principals = match target.revocation(access) {
            Ok(change) => vec![change],
            // A rerun must succeed, but a mistyped name must not.
            Err(_) if target.was_revoked(access, &client.access_log().await?) => Vec::new(),
            Err(unknown) => return Err(unknown),
        };
        Ok(Changes { principals, sign_in: Vec::new() })
    })
    .await?;
    if changed.indexes.is_empty() {
        say("it is already revoked");
    } else {
        if let (Target::Token(_), Some((known, token))) = (&target, target.find_token(&access)) {
            say(format_args!("that token is {}/{}", known.principal.name, short(token)));
        }
        say(in_force(&changed));
    }
    if !changed.unsure.is_empty() {
        say("until then a node that is cut off still answers reads with ?consistency=stale");
    }
    Ok(Effect::Restriction { what: "the revocation", archived: archived(client, &changed).await? })
}

impl<'a> Target<'a> {
    fn parse(argument: &'a str) -> Result<Self, Failure> {
        if let Ok(token) = argument.parse() {
            return Ok(Self::Token(token));
        }
        if argument.starts_with("eyJ") && Token::find_in(argument).is_ok() {
            return Err(Failure::user("a single JWT cannot be revoked: it is valid until it expires")
                .hint("`scribe access apply` without its identity, or without the key that signed it, ends it at once"));
        }
        Ok(match argument.split_once('/') {
            Some((name, id)) => Self::TokenId { name, id },
            None => Self::Principal { name: argument },
        })
    }

    fn is_token(&self, owner: &Principal, stored: &AccessToken) -> bool {
        match self {
            Self::Principal { .. } => false,
            Self::TokenId { name, id } => owner.name == *name && short(stored) == *id,
            Self::Token(token) => stored.sha256 == token.hash().into(),
        }
    }

    fn find_token<'b>(&self, access: &'b Access) -> Option<(&'b KnownPrincipal, &'b AccessToken)> {
        tokens_of(access).find(|(known, stored)| self.is_token(&known.principal, stored))
    }

    /// The change that ends it. Fails if the current rules do not have it.
    fn revocation(&self, access: &Access) -> Result<AccessChange, Failure> {
        match (self, self.find_token(access)) {
            (Self::Principal { name }, _) => Ok(AccessChange::Remove { id: find(access, name)?.0 }),
            (_, Some((known, _))) => {
                let mut principal = known.principal.clone();
                principal.tokens.retain(|stored| !self.is_token(&known.principal, stored));
                Ok(AccessChange::Set { id: known.id, principal })
            }
            (Self::TokenId { name, id }, None) => {
                find(access, name)?;
                Err(Failure::user(format!("`{name}` has no token `{id}`"))
                    .hint("`scribe access list` shows the tokens"))
            }
            (Self::Token(_), None) => Err(Failure::user("no principal has this token")
                .hint("this ledger never had it: is --key-dir that of another ledger?")),
        }
    }

    /// Whether the ledger once had it, and does not have it now under any name.
    fn was_revoked(&self, access: &Access, log: &AccessLog) -> bool {
        let past = log.changes.iter().filter_map(|entry| match &entry.record.as_ref()?.change {
            AccessChange::Add(principal) => Some((entry.index, principal)),
            AccessChange::Set { id, principal } => Some((*id, principal)),
            AccessChange::Remove { .. } | AccessChange::Ledger { .. } => None,
        });
        // For each past appearance: whether it has ended.
        let mut ended = Vec::new();
        for (id, principal) in past {
            if matches!(self, Self::Principal { name } if principal.name == *name) {
                ended.push(access.principals.iter().all(|known| known.id != id));
            }
            for stored in principal.tokens.iter().filter(|stored| self.is_token(principal, stored))
            {
                ended.push(tokens_of(access).all(|(_, current)| current.sha256 != stored.sha256));
            }
        }
        !ended.is_empty() && !ended.contains(&false)
    }
}

fn tokens_of(access: &Access) -> impl Iterator<Item = (&KnownPrincipal, &AccessToken)> {
    let all = access.principals.iter();
    all.flat_map(|known| known.principal.tokens.iter().map(move |stored| (known, stored)))
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn only_what_has_existed_and_works_nowhere_counts_as_revoked() {
        let token = |digit: &str| json!({ "sha256": digit.repeat(64) });
        let added = |index: u64, name: &str, tokens| {
            let change = json!({ "add": { "name": name, "tokens": tokens } });
            let record = json!({ "version": 1, "node": 1, "uid": 0, "change": change });
            json!({ "index": index, "timestamp_ms": 0, "record": record })
        };
        let changes =
            [added(3, "gone", [token("a"), token("b")]), added(4, "old", [token("c"), token("d")])];
        let log: AccessLog = from_value(json!({ "changes": changes })).unwrap();
        // `old` was renamed, and has received a token of `gone`.
        let principal = json!({ "name": "new", "tokens": [token("b"), token("c")] });
        let principals = vec![from_value(json!({ "id": 4, "principal": principal })).unwrap()];
        let access = Access { principals, ..Access::default() };
        let was_revoked = |argument| Target::parse(argument).unwrap().was_revoked(&access, &log);
        for revoked in ["gone", "gone/aaaaaaaa", "old/dddddddd"] {
            assert!(was_revoked(revoked), "{revoked}");
        }
        for other in ["goen", "gone/eeeeeeee", "gone/bbbbbbbb", "old", "old/cccccccc"] {
            assert!(!was_revoked(other), "{other}");
        }
    }
}
