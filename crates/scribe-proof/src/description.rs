//! Descriptions of streams: which fields hold an event's time, who acted, what was done, and to which object. With them, one
//! [query](crate::query) can search logs of different shapes. `docs/format-results.md` has the format and the rules.
//!
//! ```
//! use scribe_proof::Metadata;
//! use scribe_proof::description::Descriptions;
//! use scribe_proof::filter::{Content, Filter, Version};
//! use scribe_proof::query::{Evaluator, Outcome, Query};
//!
//! let mut query = Query::new(Filter::parse_described("@who:ann")?);
//! query.streams = Descriptions::parse(br#"[{"keys":"audit/app","time":"at","who":["user.name"]}]"#)?;
//! let metadata = Metadata::default();
//! let event = Content::Value(br#"{"at":"2026-03-01T09:00:00Z","user":{"name":"ann"}}"#, &metadata);
//! let evaluated = Evaluator::new(&query).evaluate(&Version::new(b"audit/app", b"", 1, event));
//! assert_eq!((evaluated.outcome, evaluated.event_ms), (Outcome::Result, Some(1_772_355_600_000)));
//! # Ok::<(), Box<dyn core::error::Error>>(())
//! ```

pub(crate) mod error;
mod format;
mod list;
mod stream;
pub(crate) mod zone;

pub use error::DescriptionError;
pub use format::TimeFormat;
pub use list::{Descriptions, LIST_KEY, LIST_LENGTH_MAX};
pub use stream::{Description, ROLE_FIELDS_MAX, Roles, TIMES_MAX};
pub use zone::Zone;
