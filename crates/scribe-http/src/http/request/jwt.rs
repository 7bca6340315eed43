//! Finds the JWT of a request, and has the node verify it. A connection remembers its last one.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::HeaderMap;
use http::header::AUTHORIZATION;

use super::pages;
use crate::access::jwt::Jwt;
use crate::access::not_allowed::NotAllowed;
use crate::access::rules::Rules;
use crate::access::sign_in::{RefusalCause, SignedIn};
use crate::http::app::App;
use crate::http::patience::{KnownJwt, Watch};
use crate::http::reply::error::ApiError;
use crate::http::reply::headers;
use crate::node::Purpose;

/// A connection's JWT is verified again after this time, because its issuer may have withdrawn the key.
const KNOWN_FOR_MS: u64 = 60_000;

/// A request whose JWT stands for a principal.
pub(super) struct JwtAdmission {
    pub(super) rules: Arc<Rules>,
    /// Whether a refusal by `rules` is final.
    pub(super) is_current: bool,
    pub(super) signed_in: Arc<SignedIn>,
}

/// The request's only credential, if it has a dot. A token of `scribe access` has none.
pub(super) fn find(fields: &HeaderMap) -> Option<Cow<'_, [u8]>> {
    let mut given = fields.get_all(AUTHORIZATION).iter();
    let header = given.next()?.as_bytes();
    let (scheme, text) = header.split_at(memchr::memchr(b' ', header)?);
    let text = text.trim_ascii();
    let found = if scheme.eq_ignore_ascii_case(b"bearer") {
        Cow::Borrowed(text)
    } else if scheme.eq_ignore_ascii_case(b"basic") && pages::foreign(fields).is_none() {
        let pair = BASE64_STANDARD.decode(text).ok()?;
        Cow::Owned(pair[memchr::memchr(b':', &pair)? + 1..].to_vec())
    } else {
        return None;
    };
    (given.next().is_none() && memchr::memchr(b'.', &found).is_some()).then_some(found)
}

/// Verifies a JWT. `None` on a ledger without authentication, for a token that is not meant for it: a proxy may have
/// users of its own.
///
/// # Errors
/// 401, 429 after too many wrong tokens, or 503 if the node lacks the current rules or the issuer's keys.
pub(super) async fn admit(
    app: &App,
    watch: &Watch,
    peer: IpAddr,
    fields: &HeaderMap,
    text: &[u8],
    purpose: Purpose,
) -> Result<Option<JwtAdmission>, ApiError> {
    let chosen = chosen_principal(fields)?;
    let (rules, is_current) = app.node.components().access.rules_for(purpose).await?;
    let now_ms = app.node.base().later_time_ms();
    let is_same = |known: &&KnownJwt| {
        known.signed_in.epoch == rules.epoch()
            && is_recent(&known.signed_in, now_ms)
            && now_ms < known.signed_in.expires_ms
            && known.text == text
            && known.chosen.as_deref() == chosen
    };
    let known =
        watch.known_jwt.lock().as_deref().filter(is_same).map(|it| Arc::clone(&it.signed_in));
    if let Some(signed_in) = known {
        return Ok(Some(JwtAdmission { rules, is_current, signed_in }));
    }
    let jwt = match Jwt::parse(text) {
        Ok(jwt) => jwt,
        Err(_) if !rules.requires_authentication() => return Ok(None),
        Err(error) => {
            let hint = "send an ID token, or an access token that is a signed JWT; docs/sign-in.md has the rules";
            return Err(NotAllowed::unknown(&error.to_string(), hint).into());
        }
    };
    let (rules, is_current, signed_in) =
        match app.node.components().access.sign_in(&rules, &jwt, chosen) {
            Ok(signed_in) => (rules, is_current, signed_in),
            Err(refusal)
                if refusal.cause == RefusalCause::Foreign && !rules.requires_authentication() =>
            {
                return Ok(None);
            }
            // This costs no question to the leader. So old links do not lock out the others behind one address.
            Err(refusal) if refusal.cause == RefusalCause::Expired => return Err(refusal.into()),
            Err(_) => {
                app.count_wrong_token(peer)?;
                let (rules, signed_in) =
                    app.node.components().access.sign_in_afresh(&jwt, chosen).await?;
                (rules, true, signed_in)
            }
        };
    let signed_in = Arc::new(signed_in);
    *watch.known_jwt.lock() = Some(Box::new(KnownJwt {
        text: text.to_vec(),
        chosen: chosen.map(str::to_owned),
        signed_in: Arc::clone(&signed_in),
    }));
    Ok(Some(JwtAdmission { rules, is_current, signed_in }))
}

/// Whether the issuer has withdrawn the key of a request that began earlier, such as a watch or an upload.
pub(crate) fn is_key_withdrawn(app: &App, signed_in: &SignedIn, now_ms: u64) -> bool {
    !is_recent(signed_in, now_ms) && !app.node.components().access.has_key_of(signed_in)
}

fn is_recent(signed_in: &SignedIn, now_ms: u64) -> bool {
    (signed_in.verified_ms..signed_in.verified_ms + KNOWN_FOR_MS).contains(&now_ms)
}

fn chosen_principal(fields: &HeaderMap) -> Result<Option<&str>, ApiError> {
    let Some(name) = super::rare(fields, &headers::SCRIBE_PRINCIPAL) else { return Ok(None) };
    let is_alone = fields.get_all(headers::SCRIBE_PRINCIPAL).iter().count() == 1;
    name.to_str().ok().filter(|_| is_alone).map(Some).ok_or_else(|| {
        ApiError::bad_request("Scribe-Principal is the name of one principal, found something else")
    })
}
