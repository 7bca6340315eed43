//! A row as the ledger holds it: its key, its JSON, and whether a stored value says the same.

pub(crate) use scribe_client::names::{FORMER_KEY, NEXT_KEY};
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};

/// Longest JSON of a row in bytes: the longest value of a node with default settings.
pub const ROW_LENGTH_MAX: usize = 8 << 20;
pub(crate) const KEY_LENGTH_MAX: usize = 1_024;
/// Follows the table in a key that would be too long. No escaped value begins like this.
pub(crate) const LONG_KEY: &str = "%sha256/";
/// Longest JSON of a [`Cell::Hashed`].
const HASHED_LENGTH: usize = 108;

/// The JSON of a [`Cell::Erased`]. No text of a row has its quotes.
pub(crate) const ERASED: &str = r#"{"erased":true}"#;

/// Whether a value stands for a row that was erased at another key. No other lacks its key.
pub(crate) fn is_stand_in(value: &str) -> bool {
    value.strip_suffix('}').is_some_and(|rest| rest.ends_with(ERASED))
        && serde_json::from_str::<Map<String, Value>>(value).is_ok_and(|row| {
            row.into_iter().all(|(_, cell)| Cell::from_json(cell) == Some(Cell::Erased))
        })
}

/// One column of one row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Cell {
    Null,
    /// A large value that an update did not change. PostgreSQL does not send it again.
    Unchanged,
    Text(String),
    /// Stands for a text that is too long to keep.
    Hashed {
        sha256: String,
        length: u64,
    },
    /// An unchanged value that only an erased version had.
    Erased,
}

impl Cell {
    pub(crate) fn text(&self) -> Option<&str> {
        match self {
            Cell::Text(text) => Some(text),
            _ => None,
        }
    }

    pub(crate) fn hash(text: &str) -> Cell {
        Cell::Hashed { sha256: sha256(text), length: text.len() as u64 }
    }

    fn from_json(value: Value) -> Option<Cell> {
        match value {
            Value::Null => Some(Cell::Null),
            Value::String(text) => Some(Cell::Text(text)),
            other if other.get("erased") == Some(&Value::Bool(true)) => Some(Cell::Erased),
            other => Some(Cell::Hashed {
                sha256: other.get("sha256")?.as_str()?.to_owned(),
                length: other.get("length")?.as_u64()?,
            }),
        }
    }

    fn is_same(&self, other: &Cell) -> bool {
        match (self, other) {
            (Cell::Text(text), hashed @ Cell::Hashed { .. })
            | (hashed @ Cell::Hashed { .. }, Cell::Text(text)) => Cell::hash(text) == *hashed,
            (Cell::Erased, _) | (_, Cell::Erased) => true,
            _ => self == other,
        }
    }
}

pub(crate) fn sha256(text: &str) -> String {
    scribe_proof::Hash(Sha256::digest(text).into()).to_hex()
}

/// Without escapes, the rows (`a/b`, `c`) and (`a`, `b/c`) would share a key.
pub(crate) fn escaped(part: &str) -> String {
    part.replace('%', "%25").replace('/', "%2F")
}

pub(crate) fn unescaped(part: &str) -> String {
    part.replace("%2F", "/").replace("%25", "%")
}

/// A column, as it is known at one point of the stream.
#[derive(Clone, Debug)]
pub(crate) struct Field {
    pub name: String,
    /// `None` if the catalog has never shown the column.
    pub number: Option<i16>,
    /// Other names of the column, under which older values have it.
    pub aliases: Vec<String>,
    /// What a row from before `ADD COLUMN` has; `None` if that is unknown.
    pub missing: Option<Cell>,
    /// False for an excluded or a generated column.
    pub is_kept: bool,
    /// A migration may have changed its values.
    pub is_migrating: bool,
}

/// How the cells of a table's rows become a key and a value.
#[derive(Clone, Debug, Default)]
pub(crate) struct Layout {
    /// `NAME/SCHEMA.TABLE/`.
    pub prefix: String,
    /// One for each cell.
    pub fields: Vec<Field>,
    /// The cells of the primary key.
    pub key: Vec<usize>,
    /// Rows may share a key until their transaction commits.
    pub is_deferrable: bool,
    pub is_partitioned: bool,
    /// Rows may have come or gone with a partition.
    pub is_repartitioned: bool,
    /// A new partition may have replaced a former one.
    pub may_be_swapped: bool,
    /// The database no longer keeps `key` unique.
    pub is_key_outdated: bool,
    /// The cells of the key to which the rows will move. Some may be there already.
    pub next_key: Option<Vec<usize>>,
    /// A new row goes there also if its `key` is free.
    pub prefers_next_key: bool,
}

/// The JSON of a row.
pub(crate) struct Encoded {
    pub json: String,
    /// How many columns have only their hash.
    pub hashed: usize,
}

impl Layout {
    pub(crate) fn key(&self, row: &[Cell]) -> String {
        self.key_of(&self.key, row)
    }

    /// The key that these cells make. `None` if one of them has no text.
    pub(crate) fn whole_key(&self, cells: &[usize], row: &[Cell]) -> Option<String> {
        cells.iter().all(|at| row[*at].text().is_some()).then(|| self.key_of(cells, row))
    }

    /// The texts of a key's columns. `None` if the key does not spell them.
    pub(crate) fn key_texts(&self, key: &[u8]) -> Option<Vec<String>> {
        let id = std::str::from_utf8(key).ok()?.strip_prefix(&self.prefix)?;
        id.split('/')
            .map(|part| Some(unescaped(part)).filter(|text| escaped(text) == part))
            .collect()
    }

    /// The value of a row that is erased at another key.
    pub(crate) fn stand_in(&self) -> String {
        self.encode(&vec![Cell::Erased; self.fields.len()], usize::MAX).json
    }

    /// As [`Self::decode`], for a row that is written again.
    pub(crate) fn stored_cells(&self, value: &str) -> Vec<Cell> {
        self.decode(value).into_iter().map(|cell| cell.unwrap_or(Cell::Unchanged)).collect()
    }

    fn key_of(&self, cells: &[usize], row: &[Cell]) -> String {
        let mut key = self.prefix.clone();
        for (number, &at) in cells.iter().enumerate() {
            if number > 0 {
                key.push('/');
            }
            match &row[at] {
                Cell::Text(text) if !text.contains(['%', '/']) => key.push_str(text),
                Cell::Text(text) => key.push_str(&escaped(text)),
                Cell::Hashed { sha256, .. } => key.push_str(sha256),
                // The connector writes no such row.
                Cell::Null | Cell::Unchanged | Cell::Erased => key.push_str("%00"),
            }
        }
        match key.len() > KEY_LENGTH_MAX {
            true => format!("{}{LONG_KEY}{}", self.prefix, sha256(&key[self.prefix.len()..])),
            false => key,
        }
    }

    fn kept<'a>(&'a self, row: &'a [Cell]) -> impl Iterator<Item = (&'a Field, &'a Cell)> {
        let pairs = self.fields.iter().zip(row);
        pairs.filter(|(field, cell)| field.is_kept && **cell != Cell::Unchanged)
    }

    /// Replaces the longest texts by their hashes, until the JSON has at most `length_max` bytes.
    pub(crate) fn encode(&self, row: &[Cell], length_max: usize) -> Encoded {
        let mut lengths: Vec<(usize, usize)> = Vec::new();
        let mut total = 2;
        for (at, (field, cell)) in self.kept(row).enumerate() {
            let length = match cell {
                Cell::Text(text) => json_length(text),
                Cell::Hashed { .. } => HASHED_LENGTH,
                Cell::Erased => ERASED.len(),
                _ => 4,
            };
            total += json_length(&field.name) + length + 2;
            if length > HASHED_LENGTH {
                lengths.push((length, at));
            }
        }
        lengths.sort_unstable();
        let mut too_long = Vec::new();
        while total > length_max
            && let Some((length, at)) = lengths.pop()
        {
            total -= length - HASHED_LENGTH;
            too_long.push(at);
        }
        let (mut json, mut hashed) = (Vec::with_capacity(total), 0);
        json.push(b'{');
        for (at, (field, cell)) in self.kept(row).enumerate() {
            if at > 0 {
                json.push(b',');
            }
            write_string(&mut json, &field.name);
            json.push(b':');
            let replaced = cell.text().filter(|_| too_long.contains(&at)).map(Cell::hash);
            match replaced.as_ref().unwrap_or(cell) {
                Cell::Text(text) => write_string(&mut json, text),
                Cell::Hashed { sha256, length } => {
                    hashed += 1;
                    json.extend(format!(r#"{{"sha256":"{sha256}","length":{length}}}"#).bytes());
                }
                Cell::Erased => json.extend(ERASED.bytes()),
                Cell::Null | Cell::Unchanged => json.extend(b"null"),
            }
        }
        json.push(b'}');
        // All parts are UTF-8.
        Encoded { json: String::from_utf8(json).unwrap_or_default(), hashed }
    }

    /// The cells that a stored value stands for. `None` where that is unknown.
    pub(crate) fn decode(&self, value: &str) -> Vec<Option<Cell>> {
        let Ok(mut stored) = serde_json::from_str::<Map<String, Value>>(value) else {
            return vec![Some(Cell::Unchanged); self.fields.len()];
        };
        let cell = |field: &Field| {
            // Each stored field serves once: a new column may have the former name of an older one.
            let mut names = std::iter::once(&field.name).chain(&field.aliases);
            match names.find_map(|name| stored.remove(name)) {
                // `Unchanged` equals no cell that is compared.
                Some(value) => Some(Cell::from_json(value).unwrap_or(Cell::Unchanged)),
                None => field.missing.clone(),
            }
        };
        self.fields.iter().map(cell).collect()
    }

    /// Whether a migration may have given rows other keys.
    pub(crate) fn moves_keys(&self) -> bool {
        self.key.iter().any(|at| self.fields[*at].is_migrating)
    }

    pub(crate) fn migrating(&self) -> Vec<String> {
        let fields = self.fields.iter().filter(|field| field.is_migrating && field.is_kept);
        fields.map(|field| field.name.clone()).collect()
    }

    /// Those of these columns for which no migration accounts.
    pub(crate) fn unexplained(&self, columns: &[String]) -> Vec<String> {
        let migrating = self.migrating();
        columns.iter().filter(|column| !migrating.contains(column)).cloned().collect()
    }

    /// The columns in which a stored value differs from the row.
    pub(crate) fn differences(&self, row: &[Cell], value: &str) -> Vec<String> {
        if self.encode(row, ROW_LENGTH_MAX).json == value {
            return Vec::new();
        }
        let cells = self.fields.iter().zip(row).zip(self.decode(value));
        let differing = cells.filter(|((field, cell), stored)| {
            field.is_kept
                && **cell != Cell::Unchanged
                && stored.as_ref().is_some_and(|stored| !stored.is_same(cell))
        });
        differing.map(|((field, _), _)| field.name.clone()).collect()
    }
}

fn write_string(json: &mut Vec<u8>, text: &str) {
    // A vector takes every write.
    let _ = serde_json::to_writer(json, text);
}

/// The length of `text` as a JSON string.
pub(crate) fn json_length(text: &str) -> usize {
    let length = |byte| match byte {
        b'"' | b'\\' | b'\n' | b'\r' | b'\t' | 8 | 12 => 2,
        0..32 => 6,
        _ => 1,
    };
    2 + text.bytes().map(length).sum::<usize>()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// The first `key` columns are the primary key.
    pub(crate) fn layout(names: &[&str], key: usize) -> Layout {
        let field = |name: &&str| Field {
            name: (*name).to_owned(),
            number: None,
            aliases: Vec::new(),
            missing: Some(Cell::Null),
            is_kept: true,
            is_migrating: false,
        };
        Layout {
            prefix: "n/s.t/".to_owned(),
            fields: names.iter().map(field).collect(),
            key: (0..key).collect(),
            ..Layout::default()
        }
    }

    pub(crate) fn cells(texts: &[&str]) -> Vec<Cell> {
        texts.iter().map(|text| Cell::Text((*text).to_owned())).collect()
    }

    #[test]
    fn different_rows_have_different_keys() {
        let layout = layout(&["a", "b"], 2);
        assert_eq!(layout.key(&cells(&["a/b", "c"])), "n/s.t/a%2Fb/c");
        assert_eq!(layout.key(&cells(&["a", "b%2Fc"])), "n/s.t/a/b%252Fc");
        let long = |last| layout.key(&cells(&[&"x".repeat(2_000), last]));
        assert!(long("1").starts_with("n/s.t/%sha256/") && long("1") != long("2"));
    }

    #[test]
    fn only_the_longest_columns_are_hashed_and_still_compared() {
        let layout = layout(&["id", "small", "large"], 1);
        let row = cells(&["1", &"s".repeat(300), &"\u{1}".repeat(200)]);
        let encoded = layout.encode(&row, 1_000);
        assert!(encoded.json.len() <= 1_000 && encoded.json.contains("sss"));
        assert_eq!(encoded.hashed, 1);
        assert!(layout.differences(&row, &encoded.json).is_empty());
        let other = cells(&["1", &"s".repeat(300), &"\u{2}".repeat(200)]);
        assert_eq!(layout.differences(&other, &encoded.json), ["large"]);
    }

    #[test]
    fn lengths_are_those_of_the_encoder() {
        let text: String = ('\0'..'\u{200}').collect();
        assert_eq!(json_length(&text), serde_json::to_string(&text).unwrap().len());
    }

    #[test]
    fn an_older_value_is_read_with_former_names_and_defaults() {
        let mut layout = layout(&["id", "b", "a"], 1);
        layout.fields[1].aliases.push("a".to_owned());
        layout.fields[2].missing = Some(Cell::Text("0".to_owned()));
        let older = r#"{"id":"1","a":"5","dropped":"x"}"#;
        assert!(layout.differences(&cells(&["1", "5", "0"]), older).is_empty());
        assert_eq!(layout.differences(&cells(&["1", "5", "5"]), older), ["a"]);
        assert_eq!(layout.differences(&cells(&["1", "5", "0"]), "no JSON").len(), 3);
        assert_eq!(layout.differences(&cells(&["1", "5", "0"]), r#"{"id":1,"b":"5"}"#), ["id"]);
    }
}
