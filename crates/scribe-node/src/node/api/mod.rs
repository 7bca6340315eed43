//! The methods of [`Node`](super::Node), by subject. Those in hidden blocks are for our own crates.

pub(super) mod embedding;
mod erasures;
mod members;
pub(super) mod proofs;
pub(super) mod reads;
pub mod watching;
mod writes;
