//! Terms that are valid, but that probably no entry can match. Each sentence says what to write.

use alloc::string::String;

use super::term::{Term, Test};
use super::version::Field;

/// Of a test that asks `@kind`, `@author` or `@key` for a text which that part of an entry does not have.
pub(crate) fn of_leaf_part(field: &Field, test: &Test) -> Option<String> {
    let (parts, is_whole) = match test {
        Test::Like(pattern) => (pattern.parts(), pattern.literal().is_some()),
        Test::Equal(text) => (core::slice::from_ref(text), true),
        _ => return None,
    };
    let text = parts.concat();
    let fits = |kind: &[u8]| match test {
        Test::Like(pattern) => pattern.fits(kind),
        _ => text == kind,
    };
    let is_id = match &text[..] {
        [b'p' | b'n', digits @ ..] => digits.iter().all(u8::is_ascii_digit),
        digits => !is_whole && digits.iter().all(u8::is_ascii_digit),
    };
    let sentence = match field {
        Field::Kind if !fits(b"put") && !fits(b"delete") => {
            "@kind is put or delete. An erased or lost version is a put."
        }
        Field::Author if !is_id => {
            "@author is an id such as p41, and not a name. A count by @author shows the ids."
        }
        Field::Key if is_whole && text.ends_with(b"/") && matches!(test, Test::Like(_)) => {
            "@key compares the whole key. For all keys under a prefix, write @key:a/*. For a key that ends in /, write @key=a/."
        }
        _ => return None,
    };
    Some(sentence.into())
}

/// Why a filter that has found nothing may be unable to find anything.
pub(crate) fn of_no_result(fields: &[Field], terms: &[Term]) -> Option<&'static str> {
    let is_time = |test: &Test| match test {
        Test::Like(pattern) => pattern.literal().is_some_and(|text| {
            let is_digits =
                |range| text.get(range).is_some_and(|it: &[u8]| it.iter().all(u8::is_ascii_digit));
            is_digits(0..4)
                && text.get(4) == Some(&b'-')
                && is_digits(5..7)
                && matches!(text.get(7), None | Some(b'-'))
        }),
        _ => false,
    };
    if fields.contains(&Field::Key) {
        Some(
            "Perhaps no key fits the term with @key. Name the keys as the prefix, which is checked.",
        )
    } else if terms.iter().flat_map(|term| &term.tests).any(is_time) {
        Some(
            "A date in a term is compared as a whole text. Name the time field and give a period, or write = for that text.",
        )
    } else {
        None
    }
}
