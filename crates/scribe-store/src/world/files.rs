//! Reads the small text files that users bring: settings, keys, tokens, policies, receipts.
//!
//! `scribe_convert::input` has the rules, which are those for data. Each read has a limit, also from a device or a pipe.

pub use scribe_convert::files::{is_stream, read_document, read_text};
