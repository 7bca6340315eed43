//! Checks and repairs the data of a stopped node.
//!
//! A node repairs by itself what a crash can cause. This module is for bytes that changed on the disk.

use std::path::PathBuf;
use std::sync::Arc;

use scribe_proof::checkpoint::SignedCheckpoint;
use scribe_proof::hash::empty_root;
use scribe_proof::index::TreeSize;
use scribe_proof::key::SigningKey;
use scribe_proof::rotation::LedgerKeys;
use scribe_proof::signer_list::SignerEntry;

use super::archiving::evicted_to;
use super::options::{NodeOptions, StartError};
use super::restore::erasures::awaits_erasures;
use super::restore::listed::pause_retention;
use super::restore::{RESTORED_FILE, leave_peers, refuse_unfinished};
use super::start::beginning::{check_keys, expect_no_stranger, take_over};
use super::start::opening::{OpenStore, log_options, open_stopped};
use super::start::restriction::Restriction;
use crate::archive::restored::is_unfinished_restore;
use crate::cluster::files::{ClusterFiles, set_member_files_aside};
use crate::consensus;
use crate::consensus::raft::state_machine::applied_voters;
use crate::keys::{
    KeyDir, KeyError, Keys, LEDGER_KEY_FILE, LastSigned, SIGNERS_FILE, begin_record, put_private,
};
use crate::publisher::announced;
use crate::store::error::{IoContext as _, StoreError};
use crate::store::floors_file::has_floors;
use crate::store::lock::DirLock;
use crate::store::log::files::vote::read_identity;
use crate::store::log::recovery::repair_accept_loss;
use crate::store::system_entries::KeyEntryList;
use crate::store::{CheckError, Store};
use crate::world::disk::real::RealDisk;
use crate::world::disk::{Disk, is_unreadable};

/// The action on a data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Repair {
    /// Read everything and name the first damaged place.
    Check,
    /// Delete the key index and rebuild it from the segments.
    RebuildIndex,
    /// Cut the log before its first damaged frame, even if its entries were acknowledged.
    AcceptLoss,
}

/// The result of a check or repair.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RepairOutcome {
    /// One sentence.
    pub summary: String,
    /// Damage that is left.
    pub damage: Vec<String>,
}

/// Why a checkpoint is not accepted as the one signed last.
#[derive(Debug, thiserror::Error)]
pub enum TrustError {
    /// Data or keys cannot be used.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The checkpoint is not of this ledger.
    #[error("{0}")]
    Refused(String),
}

impl From<KeyError> for TrustError {
    fn from(error: KeyError) -> Self {
        Self::Start(error.into())
    }
}

/// Data and keys of a stopped node, with all of its log applied. While it exists, no node can sign with the keys.
struct Opened {
    store: Store,
    keys: Keys,
    _lock: DirLock,
}

/// Opens both directories. Returns `None` without data. With `make_keys`, missing keys are made.
fn open(options: &NodeOptions, make_keys: bool) -> Result<Option<Opened>, StartError> {
    let Some(identity) = read_identity(&RealDisk, &options.data_dir)? else {
        return Ok(None);
    };
    let store = open_stopped(options, identity)?.store;
    let opened = || {
        // Everything in the log counts, also after the last sealed segment.
        consensus::replay(&store).context("apply the log in", &options.data_dir)?;
        if make_keys {
            crate::keys::create_dir(&options.key_dir)?;
        }
        let lock = DirLock::take(&RealDisk, &options.key_dir)?;
        let origin = options.origin.as_deref().filter(|_| make_keys);
        let keys = KeyDir::open_or_create(&options.key_dir, origin, identity.node_id)?;
        Ok::<_, StartError>((keys, lock))
    };
    match opened() {
        Ok((keys, _lock)) => Ok(Some(Opened { store, keys, _lock })),
        Err(error) => {
            store.shutdown();
            Err(error)
        }
    }
}

pub(super) fn no_ledger(options: &NodeOptions) -> StartError {
    StartError::Identity {
        rule: format!("`{}` holds no ledger", options.data_dir.display()),
        hint: "--data-dir names the directory of a ledger; `scribe serve` makes a new one"
            .to_owned(),
    }
}

/// Checks that the keys of a stopped node belong to its data.
///
/// # Errors
/// The keys do not belong to the data, or cannot be used. The data were restored, and do not allow these keys yet.
pub fn expect_own_keys(options: &NodeOptions) -> Result<(), StartError> {
    let opened = open(options, false)?.ok_or_else(|| no_ledger(options))?;
    let checked = check_keys(options, &opened.store, &opened.keys);
    opened.store.shutdown();
    checked?;
    match Restriction::of(&options.data_dir, opened.keys.ledger.first())? {
        Some(restriction) => Err(restriction.refusal(&options.data_dir)),
        None => Ok(()),
    }
}

/// Continues the ledger of a stopped node under the keys in its key directory. Makes keys if there are none.
///
/// No checkpoint vouches that the data have the ledger's last holds. So the next start stops each rule of retention
/// with a hold, until an operator ends it.
///
/// # Errors
/// The keys signed something else, or have no record of it: the ledger could contradict what they signed.
pub fn new_keys(options: &NodeOptions) -> Result<(RepairOutcome, TreeSize, bool), StartError> {
    recover(options, &[])
}

/// As [`new_keys`]. With `owners`, the ledger keeps their name, and begins with their list of the new keys. The data may
/// then be a member's, which becomes the only one.
///
/// # Errors
/// As [`new_keys`]. After an interruption, the same call goes on.
pub fn recover(
    options: &NodeOptions,
    owners: &[SigningKey],
) -> Result<(RepairOutcome, TreeSize, bool), StartError> {
    expect_finished_restore(options)?;
    let origin = owners.first().map(|key| key.name().to_owned()).or(options.origin.clone());
    let options = &NodeOptions { origin, ..options.clone() };
    if !owners.is_empty() {
        expect_unused_keys(options)?;
        leave_peers(options)?;
    }
    let Opened { store, keys, _lock } = open(options, true)?.ok_or_else(|| no_ledger(options))?;
    let taken = expect_no_peers(options, &store)
        // Before the keys are chosen, so that they never sign without their list.
        .and_then(|()| prepare_list(options, &store, &keys, owners))
        .and_then(|()| take_over(options, &store, &keys));
    let paused = taken.and_then(|taken| taken.then(|| pause_retention(&store)).transpose());
    let size = store.applied_size();
    store.shutdown();
    let Some(is_paused) = paused? else {
        return Err(StartError::Identity {
            rule: format!(
                "`{}` holds keys that are in use but no record of all that they signed",
                options.key_dir.display()
            ),
            hint: "--new-keys takes an empty --key-dir, or a key that `scribe keygen` made there"
                .to_owned(),
        });
    };
    let summary = format!(
        "the ledger goes on under the keys in `{}`: its next entries say so{}. {}: {}",
        options.key_dir.display(),
        if is_paused { ", and holds stop its rules of retention" } else { "" },
        if owners.is_empty() { "New public key" } else { "Verifiers keep the owner's key" },
        owners.first().map_or(keys.ledger.first(), SigningKey::verifier_key)
    );
    Ok((RepairOutcome { summary, damage: Vec::new() }, size, is_paused))
}

/// Keys must not take over the entries that an interrupted restore happens to have fetched.
fn expect_finished_restore(options: &NodeOptions) -> Result<(), StartError> {
    if is_unfinished_restore(&options.data_dir) { refuse_unfinished(options) } else { Ok(()) }
}

/// Checked before the data change. Keys that have signed may be stolen, and their ledger has not lost anything.
fn expect_unused_keys(options: &NodeOptions) -> Result<(), StartError> {
    let dir = &options.key_dir;
    let is_unused = |last: LastSigned| last.size == TreeSize::EMPTY;
    if !dir.join(LEDGER_KEY_FILE).exists() || LastSigned::load(dir)?.is_some_and(is_unused) {
        return Ok(());
    }
    Err(StartError::Identity {
        rule: format!("`{}` holds keys that have been in use", dir.display()),
        hint: "nothing was changed; give --new-keys an empty --key-dir".to_owned(),
    })
}

/// Signs the list that the first start appends. It admits that the ledger continues from this many entries.
fn prepare_list(
    options: &NodeOptions,
    store: &Store,
    keys: &Keys,
    owners: &[SigningKey],
) -> Result<(), StartError> {
    if owners.is_empty() {
        return Ok(());
    }
    let previous = announced::signer_list(KeyEntryList::read(store), &keys.origin);
    let previous = previous.context("read the system entries in", &options.data_dir)?;
    let node = (store.log().identity().node_id, keys.node.verifier_key().clone());
    let entry = SignerEntry::sign(
        previous.as_ref().map(SignerEntry::signers),
        (keys.ledger.first().clone(), vec![node]),
        Some(store.applied_size()),
        options.world.now_ms() / 1_000,
        owners,
    );
    let entry = entry.map_err(|error| StartError::Identity {
        rule: error.to_string(),
        hint: "check each --owner-key".to_owned(),
    })?;
    Ok(put_private(&options.key_dir.join(SIGNERS_FILE), entry.to_text().as_bytes())?)
}

/// The data of a member run only with its own key directory, which names its cluster.
fn expect_no_peers(options: &NodeOptions, store: &Store) -> Result<(), StartError> {
    let voters = applied_voters(store).context("read the members in", &options.data_dir)?;
    if voters.iter().all(|id| *id == store.log().identity().node_id) {
        return Ok(());
    }
    Err(StartError::Identity {
        rule: format!(
            "new keys are for a node without peers, found that `{}` has the voters {voters:?}",
            options.data_dir.display()
        ),
        hint: "the data are unchanged; if a majority is lost, add --owner-key".to_owned(),
    })
}

/// What an operator says that the keys of a directory signed last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trusted<'a> {
    /// This checkpoint, a signed note.
    Note(&'a str),
    /// Nothing beyond the data: then all of them count as signed.
    Data,
    /// Nothing at all.
    Nothing,
}

/// Records an operator's checkpoint as the last one signed, so that the stopped node signs what extends it. A smaller
/// one than the recorded one changes nothing.
///
/// # Errors
/// No key of this ledger signed the checkpoint, it has more entries than the data, or another root hash at its size.
/// The data were restored without entries that the ledger had. For [`Trusted::Nothing`]: the ledger has entries.
pub fn trust_checkpoint(
    options: &NodeOptions,
    trusted: Trusted<'_>,
) -> Result<RepairOutcome, TrustError> {
    expect_finished_restore(options)?;
    let refused = |text: String| TrustError::Refused(text);
    let Some(Opened { store, keys, _lock }) = open(options, false)? else {
        if trusted == Trusted::Nothing {
            return Ok(never_signed(options)?);
        }
        return Err(refused(format!(
            "`{}` holds no ledger: entries are missing",
            options.data_dir.display()
        )));
    };
    let size = store.applied().tree_size;
    let origin = keys.origin.clone();
    let restored = expect_whole_restore(options, &store, &keys);
    let compared = match trusted {
        Trusted::Note(note) => SignedCheckpoint::parse(note)
            .map_err(|error| refused(format!("the file is no checkpoint: {error}")))
            .and_then(|signed| compare_with(&store, &keys, &signed)),
        Trusted::Data => store
            .root_at(size)
            .map(|root| LastSigned { origin, size, root })
            .map_err(|error| refused(error.to_string())),
        Trusted::Nothing => Ok(LastSigned { origin, size: TreeSize::EMPTY, root: empty_root() }),
    };
    let missing_keys = describe_missing_keys(options, &store, &keys);
    store.shutdown();
    let (restored, head) = (restored?, compared?);
    if trusted == Trusted::Nothing && size > TreeSize::EMPTY {
        return Err(refused(format!(
            "the data directory holds {size} entries: `none` is for keys that never signed"
        )));
    }
    let recorded = LastSigned::load(&options.key_dir);
    let mut summary = match recorded {
        Ok(Some(last)) if last.size > head.size => format!(
            "the checkpoint is this ledger's; a larger one, of {} entries, is recorded already, and stays",
            last.size
        ),
        // A damaged record is replaced. A good record only grows.
        recorded => {
            let damaged = match &recorded {
                Err(KeyError::LastSignedDamaged { .. }) => true,
                Err(KeyError::Io { error, .. }) => is_unreadable(error),
                _ => false,
            };
            if damaged {
                LastSigned::discard(&options.key_dir)?;
            }
            head.store(&options.key_dir)?;
            format!(
                "the checkpoint of {} entries is this ledger's and is recorded as signed last: the node signs what \
                 extends it. If entries were written after it, stop: a later checkpoint was signed, and this node would begin a \
                 second history; use new keys then",
                head.size
            )
        }
    };
    if restored {
        if let Some(aside) = leave_old_cluster(options)? {
            summary += &format!(
                "\nthe files of a cluster member were moved to `{}`: the restored node runs alone",
                aside.display()
            );
        }
        // Crash here: the record is stored, and the operator repeats the command.
        Restriction::lift(&options.data_dir)?;
    }
    summary += &missing_keys;
    Ok(RepairOutcome { summary, damage: Vec::new() })
}

/// A warning for each key that signs for the ledger and is missing, as from a backup that predates a rotation.
fn describe_missing_keys(options: &NodeOptions, store: &Store, keys: &Keys) -> String {
    let named = announced::ledger_keys(KeyEntryList::read(store), &keys.origin).unwrap_or_default();
    // Under new keys, the keys that the entries name sign no more.
    let Some(named) = named.filter(|named| named.names(keys.ledger.first())) else {
        return String::new();
    };
    let signing = named.signing(store.applied().last_timestamp_ms);
    let missing = signing.into_iter().filter(|key| keys.ledger.find(key).is_none());
    let warnings = missing.map(|key| {
        format!(
            "\nwarning: the ledger's key was rotated, and ledger-{:08x}.key is missing from `{}`, so the node cannot sign\n\
             hint: copy that file from a newer backup or another member. If it is lost, run `scribe repair --new-keys`",
            key.key_id(),
            options.key_dir.display()
        )
    });
    warnings.collect()
}

/// Whether the data were restored and wait for a trusted checkpoint. Fails if they are known to lack signed entries.
fn expect_whole_restore(
    options: &NodeOptions,
    store: &Store,
    keys: &Keys,
) -> Result<bool, TrustError> {
    match Restriction::of(&options.data_dir, keys.ledger.first())? {
        None => return Ok(false),
        Some(Restriction::Cut) => {
            return Err(TrustError::Refused(Restriction::Cut.rule(&options.data_dir)));
        }
        Some(Restriction::Untrusted) => expect_no_stranger(options, store, keys)?,
    }
    // A damaged record is replaced later.
    let Ok(Some(last)) = LastSigned::load(&options.key_dir) else { return Ok(true) };
    let size = store.applied_size();
    if last.size > size {
        return Err(TrustError::Refused(format!(
            "entries are lost: these keys have signed a checkpoint of {} entries, the restored ledger has {size}",
            last.size
        )));
    }
    check_keys(options, store, keys)?;
    Ok(true)
}

/// Moves the files of a member of the lost cluster aside. The caller has locked the key directory.
fn leave_old_cluster(options: &NodeOptions) -> Result<Option<PathBuf>, StartError> {
    let node_id = read_identity(&RealDisk, &options.data_dir)?.map(|identity| identity.node_id);
    // A backup may have only some of the files.
    let files = ClusterFiles::load(&options.key_dir).ok().flatten();
    let own = files.is_some_and(|files| Some(files.node_id) == node_id);
    if own || !options.data_dir.join(RESTORED_FILE).exists() {
        return Ok(None);
    }
    Ok(set_member_files_aside(&options.key_dir)?)
}

fn never_signed(options: &NodeOptions) -> Result<RepairOutcome, StartError> {
    let _lock = DirLock::take(&RealDisk, &options.key_dir)?;
    let keys = KeyDir::open_or_create(&options.key_dir, None, 1)?;
    begin_record(&options.key_dir, &keys.origin)?;
    Ok(RepairOutcome {
        summary: "recorded that nothing was signed with these keys".to_owned(),
        damage: Vec::new(),
    })
}

fn compare_with(
    store: &Store,
    keys: &Keys,
    signed: &SignedCheckpoint,
) -> Result<LastSigned, TrustError> {
    let failed = |error| TrustError::Start(StoreError::io("read", store.directory(), error).into());
    let named = announced::ledger_keys(KeyEntryList::read(store), &keys.origin).map_err(failed)?;
    // Older data may not name this directory's key yet; then the checkpoint has more entries.
    let mut known = named.iter().flat_map(LedgerKeys::all).chain([keys.ledger.first()]);
    let verified = known.find_map(|key| signed.verify(key).ok());
    let Some(head) = verified else {
        return Err(TrustError::Refused(format!(
            "the checkpoint of `{}` is not signed by a key of this ledger, `{}`",
            signed.checkpoint().origin,
            keys.origin
        )));
    };
    let size = store.applied().tree_size;
    if head.size > size {
        return Err(TrustError::Refused(format!(
            "entries are missing: the checkpoint has {} entries, the data directory {size}",
            head.size
        )));
    }
    let root = store.root_at(head.size).map_err(failed)?;
    if root != head.root {
        return Err(TrustError::Refused(format!(
            "the history differs: the root hash at tree size {} is {root} in the data directory and {} in the checkpoint",
            head.size, head.root
        )));
    }
    Ok(LastSigned { origin: keys.origin.clone(), size: head.size, root })
}

/// Checks or repairs the data directory of a stopped node. `progress` gets the work done and the work in all.
pub fn repair(
    options: &NodeOptions,
    action: Repair,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<RepairOutcome, StartError> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let identity = read_identity(&*disk, &options.data_dir)?.ok_or_else(|| no_ledger(options))?;
    if action == Repair::Check && is_unfinished_restore(&options.data_dir) {
        return Ok(RepairOutcome {
            summary: "the data directory is not complete".to_owned(),
            damage: vec![
                "its restore is not finished: run the same `scribe restore` again".to_owned(),
            ],
        });
    }
    if action == Repair::AcceptLoss {
        // The key directory may be the wrong one, and a damaged log does not tell its members.
        if has_floors(&*disk, &options.data_dir).context("look into", &options.data_dir)? {
            return Err(StartError::Identity {
                rule: format!(
                    "only the log of a node without peers may be cut, found that `{}` is of node {} of a cluster",
                    options.data_dir.display(),
                    identity.node_id
                ),
                hint: "the data are unchanged; let a new node take its place: `scribe cluster replace`".to_owned(),
            });
        }
        let report = repair_accept_loss(&disk, &options.data_dir, &log_options(options))?;
        if report.damage.is_some() {
            // The index may know entries that were cut. The next start rebuilds it.
            let index = options.data_dir.join("index");
            if let Err(error) = std::fs::remove_dir_all(&index)
                && error.kind() != std::io::ErrorKind::NotFound
            {
                let action = "the log is cut, but its old key index must be removed by hand:";
                return Err(StoreError::io(action, &index, error).into());
            }
        }
        let summary = match report.damage {
            None => "nothing was damaged, nothing was cut".to_owned(),
            Some(reason) => format!(
                "cut {} bytes and {} segment files: {reason}",
                report.cut_bytes,
                report.removed.len()
            ),
        };
        return Ok(RepairOutcome { summary, damage: Vec::new() });
    }
    let OpenStore { store, report: opened, .. } = open_stopped(options, identity)?;
    if let Some(reason) = opened.index_incomplete {
        store.shutdown();
        return Ok(RepairOutcome {
            summary: "the key index cannot be completed".to_owned(),
            damage: vec![reason],
        });
    }
    let done = inspect(&store, action, progress);
    store.shutdown();
    let mut outcome = done?;
    let sealed = opened
        .log
        .sealed_damage
        .iter()
        .map(|found| format!("segment {}: {}", found.segment, found.reason));
    outcome.damage.extend(sealed);
    Ok(outcome)
}

fn inspect(
    store: &Store,
    action: Repair,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<RepairOutcome, StartError> {
    if action == Repair::RebuildIndex {
        let segments =
            store.rebuild_index(progress).context("rebuild the key index in", store.directory())?;
        let summary = format!("the key index was rebuilt from {segments} sealed segments");
        return Ok(RepairOutcome { summary, damage: Vec::new() });
    }
    // The index lacks the entries after the last sealed segment until they are applied.
    if let Err(error) = consensus::replay(store) {
        return Ok(RepairOutcome {
            summary: "the log cannot be applied".to_owned(),
            damage: vec![error.to_string()],
        });
    }
    if awaits_erasures(store).context("read the later erasures in", store.directory())? {
        store.await_erasures(TreeSize::new(u64::MAX));
    }
    match store.check(progress) {
        Ok(report) => Ok(RepairOutcome {
            summary: format!(
                "no damage in {} leaves, {} frames and {} values, in {} sealed segments and after them; root hash {}",
                report.leaves, report.frames, report.commitments, report.segments, report.root
            ) + &end_of_members_log(store)
                + &not_read(store, report.evicted),
            damage: Vec::new(),
        }),
        Err(CheckError::Damage(damage)) => Ok(RepairOutcome {
            summary: "the data directory is damaged".to_owned(),
            damage: vec![damage.to_string()],
        }),
        Err(CheckError::Io(error)) => Err(StoreError::io("check", store.directory(), error).into()),
    }
}

/// A further line by which an operator chooses among the survivors of a cluster.
fn end_of_members_log(store: &Store) -> String {
    let has_peers = applied_voters(store).is_ok_and(|voters| voters.len() > 1);
    let last = store.log().last().filter(|_| has_peers);
    last.map(|id| format!("\nthe log ends in term {} at log index {}", id.term, id.index.0))
        .unwrap_or_default()
}

/// A further line about the evicted segments, if there are any.
fn not_read(store: &Store, evicted: u64) -> String {
    if evicted == 0 {
        return String::new();
    }
    let place = evicted_to::recorded(store).unwrap_or_else(|| "the archive".to_owned());
    format!(
        "\nnot read: {evicted} segments that were evicted to {place}. Without them this directory is no backup; \
         `scribe archive check` checks them"
    )
}
