//! Draws requests, retries and next pages.

use std::collections::BTreeMap;

use scribe_proof::LeafIndex;
use scribe_proof::field::show_time;
use serde_json::{Value, json};

use super::request::Argument::{self, Key, Number, Tag, Text, Time, Word};
use super::request::{Change, Content, Repeat, Request, Step, Write};
use super::response::{Response, indexes, items};
use crate::event::Condition;

/// All keys of the mix begin with it. No other client may write them.
pub const PREFIX: &str = "mix/";
/// Searches need an index of this field, for [`PREFIX`].
pub const FIELD: &str = "group";
/// Described queries need this list under the key `scribe/descriptions`, written by an operator.
pub const DESCRIPTIONS: &str = r#"[{"keys":"mix/","time":"n","who":["group"]}]"#;
/// Plain writes take only the first two, so that they often repeat the newest version.
const KEYS: [&str; 6] = ["a", "b", "d/1", "d/2", "e/1", "s"];
/// After so many requests, the mix moves to new keys. So keys without a version come again, and histories stay short.
const DIRECTORY_REQUESTS: u64 = 300;
const FOLLOW_UPS_MAX: u64 = 4;
/// The `Range` of a GET: all but the first byte.
const RANGE: &str = "bytes=1-";

/// Returns a random number below its argument, which is at least 1.
pub type Dice<'a> = &'a mut dyn FnMut(u64) -> u64;

/// What the clients remember, to ask about things that exist.
#[derive(Debug, Default)]
pub(super) struct Memory {
    requests: u64,
    serial: u64,
    /// The largest tree size that a client was told.
    pub(super) size: u64,
    /// The time of a recent entry.
    time_ms: u64,
    /// A recent version of each key.
    versions: BTreeMap<String, u64>,
    erasures: Vec<u64>,
}

struct Drawing<'a> {
    memory: &'a mut Memory,
    dice: Dice<'a>,
    now_ms: u64,
    request: Request,
}

pub(super) fn key(memory: &mut Memory, dice: Dice<'_>) -> String {
    Drawing { memory, dice, now_ms: 0, request: Request::default() }.key()
}

pub(super) fn request(memory: &mut Memory, dice: Dice<'_>, now_ms: u64) -> Request {
    memory.requests += 1;
    let mut drawing = Drawing { memory, dice, now_ms, request: Request::default() };
    match drawing.below(100) {
        0..16 => drawing.plain_write(),
        16..26 => drawing.guarded_write(),
        26..32 => drawing.transaction(),
        32..36 => drawing.upload(),
        36..41 => drawing.stream(),
        41..51 => drawing.get(),
        51..55 => drawing.query(),
        55..61 => drawing.history(),
        61..68 => drawing.list(),
        68..72 => drawing.get_many(),
        72..78 => drawing.entries(),
        78..82 => drawing.watch(),
        82..86 => drawing.find(),
        86..89 => drawing.receipts(),
        89..95 => drawing.proof(),
        _ => drawing.other(),
    }
    drawing.request
}

/// Learns from a response, and draws the retry of a write or the next page of a read.
pub(super) fn follow_up(
    memory: &mut Memory,
    dice: Dice<'_>,
    request: &Request,
    response: &Response,
) -> Option<Request> {
    let json = &response.json;
    memory.size = memory.size.max(response.tree_size().unwrap_or(0));
    memory.time_ms = json["timestamp_ms"].as_u64().unwrap_or(memory.time_ms);
    let index = json["index"].as_u64().or(json["current_index"].as_u64());
    if let Some(index) = index.or(response.number("scribe-index")) {
        memory.versions.insert(request.key().to_owned(), index);
    }
    memory.erasures.extend(indexes(&json["erasures"]).last());
    if request.depth == FOLLOW_UPS_MAX {
        return None;
    }
    let mut next = Request { depth: request.depth + 1, ..request.clone() };
    if request.is_write() {
        for write in &mut next.writes {
            if matches!(write.repeat, Repeat::Appends | Repeat::IfChanged) {
                memory.serial += 1;
                write.id = memory.serial;
            }
        }
        next.set(".again", Number(next.depth));
        return (dice(100) < if response.has_failed() { 60 } else { 20 }).then_some(next);
    }
    let cursor = json["next"].as_str().or(response.header("scribe-next"))?;
    next.set("?cursor", Text(cursor.to_owned()));
    let earlier = &mut next.earlier;
    earlier.tree_size = earlier.tree_size.or(response.tree_size());
    earlier
        .indexes
        .extend(["keys", "versions", "entries"].iter().flat_map(|name| indexes(&json[name])));
    earlier.directories += items(&json["prefixes"]).len();
    earlier.text += response.text();
    (dice(100) < 70 || request.has("?proves")).then_some(next)
}

/// A step as an operation of a transaction has it, or a line of an upload.
fn step_json(step: &Step) -> Value {
    let mut json = json!({ "key": step.key });
    if let Change::Put(content) = &step.change {
        json["value"] = json!(content.value);
        if !content.content_type.is_empty() {
            json["content_type"] = json!(content.content_type);
        }
        if !content.note.is_empty() {
            json["metadata"] = json!({ "note": content.note });
        }
    }
    match step.condition {
        Condition::None => {}
        Condition::Absent => json["if_absent"] = json!(true),
        Condition::Index(index) => json["if_index"] = json!(index.get()),
    }
    json
}

// Parts of requests.
impl Drawing<'_> {
    fn below(&mut self, bound: u64) -> u64 {
        (self.dice)(bound.max(1))
    }

    fn percent(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    fn pick<T: Copy>(&mut self, of: &[T]) -> T {
        of[self.below(of.len() as u64) as usize]
    }

    /// Sets an argument in `percent` of 100 cases, and says whether it did.
    fn maybe(
        &mut self,
        percent: u64,
        name: &'static str,
        draw: impl FnOnce(&mut Self) -> Argument,
    ) -> bool {
        let is_set = self.percent(percent);
        if is_set {
            self.always(name, draw);
        }
        is_set
    }

    fn always(&mut self, name: &'static str, draw: impl FnOnce(&mut Self) -> Argument) {
        let argument = draw(self);
        self.request.set(name, argument);
    }

    fn word(&mut self, percent: u64, name: &'static str, words: &[&'static str]) -> bool {
        self.maybe(percent, name, |this| Word(this.pick(words)))
    }

    fn serial(&mut self) -> u64 {
        self.memory.serial += 1;
        self.memory.serial
    }

    fn directory(&self) -> String {
        format!("{PREFIX}{}/", self.memory.requests / DIRECTORY_REQUESTS)
    }

    fn key(&mut self) -> String {
        self.directory() + self.pick(&KEYS)
    }

    fn prefix(&mut self) -> Argument {
        Key(self.directory() + self.pick(&["", "", "d/"]))
    }

    fn group(&mut self) -> u64 {
        self.memory.requests / DIRECTORY_REQUESTS * 10 + self.below(10)
    }

    /// A recent tree size, and now and then one that the ledger may not have reached.
    fn size(&mut self) -> u64 {
        (self.memory.size + 2).saturating_sub(self.below(30)).max(1)
    }

    /// Mostly a time whose writes may still be on their way.
    fn time(&mut self) -> Argument {
        Time(match self.below(4) {
            0 if self.memory.time_ms > 0 => self.memory.time_ms - self.below(2),
            1 => self.now_ms.saturating_sub(self.below(3_000)),
            _ => (self.now_ms + 50).saturating_sub(self.below(300)),
        })
    }

    fn point(&mut self) -> Argument {
        if self.percent(65) { self.time() } else { Number(self.size()) }
    }

    fn version(&mut self, key: &str) -> u64 {
        let known = self.memory.versions.get(key).copied();
        known.filter(|_| self.percent(90)).unwrap_or_else(|| self.size())
    }

    fn condition(&mut self, key: &str) -> Condition {
        match self.percent(35) {
            true => Condition::Absent,
            false => Condition::Index(LeafIndex::new(self.version(key))),
        }
    }

    /// A value that no other request has.
    fn new_value(&mut self) -> String {
        format!("{{\"{FIELD}\":{},\"n\":{}}}", self.group(), self.serial())
    }

    fn put(&mut self, value: String) -> Change {
        let content_type = if self.percent(10) { "text/plain" } else { "" }.to_owned();
        let note = if self.percent(10) { "checked" } else { "" }.to_owned();
        Change::Put(Content { value, content_type, note })
    }

    fn change(&mut self, delete_percent: u64) -> Change {
        let value = self.new_value();
        if self.percent(delete_percent) { Change::Delete } else { self.put(value) }
    }

    fn idempotency_key(&mut self) -> String {
        format!("{}-{}", self.pick(&["job", "import"]), self.serial())
    }

    fn repeat(&mut self, keyed_percent: u64, without_key: Repeat) -> Repeat {
        let is_keyed =
            self.maybe(keyed_percent, "Idempotency-Key", |this| Text(this.idempotency_key()));
        if is_keyed { Repeat::Never } else { without_key }
    }

    fn add_write(&mut self, steps: Vec<Step>, repeat: Repeat) {
        let id = self.serial();
        self.request.writes.push(Write { id, steps, repeat });
    }

    fn encoding(&mut self) {
        self.word(20, "?key_encoding", &["base64url"]);
    }

    fn path_key(&mut self, key: &str) {
        self.request.set("{key}", Key(key.to_owned()));
        self.encoding();
    }

    fn prove(&mut self) {
        self.maybe(6, "Scribe-Prove", |this| Number(this.size()));
    }

    fn limit(&mut self, percent: u64) {
        self.maybe(percent, "?limit", |this| Number(1 + this.below(4)));
    }

    fn writing(&mut self, route: &'static str) {
        self.request.route = route;
        self.word(12, "?wait", &["published", "archived"]);
    }

    fn reading(&mut self, route: &'static str) {
        self.request.route = route;
        self.word(25, "?consistency", &["stale"]);
        self.maybe(20, "Scribe-Min-Index", |this| Number(this.memory.size.saturating_sub(1)));
    }
}

// Writes.
impl Drawing<'_> {
    fn single(&mut self, step: Step, repeat: Repeat) {
        if let Change::Put(content) = &step.change {
            self.writing("PUT /v1/keys/{key}");
            self.request.body.clone_from(&content.value);
            for (name, text) in
                [("Content-Type", &content.content_type), ("Scribe-Meta-*", &content.note)]
            {
                if !text.is_empty() {
                    self.request.set(name, Text(text.clone()));
                }
            }
        } else {
            self.writing("DELETE /v1/keys/{key}");
        }
        match step.condition {
            Condition::None => {}
            Condition::Absent => self.request.set("If-None-Match", Word("*")),
            Condition::Index(index) => self.request.set("If-Match", Tag(index.get())),
        }
        self.path_key(&step.key);
        self.prove();
        self.add_write(vec![step], repeat);
    }

    fn plain_write(&mut self) {
        let key = self.directory() + self.pick(&KEYS[..2]);
        let value = self.pick(&["on", "off"]).to_owned();
        let change = if self.percent(25) { Change::Delete } else { self.put(value) };
        self.request.set(".plain", Number(1));
        self.single(Step { key, change, condition: Condition::None }, Repeat::IfChanged);
    }

    /// A PUT or DELETE with a condition, an idempotency key, or both.
    fn guarded_write(&mut self) {
        let (key, change, repeat) = (self.key(), self.change(30), self.repeat(60, Repeat::Appends));
        let is_free = repeat == Repeat::Never && self.percent(50);
        let condition = if is_free { Condition::None } else { self.condition(&key) };
        self.single(Step { key, change, condition }, repeat);
    }

    fn transaction(&mut self) {
        self.writing("POST /v1/transactions");
        self.prove();
        let first = self.below(KEYS.len() as u64) as usize;
        let (mut steps, mut operations) = (Vec::new(), Vec::new());
        for at in 0..2 + self.below(2) as usize {
            let key = self.directory() + KEYS[(first + at) % KEYS.len()];
            let change = match at {
                // The new value tells the transaction from all others.
                0 => self.change(0),
                _ if self.percent(15) => Change::Check,
                _ => self.change(30),
            };
            let name = match change {
                Change::Put(_) => "put",
                Change::Delete => "delete",
                Change::Check => "check",
            };
            let mut step = Step { key, change, condition: Condition::None };
            if step.change == Change::Check || self.percent(15) {
                step.condition = match step.change {
                    // A delete takes no `if_absent`.
                    Change::Delete => Condition::Index(LeafIndex::new(self.version(&step.key))),
                    _ => self.condition(&step.key),
                };
                self.request.set(".condition", Number(1));
            }
            operations.push(json!({ name: step_json(&step) }));
            steps.push(step);
        }
        self.request.body = json!({ "operations": operations }).to_string();
        let repeat = self.repeat(50, Repeat::Appends);
        self.add_write(steps, repeat);
    }

    fn upload(&mut self) {
        self.writing("POST /v1/entries");
        self.word(30, "?results", &["early"]);
        let is_keyed = self.maybe(50, ".idempotency_key", |_| Number(1));
        for _ in 0..=self.below(4) {
            let step =
                Step { key: self.key(), change: self.change(20), condition: Condition::None };
            let mut line = step_json(&step);
            if step.change == Change::Delete {
                line["delete"] = json!(true);
            }
            if is_keyed {
                line["idempotency_key"] = json!(self.idempotency_key());
            }
            self.request.body += &format!("{line}\n");
            self.add_write(vec![step], if is_keyed { Repeat::Never } else { Repeat::Appends });
        }
    }

    fn stream(&mut self) {
        self.writing("POST /v1/streams/{key}");
        let key = self.directory() + self.pick(&KEYS[4..]);
        self.path_key(&key);
        self.word(20, "?whole", &["true"]);
        self.word(30, "Content-Encoding", &["gzip"]);
        let mut events: Vec<String> = (0..=self.below(3)).map(|_| self.new_value()).collect();
        if self.percent(30) {
            // Equal events are each a version.
            events.extend(events.last().cloned());
        }
        let is_lines = self.word(40, "Content-Type", &["application/x-ndjson"]) || self.percent(50);
        self.request.body =
            if is_lines { events.join("\n") } else { format!("[{}]", events.join(",")) };
        let steps = events.into_iter().map(|value| {
            let content =
                Content { value, content_type: "application/json".to_owned(), note: String::new() };
            Step { key: key.clone(), change: Change::Put(content), condition: Condition::None }
        });
        let is_known_by_body = self.word(60, "?keep_repeats", &["false"]);
        let repeat =
            self.repeat(50, if is_known_by_body { Repeat::AfterErasure } else { Repeat::Appends });
        self.add_write(steps.collect(), repeat);
    }
}

// Reads.
impl Drawing<'_> {
    /// One version of a key. Returns the key.
    fn one_version(&mut self, route: &'static str) -> String {
        self.reading(route);
        let key = self.key();
        self.path_key(&key);
        if !self.maybe(45, "?at", Self::point) {
            self.maybe(25, "?index", |this| Number(this.version(&key)));
        }
        key
    }

    fn get(&mut self) {
        let key = self.one_version("GET /v1/keys/{key}");
        self.prove();
        self.maybe(10, "If-Match", |this| Tag(this.version(&key)));
        self.maybe(15, "If-None-Match", |this| Tag(this.version(&key)));
        if self.maybe(15, "Range", |_| Text(RANGE.to_owned())) {
            self.maybe(50, "If-Range", |this| Tag(this.version(&key)));
        }
    }

    fn history(&mut self) {
        self.reading("GET /v1/keys/{key}/history");
        let key = self.key();
        self.path_key(&key);
        self.maybe(40, "?at", Self::point);
        self.limit(75);
    }

    fn list(&mut self) {
        self.reading("GET /v1/keys");
        self.encoding();
        self.maybe(80, "?prefix", Self::prefix);
        self.maybe(25, "?start", |this| Key(this.key()));
        self.maybe(25, "?end", |this| Key(this.key()));
        self.maybe(30, "?delimiter", |_| Key("/".to_owned()));
        self.word(30, "?details", &["true"]);
        self.maybe(40, "?at", Self::point);
        self.limit(50);
    }

    fn get_many(&mut self) {
        self.reading("POST /v1/keys:get");
        let keys = [self.key(), self.key(), self.key()];
        let mut body = json!({ "keys": keys });
        self.maybe(40, ".at", Self::point);
        match self.request.get(".at") {
            Some(Time(ms)) => body["at"] = json!(show_time(*ms)),
            Some(Number(size)) => body["at"] = json!(size),
            _ => {}
        }
        self.request.wanted = keys.into_iter().map(|key| (key, None)).collect();
        self.request.body = body.to_string();
    }

    fn entries(&mut self) {
        if self.percent(40) {
            self.reading("GET /v1/entries/{index}");
            self.always("{index}", |this| Number(this.size()));
        } else {
            self.reading("GET /v1/entries");
            let is_recent = self.maybe(50, "?from", |this| Number(this.size()));
            if !is_recent {
                self.maybe(80, "?from_time", Self::time);
            }
            self.limit(if is_recent { 70 } else { 100 });
        }
        self.word(30, "?raw", &["true"]);
    }

    fn watch(&mut self) {
        self.request.route = "GET /v1/watch";
        self.encoding();
        self.maybe(40, "?from", |this| Number(this.size()));
        self.maybe(20, "Last-Event-ID", |this| Number(this.size()));
        if !self.maybe(50, "?prefix", Self::prefix) {
            self.maybe(60, "?key", |this| Key(this.key()));
        }
    }

    fn search(&mut self) {
        self.request.set("?prefix", Text(PREFIX.to_owned()));
        self.request.set("?field", Text(FIELD.to_owned()));
        self.always("?value", |this| Number(this.group()));
        self.period();
    }

    fn period(&mut self) {
        self.maybe(30, "?from", |this| Time(this.now_ms.saturating_sub(2_000 + this.below(5_000))));
        self.maybe(30, "?until", |this| Time(this.now_ms.saturating_sub(this.below(2_000))));
    }

    fn find(&mut self) {
        self.reading("GET /v1/find");
        self.search();
        self.word(60, "?all", &["true"]);
        self.maybe(20, "?buckets", |_| Number(3));
        self.limit(50);
    }

    fn query(&mut self) {
        if self.percent(35) {
            self.reading("GET /v1/evidence");
            self.request.arguments.retain(|(name, _)| *name != "?consistency");
            self.request.set("?proves", Word("query"));
        } else {
            self.reading("GET /v1/query");
            self.word(25, "?count_by", &["@kind"]);
            self.word(25, "?chart", &["true"]);
        }
        let (name, mut terms) =
            (self.directory() + self.pick(&["", "", "d/", "s", "a"]), Vec::new());
        if !self.maybe(85, "?prefix", |_| Text(name.clone())) {
            terms.push(format!("@key:{name}{}", if name.ends_with('/') { "*" } else { "" }));
        }
        self.request.set(".name", Text(name));
        let is_described = self.word(30, "?described", &["true"]);
        if self.maybe(60, ".group", |this| Number(this.group())) {
            let field = if is_described { "@who" } else { FIELD };
            terms.extend(self.request.number(".group").map(|group| format!("{field}:{group}")));
        }
        if !terms.is_empty() {
            self.request.set("?filter", Text(terms.join("+")));
        }
        self.period();
        if !is_described {
            self.word(25, "?time", &["n"]);
        }
        self.maybe(30, "?since", |this| Number(this.size().saturating_sub(100)));
        self.maybe(20, "?appended_since", Self::time);
        self.maybe(30, "?at", Self::point);
        self.word(40, "?oldest_first", &["true"]);
        self.word(25, "?undecided", &["true"]);
        self.limit(50);
    }

    fn receipts(&mut self) {
        if self.percent(60) {
            self.one_version("GET /v1/keys/{key}/receipt");
            return;
        }
        self.reading("POST /v1/receipts");
        let mut entries = Vec::new();
        for key in [self.key(), self.key()] {
            let index = self.percent(40).then(|| self.version(&key));
            entries.push(
                index.map_or(json!({ "key": key }), |index| json!({ "key": key, "index": index })),
            );
            self.request.wanted.push((key, index));
        }
        self.request.body = json!({ "entries": entries }).to_string();
    }

    /// An answer or an evidence file.
    fn proof(&mut self) {
        let is_answer = self.percent(60);
        self.reading(if is_answer { "GET /v1/answer" } else { "GET /v1/evidence" });
        let claim = self.pick(&["latest", "history", "list", "find"][usize::from(!is_answer)..]);
        self.request.set("?proves", Word(claim));
        match claim {
            "find" => self.search(),
            "list" if is_answer && self.percent(50) => {
                self.always("?start", |this| Key(this.directory() + this.pick(&KEYS[..3])));
                self.always("?end", |this| Key(this.directory() + this.pick(&KEYS[3..])));
            }
            "list" => self.always("?prefix", Self::prefix),
            _ => self.always("?key", |this| Key(this.key())),
        }
        if claim != "find" {
            self.encoding();
        }
        match (is_answer, claim) {
            (true, "history") => {
                self.maybe(50, "?since", |this| Number(this.size().saturating_sub(50)))
            }
            (true, _) => false,
            (false, "find") => self.word(50, "?all", &["true"]),
            (false, _) => self.word(30, "?values", &["true"]),
        };
        if is_answer || claim != "find" {
            self.maybe(35, "?at", Self::point);
        }
        if !is_answer {
            self.maybe(30, "?known", |this| Number(this.memory.size));
        }
    }

    /// Indexes, bundles of leaves, and erasure entries.
    fn other(&mut self) {
        match self.below(6) {
            0 => self.reading("GET /v1/indexes"),
            1 => {
                self.request.route = "GET /tile/entries/{place}";
                self.word(25, "?consistency", &["stale"]);
                self.always("{place}", |this| {
                    let bundle = (this.size() / 256).min(999);
                    Text(format!("{bundle:03}.p/{}", 1 + this.below(20)))
                });
            }
            2 | 3 => {
                self.reading("GET /v1/erasures");
                self.maybe(30, "?from", |this| Number(this.below(this.memory.size)));
                self.word(30, "?action", &["erase"]);
                self.limit(40);
            }
            _ => {
                let route =
                    self.pick(&["GET /v1/erasures/{index}", "GET /v1/erasures/{index}/receipt"]);
                self.reading(route);
                let known = self.memory.erasures.last().copied();
                self.always("{index}", |this| Number(known.unwrap_or_else(|| this.size())));
            }
        }
    }
}
