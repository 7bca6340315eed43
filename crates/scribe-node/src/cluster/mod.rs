//! What nodes say to each other beyond Raft: forwarded writes, tree heads to cosign, checkpoints, status, joins.
//!
//! [`messages`] has the message types, [`peer`] the wire, [`token`] and [`join`] the way in for a new node, [`files`]
//! what a member keeps beside its keys. [`crate::node`] answers the messages.

pub mod address;
pub(crate) mod admin;
pub mod files;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
pub mod join;
pub mod messages;
pub mod peer;
pub mod rejection;
pub mod token;
