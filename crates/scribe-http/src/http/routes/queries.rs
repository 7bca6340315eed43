//! `/v1/query`: the versions that match a filter, page by page. A `POST` also has the carry of the page before.

use std::sync::Arc;

use axum::extract::{Request, State};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use scribe_client::wire::{CARRY_LENGTH_MAX, EventRoles, QueryEntry};
use scribe_proof::filter::{Content, Version};
use scribe_proof::query::Outcome;

use super::convert::{self, View};
use super::question::{parameters_of, refusal_of, refusal_of_page, resolve};
use super::transactions::read_json;
use crate::http::app::{App, caught_up};
use crate::http::reply::error::{ApiError, Reply, fresh, json_reply};
use crate::http::request::body::BodyCopy;
use crate::http::request::caller::Caller;
use crate::http::request::query::{Parameters, Query};
use crate::node::Entry;
use crate::node::reading::query::PageWanted;
use crate::node::reading::question::{Assurance, QuestionError};
use crate::node::reading::summary::SummarizedPage;
use crate::world::blocking;

/// `GET /v1/query` and `POST /v1/query`
pub(crate) async fn query(State(app): State<App>, caller: Caller, mut request: Request) -> Reply {
    let (uri, fields) = (request.uri().clone(), request.headers().clone());
    let parameters = Query::parse(uri.query(), Parameters::of(&request))?;
    let limit = match parameters.number("limit")? {
        Some(0) => 0,
        _ => parameters.limit()?,
    };
    let assurance = Assurance::Node(parameters.consistency()?);
    let asked = parameters_of(&app, &caller, &parameters, assurance)?;
    let has_chart = parameters.flag("chart")?;
    let cursor = parameters.bytes("cursor").map(|text| URL_SAFE_NO_PAD.decode(text));
    let cursor = cursor.transpose().map_err(|_| refusal_of(&app, QuestionError::Cursor))?;
    // A carry is no part of the question, and has names from the events, so the record of a read must not keep it.
    request.extensions_mut().remove::<BodyCopy>();
    let body = match *request.method() {
        http::Method::POST => Some(read_json(&app, request, CARRY_LENGTH_MAX).await?),
        _ => None,
    };
    let carry = body.as_ref().map(|body| body.bytes.clone()).unwrap_or_default();
    let resolved = resolve(&app, &caller, &asked, cursor.as_deref(), &fields).await?;
    let may_read_all = caller.reads_range(&Bytes::new(), None).is_ok();
    let wanted =
        PageWanted { has_chart, may_read_all, ..PageWanted::new(resolved.question.clone(), limit) };
    let reading = &app.node.components().reading;
    let (SummarizedPage { mut page, listed }, turn) = caught_up!(app, {
        let turn = app.scans.take(caller.claimant()).await;
        let turn = Arc::new(turn.ok_or_else(|| refusal_of(&app, QuestionError::Busy))?);
        let held = Box::new(Arc::clone(&turn));
        let found = reading.query(resolved.clone(), wanted.clone(), carry.clone(), held).await;
        found.map(|found| (found, turn)).map_err(refusal_of_page)
    })?;
    // A page may have megabytes, so the turn lasts until it is written.
    let write = move || {
        let _turn = turn;
        for (entry, evaluated) in listed {
            let mut told = QueryEntry::new(convert::entry(&entry, View::WHOLE), evaluated.event_ms);
            if let Outcome::Undecided(reason) = evaluated.outcome {
                told.undecided = Some(reason.name().to_owned());
            }
            told.roles = roles_of(&wanted.question.query, &entry);
            page.entries.push(told);
        }
        fresh(json_reply(&page))
    };
    Ok(blocking::run(write).await?)
}

fn roles_of(query: &scribe_proof::query::Query, entry: &Entry) -> Option<EventRoles> {
    query.is_described().then_some(())?;
    // The page has parsed both already.
    let (leaf, metadata, value) =
        (entry.parsed().ok()?, entry.metadata().unwrap_or_default(), entry.value());
    query.roles(&Version::of(&leaf, Content::Value(&value, &metadata))).map(Into::into)
}
