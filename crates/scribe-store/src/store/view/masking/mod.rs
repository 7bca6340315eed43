//! What the applied erasures cover, and the mask that keeps those values from each reader.

pub(crate) mod covered;
pub(super) mod mask;
pub(super) mod mask_table;
pub(crate) mod sweeps;
