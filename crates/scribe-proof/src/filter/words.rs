//! What makes an occurrence a whole word, for the operator `~` and for lines of text.
//!
//! Where scripts or escapes leave a doubt, these rules find too much rather than too little.

use alloc::vec::Vec;

/// Scripts beyond these do not all put spaces between their words.
fn is_letter(character: char) -> bool {
    character.is_ascii_alphanumeric()
        || matches!(character, '\u{c0}'..='\u{52f}') && !matches!(character, '×' | '÷')
}

/// Whether these bytes are one letter. No letter has more than two.
fn spells_letter(bytes: Option<&[u8]>) -> bool {
    let text = bytes.and_then(|bytes| str::from_utf8(bytes).ok());
    text.and_then(|text| text.parse().ok()).is_some_and(is_letter)
}

/// Whether there are letters on both sides of this place.
pub(super) fn is_inside_word(text: &[u8], at: usize) -> bool {
    let (before, after) = text.split_at(at);
    [1, 2].into_iter().any(|length| spells_letter(after.get(..length)))
        && [1, 2].into_iter().any(|length| spells_letter(before.rchunks_exact(length).next()))
}

/// The text with the escapes of JSON decoded, and the `\xC3` with which web servers write other bytes. `None` if it has none.
pub(crate) fn unescaped(text: &[u8]) -> Option<Vec<u8>> {
    text.contains(&b'\\').then_some(())?;
    let hex = |digits: Option<&[u8]>| {
        digits?.iter().try_fold(0, |sum, digit| Some(sum * 16 + char::from(*digit).to_digit(16)?))
    };
    let unit = |text: &[u8]| hex(text.strip_prefix(b"\\u")?.get(..4)).map(|unit| unit as u16);
    let (mut all, mut rest) = (Vec::with_capacity(text.len()), text);
    while let Some(at) = rest.iter().position(|byte| *byte == b'\\') {
        all.extend_from_slice(&rest[..at]);
        rest = &rest[at..];
        let units = Vec::from_iter(rest.chunks(6).map_while(unit));
        if !units.is_empty() {
            all.extend(alloc::string::String::from_utf16_lossy(&units).bytes());
            rest = &rest[6 * units.len()..];
            continue;
        }
        let (byte, length) = match rest {
            [b'\\', b'x', ..] if let Some(byte) = hex(rest.get(2..4)) => (byte as u8, 4),
            [b'\\', sign @ (b'\\' | b'"' | b'/'), ..] => (*sign, 2),
            [b'\\', letter, ..] if let Some(at) = b"btnfr".iter().position(|it| it == letter) => {
                (b"\x08\t\n\x0c\r"[at], 2)
            }
            _ => (b'\\', 1),
        };
        all.push(byte);
        rest = &rest[length..];
    }
    all.extend_from_slice(rest);
    (all.len() < text.len()).then_some(all)
}
