//! Forgets a person: a plan, its order, and the order's file. [`crate::order_file`] verifies that file.

use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Call, Client, not_understood, read_pieces};
use crate::error::{Error, TransportError};
use crate::retry::{Failure, Safety};
use crate::wire::{
    ErasureRuns, ErasureRunsRequest, ForgetPlan, ForgetRequest, MEDIA_NDJSON, OpenOrders,
    OrderFilePage, OrderFileRequest, OrderRequest, OrderStatus, Problem, QueryProgress,
    RemainingValues, json,
};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Gets the progress of a long call, about once a second.
pub type ShowProgress<'a> = &'a (dyn Fn(QueryProgress) + Sync);

/// A line of a long response that is not its result.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum OtherLine {
    Progress(QueryProgress),
    Error(Box<Problem>),
}

/// How far [`Client::forget`] has come.
#[derive(Clone, Debug)]
#[must_use = "only `Done` means that the person is forgotten"]
#[non_exhaustive]
pub enum ForgetOutcome {
    /// The bytes of all values are gone, except those that holds keep.
    Done {
        /// The order's file.
        file: String,
        /// What holds keep.
        remains: RemainingValues,
        /// Those of the plan. Log them: they say which name or filter has found nothing.
        notes: Vec<String>,
    },
    /// The order is done, but other values stay that no hold keeps.
    Incomplete {
        /// The order's file, which says so. It is empty if nothing was erased or held.
        file: String,
        /// What stays, and why.
        remains: RemainingValues,
    },
    /// Requests wait. Repeat the call after their confirmation.
    Waiting(Box<OrderStatus>),
    /// The places have no value, and the order has no entry. The plan's notes say which name may be wrong.
    NothingFound(Vec<String>),
}

impl Client {
    /// Erases what no hold keeps of a person's data, for good, and waits until the bytes are gone. That can take an hour
    /// or more. After an error or a timeout of your own, the same call finishes the order.
    ///
    /// ```no_run
    /// use scribe_client::client::ForgetOutcome;
    /// use scribe_client::wire::ForgetRequest;
    ///
    /// # async fn run(client: scribe_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let request = ForgetRequest::new("T-17").prefix("customers/1042/").search("audit/", "user.id=u-1042");
    /// match client.forget(&request).await? {
    ///     ForgetOutcome::Done { file, .. } => std::fs::write("T-17.jsonl", file)?,
    ///     other => println!("not done: {other:?}"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`]. The code is `invalid_argument` for a filter that may mean more than it says.
    pub async fn forget(&self, request: &ForgetRequest) -> Result<ForgetOutcome, Error> {
        let ForgetPlan { parts, since, notes, .. } = self.plan_forget(request, &|_| {}).await?;
        let status =
            self.send_order(&OrderRequest::erase(&request.reference, parts), &|_| {}).await?;
        if !status.waiting.is_empty() {
            return Ok(ForgetOutcome::Waiting(Box::new(status)));
        }
        while let Some(newest) = status.newest
            && self.erasure(newest).await?.closed_by.is_none()
        {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let mut asked = OrderFileRequest::new(request.clone(), since);
        let mut file = String::new();
        let remains = loop {
            let page = self.order_file(&asked, &|_| {}).await?;
            file += &page.text;
            match page.remains {
                Some(remains) => break remains,
                None => asked.cursor = page.next,
            }
        };
        Ok(if remains.left > 0 || remains.undecided > 0 {
            ForgetOutcome::Incomplete { file, remains }
        } else if file.is_empty() {
            ForgetOutcome::NothingFound(notes)
        } else {
            ForgetOutcome::Done { file, remains, notes }
        })
    }

    /// Finds what [`Self::forget`] would erase, and what would stay. It writes nothing.
    ///
    /// # Errors
    /// As [`Self::forget`].
    pub async fn plan_forget(
        &self,
        request: &ForgetRequest,
        progress: ShowProgress<'_>,
    ) -> Result<ForgetPlan, Error> {
        self.call_long("/v1/erasures/plans", request, Safety::Read, progress).await
    }

    /// Erases the parts of a plan, or confirms or cancels the requests of an order.
    ///
    /// # Errors
    /// See [`Error`]. The code is `held` if a hold came after the plan.
    pub async fn send_order(
        &self,
        request: &OrderRequest,
        progress: ShowProgress<'_>,
    ) -> Result<OrderStatus, Error> {
        // The reference does the work of an idempotency key.
        let safety =
            if request.dry_run { Safety::Read } else { Safety::Write(Some(&request.reference)) };
        let status: OrderStatus =
            self.call_long("/v1/erasures/orders", request, safety, progress).await?;
        self.acknowledge(status.tree_size.saturating_sub(1));
        Ok(status)
    }

    /// Says how far an order is.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn order_status(&self, reference: &str) -> Result<OrderStatus, Error> {
        // A proxy may decode and normalize a path, and would then ask for another order.
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
        if !reference.starts_with(|first: char| first.is_ascii_alphanumeric())
            || !reference.chars().all(is_allowed)
        {
            return Err(Error::InvalidArgument(format!(
                "invalid reference {reference:?}: it must begin with a letter or digit, and contain only A-Z a-z 0-9 - _ ."
            )));
        }
        let call = Call::get(format!("/v1/erasures/orders/{reference}"));
        self.read_last_line(call, Safety::Read, &|_| {}).await
    }

    /// Lists the orders that need a rerun, because a hold no longer keeps some of their values.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn open_orders(&self) -> Result<OpenOrders, Error> {
        self.read_last_line(Call::get("/v1/erasures/orders"), Safety::Read, &|_| {}).await
    }

    /// Shortens a list of versions, so that its erasure needs fewer entries. It writes nothing.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn erasure_runs(&self, request: &ErasureRunsRequest) -> Result<ErasureRuns, Error> {
        self.call_long("/v1/erasures/runs", request, Safety::Read, &|_| {}).await
    }

    /// Fetches a page of the file of an order that is done. It has either `next` or `remains`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn order_file(
        &self,
        request: &OrderFileRequest,
        progress: ShowProgress<'_>,
    ) -> Result<OrderFilePage, Error> {
        let page: OrderFilePage =
            self.call_long("/v1/erasures/files", request, Safety::Read, progress).await?;
        if page.next.is_some() == page.remains.is_some() {
            return Err(Error::UnexpectedAnswer(
                "a page must have either `next` or `remains`".to_owned(),
            ));
        }
        Ok(page)
    }

    async fn call_long<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
        safety: Safety<'_>,
        progress: ShowProgress<'_>,
    ) -> Result<T, Error> {
        self.read_last_line(Call::post(path, body)?, safety, progress).await
    }

    /// The node sends its progress each second, and then the result or an error.
    async fn read_last_line<T: DeserializeOwned>(
        &self,
        mut call: Call,
        safety: Safety<'_>,
        progress: ShowProgress<'_>,
    ) -> Result<T, Error> {
        call.header("accept", MEDIA_NDJSON)?;
        let show = |piece: &[u8]| {
            if let Ok(OtherLine::Progress(so_far)) = serde_json::from_slice(piece) {
                progress(so_far);
            }
        };
        let attempt = || async {
            let body = call.body.clone().unwrap_or_default();
            let timeout = self.inner.retry.attempt_timeout(body.len());
            let (response, server) = self.open(&call, Some(body), timeout).await?;
            let read = read_pieces(response, self.inner.answer_length_max, &show).await;
            read.and_then(last_line).map_err(|failure| self.leave_server(server, failure))
        };
        let line = self.repeat(&call, safety, attempt).await?;
        json::from_slice(&line).map_err(|error| not_understood(&call, &error))
    }
}

fn last_line(body: bytes::Bytes) -> Result<bytes::Bytes, Failure> {
    let start = memchr::memrchr(b'\n', body.trim_ascii_end()).map_or(0, |at| at + 1);
    match serde_json::from_slice(&body[start..]) {
        Ok(OtherLine::Error(problem)) => Err(Failure::refused(*problem, None)),
        Ok(OtherLine::Progress(_)) => Err(Failure::transport(TransportError::Broken(
            "the response ends before its result".to_owned(),
        ))),
        Err(_) => Ok(body.slice(start..)),
    }
}
