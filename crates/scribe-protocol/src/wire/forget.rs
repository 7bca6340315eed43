//! An *order* is all erase entries and requests with one reference and the ground `request` or `again`. These are its plan, its
//! status and its file.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{OrderAction, OrderPart, OrderState, capped};

/// Most keys, most prefixes and most searches of one [`ForgetRequest`].
pub const FORGET_PLACES_MAX: usize = 1_024;
/// Most entries that one plan writes.
pub const ORDER_ENTRIES_MAX: usize = 250_000;

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Body of `POST /v1/erasures/plans`: where a person's data is. A plan also has the values that holds have kept from
/// earlier runs of the order, and needs no place for them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ForgetRequest {
    /// The name of the order, which cannot be erased. It has at most 64 of `A-Z a-z 0-9 - _ .`. It begins with a letter or
    /// digit, and is not a plain number.
    pub reference: String,
    /// All versions of these keys go, and the keys are deleted.
    #[serde(default, deserialize_with = "capped::list::<_, _, FORGET_PLACES_MAX>")]
    pub keys: Vec<String>,
    /// Further keys, which are not UTF-8.
    #[serde(default, deserialize_with = "capped::list::<_, _, FORGET_PLACES_MAX>")]
    pub keys_base64: Vec<String>,
    /// The same for all keys below these names. Each ends in `/`.
    #[serde(default, deserialize_with = "capped::list::<_, _, FORGET_PLACES_MAX>")]
    pub prefixes: Vec<String>,
    /// The results of these searches go. Their keys stay.
    #[serde(default, deserialize_with = "capped::list::<_, _, FORGET_PLACES_MAX>")]
    pub searches: Vec<ForgetSearch>,
    /// Fields that are spelled right, although no event of a search may have them.
    #[serde(default, deserialize_with = "capped::list::<_, _, FORGET_PLACES_MAX>")]
    pub may_lack: Vec<String>,
}

impl ForgetRequest {
    /// A request without a place.
    pub fn new(reference: impl Into<String>) -> Self {
        Self { reference: reference.into(), ..Self::default() }
    }

    /// Adds a key.
    #[must_use]
    pub fn key(mut self, key: impl AsRef<[u8]>) -> Self {
        let (text, base64) = super::bytes::to_members(key.as_ref());
        self.keys.extend(text);
        self.keys_base64.extend(base64);
        self
    }

    /// Adds all keys under a name that ends in `/`.
    #[must_use]
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefixes.push(prefix.into());
        self
    }

    /// Adds the results of a filter.
    #[must_use]
    pub fn search(mut self, prefix: impl Into<String>, filter: impl Into<String>) -> Self {
        let search =
            ForgetSearch { prefix: prefix.into(), filter: filter.into(), ..Default::default() };
        self.searches.push(search);
        self
    }
}

/// Events among those of other people. The node neither logs nor stores it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ForgetSearch {
    /// One key, or all keys below a name that ends in `/`.
    pub prefix: String,
    /// The filter of a query. It is not empty.
    pub filter: String,
    /// The field with the event's time. Without it, the ledger's time counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    /// The zone of times in that field that do not have their own: a name such as `Europe/Berlin`, `UTC`, or an offset.
    /// Without it, such a time is undecided near an edge of the period.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// The first millisecond of the period.
    #[serde(
        default,
        deserialize_with = "super::erasure::some_number",
        skip_serializing_if = "Option::is_none"
    )]
    pub from_ms: Option<u64>,
    /// The first millisecond after it.
    #[serde(
        default,
        deserialize_with = "super::erasure::some_number",
        skip_serializing_if = "Option::is_none"
    )]
    pub until_ms: Option<u64>,
}

/// Response to `POST /v1/erasures/plans`: what would go, and what would stay.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ForgetPlan {
    /// The plan has looked at so many entries.
    pub tree_size: u64,
    /// The values that go. None of them is erased, or requested under this reference.
    pub values: u64,
    /// Their keys.
    pub keys: u64,
    /// The first few of those that the caller may read, as `scribe list` prints them.
    pub first_keys: Vec<String>,
    /// The keys that get a tombstone.
    pub would_delete: u64,
    /// What holds keep.
    pub held: Vec<HeldPart>,
    /// Versions that could match, but are unreadable or untimed, and those of a matching row of PostgreSQL that name someone else. They stay.
    pub undecided: u64,
    /// The leaf indexes of the first few of those.
    pub first_undecided: Vec<u64>,
    /// Whether the ledger has a guard, so that the order writes only requests.
    pub guarded: bool,
    /// Sentences that the user should read before the order.
    pub notes: Vec<String>,
    /// What the ledger has under this reference already.
    pub earlier: OrderStatus,
    /// For [`OrderFileRequest::since`].
    pub since: u64,
    /// For [`OrderRequest::parts`].
    pub parts: Vec<OrderPart>,
}

/// Values that stay because of one hold. Several holds may keep the same value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct HeldPart {
    /// Leaf index of the hold.
    pub hold: u64,
    /// Its reference, which may be empty.
    pub reference: String,
    /// The keys that it holds, in words.
    pub place: String,
    /// How many values stay.
    pub values: u64,
    /// Of a hold with an age: when the newest of them may go.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<u64>,
}

/// Body of `POST /v1/erasures/orders`. A repetition writes only what is missing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct OrderRequest {
    /// `erase`, `confirm` or `cancel`.
    #[schema(value_type = String)]
    pub action: OrderAction,
    /// Names the order.
    pub reference: String,
    /// `erase`: those of a plan.
    #[serde(default, deserialize_with = "capped::list::<_, _, ORDER_ENTRIES_MAX>")]
    pub parts: Vec<OrderPart>,
    /// `confirm`, `cancel`: only the requests among so many entries. Pass the `tree_size` of the status that you have read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub below: Option<u64>,
    /// Judges the request, and writes nothing.
    #[serde(default, skip_serializing_if = "is_default")]
    pub dry_run: bool,
}

impl OrderRequest {
    fn new(action: OrderAction, reference: &str, below: Option<u64>) -> Self {
        Self { action, reference: reference.to_owned(), below, ..Self::default() }
    }

    /// Erases the parts of a plan. Under a guard, it requests that.
    pub fn erase(reference: &str, parts: Vec<OrderPart>) -> Self {
        Self { parts, ..Self::new(OrderAction::Erase, reference, None) }
    }

    /// Confirms the order's requests among the first `below` entries.
    pub fn confirm(reference: &str, below: u64) -> Self {
        Self::new(OrderAction::Confirm, reference, Some(below))
    }

    /// Cancels them, and discards the order's record of held values.
    pub fn cancel(reference: &str, below: u64) -> Self {
        Self::new(OrderAction::Cancel, reference, Some(below))
    }
}

/// Response to `GET /v1/erasures/orders/{reference}` and to `POST /v1/erasures/orders`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct OrderStatus {
    /// Names the order.
    pub reference: String,
    /// The status is of so many entries.
    pub tree_size: u64,
    /// The first that applies: `requested` (a request waits under a guard), `unfinished` (one waits without a guard),
    /// `open` (a hold has lapsed and `released_values` remain, or the record of held values was erased), `cancelled` (values
    /// that were cancelled are still there, and no later run has erased anything), `in_force`, `done`, or `none`.
    #[schema(value_type = String)]
    pub state: OrderState,
    /// The values that the order has erased, in all its runs.
    pub values: u64,
    /// Leaf index of its newest erase entry. When that is done, all are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newest: Option<u64>,
    /// When its first entry was appended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub began_ms: Option<u64>,
    /// The first few keys and prefixes of its erase entries, in words.
    pub places: Vec<String>,
    /// The requests that wait, by author.
    pub waiting: Vec<WaitingRequests>,
    /// The values of cancelled requests and of a discarded record that are neither erased nor requested again.
    pub cancelled_values: u64,
    /// The values that holds keep from the order.
    #[serde(default)]
    pub held_values: u64,
    /// The values that holds once kept from the order, and no longer do. A rerun erases them.
    #[serde(default)]
    pub released_values: u64,
    /// Whether the order has entries that the caller may not see. The other fields leave those out.
    pub partial: bool,
}

/// One author's requests under one reference.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct WaitingRequests {
    /// `p` and the id of a principal, or `n` and the id of an operator's node.
    pub author: String,
    /// Leaf index of the first request.
    pub first: u64,
    /// The values that they would erase.
    pub values: u64,
    /// The first few of their keys and prefixes, in words.
    pub places: Vec<String>,
    /// From when on all of them can be confirmed.
    pub ready_ms: u64,
}

/// Body of `POST /v1/erasures/files`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct OrderFileRequest {
    /// That of the plan. The node looks again, and the file says what is still there.
    pub request: ForgetRequest,
    /// That of the plan, if its order has succeeded: the searches then skip the entries before it.
    #[serde(default)]
    pub since: u64,
    /// The `next` of the page before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

impl OrderFileRequest {
    /// Asks for the first page.
    pub fn new(request: ForgetRequest, since: u64) -> Self {
        Self { request, since, cursor: None }
    }
}

/// Response to `POST /v1/erasures/files`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct OrderFilePage {
    /// Whole lines of the file. An order without an erase entry and without held values has none.
    pub text: String,
    /// The next page's `cursor`; `null` at the end. Opaque.
    pub next: Option<String>,
    /// On the last page: what is still there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remains: Option<RemainingValues>,
}

/// What the places of a request still have after its order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct RemainingValues {
    /// What holds keep.
    pub held: Vec<HeldPart>,
    /// How many values those are, each counted once.
    #[serde(default)]
    pub held_values: u64,
    /// As [`ForgetPlan::undecided`].
    pub undecided: u64,
    /// Values that no hold keeps: they are only requested, came after the plan, or their hold has ended since. The pause
    /// of retention after a recovery does not count as a hold.
    pub left: u64,
    /// Whether the order also has entries outside these places. Nothing is said of what stays there.
    pub other_places: bool,
}

/// A line of an order's file. `docs/format-erasure.md` has the format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OrderLine {
    /// The receipt of an erase entry, a hold or a done entry.
    pub erasure: String,
    /// What the line adds to it.
    pub order: OrderNote,
    /// Always true: the file is no whole list of the ledger's erasures.
    pub partial: bool,
}

/// What a line says beside its receipt. Only `versions` proves anything.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct OrderNote {
    /// [`Self::FORMAT`].
    pub format: u64,
    /// Names the order.
    pub reference: String,
    /// Of a range: redacted receipts of versions that it has erased, without their checkpoint, which is the line's.
    #[serde(default, skip_serializing_if = "is_default")]
    pub versions: Vec<String>,
    /// Of a range: how many further versions it has erased. Of a hold: how many values it keeps.
    #[serde(default, skip_serializing_if = "is_default")]
    pub values: u64,
    /// Of a hold: as [`HeldPart::until_ms`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub until_ms: Option<u64>,
    /// Only on the last line.
    #[serde(default, skip_serializing_if = "is_default")]
    pub end: Option<OrderFileEnd>,
}

impl OrderNote {
    /// The version of the format that this library reads.
    pub const FORMAT: u64 = 1;
}

/// What the last line states about the whole file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct OrderFileEnd {
    /// The number of lines, with this one.
    pub lines: u64,
    /// As [`RemainingValues::undecided`].
    pub undecided: u64,
    /// As [`RemainingValues::left`].
    pub left: u64,
    /// The first few of the places that these counts and the holds are about, in words.
    pub places: Vec<String>,
    /// As [`RemainingValues::other_places`].
    pub other_places: bool,
    /// As [`OrderStatus::partial`].
    pub partial: bool,
}
