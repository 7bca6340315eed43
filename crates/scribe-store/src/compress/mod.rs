//! Compression: bytes in zstd blocks that can be read at any offset. Byte map in `docs/format-pack.md`.
//!
//! One container serves sealed segments, sorted runs and the archive's pieces. Everything above it speaks of *plain*
//! bytes and offsets. Never compare *stored* bytes: two versions of zstd compress differently.
//!
//! | File | What it does |
//! |---|---|
//! | `format` | the head and the blocks. Pure |
//! | `file` | reads and writes compressed files |

pub mod file;
pub(crate) mod format;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
#[cfg(test)]
mod tests;
