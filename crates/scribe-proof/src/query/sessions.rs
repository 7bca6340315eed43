//! The sessions that a described query follows, such as those of AWS roles.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::{Deref, Range};

use crate::description::error::{each_element, json_string, pair, require, string};
use crate::index::parse_decimal;

/// The maximum number of sessions that a query follows.
pub const SESSIONS_MAX: usize = 10_000;
/// The maximum length of a session's name, in bytes.
pub const SESSION_LENGTH_MAX: usize = 128;
/// How long before the time range a session may have been opened. No AWS session lasts longer.
pub const SESSION_LEAD_MS: u64 = 36 * 3_600_000;

/// A further name that an event gave its actor.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Session {
    /// The name, such as an access key ID.
    pub name: String,
    /// The leaf index of the event that opened it.
    pub index: u64,
}

impl Session {
    /// A session from its parts.
    pub fn new(name: String, index: u64) -> Session {
        Session { name, index }
    }
}

/// Distinct sessions, each after the one in which it was opened. A clone shares them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Sessions {
    all: Arc<[Session]>,
    positions: Arc<BTreeMap<Vec<u8>, usize>>,
}

impl Deref for Sessions {
    type Target = [Session];

    fn deref(&self) -> &[Session] {
        &self.all
    }
}

impl Sessions {
    /// `None` if there are too many, or a name is empty, too long or repeated.
    pub fn new(all: Vec<Session>) -> Option<Sessions> {
        let is_allowed = |it: &Session| (1..=SESSION_LENGTH_MAX).contains(&it.name.len());
        (all.len() <= SESSIONS_MAX && all.iter().all(is_allowed)).then_some(())?;
        let positions =
            BTreeMap::from_iter(all.iter().map(|it| it.name.as_bytes().into()).zip(0..));
        (positions.len() == all.len())
            .then(|| Sessions { all: all.into(), positions: positions.into() })
    }

    pub(crate) fn parse(json: &str) -> Option<Sessions> {
        const RULE: &str = "sessions are pairs of a name and an index";
        let mut all = Vec::new();
        let read = each_element(json, RULE, |element| {
            let [name, index] = pair(element, RULE)?;
            let session =
                string(name).zip(parse_decimal(index)).filter(|_| all.len() < SESSIONS_MAX);
            require(session.is_some(), RULE)?;
            all.extend(session.map(|(name, index)| Session::new(name.into(), index)));
            Ok(())
        });
        read.ok().and_then(|()| Sessions::new(all))
    }

    /// The list as a signed result has it.
    pub fn to_json(&self) -> String {
        let each = self.iter().map(|it| format!("[{},{}]", json_string(&it.name), it.index));
        format!("[{}]", Vec::from_iter(each).join(","))
    }

    pub(crate) fn position_of(&self, name: &[u8]) -> Option<usize> {
        self.positions.get(name).copied()
    }

    /// The number of those that were opened among these leaves.
    pub fn count_in(&self, leaves: &Range<u64>) -> u64 {
        self.iter().filter(|it| leaves.contains(&it.index)).count() as u64
    }
}

/// An event that opens sessions under an asked name, or in a session that the query follows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Opener {
    /// The names of those that it opens.
    pub opened: Vec<String>,
    /// Whether its actor has an asked name.
    pub is_named: bool,
    /// The positions of the followed sessions in which it happened.
    pub within: Vec<usize>,
}
