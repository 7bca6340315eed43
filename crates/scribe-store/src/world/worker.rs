//! Workers: threads for slow work, and how others wait for them.
//!
//! A worker is a function that does one step of its work. Its thread sleeps while there is no work, until its
//! [`Bell`] rings. Others wait for its results on a [`Condition`].
//!
//! In the simulated world (feature `simulation`) there is one thread. A worker is a task there, and pauses before
//! each step for as long as the simulated disk takes. A waiting caller runs the worker's steps itself. So the seed
//! decides the order of everything.

#[cfg(not(feature = "simulation"))]
mod real;
#[cfg(feature = "simulation")]
mod simulated;

use std::time::Duration;

#[cfg(not(feature = "simulation"))]
pub(crate) use self::real::{Bell, Condition, Worker};
#[cfg(feature = "simulation")]
pub(crate) use self::simulated::{Bell, Condition, Worker};

/// The result of one step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// There may be more work.
    Done,
    /// There was no work.
    Idle,
    /// There was no work, but a caller may soon wait for some.
    Expecting,
    /// There may be more work after this time.
    Rest(Duration),
    /// The worker has ended.
    Ended,
}
