//! The loop that runs a node's background work, and the duties that belong to no other folder.

pub(crate) mod background;
pub(crate) mod clock;
pub(crate) mod disk;
pub(crate) mod duty;
pub(crate) mod repair;
pub(crate) mod rotation;
pub(crate) mod tasks;
pub(crate) mod upkeep;
