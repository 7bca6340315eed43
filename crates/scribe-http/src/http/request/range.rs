//! `Range: bytes=…` of one range (RFC 9110, 14.1.2).

use http::HeaderValue;

/// The part of a value that a client asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ByteRange {
    /// No range, several, or one in a form that a server must ignore.
    Whole,
    /// `start..end`, in bytes.
    Part { start: usize, end: usize },
    /// The range lies outside the value.
    Unsatisfiable,
}

/// Reads the header for a value of `length` bytes.
pub(crate) fn parse(value: &HeaderValue, length: usize) -> ByteRange {
    let asked = value.to_str().ok().and_then(|text| {
        let (unit, range) = text.split_once('=')?;
        let (first, last) = range.trim().split_once('-')?;
        (unit.trim().eq_ignore_ascii_case("bytes") && !range.contains(','))
            .then_some((number(first)?, number(last)?))
    });
    match asked {
        None | Some((None, None)) => ByteRange::Whole,
        Some((Some(first), Some(last))) if last < first => ByteRange::Whole,
        Some((Some(first), last)) => {
            if first >= length {
                return ByteRange::Unsatisfiable;
            }
            let end = last.map_or(length, |last| last.saturating_add(1).min(length));
            ByteRange::Part { start: first, end }
        }
        Some((None, Some(suffix))) => {
            if suffix == 0 || length == 0 {
                return ByteRange::Unsatisfiable;
            }
            ByteRange::Part { start: length.saturating_sub(suffix), end: length }
        }
    }
}

/// `Some(None)` for empty text, `None` if it is no number.
fn number(text: &str) -> Option<Option<usize>> {
    match text {
        "" => Some(None),
        text if text.bytes().all(|byte| byte.is_ascii_digit()) => {
            // A number that does not fit is beyond every value.
            Some(Some(text.parse().unwrap_or(usize::MAX)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_range_or_none() {
        let check = |text: &str, expected: ByteRange| {
            assert_eq!(parse(&HeaderValue::from_str(text).unwrap(), 10), expected, "{text}");
        };
        check("bytes=0-3", ByteRange::Part { start: 0, end: 4 });
        check("bytes=4-", ByteRange::Part { start: 4, end: 10 });
        check("bytes=4-99", ByteRange::Part { start: 4, end: 10 });
        check("bytes=-3", ByteRange::Part { start: 7, end: 10 });
        check("bytes=-30", ByteRange::Part { start: 0, end: 10 });
        check("Bytes=9-18446744073709551616", ByteRange::Part { start: 9, end: 10 });
        check("bytes=10-", ByteRange::Unsatisfiable);
        check("bytes=-0", ByteRange::Unsatisfiable);
        for ignored in ["bytes=0-1,3-4", "bytes=3-1", "bytes=-", "bytes=a-b", "lines=0-1", "bytes"]
        {
            check(ignored, ByteRange::Whole);
        }
        assert_eq!(parse(&HeaderValue::from_static("bytes=-1"), 0), ByteRange::Unsatisfiable);
        assert_eq!(parse(&HeaderValue::from_static("bytes=0-0"), 0), ByteRange::Unsatisfiable);
    }
}
