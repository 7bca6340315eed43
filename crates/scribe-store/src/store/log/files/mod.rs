//! The small files beside the segments: MANIFEST, vote and watermarks.

pub mod manifest;
pub(crate) mod slots;
pub mod vote;
pub mod watermarks;
