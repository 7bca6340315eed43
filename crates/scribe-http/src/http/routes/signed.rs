//! `GET /v1/evidence?proves=query`: one part of a signed result.

use http::{HeaderMap, HeaderValue};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use scribe_proof::evidence::signed::SignedQuery;
use scribe_proof::index::{LeafIndex, TreeSize};

use super::queries::{
    OPEN, add_descriptions, cursor_bytes, cursor_numbers, question_of, times_of, wanted_of,
};
use crate::http::app::{App, caught_up, read_size, wait_applied};
use crate::http::reply::error::ApiError;
use crate::http::request::caller::Caller;
use crate::http::request::cursor;
use crate::http::request::query::{At, Consistency, Query};
use crate::node::proving::signed::{FilePart, FilePosition};
use crate::node::reading::query::ListedVersions;

/// Proxies limit all headers of a response together, nginx to 4 KiB by default.
const NOTE_HEADER_LENGTH_MAX: usize = 2_048;

/// The value of `Scribe-Note`, if there are notes.
pub(super) fn note_header(notes: &[String]) -> Option<HeaderValue> {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');
    let mut lines = Vec::new();
    for note in notes {
        lines.push(utf8_percent_encode(note, ESCAPED).to_string());
        if lines.iter().map(String::len).sum::<usize>() > NOTE_HEADER_LENGTH_MAX {
            lines.pop();
            lines.push(
                "More notes are omitted; the same query without a signature shows them.".to_owned(),
            );
            break;
        }
    }
    HeaderValue::try_from(lines.join("%0A")).ok().filter(|value| !value.is_empty())
}

/// What the first part has fixed, and where the next one begins. It needs no signature: each voter checks what it signs.
fn cursor_of(
    question: u64,
    asked: &SignedQuery,
    FilePosition { leaves, rows, tree_size }: FilePosition,
    list: Option<LeafIndex>,
) -> Vec<u8> {
    let times = [asked.query.from_ms, asked.query.until_ms, asked.appended_since_ms]
        .map(|ms| ms.unwrap_or(OPEN));
    let numbers =
        [question, asked.at, asked.as_of_ms, leaves.start, leaves.end, rows, tree_size.get()];
    cursor_bytes(&[&numbers[..], &times].concat(), list)
}

/// Completes `asked` from a cursor. Also returns the entry with the descriptions of a described query.
fn position_of(
    cursor: &[u8],
    question: u64,
    asked: &mut SignedQuery,
) -> Option<(FilePosition, Option<LeafIndex>)> {
    let ([found, at, as_of_ms, start, end, rows, size, times @ ..], list) =
        cursor_numbers::<10>(cursor, asked.query.is_described())?;
    [asked.query.from_ms, asked.query.until_ms, asked.appended_since_ms] =
        times.map(|ms| (ms != OPEN).then_some(ms));
    asked.at = at;
    asked.as_of_ms = as_of_ms;
    let fits = found == question
        && start < end
        && end <= at
        && at <= size
        && rows < asked.limit.unwrap_or(at);
    fits.then(|| (FilePosition { leaves: start..end, rows, tree_size: TreeSize::new(size) }, list))
}

fn expect_voters(app: &App, parameters: &Query<'_>) -> Result<(), ApiError> {
    let (found, hint) = match parameters.consistency()? {
        _ if app.node.base().is_read_replica() => ("a read replica", "ask a member of the cluster"),
        Consistency::Stale => ("consistency=stale", "leave it out"),
        Consistency::Linearizable => return Ok(()),
    };
    Err(ApiError::invalid_argument(format!(
        "a signed result needs a majority of the voters, found {found}"
    ))
    .hint(hint))
}

/// The part, and the cursor of the next one.
pub(super) async fn part(
    app: &App,
    caller: &Caller,
    parameters: &Query<'_>,
    cursor: Option<Vec<u8>>,
    fields: &HeaderMap,
) -> Result<(FilePart, Option<Vec<u8>>), ApiError> {
    parameters.refuse(
        &["field", "value", "all", "key", "values", "known", "key_encoding"],
        "proves=query",
    )?;
    let wanted = wanted_of(parameters, caller, 0)?;
    expect_voters(app, parameters)?;
    let mut asked = SignedQuery::default();
    asked.prefix = wanted.prefix;
    asked.query = wanted.query;
    asked.oldest_first = !wanted.newest_first;
    asked.undecided = wanted.listing == ListedVersions::Undecided;
    asked.since = parameters.number("since")?;
    asked.limit = parameters.number("limit")?;
    if asked.limit == Some(0) {
        return Err(ApiError::invalid_argument(
            "the limit of a signed result is 1 or more, found 0",
        )
        .hint("leave it out to get all results"));
    }
    let question = question_of(parameters, asked.query.is_described()) ^ asked.limit.unwrap_or(0);
    let (position, list) = cursor
        .map(|bytes| position_of(&bytes, question, &mut asked).ok_or_else(cursor::refused))
        .transpose()?
        .unzip();
    let reading = (Consistency::Linearizable, fields);
    let list =
        add_descriptions(app, &asked.prefix, &mut asked.query, list.flatten(), reading).await?;
    if let Some(position) = &position {
        wait_applied(app, position.tree_size.last_index().unwrap_or_default()).await?;
    } else {
        [asked.query.from_ms, asked.query.until_ms, asked.appended_since_ms] =
            times_of(app, parameters)?;
        let at = parameters.at()?;
        let size = read_size(app, at, Consistency::Linearizable, fields).await?;
        (asked.at, asked.as_of_ms) = match at {
            Some(At::Time { timestamp_ms }) => (size.get(), timestamp_ms),
            _ => Box::pin(app.node.components().proofs.horizon(at.map(|_| size))).await?,
        };
    }
    let busy = || ApiError::overloaded("too many signed results wait for this node", 1_000);
    let _turn = app.signed_parts.take(caller.claimant()).await.ok_or_else(busy)?;
    let mut part = caught_up!(
        app,
        app.node
            .components()
            .proofs
            .signed_part(&asked, position.clone())
            .await
            .map_err(ApiError::from)
    )?;
    let next = part.next.take().map(|next| cursor_of(question, &asked, next, list));
    Ok((part, next))
}
