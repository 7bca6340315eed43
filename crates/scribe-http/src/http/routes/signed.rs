//! `GET /v1/evidence?proves=query`: one part of a signed result.

use http::{HeaderMap, HeaderValue};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use scribe_proof::index::TreeSize;

use super::question::{parameters_of, resolve};
use crate::http::app::{App, caught_up};
use crate::http::reply::error::ApiError;
use crate::http::request::caller::Caller;
use crate::http::request::query::{Consistency, Query};
use crate::node::proving::signed::{FilePart, FilePosition};
use crate::node::reading::question::{Assurance, ResolvedQuery};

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
    let assurance = Assurance::Voters { limit: parameters.number("limit")? };
    let asked = parameters_of(app, caller, parameters, assurance)?;
    expect_voters(app, parameters)?;
    let ResolvedQuery { question, mut cursor, is_first_page, .. } =
        resolve(app, caller, &asked, cursor.as_deref(), fields).await?;
    let position = (!is_first_page).then(|| FilePosition {
        leaves: cursor.left.clone(),
        rows: cursor.rows,
        tree_size: TreeSize::new(cursor.checkpoint_size),
    });
    let busy = || ApiError::overloaded("too many signed results wait for this node", 1_000);
    let _turn = app.signed_parts.take(caller.claimant()).await.ok_or_else(busy)?;
    let mut part = caught_up!(
        app,
        app.node
            .components()
            .proofs
            .signed_part(&question, position.clone())
            .await
            .map_err(ApiError::from)
    )?;
    let next = part.next.take().map(|FilePosition { leaves, rows, tree_size }| {
        (cursor.left, cursor.rows, cursor.checkpoint_size) = (leaves, rows, tree_size.get());
        cursor.to_bytes()
    });
    Ok((part, next))
}
