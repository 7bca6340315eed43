//! Unicode's NFKC case folding, under which equal names are equal.
//!
//! Signed results depend on the tables of Unicode 18.0. Unicode never changes the mappings of an assigned character, so
//! libraries with later tables give the same result as long as they see only the characters of that version.

use alloc::borrow::Cow;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};

use unicase::UniCase;
use unicode_normalization::UnicodeNormalization as _;

use super::assigned::is_assigned;

/// The characters after which the last part of an actor begins.
const SEPARATORS: &[u8] = b"/:|#\\";

/// Unicode's property Default_Ignorable_Code_Point, which neither library has.
const fn is_ignorable(character: char) -> bool {
    matches!(
        character as u32,
        0xad | 0x34f
            | 0x61c
            | 0x115f..=0x1160
            | 0x17b4..=0x17b5
            | 0x180b..=0x180f
            | 0x200b..=0x200f
            | 0x202a..=0x202e
            | 0x2060..=0x206f
            | 0x3164
            | 0xfe00..=0xfe0f
            | 0xfeff
            | 0xffa0
            | 0xfff0..=0xfff8
            | 0x1bca0..=0x1bca3
            | 0x1d173..=0x1d17a
            | 0xe0000..=0xe0fff
    )
}

/// The form in which `:` compares two texts: folded and trimmed. `MÜLLER` and ` Müller` both become `müller`.
pub fn fold(text: &str) -> String {
    let mut folded = String::with_capacity(text.len());
    push_folded(&mut folded, text);
    folded.trim_matches(|it| u8::try_from(it).is_ok_and(|byte| is_space(&byte))).into()
}

/// Folds a text, except that one of ASCII alone keeps its capitals: comparing those is cheaper than copying it.
#[inline]
pub(crate) fn folded(text: &[u8]) -> Cow<'_, [u8]> {
    if text.is_ascii() { text.into() } else { fully_folded(text).into() }
}

pub(crate) fn fully_folded(text: &[u8]) -> Vec<u8> {
    let (mut all, mut part) = (Vec::with_capacity(text.len()), String::new());
    for chunk in text.utf8_chunks() {
        part.clear();
        push_folded(&mut part, chunk.valid());
        all.extend_from_slice(part.as_bytes());
        all.extend_from_slice(chunk.invalid());
    }
    all
}

/// No ASCII character combines with the one before it, so the tables are needed only for each run of other characters and the
/// one ASCII character that precedes it.
fn push_folded(out: &mut String, mut text: &str) {
    while !text.is_empty() {
        let first = text.bytes().position(|byte| !byte.is_ascii());
        let (ascii, rest) = text.split_at(first.map_or(text.len(), |at| at.saturating_sub(1)));
        let start = out.len();
        out.push_str(ascii);
        out[start..].make_ascii_lowercase();
        let length = rest.bytes().skip(1).position(|byte| byte.is_ascii());
        let run;
        (run, text) = rest.split_at(length.map_or(rest.len(), |length| length + 1));
        push_run(out, run);
    }
}

/// An unassigned character maps to itself and combines with nothing, so the parts around it can be folded separately.
fn push_run(out: &mut String, run: &str) {
    let is_unassigned = |it: char| !is_assigned(it) && !is_ignorable(it);
    for part in run.split_inclusive(is_unassigned) {
        let assigned = part.strip_suffix(is_unassigned).unwrap_or(part);
        push_assigned(out, assigned);
        out.push_str(&part[assigned.len()..]);
    }
}

fn push_assigned(out: &mut String, run: &str) {
    let without_case = |text: String| UniCase::unicode(text).to_folded_case();
    let once = without_case(run.chars().filter(|it| !is_ignorable(*it)).nfd().collect());
    let twice = without_case(once.nfkd().collect());
    // Turkish has ı for I and i for İ. Unicode's folding keeps them apart, so IŞIK would not find Işık.
    let mut follows_i = false;
    let undotted = twice.chars().map(|it| if it == 'ı' { 'i' } else { it }).filter(|it| {
        let is_dot = follows_i && *it == '\u{307}';
        follows_i = is_dot || *it == 'i';
        !is_dot
    });
    out.extend(undotted.nfkc());
}

fn is_space(byte: &u8) -> bool {
    matches!(byte, 0x09..=0x0d | b' ')
}

pub(crate) fn trimmed(text: &[u8]) -> &[u8] {
    let start = text.iter().position(|byte| !is_space(byte)).unwrap_or(text.len());
    let end = text.iter().rposition(|byte| !is_space(byte)).map_or(start, |last| last + 1);
    &text[start..end]
}

/// What follows the last separator of a text, if it has one.
pub(crate) fn last_part(text: &[u8]) -> Option<&[u8]> {
    Some(&text[text.iter().rposition(|byte| SEPARATORS.contains(byte))? + 1..])
}

/// Whether an actor ends with a separator and this name. Both are folded and trimmed.
pub(crate) fn ends_with_name(actor: &[u8], name: &[u8]) -> bool {
    let Some((head, tail)) = actor.len().checked_sub(name.len()).map(|at| actor.split_at(at))
    else {
        return false;
    };
    let is_address =
        |text: &str| text.parse::<IpAddr>().is_ok() || text.parse::<SocketAddr>().is_ok();
    head.last().is_some_and(|byte| SEPARATORS.contains(byte))
        && !name.is_empty()
        && tail.eq_ignore_ascii_case(name)
        && !str::from_utf8(actor).is_ok_and(is_address)
}
