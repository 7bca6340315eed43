//! Reads a request's lists, and keeps a limited number of elements.
//!
//! An element takes three bytes of JSON and a hundred in memory: a body within its limit could take fifty times as
//! much. One element above the limit is kept, so that the ledger refuses the request with its own code. The rest is
//! parsed, to find invalid JSON, and dropped.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use serde::de::{Deserialize, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};

/// A list of which at most `MAX + 1` elements are kept.
pub(super) fn list<'de, D, T, const MAX: usize>(deserializer: D) -> Result<Vec<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
{
    struct List<T, const MAX: usize>(PhantomData<T>);

    impl<'de, T: Deserialize<'de>, const MAX: usize> Visitor<'de> for List<T, MAX> {
        type Value = Vec<T>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a sequence")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Vec<T>, A::Error> {
            let mut kept = Vec::new();
            while let Some(element) = elements.next_element()? {
                if kept.len() <= MAX {
                    kept.push(element);
                }
            }
            Ok(kept)
        }
    }

    deserializer.deserialize_seq(List::<T, MAX>(PhantomData))
}

/// Pairs of texts of which at most `MAX + 1` are kept. A name that is given twice is refused.
pub(super) fn pairs<'de, D, const MAX: usize>(
    deserializer: D,
) -> Result<BTreeMap<String, String>, D::Error>
where
    D: Deserializer<'de>,
{
    struct Pairs<const MAX: usize>;

    impl<'de, const MAX: usize> Visitor<'de> for Pairs<MAX> {
        type Value = BTreeMap<String, String>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a map")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut pairs: A) -> Result<Self::Value, A::Error> {
            let mut kept = BTreeMap::new();
            while let Some((name, value)) = pairs.next_entry::<String, String>()? {
                if kept.contains_key(&name) {
                    let rule = format!("metadata names are unique, found {name:?} twice");
                    return Err(A::Error::custom(rule));
                }
                if kept.len() <= MAX {
                    kept.insert(name, value);
                }
            }
            Ok(kept)
        }
    }

    deserializer.deserialize_map(Pairs::<MAX>)
}

#[cfg(test)]
mod tests {
    use super::super::{KEYS_GET_MAX, KeysGetRequest, Operation, PutOperation, TransactionRequest};
    use scribe_proof::METADATA_PAIRS_MAX;

    #[test]
    fn far_too_long_list_is_not_kept() {
        let json = format!("{{\"keys\":[{}\"\"]}}", "\"\",".repeat(100_000));
        let read: KeysGetRequest = serde_json::from_str(&json).unwrap();
        assert_eq!(read.keys.len(), KEYS_GET_MAX + 1);
        let broken = json.replace("\"\"]", "7]");
        assert!(serde_json::from_str::<KeysGetRequest>(&broken).is_err());

        let json =
            format!("{{\"operations\":[{}{{\"put\":{{}}}}]}}", "{\"put\":{}},".repeat(100_000));
        let read: TransactionRequest = serde_json::from_str(&json).unwrap();
        assert_eq!(read.operations.len(), super::super::TRANSACTION_OPERATIONS_MAX + 1);
        assert_eq!(read.operations[0], Operation::Put(PutOperation::default()));
    }

    #[test]
    fn far_too_long_metadata_is_not_kept() {
        let pairs: Vec<String> = (0..50_000).map(|i| format!("\"{i}\":\"\"")).collect();
        let json = format!("{{\"metadata\":{{{}}}}}", pairs.join(","));
        let read: PutOperation = serde_json::from_str(&json).unwrap();
        assert_eq!(read.metadata.len(), METADATA_PAIRS_MAX + 1);
    }

    #[test]
    fn metadata_within_limit_is_kept() {
        let read: PutOperation = serde_json::from_str(r#"{"metadata":{"a":"1","b":"2"}}"#).unwrap();
        assert_eq!(read.metadata["a"], "1");
        assert_eq!(read.metadata.len(), 2);
    }
}
