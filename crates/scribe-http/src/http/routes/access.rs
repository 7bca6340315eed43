//! `/v1/access`: who may do what. `/v1/sign-in`: where the console can sign in.

use std::net::IpAddr;

use axum::extract::{Request, State};
use http::StatusCode;
use scribe_client::wire::{AccessLog, AccessSelf, KnownPrincipal, OwnIdentity, SignInProviders};
use serde::de::DeserializeOwned;

use super::transactions::read_json;
use crate::http::app::App;
use crate::http::reply::error::{ApiError, Reply, fresh, json_reply, json_with_status};
use crate::http::request::body::from_json;
use crate::http::request::caller::Caller;
use crate::http::request::operator::Operator;
use crate::http::request::query::Query;
use crate::limits;

/// `GET /v1/access`
pub(crate) async fn show(State(app): State<App>, operator: Operator, request: Request) -> Reply {
    let waits = Query::of(&request)?.waits_for_archive()?;
    operator.confirm(&app).await?;
    app.node.base().barrier().await?;
    let mut access = app.node.base().access().await?.to_wire();
    if waits {
        // Afterwards, so that the outcome covers the rules in the response.
        access.archived = app.node.components().access.confirm_archived().await?;
    }
    let (address, tls) = (&app.options.http_addr, app.options.tls.as_ref());
    access.server = match tls.and_then(|tls| tls.own_ca()) {
        Some(ca) => format!("https://{address}/#ca={ca}"),
        // Behind a proxy that ends TLS, clients still use TLS.
        None if tls.is_some() || is_for_others(address) => format!("https://{address}"),
        None => format!("http://{address}"),
    };
    Ok(fresh(json_reply(&access)))
}

/// Whether other machines call this address.
fn is_for_others(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    host != "localhost" && host.parse::<IpAddr>().map_or(true, |address| !address.is_loopback())
}

/// `POST /v1/access`
pub(crate) async fn change(State(app): State<App>, caller: Caller, request: Request) -> Reply {
    let (asked, uid) = read_change(&app, &caller, request).await?;
    Ok(fresh(json_with_status(StatusCode::CREATED, &app.node.change_access(asked, uid).await?)))
}

/// `POST /v1/access/issuers`
pub(crate) async fn change_issuers(
    State(app): State<App>,
    caller: Caller,
    request: Request,
) -> Reply {
    let (asked, uid) = read_change(&app, &caller, request).await?;
    Ok(fresh(json_with_status(
        StatusCode::CREATED,
        &app.node.components().access.change_sign_in(asked, uid).await?,
    )))
}

/// The body of a change, and the user id of its operator.
async fn read_change<T: DeserializeOwned>(
    app: &App,
    caller: &Caller,
    request: Request,
) -> Result<(T, u32), ApiError> {
    let Some(uid) = caller.operator() else {
        return Err(ApiError::forbidden(
            "access is changed through the socket in the node's key directory, not over the network",
        )
        .hint("run `scribe access` on a member's machine, as the user that runs the node")
        .leaving_request_unread());
    };
    let body = read_json(app, request, limits::ACCESS_BODY_LENGTH_MAX).await?;
    Ok((from_json(&body.bytes)?, uid))
}

/// `GET /v1/access/issuers`
pub(crate) async fn issuers(State(app): State<App>, operator: Operator) -> Reply {
    operator.confirm(&app).await?;
    app.node.base().barrier().await?;
    Ok(fresh(json_reply(&Box::pin(app.node.components().access.sign_in_rules()).await?)))
}

/// `GET /v1/sign-in`
pub(crate) async fn providers(State(app): State<App>) -> Reply {
    let mut shown = SignInProviders::default();
    shown.providers = Box::pin(app.node.components().access.sign_in_providers()).await?;
    Ok(fresh(json_reply(&shown)))
}

/// `GET /v1/access/log`
pub(crate) async fn log(State(app): State<App>, operator: Operator) -> Reply {
    operator.confirm(&app).await?;
    app.node.base().barrier().await?;
    let mut log = AccessLog::default();
    log.changes = Box::pin(app.node.components().access.access_log()).await?;
    Ok(fresh(json_reply(&log)))
}

/// `GET /v1/access/self`
pub(crate) async fn own(caller: Caller) -> Reply {
    let principal = caller
        .principal()
        .map(|(id, principal)| KnownPrincipal { id, principal: principal.clone() });
    let identity = caller.signed_in().map(|signed_in| {
        let mut identity = OwnIdentity::default();
        identity.issuer.clone_from(&signed_in.issuer.name);
        identity.sub.clone_from(&signed_in.subject);
        identity.customer.clone_from(&signed_in.customer);
        identity.expires_ms = signed_in.expires_ms;
        identity.records_reads = signed_in.issuer.record_reads.is_some();
        identity
    });
    let (operator, closed) = (caller.operator().is_some(), caller.requires_authentication());
    Ok(fresh(json_reply(&AccessSelf { principal, operator, closed, identity })))
}
