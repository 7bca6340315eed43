//! An HTTP client for Scribe Ledger that verifies the answers.
//!
//! [`Client`] has every route of the HTTP API, repeats what is safe to repeat, and reports a write whose outcome is
//! unknown. [`VerifyingClient`] returns only what it verified against a public key or policy that you got another way.
//! [`wire`] and [`ErrorCode`] are the API's types; the node uses them too.
//!
//! # Quickstart
//!
//! ```no_run
//! use scribe_client::{Client, FilePin, VerifierKey, VerifyingClient};
//!
//! # async fn run() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::new("http://127.0.0.1:8001")?;
//! let appended = client.put("greeting", "hello").content_type("text/plain").send().await?;
//! println!("appended at index {}", appended.index);
//!
//! // You know the ledger's public key beforehand. The file keeps the largest checkpoint seen.
//! let key = VerifierKey::parse("example.com/ledger+…")?;
//! let verifying = VerifyingClient::with_key(client, key, FilePin::new("ledger.checkpoint"))?;
//! if let Some(included) = verifying.get_verified("greeting").await? {
//!     println!("{:?} is in the ledger at index {}", included.value, included.index());
//!     std::fs::write("greeting.tlog-proof", included.receipt.to_text())?;
//! }
//! # Ok(())
//! # }
//! ```
//!
//! A verified version is *included*: it is in the ledger. [`VerifyingClient::latest`] proves which version is
//! the latest, or that the key has none. The proof says how many entries it covers.

#![deny(missing_docs)]
#![forbid(unsafe_code)]
#![warn(unreachable_pub)]
#![warn(clippy::unwrap_used)]

pub mod client;
pub mod verify;

mod erased;
mod error;
mod outcome;
mod retry;

pub use client::{Client, ClientBuilder, QueryRequest, Wait};
#[doc(inline)]
pub use code::ErrorCode;
pub use erased::{ErasedVersion, IncludedErasure};
pub use error::{Error, TransportError, VerificationError};
pub use retry::RetryPolicy;
#[doc(no_inline)]
pub use scribe_proof::erasure::{Ground, Keys};
#[doc(no_inline)]
pub use scribe_proof::{AsOf, Included, Policy, Search, VerifierKey};
#[doc(inline)]
pub use scribe_protocol::wire;
#[doc(inline)]
pub use token::Token;
pub use verify::{FilePin, IncludedValue, Latest, MemoryPin, PinStore, VerifyingClient, Written};
pub use wire::Outcome;

// The rest is for the ledger's own crates, and may change with any release.
#[doc(hidden)]
pub mod description_list;
#[doc(hidden)]
pub mod erasure_list;
#[cfg(feature = "metrics")]
#[doc(hidden)]
pub mod metric_values;

#[cfg(feature = "metrics")]
#[doc(hidden)]
pub use scribe_protocol::metrics;
#[cfg(feature = "zones")]
#[doc(hidden)]
pub use scribe_protocol::zones;
#[doc(hidden)]
pub use scribe_protocol::{
    address, code, event_list, import_keys, limits, names, order_file, permissions, schema, tls,
    token, transport, witness,
};

#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub use client::fuzzing;
#[doc(hidden)]
pub use {
    address::{is_local, trusting_pem},
    client::http_builder,
    limits::NEWER_HINT,
    tls::{RejectedCertificate, tls_provider},
};
