//! Which keys a name covers.

use scribe_proof::erasure::Keys;
use scribe_proof::readable::show_key;
pub use scribe_protocol::permissions::{may_read, may_write};
use scribe_protocol::wire::Principal;

use super::not_allowed::NotAllowed;
use crate::limits;

/// Keys from `start` up to but not including `end`; without `end`, all from `start` on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyRange<'a> {
    /// The first key.
    pub start: &'a [u8],
    /// The first key behind the range.
    pub end: Option<&'a [u8]>,
}

impl KeyRange<'_> {}

/// Whether a name covers a whole range of keys.
fn covers_range(name: &str, range: &KeyRange<'_>) -> bool {
    let Some(end) = range.end else { return false };
    let mut beyond = name.as_bytes().to_vec();
    match beyond.last_mut() {
        // `0` follows `/`: `orders0` is the first key behind all below `orders/`.
        Some(last) if *last == b'/' => *last = b'0',
        _ if range.start != name.as_bytes() => return false,
        _ => beyond.push(0),
    }
    range.start >= name.as_bytes() && end <= &beyond[..]
}

/// Whether the principal may read every key of the range. One of its names must cover all of it.
pub fn may_read_range(principal: &Principal, range: &KeyRange<'_>) -> bool {
    principal.read_all || principal.read.iter().any(|name| covers_range(name, range))
}

/// The keys that a name covers.
pub fn keys_of(name: &str) -> Keys {
    if name.ends_with('/') { Keys::prefix(name.as_bytes()) } else { Keys::one(name.as_bytes()) }
}

/// Whether the principal may read or write at least one of these keys.
pub fn reaches_into(principal: &Principal, keys: &Keys) -> bool {
    let mut names = principal.read.iter().chain(&principal.write);
    principal.read_all || principal.write_all || names.any(|name| keys_of(name).overlaps(keys))
}

/// Why the principal may not write this key.
pub fn may_not_write(principal: &Principal, key: &[u8]) -> NotAllowed {
    NotAllowed::forbidden(format!(
        "`{}` may not write `{}`: it writes {}",
        principal.name,
        show_key(key),
        in_words(principal.write_all, &principal.write)
    ))
}

/// Why the principal may not read these keys.
pub fn may_not_read(principal: &Principal, what: &str) -> NotAllowed {
    NotAllowed::forbidden(format!(
        "`{}` may not read {what}: it reads {}",
        principal.name,
        in_words(principal.read_all, &principal.read)
    ))
}

/// The keys of a permission in words: ``below `orders/` and at `config` ``.
pub fn in_words(all: bool, names: &[String]) -> String {
    if all {
        return "all keys".to_owned();
    }
    let words = names.iter().map(|name| match name.ends_with('/') {
        true => format!("below `{name}`"),
        false => format!("exactly `{name}`"),
    });
    match words.collect::<Vec<_>>().as_slice() {
        [] => "nothing".to_owned(),
        words => words.join(", "),
    }
}

/// Checks a name of a permission.
///
/// # Errors
/// The rule that it breaks.
pub fn check_name(name: &str) -> Result<(), String> {
    if name.is_empty() {
        return Err(
            "a name in a right is empty; all keys are given by read_all and write_all".to_owned()
        );
    }
    if name.len() > limits::KEY_LENGTH_MAX {
        return Err(format!(
            "a name in a right has {} bytes, allowed are {}",
            name.len(),
            limits::KEY_LENGTH_MAX
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use scribe_protocol::permissions::covers_key;

    fn range<'a>(start: &'a str, end: &'a str) -> KeyRange<'a> {
        KeyRange { start: start.as_bytes(), end: Some(end.as_bytes()) }
    }

    #[test]
    fn a_name_with_a_slash_at_its_end_covers_all_below_and_nothing_beside() {
        for inside in ["orders/", "orders/7", "orders/7/b", "orders/\u{7f}"] {
            assert!(covers_key("orders/", inside.as_bytes()), "{inside}");
        }
        for outside in ["orders", "ordersecret", "orders0", "Orders/7", "order/7", "", "orders%2F7"]
        {
            assert!(!covers_key("orders/", outside.as_bytes()), "{outside}");
        }
        assert!(covers_key("config", b"config"));
        assert!(!covers_key("config", b"config/a") && !covers_key("config", b"confi"));
    }

    #[test]
    fn a_range_must_fit_into_one_name() {
        assert!(covers_range("orders/", &range("orders/", "orders0")));
        assert!(covers_range("orders/", &range("orders/a", "orders/b")));
        assert!(!covers_range("orders/", &range("orders", "orders0")));
        assert!(!covers_range("orders/", &range("orders/", "orders1")));
        assert!(!covers_range("orders/", &range("orders/", "orders00")));
        assert!(!covers_range("orders/", &KeyRange { start: b"orders/", end: None }));
        assert!(covers_range("config", &range("config", "config\0")));
        assert!(!covers_range("config", &range("config", "config\0a")));
        assert!(!covers_range("config", &KeyRange { start: b"config", end: None }));
    }

    proptest! {
        /// The naive matcher: a range is covered if every key in it is.
        #[test]
        fn covered_ranges_have_only_covered_keys(
            name in "[a/0]{1,3}", start in "[a/0]{0,4}", end in "[a/0\u{1}]{0,4}", key in "[a/0b\u{1}]{1,5}",
        ) {
            let covered = covers_range(&name, &range(&start, &end));
            let inside = start.as_bytes() <= key.as_bytes() && key.as_bytes() < end.as_bytes();
            prop_assert!(!covered || !inside || covers_key(&name, key.as_bytes()), "{name} {start}..{end} {key}");
        }
    }
}
