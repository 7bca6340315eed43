//! What the crate `scribe-ledger` needs from this one, and does not re-export. No release promises these names.
//!
//! A function that returns a `BoxFuture` keeps a large future in this crate, so that an edit of a route does not recompile it.

use scribe_proof::erasure::{Action, Ground};
use scribe_proof::index::{LeafIndex, TreeSize};

use crate::consensus::NodeId;
use crate::ledger::level::{Feature, FormatLevel};
use crate::node::{AdminError, AppendError, Appended, Inner, Node, ReadError, Write};
use crate::node::{access, archiving, erasing, members, proving, reading};
use crate::sequencer::order::Order;

/// The parts of a node whose public methods our other crates call directly.
#[expect(missing_docs, reason = "ARCHITECTURE.md describes each room")]
pub struct Rooms<'a> {
    pub access: &'a access::Access,
    pub archiving: &'a archiving::Archiving,
    pub erasing: &'a erasing::Erasing,
    pub members: &'a members::Members,
    pub proofs: &'a proving::Proofs,
    pub reading: &'a reading::Reading,
}

/// Borrows the rooms of a node.
pub fn rooms(node: &Node) -> Rooms<'_> {
    let Inner { access, archiving, erasing, members, proofs, reading, .. } = &*node.inner;
    Rooms { access, archiving, erasing, members, proofs, reading }
}

/// Memory that clients can make the node use.
pub mod budget {
    pub use crate::node::base::budget::{
        Account, BUDGET_UNIT, Budget, NoMemory, Permits, Portion, shrink,
    };
}

/// The events of a stream.
pub mod stream {
    use futures::future::BoxFuture;
    use scribe_client::wire::StreamAppended;

    use crate::node::Node;
    pub use crate::node::writing::stream::{EventList, StreamError, StreamRequest};

    /// Appends the events of a request, once and in order. Returns what is in the ledger, also beside an error.
    pub fn append<'a>(
        node: &'a Node,
        request: &'a StreamRequest<'a>,
    ) -> BoxFuture<'a, (StreamAppended, Result<(), StreamError>)> {
        Box::pin(node.inner.writing.append_stream(request))
    }
}

/// JWTs as credentials, their issuers, and recorded reads.
pub mod sign_in {
    use std::sync::Arc;

    use futures::future::BoxFuture;
    use scribe_client::wire::{AccessChanged, AccessRequest, SignInRequest};
    pub use scribe_store::internal::sign_in::{Jwt, JwtRefusal, RefusalCause, SignedIn};

    use crate::access::rules::Rules;
    pub use crate::node::access::reads::{ReadRequest, notes_for_forgetting};
    pub use crate::node::access::sign_in::SignInError;
    use crate::node::{AccessError, AppendError, Node};

    /// Verifies a JWT after a question to the leader, and perhaps to the issuer. Also returns the current rules.
    pub fn verify_afresh<'a>(
        node: &'a Node,
        jwt: &'a Jwt,
        chosen: Option<&'a str>,
    ) -> BoxFuture<'a, Result<(Arc<Rules>, SignedIn), SignInError>> {
        Box::pin(node.inner.access.sign_in_afresh(jwt, chosen))
    }

    /// Returns when the ledger has a record of this read.
    pub fn record_read<'a>(
        node: &'a Node,
        reader: &'a SignedIn,
        request: &'a ReadRequest,
    ) -> BoxFuture<'a, Result<(), AppendError>> {
        Box::pin(node.inner.access.record_read(reader, request))
    }

    /// As [`Node::change_access`], with changes of issuers and identities.
    pub fn change(
        node: &Node,
        request: SignInRequest,
        uid: u32,
    ) -> BoxFuture<'_, Result<AccessChanged, AccessError>> {
        let SignInRequest { if_epoch, changes, sign_in, .. } = request;
        let request = AccessRequest { if_epoch, changes, keep_open: false };
        Box::pin(node.inner.access.change_access(request, sign_in, uid))
    }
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

/// Which versions an erasure by content takes.
pub mod rows {
    pub use crate::node::erasing::matching::{
        FilterJudge, Found, JudgedDifferently, Matches, Undecided, in_requests,
    };
    pub use crate::node::erasing::owners::{Owner, divide};
    pub use crate::node::erasing::pieces::{Pieces, Version};
    pub use crate::node::erasing::strictness::{FilterRefusal, expect_clear, expect_names};
}

/// Orders that forget a person.
pub mod forget {
    use futures::future::BoxFuture;
    use scribe_client::wire::{
        ForgetPlan, ForgetRequest, OrderFilePage, OrderFileRequest, OrderRequest, OrderStatus,
    };

    pub use crate::node::erasing::forget::caller::{OrderCaller, Visibility};
    pub use crate::node::erasing::forget::file::PageDraft;
    pub use crate::node::erasing::forget::selection::names_order;
    pub use crate::node::erasing::forget::writing::OrderFailure;
    use crate::node::{Node, OrderError, Published, ReadError};

    /// Finds what would go and what would stay. The caller must be allowed to read each search's prefix.
    pub fn plan<'a>(
        node: &'a Node,
        request: &'a ForgetRequest,
        caller: &'a OrderCaller,
    ) -> BoxFuture<'a, Result<ForgetPlan, OrderError>> {
        Box::pin(node.inner.erasing.plan_forget(&node.inner.reading, request, caller))
    }

    /// Erases the parts of a plan, or confirms or cancels an order's requests.
    pub fn send<'a>(
        node: &'a Node,
        request: OrderRequest,
        caller: &'a OrderCaller,
    ) -> BoxFuture<'a, Result<OrderStatus, OrderFailure>> {
        Box::pin(node.inner.erasing.send_order(request, caller))
    }

    /// What the ledger has under a reference.
    pub fn status<'a>(
        node: &'a Node,
        reference: &'a str,
        caller: &'a OrderCaller,
    ) -> BoxFuture<'a, Result<OrderStatus, OrderError>> {
        Box::pin(node.inner.erasing.order_status(reference, caller))
    }

    /// Chooses the lines of the next page of an order's file. The rights are those of [`plan`].
    pub fn draft_page<'a>(
        node: &'a Node,
        request: &'a OrderFileRequest,
        caller: &'a OrderCaller,
    ) -> BoxFuture<'a, Result<PageDraft, OrderError>> {
        Box::pin(node.inner.erasing.draft_page(&node.inner.reading, request, caller))
    }

    /// Adds the receipts. Blocks.
    ///
    /// # Errors
    /// An entry or the tree cannot be read.
    pub fn finish_page(
        node: &Node,
        draft: PageDraft,
        published: &Published,
    ) -> Result<OrderFilePage, ReadError> {
        draft.with_receipts(&node.inner.erasing, &node.inner.reading, published)
    }
}

/// The pages of a query.
pub mod query {
    use futures::future::BoxFuture;

    use crate::node::Node;
    pub use crate::node::reading::query::{
        Bars, ListedVersions, Page, PageWanted, QueryError, Start,
    };

    /// Reads one page. `turn` is kept as long as the work lasts, also if the caller has gone. Damage is an error, never a
    /// count.
    pub fn page(
        node: &Node,
        wanted: PageWanted,
        start: Start,
        turn: Box<dyn Send>,
    ) -> BoxFuture<'_, Result<Page, QueryError>> {
        Box::pin(node.inner.reading.query(wanted, start, turn))
    }
}

/// Signed results.
pub mod signed {
    use futures::future::BoxFuture;
    use scribe_proof::evidence::signed::SignedQuery;

    pub use crate::node::proving::signed::{FilePart, FilePosition};
    use crate::node::{Node, ReadError};

    /// The next page of a file, or without a position its first. Any node can write it.
    ///
    /// The format cannot say that a filter misses a migrated column, so a page of such results is an error.
    pub fn part<'a>(
        node: &'a Node,
        asked: &'a SignedQuery,
        position: Option<FilePosition>,
    ) -> BoxFuture<'a, Result<FilePart, ReadError>> {
        Box::pin(node.inner.proofs.signed_part(asked, position))
    }
}

/// Raises the ledger's format level for an operator. With `dry_run`, only checks that each member knows it.
pub async fn raise_level(node: &Node, level: u32, dry_run: bool) -> Result<(), AdminError> {
    let feature = Feature::new("`raise-level`", FormatLevel::new(level));
    node.barrier().await.map_err(AdminError::unavailable)?;
    match dry_run {
        _ if node.format_level() >= feature.level => Ok(()),
        true => node.inner.members.expect_all_know(feature).await,
        false => node.require_level(feature).await,
    }
}

pub use scribe_store::internal::{CompactErasures, spawn};

pub use crate::node::erasing::order::Scope;

/// Whether the erase entry `by` records a loss, and no order to erase.
///
/// # Errors
/// The key index is being rebuilt.
pub fn is_loss(node: &Node, by: LeafIndex) -> Result<bool, ReadError> {
    let action = node.with_erasures(|all| all.entry(by).map(|entry| entry.erasure.action))?;
    Ok(matches!(action, Some(Action::Erase { ground: Ground::Lost, .. })))
}

/// Whether the node hears its leader, or as the leader a majority.
pub fn is_in_touch(node: &Node) -> bool {
    node.base().connected().is_ok()
}

/// Why this node is no member any more, if so.
pub fn removed(node: &Node) -> Option<String> {
    node.consensus().removed()
}

/// The address at which a member takes clients.
pub fn http_addr(node: &Node, id: NodeId) -> Option<String> {
    node.consensus().peer_address(id).map(|address| address.http_addr)
}

/// As [`Node::append_many`], but the leader appends no write behind a refused one.
pub async fn append_in_order(
    node: &Node,
    writes: Vec<Write>,
) -> Vec<Result<Appended, AppendError>> {
    node.inner.writing.append_writes(writes, Order::Lines).await
}

/// Keep the result during a write that will need a checkpoint. At a follower, that saves a round trip.
pub fn wish_checkpoint(node: &Node) -> impl Send + Sync + use<> {
    node.inner.writing.wish_checkpoint()
}

/// Lets the node stand for election as soon as the lease of a silent leader ends, and not `election_timeout_min` later.
pub fn stand_when_lease_ends(node: &Node) {
    node.base().consensus.stand_when_lease_ends();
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

pub use crate::node::api::watching::WatchPages;
pub use crate::node::survivor::SurvivorLog;
pub use scribe_store::internal::{bulk_sha256_of, without_archive};

pub use crate::node::writing::replay::{FirstWrite, WrittenKey};

/// Looks up this writer's first request with this idempotency key. `second` has the keys of the refused request.
pub fn first_write<'a>(
    node: &'a Node,
    key: &'a str,
    writer: &'a crate::node::Writer,
    second: Vec<WrittenKey>,
) -> futures::future::BoxFuture<'a, Option<FirstWrite>> {
    Box::pin(node.inner.writing.first_write(key, writer, second))
}

/// The node's store, for tests of what it reads.
pub fn store_of(node: &Node) -> &crate::store::Store {
    &node.base().store
}
