//! A list of descriptions, as the ledger stores it and as a signed result contains it.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Deref;

use super::error::{DescriptionError, each_element, require};
use super::stream::Description;
use crate::erasure::Keys;

/// The key under which a ledger stores its descriptions.
pub const LIST_KEY: &str = "scribe/descriptions";
/// The maximum length of a list's JSON, in bytes.
pub const LIST_LENGTH_MAX: usize = 256 << 10;

/// Descriptions with distinct keys, sorted by those keys. A clone shares them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Descriptions(Arc<[Description]>);

impl Deref for Descriptions {
    type Target = [Description];

    fn deref(&self) -> &[Description] {
        &self.0
    }
}

impl Descriptions {
    /// Reads a JSON list, in any order.
    ///
    /// # Errors
    /// The first mistake.
    pub fn parse(json: &[u8]) -> Result<Descriptions, DescriptionError> {
        const RULE: &str = "the descriptions are not a JSON list";
        const LIMIT: &str = "the list of descriptions is limited to 256 KiB";
        require(json.len() <= LIST_LENGTH_MAX, LIMIT)?;
        let mut all = Vec::new();
        each_element(str::from_utf8(json).map_err(|_| DescriptionError(RULE))?, RULE, |one| {
            Description::parse(one).map(|one| all.push(one))
        })?;
        all.sort_unstable_by(|one, other| one.keys().cmp(other.keys()));
        require(
            all.is_sorted_by(|one, other| one.keys() < other.keys()),
            "two descriptions have the same keys",
        )?;
        let list = Descriptions(all.into());
        // Escapes can make our own spelling longer, and a signed result must be able to contain it.
        require(list.to_json().len() <= LIST_LENGTH_MAX, LIMIT).map(|()| list)
    }

    /// The list as JSON, on one line.
    pub fn to_json(&self) -> String {
        format!("[{}]", Vec::from_iter(self.iter().map(Description::to_json)).join(","))
    }

    /// The position of the description that a key uses: the one with the longest matching `keys`.
    pub fn position_of(&self, key: &[u8]) -> Option<usize> {
        let find = |name: &[u8]| self.binary_search_by(|it| it.keys().as_bytes().cmp(name)).ok();
        let mut slashes = (0..key.len()).rev().filter(|at| key[*at] == b'/');
        find(key).or_else(|| slashes.find_map(|at| find(&key[..=at])))
    }

    /// The description that a key uses.
    pub fn of(&self, key: &[u8]) -> Option<&Description> {
        self.position_of(key).map(|at| &self[at])
    }

    /// The descriptions that a query of `prefix` uses: those inside it, and the nearest one that encloses it.
    #[must_use]
    pub fn for_prefix(&self, prefix: &str) -> Descriptions {
        let (keys, enclosing) = (Keys::of_name(prefix), self.position_of(prefix.as_bytes()));
        let is_used = |(at, it): &(usize, &Description)| {
            Some(*at) == enclosing || keys.has(it.keys().as_bytes())
        };
        Descriptions(self.iter().enumerate().filter(is_used).map(|(_, it)| it.clone()).collect())
    }
}
