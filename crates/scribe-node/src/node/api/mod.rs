//! The released methods of [`Node`](super::Node), by subject. Each forwards to a room, or to the store.

mod archive;
pub(super) mod embedding;
mod erasures;
mod members;
pub(super) mod proofs;
pub(super) mod reads;
pub(crate) mod watching;
mod writes;
