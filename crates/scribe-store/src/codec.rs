//! Small encodings: big-endian numbers, lowercase hexadecimal, and an error with its hint.

use std::fmt;

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};

/// Bytes that print as hexadecimal.
#[derive(Debug, Clone, Copy)]
pub struct Hex<'a>(pub &'a [u8]);

impl fmt::Display for Hex<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        HEXLOWER.encode_write(self.0, f)
    }
}

/// The text of [`Hex`].
pub fn hex(bytes: &[u8]) -> String {
    HEXLOWER.encode(bytes)
}

/// Reads exactly `N` bytes written as hexadecimal digits of either case.
pub fn parse_hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    // `decode_mut` panics if the lengths do not correspond.
    if text.len() != 2 * N {
        return None;
    }
    let mut bytes = [0; N];
    HEXLOWER_PERMISSIVE.decode_mut(text.as_bytes(), &mut bytes).ok()?;
    Some(bytes)
}

/// The rule of a message, and its hint. An error that travels as text has its hint on a last line.
pub fn split_hint(message: &str) -> (&str, Option<&str>) {
    message.split_once("\nhint: ").map_or((message, None), |(rule, hint)| (rule, Some(hint)))
}

/// The big-endian number at offset `at`; `None` if `bytes` ends before the number does.
pub(crate) fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    bytes.get(at..)?.first_chunk().copied().map(u32::from_be_bytes)
}

/// As [`u32_at`], for eight bytes.
pub(crate) fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    bytes.get(at..)?.first_chunk().copied().map(u64::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hex_has_two_lowercase_digits_for_each_byte() {
        assert_eq!(hex(&[0, 1, 0xab, 0xff]), "0001abff");
        assert_eq!(hex(&[]), "");
        assert_eq!(parse_hex("0001AbfF"), Some([0, 1, 0xab, 0xff]));
        for wrong in ["", "0001abf", "0001abfff", "+001abff", "0001abfg"] {
            assert_eq!(parse_hex::<4>(wrong), None, "{wrong}");
        }
    }
}
