//! Shows bytes to people as text in which every character can be seen.
//!
//! A key is shown in one of three forms, and read back from each:
//!
//! - `config/a b`: the key itself, if every character can be seen;
//! - `"contract/7\u{200b}"`: quoted, if a character is invisible or the text looks like another form;
//! - `base64:/w==`: bytes that are not text.

use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

const BASE64: &str = "base64:";

/// Characters that fonts show as nothing, or as part of a letter that also exists in one piece. `char::escape_debug`
/// knows all other invisible ones.
const HIDDEN: [core::ops::RangeInclusive<char>; 10] = [
    '\u{300}'..='\u{36f}',
    '\u{115f}'..='\u{1160}',
    '\u{17b4}'..='\u{17b5}',
    '\u{180b}'..='\u{180f}',
    '\u{2800}'..='\u{2800}',
    '\u{3164}'..='\u{3164}',
    '\u{fe00}'..='\u{fe0f}',
    '\u{ffa0}'..='\u{ffa0}',
    '\u{1d159}'..='\u{1d159}',
    '\u{e0100}'..='\u{e01ef}',
];

/// Whether people can see the character, and see it apart from the one before.
fn is_visible(character: char) -> bool {
    if character.is_ascii() {
        return !character.is_ascii_control();
    }
    if HIDDEN.iter().any(|range| range.contains(&character)) {
        return false;
    }
    // After a letter, `escape_debug` leaves vowel signs and other marks as they are.
    let mut bytes = [b'a'; 5];
    let length = 1 + character.encode_utf8(&mut bytes[1..]).len();
    core::str::from_utf8(&bytes[..length]).is_ok_and(|text| text.escape_debug().count() == 2)
}

fn push(out: &mut String, character: char) {
    if is_visible(character) {
        out.push(character);
    } else {
        // Writing to a String cannot fail.
        let _ = write!(out, "\\u{{{:x}}}", u32::from(character));
    }
}

/// Text on one line, with invisible characters escaped.
pub fn line(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    text.chars().for_each(|character| push(&mut out, character));
    out
}

/// As [`line()`], but newlines and tabs stay.
pub fn lines(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\n' | '\t' => out.push(character),
            _ => push(&mut out, character),
        }
    }
    out
}

/// Shows a key to people. [`read_key`] returns the same bytes.
pub fn show_key(key: &[u8]) -> String {
    let Ok(text) = core::str::from_utf8(key) else {
        return BASE64.to_string() + &STANDARD.encode(key);
    };
    let plain = text.chars().all(is_visible)
        && !text.starts_with(['"', ' '])
        && !text.ends_with(' ')
        && !text.starts_with(BASE64);
    if plain {
        return text.to_string();
    }
    let mut out = String::from("\"");
    for character in text.chars() {
        if matches!(character, '"' | '\\') {
            out.push('\\');
        }
        push(&mut out, character);
    }
    out.push('"');
    out
}

/// Text that begins like a quoted or base64 key, but is malformed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a key that begins with {begin} must be written as `scribe list` shows it")]
pub struct UnreadableKey {
    begin: &'static str,
}

/// Reads a key as [`show_key`] writes it. Any other text is the key itself, byte for byte.
///
/// # Errors
/// Text that begins with a quote or `base64:` but is malformed.
pub fn read_key(shown: &[u8]) -> Result<Vec<u8>, UnreadableKey> {
    if let Some(encoded) = shown.strip_prefix(BASE64.as_bytes()) {
        let begin = BASE64;
        return STANDARD.decode(encoded).map_err(|_| UnreadableKey { begin });
    }
    match shown.strip_prefix(b"\"") {
        None => Ok(shown.to_vec()),
        Some(quoted) => unquote(quoted).ok_or(UnreadableKey { begin: "a quote" }),
    }
}

/// Reads quoted text. `quoted` begins after the first quote.
fn unquote(quoted: &[u8]) -> Option<Vec<u8>> {
    let text = core::str::from_utf8(quoted).ok()?.strip_suffix('"')?;
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find(['\\', '"']) {
        out.push_str(&rest[..at]);
        // A quote inside the text must be escaped.
        let escape = rest[at..].strip_prefix('\\')?;
        if let Some(number) = escape.strip_prefix("u{") {
            let (digits, behind) = number.split_once('}')?;
            out.push(char::from_u32(u32::from_str_radix(digits, 16).ok()?)?);
            rest = behind;
        } else {
            let character = escape.chars().next().filter(|found| matches!(found, '"' | '\\'))?;
            out.push(character);
            rest = &escape[1..];
        }
    }
    out.push_str(rest);
    Some(out.into_bytes())
}

/// Undoes the changes that editors and mail programs make to a text. Returns the repaired text and the first change
/// found, or `None` without such a change. The caller must check the repaired text like any other.
pub fn without_edits(text: &str) -> Option<(String, &'static str)> {
    let mut found = None;
    let mut note = |what| found = found.or(Some(what));
    let mut rest = text;
    if let Some(behind) = rest.strip_prefix('\u{feff}') {
        note("a byte order mark at its beginning");
        rest = behind;
    }
    let mut cleaned = rest.to_string();
    if cleaned.contains('\r') {
        note("Windows line ends (CRLF)");
        cleaned = cleaned.replace("\r\n", "\n");
    }
    let indented = cleaned.starts_with([' ', '\t', '>']);
    if indented {
        note("indented or quoted lines");
        let bare = cleaned.split('\n').map(|line| line.trim_start_matches([' ', '\t', '>']));
        cleaned = bare.collect::<Vec<_>>().join("\n");
    }
    if cleaned.split('\n').any(|line| line.ends_with([' ', '\t'])) {
        note("spaces at the end of lines");
        let bare = cleaned.split('\n').map(|line| line.trim_end_matches([' ', '\t']));
        cleaned = bare.collect::<Vec<_>>().join("\n");
    }
    if !cleaned.ends_with('\n') {
        note("no newline at its end");
    } else if cleaned.ends_with("\n\n") {
        note("empty lines at its end");
    } else if cleaned.starts_with('\n') {
        note("empty lines at its beginning");
    }
    let cleaned = cleaned.trim_matches('\n').to_string() + "\n";
    found.map(|found| (cleaned, found))
}

/// A value as one line in which every character can be seen. JSON stays JSON.
pub fn value_on_one_line(value: &[u8]) -> String {
    let mut line = String::new();
    for letter in String::from_utf8_lossy(value).trim_ascii().chars() {
        match letter {
            // JSON has these only between its parts.
            '\n' | '\r' | '\t' => line.push(' '),
            ' '..='~' => line.push(letter),
            _ if self::line(letter.encode_utf8(&mut [0; 4])).starts_with(letter) => {
                line.push(letter)
            }
            // An invisible one gets the escape of JSON, so that the column stays JSON.
            _ => line.extend(
                letter.encode_utf16(&mut [0; 2]).iter().map(|unit| alloc::format!("\\u{unit:04x}")),
            ),
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shown_keys_read_back() {
        for (key, shown) in [
            (&b"config/a b"[..], "config/a b"),
            ("\u{1f980}/\u{e9}/\u{928}\u{93f}".as_bytes(), "\u{1f980}/\u{e9}/\u{928}\u{93f}"),
            (b"a\"b\\c", "a\"b\\c"),
            ("contract/7\u{200b}".as_bytes(), "\"contract/7\\u{200b}\""),
            ("\u{202e}7/tcartnoc".as_bytes(), "\"\\u{202e}7/tcartnoc\""),
            ("a\u{a0}b".as_bytes(), "\"a\\u{a0}b\""),
            ("e\u{301}".as_bytes(), "\"e\\u{301}\""),
            ("a\u{3164}".as_bytes(), "\"a\\u{3164}\""),
            ("\u{feff}a".as_bytes(), "\"\\u{feff}a\""),
            (b"greeting ", "\"greeting \""),
            (b"a\tb\n", "\"a\\u{9}b\\u{a}\""),
            (b"\"a\\\"", "\"\\\"a\\\\\\\"\""),
            (b"base64:YQ==", "\"base64:YQ==\""),
            (b"\xff", "base64:/w=="),
            (b"", ""),
        ] {
            assert_eq!(show_key(key), shown);
            assert_eq!(read_key(shown.as_bytes()).as_deref(), Ok(key), "{shown}");
        }
        assert_eq!(read_key(b"base64:YQ==").as_deref(), Ok(&b"a"[..]));
        assert_eq!(read_key(b"a\xff").as_deref(), Ok(&b"a\xff"[..]));
        for wrong in ["\"a", "\"", "\"a\"b\"", "\"\\x\"", "\"\\u{110000}\"", "\"a\\\"", "base64:*"]
        {
            assert!(read_key(wrong.as_bytes()).is_err(), "{wrong}");
        }
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(line("a\u{1b}[2Jb\u{9b}c\n"), "a\\u{1b}[2Jb\\u{9b}c\\u{a}");
        assert_eq!(lines("a\r\n\tb"), "a\\u{d}\n\tb");
    }

    #[test]
    fn changes_by_editors_are_undone_and_named() {
        let text = "first\nsecond\n\n\u{2014} name base64\n";
        assert_eq!(without_edits(text), None);
        for (changed, what) in [
            (text.replace('\n', "\r\n"), "Windows"),
            (alloc::format!("\u{feff}{text}"), "byte order mark"),
            (alloc::format!("{text}\n"), "empty lines at its end"),
            (alloc::format!("\n{text}"), "empty lines at its beginning"),
            (text.trim_end().to_string(), "no newline"),
            (alloc::format!("  {}", text.replace('\n', "\n  ")), "indented"),
            (alloc::format!("> {}", text.trim_end().replace('\n', "\n> ")), "quoted"),
            (text.replace('\n', " \n"), "spaces"),
        ] {
            let (cleaned, found) = without_edits(&changed).unwrap();
            assert!(found.contains(what), "{found}");
            assert_eq!(cleaned, text, "{what}");
        }
    }
}
