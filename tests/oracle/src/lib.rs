//! Checks a run of a Scribe ledger: were the promises to its clients kept?
//!
//! A [`Checker`] is told what a run shows from outside: what clients ask and what they are answered
//! ([`Checker::invoked`], [`Checker::returned`]), checkpoints, states, segments, watches, and in the end the whole
//! ledger of each node ([`Checker::whole_ledger`], [`Checker::finish`]). It checks the ten promises of [`Invariant`],
//! one file each under `src/invariants/`, and returns the first [`Violation`].
//!
//! **A simulation** has one checker for all hosts; its [`Moment`] counts events. For **real processes**, share one
//! checker behind a lock and read the clock while holding it: `invoked` before a request leaves, `returned` after its
//! answer has come. In the end, heal all faults, wait until every node has caught up, and call `whole_ledger` for each,
//! `finish`, and [`Checked::at_least`]: a run in which nothing was checked has not passed. An operation takes 1 kB.
//!
//! A [`Chronicle`] checks the whole life of a ledger, across the loss of all disks and restores. [`Erasures`] checks
//! which values may be gone, and which must be. [`mix`] draws and checks HTTP requests of each form.
//!
//! # What it must be told, and in which order
//!
//! Events come in the order in which they were observed; moments never go back.
//!
//! - **All writes of a run**, also those that set it up: an entry without a write is a violation. Reads are optional.
//!   Each write has its own value, so that an entry belongs to one write. The keys that [`mix::owns`] are left to it.
//! - [`Outcome::Refused`] only if the ledger promised that the write will never be appended. A lost connection, a
//!   timeout or a killed client is [`Outcome::Unknown`], and so is an operation that never returns.
//! - States, checkpoints and signed heads of one node in the order in which it gave them: ask each node one at a time.
//!   [`Checker::node_started`] before each start. Checkpoints from elsewhere (receipts, witnesses) in any order.
//! - Events of one watch in their order, over its reconnections.
//! - In the end, with every node caught up and no operation left, the whole ledger of each.
//!
//! The checker does not check signatures, or whether anything happens in time. It is pure: no clock, no I/O, no
//! randomness, and of the ledger's code only the hashes and the tree ([`scribe_proof`]).
//!
//! ```
//! use scribe_oracle::*;
//!
//! let mut checker = Checker::new();
//! let (client, node) = (ClientId(1), Some(NodeId(1)));
//! let put = checker.invoked(Moment(1), client, node, Request::Write(Write::put("k", b"v")));
//! checker.returned(Moment(2), put, Outcome::acknowledged_at(0))?;
//! let get = checker.invoked(Moment(3), client, node, Request::Read(Read::of("k")));
//! let nothing = Answer { tree_size: None, saw: vec![None] };
//! let violation = checker.returned(Moment(4), get, Outcome::Answered(nothing)).unwrap_err();
//! assert_eq!(violation.invariant, Invariant::Linearizable);
//! # Ok::<(), Violation>(())
//! ```

#![deny(missing_docs)]
#![warn(unreachable_pub)]
#![warn(clippy::unwrap_used)]

mod book;
mod checked;
mod checker;
mod chronicle;
pub mod compressed;
mod entries;
mod erasures;
mod event;
mod floor;
mod heads;
pub mod history;
mod invariants;
pub mod mix;
mod places;
pub mod segment;
mod violation;

pub use checked::Checked;
pub use checker::Checker;
pub use chronicle::{Breach, Chronicle, Rule, root_of};
pub use erasures::{Erasures, Served};
pub use event::{
    Answer, Appended, Change, ClientId, Condition, Consistency, Entry, Filter, Moment, NodeId,
    NodeState, OperationId, Outcome, Proved, Read, Request, Seen, Step, Version, WatchId, Write,
};
pub use violation::{Invariant, Violation};
