//! Everything that talks to PostgreSQL.

pub(crate) mod address;
pub(crate) mod catalog;
pub(crate) mod charset;
pub(crate) mod connection;
mod frame;
mod login;
pub(crate) mod partitions;
pub(crate) mod pgoutput;
pub(crate) mod server;
pub(crate) mod snapshot;
pub(crate) mod sql;
pub(crate) mod stream;
mod tls;

#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use frame::Body;
