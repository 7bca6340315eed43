//! The table that the page saves. It has the columns and the order of `scribe verify --csv`.

use scribe_proof::evidence::Hit;
use scribe_proof::field::{FieldPath, show_time};
use scribe_proof::filter::{Field, Role};
use scribe_proof::query::{ENTRY_COLUMNS, Query, Timeline, Undecided, csv_row, value_cell};
use scribe_proof::readable::show_key;

use super::events::{Event, fields_of};

/// Most bytes that are sorted at once. More rows of one millisecond are sorted in parts.
const WAITING_LENGTH_MAX: usize = 64 << 20;

/// Rows that the page has not fetched yet.
#[derive(Debug)]
pub(super) struct Table {
    query: Query,
    fields: Vec<Field>,
    text: String,
    /// The rows of one millisecond, each after its nanoseconds and leaf index. A search has them in random order.
    waiting: Vec<(u64, u64, String)>,
    waiting_ms: u64,
    waiting_length: usize,
    /// The rows of a described result.
    timeline: Timeline,
}

impl Table {
    /// `query` reads the `columns`, which are the names of fields.
    pub(super) fn new(lists_undecided: bool, query: &Query, columns: &str) -> Table {
        let fields = fields_of(columns, query);
        let roles = Role::ALL.iter().filter(|_| query.is_described()).map(|role| role.name());
        let added = Vec::from_iter(fields.iter().map(|field| query.name_of(field)));
        let names = ENTRY_COLUMNS.into_iter().chain(roles).chain(added.iter().map(String::as_str));
        let text = csv_row(names.chain(["value"]).chain(lists_undecided.then_some("undecided")));
        Table {
            query: query.clone(),
            fields,
            text,
            waiting: Vec::new(),
            waiting_ms: 0,
            waiting_length: 0,
            timeline: Timeline::default(),
        }
    }

    /// The row of a version. In the column `kind`, no value can pass for an erased one.
    pub(super) fn row(&self, event: &Event, kind: &str) -> String {
        let facts = [
            event.index.to_string(),
            show_key(&event.key),
            kind.to_owned(),
            event.event_ms.map(with_milliseconds).unwrap_or_default(),
            event.ledger_ms.map(with_milliseconds).unwrap_or_default(),
            String::from_utf8_lossy(&event.author).into_owned(),
        ];
        let roles =
            self.query.roles(&event.version()).map(|roles| roles.cells()).unwrap_or_default();
        let value = event.content.as_ref().map(|(value, _)| value_cell(value)).unwrap_or_default();
        let cells = [&facts[..], &roles, &event.cells(&self.query, &self.fields)].concat();
        let reason = event.undecided.map(Undecided::name);
        csv_row(cells.iter().map(String::as_str).chain([&*value]).chain(reason))
    }

    /// Adds a version of a signed result.
    pub(super) fn push_signed(&mut self, event: &Event) {
        let text = self.row(event, event.kind);
        match self.query.is_described() {
            true => self.text.extend(self.timeline.push(event.event_ms, event.index, text)),
            false => self.push(&text),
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

pub(super) fn with_milliseconds(ms: u64) -> String {
    let time = show_time(ms);
    if time.contains('.') { time } else { time.replace('Z', ".000Z") }
}
