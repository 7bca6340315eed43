//! The summary of a query in words. The commands and the web page all print these sentences.

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use super::conditions::Query;
use super::question::Question;
use super::tally::{FieldCount, Tally};
use crate::field::show_time;
use crate::filter::{Field, Rules};
use crate::readable::{line, show_key};

pub(super) const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

/// A summary or a verdict in words.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Summary {
    /// The sentences that every reader needs.
    pub head: Vec<String>,
    /// The [logs](Report::logs), as aligned lines under a heading. Empty in a plain query.
    pub table: Vec<String>,
    /// The further sentences.
    pub tail: Vec<String>,
}

impl Summary {
    /// All of it, with an empty line around the table.
    pub fn lines(self) -> Vec<String> {
        let space = |is_needed: bool| Vec::from_iter(is_needed.then(String::new));
        let [before, after] =
            [true, !self.tail.is_empty()].map(|it| space(it && !self.table.is_empty()));
        [self.head, before, self.table, after, self.tail].concat()
    }
}

/// What a query found, and what it leaves open.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// One key, all keys under a name that ends in `/`, or all keys if it is empty.
    pub prefix: String,
    /// The question.
    pub query: Query,
    /// The counts.
    pub tally: Tally,
    /// Whether nothing was written under the prefix.
    pub is_empty: bool,
    /// Whether the query has stopped before its last page.
    pub is_partial: bool,
    /// Whether the counts leave out the pages before a cursor.
    pub is_continued: bool,
    /// Whether the pages begin with the oldest entry.
    pub oldest_first: bool,
    /// The first leaf index that counts, if the user has named one.
    pub since: Option<u64>,
    /// Likewise, the first ledger time.
    pub appended_since_ms: Option<u64>,
    /// The tree size that counts, if the user has named a size or a time.
    pub at: Option<u64>,
    /// The ledger's time up to which the counts cover it; `None` before the first page.
    pub as_of_ms: Option<u64>,
    /// What the node has told the user beside the counts.
    pub notes: Vec<String>,
}

impl Report {
    /// Of a query that has counted nothing yet.
    pub fn new(prefix: String, query: Query) -> Report {
        Report { prefix, query, ..Report::default() }
    }

    /// Of a question with these counts.
    pub fn of(question: &Question, tally: Tally) -> Report {
        let Question { prefix, query, since, appended_since_ms, as_of_ms, oldest_first, .. } =
            question.clone();
        let (as_of_ms, unset) = (Some(as_of_ms), Report::new(prefix, query));
        Report { tally, since, appended_since_ms, as_of_ms, oldest_first, ..unset }
    }

    /// The [summary](Self::summary) of an unsigned query, line by line.
    pub fn sentences(&self, lister: &str) -> Vec<String> {
        let mut summary = self.summary(lister);
        if let gaps @ 1.. = self.tally.gaps {
            let gaps = counted(gaps, "gap");
            summary.tail.push(format!("A source has recorded {gaps}, so events may be missing."));
        }
        summary.lines()
    }

    /// Those of the sentences that point to a mistyped prefix or field.
    pub fn warnings(&self) -> Vec<String> {
        if self.is_continued {
            // The pages before the cursor may have had the fields that the others lack.
            Vec::new()
        } else if self.is_empty {
            self.own_summary("").head
        } else {
            self.fields(self.query.missing_fields(&self.tally))
        }
    }

    /// First the results, then each log's coverage, then the undecided versions, the fields and the names. `lister` is what lists
    /// the undecided versions, such as a flag.
    pub fn summary(&self, lister: &str) -> Summary {
        let mut summary = self.own_summary(lister);
        let told = Vec::from_iter(self.notes.iter().filter(|note| !summary.tail.contains(note)));
        summary.tail.extend(told.into_iter().map(|note| line(note)));
        summary
    }

    fn own_summary(&self, lister: &str) -> Summary {
        if self.is_empty {
            let (prefix, place) = (&self.prefix, self.place("to"));
            let slash = match prefix.is_empty() || prefix.ends_with('/') {
                true => "",
                false => " Add a trailing / to include the keys under it.",
            };
            let head = alloc::vec![format!("Nothing was written {place}.{slash}")];
            return Summary { head, ..Summary::default() };
        }
        let mut tail = Vec::from_iter(self.undecided(lister));
        tail.extend(self.fields(self.tally.fields.iter().filter(|it| self.is_notable(it))));
        tail.extend(self.query.filter.notes());
        tail.extend((self.tally.in_names > 0).then(|| Tally::IN_NAMES.into()));
        tail.extend(self.zone());
        tail.extend(self.name_sentences());
        let head = core::iter::once(self.results()).chain(self.silent_logs()).collect();
        Summary { head, table: self.table(), tail }
    }

    fn zone(&self) -> Option<String> {
        let Report { query, tally, .. } = self;
        if let Some(zone) = &query.zone {
            let zone = zone.in_words(query.from_ms, query.until_ms);
            return Some(format!("Times without a zone are read in {zone}."));
        }
        if query.filter.rules() >= Rules::V3 {
            return (tally.zoneless > 0 && query.has_period()).then(|| {
                "Times without a zone could be in any zone, so those near an edge of the time range are undecided. --zone says in which they are.".into()
            });
        }
        // Events outside the period are not counted, and the guess at their zone may have put all of them there.
        let has_none = tally.events == 0 && query.time.is_some() && query.has_period();
        (tally.zoneless > 0 || has_none && !query.is_described())
            .then(|| "Times without a zone count as UTC.".into())
    }

    /// `preposition` is used if the query is about a single key.
    fn place(&self, preposition: &str) -> String {
        match self.prefix.as_str() {
            "" => "in the ledger".into(),
            name if name.ends_with('/') => format!("under {}", show_key(name.as_bytes())),
            key => format!("{preposition} {}", show_key(key.as_bytes())),
        }
    }

    fn results(&self) -> String {
        let Report { query, tally, .. } = self;
        let (place, one) = (self.place("in"), tally.results == 1);
        let mut text = format!("{} {place}", counted(tally.results, "event"));
        if let Some(names) = self.person() {
            text += &format!(" {} under the name {names}", if one { "is" } else { "are" });
        } else if !query.filter.is_empty() {
            let verb = if one { "matches" } else { "match" };
            text += &format!(" {verb} “{}”", line(query.filter.as_str()));
        }
        if let Some(period) = period(query.from_ms, query.until_ms) {
            text += &match &query.time {
                Some(_) if query.is_described() => format!(", with an event time {period}"),
                Some(time) => format!(", with “{}” {period}", line(&time.to_string())),
                None => format!(", appended {period}"),
            };
        }
        let bounds = [
            self.since.map(|index| format!("since index {}", grouped(index))),
            self.appended_since_ms.map(|ms| format!("appended since {}", moment(ms))),
            self.at.map(|size| format!("below index {}", grouped(size))),
            self.is_continued.then(|| "after the cursor".into()),
        ];
        if bounds.iter().any(Option::is_some) {
            let bounds = Vec::from_iter(bounds.into_iter().flatten()).join(" and ");
            text += &format!(", among the entries {bounds}");
        }
        let ways = self.ways().map(|ways| format!(": {ways}")).unwrap_or_default();
        if !self.is_partial {
            return format!("{text}{ways}.");
        }
        // Results are often shown by event time, so a reader would take them for the latest events.
        let kept = match (tally.results > 0 && !self.is_continued, self.oldest_first) {
            (false, _) => "",
            (true, false) => " It kept the entries that were appended last.",
            (true, true) => " It kept the entries that were appended first.",
        };
        format!("{text} so far{ways}. The query stopped early, so there may be more.{kept}")
    }

    fn undecided(&self, lister: &str) -> Option<String> {
        let tally = &self.tally;
        if tally.has_only_early() {
            let (are, they, them) =
                if tally.early == 1 { ("is", "It", "it") } else { ("are", "They", "them") };
            return Some(format!(
                "{} {are} erased or undecided. {they} could match only if timestamped over a day ahead. {lister} lists {them}.",
                counted(tally.early, "older version")
            ));
        }
        let reasons = [
            (tally.lost, "lost"),
            (tally.erased, "erased"),
            (tally.unreadable, "that the filter cannot read"),
            (tally.untimed, "without a readable time"),
        ];
        let reasons = reasons.iter().filter(|(count, _)| *count > 0);
        let reasons: Vec<_> =
            reasons.map(|(count, why)| format!("{} {why}", grouped(*count))).collect();
        let (count, them) = (tally.undecided(), if tally.undecided() == 1 { "it" } else { "them" });
        (count > 0).then(|| {
            format!(
                "{} more could match: {}. {lister} lists {them}.",
                grouped(count),
                reasons.join(", ")
            )
        })
    }

    fn fields<'a>(&self, fields: impl Iterator<Item = &'a FieldCount>) -> Vec<String> {
        let events = self.tally.events;
        let (among, of_all) = match (self.is_partial, self.query.has_period()) {
            (true, _) => (" read so far", format!("the {} read so far", counted(events, "event"))),
            (_, true) => (" of this period", format!("the period's {}", counted(events, "event"))),
            _ => ("", format!("the {}", counted(events, "event"))),
        };
        if events == 0 && !self.tally.fields.is_empty() {
            return alloc::vec![format!("There is no event{among} with a value to examine.")];
        }
        let sentence = |field: &FieldCount| {
            let name = line(&field.name);
            if self.query.role_of(field).is_some() {
                return format!("“{name}” is missing in {} of {of_all}.", grouped(field.objects));
            }
            let object = match field.objects {
                0 => String::new(),
                count => format!(
                    " In {} it is an object; specify one of its fields.",
                    counted(count, "event")
                ),
            };
            match field.events {
                0 if field.objects > 0 => {
                    format!("No event{among} has a scalar value for “{name}”.{object}")
                }
                0 => format!("No event{among} has “{name}”. Field names are case-sensitive."),
                count => format!("“{name}” is in {} of {of_all}.{object}", grouped(count)),
            }
        };
        fields.map(sentence).collect()
    }

    fn is_notable(&self, field: &FieldCount) -> bool {
        match self.query.parse_field(&field.name) {
            Ok(Field::Role(_)) => field.objects > 0,
            // The sentence about undecided versions covers it.
            Ok(Field::Time) => false,
            _ => field.events < self.tally.events,
        }
    }
}

/// A number with commas, such as `5,199`.
pub fn grouped(number: u64) -> String {
    match number {
        ..1_000 => number.to_string(),
        _ => format!("{},{:03}", grouped(number / 1_000), number % 1_000),
    }
}

/// A number with its noun: `1 row`, `5,199 rows`.
pub fn counted(number: u64, noun: &str) -> String {
    format!("{} {noun}{}", grouped(number), if number == 1 { "" } else { "s" })
}

/// A time in UTC; a day if it is midnight.
pub fn moment(ms: u64) -> String {
    let time = show_time(ms);
    format!("{} UTC", time.trim_end_matches("T00:00:00Z").trim_end_matches('Z').replace('T', " "))
}

/// A period in words, such as "in March 2026 UTC". `None` if it has no beginning and no end.
pub fn period(from_ms: Option<u64>, until_ms: Option<u64>) -> Option<String> {
    // The months since the year 0, if one begins at this time.
    let months = |ms: u64| {
        let time = show_time(ms);
        let (year, month) = time.strip_suffix("-01T00:00:00Z")?.split_once('-')?;
        Some(12 * year.parse::<usize>().ok()? + month.parse::<usize>().ok()? - 1)
    };
    Some(match (from_ms, until_ms) {
        (None, None) => return None,
        (Some(from), None) => format!("since {}", moment(from)),
        (None, Some(until)) => format!("before {}", moment(until)),
        (Some(from), Some(until)) => {
            match months(from).filter(|first| Some(first + 1) == months(until)) {
                Some(month) => format!("in {} {} UTC", MONTHS[month % 12], month / 12),
                None => format!("from {} and before {}", moment(from), moment(until)),
            }
        }
    })
}
