//! No code: the manifest turns on each feature of a library that any command of the workspace turns on.
//!
//! Cargo compiles a library again, with all that depends on it, when its features change. They follow from the packages that
//! a command selects. This crate is a default member, and the tests of the node's crates and the simulator depend on it. So
//! `cargo run`, `cargo test --workspace` and `cargo test -p scribe-ledger-store` share one build of the libraries.
//! `cargo install` and the packages leave it out. `.ci/run features` names a feature that is missing here.
