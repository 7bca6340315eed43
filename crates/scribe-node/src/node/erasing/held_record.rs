//! The record of the values that holds have kept from an order. `docs/format-erasure.md` has the format. Pure.

use std::collections::BTreeMap;

use scribe_proof::erasure::Keys;
use scribe_proof::hash::sha256;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::query::records::Record;
use scribe_proof::readable::{read_key, show_key};
use scribe_protocol::names::SOURCES;
use serde::{Deserialize, Serialize};

use super::value_set::ValueSet;

const VERSION: u32 = 1;
/// Most single versions of a record: as many as one run can find. Each takes 8 bytes of memory.
pub(super) const VERSIONS_MAX: u64 = 10_000_000;
/// Precedes a record's number in the name of an order whose reference was erased with its record.
const NAMELESS: &str = "record-";

/// For each hold: when the newest of its values outgrows it, if it has an age.
pub(super) type HoldEnds = BTreeMap<LeafIndex, Option<u64>>;

/// It has no filter, because a filter names the person.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct HeldRecord {
    pub(super) reference: String,
    pub(super) holds: HoldEnds,
    pub(super) values: ValueSet,
}

/// What a node remembers of a record's key, so that it need not read the record until something can open the order.
#[derive(Debug)]
pub(super) struct RecordWatch {
    /// The key's newest version, by any author.
    pub(super) newest: LeafIndex,
    /// The version whose erasure opens the order. `None` if the record is discarded, or there is none.
    pub(super) version: Option<LeafIndex>,
    /// The holds whose end may open the order.
    pub(super) holds: HoldEnds,
}

#[derive(Serialize, Deserialize)]
struct RecordJson {
    // With these fields, queries omit the value, as they omit a source's records.
    #[serde(flatten)]
    head: Record,
    reference: String,
    holds: Vec<HoldJson>,
    ranges: Vec<RangeJson>,
    versions: Vec<VersionsJson>,
}

#[derive(Serialize, Deserialize)]
struct HoldJson {
    hold: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    until_ms: Option<u64>,
}

#[derive(Serialize, Deserialize)]
struct RangeJson {
    start: String,
    end: String,
    below: u64,
}

#[derive(Serialize, Deserialize)]
struct VersionsJson {
    key: String,
    /// Alternately a number of indexes to skip and to take.
    runs: Vec<u64>,
}

/// The prefix of all records.
pub(super) fn directory() -> Keys {
    Keys::prefix(format!("{SOURCES}.ledger/").as_bytes())
}

/// The key of an order's record.
pub(super) fn record_key(reference: &str) -> Vec<u8> {
    let hashed = || sha256(reference.as_bytes()).as_bytes().first_chunk().copied();
    let named = reference.strip_prefix(NAMELESS).and_then(|number| number.parse().ok());
    let number = named.unwrap_or_else(|| u64::from_be_bytes(hashed().unwrap_or_default()));
    [directory().start, number.to_string().into_bytes()].concat()
}

/// A reference that leads to the record with this key.
pub(super) fn nameless_reference(key: &[u8]) -> String {
    let number = key.strip_prefix(&directory().start[..]).unwrap_or_default();
    format!("{NAMELESS}{}", String::from_utf8_lossy(number))
}

impl HeldRecord {
    pub(super) fn encode(&self) -> Vec<u8> {
        let hold =
            |(hold, until_ms): (&LeafIndex, &_)| HoldJson { hold: hold.get(), until_ms: *until_ms };
        let range = |(keys, below): (&Keys, &TreeSize)| RangeJson {
            start: show_key(&keys.start),
            end: show_key(keys.end.as_deref().unwrap_or_default()),
            below: below.get(),
        };
        let versions = |(key, indexes): (&Vec<u8>, &Vec<u64>)| {
            let (mut runs, mut next) = (Vec::new(), 0);
            for run in indexes.chunk_by(|index, following| index + 1 == *following) {
                runs.extend([run[0] - next, run.len() as u64]);
                next = run[0] + run.len() as u64;
            }
            VersionsJson { key: show_key(key), runs }
        };
        let json = RecordJson {
            head: Record {
                version: VERSION,
                stream: "-".to_owned(),
                splitting: "-".to_owned(),
                ..Record::default()
            },
            reference: self.reference.clone(),
            holds: self.holds.iter().map(hold).collect(),
            ranges: self.values.ranges.iter().map(range).collect(),
            versions: self.values.versions.iter().map(versions).collect(),
        };
        serde_json::to_vec(&json).unwrap_or_default()
    }

    /// `None` if the value is malformed, or of another version.
    pub(super) fn decode(value: &[u8]) -> Option<HeldRecord> {
        let json: RecordJson = serde_json::from_slice(value).ok()?;
        if json.head.version != VERSION {
            return None;
        }
        let mut values = ValueSet::default();
        for RangeJson { start, end, below } in json.ranges {
            let (start, end) = (read_key(start.as_bytes()).ok()?, read_key(end.as_bytes()).ok()?);
            let keys = Keys::between(&start, (!end.is_empty()).then_some(&end[..]));
            if start.is_empty() || !keys.has(&start) {
                return None;
            }
            values.ranges.insert(keys, TreeSize::new(below));
        }
        let mut capacity = VERSIONS_MAX;
        for VersionsJson { key, runs } in json.versions {
            let (runs, []) = runs.as_chunks() else { return None };
            let (mut indexes, mut next) = (Vec::new(), 0_u64);
            for [skipped, taken] in runs {
                capacity = capacity.checked_sub(*taken)?;
                let first = next.checked_add(*skipped)?;
                next = first.checked_add(*taken)?;
                indexes.extend(first..next);
            }
            values.add_versions(&read_key(key.as_bytes()).ok()?, indexes);
        }
        let holds = json.holds.iter().map(|it| (LeafIndex::new(it.hold), it.until_ms)).collect();
        Some(HeldRecord { reference: json.reference, holds, values })
    }
}

/// Fuzz target: a record that is accepted keeps its limit, and reads the same after it is written again.
#[cfg(feature = "fuzzing")]
pub fn fuzz_held_record(data: &[u8]) {
    // A valid run of millions of versions would only exceed the fuzzer's limit on allocations.
    let numbers = data.split(|byte| !byte.is_ascii_digit());
    let numbers = numbers.filter_map(|digits| str::from_utf8(digits).ok()?.parse::<u64>().ok());
    if numbers.filter(|number| *number <= VERSIONS_MAX).sum::<u64>() > 100_000 {
        return;
    }
    if let Some(record) = HeldRecord::decode(data) {
        let count: usize = record.values.versions.values().map(Vec::len).sum();
        assert!(count as u64 <= VERSIONS_MAX);
        assert_eq!(HeldRecord::decode(&record.encode()), Some(record));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of `docs/format-erasure.md`.
    const EXAMPLE: &str = r#"{"version":1,"stream":"-","splitting":"-","reference":"T-17","holds":[{"hold":7,"until_ms":2114380800000},{"hold":9}],"ranges":[{"start":"c/1/invoices/","end":"c/1/invoices0","below":6}],"versions":[{"key":"audit/app","runs":[40,2,3,1]}]}"#;

    #[test]
    fn record_has_the_specified_key_and_value() {
        let mut values = ValueSet::default();
        values.add_range(Keys::prefix(b"c/1/invoices/"), TreeSize::new(6));
        values.add_versions(b"audit/app", vec![40, 41, 45]);
        let holds = [(LeafIndex::new(7), Some(2_114_380_800_000)), (LeafIndex::new(9), None)];
        let record = HeldRecord { reference: "T-17".to_owned(), holds: holds.into(), values };
        assert_eq!(String::from_utf8(record.encode()).unwrap(), EXAMPLE);
        assert_eq!(HeldRecord::decode(EXAMPLE.as_bytes()), Some(record));
        let key = record_key("T-17");
        assert_eq!(key, b"sources/.ledger/15571679539218100992");
        assert_eq!(record_key(&nameless_reference(&key)), key);
    }

    #[test]
    fn any_key_survives_and_a_malformed_record_is_rejected() {
        let mut record = HeldRecord::default();
        record.values.add_range(Keys::one(b"\"a\n"), TreeSize::new(2));
        record.values.add_range(Keys::prefix(b"\xff"), TreeSize::new(3));
        record.values.add_versions(b"base64:\xfe", vec![1]);
        assert_eq!(HeldRecord::decode(&record.encode()), Some(record));
        for (valid, wrong) in [
            (r#""version":1"#, r#""version":2"#),
            ("40,2,3,1", "40,2,3"),
            ("40,2,3,1", "40,10000001"),
            ("40,2,3,1", "18446744073709551615,1"),
            (r#""start":"c/1/invoices/""#, r#""start":"""#),
            ("c/1/invoices0", "a"),
        ] {
            assert_eq!(
                HeldRecord::decode(EXAMPLE.replace(valid, wrong).as_bytes()),
                None,
                "{wrong}"
            );
        }
    }
}
