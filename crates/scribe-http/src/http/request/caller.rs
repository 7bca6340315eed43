//! Who sends a request, and what that client may do.
//!
//! Every request gets its [`Caller`] before it is routed. The table of routes says what each route needs. Handlers that
//! read or write keys ask the caller for each key or range, and make every write in the caller's name; the leader checks
//! that write again.
//!
//! On a ledger without authentication the client's position decides: this machine may use the ledger, but no web page
//! of another origin.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use axum::Extension;
use axum::extract::FromRequestParts;
use axum::extract::rejection::ExtensionRejection;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http::HeaderMap;
use http::header::AUTHORIZATION;
use http::request::Parts;
use scribe_client::Token;
use scribe_client::token::without_tokens;
use scribe_client::wire::{Principal, Public};
use scribe_proof::erasure::Erasure;
use scribe_proof::hash::{Hash, sha256};
use scribe_proof::index::LeafIndex;

use super::jwt::{self, JwtAdmission};
use super::pages;
use crate::access::reach::{
    KeyRange, keys_of, may_not_read, may_not_write, may_read, may_read_range, may_write,
};
use crate::access::rules::{Credential, NotAllowed, Rules, Writer};
use crate::access::sign_in::SignedIn;
use crate::http::app::App;
use crate::http::patience::{KnownToken, Peer, Watch};
use crate::http::rates::Claimant;
use crate::http::reply::error::ApiError;
use crate::node::{Admitted, Entry, Purpose};

const OPERATOR_HINT: &str =
    "run `scribe` on a member's machine, with --server unix:KEY_DIR/operator.sock";

const TOKEN_HINT: &str = "send `Authorization: Bearer TOKEN`, with a token of `scribe access` or a JWT; a provider's access \
                          token may be opaque, but its ID token is a JWT";

/// Stands for all customers together, where the node shares something out. No entry has this index.
const ALL_CUSTOMERS: u64 = u64::MAX;

/// What a route needs. Permissions on keys are checked by the handler, which knows the keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Needs {
    /// Nothing: health checks, and the description of the API.
    Nothing,
    /// Any token, or a ledger whose hashes are public.
    Hashes,
    /// The permission `audit` or all keys to read, or a ledger whose names are public.
    Names,
    /// As `Names`; for a search, the permission to read its prefix. The handler checks.
    Answers,
    /// A permission to read; the handler checks the keys.
    Read,
    /// A permission to read, or the permission `audit`, which shows no values; the handler checks the keys.
    List,
    /// Any token; the handler wants the permission to read each key, or the caller as the author.
    Receipts,
    /// A permission to write; the handler checks the keys.
    Write,
    /// Any token, or a ledger whose names are public; the handler checks the keys of each erasure entry.
    Erasures,
    /// Any token, or an operator; the handler checks the permission to erase.
    Erase,
    /// Any token, or an operator; without an operator, the node wants a current owner's signature.
    Signers,
    /// The permission `status`.
    Status,
    /// An operator of a member's machine.
    Operator,
}

impl Needs {
    /// For the API's description.
    pub(crate) fn in_words(self) -> Option<&'static str> {
        match self {
            Needs::Nothing => None,
            Needs::Hashes => Some("Needs any token, or a ledger whose proofs are public."),
            Needs::Names => {
                Some("Needs `audit` or all keys to read, or a ledger whose names are public.")
            }
            Needs::Answers => Some(
                "Needs `audit` or all keys to read, or a ledger whose names are public. A query or a search needs only `read` for its prefix.",
            ),
            Needs::Read => Some("Needs `read` for each key."),
            Needs::List => Some("Needs `read` for each key, or `audit`."),
            Needs::Receipts => Some("Needs `read` for each key, or the index of an own entry."),
            Needs::Write => Some("Needs `write` for each key."),
            Needs::Erasures => Some(
                "Needs `audit`, or a permission for one of the entry's keys, or a ledger whose names are public.",
            ),
            Needs::Erase => Some("For operators. A principal may erase where it has `erase`."),
            Needs::Signers => {
                Some("For operators. With any token, a current owner must have signed.")
            }
            Needs::Status => Some("Needs `status`."),
            Needs::Operator => Some("Only for operators of a member's machine."),
        }
    }
}

/// What a caller may see of a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sight {
    All,
    /// Key, kind, time and author. Not the length or the content type of the value.
    Leaves,
}

/// The client of one request.
#[derive(Debug, Clone)]
pub(crate) struct Caller {
    rules: Arc<Rules>,
    who: Who,
    /// Whether a refusal by `rules` is final.
    is_current: bool,
}

#[derive(Debug, Clone)]
enum Who {
    Anyone,
    /// A health check: it needs no rules, which may be unreadable.
    Unchecked,
    Operator {
        uid: u32,
    },
    Principal {
        credential: Credential,
        /// With only the permissions that the token gets.
        principal: Arc<Principal>,
        /// Only for a JWT.
        signed_in: Option<Arc<SignedIn>>,
    },
}

/// The server has identified the caller before it routes the request.
impl<S: Send + Sync> FromRequestParts<S> for Caller {
    type Rejection = ExtensionRejection;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Self::Rejection> {
        Ok(Extension::<Caller>::from_request_parts(parts, state).await?.0)
    }
}

impl Caller {
    /// Finds out who sends a request.
    ///
    /// # Errors
    /// 401 for a token that does not count; 403 for a web page, or another machine, on a ledger without authentication;
    /// 503 if the node does not know the current rules.
    pub(crate) async fn identify(
        app: &App,
        watch: &Watch,
        path: &str,
        version: http::Version,
        fields: &HeaderMap,
        purpose: Purpose,
    ) -> Result<Caller, ApiError> {
        let peer = match watch.peer() {
            Peer::Operator { uid } => {
                // An operator gets in also when the rules cannot be read.
                let rules = Box::pin(app.node.base().access()).await.unwrap_or_default();
                return Ok(Caller { rules, who: Who::Operator { uid }, is_current: true });
            }
            Peer::Address(address) => address,
        };
        if path.starts_with("/health/") || pages::is_console(path) {
            let rules = app.node.access_in_memory().unwrap_or_default();
            return Ok(Caller { rules, who: Who::Unchecked, is_current: true });
        }
        if let Some(text) = jwt::find(fields)
            && let Some(admitted) =
                Box::pin(jwt::admit(app, watch, peer, fields, &text, purpose)).await?
        {
            return Caller::with_jwt(app, admitted, path, fields);
        }
        let applied = match app.node.access_in_memory() {
            Some(rules) => rules,
            None => Box::pin(read_rules(app)).await?,
        };
        let token = token_hash(watch, fields, &applied)?;
        match &token {
            None => drop(app.metrics.without_credential.fetch_add(1, Relaxed)),
            Some(hash) if applied.identify(hash, app.node.base().later_time_ms()).is_err() => {
                app.count_wrong_token(peer)?;
            }
            Some(_) => {}
        }
        let Admitted { rules, credential, is_current, .. } =
            app.node.components().access.admit(token.as_ref(), purpose).await?;
        if let Some(credential) = credential {
            let principal =
                Arc::clone(rules.principal(&credential, app.node.base().later_time_ms())?);
            let who = Who::Principal { credential, principal, signed_in: None };
            return Caller { rules, who, is_current }.counted(app);
        }
        if !rules.requires_authentication() {
            pages::check(&app.options, path, fields)?;
            pages::check_peer(&app.options, peer, version, fields)?;
        }
        Ok(Caller { rules, who: Who::Anyone, is_current })
    }

    fn with_jwt(
        app: &App,
        admitted: JwtAdmission,
        path: &str,
        fields: &HeaderMap,
    ) -> Result<Caller, ApiError> {
        let JwtAdmission { rules, is_current, signed_in } = admitted;
        // A proxy that signs people in adds their token to the requests of any page, as a browser adds a cookie.
        if signed_in.may_write {
            pages::check_origin(path, fields)?;
        }
        let who = Who::Principal {
            credential: signed_in.credential,
            principal: Arc::clone(&signed_in.principal),
            signed_in: Some(signed_in),
        };
        Caller { rules, who, is_current }.counted(app)
    }

    fn counted(self, app: &App) -> Result<Caller, ApiError> {
        if let Err(retry_after_ms) = self.count_request(app)
            && let Some((_, Principal { name, requests_per_second: Some(most), .. })) =
                self.principal()
        {
            let rule = format!("`{name}` sends at most {most} requests a second");
            return Err(ApiError::rate_limited(rule, retry_after_ms));
        }
        Ok(self)
    }

    /// Counts a request against the principal's limit, which each of its customers has for itself.
    ///
    /// # Errors
    /// How long the caller must wait, in milliseconds.
    pub(crate) fn count_request(&self, app: &App) -> Result<(), u64> {
        let Some((id, Principal { requests_per_second: Some(most), .. })) = self.principal() else {
            return Ok(());
        };
        app.requests.take((id, self.customer_number()), u64::from(*most))
    }

    /// Checks that a refusal for the lack of a permission may leave: only current rules refuse.
    ///
    /// # Errors
    /// 503: the node does not know the current rules, or they have changed.
    pub(crate) async fn confirm_refusal(&self, app: &App) -> Result<(), ApiError> {
        if self.is_current
            || app.node.components().access.confirm_access().await?.epoch() == self.rules.epoch()
        {
            return Ok(());
        }
        Err(ApiError::unavailable("the access rules have changed; send the request again"))
    }

    /// Checks that what the caller may do has not shrunk since the request began. A reader asks after it has read, so
    /// that nothing is told after a revocation was answered.
    ///
    /// # Errors
    /// 401 or 503, as for a new request.
    pub(crate) async fn check_again(&self, app: &App, purpose: Purpose) -> Result<(), ApiError> {
        if matches!(self.who, Who::Operator { .. } | Who::Unchecked) {
            return Ok(());
        }
        if let Some(signed_in) = self.signed_in() {
            let (rules, _) = app.node.components().access.rules_for(purpose).await?;
            let now_ms = app.node.base().later_time_ms();
            let now = signed_in.check_again(&rules, now_ms)?;
            let now = now.filter(|_| !jwt::is_key_withdrawn(app, signed_in, now_ms));
            return expect_same_permissions(&signed_in.registered, now);
        }
        let token = match &self.who {
            Who::Principal { credential, .. } => Some(&credential.token),
            _ => None,
        };
        let rules = app.node.components().access.admit(token, purpose).await?.rules;
        match &self.who {
            Who::Principal { credential, principal, .. } => {
                let now = rules.principal(credential, app.node.base().later_time_ms())?;
                expect_same_permissions(principal, Some(now))
            }
            // A ledger without authentication shows values, any other at most names.
            Who::Anyone
                if rules.requires_authentication() && !self.rules.requires_authentication() =>
            {
                Err(NotAllowed::no_token().into())
            }
            Who::Anyone if rules.public() < self.rules.public() => {
                Err(NotAllowed::no_token().into())
            }
            _ => Ok(()),
        }
    }

    /// In whose name the caller writes.
    pub(crate) fn writer(&self, app: &App) -> Writer {
        match &self.who {
            Who::Anyone | Who::Unchecked => Writer::Anyone,
            Who::Operator { .. } => Writer::Operator(app.node.health().node_id),
            Who::Principal { credential, .. } => Writer::Principal(*credential),
        }
    }

    /// The user id of an operator, who came through the socket beside the keys.
    pub(crate) fn operator(&self) -> Option<u32> {
        match self.who {
            Who::Operator { uid } => Some(uid),
            _ => None,
        }
    }

    /// The id of the principal, whose share of the node's memory and places the request takes. All customers have one
    /// share together, so they leave the other half to staff and services.
    pub(crate) fn id(&self) -> Option<u64> {
        self.principal().map(|(id, _)| if self.is_customer() { ALL_CUSTOMERS } else { id })
    }

    /// In whose name the request takes a place or a turn.
    pub(crate) fn claimant(&self) -> Claimant {
        Claimant { principal: self.id(), customer: self.customer_number() }
    }

    /// The principal with the permissions that the token gets, and its id.
    pub(crate) fn principal(&self) -> Option<(u64, &Principal)> {
        match &self.who {
            Who::Principal { credential, principal, .. } => Some((credential.principal, principal)),
            _ => None,
        }
    }

    /// What the request's JWT says.
    pub(crate) fn signed_in(&self) -> Option<&Arc<SignedIn>> {
        match &self.who {
            Who::Principal { signed_in, .. } => signed_in.as_ref(),
            _ => None,
        }
    }

    /// The id of the principal, if the token acts in its name: as the author of entries, and with its permissions to erase.
    pub(crate) fn author_id(&self) -> Option<u64> {
        self.principal().filter(|_| self.expect_writer().is_ok()).map(|(id, _)| id)
    }

    pub(crate) fn is_customer(&self) -> bool {
        self.signed_in().is_some_and(|signed_in| signed_in.customer.is_some())
    }

    fn customer_number(&self) -> Option<u64> {
        let customer = self.signed_in()?.customer.as_ref()?;
        sha256(customer.as_bytes()).0.first_chunk().copied().map(u64::from_be_bytes)
    }

    /// Whether an erasure entry must be hidden from a customer. A customer sees only what has erased its own values and no
    /// others. A wider range may begin or end with the name of another customer. A legal hold may be a secret from its subject.
    pub(crate) fn is_beyond_customer(&self, erasure: &Erasure) -> bool {
        let has_all = |(_, own): (u64, &Principal)| {
            own.read.iter().any(|name| keys_of(name).contains(&erasure.keys))
        };
        self.is_customer() && !(erasure.erases() && self.principal().is_some_and(has_all))
    }

    fn expect_writer(&self) -> Result<(), ApiError> {
        match self.signed_in() {
            Some(signed_in) if !signed_in.may_write => Err(ApiError::forbidden(format!(
                "this token only reads as `{}`: to write or erase, its identity needs an exact `sub`, and no `narrow`",
                signed_in.principal.name
            ))),
            _ => Ok(()),
        }
    }

    /// Whether requests without a token are refused.
    pub(crate) fn requires_authentication(&self) -> bool {
        self.rules.requires_authentication()
    }

    /// Whether everybody may see what needs this, so that caches may keep it for all.
    pub(crate) fn is_public(&self, needs: Needs) -> bool {
        match needs {
            Needs::Nothing => true,
            Needs::Hashes => self.rules.public() >= Public::Proofs,
            Needs::Names | Needs::Answers | Needs::Erasures => self.rules.public() >= Public::Names,
            _ => !self.rules.requires_authentication(),
        }
    }

    /// Checks what a route needs.
    ///
    /// # Errors
    /// 401 without a token, 403 without the permission.
    pub(crate) fn check(&self, needs: Needs) -> Result<(), ApiError> {
        let principal = match &self.who {
            Who::Operator { .. } => return Ok(()),
            Who::Unchecked if needs == Needs::Nothing => return Ok(()),
            Who::Unchecked => return Err(NotAllowed::no_token().into()),
            // On a ledger without authentication, `Operator` looks at the connection.
            Who::Anyone if !self.rules.requires_authentication() => return Ok(()),
            Who::Anyone if self.is_public(needs) => return Ok(()),
            Who::Anyone if needs == Needs::Operator => {
                return Err(
                    NotAllowed::unknown("only an operator may do this", OPERATOR_HINT).into()
                );
            }
            Who::Anyone => return Err(NotAllowed::no_token().into()),
            Who::Principal { principal, .. } => principal,
        };
        if matches!(needs, Needs::Write | Needs::Erase) {
            self.expect_writer()?;
        }
        let permission = match needs {
            Needs::Nothing | Needs::Hashes | Needs::Receipts | Needs::Answers => return Ok(()),
            Needs::Erasures | Needs::Erase | Needs::Signers => return Ok(()),
            _ if self.rules.requires_authentication() && self.is_public(needs) => return Ok(()),
            Needs::Names if principal.audit || principal.read_all => return Ok(()),
            Needs::Names => "`audit` or all keys to read",
            Needs::List if principal.audit => return Ok(()),
            Needs::Read | Needs::List if principal.read_all || !principal.read.is_empty() => {
                return Ok(());
            }
            Needs::Read | Needs::List => "`read`",
            Needs::Write if principal.write_all || !principal.write.is_empty() => return Ok(()),
            Needs::Write => "`write`",
            Needs::Status if principal.status => return Ok(()),
            Needs::Status => "`status`",
            Needs::Operator => {
                return Err(ApiError::forbidden(format!(
                    "only an operator may do this, found `{}`",
                    principal.name
                ))
                .hint(OPERATOR_HINT));
            }
        };
        Err(NotAllowed::forbidden(format!(
            "permission denied: this requires {permission}, which `{}` does not have",
            principal.name
        ))
        .into())
    }

    /// Checks that the caller may read one key.
    ///
    /// # Errors
    /// 401 or 403, the same whether the key has versions or not.
    pub(crate) fn reads(&self, key: &[u8]) -> Result<(), ApiError> {
        let Who::Principal { principal, .. } = &self.who else {
            return self.check(Needs::Read);
        };
        match may_read(principal, key) {
            true => Ok(()),
            false => {
                let key = format!("`{}`", scribe_proof::readable::show_key(key));
                Err(may_not_read(principal, &key).into())
            }
        }
    }

    /// Checks that the caller may read all that a name covers: one key, or the keys under a name that ends in `/`.
    ///
    /// # Errors
    /// 401 or 403.
    pub(crate) fn reads_name(&self, name: &str) -> Result<(), ApiError> {
        // A permission that covers the name as a key is that of a directory above it, or of the same name.
        self.reads(name.as_bytes())
    }

    /// Turns a refusal to read into the permission to see what leaves show, if the caller is an auditor.
    ///
    /// # Errors
    /// The refusal, for all others.
    pub(crate) fn or_audits(&self, reads: Result<(), ApiError>) -> Result<Sight, ApiError> {
        match reads {
            Ok(()) => Ok(Sight::All),
            Err(_) if self.principal().is_some_and(|(_, may)| may.audit) => Ok(Sight::Leaves),
            Err(refusal) => Err(refusal),
        }
    }

    /// Checks that the caller may ask for the receipt of a version. Without the permission to read the key it must name
    /// an index: that index is returned, for [`Self::wrote`].
    ///
    /// # Errors
    /// 401 or 403.
    pub(crate) fn proves(
        &self,
        key: &[u8],
        index: Option<LeafIndex>,
    ) -> Result<Option<LeafIndex>, ApiError> {
        match self.reads(key) {
            Ok(()) => Ok(None),
            Err(_) if index.is_some() && self.author_id().is_some() => Ok(index),
            Err(refusal) => Err(refusal),
        }
    }

    /// Checks that the caller wrote this entry under this key. An author knows all that the receipt shows.
    ///
    /// # Errors
    /// 403, the same for each entry of another author or key.
    pub(crate) fn wrote(&self, key: &[u8], entry: Option<&Entry>) -> Result<(), ApiError> {
        let leaf = entry.and_then(|entry| entry.parsed().ok());
        match (&self.who, leaf) {
            (Who::Principal { credential, .. }, Some(leaf))
                if self.author_id().is_some()
                    && leaf.key == key
                    && leaf.author == Writer::Principal(*credential).author() =>
            {
                Ok(())
            }
            _ => self.reads(key),
        }
    }

    /// Checks that the caller may read every key of a range.
    ///
    /// # Errors
    /// 401 or 403. A list never leaves out keys in silence: a short one must not look complete.
    pub(crate) fn reads_range(&self, start: &Bytes, end: Option<&Bytes>) -> Result<(), ApiError> {
        let Who::Principal { principal, .. } = &self.who else {
            return self.check(Needs::Read);
        };
        let range = KeyRange { start, end: end.map(|end| &end[..]) };
        match may_read_range(principal, &range) {
            true => Ok(()),
            false => {
                let refused =
                    ApiError::from(may_not_read(principal, "all keys that the request asks for"));
                let below = principal.read.iter().find(|name| name.ends_with('/'));
                Err(match below {
                    Some(name) => {
                        let name = super::key_path::percent_encode(name);
                        refused.hint(format!("?prefix={name} requests the keys under it"))
                    }
                    None => refused,
                })
            }
        }
    }

    /// Checks that the caller may write one key, before the value is read. The leader checks again.
    ///
    /// # Errors
    /// 401 or 403.
    pub(crate) fn writes(&self, key: &[u8]) -> Result<(), ApiError> {
        let Who::Principal { principal, .. } = &self.who else {
            return self.check(Needs::Write);
        };
        self.expect_writer()?;
        may_write(principal, key).ok_or_else(|| may_not_write(principal, key).into())
    }
}

/// Compares a principal as it was when a request began with what it is now.
fn expect_same_permissions(
    before: &Arc<Principal>,
    now: Option<&Arc<Principal>>,
) -> Result<(), ApiError> {
    // Tokens, limits and the name do not matter to a request that goes on.
    let is_same = |now: &Arc<Principal>| {
        Arc::ptr_eq(now, before)
            || (now.read == before.read
                && now.read_all == before.read_all
                && now.audit == before.audit
                && now.status == before.status)
    };
    if now.is_some_and(is_same) {
        return Ok(());
    }
    Err(ApiError::unavailable("this token's permissions changed during the request; send it again"))
}

async fn read_rules(app: &App) -> Result<Arc<Rules>, ApiError> {
    app.node
        .base()
        .access()
        .await
        .map_err(|error| ApiError::unavailable(format!("the access rules cannot be read: {error}")))
}

/// The token in `USER:TOKEN`, or in `TOKEN:` as from the address `https://TOKEN@host`.
fn basic_token(encoded: &str) -> Option<Token> {
    let pair = String::from_utf8(BASE64_STANDARD.decode(encoded.trim()).ok()?).ok()?;
    let (user, password) = pair.split_once(':')?;
    password.parse().or_else(|_| user.parse()).ok()
}

/// The hash of a request's token.
fn token_hash(watch: &Watch, fields: &HeaderMap, rules: &Rules) -> Result<Option<Hash>, ApiError> {
    let mut given = fields.get_all(AUTHORIZATION).iter();
    let Some(first) = given.next() else {
        return Ok(None);
    };
    if given.next().is_some() {
        return Err(ApiError::bad_request(
            "the request has two Authorization headers; only one is allowed",
        ));
    }
    let mut known = watch.known_token.lock();
    if let Some(known) = known.as_deref().filter(|known| known.header == first.as_bytes()) {
        return Ok(Some(known.hash));
    }
    let text = first.to_str().unwrap_or_default();
    let (scheme, text) = text.split_once(' ').unwrap_or((text, ""));
    let is_bearer = scheme.eq_ignore_ascii_case("bearer");
    let token = if is_bearer {
        text.trim().parse::<Token>().map_err(|error| error.to_string())
    } else if !scheme.eq_ignore_ascii_case("basic") {
        Err(format!("the scheme must be Bearer or Basic, found {:?}", without_tokens(scheme)))
    } else if pages::foreign(fields).is_some() {
        // A browser adds a password that it remembers to the requests of any page.
        Err("a web page of another origin must use Bearer, found Basic".to_owned())
    } else {
        basic_token(text)
            .ok_or_else(|| "the password of Basic must be a token, found none".to_owned())
    };
    match token {
        Ok(token) => {
            let hash = token.hash();
            *known =
                is_bearer.then(|| Box::new(KnownToken { header: first.as_bytes().to_vec(), hash }));
            Ok(Some(hash))
        }
        // A proxy in front of a ledger without authentication may have users of its own, and send their credentials along.
        Err(_) if !rules.requires_authentication() => Ok(None),
        Err(rule) => Err(NotAllowed::unknown(&rule, TOKEN_HINT).into()),
    }
}
