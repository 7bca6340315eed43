//! `GET /v1/evidence?proves=query`: one part of a signed result.

use http::{HeaderMap, HeaderValue};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use scribe_proof::index::TreeSize;

use super::queries::{add_context, add_descriptions, signed_query, times_of, wanted_of};
use super::query_cursor::{Cursor, context_of, expect_context, question_of};
use crate::http::app::{App, caught_up, read_size, wait_applied};
use crate::http::reply::error::ApiError;
use crate::http::request::caller::Caller;
use crate::http::request::cursor;
use crate::http::request::query::{At, Consistency, Query};
use crate::node::proving::signed::{FilePart, FilePosition};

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

/// Fixes the period, and the entries that a file covers.
async fn first_cursor(
    app: &App,
    parameters: &Query<'_>,
    fields: &HeaderMap,
) -> Result<Cursor, ApiError> {
    let [from_ms, until_ms, appended_since_ms] = times_of(app, parameters)?;
    let at = parameters.at()?;
    let size = read_size(app, at, Consistency::Linearizable, fields).await?;
    let (total, as_of_ms) = match at {
        Some(At::Time { timestamp_ms }) => (size.get(), timestamp_ms),
        _ => Box::pin(app.node.components().proofs.horizon(at.map(|_| size))).await?,
    };
    let at = TreeSize::new(total);
    Ok(Cursor { at, as_of_ms, from_ms, until_ms, appended_since_ms, total, ..Cursor::default() })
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
    let mut asked = signed_query(wanted, parameters.number("since")?);
    asked.limit = parameters.number("limit")?;
    let question = question_of(parameters) ^ !asked.limit.unwrap_or(u64::MAX);
    let parse = |bytes: Vec<u8>| {
        let fits = |it: &Cursor| {
            it.at.get() <= it.checkpoint_size && it.rows < asked.limit.unwrap_or(it.at.get()).max(1)
        };
        Cursor::from_bytes(&bytes, question, asked.query.is_described())
            .filter(fits)
            .ok_or_else(cursor::refused)
    };
    let later = cursor.map(parse).transpose()?;
    let (reading, list) =
        ((Consistency::Linearizable, fields), later.as_ref().and_then(|it| it.list));
    let list = add_descriptions(app, &asked.prefix, &mut asked.query, list, reading).await?;
    let position = later.as_ref().map(|it| FilePosition {
        leaves: it.left.clone(),
        rows: it.rows,
        tree_size: TreeSize::new(it.checkpoint_size),
    });
    let mut cursor = match later {
        Some(cursor) => {
            wait_applied(
                app,
                TreeSize::new(cursor.checkpoint_size).last_index().unwrap_or_default(),
            )
            .await?;
            cursor
        }
        None => Cursor { question, list, ..first_cursor(app, parameters, fields).await? },
    };
    (asked.query.from_ms, asked.query.until_ms) = (cursor.from_ms, cursor.until_ms);
    (asked.at, asked.as_of_ms) = (cursor.at.get(), cursor.as_of_ms);
    asked.appended_since_ms = cursor.appended_since_ms;
    let leaves = (asked.leaves(), asked.appended_since_ms);
    add_context((app, caller), parameters, (&asked.prefix, &mut asked.query), leaves).await?;
    match position {
        Some(_) => expect_context(cursor.context, &asked.query)?,
        None => cursor.context = context_of(&asked.query),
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
    let next = part.next.take().map(|FilePosition { leaves, rows, tree_size }| {
        Cursor { left: leaves, rows, checkpoint_size: tree_size.get(), ..cursor }.to_bytes()
    });
    Ok((part, next))
}
