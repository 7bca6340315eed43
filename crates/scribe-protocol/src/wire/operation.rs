//! Constructors for the operations of a transaction.

use super::bytes::to_members;
use super::{CheckOperation, DeleteOperation, MEDIA_JSON, Operation, PutOperation};

impl Operation {
    /// Append a version; refine the [`PutOperation`] for more.
    #[must_use]
    pub fn put(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Operation {
        let (key, key_base64) = to_members(key.as_ref());
        let (value, value_base64) = to_members(value.as_ref());
        Operation::Put(PutOperation {
            key,
            key_base64,
            value,
            value_base64,
            ..PutOperation::default()
        })
    }

    /// As [`Operation::put`], with a JSON value and its content type.
    #[must_use]
    pub fn put_json(key: impl AsRef<[u8]>, value: &serde_json::Value) -> Operation {
        let (key, key_base64) = to_members(key.as_ref());
        Operation::Put(PutOperation {
            key,
            key_base64,
            value: Some(value.to_string()),
            content_type: Some(MEDIA_JSON.to_owned()),
            ..PutOperation::default()
        })
    }

    /// Append a tombstone.
    #[must_use]
    pub fn delete(key: impl AsRef<[u8]>) -> Operation {
        let (key, key_base64) = to_members(key.as_ref());
        Operation::Delete(DeleteOperation { key, key_base64, if_index: None })
    }

    /// Go on only if the key has no version, or a tombstone as its newest.
    #[must_use]
    pub fn check_absent(key: impl AsRef<[u8]>) -> Operation {
        let (key, key_base64) = to_members(key.as_ref());
        Operation::Check(CheckOperation { key, key_base64, if_absent: true, if_index: None })
    }

    /// Go on only if the key's newest version, also a tombstone, has this index.
    #[must_use]
    pub fn check_index(key: impl AsRef<[u8]>, index: u64) -> Operation {
        let (key, key_base64) = to_members(key.as_ref());
        Operation::Check(CheckOperation {
            key,
            key_base64,
            if_absent: false,
            if_index: Some(index),
        })
    }
}
