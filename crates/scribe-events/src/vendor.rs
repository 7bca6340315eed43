//! What the reader asks about a known vendor's files: where their lists are, and which values are events.

use std::fmt::Debug;

/// The rules of one vendor's files. They only add forms that the reader would otherwise reject, and reject others.
pub trait Vendor: Debug + Sync {
    /// The list of events in an envelope: the one at `path`, or else one of the vendor's. `None` for any other value.
    fn list_in<'a>(&self, value: &'a [u8], path: &str) -> Option<&'a [u8]>;

    /// Says what an element of a list, a row, a line or a value without a list is.
    fn inspect(&self, value: &[u8]) -> Inspection;

    /// Whether an event has the ID that the vendor gives each one. An equal event is then the same one.
    fn has_event_id(&self, event: &[u8]) -> bool;
}

#[derive(Debug, PartialEq, Eq)]
pub enum Inspection {
    Event,
    /// The value only wraps this event.
    Wrapper(String),
    /// The vendor writes such values alongside its events, as it does digests and empty pages.
    NoEvent,
    /// It may be an event, but does not show whose.
    Unknown,
    /// It does not belong to this vendor's log.
    Foreign {
        rule: String,
        hint: String,
    },
}
