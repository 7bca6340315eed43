//! The table that the page saves. It has the columns and the order of `scribe verify --csv`.

use scribe_proof::description::Roles;
use scribe_proof::evidence::signed::Row;
use scribe_proof::evidence::{Erased, Hit};
use scribe_proof::field::{FieldPath, show_time};
use scribe_proof::filter::Role;
use scribe_proof::query::{ENTRY_COLUMNS, Timeline, Undecided, csv_row, value_cell};
use scribe_proof::readable::show_key;

use super::kind_name;

/// Most bytes that are sorted at once. More rows of one millisecond are sorted in parts.
const WAITING_LENGTH_MAX: usize = 64 << 20;

/// Rows that the page has not fetched yet.
#[derive(Debug)]
pub(super) struct Table {
    text: String,
    /// The rows of one millisecond, each after its nanoseconds and leaf index. A search has them in random order.
    waiting: Vec<(u64, u64, String)>,
    waiting_ms: u64,
    waiting_length: usize,
    /// The rows of a described result.
    timeline: Timeline,
}

impl Table {
    pub(super) fn new(lists_undecided: bool, is_described: bool) -> Table {
        let roles = Role::ALL.iter().filter(|_| is_described).map(|role| role.name());
        let names = ENTRY_COLUMNS.into_iter().chain(roles).chain(["value"]);
        let text = csv_row(names.chain(lists_undecided.then_some("undecided")));
        Table {
            text,
            waiting: Vec::new(),
            waiting_ms: 0,
            waiting_length: 0,
            timeline: Timeline::default(),
        }
    }

    /// The row of a version.
    pub(super) fn row(
        Hit { version, opened, .. }: &Hit,
        erased: Option<&Erased>,
        event_ms: Option<u64>,
        undecided: Option<Undecided>,
        has_query: bool,
    ) -> String {
        let entry =
            opened.as_ref().map(|opened| &opened.entry).or(erased.map(|erased| &erased.entry));
        let cells: [&str; 7] = [
            &version.index.to_string(),
            &show_key(&version.key),
            // In this column, no value can pass for an erased one.
            match erased {
                Some(erased) if erased.is_lost() && has_query => "lost",
                Some(_) => "erased",
                None => kind_name(version.kind, None),
            },
            &event_ms.map(with_milliseconds).unwrap_or_default(),
            &entry.map(|entry| with_milliseconds(entry.timestamp_ms)).unwrap_or_default(),
            &entry.map(|entry| String::from_utf8_lossy(&entry.author)).unwrap_or_default(),
            &opened.as_ref().map(|opened| value_cell(&opened.value)).unwrap_or_default(),
        ];
        csv_row(cells.into_iter().chain(undecided.map(|reason| reason.name())))
    }

    /// Adds a version of a signed result. `roles` is `None` unless the result is described.
    pub(super) fn push_signed(&mut self, row: &Row, kind: &str, roles: Option<&Roles>) {
        let facts: [&str; 6] = [
            &row.entry.index().to_string(),
            &show_key(&row.entry.key),
            kind,
            &row.event_ms.map(with_milliseconds).unwrap_or_default(),
            &with_milliseconds(row.entry.timestamp_ms),
            &String::from_utf8_lossy(&row.entry.author),
        ];
        let (cells, value) =
            (roles.map(Roles::cells).unwrap_or_default(), row.value.as_deref().map(value_cell));
        let cells = facts
            .into_iter()
            .chain(cells.iter().map(String::as_str))
            .chain([value.as_deref().unwrap_or_default()]);
        let text = csv_row(cells.chain(row.undecided.map(|reason| reason.name())));
        match roles {
            Some(_) => {
                self.text.extend(self.timeline.push(row.event_ms, row.entry.index().get(), text))
            }
            None => self.push(&text),
        }
    }

    /// Whether the rows of a described result fit, so that [`Self::flush`] sorts them.
    pub(super) fn is_sorted(&self) -> bool {
        self.timeline.is_sorted()
    }

    /// Adds a row of a list or a history.
    pub(super) fn push(&mut self, row: &str) {
        self.text += row;
    }

    /// Adds a row of a search, whose index takes the time from `time`.
    pub(super) fn push_in_order(&mut self, row: String, hit: &Hit, time: Option<&FieldPath>) {
        let Some(opened) = &hit.opened else { return self.push(&row) };
        if opened.event_ms != self.waiting_ms || self.waiting_length > WAITING_LENGTH_MAX {
            self.flush();
        }
        let finer_ns = time.and_then(|time| time.nanoseconds_in(&opened.value)).unwrap_or(0);
        self.waiting_ms = opened.event_ms;
        self.waiting_length += row.len();
        self.waiting.push((finer_ns, hit.version.index.get(), row));
    }

    pub(super) fn flush(&mut self) {
        self.waiting.sort_unstable();
        self.text.extend(self.waiting.drain(..).map(|(.., row)| row));
        self.waiting_length = 0;
        self.text.extend(self.timeline.finish());
    }

    /// The text since the last call.
    pub(super) fn take(&mut self) -> String {
        std::mem::take(&mut self.text)
    }
}

fn with_milliseconds(ms: u64) -> String {
    let time = show_time(ms);
    if time.contains('.') { time } else { time.replace('Z', ".000Z") }
}
