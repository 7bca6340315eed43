//! The requests by which a running copy repeats the erasures, holds and rules of a newer one. Pure.

use bytes::Bytes;
use scribe_proof::erasure::{Action, Erasure, Ground, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_protocol::wire::{
    ERASURE_INDEXES_MAX, ErasureAction, ErasureGround, ErasureRequest, ErasureState, ErasureView,
};

use super::owed::{LaterEntries, Numbered, Owed, is_guard};

/// An entry of the newer ledger's list, its index, and its time.
pub type Listed = (Erasure, LeafIndex, u64);

/// How far a copy has the history of the list's ledger.
#[derive(Debug)]
pub struct SharedPast {
    /// The most entries that both can have.
    pub size: u64,
    /// An entry that both have, though the operator has named a smaller size.
    pub beyond_below: Option<LeafIndex>,
    /// The time of the first hold or rule that the copy lacks. Its later entries are not shared either.
    pub lacking_ms: Option<u64>,
}

impl SharedPast {
    /// `views` are the copy's holds, rules, guards and ends. `below` is the size by the operator's word.
    pub fn of(views: &[ErasureView], listed: &[Listed], below: Option<u64>) -> SharedPast {
        let is_shared = |(_, index, time_ms): &&Listed| {
            views.iter().any(|it| (it.index, it.timestamp_ms) == (index.get(), *time_ms))
        };
        // A size that is too small must not make a rule of the list's ledger pass for the copy's own.
        let below = below.unwrap_or(u64::MAX);
        let last_shared = listed.iter().rfind(is_shared).map(|it| it.1);
        let beyond_below = last_shared.filter(|index| index.get() >= below);
        let size = beyond_below.map_or(below, |index| index.get() + 1);
        // The first hold or rule that the copy lacks limits the size. Otherwise a later hold would count as shared.
        let lacking = listed.iter().find(|it| {
            !matches!(
                it.0.action,
                Action::Erase { .. } | Action::Done { .. } | Action::Allow { .. }
            ) && !is_shared(it)
        });
        let size = lacking.map_or(size, |it| size.min(it.1.get()));
        SharedPast { size, beyond_below, lacking_ms: lacking.map(|it| it.2) }
    }
}

/// The holds and rules that a copy lacks.
#[derive(Debug)]
pub struct Repetition {
    /// The holds, rules of retention and guard that the copy has in force.
    own: Vec<Numbered>,
    owed: Owed,
}

/// What to send, in the order of the fields. Retention runs meanwhile, so protection comes first and goes last.
#[derive(Debug)]
pub struct Steps<'a> {
    /// The holds that refuse no erasure.
    pub free_holds: Vec<&'a Erasure>,
    /// The ends of the copy's holds that would refuse an early erasure.
    pub ends: Vec<&'a Erasure>,
    /// The erasures that a later hold would refuse.
    pub early: Vec<ErasureRequest>,
    /// Those later holds.
    pub waiting_holds: Vec<&'a Erasure>,
    /// The rules of retention, and the other ends.
    pub rules: Vec<&'a Erasure>,
    /// The other erasures.
    pub rest: Vec<ErasureRequest>,
}

impl Repetition {
    /// For a copy with these holds, rules, guards and ends, which shares `size` entries with the list's ledger.
    pub fn new(views: &[ErasureView], leaves: &[(LeafIndex, Bytes)], size: u64) -> Repetition {
        let own: Vec<_> = views.iter().filter_map(in_force).collect();
        let is_own_end = |by: u64| {
            by >= size && views.iter().any(|it| it.index == by && it.action == ErasureAction::End)
        };
        let ended = views.iter().filter(|it| {
            it.action == ErasureAction::Retain && it.closed_by.is_some_and(is_own_end)
        });
        let given_up = ended.filter_map(|rule| rule.keys().ok().flatten()).collect();
        let later = LaterEntries::listed(leaves, TreeSize::new(size)).without_rules_of(given_up);
        Repetition { owed: later.owed(&own), own }
    }

    /// The entries to write.
    pub fn owed(&self) -> &Owed {
        &self.owed
    }

    /// Whether an erasure in the copy needs a confirmation.
    pub fn is_guarded(&self) -> bool {
        self.own.iter().any(|(_, rule)| is_guard(rule))
    }

    /// Whether a hold of the copy must end before this erasure.
    pub fn needs_end(&self, request: &ErasureRequest) -> bool {
        self.ended_holds().any(|(_, hold)| overlaps(request, hold))
    }

    /// Puts the holds, the rules and these erasures in order.
    pub fn steps(&self, requests: Vec<ErasureRequest>) -> Steps<'_> {
        let is_early = |it: &ErasureRequest| self.owed.holds.iter().any(|hold| overlaps(it, hold));
        let (early, rest): (Vec<_>, Vec<_>) = requests.into_iter().partition(is_early);
        let blocks = |hold: &Erasure| early.iter().any(|it| overlaps(it, hold));
        let (waiting_holds, free_holds) = self.owed.holds.iter().partition(|it| blocks(it));
        let ends = self.ended_holds().filter(|(_, hold)| blocks(hold));
        let ends: Vec<_> = ends.map(|(end, _)| end).collect();
        let rules = self.owed.rules.iter().filter(|rule| !ends.contains(rule)).collect();
        Steps { free_holds, ends, early, waiting_holds, rules, rest }
    }

    /// The entry of the copy that this one ends.
    pub fn ended_by(&self, entry: &Erasure) -> Option<&Erasure> {
        let own = self.own.iter().find(|(of, _)| entry.action == Action::End { of: *of });
        own.map(|(_, own)| own)
    }

    /// Each end of a hold, with that hold.
    fn ended_holds(&self) -> impl Iterator<Item = (&Erasure, &Erasure)> {
        let ends = self.owed.rules.iter().filter_map(|end| Some((end, self.ended_by(end)?)));
        ends.filter(|(_, ended)| matches!(ended.action, Action::Hold { .. }))
    }
}

/// Adds the request that repeats an erasure among the copy's first `size` entries. `request` has the operator's choices.
/// `deletes` is whether the erasure has deleted its keys. Returns whether that had to be guessed.
pub fn add_erasure(
    requests: &mut Vec<ErasureRequest>,
    mut request: ErasureRequest,
    (erasure, index): (&Erasure, LeafIndex),
    size: u64,
    deletes: Option<bool>,
) -> bool {
    let Action::Erase { ground, below, only_last } = erasure.action else { return false };
    request.ground = Some(ErasureGround::Again);
    request.reference.get_or_insert_with(|| erasure.reference.clone());
    // The copy has an earlier erasure already, with its tombstones or on purpose without them.
    let keeps =
        request.tombstones == Some(false) || ground == Ground::Retention || index.get() < size;
    if keeps || !deletes.unwrap_or(!only_last) {
        request.tombstones = Some(false);
    }
    if !only_last {
        request.below = Some(below.get().min(size));
        requests.push(request);
    } else if below.get() <= size {
        // The results of one search go into one transaction again.
        let goes_on = |last: &&mut ErasureRequest| {
            last.indexes.as_ref().is_some_and(|indexes| indexes.len() < ERASURE_INDEXES_MAX)
                && last.tombstones == request.tombstones
                && (last.keys(), &last.reference) == (request.keys(), &request.reference)
        };
        match requests.last_mut().filter(goes_on) {
            Some(last) => last.indexes.get_or_insert_default().push(below.get() - 1),
            None => {
                request.indexes = Some(vec![below.get() - 1]);
                requests.push(request);
            }
        }
    }
    !keeps && deletes.is_none()
}

/// The keys of a request.
pub fn keys_of(request: &ErasureRequest) -> Keys {
    request.keys().ok().flatten().unwrap_or_default()
}

fn overlaps(request: &ErasureRequest, hold: &Erasure) -> bool {
    keys_of(request).overlaps(&hold.keys)
}

fn in_force(view: &ErasureView) -> Option<Numbered> {
    let age_ms = view.age_ms.unwrap_or(0);
    let action = match view.action {
        ErasureAction::Hold => Action::Hold { age_ms },
        ErasureAction::Retain => Action::Retain { age_ms },
        ErasureAction::Guard => {
            Action::Guard { delay_ms: age_ms, second_author: view.second_author == Some(true) }
        }
        _ => return None,
    };
    let mut entry = Erasure::new(action, view.keys().ok().flatten().unwrap_or_default());
    entry.reference = view.reference.clone().unwrap_or_default();
    (view.state == ErasureState::InForce).then_some((LeafIndex::new(view.index), entry))
}

/// The request for a hold, a rule of retention or an end.
pub fn request(entry: &Erasure) -> ErasureRequest {
    let mut request = match entry.action {
        Action::End { of } => ErasureRequest::end(of.get()),
        Action::Retain { age_ms } => ErasureRequest::retain(&entry.keys, age_ms),
        Action::Hold { age_ms } if age_ms > 0 => ErasureRequest::hold(&entry.keys, Some(age_ms)),
        _ => ErasureRequest::hold(&entry.keys, None),
    };
    request.reference = Some(entry.reference.clone()).filter(|text| !text.is_empty());
    // The newer ledger has accepted its name.
    request.with_range()
}
