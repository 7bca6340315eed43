//! Sources: each line of a file arrives once (`docs/shippers.md`, decision 42).
//!
//! A sender keeps no state. How far it has read a file is a *position*, which it commits in one transaction with the
//! events. So both are in the ledger or neither is, whatever dies, and a restore takes both back. A condition on the
//! position refuses each transaction that rests on old knowledge.
//!
//! The hard part is to tell which position a file belongs to, because rotation changes names, inodes and bytes. No
//! hash of a file is stored: it would confirm a guess after an erasure. The events' own receipts tell.
//!
//! An export is a set of rows, which may come in any order. With a row key, the source stores a hash of each key, and
//! compares a row only with the stored rows of its key.
//!
//! ```text
//! format.rs     how the files are split, and whether they need a row key; advice.rs is for a command without a source
//! kind_rules.rs what --kind adds to that
//! sender.rs     one pass over the files: in which order, and which gaps; verdicts.rs has the files that it leaves alone
//! transfer.rs   sends one file; ahead.rs reads it, and batches.rs makes the transactions
//! check.rs      --check
//! preview.rs    --dry-run: the sender on the ledger of rehearsal.rs
//! decision.rs   what these three ask: whether a file is sent, is a copy, waits or is held back
//! row_keys.rs   --row-key; adoption.rs gives a key to a source that has sent rows without one
//! key_map.rs    the keys of a source in memory
//! file_keys.rs  the keys of one file, in the lists of spool.rs; spellings.rs finds rewritten ones
//! matching.rs   which rows of a file are stored; equality.rs says when two rows are equal
//! source.rs     which position a file belongs to; compare.rs compares it with one
//! edits.rs      which events a new file shares with an earlier one; samples.rs and walk.rs look for them
//! handmade.rs   files that are named after a log, but that no rotation has made
//! catalog.rs    the positions in memory; other_sources.rs asks those of other sources
//! survey.rs     a file's length and faults, before it is sent
//! reading.rs    the events of a file, from any place; lines.rs and snapshot.rs are below it
//! listing.rs    which files there are
//! ledger.rs     what a source needs of a ledger; remote.rs asks a node
//! position.rs   the stored format
//! ```
//!
//! All of it blocks, and runs on a thread of its own.

mod adoption;
pub mod advice;
mod ahead;
mod batches;
mod catalog;
pub mod check;
mod compare;
mod decision;
mod edits;
pub mod equality;
pub mod error;
mod file_keys;
mod format;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod handmade;
mod key_map;
mod kind_rules;
pub mod ledger;
mod lines;
mod listing;
mod matching;
mod other_sources;
pub mod position;
pub mod preview;
mod reading;
mod rehearsal;
pub mod remote;
pub mod row_keys;
mod samples;
pub mod sender;
mod skipped_files;
mod snapshot;
pub mod source;
mod spellings;
mod spool;
pub mod status;
mod survey;
#[cfg(test)]
mod tests;
mod transfer;
mod walk;
