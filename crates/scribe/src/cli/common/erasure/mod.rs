//! For the commands that erase, hold or retain.

pub(crate) mod ages;
pub(crate) mod covers;
pub(crate) mod erasing;
pub(crate) mod erasures;
pub(crate) mod later;
pub(crate) mod orders;
pub(crate) mod rules;
