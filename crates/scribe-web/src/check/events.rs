//! Keeps the versions of a valid file, so that the page can browse and search them without verifying the file again.

use std::collections::{BTreeMap, BTreeSet};

use scribe_proof::Metadata;
use scribe_proof::filter::{Content, Field, Version};
use scribe_proof::json::decode as decode_string;
use scribe_proof::query::each_token;
use scribe_proof::query::{Query, Undecided, grouped};
use scribe_proof::readable::show_key;

use super::indent::indented;
use super::search::Phrases;
use super::table::with_milliseconds;
use super::text::{shown, unescaped};
use super::{Input, Session};
use crate::json::Json;

/// The most bytes that the table keeps, of the 4 GiB that WebAssembly can address. Every version is verified and saved, even if it is not kept.
const BYTES_MAX: usize = if cfg!(test) { 16 << 10 } else { 2 << 30 };
/// The rows that the page shows at a time.
const PAGE_ROWS: usize = 100;
/// The most characters of a cell. The opened row has the rest.
const CELL_CHARACTERS_MAX: usize = 300;
/// The page offers the fields of so many versions, and no more than so many fields.
const SAMPLED_VERSIONS: usize = 1_000;
const OFFERED_FIELDS_MAX: usize = 2_000;

/// The order of the rows: milliseconds, nanoseconds and the leaf index, or else the position in the file.
pub(super) type Place = (u64, u64, u64);

/// One row of the table.
#[derive(Debug, Default)]
pub(super) struct Event {
    /// Its position among the versions of the file, from 1.
    pub(super) number: u64,
    pub(super) index: u64,
    pub(super) key: Vec<u8>,
    pub(super) kind: &'static str,
    pub(super) undecided: Option<Undecided>,
    /// `None` if the file lists only keys and indexes.
    pub(super) ledger_ms: Option<u64>,
    pub(super) event_ms: Option<u64>,
    /// Whether `event_ms` is only the ledger's time, although the search has a time field.
    pub(super) is_untimed: bool,
    pub(super) author: Vec<u8>,
    /// `None` unless it is a put that has its value.
    pub(super) content: Option<(Vec<u8>, Metadata)>,
    /// The entry that erases it or records its loss, if the file proves that.
    pub(super) erased_by: Option<u64>,
    pub(super) is_lost: bool,
}

impl Event {
    pub(super) fn of(index: u64, kind: &'static str, version: &Version<'_>) -> Event {
        let content = match version.content {
            Content::Value(value, metadata) => Some((value.to_vec(), metadata.clone())),
            _ => None,
        };
        Event {
            index,
            key: version.key.to_vec(),
            kind,
            ledger_ms: Some(version.timestamp_ms),
            author: version.author.to_vec(),
            content,
            is_lost: matches!(version.content, Content::Lost),
            ..Event::default()
        }
    }

    pub(super) fn version(&self) -> Version<'_> {
        let content = match &self.content {
            Some((value, metadata)) => Content::Value(value, metadata),
            None if self.kind == "delete" => Content::Delete,
            None => Content::Erased,
        };
        Version::new(&self.key, &self.author, self.ledger_ms.unwrap_or(0), content)
    }

    /// One cell for each of these fields.
    pub(super) fn cells(&self, query: &Query, fields: &[Field]) -> Vec<String> {
        fields.iter().map(|field| query.texts(field, &self.version()).join(" | ")).collect()
    }

    fn text(&self) -> Option<&str> {
        str::from_utf8(&self.content.as_ref()?.0).ok()
    }

    fn metadata(&self) -> impl Iterator<Item = &(String, String)> {
        self.content.iter().flat_map(|(_, metadata)| &metadata.pairs)
    }

    fn bytes(&self) -> usize {
        let pairs: usize = self.metadata().map(|(name, text)| 48 + name.len() + text.len()).sum();
        let value = self.content.as_ref().map_or(0, |(value, _)| value.len());
        size_of::<Event>() + self.key.len() + self.author.len() + value + pairs
    }

    /// All that the search box looks at, in lower case: each fact as the table shows it, and as the file has it.
    fn searchable(&self) -> String {
        let time = self.event_ms.map(with_milliseconds).unwrap_or_default();
        let (time, index) = (time.replace('T', " ").replace('Z', ""), self.index);
        let (key, author) = (show_key(&self.key), show_key(&self.author));
        let value = self.text().unwrap_or_default();
        // No phrase continues over this separator.
        let mut all = [&time, &key, &author, &index.to_string(), &grouped(index), value].join("\0");
        if value.contains('\\') {
            each_token(value.as_bytes(), &mut |_, token| all.extend(["\0", &string_of(token)]));
        }
        self.metadata().for_each(|(_, text)| all.extend(["\0", text]));
        all.to_lowercase()
    }

    fn describe(&self, position: usize, query: &Query, fields: &[Field], is_whole: bool) -> Json {
        let cut = |text: &str| match text.char_indices().nth(CELL_CHARACTERS_MAX) {
            Some((end, _)) if !is_whole => Json::Text(shown(&text[..end]) + "…"),
            _ => Json::Text(shown(text)),
        };
        let metadata = self.metadata().map(|(name, text)| cut(&format!("{name}: {text}")));
        let cells = |texts: Vec<String>| Json::List(texts.iter().map(|text| cut(text)).collect());
        let roles = query.roles(&self.version()).map(|roles| cells(roles.cells()));
        let is_line =
            query.streams.position_of(&self.key).is_some_and(|at| query.streams[at].is_text());
        Json::Object(vec![
            ("position", Json::text(position)),
            ("number", Json::text(self.number)),
            ("key", Json::text(show_key(&self.key))),
            ("index", Json::text(self.index)),
            ("kind", Json::text(self.kind)),
            ("undecided", Json::maybe(self.undecided.map(Undecided::name))),
            ("ledger_ms", Json::maybe(self.ledger_ms)),
            ("time_ms", Json::maybe(self.event_ms)),
            ("is_untimed", Json::Flag(self.is_untimed)),
            ("author", Json::text(show_key(&self.author))),
            ("erased_by", Json::maybe(self.erased_by)),
            ("is_lost", Json::Flag(self.is_lost)),
            ("length", Json::maybe(self.content.as_ref().map(|(value, _)| value.len()))),
            ("value", self.text().map_or(Json::Null, |text| cut(&unescaped(text)))),
            ("metadata", Json::List(metadata.collect())),
            ("roles", roles.unwrap_or(Json::Null)),
            ("is_line", Json::Flag(is_line)),
            ("cells", cells(self.cells(query, fields))),
        ])
    }

    /// Named texts: the whole value, the JSON inside each of its strings, and its metadata.
    fn parts(&self) -> Vec<Json> {
        let part = |name: String, text: &str| {
            Json::Object(vec![
                ("name", Json::text(name)),
                ("text", Json::Text(shown(&unescaped(text)))),
            ])
        };
        let value = self.text().unwrap_or_default();
        let mut parts = vec![part(String::new(), indented(value).as_deref().unwrap_or(value))];
        each_token(value.as_bytes(), &mut |name, token| {
            let inner = string_of(token);
            if name.strings() == 0 && inner.trim_start().starts_with(['{', '[']) {
                let name = format!("The JSON inside {}", name.path().as_deref().unwrap_or("it"));
                parts.extend(indented(&inner).map(|text| part(name, &text)));
            }
        });
        parts.extend(self.metadata().map(|(name, text)| part(format!("Metadata {name}"), text)));
        parts
    }
}

/// Empty unless the token is a string.
fn string_of(token: &str) -> std::borrow::Cow<'_, str> {
    decode_string(token.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(""))
}

/// The first versions of a file, in the order of the table.
#[derive(Debug, Default)]
pub(super) struct Events {
    kept: BTreeMap<Place, Event>,
    bytes: usize,
    /// The first place that is left out. All later ones are too, so that the table has no holes.
    end: Option<Place>,
}

impl Events {
    pub(super) fn add(&mut self, place: Place, event: Event) {
        if self.end.is_some_and(|end| end <= place) {
            return;
        }
        self.bytes += event.bytes();
        self.kept.insert(place, event);
        while self.bytes > BYTES_MAX
            && let Some((place, last)) = self.kept.pop_last()
        {
            (self.bytes, self.end) = (self.bytes - last.bytes(), Some(place));
        }
    }
}

/// The table of a valid file.
#[derive(Debug)]
pub(super) struct EventTable {
    /// It decides how a field is read, and what the roles are.
    query: Query,
    events: Vec<Event>,
    /// The last text of the search box, and the positions of the versions that have all its words.
    search: (String, Vec<usize>),
}

impl EventTable {
    pub(super) fn new(events: Events, query: Query) -> EventTable {
        let events = Vec::from_iter(events.kept.into_values());
        EventTable { query, search: (String::new(), (0..events.len()).collect()), events }
    }

    /// The names of the fields that the reader can add, as a filter has them.
    fn offered_fields(&self) -> Json {
        let (mut paths, mut names) = (BTreeSet::new(), BTreeSet::new());
        for event in self.events.iter().step_by(self.events.len().div_ceil(SAMPLED_VERSIONS).max(1))
        {
            names.extend(event.metadata().map(|(name, _)| format!("@meta.{name}")));
            each_token(event.text().unwrap_or_default().as_bytes(), &mut |name, _| {
                if paths.len() < OFFERED_FIELDS_MAX
                    && (name.strings() == 0 || self.query.is_described())
                {
                    paths.extend(name.path());
                }
            });
        }
        names.extend(paths.into_iter().filter_map(|path| {
            let mut quoted = String::new();
            Json::Text(path).write(&mut quoted);
            Some(self.query.name_of(&self.query.parse_field(&quoted).ok()?))
        }));
        Json::List(names.into_iter().map(Json::Text).collect())
    }

    /// The rows from the `first` that the search box leaves.
    fn rows(&self, first: usize, fields: &[Field], is_whole: bool) -> Json {
        let positions = self.search.1.iter().skip(first).take(PAGE_ROWS);
        Json::List(
            positions
                .map(|at| self.events[*at].describe(*at, &self.query, fields, is_whole))
                .collect(),
        )
    }

    fn search(&mut self, text: &str) {
        if self.search.0 != text {
            let phrases = Phrases::parse(text);
            let has_all = |at: &usize| phrases.are_in(&self.events[*at].searchable());
            let found = (0..self.events.len()).filter(|at| phrases.is_empty() || has_all(at));
            self.search = (text.to_owned(), found.collect());
        }
    }
}

/// The fields of [`Input::Columns`]. The page has checked each one with [`Session::table_rows`].
pub(super) fn fields_of(columns: &str, query: &Query) -> Vec<Field> {
    columns.lines().filter_map(|name| query.parse_field(name).ok()).collect()
}

impl Session {
    /// Keeps the table of a file that has proved valid. Returns its first `rows`, and the `fields` to offer.
    pub(super) fn keep_table(&mut self, table: EventTable) -> [(&'static str, Json); 2] {
        let table = self.table.insert(table);
        [("rows", table.rows(0, &[], false)), ("fields", table.offered_fields())]
    }

    /// See [`crate::table_rows`]. Answers `{ok, kept, found, rows, unseen}`, or an error with step `column`. `unseen` is set if no
    /// version of the table has the last column.
    pub fn table_rows(&mut self, first: usize, is_whole: bool) {
        let [search, columns] = [Input::Search, Input::Columns]
            .map(|it| String::from_utf8_lossy(&self.inputs[it as usize]));
        let Some(table) = &mut self.table else {
            return self.fail("evidence", "no evidence file was verified");
        };
        let fields: Result<Vec<_>, _> =
            columns.lines().map(|it| table.query.parse_field(it)).collect();
        let fields = match fields {
            Ok(fields) => fields,
            Err(error) => return self.fail("column", error.rule),
        };
        table.search(&search);
        let lacks = |event: &Event, field| table.query.texts(field, &event.version()).is_empty();
        let is_unseen =
            fields.last().is_some_and(|last| table.events.iter().all(|it| lacks(it, last)));
        let members = vec![
            ("ok", Json::Flag(true)),
            ("kept", Json::text(table.events.len())),
            ("found", Json::text(table.search.1.len())),
            ("rows", table.rows(first, &fields, is_whole)),
            ("unseen", Json::Flag(is_unseen)),
        ];
        self.tell(members);
    }

    /// See [`crate::table_event`]. Answers `{ok, parts}`.
    pub fn table_event(&mut self, position: usize) {
        match self.table.as_ref().and_then(|table| table.events.get(position)).map(Event::parts) {
            Some(parts) => self.tell(vec![("ok", Json::Flag(true)), ("parts", Json::List(parts))]),
            None => self.fail("evidence", "the table has no such row"),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::tests::{answer, put};
    use super::*;

    fn event(index: u64, value: &str) -> Event {
        let metadata = Metadata::default();
        Event::of(
            index,
            "put",
            &Version::new(b"log/a", b"p1", 1, Content::Value(value.as_bytes(), &metadata)),
        )
    }

    fn session_of(events: Events) -> Session {
        Session { table: Some(EventTable::new(events, Query::default())), ..Session::default() }
    }

    fn rows(session: &mut Session, search: &str, columns: &str) -> Value {
        put(session, Input::Search, search.as_bytes());
        put(session, Input::Columns, columns.as_bytes());
        session.table_rows(0, false);
        answer(session)
    }

    #[test]
    fn search_reads_escapes_and_cells_keep_every_digit_and_repetition() {
        let mut events = Events::default();
        let values = [
            r#"{"n":12345678901234567,"n":1.10,"by":"Zo\u00cb"}"#,
            r#"{"by":"bob","d":"{\"a\":1}"}"#,
        ];
        (0..).zip(values).for_each(|(at, value)| events.add((0, 0, at), event(at, value)));
        let mut session = session_of(events);
        let found = rows(&mut session, "zoë LOG/A", "n");
        assert_eq!(
            json!([found["kept"], found["found"], found["rows"][0]["cells"]]),
            json!(["2", "1", ["12345678901234567 | 1.10"]])
        );
        assert_eq!(rows(&mut session, "", "n\nnone")["unseen"], true);
        assert_eq!(rows(&mut session, "", &"n".repeat(256))["step"], "column");
        session.table_event(1);
        assert_eq!(
            answer(&session)["parts"][1],
            json!({"name": "The JSON inside d", "text": "{\n  \"a\": 1\n}"})
        );
    }

    #[test]
    fn full_table_keeps_the_first_rows_without_a_hole() {
        let mut events = Events::default();
        for (place, length) in [(5, 9_000), (3, 9_000), (9, 1), (4, 1)] {
            events.add((place, 0, 0), event(place, &"x".repeat(length)));
        }
        let found = rows(&mut session_of(events), "", "");
        assert_eq!(
            json!([found["kept"], found["rows"][0]["index"], found["rows"][1]["index"]]),
            json!(["2", "3", "4"])
        );
    }
}
