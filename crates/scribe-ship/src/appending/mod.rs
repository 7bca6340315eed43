//! Reads the events of `scribe append` without `--source`, so that a stop loses no byte that was taken from a pipe.

pub mod batches;
pub mod stoppable;
