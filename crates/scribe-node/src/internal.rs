//! What the crate `scribe-ledger` needs from this one, and does not re-export. No release promises these names.
//!
//! This file only hands out the rooms and their types. A room lives in a private module, so its public methods are not
//! promised either. A method that returns a `BoxFuture` keeps a large future in this crate, so that an edit of a route does
//! not recompile it.

use scribe_proof::index::TreeSize;
pub use scribe_store::internal::{CompactErasures, bulk_sha256_of, spawn, without_archive};

pub use crate::node::api::watching::WatchPages;
pub use crate::node::erasing::order::Scope;
pub use crate::node::survivor::SurvivorLog;
pub use crate::node::writing::replay::{FirstWrite, WrittenKey};
use crate::node::{Inner, Node, access, archiving, erasing, members, proving, reading, writing};

/// The parts of a node whose public methods our other crates call directly.
#[expect(missing_docs, reason = "ARCHITECTURE.md describes each room")]
pub struct Rooms<'a> {
    pub access: &'a access::Access,
    pub archiving: &'a archiving::Archiving,
    pub erasing: &'a erasing::Erasing,
    pub members: &'a members::Members,
    pub proofs: &'a proving::Proofs,
    pub reading: &'a reading::Reading,
    pub writing: &'a writing::Writing,
}

/// Borrows the rooms of a node.
pub fn rooms(node: &Node) -> Rooms<'_> {
    let Inner { access, archiving, erasing, members, proofs, reading, writing, .. } = &*node.inner;
    Rooms { access, archiving, erasing, members, proofs, reading, writing }
}

/// The node's store, for tests of what it reads.
pub fn store_of(node: &Node) -> &crate::store::Store {
    &node.base().store
}

/// As [`crate::node::repair::new_keys`]. Also returns the ledger's size, and whether retention is stopped.
///
/// # Errors
/// As that function.
pub fn take_new_keys(
    options: &crate::node::options::NodeOptions,
) -> Result<(crate::node::repair::RepairOutcome, TreeSize, bool), crate::node::options::StartError>
{
    crate::node::repair::take_new_keys(options)
}

/// Memory that clients can make the node use.
pub mod budget {
    pub use crate::node::base::budget::{
        Account, BUDGET_UNIT, Budget, NoMemory, Permits, Portion, shrink,
    };
}

/// The events of a stream.
pub mod stream {
    pub use crate::node::writing::stream::{EventList, StreamError, StreamRequest};
}

/// JWTs as credentials, their issuers, and recorded reads.
pub mod sign_in {
    pub use scribe_store::internal::sign_in::{Jwt, JwtRefusal, RefusalCause, SignedIn};

    pub use crate::node::access::reads::{ReadRequest, notes_for_forgetting};
    pub use crate::node::access::sign_in::SignInError;
}

/// Idempotency keys that are derived from values.
pub mod derived {
    pub use crate::sequencer::derived::{import_line, import_line_after, import_mark};
}

/// The erasures, holds and rules that came after an older copy of the ledger.
pub mod later {
    pub use crate::node::erasing::pause::is_stop;
    pub use crate::node::restore::again::{
        Listed, Repetition, SharedPast, Steps, add_erasure, keys_of, request,
    };
    pub use crate::node::restore::listed::{
        List, ListError, is_paused, keep_for_start, pause_import, repeat_now, too_small,
    };
    pub use crate::node::restore::owed::{Numbered, Owed};
}

/// Orders that forget a person.
pub mod forget {
    pub use crate::node::erasing::forget::caller::{OrderCaller, Visibility};
    pub use crate::node::erasing::forget::file::PageDraft;
    pub use crate::node::erasing::forget::selection::names_order;
    pub use crate::node::erasing::forget::writing::OrderFailure;
}

/// The pages of a query.
pub mod query {
    pub use crate::node::reading::descriptions::DescriptionsError;
    #[cfg(feature = "simulation")]
    pub use crate::node::reading::query::simulated_page;
    pub use crate::node::reading::query::{
        Bars, ListedVersions, Page, PageWanted, QueryError, Start,
    };
}

/// Signed results.
pub mod signed {
    pub use crate::node::proving::signed::{FilePart, FilePosition};
}
