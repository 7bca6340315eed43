//! The body of the fuzz target for the replication stream. Never in a release.

use futures::FutureExt as _;

use crate::database::Body;
use crate::database::pgoutput::{Event, decode};
use crate::row::{Cell, Field, Layout, ROW_LENGTH_MAX};

/// Name and body of a target.
pub type Target = (&'static str, fn(&[u8]));

/// All targets.
pub const TARGETS: &[Target] = &[("pgoutput", pgoutput)];

/// Decodes `data` as the body of a `CopyData` message. The bytes after it must stay unread.
fn event(data: &[u8]) -> Option<Event> {
    let length = u32::try_from(data.len() + 4).ok()?.to_be_bytes();
    let message = [b"d", &length[..], data, b"next"].concat();
    let mut reader = &message[..];
    let decoded = async { decode(&mut Body::next(&mut reader).await?.1).await };
    let event = decoded.now_or_never().expect("a slice never waits").ok();
    assert!(reader.ends_with(b"next") && (event.is_none() || reader == b"next"));
    event
}

/// A message of the stream: no shorter or longer one is accepted, too, and a row equals its own JSON.
pub fn pgoutput(data: &[u8]) {
    let Some(decoded) = event(data) else { return };
    if decoded != Event::Other {
        assert_eq!(event(&data[..data.len() - 1]), None);
        assert_eq!(event(&[data, &[0]].concat()), None);
    }
    let Event::Change(change) = decoded else { return };
    for row in change.old.cells().into_iter().chain(change.new.as_deref()) {
        let field = |at| Field {
            name: format!("c{at}"),
            number: None,
            aliases: Vec::new(),
            missing: Some(Cell::Null),
            is_kept: true,
            is_migrating: false,
        };
        let (fields, key) = ((0..row.len()).map(field).collect(), (0..row.len().min(2)).collect());
        let layout = Layout { prefix: "n/s.t/".to_owned(), fields, key, ..Layout::default() };
        assert!(layout.key(row).len() <= crate::row::KEY_LENGTH_MAX);
        for length_max in [0, ROW_LENGTH_MAX] {
            assert!(layout.differences(row, &layout.encode(row, length_max).json).is_empty());
        }
    }
}

#[cfg(test)]
mod tests;
