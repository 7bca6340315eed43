//! `GET /v1/answer`: what is the latest version of a key, which versions does it have, which keys are there. Each answer
//! has its proof, *as of* a size of the ledger.

use axum::extract::{Request, State};
use http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_TYPE};
use http::{HeaderValue, Response};
use scribe_proof::answer::ANSWER_LENGTH_MAX;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::{Claim, Question};

use crate::http::app::{App, read_size};
use crate::http::reply::body::ReplyBody;
use crate::http::reply::error::ApiError;
use crate::http::reply::headers;
use crate::http::request::caller::{Caller, Needs};
use crate::http::request::query::{At, Query};

/// Memory reserved for the answer about one key's latest version: most are shorter.
const LATEST_LENGTH: usize = 16 * 1_024;

/// State entries in a row, without another entry between them.
const STATES_IN_A_ROW_MAX: u64 = 3;
/// Only a write ends the refusal, so a client should not wait for it.
const STATES_RETRY_MS: u64 = 3_600_000;

/// `GET /v1/answer?proves=latest&key=` · `proves=history&key=&since=` · `proves=list&prefix=` or `&start=&end=`
pub(crate) async fn answer(
    State(app): State<App>,
    caller: Caller,
    request: Request,
) -> Result<Response<ReplyBody>, ApiError> {
    let query = Query::of(&request)?;
    if query.text("proves")? == Some("find") {
        return super::search::answer(&app, &caller, &query, request.headers()).await;
    }
    caller.check(Needs::Names)?;
    query.refuse(&["field", "value", "from", "until", "cursor"], "an answer about keys")?;
    let question = question(&query)?;
    let length = match question.claim() {
        Claim::Latest => {
            // The answer has the version's metadata. All others have names alone.
            caller.reads(question.key())?;
            LATEST_LENGTH
        }
        _ => ANSWER_LENGTH_MAX,
    };
    let at = query.at()?;
    let size = read_size(&app, at, query.consistency()?, request.headers()).await?;
    let size = size_to_prove(&app, at, size).await?;
    let share = app.answers.of(caller.id()).reserve(length).await?;
    let answered =
        app.node.components().proofs.answer(question, at.is_some().then_some(size), size).await?;
    let found = &answered.found;
    super::prove::witnessed(&app, request.headers(), found.state().tree_size()).await?;
    let at = found.at().get();
    let index = found.entry.as_ref().map(|entry| entry.index().get());
    let mut reply = Response::new(ReplyBody::full(answered.text));
    reply.body_mut().hold(share);
    let fields = reply.headers_mut();
    fields.insert(CONTENT_TYPE, headers::NOTE);
    fields.insert(headers::SCRIBE_TREE_SIZE, HeaderValue::from(at));
    fields.insert(CACHE_CONTROL, headers::NO_CACHE);
    fields.insert(headers::X_CONTENT_TYPE_OPTIONS, headers::NOSNIFF);
    if let Some(index) = index {
        fields.insert(headers::SCRIBE_INDEX, HeaderValue::from(index));
    }
    let name = format!("inline; filename=\"as-of-{at}.tlog-proof\"");
    if let Ok(name) = HeaderValue::from_str(&name) {
        fields.insert(CONTENT_DISPOSITION, name);
    }
    Ok(reply)
}

/// An answer as of the whole ledger needs one more state entry, which makes the ledger longer for the next question.
/// Without a bound, readers alone would append for ever.
async fn size_to_prove(app: &App, at: Option<At>, size: TreeSize) -> Result<TreeSize, ApiError> {
    let Some(at) = at else { return Ok(size) };
    let states = app.node.components().proofs.states_at_end(size, STATES_IN_A_ROW_MAX).await?;
    let before = TreeSize::new(size.get().saturating_sub(1));
    match at {
        // A state entry changes no key, and this client does not insist on a size.
        At::Time { .. } if states > 0 => Ok(before),
        At::Size(_) if states == STATES_IN_A_ROW_MAX => Err(ApiError::rate_limited(
            format!(
                "an answer as of {size} entries needs a new state entry; allowed are {STATES_IN_A_ROW_MAX} in a row, and \
                 the ledger ends with them"
            ),
            STATES_RETRY_MS,
        )
        .hint(format!("ask without `at`, or with at={before}: state entries change no key"))),
        _ => Ok(size),
    }
}

fn question(query: &Query<'_>) -> Result<Question, ApiError> {
    let encoding = query.key_encoding()?;
    let part = |name: &str| query.key_part(name, encoding);
    let refuse = |wrong: &[&str], claim: &str| query.refuse(wrong, &format!("proves={claim}"));
    match query.text("proves")? {
        Some("latest") => {
            refuse(&["since", "prefix", "start", "end"], "latest")?;
            Ok(Question::latest(&query.required_key()?))
        }
        Some("history") => {
            refuse(&["prefix", "start", "end"], "history")?;
            let since = LeafIndex::new(query.number("since")?.unwrap_or(0));
            Ok(Question::history(&query.required_key()?, since))
        }
        Some("list") => {
            refuse(&["key", "since"], "list")?;
            if let Some(prefix) = part("prefix")? {
                refuse(&["start", "end"], "list&prefix")?;
                return Ok(Question::prefix(&prefix));
            }
            let (start, end) = (part("start")?.unwrap_or_default(), part("end")?);
            if end.as_ref().is_some_and(|end| *end <= start) {
                return Err(ApiError::invalid_argument("end must come after start".to_owned()));
            }
            Ok(Question::list(&start, end.as_deref()))
        }
        found => Err(ApiError::invalid_argument(format!(
            "proves is {}, allowed are latest, history, list and find",
            found.map_or_else(|| "missing".to_owned(), |found| format!("{found:?}"))
        ))),
    }
}
