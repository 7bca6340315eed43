//! The events of a request to a stream, as `scribe-events` finds them and a node appends them.

use bytes::Bytes;

/// The events of one request, in order.
#[derive(Debug)]
pub struct EventList {
    /// The request's body, decompressed.
    pub body: Bytes,
    /// Events that are not in the body as they are stored: OTLP records as JSON.
    pub made: Bytes,
    /// Start and end of each event. `made` counts as if it followed `body`.
    pub spans: Vec<(u32, u32)>,
}

impl EventList {
    /// The length of each event.
    pub fn lengths(&self) -> impl Iterator<Item = usize> {
        self.spans.iter().map(|(start, end)| (end - start) as usize)
    }

    /// Each event.
    pub fn iter(&self) -> impl Iterator<Item = Bytes> {
        self.spans.iter().map(|&(start, end)| {
            let (start, end, length) = (start as usize, end as usize, self.body.len());
            match start < length {
                true => self.body.slice(start..end),
                false => self.made.slice(start - length..end - length),
            }
        })
    }
}
