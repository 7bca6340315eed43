//! Reads request bodies within their limits, and reserves memory for bodies and answers.

use std::time::Duration;

use bytes::Bytes;
use http_body::Body;
use http_body_util::BodyExt as _;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::http::patience::Watch;
use crate::http::reply::error::ApiError;
use crate::limits;
use crate::node::base::budget::{Account, BUDGET_UNIT, Portion, shrink};

/// Makes an answer and reserves memory for it. The length is known only afterwards: if the answer must wait for
/// memory, it is dropped and made again.
macro_rules! within {
    ($budget:expr, |$made:ident| $length:expr, $make:expr) => {{
        let $made = $make;
        let length = $length;
        match $budget.reserve_now(length) {
            Some(share) => ($made, share),
            None => {
                drop($made);
                let share = $budget.reserve(length).await?;
                ($make, share)
            }
        }
    }};
}
pub(crate) use within;

/// Among a request's extensions, it gets the JSON body that the handler reads: the question of a recorded read.
#[derive(Debug, Clone, Default)]
pub(crate) struct BodyCopy(std::sync::Arc<std::sync::OnceLock<Bytes>>);

impl BodyCopy {
    pub(crate) fn keep(&self, body: &Bytes) {
        self.0.get_or_init(|| body.clone());
    }

    pub(crate) fn get(&self) -> Option<&Bytes> {
        self.0.get()
    }
}

/// A request body, with its share of the memory until it is dropped.
#[derive(Debug)]
pub(crate) struct ReadBody {
    pub bytes: Bytes,
    _share: Portion,
}

impl ReadBody {
    pub(crate) fn into_parts(self) -> (Bytes, Portion) {
        (self.bytes, self._share)
    }
}

/// Reads a body of at most `limit` bytes. If its length is declared, a longer body is refused unread. `too_large`
/// makes the refusal from the declared length.
///
/// # Errors
/// Too large, too slow, cut off, or no memory within [`limits::HTTP_MEMORY_WAIT_MS`]. A stalled body closes the connection
/// instead.
pub(crate) async fn read_body<B>(
    body: &mut B,
    limit: usize,
    budget: Account<'_>,
    watch: &Watch,
    too_large: impl Fn(Option<u64>) -> ApiError,
) -> Result<ReadBody, ApiError>
where
    B: Body<Data = Bytes> + Unpin,
{
    let read = collect(body, limit, budget, watch, too_large).await?;
    if let Some(wait) = watch.clock.wait_after_pause() {
        Box::pin(tokio::time::sleep(wait)).await;
    }
    Ok(read)
}

async fn collect(
    body: &mut (impl Body<Data = Bytes> + Unpin),
    limit: usize,
    budget: Account<'_>,
    watch: &Watch,
    too_large: impl Fn(Option<u64>) -> ApiError,
) -> Result<ReadBody, ApiError> {
    if body.is_end_stream() {
        return Ok(ReadBody { bytes: Bytes::new(), _share: None });
    }
    let declared = body.size_hint().exact();
    if let Some(declared) = declared
        && declared > limit as u64
    {
        return Err(too_large(Some(declared)).leaving_request_unread());
    }
    let declared = declared.map(|declared| declared as usize);
    let mut share = match declared {
        Some(declared) => budget.reserve(declared).await.map_err(unread)?,
        // Reserved once the body outgrows the free length.
        None => None,
    };
    let mut reading = watch.reading_body();
    let mut pace = Pace::default();
    let Some(first) = pace.next_data(body, budget, &share).await? else {
        return Ok(ReadBody { bytes: Bytes::new(), _share: share });
    };
    if body.is_end_stream() && first.len() <= limit {
        return Ok(ReadBody { bytes: first, _share: share });
    }
    let mut collected = Vec::new();
    let mut next = Some(first);
    while let Some(data) = next {
        let length = collected.len() + data.len();
        if length > limit {
            return Err(too_large(None).leaving_request_unread());
        }
        if share.is_none() && length > BUDGET_UNIT {
            // The client does not stall while the node waits for memory.
            drop(reading);
            share = budget.reserve(limit).await.map_err(unread)?;
            reading = watch.reading_body();
        }
        // A body of undeclared length grows as it arrives. Each step copies it, so a long one takes a last step.
        let expected = declared.unwrap_or(if length > limit / 8 { limit } else { length });
        collected.try_reserve(expected.max(length) - collected.len()).map_err(|_| {
            ApiError::overloaded("the node has no memory for this body", 1_000)
                .leaving_request_unread()
        })?;
        collected.extend_from_slice(&data);
        next = pace.next_data(body, budget, &share).await?;
    }
    drop(reading);
    shrink(&mut share, collected.capacity());
    Ok(ReadBody { bytes: collected.into(), _share: share })
}

/// How long the speed of a body is measured.
const PACE_WINDOW: Duration = Duration::from_secs(3);

/// Holds a body with reserved memory to a least speed, while other requests wait for that memory.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    /// When the present window ends, and the bytes that came in it.
    window: Option<(Instant, usize)>,
}

impl Pace {
    /// As [`next_data`]. Cancel-safe.
    ///
    /// # Errors
    /// Also if the body is too slow.
    pub(crate) async fn next_data<B>(
        &mut self,
        body: &mut B,
        budget: Account<'_>,
        held: &Portion,
    ) -> Result<Option<Bytes>, ApiError>
    where
        B: Body<Data = Bytes> + Unpin,
    {
        if held.is_none() {
            return next_data(body).await;
        }
        let least = limits::HTTP_BODY_WANTED_BYTES_PER_SECOND;
        loop {
            let (end, bytes) = self.window.get_or_insert_with(|| (Instant::now() + PACE_WINDOW, 0));
            // Boxed, because the futures of short requests must stay small.
            let next = Box::pin(tokio::time::timeout_at(*end, next_data(body))).await;
            if let Ok(next) = next {
                return next.inspect(|data| *bytes += data.as_ref().map_or(0, Bytes::len));
            }
            let found = *bytes / PACE_WINDOW.as_secs() as usize;
            if found < least && budget.budget.is_wanted() {
                let detail = format!(
                    "while other requests wait for memory, a large body must bring {least} bytes a second, found {found}"
                );
                return Err(ApiError::overloaded(detail, 1_000).leaving_request_unread());
            }
            self.window = None;
        }
    }
}

/// The next piece of a body, or `None` at its end.
///
/// # Errors
/// The connection is lost, or the chunks are malformed.
pub(crate) async fn next_data<B>(body: &mut B) -> Result<Option<Bytes>, ApiError>
where
    B: Body<Data = Bytes> + Unpin,
{
    loop {
        match body.frame().await {
            None => return Ok(None),
            Some(Err(_)) => return Err(ApiError::body_broken().leaving_request_unread()),
            // Trailers are ignored.
            Some(Ok(frame)) => match frame.into_data() {
                Ok(data) if data.is_empty() => {}
                Ok(data) => return Ok(Some(data)),
                Err(_) => {}
            },
        }
    }
}

fn unread(error: impl Into<ApiError>) -> ApiError {
    error.into().leaving_request_unread()
}

/// Parses the JSON body of a request.
///
/// # Errors
/// The body is not the JSON that the route expects.
pub(crate) fn from_json<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    scribe_client::wire::json::from_slice(body).map_err(|error| {
        ApiError::bad_request(format!("the body is not the JSON this route takes: {error}"))
            .hint("/openapi.json describes every body")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::reply::body::ReplyBody;
    use crate::node::base::budget::Budget;
    use std::sync::atomic::AtomicUsize;
    use std::sync::atomic::Ordering::Relaxed;

    #[tokio::test]
    async fn large_answers_wait_for_memory() {
        let budget = Budget::new(4 * BUDGET_UNIT, "answers");
        let made = AtomicUsize::new(0);
        let make = async |units: usize| -> Result<ReplyBody, ApiError> {
            let (mut reply, share) = within!(budget.of(None), |reply| reply.length(), {
                made.fetch_add(1, Relaxed);
                ReplyBody::full(vec![1; units * BUDGET_UNIT])
            });
            reply.hold(share);
            Ok(reply)
        };
        let mut unread = make(3).await.unwrap();
        let sent = unread.frame().await.unwrap().unwrap();
        drop(unread);
        let mut next = Box::pin(make(2));
        assert!(futures::poll!(&mut next).is_pending());
        assert!(budget.is_wanted());
        // A short answer does not wait.
        make(1).await.unwrap();
        drop(sent);
        // This answer was made, dropped, and made again.
        let next = next.await.unwrap();
        assert_eq!((next.length(), made.load(Relaxed)), (2 * BUDGET_UNIT, 4));
        assert!(!budget.is_wanted());
        drop(next);
        // An answer longer than the whole budget takes all of it.
        make(9).await.unwrap();
    }
}
