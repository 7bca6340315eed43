//! Issuers of JWTs, and the identities by which a JWT stands for a principal.
//!
//! The ledger keeps these types as JSON in its own entries ([`SignInRecord`]). An entry or a request with an unknown member
//! is refused, because that member may take a permission away. A response is read without it.

use std::collections::BTreeMap;

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::access::AccessChange;

/// The version of [`SignInRecord`].
pub const SIGN_IN_VERSION: u32 = 1;

/// In a request: the principal to act as, if its JWT matches several. In the refusal: all of them, with commas between.
pub const HEADER_PRINCIPAL: &str = "scribe-principal";

/// A provider, a platform or an application whose JWTs the ledger accepts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
#[non_exhaustive]
pub struct Issuer {
    /// Its name, unique among the issuers.
    pub name: String,
    /// The exact `iss` of its tokens. Without `keys`, each node fetches them by OpenID Connect Discovery from there.
    pub url: String,
    /// A token must have this `aud`. For the console it is also the client id.
    pub audience: String,
    /// The longest life of a token; 24 hours if `null`.
    pub life_max_ms: Option<u64>,
    /// Whether the console offers to sign in there.
    pub console: bool,
    /// The scopes that the console asks for, beside `openid`.
    pub scopes: Vec<String>,
    /// The key to which a node appends an event for each read with these tokens.
    pub record_reads: Option<String>,
    /// Its public keys, each as the text members of a JWK.
    pub keys: Vec<BTreeMap<String, String>>,
    /// The CA certificates that a node trusts when it fetches the keys; the system's if `null`.
    pub ca_pem: Option<String>,
    /// A file on each node with a JWT of this issuer, which the node sends when it fetches the keys.
    pub node_token_file: Option<String>,
}

/// Which JWTs stand for a principal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
#[non_exhaustive]
pub struct Identity {
    /// The name of their issuer.
    pub issuer: String,
    /// By JSON Pointer: the text that a claim must be, or have in its list. Only an identity with `/sub` writes or erases.
    pub claims: BTreeMap<String, String>,
    /// The JSON Pointer of a claim that names a customer. The token then only reads, below `PREFIX` + claim + `/`.
    pub narrow: Option<String>,
}

impl Identity {
    /// Whether its tokens get the principal's permissions to write and to erase. All others only read.
    #[must_use]
    pub fn may_write(&self) -> bool {
        self.claims.contains_key("/sub") && self.narrow.is_none()
    }
}

/// One change of issuers or identities.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum SignInChange {
    /// Adds an issuer, or replaces the one with its name.
    Issuer(Issuer),
    /// Removes an issuer that no identity names.
    RemoveIssuer {
        /// Its name.
        name: String,
    },
    /// Replaces all identities of a principal.
    Identities {
        /// The name that the principal has at this entry.
        principal: String,
        /// If several match a token, the first counts.
        identities: Vec<Identity>,
    },
}

/// The body of a sign-in entry, as JSON: a system leaf of subtype 10.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SignInRecord {
    /// [`SIGN_IN_VERSION`].
    pub version: u32,
    /// The node on whose machine the change was made.
    pub node: u64,
    /// The user id of the operator on that machine.
    pub uid: u32,
    /// The change.
    #[serde(deserialize_with = "without_unknown_members")]
    pub sign_in: SignInChange,
}

impl SignInRecord {
    /// A record of this version.
    #[must_use]
    pub fn new(node: u64, uid: u32, sign_in: SignInChange) -> Self {
        Self { version: SIGN_IN_VERSION, node, uid, sign_in }
    }
}

/// Body of `POST /v1/access/issuers`. All changes are made, or none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SignInRequest {
    /// The epoch that the changes were made for. The request is refused if another change came first.
    pub if_epoch: u64,
    /// Changes of principals, which come first. A new principal closes an open ledger.
    #[serde(default)]
    pub changes: Vec<AccessChange>,
    /// Changes of issuers and identities. The first one raises the ledger's format level to 7.
    #[serde(deserialize_with = "without_unknown_members")]
    pub sign_in: Vec<SignInChange>,
}

/// Response to `GET /v1/access/issuers`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct SignInRules {
    /// As in `GET /v1/access`.
    pub epoch: u64,
    /// All issuers, in the order of their names.
    pub issuers: Vec<Issuer>,
    /// By the name of each principal that has any.
    pub identities: BTreeMap<String, Vec<Identity>>,
    /// By an issuer's name: why the node that answers could not fetch its keys.
    pub key_problems: BTreeMap<String, String>,
}

/// Response to `GET /v1/sign-in`: where the console can sign in.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct SignInProviders {
    /// One for each issuer with `console`.
    pub providers: Vec<SignInProvider>,
}

/// What a browser needs for the authorization code flow of OpenID Connect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct SignInProvider {
    /// The issuer's name.
    pub name: String,
    /// The `iss` of its tokens.
    pub issuer: String,
    /// The issuer's audience.
    pub client_id: String,
    /// With spaces between them.
    pub scope: String,
    /// `null` while the node cannot fetch it.
    pub authorization_endpoint: Option<String>,
    /// Likewise.
    pub token_endpoint: Option<String>,
    /// Whether the provider names itself when it sends the browser back (RFC 9207).
    pub returns_iss: bool,
}

/// Whom the JWT of a request names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct OwnIdentity {
    /// The name of its issuer.
    pub issuer: String,
    /// Its `sub`.
    pub sub: Option<String>,
    /// The claim that `narrow` names.
    pub customer: Option<String>,
    /// From this time on, the node refuses it.
    pub expires_ms: u64,
    /// Whether its reads are recorded.
    pub records_reads: bool,
}

/// Reads a type that always writes all its members. So a member that it does not write back is unknown.
fn without_unknown_members<'de, D, T>(from: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: DeserializeOwned + Serialize,
{
    fn unknown<'a>(given: &'a Value, known: &Value) -> Option<&'a str> {
        match (given, known) {
            (Value::Object(given), Value::Object(known)) => {
                given.iter().find_map(|(name, value)| {
                    known.get(name).map_or(Some(name.as_str()), |known| unknown(value, known))
                })
            }
            (Value::Array(given), Value::Array(known)) => {
                given.iter().zip(known).find_map(|(given, known)| unknown(given, known))
            }
            (Value::Array(_), _) => Some("an array in the place of an object"),
            _ => None,
        }
    }
    let given = Value::deserialize(from)?;
    let read = T::deserialize(&given).map_err(D::Error::custom)?;
    match unknown(&given, &serde_json::to_value(&read).map_err(D::Error::custom)?) {
        Some(name) => Err(D::Error::custom(format_args!("unknown field `{name}`"))),
        None => Ok(read),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn unknown_member_is_refused_in_a_request_and_ignored_in_a_response() {
        let issuer = json!({ "name": "app", "console": false, "only_on_mondays": true });
        let request = json!({ "if_epoch": 0, "sign_in": [{ "issuer": issuer }] });
        let refused = from_value::<SignInRequest>(request).unwrap_err().to_string();
        assert_eq!(refused, "unknown field `only_on_mondays`");
        let rules =
            json!({ "epoch": 9, "issuers": [issuer], "identities": {}, "key_problems": {} });
        assert_eq!(from_value::<SignInRules>(rules).unwrap().issuers[0].name, "app");
    }
}
