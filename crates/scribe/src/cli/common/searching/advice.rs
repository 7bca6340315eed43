//! Tells the user what to do about each thing that a search leaves open. All of it is unverified.

use scribe_client::Client;
use scribe_client::wire::FoundEntry;
use scribe_proof::Search;
use scribe_proof::field::{FieldPath, show_time};
use scribe_proof::field_index::TIME_END;
use scribe_proof::summary::{Open, Summary};

use super::search::{ONE_EQUALITY, counted, grouped, key_and_value, query_command, word};
use super::summary::time_flag;
use crate::cli::output::{Failure, say, shell_word};
use crate::limits::PAGE_LIMIT_MAX;

/// The matches outside a search's period whose time field has no readable time. Any of them may belong into the period.
/// An index does not mark them, so this reads the matches.
pub(crate) struct Untimed<'a> {
    client: &'a Client,
    all: bool,
    time: FieldPath,
    /// The times still to read, the next one last, each with its cursor.
    rest: Vec<(Search, Option<String>)>,
}

impl<'a> Untimed<'a> {
    /// `None` if the search cannot have left such a match out.
    pub(crate) fn of(client: &'a Client, summary: &Summary, all: bool) -> Option<Untimed<'a>> {
        let time = summary.time_field.as_ref().filter(|_| summary.open().contains(&Open::Time))?;
        let search = &summary.search;
        // Most events are appended after they happened.
        let rest = [(0, search.from_ms), (search.until_ms, TIME_END)]
            .into_iter()
            .filter(|(from, until)| from < until)
            .map(|(from, until)| (search.clone().between(Some(from), Some(until)), None));
        Some(Untimed { client, all, time: FieldPath::parse(time).ok()?, rest: rest.collect() })
    }

    /// Those among the next `limit` matches; `None` at the end.
    pub(crate) async fn next(&mut self, limit: u64) -> Result<Option<Vec<FoundEntry>>, Failure> {
        let Some((search, cursor)) = self.rest.pop() else { return Ok(None) };
        let request = self.client.find(&search).all(self.all).limit(limit);
        let page =
            cursor.into_iter().fold(request, |request, next| request.cursor(next)).send().await?;
        self.rest.extend(page.next.map(|next| (search, Some(next))));
        let mut untimed = Vec::new();
        for found in page.entries {
            if self.time.nanoseconds_in(&key_and_value(&found)?.1).is_none() {
                untimed.push(found);
            }
        }
        Ok(Some(untimed))
    }
}

/// How far a command looks for unreadable times outside its period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effort {
    /// Enough to notice a source whose times are all unreadable.
    Sample,
    /// For an auditor's file. It says so if it has not seen all.
    Thorough,
}

/// The command that lists what a search could not look at.
fn unsearched_command(search: &Search, all: bool) -> String {
    let condition = format!("{}={}", search.field, search.value);
    let mut command =
        format!("scribe find {} {}", shell_word(&search.prefix), shell_word(&condition));
    if all {
        command += " --all";
    }
    command + &period_flags(search) + " --unsearched"
}

/// The period of a search as flags, each after a space.
fn period_flags(search: &Search) -> String {
    let ends = [("from", search.from_ms, 0), ("until", search.until_ms, TIME_END)];
    let flag = |(flag, ms, _): &(&str, u64, u64)| {
        format!(" --{flag} {}", show_time(*ms).trim_end_matches("T00:00:00Z"))
    };
    ends.iter().filter(|(_, ms, open)| ms != open).map(flag).collect()
}

pub(crate) async fn advise(client: &Client, summary: &Summary, all: bool, effort: Effort) {
    let has_untimed = match Untimed::of(client, summary, all) {
        Some(untimed) => warn_of_times(untimed, &summary.search, effort).await,
        None => false,
    };
    if has_untimed || summary.unreadable > 0 || summary.erased > 0 {
        let command = unsearched_command(&summary.search, all);
        say(format_args!("hint: `{command}` lists what was not searched"));
    }
    if summary.results == 0 && summary.replaced == 0 && !has_untimed {
        say(format_args!("note: {ONE_EQUALITY}"));
        warn_of_a_slash(client, &summary.search.prefix).await;
    }
}

/// Returns whether it has warned.
async fn warn_of_times(mut untimed: Untimed<'_>, search: &Search, effort: Effort) -> bool {
    let (pages, limit) =
        if effort == Effort::Sample { (2, 10) } else { (20, PAGE_LIMIT_MAX as u64) };
    let (time, mut count, mut example) = (word(untimed.time.as_str().as_bytes()), 0, None);
    for _ in 0..pages {
        match untimed.next(limit).await {
            Ok(Some(found)) => {
                count += found.len() as u64;
                example = example.or(found.first().map(|found| found.entry.index));
            }
            Ok(None) => break,
            Err(Failure { message, .. }) => {
                say(format_args!(
                    "warning: cannot look for matches without a readable {time}: {message}"
                ));
                return true;
            }
        }
    }
    let is_all = untimed.rest.is_empty();
    let Some(index) = example else {
        if effort == Effort::Sample {
            return false;
        }
        say(match is_all {
            true => format!(
                "note: according to the node, each match outside the period has a readable {time}"
            ),
            false => format!(
                "note: only up to {} matches outside the period were read; these have a readable {time}",
                grouped(pages * limit)
            ),
        });
        return !is_all;
    };
    let (least, versions) =
        (if is_all { "" } else { "at least " }, counted(count, "matching version"));
    let flags = time_flag(untimed.time.as_str()) + &period_flags(search);
    say(format_args!(
        "warning: left out, and perhaps of this period: {least}{versions} without a readable {time}, such as entry {index}\n\
         hint: a filter reads more forms of time. For a complete answer, run `{} {flags}`, and add --out FILE for a signed result\n\
         hint: for new events, let the sender write a time with a zone, like 2026-03-01T09:00:00Z",
        query_command(search)
    ));
    true
}

/// With a slash too few or too many, a prefix covers other keys than it seems to.
pub(crate) async fn warn_of_a_slash(client: &Client, prefix: &str) -> Option<()> {
    if let Some(key) = prefix.strip_suffix('/') {
        client.head(key).send().await.ok()??;
        let key = shell_word(key);
        say(format_args!(
            "note: this index covers the keys under {key}, not that key itself; a stream's prefix has no trailing /"
        ));
    } else {
        let directory = format!("{prefix}/");
        client.list().prefix(&directory).limit(1).send().await.ok()?.keys.first()?;
        let directory = shell_word(&directory);
        say(format_args!(
            "note: this index covers one key, not the keys under it; their prefix is {directory}"
        ));
    }
    Some(())
}
