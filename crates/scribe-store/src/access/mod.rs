//! Who may do what, pure: principals, the keys they reach, and limits of their speed.
//!
//! The ledger's own entries say it ([`scribe_protocol::wire::AccessRecord`]). Folded in order, they give
//! [`rules::Rules`], the same on every node. The leader checks each write with the rules of the entries before it, so no entry by a principal
//! follows the entry that removed it. Reads are checked by the node that answers.
//!
//! A JWT is one more credential of a principal: `sign_in.rs` finds out of which.
//!
//! An operator is not checked here: a process that can open the socket beside the node's keys may do everything.

pub mod changes;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod identities;
pub mod jwk;
pub mod jwt;
pub mod not_allowed;
pub mod rate;
pub mod reach;
pub mod revocations;
pub mod rules;
pub mod sign_in;
