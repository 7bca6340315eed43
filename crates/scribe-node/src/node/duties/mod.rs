//! The loop that runs a node's background work, and the duties that belong to no component.

pub(crate) mod background;
pub(crate) mod keep_floors;
mod newer_copies;
pub(crate) mod repair;
pub(crate) mod run;
pub(crate) mod upkeep;
pub(crate) mod waiting;
