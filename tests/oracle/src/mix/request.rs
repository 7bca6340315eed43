//! A request: what it means, and its bytes.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use scribe_proof::field::show_time;

use crate::event::Condition;

/// The value of a parameter or header, or the variable part of a path.
#[derive(Clone, Debug)]
pub(super) enum Argument {
    Text(String),
    /// One of a few words. Each is a form of its own.
    Word(&'static str),
    /// `key_encoding` applies to it.
    Key(String),
    Number(u64),
    /// An index in quotes.
    Tag(u64),
    Time(u64),
}

/// A value with its metadata. Empty text means none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Content {
    pub(super) value: String,
    pub(super) content_type: String,
    /// The metadata `note`.
    pub(super) note: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Put(Content),
    Delete,
    Check,
}

#[derive(Clone, Debug)]
pub(super) struct Step {
    pub(super) key: String,
    pub(super) change: Change,
    pub(super) condition: Condition,
}

/// What happens if a write is sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Repeat {
    Appends,
    /// A plain PUT or DELETE: it appends unless it equals the newest version.
    IfChanged,
    /// It has an idempotency key.
    Never,
    /// A stream with `keep_repeats=false`: the ledger knows it by its body, until an erasure.
    AfterErasure,
}

/// Steps that take effect together. Attempts under one idempotency key have one `id`.
#[derive(Clone, Debug)]
pub(super) struct Write {
    pub(super) id: u64,
    pub(super) steps: Vec<Step>,
    pub(super) repeat: Repeat,
}

impl Write {
    /// The steps that append an entry.
    pub(super) fn entries(&self) -> impl Iterator<Item = &Step> {
        self.steps.iter().filter(|step| step.change != Change::Check)
    }
}

/// What the pages before this one have shown.
#[derive(Clone, Debug, Default)]
pub(super) struct Pages {
    pub(super) tree_size: Option<u64>,
    pub(super) indexes: Vec<u64>,
    pub(super) directories: usize,
    /// The earlier parts of an evidence file.
    pub(super) text: String,
}

/// One HTTP request.
#[derive(Clone, Debug, Default)]
pub struct Request {
    /// Method and path, as in the table of routes.
    pub(super) route: &'static str,
    /// By name: `{` begins a part of the path, `?` a parameter, `.` something in the body, and a letter a header.
    pub(super) arguments: Vec<(&'static str, Argument)>,
    pub(super) body: String,
    pub(super) writes: Vec<Write>,
    /// The keys that the body asks for, perhaps with an index.
    pub(super) wanted: Vec<(String, Option<u64>)>,
    pub(super) earlier: Pages,
    /// Requests that led to this one.
    pub(super) depth: u64,
}

impl Request {
    pub(super) fn set(&mut self, name: &'static str, argument: Argument) {
        self.arguments.retain(|(other, _)| *other != name);
        self.arguments.push((name, argument));
    }

    pub(super) fn get(&self, name: &str) -> Option<&Argument> {
        self.arguments.iter().find(|(other, _)| *other == name).map(|(_, argument)| argument)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        match self.get(name)? {
            Argument::Text(text) | Argument::Key(text) => Some(text),
            Argument::Word(word) => Some(word),
            _ => None,
        }
    }

    pub(super) fn number(&self, name: &str) -> Option<u64> {
        match self.get(name)? {
            Argument::Number(number) | Argument::Tag(number) | Argument::Time(number) => {
                Some(*number)
            }
            _ => None,
        }
    }

    /// Whether it needs descriptions.
    pub fn is_described(&self) -> bool {
        self.has("?described")
    }

    /// The key in the path or in the query.
    pub(super) fn key(&self) -> &str {
        self.text("{key}").or(self.text("?key")).unwrap_or_default()
    }

    /// Whether the response has no end. The harness closes the connection a moment after the first bytes.
    pub fn is_watch(&self) -> bool {
        self.route == "GET /v1/watch"
    }

    /// Whether it may append entries.
    pub fn is_write(&self) -> bool {
        !self.writes.is_empty()
    }

    /// The parameter `wait` of a write.
    pub fn wait(&self) -> Option<&str> {
        self.text("?wait")
    }

    /// The names under which the request is counted: its route, and the route with each argument.
    pub(super) fn forms(&self) -> Vec<String> {
        let route = self.route;
        let named = self.arguments.iter().filter(|(name, _)| !name.starts_with('{'));
        let forms = named.map(|(name, argument)| match argument {
            Argument::Word(word) => format!("{route} {name}={word}"),
            Argument::Time(_) => format!("{route} {name}=TIME"),
            _ => format!("{route} {name}"),
        });
        forms.chain([route.to_owned()]).collect()
    }

    /// The request line without the version, and the headers.
    fn head(&self) -> (String, Vec<String>) {
        let (mut line, mut query, mut headers) = (self.route.to_owned(), String::new(), Vec::new());
        for (name, argument) in &self.arguments {
            let value = match argument {
                Argument::Key(key) if self.has("?key_encoding") => URL_SAFE_NO_PAD.encode(key),
                Argument::Key(key) => key.replace('/', "%2F"),
                Argument::Text(text) => text.clone(),
                Argument::Word(word) => (*word).to_owned(),
                Argument::Number(number) => number.to_string(),
                Argument::Tag(index) => format!("\"{index}\""),
                Argument::Time(ms) => show_time(*ms),
            };
            match name.split_at(1) {
                ("{", _) => line = line.replace(name, &value),
                ("?", name) => query += &format!("&{name}={value}"),
                (".", _) => {}
                _ => headers.push(format!("{}: {value}", name.replace('*', "note"))),
            }
        }
        (line + &query.replacen('&', "?", 1), headers)
    }

    /// The request in HTTP/1.1. The node closes the connection after its response.
    pub fn to_bytes(&self, token: Option<&str>) -> Vec<u8> {
        let (line, mut headers) = self.head();
        headers.extend(token.map(|token| format!("Authorization: Bearer {token}")));
        match self.has("Content-Encoding") {
            true => Request::raw(&line, &headers, &gzip(self.body.as_bytes())),
            false => Request::raw(&line, &headers, self.body.as_bytes()),
        }
    }

    /// The bytes of a request outside the mix. `line` is like `GET /v1/keys`.
    pub fn raw(line: &str, headers: &[String], body: &[u8]) -> Vec<u8> {
        let mut head = format!("{line} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n");
        head.extend(headers.iter().flat_map(|header| [header, "\r\n"]));
        head += &format!("Content-Length: {}\r\n\r\n", body.len());
        [head.as_bytes(), body].concat()
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (line, headers) = self.head();
        write!(f, "{line} [{}] {}", headers.join(", "), self.body.replace('\n', "\\n"))
    }
}

/// One stored block of less than 64 KiB (RFC 1951, 1952).
fn gzip(data: &[u8]) -> Vec<u8> {
    let shift = |crc: u32, _| (crc >> 1) ^ (0xedb8_8320 * (crc & 1));
    let crc = !data.iter().fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift));
    let length = data.len() as u16;
    let head: &[u8] = &[0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff, 1];
    let total = u32::from(length).to_le_bytes();
    [head, &length.to_le_bytes(), &(!length).to_le_bytes(), data, &crc.to_le_bytes(), &total]
        .concat()
}
