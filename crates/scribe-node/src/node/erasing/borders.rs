//! Keeps one customer's name out of another customer's erase entries. Pure.
//!
//! A hold on `t/cedar/` cuts an erasure of `t/` into ranges that begin or end with that name. A reader of `t/birch/` needs
//! the receipt of the entry that covers its keys. So such a range is cut again wherever a principal's permission begins or ends.
//!
//! The customers of an identity with `narrow` are not registered. Below their common prefix, the range is therefore cut into
//! the widest prefixes that avoid its bounds: `t/a`, `t/b`, `t/ca` and so on.

use std::collections::BTreeSet;
use std::io;

use scribe_proof::erasure::Keys;

use super::view::LedgerView;
use crate::access::changes::sign_in_rules;
use crate::access::reach::keys_of;
use crate::access::rules::Rules;
use crate::access::sign_in::is_in_customer_name;

#[derive(Debug, Default)]
pub(super) struct PermissionBorders {
    /// The keys at which a permission to read or write begins or ends.
    borders: BTreeSet<Vec<u8>>,
    /// The prefixes that a customer's name follows.
    pub(super) narrowed: BTreeSet<Keys>,
}

impl PermissionBorders {
    pub(super) fn of(rules: &Rules) -> Self {
        let (principals, identities) =
            (rules.principals().values(), sign_in_rules(rules).identities);
        let permissions = principals
            .clone()
            .flat_map(|it| it.read.iter().chain(&it.write))
            .map(|name| keys_of(name));
        let of_customers = principals.filter(|principal| {
            identities.get(&principal.name).into_iter().flatten().any(|it| it.narrow.is_some())
        });
        Self {
            borders: permissions.flat_map(|keys| [Some(keys.start), keys.end]).flatten().collect(),
            narrowed: of_customers.flat_map(|it| &it.read).map(|name| keys_of(name)).collect(),
        }
    }

    /// The same keys, in ranges that no border crosses. A prefix stays whole: it names only what all its keys begin with.
    fn cut(&self, keys: Keys) -> Vec<Keys> {
        if keys.as_prefix().is_some() {
            return vec![keys];
        }
        let inside =
            self.borders.iter().filter(|border| **border != keys.start && keys.has(border));
        let starts = std::iter::once(&keys.start).chain(inside.clone());
        let ends = inside.map(|end| Some(&end[..])).chain([keys.end.as_deref()]);
        starts.zip(ends).map(|(start, end)| Keys::between(start, end)).collect()
    }

    /// Cuts ranges that each have an age, so that no part names one reader to another.
    pub(super) fn cut_all(
        &self,
        view: &impl LedgerView,
        ranges: Vec<(Keys, u64)>,
    ) -> io::Result<Vec<(Keys, u64)>> {
        let mut all = Vec::new();
        for (keys, age_ms) in ranges {
            let mut parts = Vec::new();
            for part in self.cut(keys) {
                // Of nested prefixes, the longest is the last.
                let narrowed = self.narrowed.iter().rfind(|prefix| prefix.contains(&part));
                match narrowed.and_then(Keys::as_prefix).filter(|_| part.as_prefix().is_none()) {
                    Some(stem) => cut_between_customers(view, &part, stem, &mut parts)?,
                    None => parts.push(part),
                }
            }
            all.extend(parts.into_iter().map(|part| (part, age_ms)));
        }
        Ok(all)
    }
}

/// Adds the parts of `keys`, all of which begin with `stem`. Most possible parts have no version, and are left out.
fn cut_between_customers(
    view: &impl LedgerView,
    keys: &Keys,
    stem: &[u8],
    parts: &mut Vec<Keys>,
) -> io::Result<()> {
    let add = |part: Keys, parts: &mut Vec<Keys>| -> io::Result<()> {
        let has_keys = part.end.as_ref().is_none_or(|end| part.start < *end);
        parts.extend((has_keys && view.has_versions(&part)?).then_some(part));
        Ok(())
    };
    let mut rest = keys.clone();
    for byte in (0..=u8::MAX).filter(|byte| is_in_customer_name(*byte) || *byte == b'/') {
        let longer = Keys::prefix(&[stem, &[byte]].concat());
        if !longer.overlaps(keys) {
            continue;
        }
        // No customer's name continues with the bytes in between.
        add(Keys::between(&rest.start, Some(&longer.start)), parts)?;
        let end = [&keys.end, &longer.end].into_iter().flatten().min();
        let part = Keys::between((&keys.start).max(&longer.start), end.map(Vec::as_slice));
        rest.start = part.end.clone().unwrap_or_default();
        // A slash ends the name, so that part lies within one customer's keys.
        if byte == b'/' || part == longer {
            add(part, parts)?;
        } else if view.has_versions(&part)? {
            cut_between_customers(view, &part, &longer.start, parts)?;
        }
    }
    add(rest, parts)
}
