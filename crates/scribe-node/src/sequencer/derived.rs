//! Builds and recognizes the idempotency keys that streams and imports derive from values.
//!
//! The hash of a *derived* key confirms a guess of those values. So the write's fingerprint ends with a tag, and an
//! erasure removes the hash. Each other key is *named*: its hash outlives an erasure, and a retry writes nothing.
//!
//! The texts are frozen, because a retry may come from another release. `scribe_protocol::import_keys` builds an import's.

use crate::codec::Hex;
use crate::ledger::filter::{DERIVED, SHARED, is_derived};

/// Ends a key that is derived from the values of other writes, too. It is not hashed: a retry may make other parts.
pub(crate) const SHARED_KEY_END: &str = " \0shared";

/// The last bytes of the fingerprint of a write with a derived key.
pub(super) type Tag = [u8; 4];
pub(super) const TAG_OFFSET: usize = 12;

/// The key of the part of a stream's request that begins at `position`. `piece_length` is given if an event is split.
pub(crate) fn stream_part(
    request: &[u8; 32],
    piece_length: Option<usize>,
    position: usize,
    is_shared: bool,
) -> String {
    let pieces = piece_length.map(|length| format!(" {length}")).unwrap_or_default();
    let end = if is_shared { SHARED_KEY_END } else { "" };
    format!("stream {}{pieces} at {position}{end}", Hex(request))
}

/// The tag of a single write. Released importers send only the key, so its exact shape decides.
pub(super) fn import_tag(key: &str) -> Option<Tag> {
    let rest = after_hex(key.strip_prefix("import-")?, 32)?.strip_prefix('-')?;
    (rest == "begun" || rest.splitn(2, "-after-").all(is_number)).then_some(DERIVED)
}

/// The tag of a stream's part whose sender named no key; `None` for a text that [`stream_part`] does not make.
pub(crate) fn stream_tag(key: &str) -> Option<Tag> {
    let (key, tag) = key.strip_suffix(SHARED_KEY_END).map_or((key, DERIVED), |key| (key, SHARED));
    let (pieces, position) = after_hex(key.strip_prefix("stream ")?, 64)?.split_once(" at ")?;
    let fits = pieces.is_empty() || pieces.strip_prefix(' ').is_some_and(is_number);
    (fits && is_number(position)).then_some(tag)
}

/// Whether two fingerprints are of the same request. Leaders of other releases tag other keys.
pub(crate) fn is_same_request(one: &[u8; 16], other: &[u8; 16]) -> bool {
    one == other
        || ((is_derived(one) || is_derived(other)) && one[..TAG_OFFSET] == other[..TAG_OFFSET])
}

fn after_hex(text: &str, digits: usize) -> Option<&str> {
    let (hex, rest) = text.split_at_checked(digits)?;
    hex.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f')).then_some(rest)
}

fn is_number(text: &str) -> bool {
    let is_padded = text.len() > 1 && text.starts_with(['0', '+']);
    !is_padded && text.parse::<u64>().is_ok()
}

#[cfg(test)]
mod tests {
    use scribe_protocol::import_keys::{import_line, import_line_after, import_mark};

    use super::*;

    const HASH: [u8; 32] = [0xab; 32];

    #[test]
    fn derived_keys_keep_their_released_texts_and_tags() {
        let (line, hex) = (import_line(&HASH, 0), "ab".repeat(16));
        let again = import_line_after(&line, 70);
        for (key, end) in [(line, "0"), (again, "0-after-70"), (import_mark(&HASH), "begun")] {
            assert_eq!((import_tag(&key), key), (Some(DERIVED), format!("import-{hex}-{end}")));
        }
        for (key, end, tag) in [
            (stream_part(&HASH, None, 0, false), "at 0", DERIVED),
            (stream_part(&HASH, Some(99), 1_024, true), "99 at 1024 \0shared", SHARED),
        ] {
            assert_eq!((stream_tag(&key), key), (Some(tag), format!("stream {hex}{hex} {end}")));
        }
    }

    #[test]
    fn similar_keys_are_named() {
        let keys = "import-17,import-#,import-#-,import-#-01,import-#-+1,import-#-1.0,import-#0-1,\
            import-#-1-after-,import-#-1-again,import-aéééééééééééééééé-1,stream 1,stream # at 0,\
            stream ## at x,stream ##7 at 0,job \0shared";
        for key in keys.replace('#', &"ab".repeat(16)).split(',') {
            assert_eq!((import_tag(key), stream_tag(key)), (None, None), "{key}");
        }
    }

    #[test]
    fn a_tag_on_either_side_is_not_compared() {
        let plain = b"twelve bytes1234";
        for tagged in [b"twelve bytesdrvd", b"twelve bytesshrd"] {
            assert!(is_same_request(plain, tagged) && is_same_request(tagged, plain));
            assert!(!is_same_request(b"twelve byteS1234", tagged));
        }
        assert!(!is_same_request(plain, b"twelve bytes1235"));
    }
}
