//! The mix: each form of HTTP request that reads or writes entries, drawn at random and compared with the final ledger.
//!
//! A harness only moves bytes. It calls [`Mix::draw`] and [`Mix::send`], writes [`Request::to_bytes`] to a new
//! connection, reads until that closes, and calls [`Mix::receive`]. In the end it calls [`Mix::check`].
//!
//! Each response shows that the ledger had reached some tree size. The largest such size of all responses before a
//! request is its *floor*: a write must take effect at or after its floor, and a linearizable read must see it.

mod draw;
mod forms;
mod ledger;
mod proofs;
mod queries;
mod reads;
mod request;
mod response;
#[cfg(test)]
mod tests;
mod view;
mod writes;

use std::collections::BTreeMap;

use scribe_proof::VerifierKey;
use scribe_proof::description::LIST_KEY;

pub use self::draw::{DESCRIPTIONS, Dice, FIELD, PREFIX};
pub use self::forms::{forms, gaps, table};
pub use self::ledger::{Ledger, Row};
pub use self::request::Request;
pub use self::response::Response;

/// Whether only the mix writes this key: one of its own, or the list of descriptions that it needs.
pub fn owns(key: &[u8]) -> bool {
    key.starts_with(PREFIX.as_bytes()) || key == LIST_KEY.as_bytes()
}

/// The error says what is wrong.
type CheckResult<T = ()> = Result<T, String>;

/// Returns the message as an error unless the condition is true.
macro_rules! require {
    ($condition:expr, $($message:tt)+) => {
        match $condition {
            true => {}
            false => return Err(format!($($message)+)),
        }
    };
}
use require;

/// A request on its way.
#[derive(Debug)]
pub struct Sent {
    request: Request,
    node: String,
    /// Responses that the mix had received before.
    after: usize,
    /// The tree size that was acknowledged to other clients before.
    floor: u64,
}

/// The clients of one ledger, and all that they were told.
#[derive(Debug, Default)]
pub struct Mix {
    memory: draw::Memory,
    /// What is not checked yet, in the order of the responses.
    received: Vec<(Sent, Response)>,
    /// The floor after each checked response.
    floors: Vec<u64>,
    writes: writes::Writes,
    counts: BTreeMap<String, u64>,
}

impl Mix {
    /// A new request. `now_ms` is about the ledger's time.
    pub fn draw(&mut self, dice: Dice<'_>, now_ms: u64) -> Request {
        draw::request(&mut self.memory, dice, now_ms)
    }

    /// A key that the mix uses at present.
    pub fn key(&mut self, dice: Dice<'_>) -> String {
        draw::key(&mut self.memory, dice)
    }

    /// Call this before the request leaves. Entries below `floor` were acknowledged to clients outside the mix.
    pub fn send(&mut self, request: Request, node: &str, floor: u64) -> Sent {
        self.memory.size = self.memory.size.max(floor);
        let after = self.floors.len() + self.received.len();
        Sent { request, node: node.to_owned(), after, floor }
    }

    /// Call this for each request, also with an empty response. Returns a retry or the request for the next page, which
    /// any node may get.
    pub fn receive(&mut self, sent: Sent, response: Response, dice: Dice<'_>) -> Option<Request> {
        let next = draw::follow_up(&mut self.memory, dice, &sent.request, &response);
        self.received.push((sent, response));
        next
    }

    /// Tells the checker that a node has evicted these leaves, at some moment after it had this tree size.
    pub fn note_eviction(&mut self, leaves: std::ops::Range<u64>, size: u64) {
        self.writes.evictions.push((leaves, size));
    }

    /// Checks the responses since the last call. No request may be on its way, and `ledger` must have all entries.
    ///
    /// # Errors
    /// False responses, or an entry that no request explains.
    pub fn check(&mut self, ledger: &Ledger, key: &VerifierKey) -> Result<(), String> {
        // The first of each kind: one fault must not hide another.
        let mut found: BTreeMap<String, String> = BTreeMap::new();
        for (sent, response) in std::mem::take(&mut self.received) {
            let floor = self.floors[..sent.after].last().map_or(0, |own| *own).max(sent.floor);
            let request = &sent.request;
            let view = view::View { ledger, key, request, response: &response, floor };
            let shown = match request.is_write() {
                false => view.check_read(),
                true => self.writes.check(&view),
            };
            let shown = shown.unwrap_or_else(|wrong| {
                let kind = wrong.chars().take_while(|c| !c.is_ascii_digit()).collect();
                let node = &sent.node;
                let asked = format!("request to {node}, after tree size {floor}: {request}");
                found
                    .entry(kind)
                    .or_insert(format!("mix: {wrong}\n  {asked}\n  response: {response}"));
                None
            });
            self.floors.push(self.floors.last().copied().max(shown).unwrap_or(0));
            for form in request.forms() {
                *self.counts.entry(format!("sent {form}")).or_default() += 1;
                *self.counts.entry(format!("judged {form}")).or_default() +=
                    u64::from(shown.is_some());
            }
        }
        require!(found.is_empty(), "{}", Vec::from_iter(found.into_values()).join("\n"));
        self.writes.explain(ledger).map_err(|wrong| format!("mix: {wrong}"))
    }

    /// `sent FORM` counts requests. `judged FORM` counts those whose response stated something about the ledger.
    pub fn counts(&self) -> &BTreeMap<String, u64> {
        &self.counts
    }
}
