//! `/v1/erasures/plans`, `/orders`, `/files` and `/runs`: the requests about erasures that may take long.

use std::sync::Arc;

use axum::RequestExt as _;
use axum::extract::rejection::ExtensionRejection;
use axum::extract::{FromRequestParts, Request};
use http::HeaderMap;
use http::request::Parts;
use scribe_client::ErrorCode;
use scribe_client::wire::{ErasureRunsRequest, ForgetRequest, OrderFileRequest, OrderRequest};
use scribe_proof::erasure::Erasure;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::erasures::{names_no_stranger, sees};
use super::prove;
use super::transactions::read_json;
use crate::http::app::App;
use crate::http::reply::error::{ApiError, Reply, fresh};
use crate::http::reply::progress::{accepts_progress, reply_when_done};
use crate::http::request::body::from_json;
use crate::http::request::caller::{Caller, Needs};
use crate::http::request::operator::Operator;
use crate::ledger::erasures::Erasures;
use crate::limits;
use crate::node::erasing::forget::caller::{OrderCaller, Visibility};
use crate::node::erasing::forget::writing::OrderFailure;
use crate::node::{Purpose, Writer};
use crate::world::blocking;

/// Longest body with a [`ForgetRequest`], in bytes.
const REQUEST_LENGTH_MAX: usize = 2 * 1_024 * 1_024;

impl Visibility for Caller {
    fn sees_entry(&self, all: &Erasures, entry: &Erasure) -> bool {
        sees(self, all, entry) && names_no_stranger(self, all, entry)
    }

    fn sees_key(&self, key: &[u8]) -> bool {
        self.check(Needs::Names).is_ok() || self.reads(key).is_ok()
    }
}

/// One request to these routes.
#[derive(Clone)]
pub(crate) struct Exchange {
    app: App,
    caller: Caller,
    fields: HeaderMap,
    of_order: OrderCaller,
}

impl FromRequestParts<App> for Exchange {
    type Rejection = ExtensionRejection;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, Self::Rejection> {
        let caller = Caller::from_request_parts(parts, app).await?;
        let of_order = OrderCaller {
            writer: caller.writer(app),
            visibility: Arc::new(caller.clone()),
            progress: Arc::default(),
        };
        Ok(Exchange { app: app.clone(), caller, fields: parts.headers.clone(), of_order })
    }
}

impl Exchange {
    /// Reads the body of an operator, or of a principal with some permission to erase. The node checks the keys.
    async fn read<T: DeserializeOwned + Send + 'static>(
        &mut self,
        mut request: Request,
        length_max: usize,
    ) -> Result<T, ApiError> {
        let app = &self.app;
        let is_principal = self.caller.principal().is_some();
        let operator =
            if is_principal { None } else { Some(request.extract_parts::<Operator>().await?) };
        let body = read_json(app, request, length_max).await?;
        if let Some(operator) = operator {
            operator.confirm(app).await?;
            self.of_order.writer = Writer::Operator(app.node.health().node_id);
        }
        if let Some((id, principal)) = self.caller.principal() {
            app.node.base().barrier().await?;
            if app.node.base().with_erasures(|all| all.permissions_of(id).next().is_none())? {
                let name = &principal.name;
                return Err(ApiError::forbidden(format!("`{name}` may not erase")).hint(format!(
                    "an operator can grant it: `scribe access change {name} --erase PREFIX/`, with its other permissions"
                )));
            }
        }
        let bytes = body.bytes.clone();
        blocking::run(move || from_json(&bytes)).await?
    }

    /// A count of results tells of the values.
    fn expect_readable(&self, request: &ForgetRequest) -> Result<(), ApiError> {
        request.searches.iter().try_for_each(|search| self.caller.reads_name(&search.prefix))
    }

    async fn reply<T, F>(self, work: impl FnOnce(Exchange) -> F) -> Reply
    where
        T: Serialize + Send + 'static,
        F: Future<Output = Result<T, ApiError>> + Send + 'static,
    {
        let progress = accepts_progress(&self.fields).then(|| Arc::clone(&self.of_order.progress));
        let work = work(self);
        let written = async move {
            let result = work.await?;
            Ok(blocking::run(move || serde_json::to_vec(&result).unwrap_or_default()).await?)
        };
        reply_when_done(Box::pin(written), progress).await.map(fresh)
    }

    /// The response may have begun long ago, and nothing is told after a revocation.
    async fn if_still_allowed<T>(
        &self,
        outcome: Result<T, impl Into<ApiError>>,
    ) -> Result<T, ApiError> {
        self.caller.check_again(&self.app, Purpose::Read).await?;
        outcome.map_err(Into::into)
    }
}

/// `POST /v1/erasures/plans`
pub(crate) async fn plan(mut exchange: Exchange, request: Request) -> Reply {
    let asked: ForgetRequest = exchange.read(request, REQUEST_LENGTH_MAX).await?;
    exchange.expect_readable(&asked)?;
    let work = |it: Exchange| async move {
        let mut plan = it
            .if_still_allowed(
                it.app.node.components().erasing.plan_forget(&asked, &it.of_order).await,
            )
            .await?;
        plan.notes.extend(crate::node::access::reads::notes_for_forgetting(
            &*it.app.node.base().access().await?,
            &asked,
        ));
        Ok(plan)
    };
    exchange.reply(work).await
}

/// `POST /v1/erasures/orders`
pub(crate) async fn order(mut exchange: Exchange, request: Request) -> Reply {
    let asked: OrderRequest = exchange.read(request, limits::JSON_BODY_LENGTH_MAX).await?;
    let work = |it: Exchange| async move {
        it.app.node.components().erasing.send_order(asked, &it.of_order).await.map_err(failed)
    };
    exchange.reply(work).await
}

fn failed(OrderFailure { cause, has_written }: OrderFailure) -> ApiError {
    if !has_written {
        return cause.into();
    }
    // The codes of most causes say that nothing was done.
    ApiError::new(ErrorCode::UnknownOutcome, format!("a part of the order is written: {cause}"))
        .hint("a rerun finishes it")
}

/// `GET /v1/erasures/orders/{reference}`
pub(crate) async fn status(exchange: Exchange, request: Request) -> Reply {
    // No character of a reference needs an escape.
    let reference = request.uri().path().rsplit('/').next().unwrap_or_default().to_owned();
    let work = |it: Exchange| async move {
        it.if_still_allowed(
            it.app.node.components().erasing.order_status(&reference, &it.of_order).await,
        )
        .await
    };
    exchange.reply(work).await
}

/// `GET /v1/erasures/orders`
pub(crate) async fn open_orders(exchange: Exchange) -> Reply {
    let work = |it: Exchange| async move {
        it.if_still_allowed(it.app.node.components().erasing.open_orders(&it.of_order).await).await
    };
    exchange.reply(work).await
}

/// `POST /v1/erasures/runs`
pub(crate) async fn runs(mut exchange: Exchange, request: Request) -> Reply {
    let asked: ErasureRunsRequest = exchange.read(request, limits::JSON_BODY_LENGTH_MAX).await?;
    let work = |it: Exchange| async move {
        let erasing = &it.app.node.components().erasing;
        it.if_still_allowed(erasing.find_runs(asked, it.of_order.writer).await).await
    };
    exchange.reply(work).await
}

/// `POST /v1/erasures/files`
pub(crate) async fn file(mut exchange: Exchange, request: Request) -> Reply {
    let asked: OrderFileRequest = exchange.read(request, REQUEST_LENGTH_MAX).await?;
    exchange.expect_readable(&asked.request)?;
    let work = |it: Exchange| async move {
        let node = it.app.node.clone();
        let draft = node.components().erasing.draft_page(&asked, &it.of_order).await?;
        let size = draft.size();
        let published = match prove::witnessed(&it.app, &it.fields, size)
            .await?
            .or_else(|| node.checkpoint_covering(size))
        {
            Some(published) => published,
            None => node
                .base()
                .publish(size)
                .await
                .map_err(|error| ApiError::not_published(error.to_string(), None))?,
        };
        let page = it
            .app
            .read_tiles(move || node.components().erasing.finish_page(draft, &published))
            .await?;
        it.if_still_allowed(page).await
    };
    exchange.reply(work).await
}
