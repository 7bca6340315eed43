//! Reads the body of `POST /v1/erasures`. A field that is ignored could widen an erasure, so each one is used or refused.

use scribe_client::wire::{ERASURE_INDEXES_MAX, ErasureGround, ErasureRequest, RequestAction};
use scribe_proof::erasure::{Action, Erasure, Ground, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};

use crate::http::reply::error::ApiError;
use crate::node::Order;

/// Each action, and the fields that it takes besides `reference` and `dry_run`.
const FIELDS: [(RequestAction, &[&str]); 8] = [
    (
        RequestAction::Erase,
        &[
            "keys",
            "index",
            "indexes",
            "through",
            "ground",
            "below",
            "tombstones",
            "except_held",
            "all_versions",
        ],
    ),
    (RequestAction::Hold, &["keys", "age_ms"]),
    (RequestAction::Retain, &["keys", "age_ms"]),
    (RequestAction::Guard, &["age_ms", "second_author"]),
    (RequestAction::Allow, &["keys", "principal"]),
    (RequestAction::End, &["basis"]),
    (RequestAction::Confirm, &["basis", "tombstones"]),
    (RequestAction::Run, &[]),
];

/// # Errors
/// 400, with the rule that the request breaks.
pub(super) fn of(asked: &ErasureRequest) -> Result<Order, ApiError> {
    let action = &asked.action;
    let keys = asked.keys().map_err(ApiError::invalid_argument)?;
    check_fields(asked, keys.is_some())?;
    let missing = |name| ApiError::invalid_argument(format!("the action {action} needs {name}"));
    let keys = keys.ok_or_else(|| missing("`key`, `prefix` or `start`"));
    let age_ms = asked.age_ms.ok_or_else(|| missing("`age_ms`"));
    let basis = asked.basis.map(LeafIndex::new).ok_or_else(|| missing("`basis`"));
    let tombstones = asked.tombstones.unwrap_or(true);
    let order = match action {
        RequestAction::Erase => Order::Erase {
            keys: keys?,
            indexes: indexes(asked)?,
            ground: ground(asked.ground.as_ref())?,
            below: asked.below.map(TreeSize::new),
            tombstones,
        },
        RequestAction::Hold => Order::Rule(Action::Hold { age_ms: age_ms.unwrap_or(0) }, keys?),
        RequestAction::Retain => Order::Rule(Action::Retain { age_ms: age_ms? }, keys?),
        RequestAction::Guard => {
            let second_author = asked.second_author.unwrap_or(false);
            Order::Rule(Action::Guard { delay_ms: age_ms?, second_author }, Keys::default())
        }
        RequestAction::Allow => {
            let principal = asked.principal.ok_or_else(|| missing("`principal`"))?;
            Order::Rule(Action::Allow { principal }, keys?)
        }
        RequestAction::End => Order::End(basis?),
        RequestAction::Confirm => Order::Confirm { request: basis?, tombstones },
        RequestAction::Run => Order::RunRetention,
        _ => return Err(unknown(action)),
    };
    if asked.prefix.is_some() || asked.prefix_base64.is_some() {
        order.expect_whole_prefix()?;
    }
    check_format(&order, asked)?;
    Ok(order)
}

fn unknown(action: &RequestAction) -> ApiError {
    let all = Vec::from_iter(RequestAction::KNOWN.iter().map(RequestAction::as_str)).join(", ");
    ApiError::invalid_argument(format!("action must be one of {all}, found {:?}", action.as_str()))
}

fn check_fields(asked: &ErasureRequest, has_keys: bool) -> Result<(), ApiError> {
    let action = &asked.action;
    let (_, allowed) =
        FIELDS.into_iter().find(|(name, _)| name == action).ok_or_else(|| unknown(action))?;
    let given = [
        ("keys", has_keys),
        ("index", asked.index.is_some()),
        ("indexes", asked.indexes.is_some()),
        ("through", asked.through.is_some()),
        ("ground", asked.ground.is_some()),
        ("below", asked.below.is_some()),
        ("tombstones", asked.tombstones.is_some()),
        ("age_ms", asked.age_ms.is_some()),
        ("second_author", asked.second_author.is_some()),
        ("principal", asked.principal.is_some()),
        ("basis", asked.basis.is_some()),
        ("except_held", asked.except_held),
        ("all_versions", asked.all_versions),
    ];
    match given.iter().find(|(name, is_given)| *is_given && !allowed.contains(name)) {
        None => Ok(()),
        Some((name, _)) => Err(ApiError::invalid_argument(format!(
            "the action {action} takes {} and reference, found {name}",
            [allowed, &["dry_run"][..]].concat().join(", ")
        ))),
    }
}

/// Checks keys and reference by the rules of the entry, so that a dry run refuses what the real call would.
fn check_format(order: &Order, asked: &ErasureRequest) -> Result<(), ApiError> {
    let mut entry = match order {
        Order::Erase { keys, ground, .. } => {
            let below = TreeSize::new(u64::MAX);
            Erasure::new(Action::Erase { ground: *ground, below, only_last: false }, keys.clone())
        }
        Order::Rule(action, keys) => Erasure::new(*action, keys.clone()),
        _ => Erasure::new(Action::Hold { age_ms: 0 }, Keys::default()),
    };
    entry.reference = asked.reference.clone().unwrap_or_default();
    entry.check().map_err(|error| ApiError::invalid_argument(error.to_string()))
}

fn indexes(asked: &ErasureRequest) -> Result<Option<Vec<LeafIndex>>, ApiError> {
    if asked.through.is_some() && (asked.indexes.is_none() || asked.all_versions) {
        return Err(ApiError::invalid_argument(
            "through requires indexes, and cannot be used with all_versions",
        ));
    }
    let indexes = match (&asked.index, &asked.indexes) {
        (None, None) if asked.all_versions => {
            return Err(ApiError::invalid_argument(
                "all_versions goes with index or indexes, found neither",
            ));
        }
        (None, None) => return Ok(None),
        (Some(index), None) => std::slice::from_ref(index),
        (None, Some(indexes)) => indexes,
        (Some(_), Some(_)) => {
            return Err(ApiError::invalid_argument(
                "index and indexes are both given, allowed is one of them",
            ));
        }
    };
    if !(1..=ERASURE_INDEXES_MAX).contains(&indexes.len()) {
        let found = if indexes.is_empty() { "none" } else { "more" };
        return Err(ApiError::invalid_argument(format!(
            "indexes must have 1 to {ERASURE_INDEXES_MAX} numbers, found {found}"
        )));
    }
    Ok(Some(indexes.iter().copied().map(LeafIndex::new).collect()))
}

fn ground(asked: Option<&ErasureGround>) -> Result<Ground, ApiError> {
    let Some(asked) = asked else { return Ok(Ground::Request) };
    // Only the ledger erases on the ground of retention.
    let mut grounds = Ground::ALL.iter().copied().filter(|ground| *ground != Ground::Retention);
    grounds.find(|ground| ErasureGround::from(*ground) == *asked).ok_or_else(|| {
        ApiError::invalid_argument(format!(
            "ground must be request, mistake, lost or again, found {:?}",
            asked.as_str()
        ))
    })
}
