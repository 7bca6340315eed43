//! Walks a protobuf message, in its binary or its JSON form, without building it in memory.
//!
//! Generated types would take a hundred times the memory of a body of empty messages, and would refuse a whole batch
//! for one string that is not UTF-8.

use std::borrow::Cow;

use super::extent::{Malformed, each_element, each_field};

/// A field's number, and its name in JSON.
pub(super) type Field = (u64, &'static str);

/// A message, or the value of one of its fields.
#[derive(Debug, Clone, Copy)]
pub(super) enum Message<'a> {
    /// A message, a string or bytes.
    Protobuf(&'a [u8]),
    /// The bits of a number in protobuf.
    Number(u64),
    /// One JSON value, which may have faults.
    Json(&'a [u8]),
}

type Visit<'v, 'a, E> = &'v mut dyn FnMut(Message<'a>) -> Result<(), E>;

impl<'a> Message<'a> {
    /// The last value of each of these fields.
    pub(super) fn pick<const N: usize>(
        self,
        wanted: [Field; N],
    ) -> Result<[Option<Message<'a>>; N], Malformed> {
        let mut picked = [None; N];
        self.fields(&wanted, &mut |place, value| {
            picked[place] = Some(value);
            Ok(())
        })?;
        Ok(picked)
    }

    /// Visits each value of a repeated field.
    pub(super) fn each<E: From<Malformed>>(
        self,
        field: Field,
        visit: Visit<'_, 'a, E>,
    ) -> Result<(), E> {
        self.fields(&[field], &mut |_, value| match value {
            Message::Json(array) => each_element(array, |one| visit(Message::Json(one))),
            value => visit(value),
        })
    }

    /// Visits the wanted fields with their place in `wanted`, and passes over all others.
    fn fields<E: From<Malformed>>(
        self,
        wanted: &[Field],
        visit: &mut dyn FnMut(usize, Message<'a>) -> Result<(), E>,
    ) -> Result<(), E> {
        match self {
            Message::Number(_) => Err(Malformed.into()),
            Message::Json(object) => each_field(object, |name, value| {
                match wanted.iter().position(|field| is_named(name, field.1)) {
                    Some(place) if value != b"null" => visit(place, Message::Json(value)),
                    _ => Ok(()),
                }
            }),
            Message::Protobuf(mut rest) => {
                while !rest.is_empty() {
                    let (number, value) = take_field(&mut rest).ok_or(Malformed)?;
                    if let Some(place) = wanted.iter().position(|field| field.0 == number) {
                        visit(place, value)?;
                    }
                }
                Ok(())
            }
        }
    }

    /// Checks that the message has no other fields than these.
    pub(super) fn has_only(self, known: &[Field]) -> Result<(), Malformed> {
        let check = |is_known: bool| is_known.then_some(()).ok_or(Malformed);
        match self {
            Message::Number(_) => Err(Malformed),
            Message::Json(object) => each_field(object, |name, _| {
                check(known.iter().any(|field| is_named(name, field.1)))
            }),
            Message::Protobuf(mut rest) => {
                while !rest.is_empty() {
                    let (number, _) = take_field(&mut rest).ok_or(Malformed)?;
                    check(known.iter().any(|field| field.0 == number))?;
                }
                Ok(())
            }
        }
    }

    /// A string. In protobuf, a byte that is not UTF-8 becomes U+FFFD.
    pub(super) fn text(self) -> Result<Cow<'a, str>, Malformed> {
        match self {
            Message::Protobuf(bytes) => Ok(String::from_utf8_lossy(bytes)),
            Message::Json(json) => serde_json::from_slice(json).map_err(|_| Malformed),
            Message::Number(_) => Err(Malformed),
        }
    }

    /// The bits of an integer, which JSON has as a number or as a string.
    pub(super) fn integer(self) -> Result<u64, Malformed> {
        match self {
            Message::Number(bits) => Ok(bits),
            Message::Json(json) => {
                let digits = unquoted(json)?;
                digits.parse().or(digits.parse().map(i64::cast_unsigned)).map_err(|_| Malformed)
            }
            Message::Protobuf(_) => Err(Malformed),
        }
    }
}

/// OTLP demands `timeUnixNano`. Some senders write `time_unix_nano`, whose value must not be lost.
fn is_named(found: &[u8], name: &str) -> bool {
    let letters =
        found.iter().copied().filter(|byte| *byte != b'_').map(|byte| byte.to_ascii_lowercase());
    letters.eq(name.bytes().map(|byte| byte.to_ascii_lowercase()))
}

fn take_field<'a>(rest: &mut &'a [u8]) -> Option<(u64, Message<'a>)> {
    let tag = take_varint(rest)?;
    let fixed =
        |bytes: &[u8]| bytes.iter().rev().fold(0, |bits, &byte| bits << 8 | u64::from(byte));
    let value = match tag & 7 {
        0 => Message::Number(take_varint(rest)?),
        1 => Message::Number(fixed(rest.split_off(..8)?)),
        5 => Message::Number(fixed(rest.split_off(..4)?)),
        2 => {
            let length = usize::try_from(take_varint(rest)?).ok()?;
            Message::Protobuf(rest.split_off(..length)?)
        }
        _ => return None,
    };
    (tag >= 8).then_some((tag >> 3, value))
}

fn take_varint(rest: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = *rest.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

/// A message in protobuf with one string, whose field has a number below 16.
pub fn text_field(number: u8, text: &str) -> Vec<u8> {
    let (mut message, mut length) = (vec![number << 3 | 2], text.len());
    while length >= 0x80 {
        message.push(length as u8 | 0x80);
        length >>= 7;
    }
    message.push(length as u8);
    message.extend_from_slice(text.as_bytes());
    message
}

/// A number or a name, which JSON may have as a string.
pub(super) fn unquoted(json: &[u8]) -> Result<&str, Malformed> {
    Ok(str::from_utf8(json).map_err(|_| Malformed)?.trim_matches('"'))
}
