//! Numbers as exact decimals. Floats would make `9007199254740993` equal its neighbour.

use core::cmp::Ordering;

use crate::json::number_length;

const EXPONENT_DIGITS_MAX: usize = 3;

/// A number in JSON's form.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Number<'a> {
    pub(crate) is_negative: bool,
    /// The digits from the first one that is not 0, in two parts. Both are empty for zero.
    digits: [&'a [u8]; 2],
    /// How many of them stand before the decimal point. Negative for 0.01.
    pub(crate) whole_digits: i64,
}

impl<'a> Number<'a> {
    pub(crate) fn parse(text: &'a [u8]) -> Option<Number<'a>> {
        if number_length(text)? != text.len() {
            return None;
        }
        let unsigned = text.strip_prefix(b"-").unwrap_or(text);
        let (mantissa, exponent) = split(unsigned, |byte| matches!(byte, b'e' | b'E'));
        let power = exponent.strip_prefix(b"-").or(exponent.strip_prefix(b"+")).unwrap_or(exponent);
        if power.len() > EXPONENT_DIGITS_MAX {
            return None;
        }
        let power = power.iter().fold(0, |sum, digit| sum * 10 + i64::from(digit - b'0'));
        let power = if exponent.starts_with(b"-") { -power } else { power };
        let (digits, before_point) = match split(mantissa, |byte| byte == b'.') {
            (b"0", fraction) => {
                let zeros = fraction.iter().take_while(|digit| **digit == b'0').count();
                ([&fraction[zeros..], &[][..]], -(zeros as i64))
            }
            (whole, fraction) => ([whole, fraction], whole.len() as i64),
        };
        let is_negative = text.starts_with(b"-") && !digits[0].is_empty();
        Some(Number { is_negative, digits, whole_digits: before_point + power })
    }

    pub(crate) fn is_zero(&self) -> bool {
        self.digits[0].is_empty()
    }

    /// Its digits, and then zeros without end.
    pub(crate) fn digits(&self) -> impl Iterator<Item = u8> + 'a {
        let [first, second] = self.digits;
        first.iter().chain(second).map(|digit| digit - b'0').chain(core::iter::repeat(0))
    }

    pub(crate) fn compare(&self, other: &Number<'_>) -> Ordering {
        let sign = |it: &Number<'_>| if it.is_negative { -1 } else { i8::from(!it.is_zero()) };
        if sign(self) != sign(other) || self.is_zero() {
            return sign(self).cmp(&sign(other));
        }
        let length = |it: &Number<'_>| it.digits[0].len() + it.digits[1].len();
        let count = length(self).max(length(other));
        let size = (self.whole_digits.cmp(&other.whole_digits))
            .then_with(|| self.digits().take(count).cmp(other.digits().take(count)));
        if self.is_negative { size.reverse() } else { size }
    }
}

/// What stands before and after the first separator.
fn split(bytes: &[u8], is_separator: impl Fn(u8) -> bool) -> (&[u8], &[u8]) {
    match bytes.iter().position(|byte| is_separator(*byte)) {
        Some(at) => (&bytes[..at], &bytes[at + 1..]),
        None => (bytes, &[]),
    }
}
