//! The ways in which a filter can misread a followed table, and their messages.

use std::collections::BTreeSet;
use std::fmt;

use scribe_proof::filter::{Field, quoted};
use scribe_proof::readable::line;

/// One result of [`check`](super::check::check). The caller decides whether it is an error or only a note.
#[derive(Debug, PartialEq, Eq)]
pub enum Defect<'a> {
    /// The filter has only some of the names of a renamed column. A stored row has the name of its time.
    Renamed {
        /// All names of the column, oldest first.
        names: &'a [String],
        /// The first of them that the filter has.
        named: &'a str,
        /// Those that the filter does not have. Never empty.
        omitted: Vec<&'a str>,
    },
    /// The filter tests the default of an added column, which older versions omit.
    OverlookedDefault { named: &'a str },
    /// The filter does not have the stored spelling of one of its values.
    Misspelled { literal: Literal<'a>, stored: String },
    /// The column keeps the scale of each number, so the filter may or may not have the stored spelling.
    AmbiguousNumber { literal: Literal<'a>, shortest: String },
    /// An interval is not written in the format of ISO 8601, in which it is stored.
    AmbiguousInterval { literal: Literal<'a> },
    /// Some versions lack a column of the filter, and the filter has none of the table's dropped columns. A replacement
    /// cannot be distinguished from an unrelated drop, so the filter may be right.
    PossibleReplacement {
        named: &'a str,
        /// The last name of each dropped column. Never empty.
        dropped: Vec<&'a str>,
    },
    /// In a search of one table: a column of the filter has the name of a dropped one, or some versions have neither it
    /// nor a dropped column of the filter. If it replaced one, as a UUID replaces a number, those rows have only the old value.
    UncoveredRows {
        named: &'a str,
        /// All names of the dropped columns.
        dropped: BTreeSet<&'a str>,
    },
}

/// A value in a filter, and the column that it is compared with.
#[derive(Debug, PartialEq, Eq)]
pub struct Literal<'a> {
    /// As the filter names the column, which may be by a role.
    pub field: &'a Field,
    pub text: &'a str,
    pub column: &'a str,
    pub type_name: &'a str,
}

impl Defect<'_> {
    /// The message as one line, without characters that control a terminal.
    pub fn note(&self) -> String {
        line(&self.to_string())
    }
}

impl fmt::Display for Defect<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = |name: &str| Field::Path(name.to_owned());
        match self {
            Defect::Renamed { named, omitted, .. } => {
                let (named, other) = (path(named), path(omitted.first().unwrap_or(&"")));
                write!(
                    f,
                    "The column “{named}” was renamed, and some versions have it as “{other}”. Search for both: ({named}=VALUE OR {other}=VALUE)."
                )
            }
            Defect::OverlookedDefault { named } => {
                let named = path(named);
                write!(
                    f,
                    "The column “{named}” was added with a default that the filter tests, but older versions omit it. To cover them, write ({named}=VALUE OR -{named}:*)."
                )
            }
            Defect::Misspelled { literal, stored } => literal.write_misspelled(f, stored),
            Defect::AmbiguousNumber { literal, shortest } => {
                let field = literal.field;
                literal.write_ambiguous(
                    f,
                    &format!(
                        "to match all spellings, write {field}>={shortest} {field}<={shortest}"
                    ),
                )
            }
            Defect::AmbiguousInterval { literal } => {
                literal.write_ambiguous(f, "intervals are spelled like P1DT2H")
            }
            Defect::PossibleReplacement { named, dropped } => write!(
                f,
                "Some versions lack “{named}”, and the table has dropped “{}”. If “{named}” replaced a dropped column, search for both: ({named}=VALUE OR {}=VALUE).",
                dropped.join("”, “"),
                dropped.last().unwrap_or(&"")
            ),
            Defect::UncoveredRows { named, dropped } => write!(
                f,
                "“{named}” may have replaced a dropped column ({}), and older rows have only that",
                Vec::from_iter(dropped.iter().copied()).join(", ")
            ),
        }
    }
}

impl Literal<'_> {
    fn write_misspelled(&self, f: &mut fmt::Formatter<'_>, stored: &str) -> fmt::Result {
        let Literal { field, text, column, type_name } = self;
        let term = match type_name.ends_with("[]") {
            true => format!("{field}:*{}*, which also matches parts of elements", quoted(text)),
            false => format!("{field}={}", quoted(stored)),
        };
        write!(
            f,
            "PostgreSQL stores “{text}” as “{stored}” in the {type_name} column “{column}”. "
        )?;
        match field {
            Field::Role(_) => write!(
                f,
                "Put {term} into the filter of a described query, joined by OR to the other names."
            ),
            _ => write!(f, "Write {term}, or add that term with OR."),
        }
    }

    fn write_ambiguous(&self, f: &mut fmt::Formatter<'_>, advice: &str) -> fmt::Result {
        let Literal { text, column, type_name, .. } = self;
        write!(
            f,
            "A value of the {type_name} column “{column}” may be stored in another spelling than “{text}”; {advice}."
        )
    }
}
