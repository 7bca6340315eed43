//! `/health/…` and `/v1/diagnosis`: the state of this node alone. For all nodes see [`super::cluster`].

use axum::extract::State;
use http::{Response, StatusCode};
use scribe_client::wire::{Diagnosis, Health};

use crate::http::app::App;
use crate::http::reply::body::ReplyBody;
use crate::http::reply::error::{Reply, fresh, json_reply, json_with_status};
use crate::http::request::caller::Caller;
use crate::http::request::operator::Operator;

/// `GET /health/live`: the process answers.
pub(crate) async fn live(State(app): State<App>, caller: Caller) -> Reply {
    Ok(health_reply(&shown_to(&caller, health(&app, None))))
}

/// `GET /health/ready`: the node takes reads and writes. It asks a majority, as a read does: a node cut off from the
/// others still believes in the last leader.
pub(crate) async fn ready(State(app): State<App>, caller: Caller) -> Reply {
    let mut found = now(&app);
    if found.reason.is_none() {
        found = health(&app, app.node.components().members.why_behind().await);
    }
    Ok(health_reply(&shown_to(&caller, found)))
}

/// `GET /v1/diagnosis`: what only the running process knows about itself.
pub(crate) async fn diagnosis(State(app): State<App>, operator: Operator) -> Reply {
    operator.confirm(&app).await?;
    Ok(fresh(json_reply(&Diagnosis {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        data_dir: app.options.data_dir.display().to_string(),
        settings: app.options.settings.clone(),
        log: (app.options.log_tail)(),
    })))
}

/// Hides from strangers how much is written to a ledger with authentication.
fn shown_to(caller: &Caller, health: Health) -> Health {
    match caller.requires_authentication() {
        true => Health { last_log_index: None, last_applied: None, current_term: 0, ..health },
        false => health,
    }
}

/// The node's state as it knows it, and the reason if it is not ready. Asks no other node.
pub(crate) fn now(app: &App) -> Health {
    let reason = match app.node.ready() {
        _ if app.stopping.is_cancelled() => Some("the node is stopping".to_owned()),
        Ok(()) => None,
        Err(reason) => Some(reason),
    };
    health(app, reason)
}

fn health(app: &App, reason: Option<String>) -> Health {
    let status = app.node.health();
    Health {
        status: if reason.is_none() { "ok" } else { "unavailable" }.to_owned(),
        reason,
        node_id: status.node_id,
        is_leader: status.is_leader,
        current_leader: status.current_leader,
        state: status.state.into(),
        last_log_index: status.last_log_index.map(|index| index.0),
        last_applied: status.last_applied.map(|index| index.0),
        current_term: status.current_term,
    }
}

fn health_reply(health: &Health) -> Response<ReplyBody> {
    let status = match health.reason {
        None => StatusCode::OK,
        Some(_) => StatusCode::SERVICE_UNAVAILABLE,
    };
    fresh(json_with_status(status, health))
}
