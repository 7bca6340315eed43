//! Splits a JSON value into *tokens*, each under the name of its column.
//!
//! A token is a scalar, `null` or an empty container, as it is written. A name lists the steps that lead to it, so the JSON
//! around a token can be rebuilt from its name. Queries apply their paths to that JSON, and need no second implementation of them.

use alloc::borrow::Cow;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::filter::paths::{begins_like_json, can_enter, is_blank};
use crate::json::{Name, Scanner, Token, decode, push_string};

/// Ends a member's name, which as written has no control character.
const MEMBER: u8 = 0x01;
/// Enters the JSON inside a string.
const STRING: u8 = 0x02;
/// Plus an array position.
const ELEMENT: u8 = 0x10;
/// This position and all later ones share a column.
pub(crate) const SHARED_POSITION: u8 = 4;

/// The steps to a token.
#[derive(Clone, Copy, Debug)]
pub struct ColumnName<'a>(pub &'a [u8]);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step<'a> {
    /// As it is written, without its quotes.
    Member(&'a str),
    Element(u8),
    String,
}

impl<'a> ColumnName<'a> {
    fn steps(self) -> impl DoubleEndedIterator<Item = Step<'a>> {
        self.0.split_inclusive(|byte| *byte < b' ').map(|step| match step {
            [name @ .., MEMBER] => Step::Member(str::from_utf8(name).unwrap_or_default()),
            [STRING] => Step::String,
            _ => Step::Element(
                step.last().map_or(0, |byte| byte.wrapping_sub(ELEMENT).min(SHARED_POSITION)),
            ),
        })
    }

    /// The number of strings around its tokens.
    pub fn strings(self) -> usize {
        self.0.iter().filter(|byte| **byte == STRING).count()
    }

    /// Its path without array positions, as a filter would name it. `None` if it has no member.
    pub fn path(self) -> Option<String> {
        let names = Vec::from_iter(self.members().map(decode));
        (!names.is_empty()).then(|| names.join("."))
    }

    pub(crate) fn members(self) -> impl Iterator<Item = &'a str> {
        self.steps().filter_map(|step| if let Step::Member(raw) = step { Some(raw) } else { None })
    }

    pub(crate) fn shares_positions(self) -> bool {
        self.0.contains(&(ELEMENT + SHARED_POSITION))
    }

    /// The smallest JSON value that has `token` in this column.
    pub(crate) fn around(self, token: &str) -> String {
        self.steps().rfold(token.into(), |inner, step| match step {
            Step::Member(raw) => format!("{{\"{raw}\":{inner}}}"),
            Step::Element(position) => format!("[{}{inner}]", "null,".repeat(position.into())),
            Step::String => {
                let mut out = String::new();
                push_string(&mut out, &inner);
                out
            }
        })
    }
}

/// What a query must know of a token besides its text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenKind {
    /// `null`, `[]` or `{}`.
    Nothing,
    /// A number, `true` or `false`.
    Bare,
    /// Any other string, or a text that is not JSON, such as a key.
    String,
    /// A string that a described query enters. Its parts have their own columns.
    Entered,
    /// A string that begins like JSON, and cannot be entered.
    Unentered,
    /// A string that is empty or all white space, which is no scalar of a role.
    Blank,
}

impl TokenKind {
    /// All kinds, in the order of their numbers in a file.
    pub const ALL: [TokenKind; 6] = [
        TokenKind::Nothing,
        TokenKind::Bare,
        TokenKind::String,
        TokenKind::Entered,
        TokenKind::Unentered,
        TokenKind::Blank,
    ];

    /// The kind and the decoded text of a token with so many strings around it.
    pub(crate) fn of(token: &str, strings: usize) -> (TokenKind, Cow<'_, str>) {
        let Some(raw) = token.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) else {
            let is_nothing = matches!(token, "null" | "[]" | "{}");
            return (if is_nothing { TokenKind::Nothing } else { TokenKind::Bare }, token.into());
        };
        let text = decode(raw);
        match begins_like_json(&text) {
            false if is_blank(text.as_bytes()) => (TokenKind::Blank, text),
            false => (TokenKind::String, text),
            true if can_enter(&text, strings) => (TokenKind::Entered, text),
            true => (TokenKind::Unentered, text),
        }
    }
}

/// Calls `visit` with the name and the text of each token. Returns `false`, without a call, if the value is not JSON.
pub fn each_token(value: &[u8], visit: &mut impl FnMut(ColumnName<'_>, &str)) -> bool {
    let Ok(text) = str::from_utf8(value) else { return false };
    let mut scanner = Scanner::of_text(text);
    if scanner.skip().is_none() || !scanner.is_at_end() {
        return false;
    }
    let mut name = Vec::with_capacity(256);
    walk(&mut Scanner::of_text(text), &mut name, 0, visit).is_some()
}

fn walk(
    scanner: &mut Scanner<'_>,
    name: &mut Vec<u8>,
    strings: usize,
    visit: &mut impl FnMut(ColumnName<'_>, &str),
) -> Option<()> {
    let length = name.len();
    let Some(empty) = scanner.empty_container() else {
        let (token, raw) = scanner.token_and_raw()?;
        visit(ColumnName(name), raw);
        // An escape can stand for the first character, too.
        if matches!(token, Token::Text(raw) if raw.starts_with(['{', '[', ' ', '\\']))
            && let (TokenKind::Entered, text) = TokenKind::of(raw, strings)
        {
            name.push(STRING);
            walk(&mut Scanner::of_text(&text), name, strings + 1, visit)?;
            name.truncate(length);
        }
        return Some(());
    };
    let mut is_empty = true;
    scanner.value(&mut |scanner, step| {
        is_empty = false;
        match step {
            Name::Member(raw) => {
                name.extend_from_slice(raw.as_bytes());
                name.push(MEMBER);
            }
            Name::Element(position) => {
                name.push(ELEMENT + position.min(SHARED_POSITION.into()) as u8)
            }
        }
        walk(scanner, name, strings, visit)?;
        name.truncate(length);
        Some(())
    })?;
    if is_empty {
        visit(ColumnName(name), empty);
    }
    Some(())
}
