//! The entries that change the rules: access entries for principals, and sign-in entries for issuers and identities.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use reqwest::Url;
use scribe_proof::index::LeafIndex;
use scribe_proof::leaf::{SIGN_IN_SUBTYPE, SystemKind};
use scribe_protocol::wire::{
    Identity, Issuer, Public, SIGN_IN_VERSION, SignInChange, SignInRecord, SignInRules,
};

use super::identities::Identities;
use super::jwk;
use super::rules::{Rules, parse};
use crate::limits;

/// Each node fetches the keys of each issuer.
const ISSUERS_MAX: usize = 32;
/// Longest `url`, `audience`, claim or path, in bytes.
const TEXT_LENGTH_MAX: usize = 1_024;

/// The rule that a change breaks.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{rule}")]
pub struct InvalidChange {
    /// The rule, and what was found.
    pub rule: String,
    /// The next step.
    pub hint: Option<&'static str>,
}

impl InvalidChange {
    fn new(rule: String) -> Self {
        Self { rule, hint: None }
    }
}

fn require(
    holds: bool,
    rule: impl FnOnce() -> String,
    hint: &'static str,
) -> Result<(), InvalidChange> {
    if holds { Ok(()) } else { Err(InvalidChange { rule: rule(), hint: Some(hint) }) }
}

/// Whether system entries of this subtype change the rules.
pub fn changes_rules(subtype: u16) -> bool {
    subtype == SystemKind::Access as u16 || subtype == SIGN_IN_SUBTYPE
}

/// The subtype of the entry with this body.
pub fn subtype_of(body: &[u8]) -> u16 {
    if parse_sign_in(body).is_some() { SIGN_IN_SUBTYPE } else { SystemKind::Access as u16 }
}

/// Reads the body of a sign-in entry; `None` if a later version wrote it.
pub fn parse_sign_in(body: &[u8]) -> Option<SignInRecord> {
    serde_json::from_slice(body)
        .ok()
        .filter(|record: &SignInRecord| record.version == SIGN_IN_VERSION)
}

/// Writes the body of a sign-in entry.
///
/// # Errors
/// It does not fit into a leaf.
pub fn encode_sign_in(record: &SignInRecord) -> Result<Bytes, InvalidChange> {
    let body = serde_json::to_vec(record).unwrap_or_default();
    let (found, allowed) = (body.len(), limits::ACCESS_RECORD_LENGTH_MAX);
    require(
        found <= allowed,
        || {
            format!(
                "an issuer, or the identities of a principal, may have {allowed} bytes, found {found}"
            )
        },
        "`ca_file` needs only the issuer's own CA, and `jwks_file` only the keys in use",
    )?;
    Ok(body.into())
}

/// Adds an entry for which [`changes_rules`] is true. A sign-in entry of a later version ends all identities: what it takes
/// away is unknown.
pub fn fold_entry(rules: &mut Rules, index: LeafIndex, subtype: u16, body: &[u8]) {
    if subtype != SIGN_IN_SUBTYPE {
        return rules.fold(index, body);
    }
    rules.epoch = index.tree_size();
    match parse_sign_in(body).map(|record| record.sign_in) {
        Some(SignInChange::Issuer(issuer)) => {
            rules.identities.set_issuer(issuer.name.clone(), Some(issuer));
        }
        Some(SignInChange::RemoveIssuer { name }) => rules.identities.set_issuer(name, None),
        Some(SignInChange::Identities { principal, identities }) => {
            if let Some(id) = id_of(rules, &principal) {
                rules.identities.set(id, identities);
            }
        }
        _ => rules.identities = Identities::default(),
    }
}

fn id_of(rules: &Rules, name: &str) -> Option<u64> {
    rules.principals().iter().find_map(|(id, principal)| (principal.name == name).then_some(*id))
}

/// The issuers, in the order of their names.
pub fn issuers_of(rules: &Rules) -> impl Iterator<Item = &Issuer> {
    rules.identities.issuers.values().map(|issuer| &**issuer)
}

/// Issuers and identities as operators see them.
pub fn sign_in_rules(rules: &Rules) -> SignInRules {
    let named = rules.identities.of_principals.iter().filter_map(|(id, identities)| {
        Some((rules.principals().get(id)?.name.clone(), identities.to_vec()))
    });
    let mut shown = SignInRules::default();
    shown.epoch = rules.epoch().get();
    shown.issuers = issuers_of(rules).cloned().collect();
    shown.identities = named.collect();
    shown
}

/// Checks the bodies of one transaction before they become entries. Each must be valid after those before it.
///
/// # Errors
/// The first rule that they break.
pub fn check_changes<'a>(
    rules: &Rules,
    bodies: impl Iterator<Item = &'a [u8]>,
) -> Result<(), InvalidChange> {
    let mut after = rules.clone();
    for (place, body) in bodies.enumerate() {
        match (parse(body), parse_sign_in(body).map(|record| record.sign_in)) {
            (Some(record), _) => after.check(&record.change).map_err(InvalidChange::new)?,
            (_, Some(SignInChange::Issuer(issuer))) => check_issuer(&issuer)?,
            (_, Some(SignInChange::RemoveIssuer { name })) => require(
                after.identities.issuers.contains_key(&name),
                || format!("there is no issuer `{}`", name.escape_debug()),
                "`scribe access list` shows all",
            )?,
            (_, Some(SignInChange::Identities { principal, identities })) => {
                identities.iter().try_for_each(|identity| check_identity(&principal, identity))?;
                check_owner(&after, &principal, &identities)?;
            }
            _ => return Err(InvalidChange::new("not a change of the access rules".to_owned())),
        }
        // Only for the checks of the changes behind it: the true index is not known yet.
        fold_entry(&mut after, LeafIndex::new(u64::MAX / 2 + place as u64), subtype_of(body), body);
    }
    check_whole(&after)
}

/// The rules between several entries. A change that only takes permissions away breaks none of them.
fn check_whole(rules: &Rules) -> Result<(), InvalidChange> {
    let Identities { issuers, of_principals, .. } = &rules.identities;
    require(
        issuers.len() <= ISSUERS_MAX,
        || format!("there would be {} issuers, allowed are {ISSUERS_MAX}", issuers.len()),
        "one issuer serves any number of principals",
    )?;
    let mut names = BTreeMap::new();
    for Issuer { name, url, audience, .. } in issuers_of(rules) {
        let other = names.insert((url, audience), name);
        require(
            other.is_none(),
            || format!("`{name}` and `{}` have the same url and audience", other.unwrap_or(name)),
            "one issuer serves any number of principals",
        )?;
    }
    for identity in of_principals.values().flat_map(|all| all.iter()) {
        require(
            issuers.contains_key(&identity.issuer),
            || {
                format!(
                    "an identity names the issuer `{}`, but there is none",
                    identity.issuer.escape_debug()
                )
            },
            "an issuer is a table such as [issuers.company]",
        )?;
        require(
            identity.narrow.is_none() || rules.public != Public::Names,
            || {
                "an identity has `narrow`, but all names are public: each customer would see the others".to_owned()
            },
            "set public to `proofs` or `nothing`",
        )?;
    }
    Ok(())
}

fn is_plain_text(text: &str) -> bool {
    (1..=TEXT_LENGTH_MAX).contains(&text.len()) && !text.contains(char::is_control)
}

/// Whether a node or a browser may send a request for this issuer to `url`. Plain HTTP is only for an issuer on the own machine.
pub fn is_safe_url(issuer_url: &str, url: &str) -> bool {
    let Ok(parsed) = Url::parse(url) else { return false };
    // The origin goes into the console's page and policy.
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:[]".contains(&byte);
    let is_local =
        scribe_protocol::address::is_local(issuer_url) && scribe_protocol::address::is_local(url);
    (parsed.scheme() == "https"
        || (parsed.scheme() == "http" && is_local && issuer_url.starts_with("http:")))
        && parsed.host_str().is_some_and(|host| host.bytes().all(is_plain))
        && (parsed.username(), parsed.password(), parsed.fragment()) == ("", None, None)
}

fn check_issuer(issuer: &Issuer) -> Result<(), InvalidChange> {
    let Issuer { name, url, audience, .. } = issuer;
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    require(
        (1..=limits::PRINCIPAL_NAME_LENGTH_MAX).contains(&name.len())
            && name.bytes().all(is_allowed),
        || {
            format!(
                "an issuer's name has 1 to 64 letters, digits and - _ ., found `{}`",
                name.escape_debug()
            )
        },
        "such as [issuers.company]",
    )?;
    require(
        is_plain_text(url) && is_plain_text(audience),
        || format!("`{name}` needs `url` and `audience`, each of 1 to {TEXT_LENGTH_MAX} bytes"),
        "`url` is the `iss` of its tokens, and `audience` their `aud`",
    )?;
    require(
        issuer.life_max_ms.is_none_or(|life_ms| life_ms >= 1_000),
        || format!("`life_max` of `{name}` is less than a second"),
        "such as \"15m\"",
    )?;
    require(
        issuer.record_reads.as_ref().is_none_or(|key| is_plain_text(key) && !key.ends_with('/')),
        || format!("`record_reads` of `{name}` must be one key, without a / at its end"),
        "such as \"reads/staff\"",
    )?;
    let is_scope =
        |scope: &String| !scope.is_empty() && scope.bytes().all(|byte| byte.is_ascii_graphic());
    require(
        issuer.scopes.iter().all(is_scope) && (issuer.console || issuer.scopes.is_empty()),
        || format!("`scopes` of `{name}` is a list of words, and needs `console = true`"),
        "such as [\"groups\"]",
    )?;
    if issuer.keys.is_empty() {
        require(
            is_safe_url(url, url) && !url.contains('?'),
            || {
                format!(
                    "the nodes fetch the keys of `{name}`, so its url must be https://HOST[/PATH], found `{url}`"
                )
            },
            "`jwks_file` gives the keys of an issuer that publishes none",
        )?;
        require(
            issuer
                .node_token_file
                .as_ref()
                .is_none_or(|path| is_plain_text(path) && path.starts_with('/')),
            || format!("`node_token_file` of `{name}` must be an absolute path"),
            "each node reads this file on its own machine",
        )?;
        return require(
            issuer.ca_pem.as_ref().is_none_or(|pem| {
                pem.contains("BEGIN CERTIFICATE") && !pem.contains("PRIVATE KEY")
            }),
            || format!("`ca_file` of `{name}` must have certificates as PEM, and no private key"),
            "the file's text is stored in the ledger permanently",
        );
    }
    require(
        !issuer.console && issuer.ca_pem.is_none() && issuer.node_token_file.is_none(),
        || {
            format!(
                "`{name}` has `jwks_file`, which excludes `console`, `ca_file` and `node_token_file`"
            )
        },
        "without `jwks_file`, the nodes fetch keys and endpoints from the url",
    )?;
    require(
        issuer.keys.iter().all(jwk::is_usable) && BTreeSet::from_iter(&issuer.keys).len() <= 64,
        || format!("`{name}` may have 64 public keys, each for {}", jwk::Algorithm::NAMES),
        "an RSA key has 2,048 to 8,192 bits",
    )
}

fn check_identity(principal: &str, identity: &Identity) -> Result<(), InvalidChange> {
    let principal = principal.escape_debug();
    for pointer in identity.claims.keys().chain(&identity.narrow) {
        require(
            is_plain_text(pointer) && pointer.starts_with('/'),
            || {
                format!(
                    "`{principal}`: a claim is named by a JSON Pointer, found `{}`",
                    pointer.escape_debug()
                )
            },
            "such as \"/groups\", or \"/kubernetes.io/namespace\"; a / inside a name is written ~1",
        )?;
    }
    require(
        identity.claims.values().all(|text| is_plain_text(text)),
        || format!("`{principal}`: the value of a claim has 1 to {TEXT_LENGTH_MAX} bytes"),
        "a value is compared exactly, without patterns",
    )?;
    let tells_apart = |pointer: &String| !matches!(pointer.as_str(), "/iss" | "/aud");
    require(
        identity.claims.keys().chain(&identity.narrow).any(tells_apart),
        || {
            format!(
                "an identity of `{principal}` names only its issuer, so each of that issuer's users would get in"
            )
        },
        "add `sub`, `claims` or `narrow`",
    )
}

fn check_owner(rules: &Rules, name: &str, identities: &[Identity]) -> Result<(), InvalidChange> {
    let Some(principal) = rules.principals().values().find(|principal| principal.name == name)
    else {
        return Err(InvalidChange::new(format!("there is no principal `{}`", name.escape_debug())));
    };
    require(
        identities.iter().all(|identity| identity.narrow.is_none())
            || principal.read.iter().any(|name| name.ends_with('/')),
        || format!("an identity of `{name}` has `narrow`, but the principal reads no prefix"),
        "with read = [\"t/\"], the customer c042 reads under t/c042/",
    )
}
