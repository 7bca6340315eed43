//! Issuers and identities as tables of a file, and as words.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use scribe_client::wire::{Identity, Issuer, SignInChange, SignInRules};
use scribe_proof::query::counted;
use serde::Deserialize;

use crate::access::jwk::{KEY_SET_LENGTH_MAX, KeySetError, parse_key_set};
use crate::cli::common::files::{SMALL_FILE_LENGTH_MAX, read_text};
use crate::cli::output::{Failure, say};
use crate::cli::settings::units::{format_duration_ms, parse_duration_ms};

/// `[issuers.NAME]`
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct IssuerTable {
    url: String,
    audience: String,
    life_max: Option<String>,
    #[serde(default)]
    console: bool,
    #[serde(default)]
    scopes: Vec<String>,
    record_reads: Option<String>,
    jwks_file: Option<PathBuf>,
    ca_file: Option<PathBuf>,
    node_token_file: Option<String>,
}

/// One of a principal's `identities`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct IdentityTable {
    issuer: String,
    sub: Option<String>,
    #[serde(default)]
    claims: BTreeMap<String, toml::Value>,
    narrow: Option<String>,
}

impl IssuerTable {
    /// Reads the files that the table names. A relative path begins at `directory`.
    pub(super) fn into_issuer(self, name: String, directory: &Path) -> Result<Issuer, Failure> {
        let mut issuer = Issuer::default();
        let life_max_ms = self.life_max.as_deref().map(parse_duration_ms).transpose();
        issuer.life_max_ms = life_max_ms
            .map_err(|error| Failure::user(format!("`life_max` of `{name}`: {error}")))?;
        if let Some(path) = self.jwks_file {
            issuer.keys = read_keys(&directory.join(path))?;
        }
        if let Some(path) = self.ca_file.map(|path| directory.join(path)) {
            let pem = read_text(&path, SMALL_FILE_LENGTH_MAX)?;
            scribe_client::trusting_pem(pem.as_bytes())
                .map_err(|error| Failure::user(format!("`{}`: {error}", path.display())))?;
            issuer.ca_pem = Some(pem);
        }
        issuer.name = name;
        issuer.url = self.url;
        issuer.audience = self.audience;
        issuer.console = self.console;
        issuer.scopes = self.scopes;
        issuer.record_reads = self.record_reads;
        issuer.node_token_file = self.node_token_file;
        Ok(issuer)
    }
}

fn read_keys(path: &Path) -> Result<Vec<BTreeMap<String, String>>, Failure> {
    let shown = path.display();
    let keys = parse_key_set(read_text(path, KEY_SET_LENGTH_MAX as u64)?.as_bytes()).map_err(|error| {
        Failure::user(format!("`{shown}`: {error}")).hint(match error {
            KeySetError::PrivateKey => "nothing was stored: export only the public key",
            _ => r#"a key set looks like {"keys": [{"kty": "OKP", "crv": "Ed25519", "x": "…"}]}, and is no PEM file"#,
        })
    })?;
    // An issuer without keys is one whose keys the nodes fetch.
    if keys.is_empty() {
        return Err(Failure::user(format!(
            "`{shown}` has no public key for RS256, PS256, ES256 or EdDSA"
        ))
        .hint("a shared secret (HS256) is not accepted; an RSA key has 2,048 to 8,192 bits"));
    }
    Ok(keys)
}

impl IdentityTable {
    pub(super) fn into_identity(self, principal: &str) -> Result<Identity, Failure> {
        let mut identity = Identity::default();
        for (pointer, value) in self.claims {
            let text = match value {
                toml::Value::String(text) => text,
                toml::Value::Boolean(_) | toml::Value::Integer(_) => value.to_string(),
                _ => {
                    let rule = format!(
                        "`{principal}`: the claim {pointer} must be one text, found {value}"
                    );
                    return Err(Failure::user(rule).hint(
                        "for several values, write one identity for each; an inner claim is named like \"/address/country\"",
                    ));
                }
            };
            identity.claims.insert(pointer, text);
        }
        if self.sub.and_then(|sub| identity.claims.insert("/sub".to_owned(), sub)).is_some() {
            return Err(Failure::user(format!(
                "`{principal}`: an identity has both `sub` and the claim /sub"
            ))
            .hint("they mean the same: remove one"));
        }
        identity.issuer = self.issuer;
        identity.narrow = self.narrow;
        Ok(identity)
    }
}

pub(super) fn warn_of_keys(rules: &SignInRules) {
    for (name, problem) in &rules.key_problems {
        say(format_args!("warning: this node has a problem with the issuer `{name}`: {problem}"));
    }
}

/// Identity providers commonly issue tokens for an hour. An application whose keys are in the file chooses the life itself.
pub(super) fn warn_of_short_life(issuer: &Issuer) {
    if issuer.keys.is_empty() && issuer.life_max_ms.is_some_and(|ms| ms < 60 * 60 * 1_000) {
        say(format_args!(
            "warning: `life_max` of `{}` is less than the hour for which many providers issue tokens; a token with a longer \
             life is rejected even when it is new",
            issuer.name
        ));
    }
}

/// What must change so that the issuers are these, and each of these principals has its identities.
pub(super) fn sign_in_changes(
    issuers: &[Issuer],
    identities: &BTreeMap<String, Vec<Identity>>,
    now: &SignInRules,
) -> Vec<SignInChange> {
    let set = issuers
        .iter()
        .filter(|issuer| !now.issuers.contains(issuer))
        .cloned()
        .map(SignInChange::Issuer);
    let changed = identities
        .iter()
        .filter(|(name, wanted)| {
            now.identities.get(*name).map_or(&[][..], Vec::as_slice) != &wanted[..]
        })
        .map(|(name, wanted)| SignInChange::Identities {
            principal: name.clone(),
            identities: wanted.clone(),
        });
    let removed = now
        .issuers
        .iter()
        .filter(|known| issuers.iter().all(|issuer| issuer.name != known.name))
        .map(|known| SignInChange::RemoveIssuer { name: known.name.clone() });
    set.chain(changed).chain(removed).collect()
}

pub(super) fn issuer_in_words(issuer: &Issuer) -> String {
    let Issuer { name, url, audience, keys, .. } = issuer;
    let mut words = vec![format!("`{name}`, {url}, audience `{audience}`")];
    words.extend((!keys.is_empty()).then(|| counted(keys.len() as u64, "key")));
    words.extend(issuer.console.then(|| "in the console".to_owned()));
    words.extend(
        issuer.life_max_ms.map(|ms| format!("tokens live at most {}", format_duration_ms(ms))),
    );
    words.extend(issuer.record_reads.as_ref().map(|key| format!("reads are recorded in `{key}`")));
    words.join(", ")
}

pub(super) fn identity_in_words(identity: &Identity) -> String {
    let claims = Vec::from_iter(
        identity.claims.iter().map(|(pointer, text)| format!("{pointer} = {text:?}")),
    );
    let with =
        if claims.is_empty() { String::new() } else { format!(" with {}", claims.join(" and ")) };
    let permissions = match &identity.narrow {
        Some(pointer) => format!("only reads, as the customer in {pointer}"),
        None if identity.may_write() => "has all rights of the principal".to_owned(),
        None => "only reads".to_owned(),
    };
    format!("a token of `{}`{with} {permissions}", identity.issuer)
}

pub(super) fn change_in_words(change: &SignInChange) -> String {
    match change {
        SignInChange::Issuer(issuer) => format!("issuer {}", issuer_in_words(issuer)),
        SignInChange::RemoveIssuer { name } => format!("no issuer `{name}`"),
        SignInChange::Identities { principal, identities } if identities.is_empty() => {
            format!("no identities of `{principal}`")
        }
        SignInChange::Identities { principal, identities } => {
            let all = Vec::from_iter(identities.iter().map(identity_in_words));
            format!("identities of `{principal}`: {}", all.join("; "))
        }
        _ => "a change that this version does not know".to_owned(),
    }
}
