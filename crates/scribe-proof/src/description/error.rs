//! A mistake in a description, and the JSON reading that finds such mistakes.

use alloc::borrow::Cow;
use alloc::string::String;

use crate::json::{Name, Scanner, Token, decode, push_string};

/// Why a text is not a valid list of descriptions, or not a valid time format. The message never quotes the text, because a
/// list may name keys that the reader of the message is not allowed to see.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
#[non_exhaustive]
pub struct DescriptionError(pub(super) &'static str);

pub(crate) type Parsed<T> = Result<T, DescriptionError>;

pub(crate) fn require(holds: bool, otherwise: &'static str) -> Parsed<()> {
    holds.then_some(()).ok_or(DescriptionError(otherwise))
}

/// Calls `read` with each part of one whole array or object, as it is written, and stops at the first error.
fn each_part<'a>(
    json: &'a str,
    opening: char,
    otherwise: &'static str,
    mut read: impl FnMut(Name<'a>, &'a str) -> Parsed<()>,
) -> Parsed<()> {
    require(json.trim_ascii_start().starts_with(opening), otherwise)?;
    let (mut scanner, mut outcome) = (Scanner::of_text(json), Ok(()));
    let token = scanner.value(&mut |scanner, name| {
        outcome = read(name, scanner.raw()?);
        outcome.ok()
    });
    outcome.and(require(token.is_some() && scanner.is_at_end(), otherwise))
}

pub(crate) fn each_element<'a>(
    json: &'a str,
    otherwise: &'static str,
    mut read: impl FnMut(&'a str) -> Parsed<()>,
) -> Parsed<()> {
    each_part(json, '[', otherwise, |_, element| read(element))
}

/// The elements of a list that has exactly two.
pub(crate) fn pair<'a>(json: &'a str, otherwise: &'static str) -> Parsed<[&'a str; 2]> {
    let (mut found, mut count) = ([""; 2], 0);
    each_element(json, otherwise, |element| {
        *found.get_mut(count).ok_or(DescriptionError(otherwise))? = element;
        count += 1;
        Ok(())
    })?;
    require(count == 2, otherwise).map(|()| found)
}

pub(crate) fn json_string(text: &str) -> String {
    let mut out = String::new();
    push_string(&mut out, text);
    out
}

/// The members of an object, in the order of `names`. Unknown and repeated members are errors.
pub(super) fn members<'a, const N: usize>(
    json: &'a str,
    names: [&str; N],
    otherwise: &'static str,
) -> Parsed<[Option<&'a str>; N]> {
    let mut found = [None; N];
    each_part(json, '{', otherwise, |name, value| {
        let is_named = |known: &&str| matches!(name, Name::Member(raw) if decode(raw) == *known);
        let at = names.iter().position(is_named);
        require(at.is_some_and(|at| found[at].replace(value).is_none()), otherwise)
    })?;
    Ok(found)
}

pub(crate) fn string(json: &str) -> Option<Cow<'_, str>> {
    if let Token::Text(raw) = Scanner::of_text(json).skip()? { Some(decode(raw)) } else { None }
}
