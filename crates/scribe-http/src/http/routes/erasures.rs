//! `/v1/erasures`: erasures, holds, retention, the guard and the permission to erase.

mod order;

use axum::extract::{Request, State};
use http::StatusCode;
use scribe_client::wire::{
    ArchiveErasure, ErasureAction, ErasureList, ErasureOutcome, ErasureRequest, ErasureState,
    ErasureView, HeldValues, NodeErasure, Principal,
};
use scribe_proof::erasure::{Action, Erasure, Keys};
use scribe_proof::index::LeafIndex;
use scribe_proof::readable::show_key;

use super::keys::receipt_of;
use super::transactions::read_json;
use crate::access::reach::{keys_of, reaches_into};
use crate::http::app::{App, read_size};
use crate::http::reply::error::{ApiError, Reply, fresh, json_reply, json_with_status};
use crate::http::request::body::from_json;
use crate::http::request::caller::{Caller, Needs};
use crate::http::request::operator::Operator;
use crate::http::request::query::{self, Query};
use crate::ledger::erasures::compact::CompactErasures as _;
use crate::ledger::erasures::{Erasures, Logged, State as Stage};
use crate::node::erasing::order::Scope;
use crate::node::{ErasureOrder, Order, Writer};

/// Longest body, in bytes: 1,024 indexes and two keys, each byte of them as an escape.
const BODY_LENGTH_MAX: usize = 64 * 1_024;
/// Entries that one page looks at. The node applies nothing meanwhile.
const SCAN_MAX: usize = 10_000;

/// Whether the caller may see an erasure entry, which may name keys.
pub(super) fn sees(caller: &Caller, erasures: &Erasures, erasure: &Erasure) -> bool {
    if caller.is_beyond_customer(erasure) {
        return false;
    }
    if !ErasureView::names_keys(&erasure.action) {
        return caller.check(Needs::Erasures).is_ok();
    }
    caller.check(Needs::Names).is_ok()
        || caller.principal().is_some_and(|(_, principal)| reaches_into(principal, &erasure.keys))
        || caller.author_id().is_some_and(|id| {
            erasures
                .permissions_of(id)
                .any(|permission| permission.erasure.keys.overlaps(&erasure.keys))
        })
}

/// Whether an entry that the caller [sees] has only names that it knows. A range that goes around a hold ends with the held
/// name. The caller may need its receipt to verify a read, but no list shows it unasked.
pub(super) fn names_no_stranger(caller: &Caller, erasures: &Erasures, erasure: &Erasure) -> bool {
    let keys = &erasure.keys;
    let may_erase =
        |id| erasures.permissions_of(id).any(|permission| permission.erasure.keys.contains(keys));
    let is_own = |(_, principal): (u64, &Principal)| {
        principal.write_all
            || principal
                .read
                .iter()
                .chain(&principal.write)
                .any(|name| keys_of(name).contains(keys))
    };
    !matches!(erasure.action, Action::Erase { .. })
        || keys.as_prefix().is_some()
        || caller.check(Needs::Names).is_ok()
        || caller.principal().is_some_and(is_own)
        || caller.author_id().is_some_and(may_erase)
}

/// Whether an entry erases values of a customer's log, and reveals no other customer's name. A retention rule on the
/// prefix of all customers writes such entries, and the customer needs them to verify that a value was erased.
///
/// The entry names only the two bounds of its range. Each must lie within the log, or be a bound of one of its prefixes.
fn concerns_customer(caller: &Caller, erasure: &Erasure) -> bool {
    let Keys { start, end, .. } = &erasure.keys;
    let is_known = |name: &String| {
        let (own, name) = (keys_of(name), name.as_bytes());
        let ends_prefix = (0..=name.len()).any(|length| Keys::prefix(&name[..length]).end == *end);
        own.overlaps(&erasure.keys)
            && (name.starts_with(start) || own.has(start))
            && (ends_prefix || end.as_ref().is_some_and(|end| own.has(end)))
    };
    caller.is_customer()
        && erasure.erases()
        && matches!(erasure.action, Action::Erase { only_last: false, .. })
        && caller.principal().is_some_and(|(_, own)| own.read.iter().any(is_known))
}

pub(super) fn view(erasures: &Erasures, logged: &Logged) -> ErasureView {
    let Logged { index, timestamp_ms, author, erasure, .. } = logged;
    let mut view = ErasureView::new(index.get(), *timestamp_ms, author, erasure);
    if let Some((stage, closed_by)) = erasures.state(*index) {
        let state = match stage {
            Stage::Requested => ErasureState::Requested,
            Stage::Confirmed => ErasureState::Confirmed,
            Stage::Ended => ErasureState::Ended,
            Stage::InForce => ErasureState::InForce,
            Stage::Done => ErasureState::Done,
        };
        (view.state, view.closed_by) = (state, closed_by.map(LeafIndex::get));
    }
    view
}

/// `POST /v1/erasures`
pub(crate) async fn order(
    State(app): State<App>,
    caller: Caller,
    operator: Result<Operator, ApiError>,
    request: Request,
) -> Reply {
    // On a ledger without authentication each program of the machine may write, but only an operator may erase.
    let operator = match caller.principal() {
        Some(_) => None,
        None => Some(operator?),
    };
    let idempotency_key = query::idempotency_key(request.headers())?;
    let body = read_json(&app, request, BODY_LENGTH_MAX).await?;
    let asked: ErasureRequest = from_json(&body.bytes)?;
    drop(body);
    let what = order::of(&asked)?;
    let writer = match operator {
        Some(operator) => {
            operator.confirm(&app).await?;
            Writer::Operator(app.node.health().node_id)
        }
        None => {
            check_principal(&app, &caller, &what).await?;
            caller.writer(&app)
        }
    };
    let (reference, dry_run) = (asked.reference.unwrap_or_default(), asked.dry_run);
    let scope = Scope {
        except_held: asked.except_held,
        all_versions: asked.all_versions,
        through: asked.through.into_iter().flatten().map(LeafIndex::new).collect(),
        is_named: asked.start.is_none() && asked.start_base64.is_none(),
    };
    let order = ErasureOrder { what, reference, dry_run, idempotency_key, writer };
    let ordered = app.node.components().erasing.order_within(order, scope).await?;
    let mut told = ErasureOutcome::default();
    (told.values, told.keys, told.current) = (ordered.values, ordered.keys, ordered.current);
    (told.deleted, told.below) = (ordered.deleted, ordered.below.get());
    told.entries = ordered.entries.into_iter().map(LeafIndex::get).collect();
    (told.requested, told.written) = (ordered.requested, ordered.written);
    let sees_all = caller.principal().is_none() || caller.check(Needs::Names).is_ok();
    let named = |keys: &[Vec<u8>]| -> Vec<String> {
        keys.iter()
            .filter(|key| sees_all || caller.reads(key).is_ok())
            .map(|key| show_key(key))
            .collect()
    };
    (told.first_keys, told.partly) = (named(&ordered.first_keys), named(&ordered.partly));
    told.would_delete = ordered.would_delete;
    (told.archived, told.open_orders) = (ordered.archived, ordered.open_orders);
    for kept in &ordered.held {
        let mut held = HeldValues::default();
        (held.hold, held.values, held.keys) = (kept.hold.get(), kept.values, kept.keys);
        held.first_keys = named(&kept.first_keys);
        told.held.push(held);
    }
    let status = if told.written { StatusCode::CREATED } else { StatusCode::OK };
    Ok(fresh(json_with_status(status, &told)))
}

/// Refuses a principal before the node counts: a dry run tells of keys, too. The leader checks each entry again.
async fn check_principal(app: &App, caller: &Caller, what: &Order) -> Result<(), ApiError> {
    let Some((id, principal)) = caller.principal() else { return caller.check(Needs::Operator) };
    app.node.base().barrier().await?;
    let (keys, index) = match what {
        Order::Erase { keys, .. } => (Some(keys), None),
        Order::End(index) | Order::Confirm { request: index, .. } => (None, Some(*index)),
        _ => return caller.check(Needs::Operator),
    };
    let is_allowed = app.node.base().with_erasures(|erasures| {
        let named = index.and_then(|index| erasures.entry(index));
        let keys = keys.or(named.as_ref().map(|logged| &logged.erasure.keys));
        keys.is_some_and(|keys| erasures.may_erase(id, keys))
    })?;
    if is_allowed {
        return Ok(());
    }
    let what = keys.map_or_else(|| "the keys of this entry".to_owned(), ToString::to_string);
    let name = &principal.name;
    Err(ApiError::forbidden(format!("`{name}` may not erase {what}")).hint(format!(
        "an operator gives the right: `scribe access change {name} --erase PREFIX/`, with its other rights"
    )))
}

/// `GET /v1/erasures?from=&limit=&action=`
pub(crate) async fn list(State(app): State<App>, caller: Caller, request: Request) -> Reply {
    let query = Query::of(&request)?;
    let (from, limit) = (LeafIndex::new(query.number("from")?.unwrap_or(0)), query.limit()?);
    let action = query.text("action")?.map(ErasureAction::from);
    if let Some(ErasureAction::Unknown(found)) = &action {
        let all = Vec::from_iter(ErasureAction::KNOWN.iter().map(ErasureAction::as_str));
        let rule = format!("action must be one of {}, found {found:?}", all.join(", "));
        return Err(ApiError::invalid_argument(rule));
    }
    let size = read_size(&app, None, query.consistency()?, request.headers()).await?;
    let mut page = ErasureList::default();
    page.tree_size = size.get();
    app.node.base().with_erasures(|erasures| {
        let all = erasures.entries_from(from).take_while(|logged| size.contains(logged.index));
        for (looked_at, logged) in all.enumerate() {
            if page.erasures.len() == limit || looked_at == SCAN_MAX {
                page.next = Some(logged.index.get());
                break;
            }
            if action
                .as_ref()
                .is_none_or(|action| *action == ErasureAction::from(&logged.erasure.action))
            {
                match sees(&caller, erasures, &logged.erasure)
                    && names_no_stranger(&caller, erasures, &logged.erasure)
                {
                    true => page.erasures.push(view(erasures, &logged)),
                    false => page.partial = true,
                }
            }
        }
    })?;
    // Each page would ask the leader.
    if page.next.is_none() && caller.check(Needs::Names).is_ok() {
        page.retention_problem = app.node.components().erasing.leaders_retention_problem().await;
    }
    Ok(fresh(json_reply(&page)))
}

/// The entry that a path names, and whether it erases values.
async fn find(
    app: &App,
    caller: &Caller,
    request: &http::Request<()>,
) -> Result<(ErasureView, bool), ApiError> {
    let index = query::parse_index(request.uri().path().split('/').nth(3).unwrap_or_default())?;
    let consistency = Query::of(request)?.consistency()?;
    read_size(app, None, consistency, request.headers()).await?;
    app.node.base().with_erasures(|erasures| match erasures.entry(index) {
        None => Err(ApiError::not_found(format!("there is no erasure entry at index {index}"))
            .hint("`scribe erasure list` shows them")),
        Some(logged) if sees(caller, erasures, &logged.erasure) || concerns_customer(caller, &logged.erasure) => {
            Ok((view(erasures, &logged), logged.erasure.erases()))
        }
        Some(_) if caller.is_customer() => Err(ApiError::forbidden(format!(
            "only staff may see the entry at index {index}: it does not erase values of your log, or it names another customer"
        ))),
        Some(_) => {
            Err(ApiError::forbidden(format!("the entry at index {index} is outside your rights")))
        }
    })?
}

/// `GET /v1/erasures/{index}`
pub(crate) async fn one(State(app): State<App>, caller: Caller, request: Request) -> Reply {
    let (mut view, erases) = find(&app, &caller, &request.map(drop)).await?;
    if view.state == ErasureState::Requested {
        let requests = app.node.components().erasing.requests_with(LeafIndex::new(view.index));
        let together = requests.map_or(0, |requests| requests.len());
        view.together = Some(together as u64);
    }
    if erases {
        let progress =
            app.node.components().erasing.erasure_progress(LeafIndex::new(view.index)).await;
        // A problem may name paths and buckets.
        let tells = caller.check(Needs::Status).is_ok();
        let shown = |problem: Option<String>| match problem {
            Some(_) if !tells => Some("it is held up; an operator sees why".to_owned()),
            problem => problem,
        };
        view.waits_for = progress.reason;
        for holder in progress.nodes {
            let mut node = NodeErasure::default();
            (node.node_id, node.in_force) = (holder.node_id, holder.in_force);
            (node.done, node.problem) = (holder.done, shown(holder.problem));
            view.nodes.push(node);
        }
        view.archive = progress.archive.map(|holder| {
            let mut archive = ArchiveErasure::default();
            (archive.done, archive.problem) = (holder.done, shown(holder.problem));
            archive
        });
    }
    Ok(fresh(json_reply(&view)))
}

/// `GET /v1/erasures/{index}/receipt`
pub(crate) async fn receipt(State(app): State<App>, caller: Caller, request: Request) -> Reply {
    let request = request.map(drop);
    let index = LeafIndex::new(find(&app, &caller, &request).await?.0.index);
    match app.node.base().read_entry(index).await? {
        Some(entry) => receipt_of(&app, entry, request.headers()).await,
        None => Err(ApiError::not_found(format!("there is no entry at index {index}"))),
    }
}
