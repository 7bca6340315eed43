//! The JSON of one line of an order's file, or of another list of erasures.

use alloc::borrow::Cow;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use crate::index::parse_decimal;
use crate::json::{Name, Scanner, Token, decode};

/// The version of the format that this library reads.
pub(super) const FORMAT: u64 = 1;
/// More than any line has. It bounds the memory for a line that is not of this format.
const MEMBERS_MAX: usize = 64;

/// What a line says besides its receipt. Only `versions` proves anything.
pub(super) struct OrderNote {
    pub(super) format: u64,
    pub(super) reference: String,
    /// Of a range: redacted receipts of versions that it has erased, without their checkpoint, which is the line's.
    pub(super) versions: Vec<String>,
    /// Of a range: how many further versions it has erased. Of a hold: how many values it keeps.
    pub(super) values: u64,
    pub(super) until_ms: Option<u64>,
    /// Only on the last line.
    pub(super) end: Option<OrderFileEnd>,
}

/// What the last line states about the whole file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct OrderFileEnd {
    /// The number of lines, with this one.
    pub lines: u64,
    /// Versions that a filter cannot rule out.
    pub undecided: u64,
    /// Other remaining values that no hold protects.
    pub left: u64,
    /// The first few of the places that these counts and the holds are about, in words.
    pub places: Vec<String>,
    /// Whether the order also has entries elsewhere.
    pub other_places: bool,
    /// Whether the writer could not see the whole order.
    pub partial: bool,
}

/// The members of an object that have not been read yet, as they are written.
struct Members<'a>(BTreeMap<Cow<'a, str>, &'a str>);

impl<'a> Members<'a> {
    /// `None` unless it is one object without a repeated name.
    fn of(json: &'a str) -> Option<Self> {
        let (mut scanner, mut members) = (Scanner::of_text(json), BTreeMap::new());
        let is_object = scanner.empty_container() == Some("{}");
        scanner.value(&mut |scanner, name| {
            let Name::Member(name) = name else { return None };
            let is_new = members.insert(decode(name), scanner.raw()?).is_none();
            (is_new && members.len() <= MEMBERS_MAX).then_some(())
        })?;
        (is_object && scanner.is_at_end()).then_some(Members(members))
    }

    fn required<T>(&mut self, name: &str, read: fn(&'a str) -> Option<T>) -> Option<T> {
        read(self.0.remove(name)?)
    }

    /// The outer `None` is a malformed member, and the inner one a member that is missing or null.
    fn optional<T>(&mut self, name: &str, read: fn(&'a str) -> Option<T>) -> Option<Option<T>> {
        let json = self.0.remove(name).filter(|json| *json != "null");
        json.map_or(Some(None), |json| read(json).map(Some))
    }
}

fn text(json: &str) -> Option<String> {
    let Token::Text(raw) = Scanner::of_text(json).skip()? else { return None };
    Some(decode(raw).into())
}

fn texts(json: &str) -> Option<Vec<String>> {
    let mut all = Vec::new();
    Scanner::of_text(json).value(&mut |scanner, _| text(scanner.raw()?).map(|it| all.push(it)))?;
    json.starts_with('[').then_some(all)
}

fn flag(json: &str) -> Option<bool> {
    json.parse().ok()
}

fn end(json: &str) -> Option<OrderFileEnd> {
    let mut members = Members::of(json)?;
    let end = OrderFileEnd {
        lines: members.required("lines", parse_decimal)?,
        undecided: members.required("undecided", parse_decimal)?,
        left: members.required("left", parse_decimal)?,
        places: members.required("places", texts)?,
        other_places: members.required("other_places", flag)?,
        partial: members.required("partial", flag)?,
    };
    members.0.is_empty().then_some(end)
}

fn note(json: &str) -> Option<OrderNote> {
    let mut members = Members::of(json)?;
    let note = OrderNote {
        format: members.required("format", parse_decimal)?,
        reference: members.required("reference", text)?,
        versions: members.optional("versions", texts)?.unwrap_or_default(),
        values: members.optional("values", parse_decimal)?.unwrap_or(0),
        until_ms: members.optional("until_ms", parse_decimal)?,
        end: members.optional("end", end)?,
    };
    members.0.is_empty().then_some(note)
}

fn members_of(line: &[u8]) -> Option<Members<'_>> {
    Members::of(str::from_utf8(line).ok()?)
}

/// The receipt and the note of a line.
pub(super) fn parse(line: &[u8]) -> Option<(String, OrderNote)> {
    let mut members = members_of(line)?;
    members.required("partial", flag)?;
    Some((members.required("erasure", text)?, members.required("order", note)?))
}

/// The format of a line of an order's file. `None` for a line of another list.
pub fn format_of(line: &[u8]) -> Option<u64> {
    members_of(line)?.required("order", Members::of)?.required("format", parse_decimal)
}

/// The receipt in a line of any list of erasures, and whether the line calls its list partial.
pub fn listed_receipt(line: &[u8]) -> Option<(String, bool)> {
    let mut members = members_of(line)?;
    Some((members.required("erasure", text)?, members.optional("partial", flag)? == Some(true)))
}
