//! Erasures and their rules.

use scribe_proof::erasure::{Action, Erasure, Keys};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::bytes::{from_members, to_members};
use super::capped;
use super::{ArchiveOutcome, ErasureAction, ErasureGround, ErasureState, RequestAction};

/// Leaf indexes in one `POST /v1/erasures`.
pub const ERASURE_INDEXES_MAX: usize = 1_024;
/// Leaf indexes in one `POST /v1/erasures/runs`. So many fit into a JSON body, however large they are.
pub const ERASURE_LIST_MAX: usize = ERASURE_INDEXES_MAX * 1_024;
/// Name of a watch event that carries a put without its value: an [`EntryView`](super::EntryView) with `erased_by`.
pub const EVENT_ERASED: &str = "erased";
/// Name of a watch event that carries an [`ErasureView`].
pub const EVENT_ERASURE: &str = "erasure";

/// Declares a type with the fields that name a range of keys. `flatten` would let unknown fields pass.
macro_rules! with_keys {
    ($(#[$meta:meta])* pub struct $name:ident { $($rest:tt)* }) => {
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
        $(#[$meta])*
        #[non_exhaustive]
        pub struct $name {
            $($rest)*
            /// Exactly this key.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub key: Option<String>,
            /// The key, if it is not UTF-8.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub key_base64: Option<String>,
            /// All keys that begin with this.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub prefix: Option<String>,
            /// The prefix, if it is not UTF-8.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub prefix_base64: Option<String>,
            /// All keys from this one on.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub start: Option<String>,
            /// The start, if it is not UTF-8.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub start_base64: Option<String>,
            /// With `start`: only keys before this one.
            #[serde(default, deserialize_with = "some_text", skip_serializing_if = "Option::is_none")]
            pub end: Option<String>,
            /// The end, if it is not UTF-8.
            #[serde(default, deserialize_with = "some_text", skip_serializing_if = "Option::is_none")]
            pub end_base64: Option<String>,
        }

        impl $name {
            /// The keys that it names, if any.
            ///
            /// # Errors
            /// The rule that its fields break.
            pub fn keys(&self) -> Result<Option<Keys>, String> {
                let key = optional("key", &self.key, &self.key_base64)?;
                let prefix = optional("prefix", &self.prefix, &self.prefix_base64)?;
                let start = optional("start", &self.start, &self.start_base64)?;
                range(key, prefix, start, optional("end", &self.end, &self.end_base64)?)
            }

            /// Writes the shortest form.
            fn name_keys(&mut self, keys: &Keys) {
                if let Some(key) = keys.as_one() {
                    (self.key, self.key_base64) = to_members(key);
                } else if let Some(prefix) = keys.as_prefix() {
                    (self.prefix, self.prefix_base64) = to_members(prefix);
                } else {
                    (self.start, self.start_base64) = to_members(&keys.start);
                    (self.end, self.end_base64) = keys.end.as_deref().map(to_members).unwrap_or_default();
                }
            }
        }
    };
}

type Part = Option<Vec<u8>>;

fn optional(
    name: &'static str,
    text: &Option<String>,
    base64: &Option<String>,
) -> Result<Part, String> {
    match (text.as_deref(), base64.as_deref()) {
        (None, None) => Ok(None),
        (text, base64) => {
            from_members(name, text, base64).map(Some).map_err(|error| error.to_string())
        }
    }
}

fn range(key: Part, prefix: Part, start: Part, end: Part) -> Result<Option<Keys>, String> {
    match (key, prefix, start, end) {
        (None, None, None, None) => Ok(None),
        (Some(key), None, None, None) if key.is_empty() => Err("`key` is empty".to_owned()),
        (Some(key), None, None, None) => Ok(Some(Keys::one(&key))),
        (None, Some(prefix), None, None) => Ok(Some(Keys::prefix(&prefix))),
        (None, None, Some(start), end) => Ok(Some(Keys::between(&start, end.as_deref()))),
        _ => Err("keys are named by one of `key`, `prefix` and `start`; `end` goes with `start`"
            .to_owned()),
    }
}

with_keys! {
    /// Body of `POST /v1/erasures`. The node refuses a field that the action does not use.
    #[serde(deny_unknown_fields)]
    pub struct ErasureRequest {
        /// `erase`, `hold`, `retain`, `guard`, `allow`, `end`, `confirm` or `run`.
        #[schema(value_type = String)]
        pub action: RequestAction,
        /// `erase`: only the version at this leaf index.
        #[serde(default, deserialize_with = "some_number", skip_serializing_if = "Option::is_none")]
        pub index: Option<u64>,
        /// `erase`: only the versions at these leaf indexes, 1 to 1,024.
        #[serde(default, deserialize_with = "some_indexes", skip_serializing_if = "Option::is_none")]
        pub indexes: Option<Vec<u64>>,
        /// `erase` with `indexes`: also these versions, and all older versions of their keys. Both lists together are
        /// limited to 1,024 indexes.
        #[serde(default, deserialize_with = "some_indexes", skip_serializing_if = "Option::is_none")]
        pub through: Option<Vec<u64>>,
        /// `erase`: `request` (the default), `mistake`, `lost` or `again`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(value_type = Option<String>)]
        pub ground: Option<ErasureGround>,
        /// A ticket or a case number, which stays for ever: at most 64 of `A-Z a-z 0-9 - _ .`
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub reference: Option<String>,
        /// `erase`: only versions among so many entries. Pass the `below` of a dry run.
        #[serde(default, deserialize_with = "some_number", skip_serializing_if = "Option::is_none")]
        pub below: Option<u64>,
        /// `erase`, `confirm`: delete each key whose newest version is erased. `true` unless given.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub tombstones: Option<bool>,
        /// `hold`: hold only younger entries. `retain`: erase at this age. `guard`: the delay.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub age_ms: Option<u64>,
        /// `guard`: another author must confirm each request.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub second_author: Option<bool>,
        /// `allow`: the id of the principal that may erase and delete the keys.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub principal: Option<u64>,
        /// `end`: the request, hold, rule or permission that ends. `confirm`: the request.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub basis: Option<u64>,
        /// `erase`: erase what no hold covers, and name what stays. Without it, a hold refuses the whole request.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub except_held: bool,
        /// `erase` with `index` or `indexes`: erase all versions of their keys.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub all_versions: bool,
        /// Count what the request covers, and write nothing.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub dry_run: bool,
    }
}

with_keys! {
    /// A part of a plan: a range with `below`, or one key with `indexes`.
    #[serde(deny_unknown_fields)]
    pub struct OrderPart {
        /// All versions among so many entries go. Each key whose newest version is among them is deleted.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub below: Option<u64>,
        /// These versions go, ascending and at most 1,024. The key is not deleted.
        #[serde(default, deserialize_with = "some_indexes", skip_serializing_if = "Option::is_none")]
        pub indexes: Option<Vec<u64>>,
    }
}

with_keys! {
    /// Body of `POST /v1/erasures/runs`: versions that are about to be erased.
    #[serde(deny_unknown_fields)]
    pub struct ErasureRunsRequest {
        /// Their leaf indexes, at most 1,048,576. Each must be a put of one of the keys.
        #[serde(deserialize_with = "capped::list::<_, _, ERASURE_LIST_MAX>")]
        pub indexes: Vec<u64>,
    }
}

impl ErasureRunsRequest {
    /// Some versions of these keys.
    pub fn new(keys: &Keys, indexes: Vec<u64>) -> Self {
        let mut request = Self { indexes, ..Self::default() };
        request.name_keys(keys);
        request
    }
}

/// Response to `POST /v1/erasures/runs`: the same values in fewer indexes, without those that are erased already.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ErasureRuns {
    /// Versions whose older values are all listed or erased, for [`ErasureRequest::through`].
    pub through: Vec<u64>,
    /// The other versions. There are at least as many as in `through`.
    pub indexes: Vec<u64>,
}

/// Response to `GET /v1/erasures/orders`: the orders that a hold no longer keeps from some of their values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct OpenOrders {
    /// How many there are.
    pub count: u64,
    /// The references of the first 1,000, ascending.
    pub references: Vec<String>,
}

impl OrderPart {
    /// All versions of these keys among the first `below` entries.
    pub fn range(keys: &Keys, below: u64) -> Self {
        let mut part = Self { below: Some(below), ..Self::default() };
        part.name_keys(keys);
        part
    }

    /// Some versions of one key.
    pub fn versions(key: &[u8], indexes: Vec<u64>) -> Self {
        let mut part = Self { indexes: Some(indexes), ..Self::default() };
        part.name_keys(&Keys::one(key));
        part
    }
}

/// Refuses `null`: a caller's unset variable must not widen an erasure to all versions.
pub(super) fn some_number<'de, D: serde::Deserializer<'de>>(
    from: D,
) -> Result<Option<u64>, D::Error> {
    u64::deserialize(from).map(Some)
}

fn some_text<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    String::deserialize(from).map(Some)
}

fn some_indexes<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<Vec<u64>>, D::Error> {
    capped::list::<_, _, ERASURE_INDEXES_MAX>(from).map(Some)
}

impl ErasureRequest {
    /// Sets a hold or a retention rule on exactly this key, or on exactly this prefix that ends in `/`. Otherwise the node
    /// rejects a rule on `KEY` that omits values under `KEY/`, and the reverse.
    #[must_use]
    pub fn exact(self) -> Self {
        let is_whole_name = |keys: Keys| keys.as_one().is_some() || keys.start.ends_with(b"/");
        if self.keys().ok().flatten().is_some_and(is_whole_name) { self.with_range() } else { self }
    }

    /// Names the keys as a range from `start` to `end`, which the node accepts without its checks of names.
    #[must_use]
    pub fn with_range(mut self) -> Self {
        if let Ok(Some(keys)) = self.keys() {
            (self.key, self.key_base64) = (None, None);
            (self.prefix, self.prefix_base64) = (None, None);
            (self.start, self.start_base64) = to_members(&keys.start);
            (self.end, self.end_base64) = keys.end.as_deref().map(to_members).unwrap_or_default();
        }
        self
    }

    fn new(action: RequestAction, keys: Option<&Keys>) -> Self {
        let mut request = Self { action, ..Self::default() };
        if let Some(keys) = keys {
            request.name_keys(keys);
        }
        request
    }

    /// Erases all versions that these keys have so far.
    pub fn erase(keys: &Keys) -> Self {
        Self::new(RequestAction::Erase, Some(keys))
    }

    /// Forbids erasures of these keys; with an age, of their younger entries.
    pub fn hold(keys: &Keys, age_ms: Option<u64>) -> Self {
        Self { age_ms, ..Self::new(RequestAction::Hold, Some(keys)) }
    }

    /// Has the ledger erase each value of these keys at an age.
    pub fn retain(keys: &Keys, age_ms: u64) -> Self {
        Self { age_ms: Some(age_ms), ..Self::new(RequestAction::Retain, Some(keys)) }
    }

    /// Demands a request before each erasure. Without delay and second author, the guard ends.
    pub fn guard(delay_ms: u64, second_author: bool) -> Self {
        Self {
            age_ms: Some(delay_ms),
            second_author: Some(second_author),
            ..Self::new(RequestAction::Guard, None)
        }
    }

    /// Lets a principal erase and delete these keys.
    pub fn allow(keys: &Keys, principal: u64) -> Self {
        Self { principal: Some(principal), ..Self::new(RequestAction::Allow, Some(keys)) }
    }

    /// Ends the request, hold, rule of retention or permission at this leaf index.
    pub fn end(index: u64) -> Self {
        Self { basis: Some(index), ..Self::new(RequestAction::End, None) }
    }

    /// Confirms the request at this leaf index, and the others of its transaction.
    pub fn confirm(index: u64) -> Self {
        Self { basis: Some(index), ..Self::new(RequestAction::Confirm, None) }
    }

    /// Runs all rules of retention, also overdue ones.
    pub fn run() -> Self {
        Self::new(RequestAction::Run, None)
    }
}

/// Response to `POST /v1/erasures`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ErasureOutcome {
    /// The values that it covers, and that were not erased before.
    pub values: u64,
    /// Their keys.
    pub keys: u64,
    /// Those of the values that are the newest version of their key.
    pub current: u64,
    /// The keys that got a tombstone.
    pub deleted: u64,
    /// The values are among so many entries.
    pub below: u64,
    /// Leaf indexes of the erasure entries. With nothing left to erase: of earlier erasures of these keys.
    pub entries: Vec<u64>,
    /// Whether the entries are requests, which have no effect before they are confirmed.
    pub requested: bool,
    /// Whether this call wrote the entries.
    pub written: bool,
    /// The first few of the keys, as `scribe list` prints them. Only those whose names the caller may see.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub first_keys: Vec<String>,
    /// In a dry run: the keys that would get a tombstone.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub would_delete: u64,
    /// With `index` or `indexes`: the keys that keep other values, as in `first_keys`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub partly: Vec<String>,
    /// With `except_held`: what stays.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub held: Vec<HeldValues>,
    /// After a hold is set or ended, if the ledger has an archive: whether the archive has the change. If not, the change
    /// is in force, but a loss of all nodes would undo it. Repeat a `hold` to wait again.
    #[schema(nullable = false)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archived: Option<bool>,
    /// For the end of a hold, its request and its dry run: the references of the orders that the end leaves open, at
    /// most 1,000. Rerun each to erase the values that the hold kept.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub open_orders: Vec<String>,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// Values that an erasure leaves out because of one hold. Several holds may keep the same value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct HeldValues {
    /// Leaf index of the hold.
    pub hold: u64,
    /// How many there are.
    pub values: u64,
    /// Their keys.
    pub keys: u64,
    /// The first few of those, as in [`ErasureOutcome::first_keys`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub first_keys: Vec<String>,
}

with_keys! {
    /// An erasure entry.
    pub struct ErasureView {
        /// Leaf index.
        pub index: u64,
        /// When it was appended.
        pub timestamp_ms: u64,
        /// `p` and the id of a principal, or `n` and the id of an operator's node. Empty for the ledger itself.
        pub author: String,
        /// `erase`, `hold`, `retain`, `guard`, `end`, `done` or `allow`.
        #[schema(value_type = String)]
        pub action: ErasureAction,
        /// `requested`, `confirmed`, `ended`, `in_force` or `done`.
        #[schema(value_type = String)]
        pub state: ErasureState,
        /// The entry that confirmed it, ended it, or reported it done.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub closed_by: Option<u64>,
        /// `erase`: `request`, `mistake`, `retention`, `lost` or `again`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(value_type = Option<String>)]
        pub ground: Option<ErasureGround>,
        /// `erase`: the versions are among so many entries. `done`: so are the erasures.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub below: Option<u64>,
        /// `erase`: the one version that it covers.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub only_index: Option<u64>,
        /// `hold`, `retain`: the age. `guard`: the delay.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub age_ms: Option<u64>,
        /// `guard`: whether another author must confirm each request.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub second_author: Option<bool>,
        /// `allow`: the principal's id.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub principal: Option<u64>,
        /// The request that it confirms, or the rule of retention that it follows.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub basis: Option<u64>,
        /// `end`: the entry that ends.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub ends: Option<u64>,
        /// `done`: `none`, `replaced` or `may_keep_versions`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(value_type = Option<String>)]
        pub in_archive: Option<ArchiveOutcome>,
        /// A ticket or a case number.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub reference: Option<String>,
        /// In `GET /v1/erasures/{index}` of an erasure: how far each member is.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub nodes: Vec<NodeErasure>,
        /// Likewise the archive, if the ledger has one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub archive: Option<ArchiveErasure>,
        /// Likewise what it waits for, unless a member or the archive names a problem.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub waits_for: Option<String>,
        /// In `GET /v1/erasures/{index}` of a request that waits: how many requests its confirmation carries out.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub together: Option<u64>,
    }
}

impl ErasureView {
    /// All that an entry's leaf says. `state` is that of its first moment.
    pub fn new(index: u64, timestamp_ms: u64, author: &[u8], erasure: &Erasure) -> Self {
        let mut view = Self {
            index,
            timestamp_ms,
            author: String::from_utf8_lossy(author).into_owned(),
            state: if erasure.requested { ErasureState::Requested } else { ErasureState::InForce },
            action: ErasureAction::from(&erasure.action),
            basis: erasure.basis.map(|basis| basis.get()),
            reference: Some(erasure.reference.clone()).filter(|text| !text.is_empty()),
            ..Self::default()
        };
        match erasure.action {
            Action::Erase { ground, below, only_last } => {
                (view.ground, view.below) = (Some(ground.into()), Some(below.get()));
                view.only_index = below.last_index().filter(|_| only_last).map(|last| last.get());
            }
            Action::Hold { age_ms } => view.age_ms = Some(age_ms).filter(|age_ms| *age_ms > 0),
            Action::Retain { age_ms } => view.age_ms = Some(age_ms),
            Action::Guard { delay_ms, second_author } => {
                (view.age_ms, view.second_author) = (Some(delay_ms), Some(second_author));
            }
            Action::End { of } => view.ends = Some(of.get()),
            Action::Done { below, archive } => {
                (view.below, view.in_archive) = (Some(below.get()), Some(archive.into()));
            }
            Action::Allow { principal } => view.principal = Some(principal),
            _ => {}
        }
        if Self::names_keys(&erasure.action) {
            view.name_keys(&erasure.keys);
        }
        view
    }

    /// Whether an entry with this action is about keys.
    pub fn names_keys(action: &Action) -> bool {
        !matches!(action, Action::Guard { .. } | Action::End { .. } | Action::Done { .. })
    }
}

/// How far a member is with an erasure.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct NodeErasure {
    /// Raft id.
    pub node_id: u64,
    /// Whether it has applied the erasure, and so serves none of the values.
    pub in_force: bool,
    /// Whether the bytes are gone from its files.
    pub done: bool,
    /// What holds it up, if anything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// How far the archive is with an erasure.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ArchiveErasure {
    /// Whether its objects are replaced.
    pub done: bool,
    /// What holds it up, if anything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// Response to `GET /v1/erasures`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ErasureList {
    /// The entries that the caller may see, oldest first.
    pub erasures: Vec<ErasureView>,
    /// The next page's `from`; `null` at the end. A page may be empty and still have one.
    pub next: Option<u64>,
    /// The tree size the page was read at.
    pub tree_size: u64,
    /// Whether the page leaves out an entry that the caller may not see.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub partial: bool,
    /// Why retention has stopped, if it has. Only for callers who may see all names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_problem: Option<String>,
}
