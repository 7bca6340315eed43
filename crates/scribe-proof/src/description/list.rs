//! A list of descriptions, as the ledger stores it and as a signed result contains it.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Deref;

use super::error::{DescriptionError, each_element, json_string, require, string};
use super::stream::Description;
use super::zone::Zone;
use crate::erasure::Keys;
use crate::filter::Rules;

/// The key under which a ledger stores its descriptions.
pub const LIST_KEY: &str = "scribe/descriptions";
/// The maximum length of a list's JSON, in bytes.
pub const LIST_LENGTH_MAX: usize = 1 << 20;
const RULES_2_LENGTH_MAX: usize = 256 << 10;
const LIMIT: &str = "the list of descriptions is limited to 1 MiB, and to 256 KiB with rules 2";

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
        Descriptions::parse_by(json, Rules::V3)
    }

    /// As [`Self::parse`], by the rules that a signed result names.
    ///
    /// # Errors
    /// The first mistake.
    pub fn parse_by(json: &[u8], rules: Rules) -> Result<Descriptions, DescriptionError> {
        const RULE: &str = "the descriptions are not a JSON list";
        let length_max = if rules < Rules::V3 { RULES_2_LENGTH_MAX } else { LIST_LENGTH_MAX };
        require(json.len() <= length_max, LIMIT)?;
        let (mut all, mut zones) = (Vec::new(), BTreeMap::<String, Zone>::new());
        let mut read_zone = |json: &str| match string(json).filter(|_| rules >= Rules::V3) {
            Some(name) => (zones.get(&*name).cloned())
                .ok_or(DescriptionError("a zone's name must follow a table with that name")),
            None => {
                Zone::parse(json).inspect(|it| drop(zones.insert(it.name().into(), it.clone())))
            }
        };
        each_element(str::from_utf8(json).map_err(|_| DescriptionError(RULE))?, RULE, |one| {
            Description::parse_by(one, rules, &mut read_zone).map(|one| all.push(one))
        })?;
        let list = Descriptions::new(all)?;
        require(rules >= Rules::V3 || list.to_json_by(rules).len() <= length_max, LIMIT)?;
        Ok(list)
    }

    /// A list of these descriptions, in any order.
    ///
    /// # Errors
    /// Two have the same keys, or the list is too long.
    pub fn new(mut all: Vec<Description>) -> Result<Descriptions, DescriptionError> {
        all.sort_unstable_by(|one, other| one.keys().cmp(other.keys()));
        require(
            all.is_sorted_by(|one, other| one.keys() < other.keys()),
            "two descriptions have the same keys",
        )?;
        let list = Descriptions(all.into());
        // Escapes can make our own spelling longer, and a signed result must be able to contain it.
        require(list.to_json().len() <= LIST_LENGTH_MAX, LIMIT).map(|()| list)
    }

    /// The list as JSON, on one line. A repeated zone is written as its name.
    pub fn to_json(&self) -> String {
        self.to_json_by(Rules::V3)
    }

    pub(crate) fn to_json_by(&self, rules: Rules) -> String {
        let mut written = BTreeMap::new();
        let each = self.iter().map(|it| {
            it.to_json_with(it.zone().map(|zone| match written.insert(zone.name(), zone) {
                Some(earlier) if earlier == zone && rules >= Rules::V3 => json_string(zone.name()),
                _ => zone.to_json(),
            }))
        });
        format!("[{}]", Vec::from_iter(each).join(","))
    }

    /// The same list, in which only the logs that open sessions are not ignored.
    pub(crate) fn only_opening(&self) -> Descriptions {
        let kept = |it: &Description| match it.opening_fields() {
            [] => Description::ignoring(it.keys()),
            _ => it.clone(),
        };
        Descriptions(self.iter().map(kept).collect())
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
