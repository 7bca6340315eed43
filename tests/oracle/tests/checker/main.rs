//! For each promise: runs that break it, which the checker must find, and a run that keeps it.

mod support;

mod acknowledged;
mod agreement;
mod answers;
mod bytes;
mod checkpoints;
mod clean;
mod conditions;
mod linearizable;
mod order;
mod refused;
mod roots;
mod segments;
mod watch;
