//! The token by which a ledger knows a client.
//!
//! ```text
//! scribe_ | 32 random characters of 0-9 A-Z a-z | 6 characters: checksum of all before
//! ```
//!
//! The fixed beginning and the checksum let scanners find a token that was published by mistake. The ledger keeps only
//! [`Token::hash`]. The random part has 190 bits, so its hash says nothing about it.
//!
//! A JWT of an issuer that the ledger knows is a token, too: [`Token::find_in`] reads both kinds.

use std::fmt;
use std::str::FromStr;

use scribe_proof::hash::{Hash, sha256};

const PREFIX: &str = "scribe_";
const RANDOM_LENGTH: usize = 32;
const CHECKSUM_LENGTH: usize = 6;
/// Length of a token, in characters.
pub const TOKEN_LENGTH: usize = PREFIX.len() + RANDOM_LENGTH + CHECKSUM_LENGTH;

const DIGITS: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/// A client's secret. `Debug` does not show it; [`Token::reveal`] does.
#[derive(Clone, PartialEq, Eq)]
pub struct Token(String);

/// The text is not a token. The error does not repeat it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a token is `scribe_` and 38 letters and digits, the last 6 a checksum; this text is not")]
pub struct TokenError;

/// The text has no token of either kind. The error does not repeat it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a token must be a JWT, or `scribe_` and 38 letters and digits, the last 6 a checksum; this value is neither"
)]
#[non_exhaustive]
pub struct NoToken;

/// `{"` and a letter in base64, as each JWT begins in practice.
const JWT_START: &str = "eyJ";

fn is_in_jwt(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '-' | '_' | '.')
}

impl Token {
    /// The token in a text, such as that of a file: a JWT, or a token of `scribe access`. The text may also be a whole
    /// `Authorization` header, or the line of `scribe access add --url`. Only a node verifies a JWT.
    ///
    /// # Errors
    /// The text has neither.
    pub fn find_in(text: &str) -> Result<Token, NoToken> {
        let last = text.split_whitespace().next_back().unwrap_or_default();
        if last.starts_with('e') && last.chars().all(is_in_jwt) && last.split('.').count() == 3 {
            return Ok(Token(last.to_owned()));
        }
        let from = text.find(PREFIX).ok_or(NoToken)?;
        text.get(from..from + TOKEN_LENGTH).and_then(|text| text.parse().ok()).ok_or(NoToken)
    }

    /// Makes a token from random bytes, which must come from a cryptographic source. `None` if too many of them were
    /// unusable: then call again with others. 64 bytes are enough nearly always.
    #[must_use]
    pub fn from_random(random: &[u8]) -> Option<Token> {
        let mut text = PREFIX.to_owned();
        // The last 8 values of a byte would make some characters more frequent.
        let usable = random.iter().filter(|byte| **byte < 248);
        text.extend(usable.take(RANDOM_LENGTH).map(|byte| digit(u32::from(*byte))));
        if text.len() != PREFIX.len() + RANDOM_LENGTH {
            return None;
        }
        text.push_str(&checksum(&text));
        Some(Token(text))
    }

    /// The token as it is sent.
    #[must_use]
    pub fn reveal(&self) -> &str {
        &self.0
    }

    /// The hash under which the ledger knows the token: SHA-256 of `scribe/t1`, a line feed and the token.
    #[must_use]
    pub fn hash(&self) -> Hash {
        sha256(&[b"scribe/t1\n", self.0.as_bytes()].concat())
    }
}

impl FromStr for Token {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<Token, TokenError> {
        let well_formed = text.len() == TOKEN_LENGTH
            && text.starts_with(PREFIX)
            && text.bytes().skip(PREFIX.len()).all(|byte| byte.is_ascii_alphanumeric());
        if !well_formed {
            return Err(TokenError);
        }
        let (before, sum) = text.split_at(TOKEN_LENGTH - CHECKSUM_LENGTH);
        if checksum(before) != sum {
            return Err(TokenError);
        }
        Ok(Token(text.to_owned()))
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(…)")
    }
}

/// A text for messages, without the tokens in it.
#[must_use]
pub fn without_tokens(text: &str) -> String {
    let text = cut_after(text, JWT_START, is_in_jwt);
    cut_after(&text, PREFIX, |letter| letter.is_ascii_alphanumeric())
}

/// Replaces the letters after each `start` by an ellipsis.
fn cut_after(mut text: &str, start: &str, is_secret: fn(char) -> bool) -> String {
    let mut shown = String::new();
    while let Some((before, rest)) = text.split_once(start) {
        shown.extend([before, start, "…"]);
        text = rest.trim_start_matches(is_secret);
    }
    shown + text
}

fn digit(number: u32) -> char {
    char::from(DIGITS[(number % 62) as usize])
}

/// The first 32 bits of the SHA-256, as 6 digits, the lowest first.
fn checksum(text: &str) -> String {
    let hash = sha256(text.as_bytes()).0;
    let mut number = u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]);
    let mut digits = String::with_capacity(CHECKSUM_LENGTH);
    for _ in 0..CHECKSUM_LENGTH {
        digits.push(digit(number));
        number /= 62;
    }
    digits
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_read_again_and_typing_errors_are_found() {
        let random: Vec<u8> = (0..64_u8).map(|byte| byte.wrapping_mul(5)).collect();
        let token = Token::from_random(&random).unwrap();
        let text = token.reveal().to_owned();
        assert_eq!(text.parse::<Token>().as_ref(), Ok(&token));
        assert_eq!(token.hash(), sha256(format!("scribe/t1\n{text}").as_bytes()));
        assert_eq!(format!("{token:?}"), "Token(…)");
        for at in 0..text.len() {
            let mut wrong = text.clone().into_bytes();
            wrong[at] = if wrong[at] == b'x' { b'y' } else { b'x' };
            let wrong = String::from_utf8(wrong).unwrap();
            assert_eq!(wrong.parse::<Token>(), Err(TokenError), "{wrong}");
        }
        for wrong in ["", "scribe_", &text[1..], &format!("{text} ")] {
            assert_eq!(wrong.parse::<Token>(), Err(TokenError));
        }
        assert_eq!(Token::from_random(&[255; 64]), None);
    }

    #[test]
    fn both_kinds_are_found_in_a_text_and_hidden_in_a_message() {
        let own = Token::from_random(&[7; 64]).unwrap();
        for token in [own.reveal(), "eyJhbGc.eyJscribe_x-y.c2ln"] {
            for text in [format!("{token}\r\n"), format!("Authorization: Bearer {token}")] {
                assert_eq!(Token::find_in(&text).unwrap().reveal(), token);
            }
            let shown = without_tokens(&format!("https://{token}@node/"));
            assert!(
                ["https://scribe_…@node/", "https://eyJ…@node/"].contains(&shown.as_str()),
                "{shown}"
            );
        }
        for wrong in ["", "opaque", "eyJ.two", "eyJ.a.b.c.d", "scribe_short"] {
            assert_eq!(Token::find_in(wrong), Err(NoToken));
        }
    }
}
