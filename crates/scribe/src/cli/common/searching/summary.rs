//! The words for what a search or an evidence file says, and for what it leaves open. Every command uses these.

use scribe_proof::erasure::Action;
use scribe_proof::evidence::{Asked, Erased, Proved};
use scribe_proof::query::{field_of_index, moment};
use scribe_proof::summary::{Open, Summary};
use serde_json::Value;

use super::search::{counted, grouped, period, word};
use crate::cli::output::{say, shell_word};

/// The results of a list or a history that have no value any more.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Gone {
    /// With the lost ones.
    erased: u64,
    lost: u64,
}

impl Gone {
    pub(crate) fn count(&mut self, erased: Option<&Erased>) {
        self.erased += u64::from(erased.is_some());
        self.lost += u64::from(erased.is_some_and(Erased::is_lost));
    }

    pub(crate) fn is_empty(self) -> bool {
        self.erased == 0
    }

    pub(crate) fn has_lost(self) -> bool {
        self.lost > 0
    }

    /// Nothing, or further lines.
    pub(crate) fn lines(self) -> String {
        let line = |count: u64, what: &str| match count {
            0 => String::new(),
            1 => format!("\n1 of the values is {what}"),
            _ => format!("\n{} of the values are {what}", grouped(count)),
        };
        line(self.erased - self.lost, "erased; the file proves that")
            + &line(self.lost, "lost: the ledger records a loss, and no order to erase")
    }
}

/// Takes the place of a length, for a version that the entry `by` covers.
pub(crate) fn show_gone(by: u64, is_lost: bool) -> String {
    if is_lost { format!("lost, recorded by {by}") } else { format!("erased by {by}") }
}

/// Why a value is gone, such as `request` or `lost`.
pub(crate) fn ground_of(erased: &Erased) -> Option<&'static str> {
    match erased.erasure.action {
        Action::Erase { ground, .. } => Some(ground.name()),
        _ => None,
    }
}

/// Says how many entries of an export have no value. `erased` counts the lost ones, too.
pub(crate) fn say_gone(erased: u64, lost: u64) {
    if erased > lost {
        say(format_args!("{} of them are erased, and have no value", erased - lost));
    }
    if lost > 0 {
        say(format_args!(
            "{lost} of them are lost: the ledger records a loss, and no order to erase"
        ));
    }
}

/// The counts, as fields of a command's JSON.
pub(crate) fn json_counts(summary: Option<&Summary>, gone: Gone) -> Vec<(&'static str, Value)> {
    let Some(summary) = summary else {
        return vec![("erased", gone.erased.into()), ("lost", gone.lost.into())];
    };
    vec![
        ("time_field", summary.time_field.clone().into()),
        ("covered_until_ms", summary.covered_until_ms.into()),
        ("replaced", summary.replaced.into()),
        ("unreadable", summary.unreadable.into()),
        ("erased", summary.erased.into()),
        ("lost", summary.lost.into()),
        ("untimed", summary.untimed.into()),
        ("open", summary.open().into_iter().map(Open::name).collect()),
    ]
}

/// What evidence says, in sentences.
pub(crate) fn statement(proved: &Proved) -> String {
    let Some(summary) = proved.summary() else { return found(proved) + ". No others" };
    let others = match summary.unreadable > 0 || summary.erased > 0 {
        _ if summary.open().contains(&Open::Time) => "There may be others",
        true => "No others among those searched",
        false => "No others",
    };
    format!("{}. {others}{}", found(proved), details(&summary))
}

/// The question of a file, with its number of results.
fn found(proved: &Proved) -> String {
    let count = proved.results;
    match (&proved.asked, proved.summary()) {
        (Asked::Find { all, .. }, Some(summary)) => claim(&summary, *all),
        (Asked::History { key, .. }, _) => {
            format!("{} has {}", word(key), counted(count, "version"))
        }
        (Asked::List { prefix, .. }, _) => {
            let (begins, has) = if count == 1 { ("begins", "has") } else { ("begin", "have") };
            let (keys, prefix) = (counted(count, "key"), word(prefix));
            format!("{keys} {begins} with {prefix} and {has} a value")
        }
        _ => counted(count, "result"),
    }
}

/// The sentence of a proved search. It stays true if it is quoted alone.
fn claim(summary: &Summary, all: bool) -> String {
    let search = &summary.search;
    let [prefix, field, value] =
        [&search.prefix, &search.field, &search.value].map(|text| word(text.as_bytes()));
    let when = match (period(search.from_ms, search.until_ms), &summary.time_field) {
        (None, _) => String::new(),
        (Some(period), None) => format!(" and a ledger time {period}"),
        (Some(period), Some(time)) => {
            let time = word(time.as_bytes());
            format!(" and a readable {time}, or else a ledger time, {period}")
        }
    };
    let versions = counted(summary.results, if all { "version" } else { "current version" });
    let of = if search.prefix.ends_with('/') { "below" } else { "of" };
    let has = if summary.results == 1 { "has" } else { "have" };
    format!("{versions} {of} {prefix} {has} {field} = {value}{when}")
}

/// The lines about versions that a search has passed over, each after a line end.
fn not_searched(summary: &Summary) -> String {
    let search = &summary.search;
    let since = match search.from_ms {
        0 => String::new(),
        from => format!(", appended since {}", moment(from)),
    };
    let lost = match summary.lost {
        Some(0) => String::new(),
        Some(lost) => format!(" or lost ({} lost)", grouped(lost)),
        None => " or lost".to_owned(),
    };
    let (unreadable, erased) = (counted(summary.unreadable, "version"), grouped(summary.erased));
    let field = word(search.field.as_bytes());
    let mut text = format!(
        "\nnot searched{since}: {unreadable} without a readable {field}, {erased} erased{lost}"
    );
    if summary.replaced > 0 {
        let earlier = counted(summary.replaced, "earlier version");
        text += &format!("\nreplaced: a search with --all also finds {earlier}");
    }
    text
}

/// The flag by which a filter reads the time field of an index.
pub(super) fn time_flag(time_field: &str) -> String {
    format!("--time {}", shell_word(field_of_index(time_field)))
}

/// The lines that follow the number of results, each after a line end.
pub(crate) fn details(summary: &Summary) -> String {
    let mut text = not_searched(summary);
    let time = summary.time_field.as_ref().map(|time| word(time.as_bytes()));
    text += &match (&time, summary.untimed) {
        (None, _) => "\ntime: the ledger's, which is when a version was appended".to_owned(),
        (Some(time), 0) => format!("\ntime: the field {time}"),
        (Some(time), untimed) => {
            let results = counted(untimed, "result");
            format!(
                "\ntime: the field {time}, but the ledger's for {results} without a readable {time}"
            )
        }
    };
    let open = summary.open();
    if open.contains(&Open::Empty) {
        text += "\nopen: the index contains no versions; a prefix selects one key or, with a trailing /, the keys under it";
    }
    if let Some(field) = summary.time_field.as_ref().filter(|_| open.contains(&Open::Time)) {
        let (time, flag) = (word(field.as_bytes()), time_flag(field));
        text += &format!(
            "\nopen: an event without a readable {time} is left out, uncounted, if it was appended outside the period; \
             a signed result from `scribe query {flag} --out FILE` accounts for it"
        );
    }
    text
}

/// The warning for a period that ends after the evidence was made.
pub(crate) fn open_period(proved: &Proved) -> Option<String> {
    let summary = proved.summary().filter(|summary| summary.open().contains(&Open::Period))?;
    let (end, covered) = (moment(summary.search.until_ms), moment(summary.covered_until_ms?));
    Some(format!(
        "warning: the period ends {end}, and the search covers the ledger up to {covered}: later entries may match, too"
    ))
}
