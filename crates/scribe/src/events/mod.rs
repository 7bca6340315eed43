//! Finds the events in a text: in the body of a request, in a file, or in a pipe.
//!
//! ```text
//! body.rs      the events of a request to a stream
//! input.rs     the events of a file or a pipe, of any length; text.rs unpacks and decodes it first
//! reader.rs    what both share: lines, arrays and envelopes
//! review.rs    what a user should know about an input before it is stored
//! ```

pub(crate) mod body;
pub(crate) mod compressed_files;
pub(crate) mod envelope;
mod extent;
pub(crate) mod found;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
pub(crate) mod input;
pub(crate) mod message;
mod otlp;
pub(crate) mod packing;
pub(crate) mod reader;
pub(crate) mod review;
pub(crate) mod text;
