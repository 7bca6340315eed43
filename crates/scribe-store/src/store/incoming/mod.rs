//! Segments from other nodes, until they count.

pub mod fetch;
mod install;
pub mod list;
pub mod replace;
pub mod resync;
