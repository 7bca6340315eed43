//! The entries of a column, and the forms of their text that a term can match.

use alloc::borrow::Cow;
use alloc::string::String;
use alloc::vec::Vec;

use super::column_name::TokenKind;
use crate::filter::fold::{folded, fully_folded, last_part, trimmed};
use crate::filter::paths::is_blank;
use crate::filter::pattern::WRAPPINGS_MAX;
use crate::filter::words::unescaped;
use crate::json::decode;

/// One entry of a column.
#[derive(Clone, Debug)]
pub struct Token<'a> {
    /// Its kind.
    pub kind: TokenKind,
    /// What terms are tested against.
    pub text: Cow<'a, [u8]>,
    pub(super) written: &'a [u8],
}

impl<'a> Token<'a> {
    /// A token of a JSON value, as it is written, with so many strings around it.
    pub fn of_json(written: &'a [u8], strings: usize) -> Token<'a> {
        let (kind, text) = TokenKind::of(str::from_utf8(written).unwrap_or_default(), strings);
        let text = match text {
            Cow::Borrowed(text) => Cow::Borrowed(text.as_bytes()),
            Cow::Owned(text) => Cow::Owned(text.into_bytes()),
        };
        Token { kind, text, written }
    }

    /// A key, an author, a kind, or a value of the metadata.
    pub fn of_entry(text: &'a [u8]) -> Token<'a> {
        let kind = if is_blank(text) { TokenKind::Blank } else { TokenKind::String };
        Token { kind, text: text.into(), written: text }
    }

    /// Whether a pattern can match these written tokens only in their own bytes, apart from the case of A to Z.
    pub fn is_plain(written: &[u8]) -> bool {
        written.is_ascii() && !written.contains(&b'\\')
    }

    /// Calls `visit` with each text in which a pattern could match it: as it is written, after each decoding of escapes, and folded.
    pub fn each_form(&self, visit: &mut impl FnMut(&[u8])) {
        let mut visit = |text: &[u8]| {
            visit(text);
            if !text.is_ascii() {
                visit(&folded(text));
            }
        };
        visit(self.written);
        if !self.written.contains(&b'\\') {
            return;
        }
        let mut text = String::from_utf8_lossy(&self.text).into_owned();
        for _ in 0..=WRAPPINGS_MAX {
            visit(text.as_bytes());
            if !text.contains('\\') {
                break;
            }
            text = decode(&text).into_owned();
        }
        for text in [self.written, &self.text] {
            let decodings = core::iter::successors(unescaped(text), |text| unescaped(text));
            decodings.take(WRAPPINGS_MAX).for_each(|text| visit(&text));
        }
    }
}

/// The texts whose hashes stand for a token: the folded text, and its last part if it has one. Two texts that a term finds equal
/// have the same forms.
pub fn hashed_forms<'a>(text: &[u8], scratch: &'a mut Vec<u8>) -> (&'a [u8], Option<&'a [u8]>) {
    if text.is_ascii() {
        scratch.clear();
        scratch.extend(text.iter().map(u8::to_ascii_lowercase));
    } else {
        *scratch = fully_folded(text);
    }
    let whole = trimmed(scratch);
    (whole, last_part(whole))
}

/// The byte values that occur in some tokens, with letters in lower case.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ByteSet(pub [u8; 32]);

impl ByteSet {
    /// Stands for bytes that are not known. No tokens give this set, because it has capitals.
    pub const UNKNOWN: ByteSet = ByteSet([u8::MAX; 32]);

    /// The bytes of [each form](Token::each_form) of these tokens.
    pub fn of<'a>(tokens: impl Iterator<Item = Token<'a>>) -> ByteSet {
        let mut occurs = [false; 256];
        for token in tokens {
            token.each_form(&mut |text| {
                text.iter().for_each(|byte| occurs[usize::from(*byte)] = true)
            });
        }
        let mut set = ByteSet::default();
        for byte in (0..=u8::MAX)
            .filter(|byte| occurs[usize::from(*byte)])
            .map(|it| it.to_ascii_lowercase())
        {
            set.0[usize::from(byte / 8)] |= 1 << (byte % 8);
        }
        set
    }

    /// Whether a token may contain this text.
    pub fn has_all(&self, text: &[u8]) -> bool {
        let mut bytes = text.iter().map(u8::to_ascii_lowercase);
        bytes.all(|byte| self.0[usize::from(byte / 8)] >> (byte % 8) & 1 == 1)
    }
}
