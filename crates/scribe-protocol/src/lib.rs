//! What a Scribe Ledger node and its clients must agree on: the bodies and error codes of the HTTP API, limits, stored
//! names, and how a connection is secured.
//!
//! The store and the node use this crate instead of the client, so that an edit of the client does not rebuild them.
//! Nothing here retries a request. Programs should use `scribe-ledger-client`, which re-exports the supported names.

#![deny(missing_docs)]
#![forbid(unsafe_code)]
#![warn(unreachable_pub)]
#![warn(clippy::unwrap_used)]

pub mod address;
pub mod code;
#[doc(hidden)]
pub mod event_list;
#[doc(hidden)]
pub mod import_keys;
pub mod limits;
#[cfg(feature = "metrics")]
#[doc(hidden)]
pub mod metrics;
#[doc(hidden)]
pub mod names;
#[doc(hidden)]
pub mod order_file;
#[doc(hidden)]
pub mod permissions;
#[doc(hidden)]
pub mod schema;
pub mod tls;
pub mod token;
pub mod transport;
pub mod wire;
pub mod witness;
#[cfg(feature = "zones")]
#[doc(hidden)]
pub mod zones;

mod transport_error;
