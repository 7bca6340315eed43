//! Signed results: a query, its results, and the voters' statement that none is missing. The same lines also make the
//! file of one value. `docs/format-results.md` has the format.
//!
//! Receipts prove each result. That there are no others is the signers' statement, and no mathematical proof.
//!
//! ```no_run
//! # fn run(policy: scribe_proof::Policy, file: &str) -> Result<(), scribe_proof::evidence::EvidenceError> {
//! use scribe_proof::evidence::signed::{Statement, Verifier};
//!
//! let mut verifier = Verifier::new(policy);
//! for line in file.lines() {
//!     if let Some(row) = verifier.line(line.as_bytes())? {
//!         println!("entry {}", row.entry.index());
//!     }
//! }
//! // Only now is the list known to be whole.
//! if let Statement::Query(result) = verifier.finish()? {
//!     println!("{}", result.sentences().join("\n"));
//! }
//! # Ok(())
//! # }
//! ```

mod details;
mod first_line;
mod note;
mod orders;
mod row;
mod signers;
mod verdict;
mod verifier;

pub use self::first_line::begins_signed_file;
pub use self::note::{ErasedCounts, ListHasher, ResultNote};
pub use self::row::{Row, code_of, file_of_value, write_note, write_row};
pub use self::signers::SignerCount;
pub use self::verdict::SignedResult;
pub use self::verifier::{Statement, Verifier};
