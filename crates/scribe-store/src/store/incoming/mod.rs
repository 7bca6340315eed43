//! Segments from other nodes, until they count.

pub(crate) mod fetch;
mod install;
pub(crate) mod list;
pub(crate) mod replace;
pub(crate) mod resync;
