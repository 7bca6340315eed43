//! How the PostgreSQL connector spells values. Pure.
//!
//! The connector stores each column in PostgreSQL's output format, and a filter compares strings. So `is_admin=true` finds
//! nothing, although it would in SQL, because the stored value is `t`.

use std::net::IpAddr;

use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;
use scribe_proof::filter::{Field, Filter};

use super::defect::{Defect, Literal};

/// Longer numbers are not respelled, so that an exponent cannot demand much memory. A filter could not contain them.
const DIGITS_MAX: i64 = 1_000;

/// Compares the terms on `field` with the spellings of a column of this type.
pub(super) fn check<'a>(
    filter: &'a Filter,
    field: &'a Field,
    column: &'a str,
    type_name: &'a str,
) -> Option<Defect<'a>> {
    let literal = |text| Literal { field, text, column, type_name };
    for text in filter.literals(field) {
        if let Some(stored) = stored_spelling(type_name, text)
            && !filter.has_term_for(field, &stored)
        {
            return Some(Defect::Misspelled { literal: literal(text), stored });
        }
    }
    let text = filter.literals(field).next()?;
    match split_type(type_name) {
        ("numeric", None, _) => {
            let shortest = Decimal::parse(text)?.shortest();
            Some(Defect::AmbiguousNumber { literal: literal(text), shortest })
        }
        (name, ..) if name.starts_with("interval") && !text.starts_with('P') => {
            Some(Defect::AmbiguousInterval { literal: literal(text) })
        }
        _ => None,
    }
}

/// Splits `timestamp(3) with time zone` into what precedes the parentheses, their content and the rest.
fn split_type(type_name: &str) -> (&str, Option<&str>, &str) {
    match type_name.split_once('(').and_then(|(name, rest)| Some((name, rest.split_once(')')?))) {
        Some((name, (modifier, rest))) => (name, Some(modifier), rest),
        None => (type_name, None, ""),
    }
}

/// How a column of this type stores the value that `text` denotes in SQL. `None` if the text is not valid input, if no value of
/// the column equals it, or if the type is not known here.
fn stored_spelling(type_name: &str, text: &str) -> Option<String> {
    if let Some(element_type) = type_name.strip_suffix("[]") {
        return array(element_type, text);
    }
    let (name, modifier, rest) = split_type(type_name);
    let trimmed = text.trim_ascii();
    match &format!("{name}{rest}")[..] {
        "boolean" => boolean(trimmed),
        "smallint" | "integer" | "bigint" => Decimal::parse(trimmed)?.with_scale(0),
        "numeric" => {
            let scale = modifier?.split_once(',').map_or(Ok(0), |(_, scale)| scale.parse::<i64>());
            Decimal::parse(trimmed)?.with_scale(scale.ok()?.max(0))
        }
        "real" => float(&format!("{:e}", trimmed.parse::<f32>().ok()?), 6),
        "double precision" => float(&format!("{:e}", trimmed.parse::<f64>().ok()?), 15),
        "money" => money(trimmed),
        "character" => {
            let (text, width) = (text.trim_end_matches(' '), modifier?.parse::<u16>().ok()?.into());
            (text.chars().count() <= width).then(|| format!("{text:width$}"))
        }
        "uuid" => {
            let digits = hex_digits(text.trim_start_matches('{').trim_end_matches('}'), "-", 32)?;
            Some([0..8, 8..12, 12..16, 16..20, 20..32].map(|part| &digits[part]).join("-"))
        }
        "macaddr" => {
            let digits = hex_digits(trimmed, ":-.", 12)?;
            Some([0, 2, 4, 6, 8, 10].map(|at| &digits[at..at + 2]).join(":"))
        }
        "bytea" => {
            text.strip_prefix("\\x").map(|digits| format!("\\x{}", digits.to_ascii_lowercase()))
        }
        "inet" => address(text, false),
        "cidr" => address(text, true),
        "date" => date_and_time(trimmed)
            .filter(|(it, _)| it.time() == Time::midnight())
            .map(|(it, _)| it.date().to_string()),
        "time without time zone" => {
            padded(trimmed).parse::<Time>().ok().map(|time| time.to_string())
        }
        "timestamp without time zone" => Some(timestamp(date_and_time(trimmed)?.0)),
        "timestamp with time zone" => {
            let (local, offset) = date_and_time(trimmed)?;
            Some(timestamp(Offset::UTC.to_datetime(offset.to_timestamp(local).ok()?)) + "+00")
        }
        _ => None,
    }
}

fn boolean(text: &str) -> Option<String> {
    let text = text.to_ascii_lowercase();
    // PostgreSQL accepts each unique prefix of these words.
    let is_among = |words: [&str; 4]| {
        !matches!(&text[..], "" | "o") && words.iter().any(|word| word.starts_with(&text))
    };
    let spellings = [("t", ["true", "yes", "on", "1"]), ("f", ["false", "no", "off", "0"])];
    spellings.into_iter().find(|(_, words)| is_among(*words)).map(|(stored, _)| stored.to_owned())
}

/// A number as significant digits and a power of ten.
struct Decimal {
    sign: &'static str,
    /// Without zeros at either end, so empty for zero.
    digits: String,
    exponent: i64,
}

impl Decimal {
    fn parse(text: &str) -> Option<Decimal> {
        let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = format!("{whole}{fraction}");
        (!all.is_empty() && all.bytes().all(|byte| byte.is_ascii_digit())).then_some(())?;
        let exponent = i64::from(exponent.parse::<i16>().ok()?) - fraction.len() as i64;
        let exponent = exponent + (all.len() - all.trim_end_matches('0').len()) as i64;
        match all.trim_matches('0') {
            "" => Some(Decimal { sign: "", digits: String::new(), exponent: 0 }),
            digits => (exponent.abs() <= DIGITS_MAX).then(|| Decimal {
                sign: if text.starts_with('-') { "-" } else { "" },
                digits: digits.to_owned(),
                exponent,
            }),
        }
    }

    /// With exactly `scale` digits after the point. `None` if that would round it.
    fn with_scale(&self, scale: i64) -> Option<String> {
        let zeros = usize::try_from(self.exponent + scale.min(DIGITS_MAX)).ok()?;
        let scale = scale.min(DIGITS_MAX) as usize;
        let all =
            format!("{:0>width$}", self.digits.clone() + &"0".repeat(zeros), width = scale + 1);
        let (whole, fraction) = all.split_at(all.len() - scale);
        Some(format!("{}{whole}{}{fraction}", self.sign, if scale > 0 { "." } else { "" }))
    }

    fn shortest(&self) -> String {
        self.with_scale((-self.exponent).max(0)).unwrap_or_default()
    }
}

/// Respells Rust's shortest scientific notation. PostgreSQL uses an exponent below 0.0001, and from `digits_max` digits on.
fn float(scientific: &str, digits_max: i32) -> Option<String> {
    let Some((mantissa, exponent)) = scientific.split_once('e') else {
        return Some(scientific.replace("inf", "Infinity"));
    };
    match exponent.parse::<i32>().ok()? {
        exponent if (-4..digits_max).contains(&exponent) => {
            Some(Decimal::parse(scientific)?.shortest())
        }
        exponent => Some(format!("{mantissa}e{exponent:+03}")),
    }
}

/// In the locale `C`.
fn money(text: &str) -> Option<String> {
    let number = Decimal::parse(&text.replace(['$', ','], ""))?;
    let plain = number.with_scale(2)?;
    let mut digits = plain.trim_start_matches('-').to_owned();
    for at in (1..digits.len() - ".00".len()).rev().skip(2).step_by(3) {
        digits.insert(at, ',');
    }
    Some(format!("{}${digits}", number.sign))
}

fn hex_digits(text: &str, separators: &str, count: usize) -> Option<String> {
    let digits = text.replace(|it| separators.contains(it), "").to_ascii_lowercase();
    (digits.len() == count && digits.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(digits)
}

fn address(text: &str, always_has_length: bool) -> Option<String> {
    let (address, length) =
        text.split_once('/').map_or((text, None), |(address, length)| (address, Some(length)));
    let address = address.parse::<IpAddr>().ok()?;
    let whole: u8 = if address.is_ipv4() { 32 } else { 128 };
    match length.map_or(Ok(whole), str::parse).ok()? {
        length if length == whole && !always_has_length => Some(address.to_string()),
        length => (length <= whole).then(|| format!("{address}/{length}")),
    }
}

/// Gives each number of a date or time two digits at least, and writes `/` as `-`.
fn padded(text: &str) -> String {
    let (whole, fraction) = text.split_at(text.find('.').unwrap_or(text.len()));
    let parts = whole.split_inclusive(|it: char| !it.is_ascii_digit());
    let parts = parts.map(|part| match part.bytes().filter(u8::is_ascii_digit).count() {
        1 => format!("0{part}"),
        _ => part.to_owned(),
    });
    parts.collect::<String>().replace('/', "-") + fraction
}

/// Reads the forms that begin with the year. The connector's sessions use UTC.
fn date_and_time(text: &str) -> Option<(DateTime, Offset)> {
    let text = padded(text).replace(" UTC", "Z").replace(" +", "+").replace(" -", "-");
    let pieces = Pieces::parse(&text).ok()?;
    let date: Date = pieces.date();
    Some((
        date.to_datetime(pieces.time().unwrap_or_default()),
        pieces.to_numeric_offset().unwrap_or(Offset::UTC),
    ))
}

fn timestamp(time: DateTime) -> String {
    time.to_string().replace('T', " ")
}

/// An array is stored as one string. A text without braces is taken for one element, as it would be in a JSON array.
fn array(element_type: &str, text: &str) -> Option<String> {
    let element = |text: &str| match split_type(element_type).0 {
        "text" | "character varying" => Some(text.to_owned()),
        name if name.contains(['.', '"']) => Some(text.to_owned()),
        _ => stored_spelling(element_type, text),
    };
    let quote = |text: String| {
        let is_special = |it: char| it.is_ascii_whitespace() || "{},\"\\".contains(it);
        match text.is_empty() || text.contains(is_special) {
            true => format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"")),
            false => text,
        }
    };
    let elements = match text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) {
        // Quoted and nested lists are taken as they are written.
        Some(inner) if inner.is_empty() || inner.contains(['{', '"', '\\']) => return None,
        Some(inner) => inner.split(',').map(|it| element(it.trim_ascii()).map(quote)).collect(),
        None => element(text).map(|it| vec![quote(it)]),
    };
    elements.map(|all: Vec<String>| format!("{{{}}}", all.join(",")))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `tests/interop/postgres` compares the same table with a server.
    #[test]
    fn spellings_are_those_of_the_table() {
        for line in include_str!("../../../../testdata/postgres-spellings.tsv").lines().skip(1) {
            let [type_name, text, stored] = Vec::from_iter(line.split('\t'))[..] else {
                panic!("{line}")
            };
            let stored = stored.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
            assert_eq!(stored_spelling(type_name, text).as_deref(), stored, "{line}");
        }
    }

    #[test]
    fn only_a_filter_without_the_stored_spelling_is_misspelled() {
        let field = Field::Path("a".into());
        let parse = |filter| Filter::parse(filter).unwrap();
        for (filter, type_name) in [
            ("a=true", "boolean"),
            ("-a:true a:*", "boolean"),
            ("a:500", "numeric(9,2)"),
            ("a=x", "text[]"),
        ] {
            assert!(
                matches!(
                    check(&parse(filter), &field, "a", type_name),
                    Some(Defect::Misspelled { .. })
                ),
                "{filter}"
            );
        }
        for (filter, type_name) in [
            ("a=(true OR t)", "boolean"),
            ("a:T", "boolean"),
            ("a=ann OR b=ann", "integer"),
            ("a>=500", "numeric(9,2)"),
            ("a=x OR a:*x*", "text[]"),
            ("a=ann", "integer[]"),
            ("b=true", "boolean"),
        ] {
            assert_eq!(check(&parse(filter), &field, "a", type_name), None, "{filter}");
        }
        assert!(matches!(
            check(&parse("a=500"), &field, "a", "numeric"),
            Some(Defect::AmbiguousNumber { .. })
        ));
    }
}
