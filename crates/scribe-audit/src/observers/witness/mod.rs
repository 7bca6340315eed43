//! A witness: follows logs, and cosigns a checkpoint only if it extends the last one
//! (<https://c2sp.org/tlog-witness>).
//!
//! It follows any C2SP log, and stores one checkpoint of each. It must never cosign two checkpoints of a log of which
//! neither extends the other. Therefore one step under the log's own lock compares with the last checkpoint (`decide`)
//! and writes the new one to disk (`state`). Only then does the cosignature leave.
//!
//! ```text
//! http/witness ── Witness ──┬─ decide    pure: state, request and time give an outcome
//!                           ├─ state     one file per log, replaced in one step
//!                           └─ floors    beside the key: which states exist, and their least sizes
//! ```

mod decide;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod logs;
mod state;
mod witnessed_sizes;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, RwLock};
use scribe_proof::index::TreeSize;
use scribe_proof::key::{SigningKey, VerifierKey};
use scribe_proof::note::{Note, Signature};
use scribe_proof::witness::AddCheckpoint;
use scribe_proof::{PolicyError, SignedCheckpoint, cosignature};
use tokio::sync::{Semaphore, watch};

pub use self::decide::{Cosign, Refused, Remembered};
pub use self::logs::{FollowedLog, parse_logs};

use self::state::{State, StateDir};
use self::witnessed_sizes::{Floors, WITNESSED_FILE};
use crate::keys::{self, KeyError, cosigner_key, create_dir, parent_of, remove_leftovers};
use crate::limits;
use crate::store::error::StoreError;
use crate::store::lock::DirLock;
use crate::world::World;
use crate::world::blocking;
use crate::world::disk::Disk;
use crate::world::disk::real::RealDisk;

/// Makes the record of a new key, before the key itself. Keeps an existing record.
fn begin_record(key_dir: &Path) -> Result<(), KeyError> {
    if key_dir.join(WITNESSED_FILE).exists() {
        return Ok(());
    }
    Floors::default().store(key_dir)
}

/// Writes the key of a new witness to a new file, and an empty record beside it.
///
/// # Errors
/// The system refused, or the file exists.
pub fn write_new_key(path: &Path, key: &SigningKey) -> Result<(), KeyError> {
    if !path.exists() {
        begin_record(parent_of(path))?;
    }
    keys::write_new_key(path, key)
}

/// Name of the key file.
pub const WITNESS_KEY_FILE: &str = "witness.key";

/// How to start a witness.
#[derive(Debug, Clone)]
pub struct WitnessOptions {
    /// Where the key is.
    pub key_dir: PathBuf,
    /// Where the last cosigned checkpoint of each log is stored.
    pub state_dir: PathBuf,
    /// Name of the key. An existing key must have it. `None` accepts the existing name; a new key is then called
    /// `scribe.invalid/witness/<16 hex of the key hash>`.
    pub name: Option<String>,
    /// The logs to follow.
    pub logs: Vec<FollowedLog>,
    /// Whether to start although the state of a log is missing or older than it was.
    pub accept_lost_state: bool,
    /// Clock.
    pub world: World,
}

/// Why a witness does not start.
#[derive(Debug, thiserror::Error)]
pub enum WitnessStartError {
    /// The key cannot be used.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// Another process uses one of the directories.
    #[error(transparent)]
    Lock(#[from] StoreError),
    /// A directory cannot be used.
    #[error("{0}")]
    Directory(String),
    /// A file that the witness wrote is damaged.
    #[error("{0}")]
    Damaged(String),
    /// The key was restored or copied without its record.
    #[error(
        "`{}` is missing the `{}` that is created with every key: it was restored or copied, and could cosign a divergent history of a log",
        key_file.display(), WITNESSED_FILE
    )]
    NoRecord {
        /// The key file.
        key_file: PathBuf,
    },
    /// The key has cosigned a checkpoint that the state does not have.
    #[error(
        "this witness has followed `{origin}` up to size {floor} at least, but {found}: starting from there it could cosign a divergent history of that log"
    )]
    Lost {
        /// The log.
        origin: String,
        /// The least size that the state must have.
        floor: TreeSize,
        /// What the state has instead.
        found: String,
    },
}

impl WitnessStartError {
    /// A next step, if there is one.
    pub fn hint(&self) -> Option<String> {
        match self {
            Self::Key(KeyError::WrongName { .. }) => Some(
                "the name is fixed when the key is made: leave --name out, or use another --key-dir".to_owned(),
            ),
            Self::Key(error) => error.hint(),
            Self::Lost { .. } | Self::NoRecord { .. } => Some(
                "check --state-dir; if the state is permanently lost, start a new witness with a new key in an empty --key-dir. --accept-lost-state continues with the old key and trusts the next checkpoint it is shown"
                    .to_owned(),
            ),
            Self::Damaged(_) => Some(
                "another key needs an empty --state-dir; if the file is damaged, remove it: the next \
                 start says what is lost"
                    .to_owned(),
            ),
            Self::Lock(_) | Self::Directory(_) => None,
        }
    }
}

/// The answer to a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// 200: the cosignature. Its checkpoint is on disk.
    Cosigned(Signature),
    /// Refused by the rules of the specification.
    Refused(Refused),
    /// 429: too many requests for this log are waiting.
    Busy,
    /// 503 or 500: the state could not be stored. Nothing was cosigned.
    Failed(String),
}

/// Counters since the start.
#[derive(Debug, Default)]
pub struct WitnessStats {
    /// Cosignatures given.
    pub cosigned: AtomicU64,
    /// Requests refused by the rules of the specification.
    pub refused: AtomicU64,
    /// Of these, requests in which the log signed a divergent history.
    pub forks: AtomicU64,
    /// Requests without an answer: too many were waiting, or the disk failed.
    pub failed: AtomicU64,
}

/// A running witness. Clones are handles to the same one.
#[derive(Debug, Clone)]
pub struct Witness {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    key: SigningKey,
    key_dir: PathBuf,
    states: StateDir,
    /// By [`FollowedLog::id`].
    logs: BTreeMap<String, Arc<Followed>>,
    world: World,
    stats: WitnessStats,
    failed: watch::Sender<Option<String>>,
    /// Locks of key and state directory; released by [`Witness::close`].
    locks: Mutex<Vec<DirLock>>,
}

#[derive(Debug)]
struct Followed {
    log: FollowedLog,
    /// Locked from the comparison with the last checkpoint until the new one is on disk.
    last: Arc<tokio::sync::Mutex<Option<Remembered>>>,
    /// One permit per request that waits for `last` or holds it.
    permits: Arc<Semaphore>,
    /// The last cosigned note, for monitors.
    newest: RwLock<Option<Arc<str>>>,
}

impl Witness {
    /// Opens the directories. The first start makes a key and empty states.
    ///
    /// # Errors
    /// Others may read the key, a directory is in use, or a state is damaged, missing or older than it was.
    pub fn open(options: WitnessOptions) -> Result<Witness, WitnessStartError> {
        Self::open_on(options, Arc::new(RealDisk))
    }

    /// As [`Witness::open`], with the states on `disk`.
    pub fn open_on(
        options: WitnessOptions,
        disk: Arc<dyn Disk>,
    ) -> Result<Witness, WitnessStartError> {
        let WitnessOptions { key_dir, state_dir, name, logs, accept_lost_state, world } = options;
        create_dir(&key_dir)?;
        let key_lock = DirLock::take(&RealDisk, &key_dir)?;
        remove_leftovers(&key_dir);
        let key_file = key_dir.join(WITNESS_KEY_FILE);
        if !key_file.exists() {
            begin_record(&key_dir)?;
        }
        // Crash here: an empty record without a key. The next start makes the key.
        let key = cosigner_key(&key_file, name.as_deref())?;
        let states = StateDir::create(Arc::clone(&disk), &state_dir).map_err(|error| {
            WitnessStartError::Directory(format!("cannot make `{}`: {error}", state_dir.display()))
        })?;
        let state_lock = DirLock::take(&*disk, &state_dir)?;

        let mut accepted = false;
        let mut accept = |lost: WitnessStartError| {
            if !accept_lost_state {
                return Err(lost);
            }
            tracing::warn!("{lost}; starting anyway, because of --accept-lost-state");
            accepted = true;
            Ok(())
        };
        let recorded = Floors::load(&key_dir).map_err(WitnessStartError::Damaged)?;
        if recorded.is_none() {
            accept(WitnessStartError::NoRecord { key_file })?;
        }
        let mut floors = recorded.unwrap_or_default();
        let mut followed = BTreeMap::new();
        for log in logs {
            let floor = floors.0.get(&log.id()).copied();
            let state =
                states.load(&log, key.verifier_key()).map_err(WitnessStartError::Damaged)?;
            if let Some(floor) = floor
                && let Some(found) = lost(&state, floor, &states.path(&log).display())
            {
                accept(WitnessStartError::Lost { origin: log.origin.clone(), floor, found })?;
            }
            if state == State::Missing {
                // Crash here: a state that the record does not list. The next start lists it. (A listed state without a
                // file would look like a loss.)
                states.put(&log, None).map_err(|error| WitnessStartError::Directory(error.text))?;
            }
            let (last, newest) = match state {
                State::Cosigned { head, note } => (Some(head), Some(Arc::from(note))),
                State::Missing | State::Fresh => (None, None),
            };
            let size = last.map_or(TreeSize::EMPTY, |last| last.size);
            floors.0.insert(log.id(), size);
            let entry = Followed {
                last: Arc::new(tokio::sync::Mutex::new(last)),
                permits: Arc::new(Semaphore::new(limits::WITNESS_WAITING_PER_LOG_MAX)),
                newest: RwLock::new(newest),
                log,
            };
            followed.insert(entry.log.id(), Arc::new(entry));
        }
        if accept_lost_state && !accepted {
            tracing::warn!(
                "nothing is lost: start without --accept-lost-state, or the next loss is accepted, too"
            );
        }
        floors.store(&key_dir)?;
        Ok(Witness {
            inner: Arc::new(Inner {
                key,
                key_dir,
                states,
                logs: followed,
                world,
                stats: WitnessStats::default(),
                failed: watch::channel(None).0,
                locks: Mutex::new(vec![key_lock, state_lock]),
            }),
        })
    }

    /// The public key, for policies.
    pub fn verifier_key(&self) -> &VerifierKey {
        self.inner.key.verifier_key()
    }

    /// Origin and last cosigned size of each log.
    pub fn sizes(&self) -> Vec<(String, TreeSize)> {
        let logs = self.inner.logs.values();
        logs.map(|followed| {
            let newest = followed.newest.read().clone();
            let size = newest.and_then(|note| {
                let signed = SignedCheckpoint::parse(&note).ok()?;
                Some(signed.checkpoint().size)
            });
            (followed.log.origin.clone(), size.unwrap_or(TreeSize::EMPTY))
        })
        .collect()
    }

    /// The last cosigned note of a log, with the signatures of the log and this witness. `id` is [`FollowedLog::id`].
    /// `None` if the log is unknown, or nothing was cosigned yet.
    pub fn newest(&self, id: &str) -> Option<Arc<str>> {
        self.inner.logs.get(id)?.newest.read().clone()
    }

    /// Counters for metrics.
    pub fn stats(&self) -> &WitnessStats {
        &self.inner.stats
    }

    /// Resolves with the reason when a sync has failed. The process must stop then.
    pub async fn failed(&self) -> String {
        let mut failed = self.inner.failed.subscribe();
        loop {
            if let Some(reason) = failed.borrow_and_update().as_ref() {
                return reason.clone();
            }
            if failed.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Answers an `add-checkpoint` request. The checkpoint is on disk before the cosignature is returned.
    pub async fn add_checkpoint(&self, body: &[u8]) -> Outcome {
        let outcome = self.validated(body).await.unwrap_or_else(Outcome::Refused);
        let stats = &self.inner.stats;
        let counter = match &outcome {
            Outcome::Cosigned(_) => &stats.cosigned,
            Outcome::Refused(refused) => {
                if refused.is_fork() {
                    stats.forks.fetch_add(1, Ordering::Relaxed);
                }
                &stats.refused
            }
            Outcome::Busy | Outcome::Failed(_) => &stats.failed,
        };
        counter.fetch_add(1, Ordering::Relaxed);
        outcome
    }

    async fn validated(&self, body: &[u8]) -> Result<Outcome, Refused> {
        let request = decide::read(body)?;
        let origin = &request.checkpoint.checkpoint().origin;
        let found = self.inner.logs.values().find(|followed| followed.log.origin == *origin);
        let Some(followed) = found.map(Arc::clone) else {
            return Err(Refused::UnknownOrigin { origin: origin.clone() });
        };
        // Before the lock: a request that the log did not sign must not take it.
        let signatures = decide::signed_by(&followed.log, &request.checkpoint)?;
        let Ok(permit) = Arc::clone(&followed.permits).try_acquire_owned() else {
            return Ok(Outcome::Busy);
        };
        let last = Arc::clone(&followed.last).lock_owned().await;
        let inner = Arc::clone(&self.inner);
        // On a blocking thread, because it waits for the disk. It finishes even if the client goes away: the lock is
        // held until memory and disk agree.
        let done = blocking::run(move || {
            let mut last = last;
            let _permit = permit;
            inner.cosign(&followed, &mut last, &request, signatures)
        });
        done.await.unwrap_or_else(|error| Ok(Outcome::Failed(format!("the task failed: {error}"))))
    }

    /// Writes the size of each log beside the key, and releases the directories.
    ///
    /// # Errors
    /// The system refused: the next start accepts an older state.
    pub async fn close(&self) -> Result<(), KeyError> {
        // Connections may still be at work. Once the locks are released, another process may cosign.
        self.inner.failed.send_if_modified(|failed| {
            failed.get_or_insert_with(|| "the witness is stopping".to_owned());
            false
        });
        let floors = Floors::load(&self.inner.key_dir).ok().flatten();
        let mut floors = floors.unwrap_or_default();
        for (id, followed) in &self.inner.logs {
            let last = followed.last.lock().await;
            let size = last.map_or(TreeSize::EMPTY, |last| last.size);
            floors.0.insert(id.clone(), size);
        }
        let stored = floors.store(&self.inner.key_dir);
        self.inner.locks.lock().clear();
        stored
    }
}

impl Inner {
    /// Decides, stores, and then returns the cosignature. The caller holds the log's lock, which guards `last`.
    fn cosign(
        &self,
        followed: &Followed,
        last: &mut Option<Remembered>,
        request: &AddCheckpoint,
        log_signatures: Vec<Signature>,
    ) -> Result<Outcome, Refused> {
        if let Some(reason) = self.failed.borrow().as_ref() {
            return Ok(Outcome::Failed(reason.clone()));
        }
        let new = request.checkpoint.checkpoint();
        let origin = &followed.log.origin;
        let serial = |signed: &_| decide::listed(&followed.log, signed).map_or(0, |it| it.serial);
        let pin = followed.newest.read().clone().and_then(|it| SignedCheckpoint::parse(&it).ok());
        let (pinned, found) = (pin.as_ref().map_or(0, serial), serial(&request.checkpoint));
        if found < pinned {
            let former = PolicyError::FormerSigners { found, pinned };
            return Err(Refused::NotSigned(former.to_string()));
        }
        let decided = decide::decide(last.as_ref(), request, self.world.now_ms() / 1_000);
        let cosign = decided.inspect_err(|refused| self.log_refusal(origin, refused, request))?;
        let text = &request.checkpoint.note().text;
        let signature = match cosignature::sign(text, &self.key, cosign.timestamp_s) {
            Ok(signature) => signature,
            Err(error) => return Ok(Outcome::Failed(error.to_string())),
        };
        // Only the signatures of the log and this witness. The request may have carried others.
        let mut note = Note { text: text.clone(), signatures: log_signatures };
        note.signatures.push(signature.clone());
        let note = note.to_text();
        if cosign.is_new
            && let Err(error) = self.states.put(&followed.log, Some(&note))
        {
            if !error.harmless {
                tracing::error!("{}; the witness stops", error.text);
                let _ = self.failed.send_replace(Some(error.text.clone()));
            }
            return Ok(Outcome::Failed(error.text));
        }
        *last =
            Some(Remembered { size: new.size, root: new.root, timestamp_s: cosign.timestamp_s });
        *followed.newest.write() = Some(Arc::from(note));
        tracing::debug!(origin, size = %new.size, "cosigned");
        Ok(Outcome::Cosigned(signature))
    }

    /// Logs what an operator must know: the log signed two histories, or this witness has lost its state.
    fn log_refusal(&self, origin: &str, refused: &Refused, request: &AddCheckpoint) {
        match refused {
            Refused::OtherRoot { .. } => tracing::error!(
                origin,
                checkpoint = %request.checkpoint.to_text(),
                "{refused}: the log has signed two histories. Keep this checkpoint, it is evidence"
            ),
            Refused::Inconsistent { .. } => tracing::warn!(
                origin,
                checkpoint = %request.checkpoint.to_text(),
                "{refused}: a wrong proof, or a divergent history"
            ),
            Refused::Conflict { old, size } if old > size => tracing::warn!(
                origin,
                "{refused}: the log believes that this witness has seen more than it remembers; was the state directory \
                 restored from a copy?"
            ),
            _ => {}
        }
    }
}

/// What is wrong with a state that must have at least size `floor`.
fn lost(state: &State, floor: TreeSize, path: &dyn std::fmt::Display) -> Option<String> {
    match state {
        State::Missing => Some(format!("`{path}` is missing")),
        State::Fresh if floor > TreeSize::EMPTY => Some(format!("`{path}` remembers nothing")),
        State::Cosigned { head, .. } if head.size < floor => {
            Some(format!("`{path}` remembers size {}", head.size))
        }
        State::Fresh | State::Cosigned { .. } => None,
    }
}

#[cfg(test)]
mod tests;
