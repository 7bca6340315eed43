//! Decides which principal a JWT stands for, and which of its permissions the token gets.

use std::sync::Arc;

use scribe_proof::field::show_time;
use scribe_proof::index::TreeSize;
use scribe_protocol::wire::{Identity, Issuer, Principal};
use serde_json::Value;

use super::identities::credential_hash;
use super::jwk::Jwk;
use super::jwt::{Jwt, Times, shown};
use super::rules::{Credential, Rules};

/// How far the clocks of an issuer and a node may differ.
const LEEWAY_MS: u64 = 60_000;
/// Issuers backdate `iat`, which lengthens a token's life. Entra ID does so by five minutes.
const BACKDATING_MAX_MS: u64 = 10 * 60_000;
const LIFE_MAX_DEFAULT_MS: u64 = 24 * 60 * 60 * 1_000;
const CUSTOMER_LENGTH_MAX: usize = 64;

/// A verified JWT.
#[derive(Debug, Clone)]
pub struct SignedIn {
    /// Of the identity. The leader takes writes under it only if `may_write`.
    pub credential: Credential,
    /// Whether the identity has an exact `sub`, and no `narrow`.
    pub may_write: bool,
    /// The principal, with only the permissions that this token gets.
    pub principal: Arc<Principal>,
    /// The principal as the rules have it.
    pub registered: Arc<Principal>,
    /// Who has signed.
    pub issuer: Arc<Issuer>,
    /// The key that has signed, if the node has fetched it. A key in the ledger is part of `credential`.
    pub fetched_key: Option<Jwk>,
    /// When the node has verified the token.
    pub verified_ms: u64,
    /// The token's `sub`.
    pub subject: Option<String>,
    /// The token's `oid`. At Entra ID, this identifies the person, whereas `sub` differs for each application.
    pub object_id: Option<String>,
    /// The claim that `narrow` names.
    pub customer: Option<String>,
    /// From this time on, the token is refused. It includes the leeway.
    pub expires_ms: u64,
    /// Of the rules that have verified it.
    pub epoch: TreeSize,
}

/// Why a JWT stands for no principal.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{rule}")]
pub struct JwtRefusal {
    /// What the node does next.
    pub cause: RefusalCause,
    /// The rule, and what was found.
    pub rule: String,
    /// The client's next step.
    pub hint: String,
}

/// The kinds of [`JwtRefusal`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RefusalCause {
    /// The token is for another service. A ledger without authentication ignores it.
    Foreign,
    /// Nothing else was looked at, and newer rules would say the same.
    Expired,
    /// The issuer may have a newer key than the node has fetched.
    UnknownKey(Arc<Issuer>),
    /// The client must choose one of these principals.
    SeveralPrincipals(Vec<String>),
    /// Any other rule.
    Invalid,
}

impl JwtRefusal {
    fn new(cause: RefusalCause, rule: impl Into<String>, hint: impl Into<String>) -> Self {
        Self { cause, rule: rule.into(), hint: hint.into() }
    }

    fn invalid(rule: impl Into<String>, hint: impl Into<String>) -> Self {
        Self::new(RefusalCause::Invalid, rule, hint)
    }

    fn expired(expires_ms: u64) -> Self {
        let rule = format!(
            "the token has expired, at {}",
            show_time(expires_ms.saturating_sub(LEEWAY_MS))
        );
        Self::new(RefusalCause::Expired, rule, "get a new one from its issuer")
    }
}

impl SignedIn {
    /// Checks that the token still counts for a request that began earlier. Returns the principal as these rules have it, or
    /// `None` if the issuer's settings have changed, so that the request must begin again.
    ///
    /// # Errors
    /// The token has expired, or its identity is no longer in force.
    pub fn check_again<'a>(
        &self,
        rules: &'a Rules,
        now_ms: u64,
    ) -> Result<Option<&'a Arc<Principal>>, JwtRefusal> {
        if self.expires_ms <= now_ms {
            return Err(JwtRefusal::expired(self.expires_ms));
        }
        if !rules.identities.has(&self.credential.token) {
            let rule = "the token's identity, or the key that signed it, was removed";
            return Err(JwtRefusal::invalid(
                rule,
                "`scribe access log` on a member's machine shows the change",
            ));
        }
        let is_same = rules.identities.issuers.get(&self.issuer.name).is_some_and(|issuer| {
            (&issuer.record_reads, issuer.life_max_ms)
                == (&self.issuer.record_reads, self.issuer.life_max_ms)
        });
        Ok(rules.principals().get(&self.credential.principal).filter(|_| is_same))
    }
}

/// Verifies a JWT. `chosen` names the principal that the client wants. `fetched_keys` gives the keys of an issuer whose keys
/// are not in the ledger.
///
/// # Errors
/// The first rule that the token breaks. Before its signature is verified, no refusal tells of a principal.
pub fn sign_in(
    rules: &Rules,
    jwt: &Jwt,
    chosen: Option<&str>,
    now_ms: u64,
    fetched_keys: impl FnOnce(&Issuer) -> Arc<[Jwk]>,
) -> Result<SignedIn, JwtRefusal> {
    let issuer = issuer_of(rules, jwt)?;
    let expires_ms = check_times(jwt.times, issuer, now_ms)?;
    let fetched = issuer.keys.is_empty().then(|| fetched_keys(issuer));
    let keys = fetched.as_deref().unwrap_or(&issuer.keys);
    let Some(key) = jwt.signed_by(keys) else {
        let may_be_new = fetched.is_some() && !jwt.names_one_of(keys);
        return Err(JwtRefusal::new(
            if may_be_new {
                RefusalCause::UnknownKey(Arc::clone(issuer))
            } else {
                RefusalCause::Invalid
            },
            format!("no key of the issuer `{}` has signed the token", issuer.name),
            "compare the token's `kid` and `alg` with the issuer's keys",
        ));
    };
    let subject = jwt.claim("/sub").and_then(Value::as_str).filter(|text| !text.is_empty());
    if subject.is_none() && (issuer.record_reads.is_some() || issuer.console) {
        let rule =
            format!("a token of `{}` must name its reader in `sub`, found none", issuer.name);
        return Err(JwtRefusal::invalid(rule, "give each person an own `sub`"));
    }
    let (id, registered, identity) = choose(rules, jwt, issuer, chosen)?;
    let customer =
        identity.narrow.as_deref().map(|pointer| customer_of(jwt, pointer)).transpose()?;
    let principal = permissions_of(registered, identity, customer)?;
    let token = credential_hash(id, identity, issuer, fetched.is_none().then_some(key));
    Ok(SignedIn {
        credential: Credential { principal: id, token },
        may_write: identity.may_write(),
        principal: Arc::new(principal),
        registered: Arc::clone(registered),
        issuer: Arc::clone(issuer),
        fetched_key: fetched.is_some().then(|| key.clone()),
        verified_ms: now_ms,
        subject: subject.map(str::to_owned),
        object_id: jwt.claim("/oid").and_then(Value::as_str).map(str::to_owned),
        customer: customer.map(str::to_owned),
        expires_ms,
        epoch: rules.epoch(),
    })
}

fn issuer_of<'a>(rules: &'a Rules, jwt: &Jwt) -> Result<&'a Arc<Issuer>, JwtRefusal> {
    let found = |pointer| shown(jwt.claim(pointer).unwrap_or(&Value::Null));
    let named =
        || rules.identities.issuers.values().filter(|issuer| issuer.url == jwt.issuer_url());
    let mut meant = named().filter(|issuer| jwt.has("/aud", &issuer.audience));
    match (meant.next(), meant.next()) {
        (Some(issuer), None) => Ok(issuer),
        // One of them may record reads, or have a shorter life.
        (Some(one), Some(other)) => Err(JwtRefusal::invalid(
            format!(
                "the token's `aud` names both `{}` and `{}`, allowed is one issuer",
                one.name, other.name
            ),
            "ask for a token with one audience",
        )),
        (None, _) if named().next().is_none() => Err(JwtRefusal::new(
            RefusalCause::Foreign,
            format!("the token's `iss` is {}, and the ledger has no such issuer", found("/iss")),
            "an issuer's `url` must be exactly that text, also a / at its end; `scribe access list` shows them",
        )),
        (None, _) => {
            let allowed = Vec::from_iter(named().map(|issuer| format!("{:?}", issuer.audience)));
            Err(JwtRefusal::new(
                RefusalCause::Foreign,
                format!(
                    "the token's `aud` is {}, allowed is {}",
                    found("/aud"),
                    allowed.join(" or ")
                ),
                "ask the issuer for a token with that audience",
            ))
        }
    }
}

/// Returns the time from which the token is refused.
fn check_times(times: Times, issuer: &Issuer, now_ms: u64) -> Result<u64, JwtRefusal> {
    let refused_from_ms = times.expires_ms.saturating_add(LEEWAY_MS);
    if refused_from_ms <= now_ms {
        return Err(JwtRefusal::expired(refused_from_ms));
    }
    let start_ms = times.not_before_ms.max(times.issued_ms).unwrap_or(0);
    if start_ms > now_ms.saturating_add(LEEWAY_MS) {
        let seconds = (start_ms - now_ms) / 1_000;
        return Err(JwtRefusal::invalid(
            format!(
                "the token's `nbf` or `iat` is {seconds} s ahead of the node's clock, allowed are 60"
            ),
            "compare the clocks; a JWT counts seconds, not milliseconds",
        ));
    }
    // An old `iat` makes the life longer, and no `iat` makes it shorter than what is left of it.
    let issued_ms = times.issued_ms.unwrap_or(now_ms).min(now_ms);
    let life_ms = times.expires_ms.saturating_sub(issued_ms);
    let backdated_ms = (now_ms - issued_ms).min(BACKDATING_MAX_MS);
    let life_max_ms = issuer.life_max_ms.unwrap_or(LIFE_MAX_DEFAULT_MS);
    if life_ms > life_max_ms.saturating_add(LEEWAY_MS + backdated_ms) {
        return Err(JwtRefusal::invalid(
            format!(
                "the token lives {} s, `{}` allows {}",
                life_ms / 1_000,
                issuer.name,
                life_max_ms / 1_000
            ),
            "ask for a shorter life, or raise the issuer's `life_max`",
        ));
    }
    Ok(refused_from_ms)
}

/// The one principal that the token matches, with the first of its identities that does.
fn choose<'a>(
    rules: &'a Rules,
    jwt: &Jwt,
    issuer: &Issuer,
    chosen: Option<&str>,
) -> Result<(u64, &'a Arc<Principal>, &'a Identity), JwtRefusal> {
    let matches = |identity: &&Identity| {
        identity.issuer == issuer.name
            && identity.claims.iter().all(|(pointer, wanted)| jwt.has(pointer, wanted))
            && identity.narrow.iter().all(|pointer| jwt.claim(pointer).is_some())
    };
    let matching = Vec::from_iter(rules.identities.of_principals.iter().filter_map(|(id, all)| {
        Some((*id, rules.principals().get(id)?, all.iter().find(matches)?))
    }));
    let found = match (chosen, &matching[..]) {
        (_, []) => return Err(no_identity(rules, jwt, issuer)),
        (None, [only]) => Some(only),
        (None, _) => None,
        (Some(name), all) => all.iter().find(|(_, principal, _)| principal.name == name),
    };
    found.copied().ok_or_else(|| {
        let names = Vec::from_iter(matching.iter().map(|(_, principal, _)| principal.name.clone()));
        let rule = match chosen {
            None => "the token matches several principals; permissions are never combined",
            Some(_) => "the token does not match the principal that the request names, only",
        };
        JwtRefusal::new(
            RefusalCause::SeveralPrincipals(names.clone()),
            format!("{rule}: `{}`", names.join("`, `")),
            "the header Scribe-Principal chooses one; for `scribe`, set SCRIBE_PRINCIPAL",
        )
    })
}

/// Names the claims that the token lacks. It does not tell which values would match.
fn no_identity(rules: &Rules, jwt: &Jwt, issuer: &Issuer) -> JwtRefusal {
    const NAMED_MAX: usize = 8;
    let identities = rules.identities.of_principals.values().flat_map(|all| all.iter());
    let pointers = identities
        .filter(|identity| identity.issuer == issuer.name)
        .flat_map(|identity| identity.claims.keys().chain(&identity.narrow));
    let pointers = std::collections::BTreeSet::from_iter(pointers);
    let told = pointers.iter().take(NAMED_MAX).map(|pointer| match jwt.claim(pointer) {
        Some(value) => format!("; its claim {pointer} is {}", shown(value)),
        None => format!("; it has no claim {pointer}"),
    });
    let rule =
        format!("the token of `{}` matches no identity{}", issuer.name, String::from_iter(told));
    // Entra ID puts one of these in the place of more than 200 groups.
    let hint = if jwt.claim("/_claim_names/groups").or(jwt.claim("/hasgroups")).is_some() {
        "the provider has left the groups out, because there are too many: let it send only the groups of this application, or use roles"
    } else {
        "an operator adds an identity with `scribe access apply`; a provider sends some claims only for a scope, or only in the ID token"
    };
    JwtRefusal::invalid(rule, hint)
}

/// Whether the claim that `narrow` names may contain this byte.
pub fn is_in_customer_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_')
}

/// The claim becomes a part of keys, so it can have no `/`, and no other spelling.
fn customer_of<'a>(jwt: &'a Jwt, pointer: &str) -> Result<&'a str, JwtRefusal> {
    let claim = jwt.claim(pointer).unwrap_or(&Value::Null);
    let is_name = |text: &&str| {
        (1..=CUSTOMER_LENGTH_MAX).contains(&text.len()) && text.bytes().all(is_in_customer_name)
    };
    claim.as_str().filter(is_name).ok_or_else(|| {
        JwtRefusal::invalid(
            format!(
                "the claim {pointer} must be a string of 1 to {CUSTOMER_LENGTH_MAX} of A-Z a-z 0-9 - _, found {}",
                shown(claim)
            ),
            "use the customer's id, as it stands in the keys; send a number as a text",
        )
    })
}

fn permissions_of(
    registered: &Principal,
    identity: &Identity,
    customer: Option<&str>,
) -> Result<Principal, JwtRefusal> {
    let whole = Principal { tokens: Vec::new(), ..registered.clone() };
    let Some(customer) = customer else {
        if identity.may_write() {
            return Ok(whole);
        }
        return Ok(Principal {
            write: Vec::new(),
            write_all: false,
            write_bytes_per_day: None,
            ..whole
        });
    };
    let prefixes = || whole.read.iter().filter(|name| name.ends_with('/'));
    let read = Vec::from_iter(prefixes().map(|prefix| format!("{prefix}{customer}/")));
    // With `t/` and `t/old/`, the customer `old` would read all customers.
    if let Some(shared) = prefixes().find(|prefix| read.iter().any(|own| prefix.starts_with(own))) {
        return Err(JwtRefusal::invalid(
            format!(
                "the customer `{customer}` would read `{shared}`, which has the keys of all customers"
            ),
            "give the principal prefixes that do not lie within each other",
        ));
    }
    Ok(Principal {
        name: whole.name,
        read,
        requests_per_second: whole.requests_per_second,
        ..Principal::default()
    })
}

#[cfg(test)]
mod tests;
