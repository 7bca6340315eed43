//! Who may do what: principals, their permissions and their tokens.
//!
//! The ledger keeps these types as JSON in its own entries ([`AccessRecord`]), so an auditor reads them without this
//! crate.

use serde::{Deserialize, Deserializer, Serialize};
use utoipa::ToSchema;

use super::{HexHash, OwnIdentity, SignInRecord};

/// The version of [`AccessRecord`].
pub const ACCESS_VERSION: u32 = 1;

/// What requests without a token may read from a closed ledger.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Public {
    /// Nothing.
    #[default]
    Nothing,
    /// Checkpoints, hashes and proofs: how many entries there are, not what they are about.
    Proofs,
    /// Also the leaves: every key, author and time, and who may do what.
    Names,
}

/// A service or a team, with its rights and tokens.
///
/// A name in `read` or `write` that ends in `/` means all keys below it; any other name is exactly that key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Principal {
    /// Its name, unique among the principals.
    pub name: String,
    /// Keys it may read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub read: Vec<String>,
    /// Keys it may write.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub write: Vec<String>,
    /// Whether it may read all keys.
    #[serde(default, skip_serializing_if = "is_false")]
    pub read_all: bool,
    /// Whether it may write all keys.
    #[serde(default, skip_serializing_if = "is_false")]
    pub write_all: bool,
    /// Whether it may read all leaves: keys, authors and times, but no values.
    #[serde(default, skip_serializing_if = "is_false")]
    pub audit: bool,
    /// Whether it may read metrics and the cluster's state.
    #[serde(default, skip_serializing_if = "is_false")]
    pub status: bool,
    /// Most requests a second, at each node; no limit if left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests_per_second: Option<u32>,
    /// Most bytes it may write in 24 hours; no limit if left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub write_bytes_per_day: Option<u64>,
    /// The tokens that count.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tokens: Vec<AccessToken>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_false(flag: &bool) -> bool {
    !flag
}

/// A token, known by its hash alone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AccessToken {
    /// SHA-256 of `scribe/t1`, a line feed and the token. Its first 8 digits name the token in commands.
    pub sha256: HexHash,
    /// When it ends, in milliseconds since 1970; never if left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_ms: Option<u64>,
}

/// One change of who may do what.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum AccessChange {
    /// Admits a principal. The index of the entry with this change is its id.
    Add(Principal),
    /// Replaces all that is known of a principal.
    Set {
        /// Its id.
        id: u64,
        /// Its new state, whole.
        principal: Principal,
    },
    /// Takes all rights from a principal, for good.
    Remove {
        /// Its id.
        id: u64,
    },
    /// Closes or opens the ledger to requests without a token.
    Ledger {
        /// Whether requests need a token.
        closed: bool,
        /// What they may read without one.
        public: Public,
    },
}

/// The body of an access entry, as JSON: a system leaf of subtype 7.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AccessRecord {
    /// [`ACCESS_VERSION`].
    pub version: u32,
    /// The node on whose machine the change was made.
    pub node: u64,
    /// The user id of the operator on that machine.
    pub uid: u32,
    /// The change.
    pub change: AccessChange,
}

/// Body of `POST /v1/access`. All changes are made, or none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AccessRequest {
    /// The epoch that the changes were made for. The request is refused if another change came first.
    pub if_epoch: u64,
    /// At least one change.
    pub changes: Vec<AccessChange>,
    /// Leaves an open ledger open. Without it, the first principal closes the ledger.
    #[serde(default)]
    pub keep_open: bool,
}

/// Answer to `POST /v1/access`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AccessChanged {
    /// The index of the entry for each change, in order: for an added principal, its id.
    pub indexes: Vec<u64>,
    /// The new epoch.
    pub epoch: u64,
    /// Members that follow the new rules already.
    pub in_force: Vec<u64>,
    /// Members that did not answer: they follow the new rules once they have the entry.
    pub unsure: Vec<u64>,
    /// Whether the archive has the changes. If not, they are in force, but a total loss would undo them. Absent if the
    /// ledger has no archive.
    #[schema(nullable = false)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archived: Option<bool>,
}

/// A principal and its id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KnownPrincipal {
    /// The index of the entry that admitted it. `p` and this number is the author of its entries.
    pub id: u64,
    /// What it may do.
    #[serde(deserialize_with = "PrincipalInResponse::deserialize")]
    pub principal: Principal,
}

/// A request or an entry with an unknown field is refused, because the field may take a permission away. A response is
/// read without it.
#[derive(Deserialize)]
#[serde(remote = "Principal", default = "Principal::default")]
struct PrincipalInResponse {
    name: String,
    read: Vec<String>,
    write: Vec<String>,
    read_all: bool,
    write_all: bool,
    audit: bool,
    status: bool,
    requests_per_second: Option<u32>,
    write_bytes_per_day: Option<u64>,
    #[serde(deserialize_with = "tokens_in_response")]
    tokens: Vec<AccessToken>,
}

fn tokens_in_response<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<AccessToken>, D::Error> {
    #[derive(Deserialize)]
    struct Token {
        sha256: HexHash,
        expires_ms: Option<u64>,
    }
    let tokens = Vec::<Token>::deserialize(from)?.into_iter();
    Ok(tokens.map(|Token { sha256, expires_ms }| AccessToken { sha256, expires_ms }).collect())
}

/// A record of a later version reads as `None`.
pub(super) fn if_known<'de, D, T>(from: D) -> Result<Option<T>, D::Error>
where
    D: Deserializer<'de>,
    T: serde::de::DeserializeOwned,
{
    Ok(T::deserialize(serde_json::Value::deserialize(from)?).ok())
}

/// Answer to `GET /v1/access`: who may do what, now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Access {
    /// Number of entries up to the newest change; 0 before the first.
    pub epoch: u64,
    /// Whether requests need a token.
    pub closed: bool,
    /// What requests without a token may read from the closed ledger.
    pub public: Public,
    /// All principals, in the order of their ids.
    pub principals: Vec<KnownPrincipal>,
    /// Where clients reach the node that answers: its URL, and the fingerprint of its CA if it made one itself.
    #[serde(default)]
    pub server: String,
    /// Whether the archive has every change of access, sign-in and erase permissions. Present only with `wait=archived`,
    /// if the ledger has an archive.
    #[schema(nullable = false)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archived: Option<bool>,
}

/// Answer to `GET /v1/access/self`: what the token in the request may do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AccessSelf {
    /// The principal; `null` for an operator, or without a token.
    pub principal: Option<KnownPrincipal>,
    /// Whether the request came through the operator's socket.
    pub operator: bool,
    /// Whether requests need a token.
    pub closed: bool,
    /// Only for a JWT. The principal then has only the permissions that the token gets.
    #[schema(nullable = false)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<OwnIdentity>,
}

/// One change that was made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AccessLogEntry {
    /// The index of its entry, whose receipt proves it.
    pub index: u64,
    /// When, in milliseconds since 1970.
    pub timestamp_ms: u64,
    /// What was changed, and by whom; `null` for a change of issuers or identities, and if a later version wrote it.
    #[serde(default, deserialize_with = "if_known")]
    pub record: Option<AccessRecord>,
    /// A change of issuers or identities, unless a later version wrote it.
    #[schema(nullable = false)]
    #[serde(default, deserialize_with = "if_known", skip_serializing_if = "Option::is_none")]
    pub sign_in: Option<SignInRecord>,
}

/// Answer to `GET /v1/access/log`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct AccessLog {
    /// All changes, newest first.
    pub changes: Vec<AccessLogEntry>,
}
