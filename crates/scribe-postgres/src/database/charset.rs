//! Text of a database with one byte for each character.
//!
//! PostgreSQL stores bytes that have no Unicode character, and then fails to convert them. That would stop the stream
//! for good. So rows are read unconverted, and converted here by the server's own table.

use data_encoding::HEXLOWER;

use crate::error::{Error, Result};

/// The byte `b` without a character becomes this plus `b`. No such encoding has a character there.
const PRIVATE: u32 = 0xF700;

/// Returns the UTF-8 of the bytes 128 to 255 in hex, with commas. A byte without a character has none.
pub(super) const TABLE_SQL: &str = "DO $$ DECLARE list text[]; BEGIN
        FOR byte IN 128..255 LOOP
            BEGIN list := list || encode(convert_to(chr(byte), 'UTF8'), 'hex');
            EXCEPTION WHEN untranslatable_character OR character_not_in_repertoire THEN list := list || ''::text; END;
        END LOOP;
        PERFORM set_config('scribe.charset', array_to_string(list, ','), true);
    END $$; SELECT current_setting('scribe.charset')";

/// The characters of the bytes 128 to 255.
#[derive(Debug)]
pub(crate) struct Charset([char; 128]);

fn is_stand_in(character: char) -> bool {
    (PRIVATE + 128..PRIVATE + 256).contains(&u32::from(character))
}

/// How many characters of a converted text stand for bytes without one.
pub(crate) fn bad_bytes(text: &str) -> usize {
    text.chars().filter(|character| is_stand_in(*character)).count()
}

impl Charset {
    /// Reads the result of [`TABLE_SQL`].
    pub(super) fn parse(list: &str) -> Result<Charset> {
        let character = |(byte, hex): (u32, &str)| {
            if hex.is_empty() {
                return char::from_u32(PRIVATE + byte);
            }
            let bytes = u32::from_str_radix(hex, 16).ok()?.to_be_bytes();
            str::from_utf8(&bytes).ok()?.chars().last()
        };
        let table: Option<Vec<char>> = (128..).zip(list.split(',')).map(character).collect();
        let table = table.and_then(|table| table.try_into().ok());
        table.map(Charset).ok_or_else(|| Error::protocol("its encoding has no 128 upper bytes"))
    }

    pub(super) fn decode(&self, bytes: &[u8]) -> String {
        let character = |byte: &u8| match byte.checked_sub(128) {
            Some(at) => self.0[usize::from(at)],
            None => char::from(*byte),
        };
        bytes.iter().map(character).collect()
    }

    /// SQL for the bytes that [`Charset::decode`] makes of the SQL `text`.
    pub(super) fn utf8_sql(&self, text: &str) -> String {
        let (mut bytes, mut cases) = (Vec::new(), String::new());
        for (byte, character) in (128..).zip(self.0).filter(|(_, one)| is_stand_in(*one)) {
            let hex = HEXLOWER.encode(character.to_string().as_bytes());
            bytes.push(format!("chr({byte})"));
            cases += &format!(" WHEN {byte} THEN decode('{hex}', 'hex')");
        }
        if bytes.is_empty() {
            return format!("convert_to({text}, 'UTF8')");
        }
        format!(
            "CASE WHEN translate({text}, {}, '') = {text} THEN convert_to({text}, 'UTF8') ELSE (
                SELECT string_agg(CASE ascii(letter){cases} ELSE convert_to(letter, 'UTF8') END, ''::bytea ORDER BY place)
                FROM unnest(string_to_array({text}, NULL)) WITH ORDINALITY AS letters (letter, place)) END",
            bytes.join(" || ")
        )
    }
}
