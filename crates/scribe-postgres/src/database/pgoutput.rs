//! Decodes the replication stream, and version 1 of pgoutput inside it.
//!
//! The formats are in PostgreSQL's manual: "Streaming Replication Protocol" and "Logical Replication Message Formats".
//! In version 1 the server sends only committed transactions, each one whole, in commit order.

use tokio::io::AsyncRead;

use super::frame::Body;
use crate::error::{Error, Result};
use crate::lsn::Lsn;
use crate::position::Commit;
use crate::row::Cell;

/// PostgreSQL counts time from the year 2000.
pub(crate) const EPOCH_US: i64 = 946_684_800_000_000;
/// The prefix of the messages of `setup --who`.
pub(crate) const AUTHOR_PREFIX: &str = "scribe.author";
/// The prefix of the message by which an application names its user.
pub(crate) const USER_PREFIX: &str = "scribe.user";
const AUTHOR_LENGTH_MAX: usize = 256;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// The server has sent each transaction that committed before `sent`. The manual calls that field the end of the
    /// WAL; a logical sender fills in how far it has decoded.
    Keepalive {
        sent: Lsn,
        wants_reply: bool,
    },
    Begin(Commit),
    Commit {
        lsn: Lsn,
        end: Lsn,
    },
    Relation(Relation),
    Change(Change),
    Truncate(Vec<u32>),
    /// The role whose statement makes the next changes.
    Author(String),
    /// Whom the application names for the next changes. An empty name ends that.
    User(String),
    /// The replication origin of the session, which may have chosen the time of the commit.
    Origin(String),
    /// A type, or a message of another program.
    Other,
}

/// A table as it was when the next changes were made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Relation {
    pub oid: u32,
    pub columns: Vec<String>,
    /// For each column, the OID and the modifier of its type.
    pub types: Vec<(u32, i32)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Change {
    pub oid: u32,
    pub old: Old,
    /// `None` for a delete.
    pub new: Option<Vec<Cell>>,
}

/// What a change says about the row before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Old {
    /// An insert.
    Absent,
    /// An update that kept the replica identity.
    SameKey,
    /// The columns of the replica identity. All others are null.
    Key(Vec<Cell>),
    Whole(Vec<Cell>),
}

impl Old {
    pub(crate) fn cells(&self) -> Option<&[Cell]> {
        match self {
            Old::Key(cells) | Old::Whole(cells) => Some(cells),
            Old::Absent | Old::SameKey => None,
        }
    }
}

impl Event {
    /// About the bytes that it takes in memory.
    pub(crate) fn weight(&self) -> usize {
        let cell = |cell: &Cell| size_of::<Cell>() + cell.text().map_or(0, str::len);
        size_of::<Event>()
            + match self {
                Event::Change(Change { old, new, .. }) => {
                    old.cells().into_iter().chain(new.as_deref()).flatten().map(cell).sum()
                }
                Event::Relation(relation) => relation.columns.len() * 100,
                Event::Truncate(tables) => tables.len() * 4,
                _ => 0,
            }
    }
}

/// Decodes the body of a `CopyData` message.
pub(crate) async fn decode<R: AsyncRead + Unpin>(body: &mut Body<'_, R>) -> Result<Event> {
    let event = match body.u8().await? {
        b'k' => {
            let (sent, _clock) = (Lsn(body.u64().await?), body.u64().await?);
            Event::Keepalive { sent, wants_reply: body.u8().await? != 0 }
        }
        b'w' => {
            let _start_end_and_clock = body.array::<24>().await?;
            message(body).await?
        }
        tag => return Err(unknown("message in the stream", tag)),
    };
    body.expect_end()?;
    Ok(event)
}

async fn message<R: AsyncRead + Unpin>(body: &mut Body<'_, R>) -> Result<Event> {
    Ok(match body.u8().await? {
        b'B' => {
            let lsn = Lsn(body.u64().await?);
            let time_us = i64::from_be_bytes(body.array().await?).saturating_add(EPOCH_US);
            Event::Begin(Commit { lsn, time_us, transaction: body.u32().await? })
        }
        b'C' => {
            let _flags = body.u8().await?;
            let (lsn, end) = (Lsn(body.u64().await?), Lsn(body.u64().await?));
            let _time = body.u64().await?;
            Event::Commit { lsn, end }
        }
        b'R' => {
            let oid = body.u32().await?;
            let (_schema, _table) = (body.string().await?, body.string().await?);
            let _replica_identity = body.u8().await?;
            let (mut columns, mut types) = (Vec::new(), Vec::new());
            for _ in 0..body.u16().await? {
                let _flags = body.u8().await?;
                columns.push(body.string().await?);
                types.push((body.u32().await?, body.u32().await?.cast_signed()));
            }
            Event::Relation(Relation { oid, columns, types })
        }
        tag @ (b'I' | b'U' | b'D') => Event::Change(change(body, tag).await?),
        b'T' => {
            let (count, _options) = (body.u32().await?, body.u8().await?);
            let mut tables = Vec::new();
            for _ in 0..count {
                tables.push(body.u32().await?);
            }
            Event::Truncate(tables)
        }
        b'M' => {
            let is_transactional = body.u8().await? & 1 == 1;
            let _lsn = body.u64().await?;
            let (prefix, length) = (body.string().await?, body.u32().await? as usize);
            if length != body.left() {
                return Err(Error::protocol("a message has another length than it says"));
            }
            let is_author = prefix == AUTHOR_PREFIX && length <= AUTHOR_LENGTH_MAX;
            if !is_transactional || !(is_author || prefix == USER_PREFIX) {
                body.skip().await?;
                return Ok(Event::Other);
            }
            let mut name = printable(&body.message_text(length.min(AUTHOR_LENGTH_MAX)).await?);
            name.extend((length > AUTHOR_LENGTH_MAX).then_some('…'));
            body.skip().await?;
            if is_author { Event::Author(name) } else { Event::User(name) }
        }
        b'O' => {
            let _lsn_at_the_origin = body.u64().await?;
            Event::Origin(
                printable(&body.string().await?).chars().take(AUTHOR_LENGTH_MAX / 4).collect(),
            )
        }
        b'Y' => {
            body.skip().await?;
            Event::Other
        }
        // Skipping it could skip a change.
        tag => return Err(unknown("message of pgoutput", tag)),
    })
}

async fn change<R: AsyncRead + Unpin>(body: &mut Body<'_, R>, tag: u8) -> Result<Change> {
    let oid = body.u32().await?;
    let old = match (tag, body.u8().await?) {
        (b'I', b'N') => Old::Absent,
        (b'U', b'N') => Old::SameKey,
        (b'U' | b'D', b'K') => Old::Key(tuple(body).await?),
        (b'U' | b'D', b'O') => Old::Whole(tuple(body).await?),
        (_, kind) => return Err(unknown("kind of row", kind)),
    };
    if tag == b'D' {
        return Ok(Change { oid, old, new: None });
    }
    if old.cells().is_some() && body.u8().await? != b'N' {
        return Err(Error::protocol("an update has no new row"));
    }
    Ok(Change { oid, old, new: Some(tuple(body).await?) })
}

async fn tuple<R: AsyncRead + Unpin>(body: &mut Body<'_, R>) -> Result<Vec<Cell>> {
    let (mut row, mut held) = (Vec::new(), 0);
    for _ in 0..body.u16().await? {
        match body.u8().await? {
            b'n' => row.push(Cell::Null),
            b'u' => row.push(Cell::Unchanged),
            b't' => {
                let length = body.u32().await? as usize;
                body.push_text(&mut row, &mut held, length).await?;
            }
            kind => return Err(unknown("kind of column", kind)),
        }
    }
    Ok(row)
}

fn printable(name: &str) -> String {
    name.replace(char::is_control, "\u{FFFD}")
}

fn unknown(what: &str, tag: u8) -> Error {
    Error::protocol(format!("unknown {what} `{}`", tag.escape_ascii()))
}
