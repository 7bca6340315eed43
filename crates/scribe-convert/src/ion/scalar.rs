//! Ion's numbers and timestamps: from their text to the binary form that is hashed.

use jiff::SignedDuration;
use jiff::civil::DateTime;
use num_bigint::BigUint;

/// Longest number in bytes. The time to read a number grows with the square of its length.
pub(super) const NUMBER_LENGTH_MAX: usize = 4_096;

/// The type bytes of binary Ion.
#[derive(Clone, Copy)]
pub(super) enum Type {
    Null = 0x00,
    Bool = 0x10,
    Integer = 0x20,
    NegativeInteger = 0x30,
    Float = 0x40,
    Decimal = 0x50,
    Timestamp = 0x60,
    Symbol = 0x70,
    String = 0x80,
    Clob = 0x90,
    Blob = 0xa0,
    List = 0xb0,
    Expression = 0xc0,
    Struct = 0xd0,
    Annotated = 0xe0,
}

impl Type {
    pub(super) fn of_null(word: &str) -> Option<Type> {
        Some(match word.strip_prefix("null")? {
            "" | ".null" => Type::Null,
            ".bool" => Type::Bool,
            ".int" => Type::Integer,
            ".float" => Type::Float,
            ".decimal" => Type::Decimal,
            ".timestamp" => Type::Timestamp,
            ".symbol" => Type::Symbol,
            ".string" => Type::String,
            ".clob" => Type::Clob,
            ".blob" => Type::Blob,
            ".list" => Type::List,
            ".sexp" => Type::Expression,
            ".struct" => Type::Struct,
            _ => return None,
        })
    }
}

pub(super) struct Scalar {
    pub(super) kind: Type,
    /// As in JSON, without quotes.
    pub(super) text: String,
    pub(super) binary: Vec<u8>,
}

impl Scalar {
    pub(super) fn of_text(kind: Type, text: String) -> Scalar {
        Scalar { kind, binary: text.clone().into_bytes(), text }
    }

    /// Reads a number or a timestamp.
    pub(super) fn parse(word: &str) -> Option<Scalar> {
        let (kind, binary) = match word {
            _ if word.len() > NUMBER_LENGTH_MAX || !word.is_ascii() => return None,
            "nan" => (Type::Float, vec![0x7f, 0xf8, 0, 0, 0, 0, 0, 0]),
            "+inf" | "-inf" => (Type::Float, float(word)?),
            _ => match number(word) {
                Some(number) => return Some(number),
                None => (Type::Timestamp, timestamp(word)?),
            },
        };
        Some(Scalar { kind, text: word.to_owned(), binary })
    }

    pub(super) fn is_json_number(&self) -> bool {
        matches!(self.kind, Type::Integer | Type::NegativeInteger | Type::Decimal | Type::Float)
            && !matches!(self.text.as_str(), "nan" | "+inf" | "-inf")
    }
}

fn number(word: &str) -> Option<Scalar> {
    let (mantissa, exponent) = word.split_at(word.find(['d', 'D', 'e', 'E']).unwrap_or(word.len()));
    let negative = mantissa.starts_with('-');
    let digits = &mantissa[usize::from(negative)..];
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    if whole.is_empty() || whole.len() > 1 && whole.starts_with('0') {
        return None;
    }
    let coefficient = magnitude(&[whole, fraction].concat())?;
    let text = [mantissa.trim_end_matches('.'), &exponent.replace(['d', 'D'], "e")].concat();
    let (kind, binary) = if exponent.starts_with(['e', 'E']) {
        (Type::Float, float(&text)?)
    } else if !exponent.is_empty() || digits.contains('.') {
        let exponent: i32 = exponent.get(1..).unwrap_or("0").parse().ok()?;
        (Type::Decimal, decimal(negative, coefficient, i64::from(exponent) - fraction.len() as i64))
    } else if negative && !coefficient.is_empty() {
        (Type::NegativeInteger, coefficient)
    } else {
        (Type::Integer, coefficient)
    };
    Some(Scalar { kind, text, binary })
}

fn float(text: &str) -> Option<Vec<u8>> {
    let bits = text.parse::<f64>().ok()?.to_bits();
    Some(if bits == 0 { Vec::new() } else { bits.to_be_bytes().to_vec() })
}

/// Decimal digits as big-endian bytes. Zero has no bytes.
fn magnitude(digits: &str) -> Option<Vec<u8>> {
    if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let bytes = BigUint::parse_bytes(digits.as_bytes(), 10)?.to_bytes_be();
    Some(if bytes == [0] { Vec::new() } else { bytes })
}

fn decimal(negative: bool, mut coefficient: Vec<u8>, exponent: i64) -> Vec<u8> {
    // The first bit is the sign.
    if coefficient.first().map_or(negative, |byte| byte & 0x80 != 0) {
        coefficient.insert(0, 0);
    }
    if negative {
        coefficient[0] |= 0x80;
    }
    if coefficient.is_empty() && exponent == 0 {
        return coefficient;
    }
    [var_int(exponent < 0, exponent.unsigned_abs()), coefficient].concat()
}

/// The offset, then the parts in UTC, as many as the text has.
fn timestamp(word: &str) -> Option<Vec<u8>> {
    let (date, time) = word.split_once('T').unwrap_or((word, ""));
    let mut parts = numbers(date, '-', &[4, 2, 2])?;
    // An offset of minus zero means "unknown".
    let (mut west, mut minutes, mut fraction) = (true, 0, Vec::new());
    if !time.is_empty() {
        let (clock, offset) = time.split_at(time.find(['Z', '+', '-'])?);
        west = offset.starts_with('-');
        if offset != "Z" {
            let [hours @ 0..24, rest @ 0..60] =
                numbers(offset.strip_prefix(['+', '-'])?, ':', &[2, 2])?[..]
            else {
                return None;
            };
            minutes = i64::from(hours * 60 + rest);
        }
        let (clock, digits) = clock.split_at(clock.len().min("00:00:00".len()));
        if parts.len() != 3 || !clock.contains(':') {
            return None;
        }
        parts.extend(numbers(clock, ':', &[2, 2, 2])?);
        if !digits.is_empty() {
            let digits = digits.strip_prefix('.')?;
            fraction = decimal(false, magnitude(digits)?, -(digits.len() as i64));
        }
    }
    let part = |at: usize, default| parts.get(at).map_or(default, |part| *part as i8);
    let local = DateTime::new(
        *parts.first()?,
        part(1, 1),
        part(2, 1),
        part(3, 0),
        part(4, 0),
        part(5, 0),
        0,
    )
    .ok()?;
    let utc =
        local.checked_add(SignedDuration::from_mins(if west { minutes } else { -minutes })).ok()?;
    let mut binary = var_int(west, minutes.unsigned_abs());
    binary.extend(var_uint(u64::try_from(utc.year()).ok()?));
    for part in [utc.month(), utc.day(), utc.hour(), utc.minute(), utc.second()]
        .iter()
        .take(parts.len() - 1)
    {
        binary.extend(var_uint(part.unsigned_abs().into()));
    }
    binary.extend(fraction);
    Some(binary)
}

fn numbers(text: &str, separator: char, widths: &[usize]) -> Option<Vec<i16>> {
    let number = |(at, digits): (usize, &str)| {
        let fits = widths.get(at) == Some(&digits.len())
            && digits.bytes().all(|byte| byte.is_ascii_digit());
        digits.parse().ok().filter(|_| fits)
    };
    text.split(separator).enumerate().map(number).collect()
}

/// Seven bits in each byte; the high bit marks the last byte.
fn var_uint(mut number: u64) -> Vec<u8> {
    let mut bytes = vec![number as u8 | 0x80];
    while number > 0x7f {
        number >>= 7;
        bytes.insert(0, number as u8 & 0x7f);
    }
    bytes
}

fn var_int(negative: bool, magnitude: u64) -> Vec<u8> {
    const SIGN: u8 = 0x40;
    let mut bytes = var_uint(magnitude);
    if bytes[0] & SIGN != 0 {
        bytes.insert(0, 0);
    }
    if negative {
        bytes[0] |= SIGN;
    }
    bytes
}
