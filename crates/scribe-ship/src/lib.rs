//! The senders: [`sources`] ships files into a ledger, and [`forwarding`] ships entries from a ledger to an HTTP receiver.
//! [`importing`] decides which lines of an import a ledger needs, and [`appending`] reads events from pipes and files.
//! [`kinds`] knows the logs of common vendors.
//! All are clients of a node, and depend on neither the store nor the node.
//!
//! This is an inner part of the crate `scribe-ledger`. Depend on that crate: only its paths are promised.

#![warn(unreachable_pub)]
#![warn(clippy::unwrap_used)]

pub mod appending;
pub mod forwarding;
pub mod importing;
pub mod kinds;
pub mod sources;
