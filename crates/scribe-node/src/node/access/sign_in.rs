//! Verifies JWTs with the keys that this node has, and keeps those keys current.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use scribe_protocol::wire::{Issuer, SignInProvider, SignInRules};

use super::Access;
use super::admission::AdmitError;
use super::issuer_keys::Occasion;
use crate::access::changes::{issuers_of, sign_in_rules};
use crate::access::jwt::Jwt;
use crate::access::rules::Rules;
use crate::access::sign_in::{JwtRefusal, RefusalCause, SignedIn, sign_in};
use crate::backoff::Backoff;
use crate::ledger::level::FormatLevel;
use crate::node::ReadError;
use crate::node::base::duty::{Duty, Step, Wake};

/// How often the node looks for issuers whose keys are old or missing.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Why a JWT is not admitted.
#[derive(Debug, thiserror::Error)]
pub enum SignInError {
    /// Current rules refuse it.
    #[error(transparent)]
    Refused(#[from] JwtRefusal),
    /// This node does not know the current rules.
    #[error(transparent)]
    Rules(#[from] AdmitError),
    /// This node cannot tell whether the issuer with this name has the token's key.
    #[error("this node cannot fetch the keys of the issuer `{0}`")]
    NoKeys(String),
}

impl Access {
    /// Verifies a JWT by these rules, and with the keys that the node has. `chosen` names a principal.
    ///
    /// # Errors
    /// Newer rules or keys may say otherwise: see [`Self::sign_in_afresh`].
    pub fn sign_in(
        &self,
        rules: &Rules,
        jwt: &Jwt,
        chosen: Option<&str>,
    ) -> Result<SignedIn, JwtRefusal> {
        let keys = |issuer: &Issuer| {
            self.state.keys.metadata(issuer).map(|it| it.keys).unwrap_or_default()
        };
        sign_in(rules, jwt, chosen, self.base.later_time_ms(), keys)
    }

    /// Whether the issuer still publishes the key that has signed a token, as far as the node knows.
    pub fn has_key_of(&self, signed_in: &SignedIn) -> bool {
        let Some(key) = &signed_in.fetched_key else { return true };
        // After a change of `ca_file`, the node no longer refreshes the keys that it has fetched with the older CA.
        let rules = self.base.rules.in_memory();
        let current = rules.as_deref().and_then(|rules| {
            issuers_of(rules).find(|issuer| issuer.name == signed_in.issuer.name)
        });
        let found = self.state.keys.metadata(current.unwrap_or(&signed_in.issuer));
        found.is_some_and(|found| found.keys.contains(key))
    }

    /// Verifies a JWT after asking the leader, and perhaps the issuer. Also returns the current rules.
    pub fn sign_in_afresh<'a>(
        &'a self,
        jwt: &'a Jwt,
        chosen: Option<&'a str>,
    ) -> BoxFuture<'a, Result<(Arc<Rules>, SignedIn), SignInError>> {
        Box::pin(async move {
            let mut occasions = [Occasion::FirstUse, Occasion::UnknownKey].into_iter();
            loop {
                // Again after each fetch: an identity may have been removed meanwhile.
                let rules = self.confirm_access().await?;
                let refusal = match self.sign_in(&rules, jwt, chosen) {
                    Ok(signed_in) => return Ok((rules, signed_in)),
                    Err(refusal) => refusal,
                };
                let RefusalCause::UnknownKey(issuer) = &refusal.cause else {
                    return Err(refusal.into());
                };
                match occasions.next() {
                    Some(occasion) => self.state.keys.refresh(issuer, occasion).await,
                    None if self.state.keys.problem(issuer).is_none() => return Err(refusal.into()),
                    None => return Err(SignInError::NoKeys(issuer.name.clone())),
                }
            }
        })
    }

    /// Fetches the keys of these issuers side by side.
    async fn refresh<'a>(&self, issuers: impl Iterator<Item = &'a Issuer>, occasion: Occasion) {
        let fetched = issuers.filter(|issuer| issuer.keys.is_empty());
        let fetches =
            Vec::from_iter(fetched.map(|issuer| self.state.keys.refresh(issuer, occasion)));
        join_all(fetches).await;
    }

    /// Why tokens of this issuer, or the console's sign-in there, may not work on this node.
    fn key_problem(&self, issuer: &Issuer) -> Option<String> {
        if !issuer.keys.is_empty() {
            return None;
        }
        self.state.keys.problem(issuer).or_else(|| {
            let found = self.state.keys.metadata(issuer)?;
            if found.keys.is_empty() {
                return Some("it publishes no key for RS256, PS256, ES256 or EdDSA".to_owned());
            }
            let has_endpoints = found.authorization_endpoint.and(found.token_endpoint).is_some();
            (issuer.console && !has_endpoints).then(|| {
                "it names no https endpoints at which the console could sign in".to_owned()
            })
        })
    }

    /// The issuers and identities after the applied entries. It waits for this node's first fetch of each issuer's keys.
    pub async fn sign_in_rules(&self) -> Result<SignInRules, ReadError> {
        let mut shown = sign_in_rules(&*self.base.access().await?);
        self.refresh(shown.issuers.iter(), Occasion::FirstUse).await;
        let problem = |issuer: &Issuer| Some((issuer.name.clone(), self.key_problem(issuer)?));
        shown.key_problems = shown.issuers.iter().filter_map(problem).collect();
        Ok(shown)
    }

    /// Where the console can sign in. It waits for the same fetches as [`Self::sign_in_rules`].
    pub async fn sign_in_providers(&self) -> Result<Vec<SignInProvider>, ReadError> {
        let rules = self.base.access().await?;
        let issuers = Vec::from_iter(issuers_of(&rules).filter(|issuer| issuer.console).cloned());
        self.refresh(issuers.iter(), Occasion::FirstUse).await;
        let provider = |issuer: Issuer| {
            let mut provider = SignInProvider::default();
            if let Some(found) = self.state.keys.metadata(&issuer) {
                provider.authorization_endpoint = found.authorization_endpoint;
                provider.token_endpoint = found.token_endpoint;
                provider.returns_iss = found.returns_iss;
            }
            let more = issuer.scopes.iter().filter(|scope| *scope != "openid");
            provider.scope = more.fold("openid".to_owned(), |all, scope| format!("{all} {scope}"));
            provider.name = issuer.name;
            provider.issuer = issuer.url;
            provider.client_id = issuer.audience;
            provider
        };
        Ok(issuers.into_iter().map(provider).collect())
    }
}

/// Fetches the keys of each issuer before they are old.
pub(crate) struct FetchIssuerKeys;

impl Duty<Access> for FetchIssuerKeys {
    const NAME: &'static str = "issuer keys";
    const BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(30));

    async fn step(&mut self, access: &Access) -> Step {
        if access.base.format_level() >= FormatLevel::SIGN_IN {
            let issuers = Vec::from_iter(issuers_of(&*access.base.access().await?).cloned());
            access.refresh(issuers.iter(), Occasion::Schedule).await;
            let problem = |issuer: &Issuer| {
                Some(format!("`{}`: {}", issuer.name, access.key_problem(issuer)?))
            };
            let problems = Vec::from_iter(issuers.iter().filter_map(problem));
            problems.is_empty().ok_or_else(|| problems.join("; "))?;
        }
        Ok(Wake::after(POLL_INTERVAL))
    }
}
