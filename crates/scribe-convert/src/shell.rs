//! Puts users' text into a suggested command.

use std::fmt::Display;

/// The text as one word of a POSIX shell, in quotes if it needs them.
pub fn shell_word(text: impl Display) -> String {
    let text = text.to_string();
    let plain =
        |character: char| character.is_ascii_alphanumeric() || "-_./:=,@%+".contains(character);
    match !text.is_empty() && text.chars().all(plain) {
        true => text,
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}
