//! The pages of `/v1/query`.

use scribe_proof::query::{
    FieldCount, Gap, Groups, Query, Report, Tally, TooManyValues, open_codes,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::EntryView;
use super::coverage::{QueryCoverage, QueryGroup, QueryNames, QuerySession};
use super::description::{EventRoles, StreamDescription, StreamZone};

/// The header with the notes on one part of a signed result: percent-encoded UTF-8, with a line feed between two notes.
pub const HEADER_NOTE: &str = "scribe-note";

/// The maximum length of [`QueryPage::carry`], in bytes.
pub const CARRY_LENGTH_MAX: usize = 16 << 20;

/// Response to `/v1/query`. Its `summary` covers the pages so far. Its other counts, groups and chart are of this page alone.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct QueryPage {
    /// The results, or with `undecided` the undecided versions; newest first, unless `oldest_first` is set.
    pub entries: Vec<QueryEntry>,
    /// The next page's `cursor`; `null` at the end. A page may be empty and still have one.
    pub next: Option<String>,
    /// With `next`: the body of the `POST` for that page, whose `summary` then includes this one. It is opaque, and has at most
    /// 16 MiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub carry: Option<String>,
    /// What the pages so far have found. A node before 0.1.7 sends none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<QuerySummary>,
    /// All pages speak of so many entries.
    pub tree_size: u64,
    /// The first millisecond of the period, if it has a beginning.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_ms: Option<u64>,
    /// The first millisecond after the period, if it has an end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<u64>,
    /// How far the query has come with this page.
    pub progress: QueryProgress,
    /// Whether nothing was written below the prefix.
    pub empty: bool,
    /// Sentences for the user about parts of the filter that may not mean what they seem to, about the streams that make a
    /// described query inconclusive, and about a node that lags. They may differ between pages.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// What this page has found, and what it could not decide.
    pub counts: QueryCounts,
    /// With `count_by`: the results of this page by their values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups: Option<QueryGroups>,
    /// With `chart`: the results of this page by their times.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chart: Option<QueryChart>,
    /// With `described`: the descriptions that the query uses. All pages have the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub streams: Option<Vec<StreamDescription>>,
    /// The ledger's time up to which the query covers it. All pages have the same.
    pub as_of_ms: u64,
    /// With `zone`: its table of offsets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<StreamZone>,
    /// With `described`: the sessions that the query follows. All pages have the same.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sessions: Vec<QuerySession>,
    /// With `described`: what each log holds on this page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub coverage: Option<QueryCoverage>,
    /// If a described filter has a name: how the events of this page have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub names: Option<QueryNames>,
    /// The same notes as `notes`, each with a code.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub coded_notes: Vec<QueryNote>,
    /// Only on the last page: the codes of the reasons why a signed result of the whole query would be inconclusive. They also
    /// cover the pages before a cursor. `docs/format-results.md` lists them; more may be added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reasons: Option<Vec<String>>,
}

/// What the pages of a query have found so far. It does not depend on where they end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct QuerySummary {
    /// Whether a page is left, or the query began at a cursor without a carry.
    pub partial: bool,
    /// The sums of the pages' counts.
    pub counts: QueryCounts,
    /// The fields that no event has, which may be mistyped, and the roles that some event lacks.
    pub missing_fields: Vec<String>,
    /// Why a result may be missing: `unproved`, and then codes of reasons.
    pub open: Vec<String>,
    /// Why a signed result with these counts would be inconclusive.
    pub reasons: Vec<QueryReason>,
    /// The notes.
    pub notes: Vec<QueryNote>,
    /// The sentences that point to a mistyped prefix or field. There are none if the query began at a cursor without a carry.
    pub warnings: Vec<String>,
    /// All of it in words, line by line, as `scribe query` prints it.
    pub sentences: Vec<String>,
    /// With `described`: each log that is not ignored, even without events.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub coverage: Option<QueryCoverage>,
    /// If a described filter has a name: how the events have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub names: Option<QueryNames>,
}

/// A reason why a signed result is inconclusive.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct QueryReason {
    /// One of the codes in `docs/format-results.md`; more may be added.
    pub code: String,
    /// A clause for the user, without a capital or a full stop.
    pub text: String,
}

impl QuerySummary {
    /// The summary of a report, which has these reasons and the texts of these notes. `lister` is that of [`Report::summary`].
    pub fn new(
        report: &Report,
        reasons: Vec<(Gap, String)>,
        notes: Vec<QueryNote>,
        lister: &str,
    ) -> Self {
        let Report { query, tally, .. } = report;
        let reason = |(gap, text): (Gap, _)| QueryReason { code: gap.name().to_owned(), text };
        QuerySummary {
            partial: !report.is_whole(),
            counts: tally.into(),
            missing_fields: query.missing_fields(tally).map(|it| it.name.clone()).collect(),
            open: open_codes(report, &reasons).into_iter().map(str::to_owned).collect(),
            reasons: reasons.into_iter().map(reason).collect(),
            notes,
            warnings: report.warnings(),
            sentences: report.sentences(lister),
            coverage: query.is_described().then(|| QueryCoverage::of_report(report)),
            names: QueryNames::if_asked(&tally.names, query),
        }
    }
}

/// A note that a program can recognize.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct QueryNote {
    /// `filter`, `in_names`, `undescribed`, `more_undescribed`, `how_to_describe`, `lacks_role`, `unreadable`, `untimed`,
    /// `more_streams`, `table` or `read_replica`; more may be added.
    pub code: String,
    /// The key, directory or description that it concerns, as `scribe list` shows a key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The sentence for the user.
    pub text: String,
}

impl QueryNote {
    /// A note that concerns no key.
    pub fn new(code: &str, text: impl Into<String>) -> Self {
        Self { code: code.to_owned(), key: None, text: text.into() }
    }
}

/// One result of a query, or one undecided version.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct QueryEntry {
    /// All other fields. A delete and an erased version have no value.
    #[serde(flatten)]
    pub entry: EntryView,
    /// The time in the field `time`, or in that of its description, if it is readable. In other queries, the entry's time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event_ms: Option<u64>,
    /// Why it is undecided: `lost`, `erased`, `unreadable` or `untimed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undecided: Option<String>,
    /// With `described`: who did what to which object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub roles: Option<EventRoles>,
}

impl QueryEntry {
    /// A result that is not undecided.
    pub fn new(entry: EntryView, event_ms: Option<u64>) -> Self {
        Self { entry, event_ms, undecided: None, roles: None }
    }
}

/// The progress of a query, in entries of the whole ledger.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct QueryProgress {
    /// Entries that the pages so far have passed. It grows with each page that has a `next`.
    pub done: u64,
    /// Entries that the query has to pass.
    pub total: u64,
}

/// The counts of one page, or of a summary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct QueryCounts {
    /// Versions that match, inside the period.
    pub results: u64,
    /// Puts with a value that are not known to lie outside the period.
    pub events: u64,
    /// Undecided, because the value was erased on purpose.
    pub erased: u64,
    /// Undecided, because the value is recorded as lost.
    pub lost: u64,
    /// Undecided, because the filter needs something of the value that cannot be read.
    pub unreadable: u64,
    /// Undecided: they match, but have no readable time.
    pub untimed: u64,
    /// Those of `events` whose time has no known zone.
    pub zoneless: u64,
    /// Those of `events` that would match if a word also looked at their metadata, and at the names and the punctuation of their JSON.
    #[serde(default)]
    pub in_names: u64,
    /// Undecided versions that were appended over a day before the period began.
    #[serde(default)]
    pub early: u64,
    /// Those of `events` whose time is over a day after their appending.
    #[serde(default)]
    pub ahead: u64,
    /// Results whose value is erased or lost.
    #[serde(default)]
    pub erased_results: u64,
    /// Gaps that sources have recorded for the query's keys. Only the first page counts them.
    #[serde(default)]
    pub gaps: u64,
    /// Each field that the query names, except `@key` and `@kind`; in the same order on each page.
    pub fields: Vec<QueryField>,
}

/// How many events have a field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct QueryField {
    /// The field, as a filter has it.
    pub name: String,
    /// Events with a text there. If all pages have 0, the name may be mistyped.
    pub events: u64,
    /// Events with texts only below it. For `@who`, `@what` and `@object` in a described query: the events that lack the role,
    /// and could otherwise match.
    pub objects: u64,
}

impl From<&Tally> for QueryCounts {
    fn from(tally: &Tally) -> Self {
        let fields = tally.fields.iter().map(|field| QueryField {
            name: field.name.clone(),
            events: field.events,
            objects: field.objects,
        });
        let fields = fields.collect();
        Self {
            results: tally.results,
            events: tally.events,
            erased: tally.erased,
            lost: tally.lost,
            unreadable: tally.unreadable,
            untimed: tally.untimed,
            zoneless: tally.zoneless,
            in_names: tally.in_names,
            early: tally.early,
            ahead: tally.ahead,
            erased_results: tally.erased_results,
            gaps: tally.gaps,
            fields,
        }
    }
}

impl QueryCounts {
    /// The tally of a query that has these counts, this coverage and these names. `None` if they do not fit its descriptions.
    pub fn tally_with(
        &self,
        coverage: Option<&QueryCoverage>,
        names: Option<&QueryNames>,
        query: &Query,
    ) -> Option<Tally> {
        let mut tally = self.tally();
        if query.is_described() {
            tally.coverage = coverage?.coverage(&query.streams)?;
            tally.names = names.unwrap_or(&QueryNames::default()).counts(&query.streams)?;
        }
        Some(tally)
    }

    /// The tally with only these counts.
    pub fn tally(&self) -> Tally {
        let mut tally = Tally::default();
        (tally.results, tally.events, tally.zoneless) = (self.results, self.events, self.zoneless);
        (tally.erased, tally.lost) = (self.erased, self.lost);
        (tally.unreadable, tally.untimed) = (self.unreadable, self.untimed);
        tally.in_names = self.in_names;
        tally.early = self.early;
        tally.ahead = self.ahead;
        (tally.erased_results, tally.gaps) = (self.erased_results, self.gaps);
        let count = |it: &QueryField| FieldCount::new(it.name.clone(), it.events, it.objects);
        tally.fields = self.fields.iter().map(count).collect();
        tally
    }
}

/// The results of one page by the values of a field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct QueryGroups {
    /// The largest count first. A result counts once for each of its texts.
    pub values: Vec<QueryGroup>,
    /// Results without a text in the field.
    pub without: u64,
}

impl From<&Groups> for QueryGroups {
    fn from(groups: &Groups) -> Self {
        let group = |(value, count): (&str, u64)| QueryGroup { value: value.to_owned(), count };
        Self { values: groups.sorted().into_iter().map(group).collect(), without: groups.without }
    }
}

impl QueryGroups {
    /// Adds these counts to those of the pages before.
    ///
    /// # Errors
    /// There are too many values now.
    pub fn add_to(&self, sum: &mut Groups) -> Result<(), TooManyValues> {
        sum.without = sum.without.saturating_add(self.without);
        self.values.iter().try_for_each(|group| sum.add(group.value.clone(), group.count))
    }
}

/// The results of one page over time. A result without a readable time is in no bar.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct QueryChart {
    /// The length of each bar: 1 or 10 seconds, 1 or 10 minutes, an hour or a day. It may differ between pages.
    pub step_ms: u64,
    /// The beginning and the count of each bar that has results, ascending.
    #[schema(value_type = Vec<Vec<u64>>)]
    pub bars: Vec<(u64, u64)>,
}

impl QueryChart {
    /// A chart.
    pub fn new(step_ms: u64, bars: Vec<(u64, u64)>) -> Self {
        Self { step_ms, bars }
    }
}
