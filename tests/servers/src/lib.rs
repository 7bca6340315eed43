//! HTTP servers inside a test's process, and helpers that the tests of `scribe-http` and `scribe` share.

pub mod access_support;
pub mod order_support;
pub mod search_support;
pub mod sorting_support;
pub mod stream_support;
pub mod support;
pub mod test_certificates;
pub mod test_witness;
