//! Applies a [filter](crate::filter) and a period to versions, and says what it could not decide. A node does that for
//! `GET /v1/query`, and the verifier of a [signed result](crate::evidence::signed) does the same.
//! Nothing here is a proof.
//!
//! ```
//! use scribe_proof::Metadata;
//! use scribe_proof::filter::{Content, Filter, Version};
//! use scribe_proof::query::{Evaluator, Outcome, Query, Undecided};
//!
//! let mut evaluator = Evaluator::new(&Query::new(Filter::parse("action:team.* rows>10")?));
//! let metadata = Metadata::default();
//! let event = Content::Value(br#"{"action":"team.add","rows":11}"#, &metadata);
//! assert_eq!(evaluator.evaluate(&Version::new(b"audit", b"", 1, event)).outcome, Outcome::Result);
//! let erased = evaluator.evaluate(&Version::new(b"audit", b"", 2, Content::Erased));
//! assert_eq!(erased.outcome, Outcome::Undecided(Undecided::Erased));
//! assert_eq!((evaluator.tally().results, evaluator.tally().undecided()), (1, 1));
//! # Ok::<(), scribe_proof::filter::FilterError>(())
//! ```

pub(crate) mod column_name;
mod conditions;
mod coverage;
pub(crate) mod evaluator;
mod layout;
mod logs;
pub(crate) mod names;
mod question;
pub(crate) mod reasons;
#[doc(hidden)]
pub mod records;
mod report;
mod scalars;
mod sessions;
mod table;
mod tally;
mod timeline;
mod token;

pub use conditions::{Query, field_of_index};
pub use coverage::{CALENDAR_CELLS_MAX, CalendarUnit, Coverage, LogCounts};
pub use evaluator::{EvaluatedVersion, Evaluator, Outcome};
pub use logs::LogSummary;
pub use names::{FirstCounts, NameCounts, SHOWN_NAMES_MAX};
pub use question::Question;
pub use reasons::{Gap, Lack, open_codes, reasons_of};
pub use report::{Report, Summary, counted, grouped, moment, period};
pub use sessions::{Opener, SESSION_LEAD_MS, SESSION_LENGTH_MAX, SESSIONS_MAX, Session, Sessions};
pub use table::{ENTRY_COLUMNS, csv_row, value_cell};
pub use tally::{FieldCount, GROUP_BYTES_MAX, GROUPS_MAX, Groups, Tally, TooManyValues, Undecided};
pub use timeline::Timeline;

// What the ledger's store needs to answer queries from columns. These names may change with any release.
#[doc(hidden)]
pub use {
    column_name::{ColumnName, TokenKind, each_token},
    evaluator::columns::{Clues, ColumnEvaluator, Reach, RowShape, Sought},
    evaluator::seen::TokenTime,
    token::{ByteSet, Token, hashed_forms},
};
