//! The bytes of a segment file: header, frames, footer.

pub(crate) mod check;
pub mod erased;
pub(crate) mod footer;
pub mod format;
pub mod frame;
pub mod reader;
pub(crate) mod torn_end;
pub(crate) mod transfer;
