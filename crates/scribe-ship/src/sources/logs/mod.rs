//! Which position a file belongs to, and which of its events the source has sent from another file.

pub(super) mod catalog;
pub(super) mod compare;
pub(super) mod edits;
mod handmade;
pub(super) mod identity;
mod samples;
pub(super) mod walk;
