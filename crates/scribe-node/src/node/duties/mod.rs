//! The background tasks of a node.

pub(crate) mod archive;
pub(crate) mod background;
pub(crate) mod clock;
pub(crate) mod erase;
pub(crate) mod evict;
pub(crate) mod follow;
pub(crate) mod mirror;
pub(crate) mod repair;
pub(crate) mod retain;
pub(crate) mod rotation;
pub(crate) mod sort;
pub(crate) mod tasks;
pub(crate) mod upkeep;
