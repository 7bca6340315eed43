//! Keeps several appends in flight to one follower, and gives openraft the results in their order.
//!
//! The first append of a stream travels alone. It opens the connection, and its response says whether the follower takes
//! more at once. Any result but a full success ends the stream, and openraft starts again from what was acknowledged.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use futures::stream::{FuturesOrdered, Stream, StreamExt as _};
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use openraft::type_config::alias::LogIdOf;

use super::type_config::TypeConfig;
use crate::consensus::peers::messages::AppendRange;
use crate::limits::MIB;

const APPENDS_MAX: usize = 128;
/// With so many bytes unanswered, no further append begins. That bounds what a stalled follower costs.
const BYTES_MAX: usize = 16 * MIB;

type Request = AppendEntriesRequest<TypeConfig>;
pub(super) type Outcome = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>;
pub(super) type Call<'a> = BoxFuture<'a, Result<Reply, RPCError<TypeConfig>>>;

pub(super) struct Reply {
    pub result: AppendResult<TypeConfig>,
    /// Whether the follower takes further appends while it syncs one.
    pub pipelines: bool,
}

struct PendingAppend {
    last: Option<LogIdOf<TypeConfig>>,
    bytes: usize,
}

pub(super) struct Pipeline<'a, S, F> {
    /// `None` when no further append is sent.
    requests: Option<S>,
    send: F,
    calls: FuturesOrdered<Call<'a>>,
    sent: VecDeque<PendingAppend>,
    pipelines: bool,
}

impl<'a, S, F> Pipeline<'a, S, F>
where
    F: FnMut(Request, bool) -> (usize, Call<'a>),
{
    /// `send` is told whether earlier appends are unanswered. It returns the length of the message, and the call.
    pub(super) fn new(requests: S, send: F) -> Self {
        let (calls, sent) = (FuturesOrdered::new(), VecDeque::new());
        Self { requests: Some(requests), send, calls, sent, pipelines: false }
    }

    fn has_capacity(&self) -> bool {
        self.sent.len() < if self.pipelines { APPENDS_MAX } else { 1 }
            && self.sent.iter().map(|sent| sent.bytes).sum::<usize>() < BYTES_MAX
    }

    fn begin(&mut self, request: Request) {
        let last = AppendRange::of(&request).last;
        let (bytes, call) = (self.send)(request, !self.sent.is_empty());
        self.sent.push_back(PendingAppend { last, bytes });
        self.calls.push_back(call);
    }

    /// Returns the outcome of the oldest append.
    fn finish(&mut self, reply: Result<Reply, RPCError<TypeConfig>>) -> Outcome {
        let last = self.sent.pop_front().and_then(|append| append.last);
        self.pipelines = reply.as_ref().is_ok_and(|reply| reply.pipelines);
        let outcome = reply.map(|reply| reply.result);
        if !matches!(&outcome, Ok(Ok(matching)) if *matching == last) {
            (self.requests, self.calls) = (None, FuturesOrdered::new());
            self.sent.clear();
        }
        outcome
    }
}

impl<'a, S, F> Stream for Pipeline<'a, S, F>
where
    S: Stream<Item = Request> + Unpin,
    F: FnMut(Request, bool) -> (usize, Call<'a>) + Unpin,
{
    type Item = Outcome;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Outcome>> {
        let this = self.get_mut();
        loop {
            // This also sends the newest append, before the next one is read.
            if let Poll::Ready(Some(reply)) = this.calls.poll_next_unpin(context) {
                return Poll::Ready(Some(this.finish(reply)));
            }
            let has_capacity = this.has_capacity();
            match &mut this.requests {
                Some(requests) if has_capacity => {
                    match std::task::ready!(requests.poll_next_unpin(context)) {
                        Some(request) => this.begin(request),
                        None => this.requests = None,
                    }
                }
                None if this.sent.is_empty() => return Poll::Ready(None),
                _ => return Poll::Pending,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures::FutureExt as _;
    use futures::channel::oneshot;
    use futures::stream::{self, BoxStream};
    use parking_lot::Mutex;

    use super::*;
    use crate::consensus::peers::messages::AppendResponse;
    use crate::consensus::raft::acknowledged::tests::request;

    /// A response, and whether the follower pipelines.
    type Response = (AppendResponse, bool);

    struct Link {
        results: BoxStream<'static, Outcome>,
        unanswered: Arc<Mutex<VecDeque<oneshot::Sender<Response>>>>,
    }

    impl Link {
        /// Appends with these numbers of entries, each of `bytes`.
        fn new(counts: &[u64], bytes: usize) -> Link {
            let at = |at: usize| request(1, counts[..at].iter().sum(), counts[at]);
            let requests = stream::iter((0..counts.len()).map(at).collect::<Vec<_>>());
            let unanswered = Arc::<Mutex<VecDeque<_>>>::default();
            let queue = Arc::clone(&unanswered);
            let results = Pipeline::new(requests, move |request, _| {
                let (sender, reply) = oneshot::channel();
                queue.lock().push_back(sender);
                let range = AppendRange::of(&request);
                let call = reply.map(move |reply| {
                    let (response, pipelines): Response = reply.unwrap();
                    Ok(Reply { result: response.into_result(range).unwrap(), pipelines })
                });
                (bytes, call.boxed())
            });
            let mut link = Link { results: results.boxed(), unanswered };
            assert!(link.results.next().now_or_never().is_none());
            link
        }

        /// Acknowledges one of the unanswered appends. Returns the log indexes that openraft then hears.
        fn acknowledge(&mut self, which: usize, pipelines: bool) -> Vec<u64> {
            let reply = (AppendResponse::Success, pipelines);
            assert!(self.unanswered.lock().remove(which).unwrap().send(reply).is_ok());
            let ready = std::iter::from_fn(|| self.results.next().now_or_never().flatten());
            ready.map(|outcome| outcome.unwrap().unwrap().unwrap().index).collect()
        }
    }

    #[test]
    fn appends_in_flight_are_bounded_and_need_the_followers_word() {
        for (bytes, pipelines, expected) in
            [(1, true, APPENDS_MAX), (4 * MIB, true, 4), (1, false, 1)]
        {
            let mut link = Link::new(&[1; 200], bytes);
            assert_eq!(link.unanswered.lock().len(), 1);
            link.acknowledge(0, pipelines);
            assert_eq!(link.unanswered.lock().len(), expected);
        }
    }

    #[test]
    fn results_keep_their_order_and_end_at_the_first_failure() {
        let mut link = Link::new(&[1; 5], 1);
        assert_eq!(link.acknowledge(0, true), [1]);
        assert!(link.acknowledge(1, true).is_empty());
        assert_eq!(link.acknowledge(0, true), [2, 3]);
        assert!(link.acknowledge(1, true).is_empty());
        let conflict = (AppendResponse::Conflict, true);
        assert!(link.unanswered.lock().pop_front().unwrap().send(conflict).is_ok());
        let rest: Vec<_> = link.results.collect().now_or_never().unwrap();
        assert!(matches!(rest[..], [Ok(Err(_))]));
    }
}
