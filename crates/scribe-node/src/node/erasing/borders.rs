//! Keeps one customer's name out of another customer's erase entries. Pure.
//!
//! A hold on `t/cedar/` cuts an erasure of `t/` into ranges that begin or end with that name. A reader of `t/birch/` needs
//! the receipt of the entry that covers its keys. So such a range is cut again wherever a principal's right begins or ends.

use std::collections::BTreeSet;

use scribe_client::wire::Principal;
use scribe_proof::erasure::Keys;

use crate::access::reach::keys_of;

/// The keys at which a right to read or write begins or ends.
#[derive(Debug, Default)]
pub(super) struct RightBorders(BTreeSet<Vec<u8>>);

impl RightBorders {
    pub(super) fn of<'a>(principals: impl Iterator<Item = &'a Principal>) -> Self {
        let rights =
            principals.flat_map(|it| it.read.iter().chain(&it.write)).map(|name| keys_of(name));
        Self(rights.flat_map(|keys| [Some(keys.start), keys.end]).flatten().collect())
    }

    /// The same keys, in ranges that no border crosses. A prefix stays whole: it names only what all its keys begin with.
    fn cut(&self, keys: Keys) -> Vec<Keys> {
        if keys.as_prefix().is_some() {
            return vec![keys];
        }
        let inside = self.0.iter().filter(|border| **border != keys.start && keys.has(border));
        let starts = std::iter::once(&keys.start).chain(inside.clone());
        let ends = inside.map(|end| Some(&end[..])).chain([keys.end.as_deref()]);
        starts.zip(ends).map(|(start, end)| Keys::between(start, end)).collect()
    }

    /// As [`Self::cut`], for ranges that each have an age.
    pub(super) fn cut_all(&self, parts: Vec<(Keys, u64)>) -> Vec<(Keys, u64)> {
        parts
            .into_iter()
            .flat_map(|(keys, age_ms)| self.cut(keys).into_iter().map(move |keys| (keys, age_ms)))
            .collect()
    }
}
