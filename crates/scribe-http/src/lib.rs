//! The HTTP server of Scribe Ledger: the API, the console, and the endpoints of a witness.
//!
//! Each log event names its target explicitly, because programs that embed a node filter on `scribe::http`.
//!
//! This is an inner part of the crate `scribe-ledger`. Depend on that crate: only its paths are promised.

#![warn(missing_docs)]
#![warn(unreachable_pub)]
#![warn(clippy::unwrap_used)]

pub mod http;

use scribe_audit::observers;
use scribe_node::{cluster, node, publisher, sequencer};
use scribe_store::{access, codec, keys, ledger, limits, world};
