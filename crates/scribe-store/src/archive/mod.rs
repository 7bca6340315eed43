//! The archive: the log again, as one series of objects in an object store. Format in `docs/format-archive.md`.
//!
//! ```text
//! <prefix>/ledger                        whose archive this is; created once
//! <prefix>/log/0000000017/0000000000     bytes of segment 17 from offset 0
//! <prefix>/log/0000000017/0016777144     from there on; the last piece ends with the segment's footer
//! ```
//!
//! A **piece** is a run of whole, committed frames, byte for byte as in a segment file. Each piece is created once and
//! begins where the last one ended. So two histories need the same next name, and the store gives it to one of them:
//! the name is commit, manifest and fence in one. Pieces overlap only if lost objects come back after the leader has
//! replaced them.
//!
//! | File | What it does |
//! |---|---|
//! | [`cursor`] | what must follow at a place of the series. Pure |
//! | [`bucket`] | the object store, and whose archive it holds. It compresses and encrypts: all other files see plain bytes |
//! | `table` | which pieces follow each other without a gap, and their bytes. Pure |
//! | [`keyring`], `cipher` | the keys and the cipher of an encrypted archive |
//! | [`source`] | the log that is archived |
//! | [`upload`] | finds the end of the archive and goes on there |
//! | `ahead` | keeps requests under way for each reader of many pieces |
//! | [`fetch`] | reads the pieces back |
//! | `objects` | reads every object of a segment, including overlapping ones |
//! | `past_gaps` | reads what is left of an archive that has lost pieces |
//! | [`erase`] | replaces pieces that have erased values |
//! | [`check`], `walk` | checks all of them |
//! | `scrub` | checks one segment against a node's own record |
//! | [`copy`], `copy_note` | copies them, or erases in them, without a node |
//! | [`progress`] | how far the archive is |
//! | `restored` | the mark of an unfinished restore |
//! | [`remote`] | files whose reads go to the archive: evicted segments |

pub mod ahead;
pub mod bucket;
pub mod check;
mod cipher;
pub mod copy;
mod copy_note;
pub mod cursor;
pub mod erase;
pub mod fetch;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
pub mod keyring;
pub mod local_reads;
pub mod note_text;
pub(crate) mod notes;
mod objects;
pub mod past_gaps;
pub mod progress;
pub mod remote;
pub mod restored;
pub(crate) mod scrub;
mod service;
pub mod settings;
pub mod source;
mod table;
#[cfg(test)]
mod tests;
pub mod upload;
mod walk;

pub use self::bucket::{Bucket, BucketError};
