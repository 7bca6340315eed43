//! One response beside the final ledger: which tree sizes it may show, and whether its entries are the ledger's.

use std::fmt::Debug;
use std::ops::RangeInclusive;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use scribe_proof::{LeafKind, VerifierKey, leaf_hash};
use serde_json::Value;

use super::request::Argument;
use super::response::number;
use super::{CheckResult, Ledger, Request, Response, Row, require};

pub(super) struct View<'a> {
    pub(super) ledger: &'a Ledger,
    pub(super) key: &'a VerifierKey,
    pub(super) request: &'a Request,
    pub(super) response: &'a Response,
    /// The tree size that clients knew of before the request.
    pub(super) floor: u64,
}

pub(super) fn same<T: PartialEq + Debug>(what: &str, found: T, expected: T) -> CheckResult {
    require!(found == expected, "{what}: found {found:?}, the ledger gives {expected:?}");
    Ok(())
}

impl View<'_> {
    pub(super) fn at(&self) -> Option<&Argument> {
        self.request.get("?at").or(self.request.get(".at"))
    }

    /// The tree size that the node must know of.
    pub(super) fn known(&self) -> u64 {
        let asked = self.request.number("Scribe-Min-Index").map_or(0, |index| index + 1);
        if self.request.has("?consistency") { asked } else { asked.max(self.floor) }
    }

    /// The tree sizes that the read may see.
    pub(super) fn sizes(&self) -> RangeInclusive<u64> {
        let up_to = |size: u64| self.known().min(size)..=size;
        let size = match (self.request.earlier.tree_size, self.at()) {
            (Some(size), _) => size,
            (_, Some(Argument::Number(size))) => self.ledger.whole(*size),
            (_, Some(Argument::Time(ms))) if self.request.has("?consistency") => {
                return up_to(self.ledger.size_at(*ms));
            }
            (_, Some(Argument::Time(ms))) => self.ledger.size_at(*ms),
            _ => return up_to(self.ledger.size()),
        };
        size..=size
    }

    pub(super) fn check_size(&self, size: u64, allowed: RangeInclusive<u64>) -> CheckResult<u64> {
        let read = if matches!(self.at(), Some(Argument::Time(_))) {
            "a read at a time"
        } else {
            "a read"
        };
        require!(
            allowed.contains(&size) && size <= self.ledger.size(),
            "{read} sees tree size {size}, the final ledger allows {allowed:?}"
        );
        require!(self.ledger.whole(size) == size, "{read} sees a part of a transaction");
        Ok(size)
    }

    /// The tree size that the response names, if the read may see it.
    pub(super) fn size(&self) -> CheckResult<u64> {
        self.check_size(self.response.tree_size().ok_or("the tree size is missing")?, self.sizes())
    }

    /// Checks the version that the node found for a key, perhaps by its index. Returns the tree size that this shows.
    pub(super) fn found(
        &self,
        key: &str,
        asked: Option<u64>,
        found: Option<u64>,
    ) -> CheckResult<u64> {
        let Some(asked) = asked else { return self.ledger.when_newest(key, found, self.sizes()) };
        same(
            "the version",
            found,
            self.ledger.newest(key, asked + 1).filter(|index| *index == asked),
        )?;
        Ok(asked + 1)
    }

    /// Checks what a node with `size` entries says about the erasure of an entry.
    pub(super) fn check_erased(row: &Row, by: Option<u64>, size: u64) -> CheckResult {
        same("erased by", by, row.erased_by.filter(|index| by.is_some() || *index < size))
    }

    /// Checks those fields of an entry that the JSON has, and returns its index.
    pub(super) fn summary(&self, json: &Value) -> CheckResult<u64> {
        let index = number(json, "index")?;
        let row = self.ledger.row(index)?;
        let kind = match row.kind {
            LeafKind::Put => "put",
            LeafKind::Delete => "delete",
            LeafKind::System => "system",
        };
        let fields: [(&str, Value); 5] = [
            ("kind", kind.into()),
            ("key", (row.kind != LeafKind::System).then_some(row.key.as_str()).into()),
            ("timestamp_ms", row.timestamp_ms.into()),
            ("leaf_hash", row.leaf_hash.to_hex().into()),
            ("value_length", row.value.as_ref().map(String::len).into()),
        ];
        for (name, expected) in fields {
            let found = &json[name];
            require!(
                found.is_null() || expected.is_null() || *found == expected,
                "{name} of entry {index}: found {found}, the ledger gives {expected}"
            );
        }
        View::check_erased(row, json["erased_by"].as_u64(), 0)?;
        Ok(index)
    }

    /// Checks a whole entry from a node with `size` entries, and returns its index.
    pub(super) fn entry(&self, json: &Value, size: u64) -> CheckResult<u64> {
        let index = self.summary(json)?;
        let row = self.ledger.row(index)?;
        require!(json["leaf_hash"].is_string(), "entry {index} has no leaf hash");
        View::check_erased(row, json["erased_by"].as_u64(), size)?;
        if self.request.has("?raw") {
            let leaf = json["leaf_base64"].as_str().and_then(|text| STANDARD.decode(text).ok());
            same(
                "the hash of the raw leaf",
                leaf.map(|leaf| leaf_hash(&leaf)),
                Some(row.leaf_hash),
            )?;
        }
        if let Some(value) = &row.value {
            let found = [&json["value"], &json["content_type"], &json["metadata"]["note"]];
            let found = found.map(|text| text.as_str().unwrap_or_default());
            same("value and metadata", found, [value, &row.content_type, &row.note])?;
        }
        Ok(index)
    }
}
