//! When a call is repeated, and what is known after the last attempt.
//!
//! - A failure that may pass is repeated until the deadline, after 100, 200, 400, 400 … ms, or as the node asks.
//! - With several nodes, the next one is asked at once if it may do better. Pauses come between rounds.
//! - After a node that did not answer until the deadline, one other node is still asked.
//! - After an unknown outcome, a write is repeated only under an idempotency key. The outcome stays unknown until an
//!   attempt succeeds or is refused for good, which settles the key.

use std::time::Duration;

use tokio::time::Instant;

use crate::code::ErrorCode;
use crate::error::{Error, TransportError};
use crate::wire::Problem;

/// How long calls are repeated, and how long one attempt may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryPolicy {
    /// No attempt begins after this time, except one at another node if the last node did not answer. 10 s unless set;
    /// zero means a single attempt.
    pub deadline: Duration,
    /// How long one attempt may wait for its answer to begin, plus one second per MiB sent. 12 s unless set: a node
    /// gives up after 10 s and then says why.
    pub attempt_timeout: Duration,
}

impl Default for RetryPolicy {
    fn default() -> RetryPolicy {
        RetryPolicy { deadline: Duration::from_secs(10), attempt_timeout: Duration::from_secs(12) }
    }
}

impl RetryPolicy {
    /// How long an attempt that sends `body_length` bytes may wait for its answer to begin.
    pub(crate) fn attempt_timeout(&self, body_length: usize) -> Duration {
        let sending = Duration::from_millis(body_length as u64 / 1_049);
        self.attempt_timeout.saturating_add(sending)
    }
}

/// The pause after this many failed attempts (from 1).
pub(crate) fn backoff(failures: u32) -> Duration {
    Duration::from_millis(100 << failures.saturating_sub(1).min(2))
}

/// What a failed attempt may have done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Certainly nothing.
    None,
    /// Perhaps the write.
    Unknown,
    /// The write is in the ledger, only its checkpoint is missing. A retry without a key would write it twice.
    Appended,
}

#[derive(Debug)]
pub(crate) struct Failure {
    pub error: Error,
    pub effect: Effect,
    pub retryable: bool,
    /// No attempt under this idempotency key will be appended, not even one still on its way.
    pub for_good: bool,
    /// The node asks for at least this pause.
    pub after: Option<Duration>,
    /// Another node may do better: this one cannot be reached, or has no leader.
    pub elsewhere: bool,
}

impl Failure {
    pub(crate) fn refused(problem: Problem, retry_after: Option<Duration>) -> Failure {
        let effect = match problem.error_code() {
            Some(ErrorCode::UnknownOutcome) => Effect::Unknown,
            // The fault may have come after the append.
            Some(ErrorCode::Internal | ErrorCode::Damaged) => Effect::Unknown,
            Some(ErrorCode::NotPublished) => Effect::Appended,
            Some(_) => Effect::None,
            // A newer node's code: classified by its status.
            None if problem.is_from_node() && matches!(problem.status, ..500 | 503) => Effect::None,
            // A proxy that finds the request too large does not forward it whole.
            None if matches!(problem.status, 411 | 413 | 414 | 431) => Effect::None,
            // For another reason, it may have forwarded the request, whatever its status.
            None => Effect::Unknown,
        };
        let elsewhere = match problem.error_code() {
            Some(code) => matches!(
                code,
                ErrorCode::NotApplied
                    | ErrorCode::NotLeader
                    | ErrorCode::Unavailable
                    | ErrorCode::UnknownOutcome
            ),
            // From a load balancer whose node is gone.
            None => matches!(problem.status, 502..=504),
        };
        let for_good = matches!(
            problem.error_code(),
            Some(ErrorCode::ConditionFailed | ErrorCode::Erased | ErrorCode::IdempotencyMismatch)
        );
        Failure {
            retryable: problem.is_retryable(),
            for_good,
            elsewhere,
            after: problem.retry_after_ms.map(Duration::from_millis).or(retry_after),
            effect,
            error: Error::Server(Box::new(problem)),
        }
    }

    pub(crate) fn transport(error: TransportError) -> Failure {
        let effect = match error {
            TransportError::Connect(_) | TransportError::Certificate(_) => Effect::None,
            _ => Effect::Unknown,
        };
        Failure {
            // A retry gets the same certificate.
            retryable: !matches!(error, TransportError::Certificate(_)),
            error: Error::Transport(error),
            for_good: false,
            effect,
            after: None,
            elsewhere: true,
        }
    }

    pub(crate) fn unexpected(text: String) -> Failure {
        Failure {
            error: Error::UnexpectedAnswer(text),
            effect: Effect::Unknown,
            retryable: false,
            for_good: false,
            after: None,
            elsewhere: false,
        }
    }
}

/// Whether a call may be repeated after an unknown outcome.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Safety<'a> {
    /// Always.
    Read,
    /// Only under an idempotency key, if the write has one.
    Write(Option<&'a str>),
}

/// Calls `attempt` until it succeeds or must not be repeated. `nodes` is how many nodes can be asked.
pub(crate) async fn run<T, F, A>(
    policy: &RetryPolicy,
    nodes: usize,
    safety: Safety<'_>,
    mut attempt: A,
) -> Result<T, Error>
where
    A: FnMut() -> F,
    F: Future<Output = Result<T, Failure>>,
{
    let mut pauses = Pauses {
        end: Instant::now() + policy.deadline,
        late: !policy.deadline.is_zero(),
        nodes,
        asked: 0,
        rounds: 0,
    };
    let mut unknown = false;
    // An attempt that certainly appended decides the final error.
    let mut appended: Option<Error> = None;
    loop {
        let failure = match attempt().await {
            Ok(answer) => return Ok(answer),
            Err(failure) => failure,
        };
        let Safety::Write(idempotency_key) = safety else {
            if failure.retryable && pauses.next(&failure).await {
                continue;
            }
            return Err(failure.error);
        };
        unknown |= failure.effect == Effect::Unknown;
        let (effect, retryable, for_good) = (failure.effect, failure.retryable, failure.for_good);
        let wrote = unknown || appended.is_some() || effect == Effect::Appended;
        let may_repeat = retryable && (!wrote || idempotency_key.is_some());
        let repeat = may_repeat && pauses.next(&failure).await;
        let error = match effect {
            Effect::Appended => {
                appended = Some(failure.error);
                None
            }
            Effect::None | Effect::Unknown => Some(failure.error),
        };
        if repeat {
            continue;
        }
        if let Some(mut appended) = appended {
            // An upload has the empty key here: each of its lines has its own.
            if let Error::Server(problem) = &mut appended
                && let Some(key) = idempotency_key.filter(|key| !key.is_empty())
            {
                problem.hint = Some(format!(
                    "the entry is safe; read it later, or retry with the idempotency key {key}"
                ));
                problem.idempotency_key = Some(key.to_owned());
            }
            return Err(appended);
        }
        let Some(error) = error else { continue };
        // Without a key, an earlier attempt's entry may be why the condition fails.
        let settled = for_good && idempotency_key.is_some();
        if unknown && !settled {
            return Err(Error::OutcomeUnknown {
                idempotency_key: idempotency_key.map(str::to_owned),
                last: Box::new(error),
            });
        }
        return Err(error);
    }
}

struct Pauses {
    /// No attempt begins after it.
    end: Instant,
    /// Whether one attempt at another node may still begin after `end`.
    late: bool,
    /// How many nodes can be asked.
    nodes: usize,
    /// Nodes asked since the last pause, without the current one.
    asked: usize,
    /// Pauses so far.
    rounds: u32,
}

impl Pauses {
    /// Waits before the next attempt. Returns `false` if that would begin too late.
    async fn next(&mut self, failure: &Failure) -> bool {
        if failure.elsewhere && self.asked + 1 < self.nodes {
            self.asked += 1;
            if Instant::now() < self.end {
                return true;
            }
            let unanswered =
                matches!(failure.error, Error::Transport(TransportError::TimedOut { .. }));
            return unanswered && std::mem::take(&mut self.late);
        }
        self.asked = 0;
        self.rounds = self.rounds.saturating_add(1);
        // Up to a quarter longer, so that clients refused together do not return together.
        let backoff = backoff(self.rounds).mul_f64(1.0 + rand::random::<f64>() / 4.0);
        let next = Instant::now() + backoff.max(failure.after.unwrap_or_default());
        if next > self.end {
            return false;
        }
        tokio::time::sleep_until(next).await;
        true
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    fn refused(code: ErrorCode) -> Failure {
        Failure::refused(Problem::new(code, "found"), None)
    }

    fn broken() -> Failure {
        Failure::transport(TransportError::Broken("reset".into()))
    }

    fn unreachable() -> Failure {
        Failure::transport(TransportError::Connect("refused".into()))
    }

    /// Runs a scripted call, whose last answer repeats. Compares its outcome and number of attempts.
    async fn check(safety: Safety<'_>, script: &[fn() -> Result<(), Failure>], expected: &str) {
        let start = Instant::now();
        let attempts = Cell::new(0);
        let result = run(&RetryPolicy::default(), 1, safety, || {
            let at = attempts.get();
            attempts.set(at + 1);
            std::future::ready(script[at.min(script.len() - 1)]())
        })
        .await;
        let outcome = match result {
            Ok(()) => "ok".to_owned(),
            Err(Error::OutcomeUnknown { idempotency_key, .. }) => {
                format!("unknown under {}", idempotency_key.as_deref().unwrap_or("nothing"))
            }
            Err(Error::Server(problem)) => problem.code,
            Err(Error::Transport(TransportError::Connect(text))) => text,
            Err(error) => panic!("{error}"),
        };
        let tries = if attempts.get() > 9 { "many".into() } else { attempts.get().to_string() };
        assert_eq!(format!("{outcome}, {tries}"), expected);
        assert!(start.elapsed() <= Duration::from_secs(10));
    }

    const READ: Safety<'_> = Safety::Read;
    const SAFE: Safety<'_> = Safety::Write(Some("k"));
    const UNSAFE: Safety<'_> = Safety::Write(None);

    // [RETRY-3]
    #[tokio::test(start_paused = true)]
    async fn the_retry_table() {
        let ok = || Ok(());
        let broken = || Err(broken());
        let unreachable = || Err(unreachable());
        let overloaded = || Err(refused(ErrorCode::Overloaded));
        let unknown = || Err(refused(ErrorCode::UnknownOutcome));
        let condition = || Err(refused(ErrorCode::ConditionFailed));
        let internal = || Err(refused(ErrorCode::Internal));
        let full = || Err(refused(ErrorCode::DiskFull));
        let unpublished = || Err(refused(ErrorCode::NotPublished));

        check(READ, &[broken, unreachable, overloaded, ok], "ok, 4").await;
        check(READ, &[condition], "condition_failed, 1").await;
        check(READ, &[unreachable], "refused, many").await;
        check(READ, &[internal], "internal, 1").await;

        check(SAFE, &[broken, unknown, overloaded, ok], "ok, 4").await;
        check(SAFE, &[condition], "condition_failed, 1").await;
        check(SAFE, &[broken], "unknown under k, many").await;
        check(SAFE, &[overloaded], "overloaded, many").await;
        // A later refusal does not settle an unknown outcome.
        check(SAFE, &[broken, unreachable], "unknown under k, many").await;
        check(SAFE, &[unknown, overloaded], "unknown under k, many").await;
        check(SAFE, &[broken, condition], "condition_failed, 2").await;
        check(SAFE, &[broken, full], "unknown under k, 2").await;
        check(SAFE, &[internal], "unknown under k, 1").await;

        check(UNSAFE, &[overloaded, unreachable, ok], "ok, 3").await;
        check(UNSAFE, &[broken, ok], "unknown under nothing, 1").await;
        check(UNSAFE, &[unknown, ok], "unknown under nothing, 1").await;
        // The condition may fail because of the first attempt's entry.
        check(UNSAFE, &[broken, condition], "unknown under nothing, 1").await;
        check(UNSAFE, &[unknown, condition], "unknown under nothing, 1").await;
        // The first attempt certainly wrote nothing.
        check(UNSAFE, &[unreachable, condition], "condition_failed, 2").await;

        // A proxy's status does not say what its node did.
        let proxy = || {
            let mut problem = Problem::new(ErrorCode::Unavailable, "upstream connect error");
            problem.kind = "about:blank".to_owned();
            problem.code = "status_503".to_owned();
            Err(Failure::refused(problem, None))
        };
        check(UNSAFE, &[proxy, ok], "unknown under nothing, 1").await;
        check(SAFE, &[proxy, ok], "ok, 2").await;
        check(SAFE, &[proxy], "unknown under k, many").await;

        // Appended without a checkpoint: never repeated without a key, never reported as a refusal.
        check(UNSAFE, &[unpublished, ok], "not_published, 1").await;
        check(SAFE, &[unpublished, ok], "ok, 2").await;
        check(SAFE, &[unpublished, overloaded], "not_published, many").await;
        check(SAFE, &[unpublished, condition], "not_published, 2").await;
    }

    #[tokio::test(start_paused = true)]
    async fn node_may_ask_for_longer_pause() {
        let mut problem = Problem::new(ErrorCode::Overloaded, "full");
        problem.retry_after_ms = Some(3_000);
        let start = Instant::now();
        let attempts = Cell::new(0);
        let result: Result<(), Error> = run(&RetryPolicy::default(), 1, READ, || {
            attempts.set(attempts.get() + 1);
            std::future::ready(Err(Failure::refused(problem.clone(), None)))
        })
        .await;
        assert_eq!(result.unwrap_err().code(), Some(ErrorCode::Overloaded));
        assert_eq!(attempts.get(), 4);
        assert_eq!(start.elapsed().as_secs(), 9);
    }

    // [RETRY-1]
    #[tokio::test(start_paused = true)]
    async fn other_nodes_are_asked_before_any_pause() {
        let policy = RetryPolicy { deadline: Duration::from_millis(350), ..RetryPolicy::default() };
        let start = Instant::now();
        let mut at_ms = Vec::new();
        let result: Result<(), Error> = run(&policy, 3, READ, || {
            at_ms.push(start.elapsed().as_millis());
            std::future::ready(Err(refused(ErrorCode::NotLeader)))
        })
        .await;
        assert_eq!(result.unwrap_err().code(), Some(ErrorCode::NotLeader));
        // Three at once, a pause of 100 to 125 ms, three more; after 200 ms more there is time for one round or none.
        assert_eq!(at_ms[..3], [0, 0, 0]);
        assert!(at_ms[3] >= 100 && at_ms[3] == at_ms[5], "{at_ms:?}");

        // An overloaded node is no reason to ask another.
        let attempts = Cell::new(0);
        let result: Result<(), Error> = run(&policy, 3, READ, || {
            attempts.set(attempts.get() + 1);
            std::future::ready(Err(refused(ErrorCode::Overloaded)))
        })
        .await;
        assert_eq!(result.unwrap_err().code(), Some(ErrorCode::Overloaded));
        assert!(attempts.get() <= 3);
    }

    #[tokio::test(start_paused = true)]
    async fn one_other_node_is_asked_after_the_deadline() {
        let policy = RetryPolicy::default();
        for (nodes, attempted) in [(1, 1), (2, 2), (3, 2)] {
            let attempts = Cell::new(0);
            let result: Result<(), Error> = run(&policy, nodes, READ, || async {
                attempts.set(attempts.get() + 1);
                tokio::time::sleep(policy.attempt_timeout).await;
                let timeout_ms = 12_000;
                Err(Failure::transport(TransportError::TimedOut { timeout_ms }))
            })
            .await;
            assert!(matches!(result, Err(Error::Transport(_))));
            assert_eq!(attempts.get(), attempted, "{nodes} nodes");
        }
    }

    /// What other clients test their classification with. Proxies send no code.
    // [RETRY-4] [ERROR-2]
    #[test]
    fn answers_are_classified_as_the_clients_vectors_say() {
        let from_node = ErrorCode::ALL.iter().map(|code| (code.status(), Some(code.as_str())));
        let newer =
            [400, 404, 409, 500, 501, 502, 503].map(|status| (status, Some("a_newer_code")));
        let proxies = [400, 403, 404, 408, 411, 413, 414, 429, 431, 500, 502, 503, 504];
        let all = from_node.chain(newer).chain(proxies.map(|status| (status, None)));
        let answers: Vec<String> = all
            .map(|(status, code)| {
                let mut problem = Problem::new(ErrorCode::Internal, "refused");
problem.status = status;
problem.kind = match code {
                        Some(code) => format!("urn:scribe-ledger:problem:{code}"),
                        None => "about:blank".to_owned(),
                    };
problem.code = code.map_or_else(|| format!("status_{status}"), str::to_owned);
                let ends_upload = problem.error_code().is_some_and(ErrorCode::ends_upload);
                let failure = Failure::refused(problem, None);
                format!(
                    r#"{{"status":{status},"code":{},"from_node":{},"retryable":{},"elsewhere":{},"for_good":{},"effect":"{}","ends_upload":{ends_upload}}}"#,
                    code.map_or_else(|| "null".to_owned(), |code| format!("{code:?}")),
                    code.is_some(),
                    failure.retryable,
                    failure.elsewhere,
                    failure.for_good,
                    format!("{:?}", failure.effect).to_lowercase(),
                )
            })
            .collect();
        let expected = format!("{{\"format\":1,\"answers\":[\n{}\n]}}\n", answers.join(",\n"));
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../testdata/clients/answers.json");
        if std::env::var_os("REGENERATE").is_some() {
            std::fs::write(path, &expected).unwrap();
        }
        assert_eq!(std::fs::read_to_string(path).unwrap(), expected);
    }

    #[test]
    fn pauses_double_up_to_400_ms() {
        let pauses: Vec<_> = (1..=5).map(|failures| backoff(failures).as_millis()).collect();
        assert_eq!(pauses, [100, 200, 400, 400, 400]);
    }
}
