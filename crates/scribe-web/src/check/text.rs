//! Shows the text of an event as its reader knows it. A character that could hide or reorder other text remains escaped.

use std::borrow::Cow;

use scribe_proof::json::decode;
use scribe_proof::query::each_token;
use scribe_proof::readable;

/// Whether ordinary writing has this character after `before`, although it has no shape of its own.
fn is_part_of_writing(before: char, character: char) -> bool {
    match character {
        '\n' | '\t' | '\u{a0}' | '\u{2000}'..='\u{2009}' | '\u{202f}' | '\u{3000}' => true,
        // Accents.
        '\u{300}'..='\u{34e}' => !before.is_whitespace(),
        // Joiners, direction marks and the styles of emoji. After a Latin letter, they could only disguise a name.
        '\u{200c}'..='\u{200f}' | '\u{fe0e}' | '\u{fe0f}' => before >= '\u{590}',
        _ => false,
    }
}

/// As [`readable::lines`], but spaces, accents and joiners remain.
pub(super) fn shown(text: &str) -> String {
    let (mut out, mut before) = (String::with_capacity(text.len()), ' ');
    for character in text.replace("\r\n", "\n").chars() {
        if matches!(character, ' '..='~') || is_part_of_writing(before, character) {
            out.push(character);
        } else {
            out += &readable::line(character.encode_utf8(&mut [0; 4]));
        }
        before = character;
    }
    out
}

/// JSON whose strings read as text. Quotes and backslashes remain escaped, so that no string can pass for two members.
/// Any other text is unchanged.
pub(super) fn unescaped(json: &str) -> Cow<'_, str> {
    if !json.contains('\\') || !each_token(json.as_bytes(), &mut |_, _| {}) {
        return json.into();
    }
    let (mut out, mut rest) = (String::with_capacity(json.len()), json);
    while let Some(start) = rest.find('\\') {
        // A character may take two escapes, so adjacent ones are decoded together.
        let mut end = start;
        while let Some(escape) = rest[end..].strip_prefix('\\') {
            end += if escape.starts_with('u') { 6 } else { 2 };
        }
        out += &rest[..start];
        out += &decode(&rest[start..end]).replace('\\', r"\\").replace('"', r#"\""#);
        rest = &rest[end..];
    }
    (out + rest).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writing_remains_and_disguises_are_escaped() {
        for text in ["1\u{202f}000\u{a0}€", "می\u{200c}خواهم", "a\n\tb", "Zoe\u{308}", "❤\u{fe0f}"]
        {
            assert_eq!(shown(text), text);
        }
        assert_eq!(shown("ad\u{200d}min\u{202e}\u{200b}\r"), r"ad\u{200d}min\u{202e}\u{200b}\u{d}");
    }

    #[test]
    fn strings_read_as_text_and_keep_their_ends() {
        let json = r#"{"by":"Zo\u00eb \ud83e\udd80\n\u0022,\"a\":\\u0041"}"#;
        assert_eq!(unescaped(json), "{\"by\":\"Zoë 🦀\n\\\",\\\"a\\\":\\\\u0041\"}");
        assert_eq!(unescaped(r"C:\users\new"), r"C:\users\new");
    }
}
