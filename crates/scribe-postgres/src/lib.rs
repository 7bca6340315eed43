//! Follows tables of PostgreSQL into a ledger by logical replication, and compares the two.
//!
//! This is the library behind `scribe postgres`, and its interface may change with each version. It is a client of the
//! database and of the ledger, and keeps no file. `docs/from-postgresql.md` describes what it writes.
//!
//! | Part | Is for |
//! |---|---|
//! | `database/` | addresses, login, the wire, pgoutput, the catalog and snapshots |
//! | `row`, `schema`, `position` | what the ledger holds; pure |
//! | `spelled` | position and schema in keys, where they outlast an erasure |
//! | `ledger`, `proved`, `digests`, `pairs` | reading the ledger, and merging it with a table |
//! | `follow/` | the one writer; its module says why no change is lost or doubled |
//! | `setup`, `compare`, `status`, `as_of`, `history` | the other commands |

#![deny(missing_docs)]
#![warn(unreachable_pub)]
#![warn(clippy::unwrap_used)]

mod as_of;
mod compare;
mod database;
mod digests;
mod error;
mod follow;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod history;
mod ledger;
mod lsn;
mod name;
mod pairs;
mod position;
mod progress;
mod proved;
mod row;
mod schema;
mod setup;
mod spelled;
mod status;

pub use as_of::{Row, rows};
pub use compare::{CompareOptions, Line, compare};
pub use database::address::Address;
pub use error::{Error, ErrorKind};
pub use follow::follow;
pub use follow::metrics::Metrics;
pub use follow::options::FollowOptions;
pub use history::{ColumnChange, RowVersion, history};
pub use name::Name;
pub use position::{Compared, Finding};
pub use progress::Say;
pub use row::ROW_LENGTH_MAX;
pub use schema::Unfollowed;
pub use setup::{SetupOptions, setup};
pub use status::{Status, TableStatus, status, stop};
