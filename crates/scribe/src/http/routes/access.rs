//! `/v1/access`: who may do what.

use std::net::IpAddr;

use axum::Extension;
use axum::extract::{Request, State};
use http::StatusCode;
use scribe_client::wire::{AccessLog, AccessRequest, AccessSelf, KnownPrincipal};

use super::cluster::fresh;
use super::transactions::read_json;
use crate::http::app::App;
use crate::http::reply::error::{ApiError, Reply, bad_json, json_reply};
use crate::http::request::caller::Caller;
use crate::http::request::operator::Operator;
use crate::limits;

/// `GET /v1/access`
pub(crate) async fn show(State(app): State<App>, operator: Operator) -> Reply {
    operator.confirm(&app).await?;
    app.node.barrier().await?;
    let mut access = app.node.access().await?.to_wire();
    access.server = match &app.options.tls {
        // Behind a proxy that ends TLS, clients still use TLS.
        None if is_for_others(&app.options.http_addr) => {
            format!("https://{}", app.options.http_addr)
        }
        None => format!("http://{}", app.options.http_addr),
        Some(tls) => match tls.own_ca() {
            None => format!("https://{}", app.options.http_addr),
            Some(ca) => format!("https://{}/#ca={ca}", app.options.http_addr),
        },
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
pub(crate) async fn change(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    request: Request,
) -> Reply {
    let Some(uid) = caller.operator() else {
        return Err(ApiError::forbidden(
            "access is changed through the socket beside the node's keys, not over the network",
        )
        .hint("run `scribe access` on a member's machine, as the user that runs the node")
        .leaving_request_unread());
    };
    let body = read_json(&app, request, limits::ACCESS_BODY_LENGTH_MAX).await?;
    let asked: AccessRequest =
        scribe_client::wire::json::from_slice(&body.bytes).map_err(|error| bad_json(&error))?;
    let mut reply = json_reply(&app.node.change_access(asked, uid).await?);
    *reply.status_mut() = StatusCode::CREATED;
    Ok(fresh(reply))
}

/// `GET /v1/access/log`
pub(crate) async fn log(State(app): State<App>, operator: Operator) -> Reply {
    operator.confirm(&app).await?;
    app.node.barrier().await?;
    Ok(fresh(json_reply(&AccessLog { changes: app.node.access_log().await? })))
}

/// `GET /v1/access/self`
pub(crate) async fn own(Extension(caller): Extension<Caller>) -> Reply {
    let principal = caller
        .principal()
        .map(|(id, principal)| KnownPrincipal { id, principal: principal.clone() });
    Ok(fresh(json_reply(&AccessSelf {
        principal,
        operator: caller.operator().is_some(),
        closed: caller.is_closed(),
    })))
}
