//! What the commands for searches share: the flags of a period, the wait for an index, and the pages.

use std::time::{Duration, Instant};

use scribe_client::client::Find;
use scribe_client::wire::{FindPage, FoundEntry, IndexView};
use scribe_client::{Client, Error, ErrorCode};
use scribe_proof::Search;
use scribe_proof::evidence::Proved;
use scribe_proof::field::{parse_time_or_day, show_time};
use scribe_proof::field_index::TIME_END;
use scribe_proof::filter::quoted;
use scribe_proof::query::{self, field_of_index, moment};
pub(crate) use scribe_proof::query::{counted, grouped};
pub(crate) use scribe_proof::readable::value_on_one_line;

use crate::cli::output::{Failure, ProgressUnit, progress, say, shell_word, show_key};

const BUILD_LOOK: Duration = Duration::from_millis(100);
/// A command ends when so many builds of its node have failed.
const BUILD_FAILURES_MAX: u32 = 3;
/// How long it waits for other voters. They began their builds together with its node.
const VOTERS_WAIT: Duration = Duration::from_secs(10 * 60);

pub(in crate::cli::common) const ONE_EQUALITY: &str = "a search is one FIELD=VALUE, equal letter for letter and in case; it knows no `*`, `!=`, AND or OR. `scribe query` has patterns, NOT, AND and OR, as in 'action:team.* -user:ada'";

/// `FIELD=VALUE`
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Condition {
    pub(crate) field: String,
    pub(crate) value: String,
}

pub(crate) fn parse_condition(text: &str) -> Result<Condition, String> {
    let (field, value) = text.split_once('=').ok_or(
        "a condition is FIELD=VALUE, such as user.name=ada; a filter goes with `scribe query`",
    )?;
    scribe_proof::field::FieldPath::parse(field).map_err(|error| error.to_string())?;
    Ok(Condition { field: field.to_owned(), value: value.to_owned() })
}

pub(crate) fn parse_moment(text: &str) -> Result<u64, String> {
    let rule = "a time is a day in UTC like 2026-03-01, or has a zone like 2026-03-01T09:00:00+01:00; not before 1970";
    parse_time_or_day(text).ok_or_else(|| rule.to_owned())
}

/// The search of a command. Refuses an empty period.
pub(crate) fn search_of(
    prefix: &str,
    condition: &Condition,
    from: Option<u64>,
    until: Option<u64>,
) -> Result<Search, Failure> {
    let search = Search::new(prefix, &condition.field, &condition.value).between(from, until);
    if search.places().is_empty() {
        let (from, until) = (show_time(search.from_ms), show_time(search.until_ms));
        return Err(Failure::user(format!(
            "--until must be after --from, found {from} to {until}"
        ))
        .hint("--until is not included: 1 March is --from 2026-03-01 --until 2026-03-02"));
    }
    Ok(search)
}

/// The query that asks for the field and text of a search, without its period.
pub(in crate::cli::common) fn query_command(search: &Search) -> String {
    let filter = format!("{}={}", field_of_index(&search.field), quoted(&search.value));
    format!("scribe query {} {}", shell_word(&search.prefix), shell_word(filter))
}

/// The node's unverified statement on an index, and the ledger's size.
async fn index_of(
    client: &Client,
    prefix: &str,
    field: &str,
) -> Result<Option<(IndexView, u64)>, Error> {
    let list = client.indexes().await?;
    Ok(list
        .indexes
        .into_iter()
        .find(|index| index.prefix == prefix && index.field == field)
        .map(|index| (index, list.tree_size)))
}

/// Waits while the node builds an index, and shows the progress. Returns the index, unless it is dropped.
pub(crate) async fn wait_for_build(
    client: &Client,
    prefix: &str,
    field: &str,
) -> Result<Option<IndexView>, Error> {
    let bar = progress(Some(0), ProgressUnit::Entries);
    loop {
        match index_of(client, prefix, field).await? {
            Some((index, size)) if index.building => {
                bar.set_length(size);
                bar.set_position(index.indexed_size);
                tokio::time::sleep(BUILD_LOOK).await;
            }
            done => return Ok(done.map(|(index, _)| index)),
        }
    }
}

/// The wait of one search for its index.
#[derive(Debug, Default)]
pub(crate) struct Waiting {
    /// Builds of the node that have failed.
    failures: u32,
    /// Since when the node has the index, and only other voters lack it.
    for_voters: Option<Instant>,
}

impl Waiting {
    /// Fetches a page of a search, after the build of its index.
    pub(crate) async fn page(
        &mut self,
        client: &Client,
        search: &Search,
        request: &Find<'_>,
    ) -> Result<FindPage, Failure> {
        loop {
            match request.send().await {
                Ok(page) => return Ok(page),
                Err(error) => self.unless_building(client, search, error).await?,
            }
        }
    }

    /// Returns the error of a search, unless the index is being built. Then it waits, and the caller asks again.
    pub(crate) async fn unless_building(
        &mut self,
        client: &Client,
        search: &Search,
        error: Error,
    ) -> Result<(), Failure> {
        let Search { prefix, field, .. } = search;
        if error.code() == Some(ErrorCode::NoIndex) && field.ends_with(['!', '<', '>', '~', ' ']) {
            return Err(Failure { hints: vec![ONE_EQUALITY.to_owned()], ..error.into() });
        }
        if error.code() == Some(ErrorCode::NoIndex) {
            let is_filter = search.value.contains('*')
                || search.value.split(' ').any(|word| matches!(word, "AND" | "OR"));
            return Err(Failure::from(error).hint(match is_filter {
                true => ONE_EQUALITY.to_owned(),
                false => format!(
                    "`{}` needs no index. It looks at every version, and does not prove that none is missing",
                    query_command(search)
                ),
            }));
        }
        let unavailable = error.problem().filter(|_| error.code() == Some(ErrorCode::Unavailable));
        let Some(problem) = unavailable else { return Err(error.into()) };
        let is_building =
            matches!(index_of(client, prefix, field).await, Ok(Some((index, _))) if index.building);
        // A proof also waits for other nodes than the one that is asked. Then only the refusal tells.
        if !is_building && !problem.not_ready.as_ref().is_some_and(|work| work.is_field_index()) {
            return Err(error.into());
        }
        say(format_args!("waiting: {error}"));
        tokio::time::sleep(BUILD_LOOK).await;
        let problem = wait_for_build(client, prefix, field).await?.and_then(|index| index.problem);
        match self.gives_up(is_building, problem, Instant::now()) {
            None => Ok(()),
            Some(why) => Err(Failure::from(error).hint(why)),
        }
    }

    /// Why the wait ends after this round, if it does.
    fn gives_up(
        &mut self,
        has_built: bool,
        problem: Option<String>,
        now: Instant,
    ) -> Option<String> {
        if let Some(problem) = problem {
            self.failures += 1;
            return (self.failures >= BUILD_FAILURES_MAX).then(|| {
                format!("the build has failed {BUILD_FAILURES_MAX} times; fix this and try again: {problem}")
            });
        }
        self.for_voters = self.for_voters.filter(|_| !has_built);
        (now - *self.for_voters.get_or_insert(now) >= VOTERS_WAIT).then(|| {
            "this node has the index, and too many others do not: `scribe index list` on each says why".to_owned()
        })
    }
}

/// The key and the value of an entry in a page. An erased value is empty.
pub(crate) fn key_and_value(found: &FoundEntry) -> Result<(Vec<u8>, Vec<u8>), Failure> {
    let entry = &found.entry;
    let value = if entry.value_length == 0 { Ok(Vec::new()) } else { entry.value_bytes() };
    let both = entry.key_bytes().and_then(|key| Ok((key, value?)));
    both.map_err(Failure::caused("unexpected answer"))
}

/// Users' text inside a sentence. In quotes, it cannot pass for the sentence's own words.
pub(in crate::cli::common) fn word(bytes: &[u8]) -> String {
    let shown = show_key(bytes);
    let is_plain =
        !shown.is_empty() && (shown.starts_with('"') || !shown.contains(char::is_whitespace));
    if is_plain { shown } else { format!("{shown:?}") }
}

/// The period of a search in words. A search has 0 and `TIME_END` for its open ends.
pub(in crate::cli::common) fn period(from_ms: u64, until_ms: u64) -> Option<String> {
    query::period((from_ms > 0).then_some(from_ms), (until_ms < TIME_END).then_some(until_ms))
}

/// Of which entries evidence speaks.
pub(crate) fn as_of(proved: &Proved) -> String {
    // The time of a later state entry says nothing about an earlier size.
    let of_state =
        (proved.state.index() == proved.at.next_index()).then_some(proved.state.timestamp_ms);
    let time = proved.searched.as_ref().map(|searched| searched.until_ms).or(of_state);
    let time = time.map(|ms| format!(" ({})", moment(ms / 1_000 * 1_000))).unwrap_or_default();
    format!("as of the first {} entries{time}", grouped(proved.at.get()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn period_is_a_month_only_if_it_is_one_in_utc() {
        let words = |from, until| {
            period(parse_moment(from).unwrap(), parse_moment(until).unwrap()).unwrap()
        };
        assert_eq!(words("2026-03-01", "2026-04-01"), "in March 2026 UTC");
        assert_eq!(
            words("2026-03-01", "2026-03-31"),
            "from 2026-03-01 UTC and before 2026-03-31 UTC"
        );
        assert_eq!(
            words("2026-03-01T00:00:00+01:00", "2026-04-01T00:00:00+02:00"),
            "from 2026-02-28 23:00:00 UTC and before 2026-03-31 22:00:00 UTC"
        );
    }

    #[test]
    fn wait_ends_if_builds_fail_or_voters_never_follow() {
        let (mut waiting, now) = (Waiting::default(), Instant::now());
        let ends = [(); 3].map(|()| waiting.gives_up(true, Some("no disk".to_owned()), now));
        assert!(matches!(&ends, [None, None, Some(why)] if why.ends_with("no disk")), "{ends:?}");

        let mut waiting = Waiting::default();
        let rounds = [(false, 0), (true, 2), (false, 2), (false, 3)];
        let ends = rounds.map(|(has_built, waits)| {
            waiting.gives_up(has_built, None, now + VOTERS_WAIT * waits).is_some()
        });
        assert_eq!(ends, [false, false, false, true]);
    }

    #[test]
    fn text_with_spaces_cannot_pass_for_the_sentence() {
        assert_eq!(word(b"u-1 and a time in March"), "\"u-1 and a time in March\"");
        assert_eq!((word(b""), word(b"u-1")), ("\"\"".to_owned(), "u-1".to_owned()));
    }
}
