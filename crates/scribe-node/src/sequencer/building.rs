//! Short ways to make writes and operations.

use bytes::Bytes;
use scribe_proof::leaf::Metadata;

use super::submission::{Condition, Operation, Write, WriteKind};
use crate::access::rules::Writer;

impl Write {
    /// A new version of a key, without metadata and without a condition.
    pub fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self::of(key.into(), plain(value.into()))
    }

    /// A tombstone for a key, without a condition.
    pub fn delete(key: impl Into<Bytes>) -> Self {
        Self::of(key.into(), WriteKind::Delete)
    }

    fn of(key: Bytes, kind: WriteKind) -> Self {
        let condition = Condition::None;
        Self { key, kind, condition, idempotency_key: None, writer: Writer::Anyone }
    }
}

impl Operation {
    /// A new version of a key, without metadata and without a condition.
    pub fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self::Write { key: key.into(), kind: plain(value.into()), condition: Condition::None }
    }

    /// A tombstone for a key, without a condition.
    pub fn delete(key: impl Into<Bytes>) -> Self {
        Self::Write { key: key.into(), kind: WriteKind::Delete, condition: Condition::None }
    }

    /// The same operation with a condition. If it is false, the transaction writes nothing.
    #[must_use]
    pub fn only_if(mut self, wanted: Condition) -> Self {
        let (Self::Write { condition, .. } | Self::Check { condition, .. }) = &mut self;
        *condition = wanted;
        self
    }
}

fn plain(value: Bytes) -> WriteKind {
    WriteKind::Put { metadata: Metadata::default(), value }
}
