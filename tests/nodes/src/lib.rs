//! Whole nodes and clusters inside a test's process, for the tests here and for those of `scribe`.

pub mod archive_erasure_support;
pub mod archive_support;
pub mod clocks;
pub mod compression_support;
pub mod erasure_support;
pub mod files;
pub mod namespaces;
pub mod peer_support;
pub mod publishing;
pub mod slow_disk;
pub mod test_cluster;
pub mod test_ledger;
