//! Signed results, and the proofs that rest on sorted entries: answers about keys, searches of field indexes, and evidence files.

pub(super) mod answers;
mod cosigned;
pub(super) mod evidence;
pub(super) mod indexes;
pub(super) mod search;
pub mod signed;
pub(super) mod sort;
mod state_pace;
mod unsearched;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::base::Base;
use super::members::Members;
use super::reading::Reading;
use crate::limits;

/// Makes proved answers, evidence files and signed results.
#[derive(Debug, Clone)]
pub struct Proofs {
    base: Arc<Base>,
    members: Members,
    reading: Reading,
    state: Arc<State>,
}

#[derive(Debug)]
struct State {
    /// The newest state of each subject, as answers use it.
    proved_states: Mutex<BTreeMap<u64, Arc<answers::ProvedState>>>,
    /// For the searches that read entries at once.
    searches: Arc<Semaphore>,
    /// Locked while a state entry is made.
    state_pace: tokio::sync::Mutex<state_pace::StatePace>,
    state_in_work: state_pace::StateInWork,
    signed: signed::state::SigningState,
}

impl Proofs {
    pub(crate) fn new(base: Arc<Base>, members: Members, reading: Reading) -> Self {
        let state = State {
            proved_states: Mutex::default(),
            searches: Arc::new(Semaphore::new(limits::PAGE_READERS_MAX)),
            state_pace: tokio::sync::Mutex::default(),
            state_in_work: state_pace::StateInWork::default(),
            signed: signed::state::SigningState::default(),
        };
        Self { base, members, reading, state: Arc::new(state) }
    }
}
