//! Builds the table of a segment from its entries, and decides which columns are thinned. Pure.

use hashbrown::HashTable;
use scribe_proof::filter::{Content, EventTime, Field, Version};
use scribe_proof::query::each_token;

use super::format::stored_length;
use super::table::{
    COLUMNS_MAX, Column, ColumnOrigin, Dictionary, NAME_LENGTH_MAX, Status, TOKENS_MAX, Table,
    Values,
};

/// A column that needs more bytes for each row of the segment is thinned.
const BYTES_PER_ROW_MAX: usize = 4;
/// If its tokens repeat so often on average, they are names rather than random IDs, and it may take twice as much.
const REPEATS_OF_NAMES: usize = 4;
/// A whole column with so many distinct tokens is split, if that costs at most half a byte for each row.
const SPLIT_FROM: usize = if cfg!(any(test, feature = "simulation")) { 3 } else { 1_024 };
/// So many JSON objects are worth their columns, whatever else a segment holds.
const OBJECTS_ENOUGH: u64 = 256;
/// So many entries of a dictionary decide whether it holds times.
const TIME_SAMPLE: usize = 64;

/// A column while it is built.
#[derive(Debug, Default)]
struct ColumnDraft {
    name: Vec<u8>,
    rows: Vec<u32>,
    dictionary: Dictionary,
    codes: Vec<u32>,
    /// The codes, by the hashes of their tokens.
    known: HashTable<u32>,
}

#[derive(Debug, Default)]
pub(crate) struct TableBuilder {
    table: Table,
    columns: Vec<ColumnDraft>,
    /// Positions in `columns`, by the hashes of their names.
    positions: HashTable<usize>,
    hasher: ahash::RandomState,
    tokens: usize,
    name: Vec<u8>,
    /// The code of the key of the next row, and for each code, the number of columns that its rows have begun.
    key_code: usize,
    begun_by_key: Vec<usize>,
    /// The number of puts with a value, and of those whose value is a JSON object.
    values: u64,
    objects: u64,
}

impl TableBuilder {
    /// Adds a row that has no key: a system entry, or with [`Status::Overflow`] a leaf of a later version.
    pub(crate) fn add_keyless(&mut self, status: Status, ledger_ms: u64) {
        self.table.statuses.push(status);
        self.table.ledger_ms.push(ledger_ms);
    }

    pub(crate) fn add(&mut self, version: &Version<'_>) {
        let mut fits = self.push(ColumnOrigin::Key, version.key);
        fits &= version.author.is_empty() || self.push(ColumnOrigin::Author, version.author);
        let status = match version.content {
            Content::Value(value, metadata) => {
                for (name, text) in &metadata.pairs {
                    fits &= self.push(ColumnOrigin::Metadata(name.as_bytes()), text.as_bytes());
                }
                let is_json = metadata.get("piece").is_none()
                    && each_token(value, &mut |name, token| {
                        fits &= self.push(ColumnOrigin::Value(name), token.as_bytes())
                    });
                self.values += 1;
                self.objects += u64::from(is_json && value.trim_ascii_start().starts_with(b"{"));
                if is_json { Status::Json } else { Status::Opaque }
            }
            Content::Delete => Status::Delete,
            _ => Status::NoValue,
        };
        self.add_keyless(if fits { status } else { Status::Overflow }, version.timestamp_ms);
    }

    /// Adds a token to the next row. Returns `false` if it does not fit.
    fn push(&mut self, source: ColumnOrigin<'_>, token: &[u8]) -> bool {
        if matches!(source, ColumnOrigin::Value(steps) if steps.0.len() >= NAME_LENGTH_MAX) {
            return false;
        }
        let TableBuilder {
            table,
            columns,
            positions,
            hasher,
            tokens,
            name,
            key_code,
            begun_by_key,
            ..
        } = self;
        name.clear();
        source.write(name);
        let hash = hasher.hash_one(&name[..]);
        let known = positions.find(hash, |at| columns[*at].name == *name).copied();
        // No key begins more columns than it leaves, so a log with IDs as member names cannot crowd out the others.
        let begun = begun_by_key.get(*key_code).copied().unwrap_or(0);
        let is_full = *tokens >= TOKENS_MAX
            || known.is_none()
                && (columns.len() + begun >= COLUMNS_MAX || name.len() > NAME_LENGTH_MAX);
        if is_full && !source.is_of_leaf() {
            return false;
        }
        let at = known.unwrap_or_else(|| {
            begun_by_key.get_mut(*key_code).into_iter().for_each(|begun| *begun += 1);
            columns.push(ColumnDraft { name: name.clone(), ..ColumnDraft::default() });
            positions.insert_unique(hash, columns.len() - 1, |at| {
                hasher.hash_one(&columns[*at].name[..])
            });
            columns.len() - 1
        });
        let ColumnDraft { rows, dictionary, codes, known, .. } = &mut columns[at];
        let repeated = codes.last().copied().filter(|last| dictionary.get(*last) == token);
        codes.push(repeated.unwrap_or_else(|| {
            let hash = hasher.hash_one(token);
            known.find(hash, |code| dictionary.get(*code) == token).copied().unwrap_or_else(|| {
                let code = dictionary.push(token);
                known.insert_unique(hash, code, |code| hasher.hash_one(dictionary.get(*code)));
                code
            })
        }));
        rows.push(table.statuses.len() as u32);
        *tokens += 1;
        if let (ColumnOrigin::Key, Some(code)) = (source, codes.last()) {
            *key_code = *code as usize;
            begun_by_key.resize(dictionary.len(), 0);
        }
        true
    }

    /// Whether many or most values are JSON objects. Otherwise, columns would decide little.
    pub(crate) fn has_events(&self) -> bool {
        self.objects >= OBJECTS_ENOUGH || 2 * self.objects >= self.values
    }

    /// The table, with no column thinned.
    pub(crate) fn finish(mut self) -> Table {
        self.columns.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        let column = |ColumnDraft { name, rows, dictionary, codes, .. }| Column {
            name,
            rows,
            values: Values::Whole { dictionary, codes },
            is_split: false,
        };
        Table { columns: self.columns.into_iter().map(column).collect(), ..self.table }
    }
}

impl Table {
    /// Thins the large columns, and splits those with many names. The counts of a query need the time of every event, whether or
    /// not it matches, so columns that hold times remain whole, as do the `whole_fields`.
    pub(crate) fn thin(&mut self, whole_fields: &[Field]) {
        let rows = self.statuses.len();
        for column in &mut self.columns {
            let (source, Values::Whole { dictionary, .. }) = (column.source(), &column.values)
            else {
                continue;
            };
            if source.is_of_leaf() || holds_times(source, dictionary) {
                continue;
            }
            let has_names = REPEATS_OF_NAMES * dictionary.len() <= column.rows.len();
            let bytes_max = match source.field() {
                Some(field) if is_whole_field(&field, whole_fields) => usize::MAX,
                _ if has_names => 2 * BYTES_PER_ROW_MAX * rows,
                _ => BYTES_PER_ROW_MAX * rows,
            };
            // A very large dictionary is not worth compressing just to learn its size.
            let length = (dictionary.bytes.len() / 64 <= bytes_max).then(|| stored_length(column));
            match length.filter(|length| *length <= bytes_max) {
                None => column.thin(),
                Some(length) if dictionary.len() >= SPLIT_FROM => {
                    column.is_split = true;
                    column.is_split = stored_length(column) <= length + split_cost_max(rows);
                }
                Some(_) => {}
            }
        }
    }
}

/// The small segments of the simulator would never be split, because their sections alone cost more.
fn split_cost_max(rows: usize) -> usize {
    if cfg!(feature = "simulation") { 4_096 } else { rows / 2 }
}

/// Whether a column of this field may hold one of the `whole_fields`, which may name array positions.
pub(crate) fn is_whole_field(field: &Field, whole_fields: &[Field]) -> bool {
    fn names(path: &str) -> impl Iterator<Item = &str> {
        path.split('.').filter(|name| !name.bytes().all(|byte| byte.is_ascii_digit()))
    }
    whole_fields.iter().any(|time| match (time, field) {
        (Field::Path(time), Field::Path(path)) => names(time).eq(names(path)),
        _ => time == field,
    })
}

fn holds_times(source: ColumnOrigin<'_>, dictionary: &Dictionary) -> bool {
    let read = source.token_reader();
    let sample = dictionary.iter().step_by(dictionary.len().div_ceil(TIME_SAMPLE).max(1));
    let is_time = |written: &[u8]| {
        str::from_utf8(&read(written).text).is_ok_and(|text| EventTime::parse(text).is_some())
    };
    sample.map(|written| if is_time(written) { 1 } else { -1 }).sum::<i32>() > 0
}
