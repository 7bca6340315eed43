//! The start of a node's life: its identity, whether its keys belong to its data, and the first entries of a ledger.

use std::sync::Arc;

use bytes::Bytes;
use scribe_proof::index::TreeSize;
use scribe_proof::key::VerifierKey;
use scribe_proof::leaf::{SIGNERS_SUBTYPE, SystemKind};
use tokio::sync::oneshot;

use super::restriction::Restriction;
use crate::cluster::files::ClusterFiles;
use crate::codec::Hex;
use crate::consensus::NodeId;
use crate::keys::names::LEDGER_KEY_FILE;
use crate::keys::{self, KeyDir, Keys, KnownAs, LastSigned, Record, SigningDecision, may_sign};
use crate::ledger::system::key_body;
use crate::limits;
use crate::node::Node;
use crate::node::base::outcome;
use crate::node::options::{NodeOptions, StartError};
use crate::publisher::announced::{ledger_keys, node_keys, signer_list};
use crate::sequencer::{Preparer, Reply, Sequencer, Unit};
use crate::store::Store;
use crate::store::damage::is_damage;
use crate::store::error::{IoContext as _, StoreError};
use crate::store::lock::DirLock;
use crate::store::log::options::LogIdentity;
use crate::store::log::test_segments::TestSegments;
use crate::store::system_entries::KeyEntryList;
use crate::world::disk::Disk;
use crate::world::disk::real::RealDisk;

/// File in a data directory while an offline import is not finished.
pub const IMPORTING_FILE: &str = "IMPORTING";

/// Refuses to start on half an import: new entries would take the leaf indexes of the missing ones.
pub(crate) fn refuse_unfinished_import(options: &NodeOptions) -> Result<(), StartError> {
    let marker = options.data_dir.join(IMPORTING_FILE);
    if options.importing || !marker.exists() {
        return Ok(());
    }
    Err(StartError::Identity {
        rule: format!("an import into `{}` is not finished", options.data_dir.display()),
        hint: format!(
            "run the same `scribe import` again to resume it; to keep only the entries \
             imported so far, remove `{}`",
            marker.display()
        ),
    })
}

/// File with the ledger key that an operator chose. The next start writes the key into the ledger.
pub(crate) const NEXT_KEY_FILE: &str = "NEXT-KEY";

/// Opens and locks the keys: two processes could sign two histories. Withholds keys that a restored directory does
/// not allow, and a member's keys without a record.
pub(crate) fn open_keys(
    options: &NodeOptions,
    node_id: NodeId,
    store: &Store,
    member: bool,
) -> Result<(Arc<Keys>, DirLock), StartError> {
    let data_is_new = store.log().last().is_none() && store.applied().last_log_id.is_none();
    if !data_is_new && !options.importing {
        expect_ledger_key(options)?;
    }
    keys::create_dir(&options.key_dir)?;
    let lock = DirLock::take(&RealDisk, &options.key_dir)?;
    keys::remove_leftovers(&options.key_dir);
    let keys = KeyDir::open_or_create(&options.key_dir, options.origin.as_deref(), node_id)?;
    if let Some(restriction) = Restriction::of(&options.data_dir, keys.ledger.first())? {
        keys.withhold(format!("{}; {}", restriction.rule(&options.data_dir), restriction.hint()));
    }
    if (member || options.importing) && LastSigned::load(&options.key_dir)?.is_none() {
        keys.withhold_without_record(&options.key_dir);
    }
    Ok((Arc::new(keys), lock))
}

/// Checks that data with entries has a ledger key. Otherwise the path is wrong or the volume is not mounted.
fn expect_ledger_key(options: &NodeOptions) -> Result<(), StartError> {
    if options.key_dir.join(LEDGER_KEY_FILE).exists() {
        return Ok(());
    }
    Err(StartError::Identity {
        rule: format!(
            "`{}` holds a ledger, `{}` no {LEDGER_KEY_FILE}",
            options.data_dir.display(),
            options.key_dir.display()
        ),
        hint: OTHER_KEYS_HINT.to_owned(),
    })
}

const OTHER_KEYS_HINT: &str = "--key-dir names the directory the ledger was created with: is it mounted? If its keys are lost, \
                               the ledger can continue under new ones: scribe repair --new-keys --owner-key FILE. Without \
                               the owner key, verifiers see a different ledger";

/// Whether these keys may sign for this data, by the rule of [`may_sign`]. All of the log must be applied. `false`
/// means that an operator must first show what was signed.
///
/// # Errors
/// The keys do not belong to the data.
pub(crate) fn check_keys(
    options: &NodeOptions,
    store: &Store,
    keys: &Keys,
) -> Result<bool, StartError> {
    let known_as = known_as(options, store, keys)?;
    check_may_sign(options, store, keys, known_as)
}

fn check_may_sign(
    options: &NodeOptions,
    store: &Store,
    keys: &Keys,
    known_as: KnownAs,
) -> Result<bool, StartError> {
    let size = store.applied().tree_size;
    let last = LastSigned::load(&options.key_dir)?;
    let (mut signed, mut root) = (TreeSize::EMPTY, None);
    let record = match &last {
        None => Record::Missing,
        Some(last) if last.origin != keys.origin => {
            return Err(StartError::Identity {
                rule: format!(
                    "the last signed head is of `{}`, the ledger key of `{}`",
                    last.origin, keys.origin
                ),
                hint: "put the key directory back as it was: its files belong to two ledgers"
                    .to_owned(),
            });
        }
        Some(last) => {
            signed = last.size;
            if last.size > size {
                Record::Ahead
            } else {
                let found = store
                    .known_root(last.size, &last.root)
                    .context("read the tree in", &options.data_dir)?;
                root = Some(found);
                if found == last.root { Record::Fits } else { Record::Differs }
            }
        }
    };
    let older = "check that --data-dir and --key-dir belong together and are mounted; lost data come back from the newest copy \
                 or export (scribe import, with these keys); if all are older, the ledger can continue under new keys: scribe \
                 repair --new-keys, with an empty --key-dir";
    let (rule, hint) = match may_sign(record, known_as) {
        SigningDecision::Sign => return Ok(true),
        SigningDecision::Wait => return Ok(false),
        SigningDecision::OtherKey => return Err(other_key(options)),
        SigningDecision::OlderData => (
            format!(
                "the data directory holds {size} leaves, but a checkpoint of {signed} was signed with these keys"
            ),
            older,
        ),
        SigningDecision::DivergentHistory => (
            format!(
                "the data directory is of another ledger: its root hash at tree size {signed} is {}, the one signed with \
                 these keys is {}",
                root.unwrap_or_default(),
                last.map(|last| last.root).unwrap_or_default()
            ),
            older,
        ),
    };
    let hint = hint.to_owned();
    Err(StartError::Identity { rule, hint })
}

fn other_key(options: &NodeOptions) -> StartError {
    StartError::Identity {
        rule: format!(
            "the ledger in `{}` is signed with another key than the one in `{}`",
            options.data_dir.display(),
            options.key_dir.display()
        ),
        hint: OTHER_KEYS_HINT.to_owned(),
    }
}

/// How the ledger's entries name the key in `ledger.key`. A member must not start over with a replaced key.
fn known_as(options: &NodeOptions, store: &Store, keys: &Keys) -> Result<KnownAs, StartError> {
    match ledger_keys(KeyEntryList::read(store), &keys.origin) {
        Ok(None) => Ok(KnownAs::First),
        Ok(Some(named)) if named.names(keys.ledger.first()) => Ok(KnownAs::Own),
        Ok(Some(_)) if is_next_key(options, keys) => Ok(KnownAs::Next),
        Ok(Some(_)) => Ok(KnownAs::Stranger),
        // The unreadable entry announced the key once, so it is not announced again.
        Err(error) => unreadable(store, error).map(|()| KnownAs::Own),
    }
}

/// Whether an operator has chosen `ledger.key` as the ledger's next key.
pub(crate) fn is_next_key(options: &NodeOptions, keys: &Keys) -> bool {
    let next = std::fs::read_to_string(options.data_dir.join(NEXT_KEY_FILE));
    next.is_ok_and(|next| next == keys.ledger.first().to_text())
}

/// Refuses keys that belong to another ledger than the data.
pub(crate) fn expect_no_stranger(
    options: &NodeOptions,
    store: &Store,
    keys: &Keys,
) -> Result<(), StartError> {
    match known_as(options, store, keys)? {
        KnownAs::Stranger => Err(other_key(options)),
        _ => Ok(()),
    }
}

/// As [`check_keys`], for keys that the operator chose: they replace the key that the entries name.
///
/// # Errors
/// As [`check_keys`]. Nothing has changed then.
pub(crate) fn take_over(
    options: &NodeOptions,
    store: &Store,
    keys: &Keys,
) -> Result<bool, StartError> {
    let known_as = match known_as(options, store, keys)? {
        KnownAs::Stranger => KnownAs::Next,
        known_as => known_as,
    };
    let may_sign = check_may_sign(options, store, keys, known_as)?;
    if let Some(restriction) = Restriction::of(&options.data_dir, keys.ledger.first())? {
        // The record may be an old copy, so it counts only for a key that the ledger never had.
        let unused =
            LastSigned::load(&options.key_dir)?.is_some_and(|last| last.size == TreeSize::EMPTY);
        if !unused || known_as == KnownAs::Own {
            return Ok(false);
        }
        restriction.store(&options.data_dir, Some(keys.ledger.first()))?;
    }
    if may_sign && known_as == KnownAs::Next {
        let key = keys.ledger.first().to_text();
        keys::put_private(&options.data_dir.join(NEXT_KEY_FILE), key.as_bytes())?;
    }
    Ok(may_sign)
}

#[doc(hidden)]
impl Node {
    /// Ends an import. Returns whether the keys may sign for it. They replace the key of another ledger.
    ///
    /// # Errors
    /// The keys signed more than was imported, or a divergent history.
    pub fn finish_import(&self) -> Result<bool, StartError> {
        let inner = &self.inner;
        take_over(&inner.base.options, &inner.base.store, &inner.base.keys)
    }

    /// The public key that signs after an import: the newest of the entries, unless they do not name this node's keys.
    pub fn key_after_import(&self) -> VerifierKey {
        let (named, own) = (self.named_keys(), self.base().keys.ledger.first());
        if named.names(own) { named.newest() } else { own }.clone()
    }
}

/// The identity that data and key directory agree on. If both are new: node 1 of a new cluster.
pub(crate) fn identity(
    options: &NodeOptions,
    disk: &dyn Disk,
    files: Option<&ClusterFiles>,
) -> Result<LogIdentity, StartError> {
    let found = crate::store::log::files::vote::read_identity(disk, &options.data_dir)?;
    let expected =
        files.map(|files| LogIdentity { cluster_id: files.cluster_id, node_id: files.node_id });
    match (found, expected) {
        (Some(found), Some(expected)) if found != expected && Restriction::is_stored(&options.data_dir) => {
            Err(Restriction::Untrusted.refusal(&options.data_dir))
        }
        (Some(found), Some(expected)) if found != expected => Err(StartError::Identity {
            rule: format!(
                "the data directory is of node {} of cluster {}, the key directory of node {} of cluster {}",
                found.node_id,
                Hex(&found.cluster_id),
                expected.node_id,
                Hex(&expected.cluster_id)
            ),
            hint: "each node keeps its own two directories: a copy of another node's data is no new node; give it \
                   empty directories and a join token"
                .to_owned(),
        }),
        // The cluster counts on what this node stored and voted. An empty disk would forget both.
        (None, Some(expected)) if files.is_some_and(ClusterFiles::has_started) => {
            Err(StartError::Identity {
                rule: format!(
                    "the data of node {} is gone: `{}` holds none, or its file `vote` is missing or damaged, but the node \
                     was started before",
                    expected.node_id,
                    options.data_dir.display()
                ),
                hint: format!(
                    "check --data-dir; if the disk is lost, remove node {} (`scribe cluster remove {}` on another node) \
                     and join as a new node with empty directories and a new token",
                    expected.node_id, expected.node_id
                ),
            })
        }
        (Some(found), _) => Ok(found),
        (None, Some(expected)) => Ok(expected),
        (None, None) => Ok(LogIdentity {
            cluster_id: TestSegments::cluster_id(options.test_segments, options.world.random()),
            node_id: 1,
        }),
    }
}

/// Checks that a member's log reaches the tree that this node signed for. An older copy of its data lacks
/// acknowledged entries and votes.
///
/// The signed frames are committed, which the watermark may not say after a kill. This raises it, so that no leader can
/// cut them.
pub(crate) fn check_not_older(store: &Store, last: &LastSigned) -> Result<(), StartError> {
    let failed = |error| StoreError::io("read the log in", store.directory(), error);
    if store.signed_before_loss().map_err(failed)? == Some(last.size) {
        // The check was made before the damaged end was cut. This node resyncs before it votes.
        return Ok(());
    }
    let mut reach = store.applied().tree_size;
    let mut next = store.applied().last_log_id.map_or(0, |id| id.index.0 + 1);
    let mut signed_frame = None;
    while reach < last.size {
        let frames =
            store.log().read(next..u64::MAX, limits::REPLICATION_BYTES_MAX).map_err(failed)?;
        let Some(newest) = frames.last() else {
            return Err(StartError::Identity {
                rule: format!(
                    "the data directory holds at most {reach} leaves, but this node signed for a tree of {}: it is an \
                     older copy",
                    last.size
                ),
                hint: "use the newest data directory, or remove this node \
                       (`scribe cluster remove` on another) and join as a new one with empty directories"
                    .to_owned(),
            });
        };
        next = newest.log_id.index.0 + 1;
        for frame in &frames {
            if reach < last.size && frame.takes_leaves(reach) {
                reach = reach.grown_by(frame.count.into());
                signed_frame = Some(frame.log_id);
            }
        }
    }
    store.log().save_committed(signed_frame);
    Ok(())
}

/// Writes the first entries of a ledger: genesis, its key, its first signer list, and this node's key.
pub(crate) struct FirstEntries<'a> {
    pub(crate) store: &'a Store,
    pub(crate) sequencer: &'a Sequencer,
    pub(crate) preparer: &'a Preparer,
}

impl FirstEntries<'_> {
    /// Writes the missing entries. After a crash, the next start writes the rest.
    pub(crate) async fn write(
        &self,
        options: &NodeOptions,
        node_id: NodeId,
        keys: &Keys,
    ) -> Result<(), StartError> {
        if options.importing || keys.withheld().is_some() {
            return Ok(());
        }
        let empty = self.store.applied().tree_size == TreeSize::EMPTY;
        if empty {
            // An earlier attempt may still be in progress, and there must be one genesis entry.
            let body = Bytes::from_static(b"scribe-ledger/genesis/v1\n");
            let genesis =
                |reply| (self.preparer).system_once(SystemKind::Genesis as u16, body, reply);
            self.submit(genesis).await?;
        }
        let ledger_key = key_body(None, 0x01, &keys.ledger.first().public_key());
        let node_key = key_body(Some(node_id), 0x04, &keys.node.verifier_key().public_key());
        let known_as = known_as(options, self.store, keys)?;
        match known_as {
            KnownAs::Own => {}
            KnownAs::First => self.append(SystemKind::LedgerKey, ledger_key).await?,
            KnownAs::Next => {
                // The entries are from another copy of the ledger: say so before the new key.
                self.append(SystemKind::Restore, Bytes::from_static(b"scribe-ledger/restore/v1\n"))
                    .await?;
                self.append(SystemKind::LedgerKey, ledger_key).await?;
            }
            KnownAs::Stranger => {
                // Only a member gets here: a node that runs alone has refused to start.
                let error = other_key(options);
                keys.withhold(format!("{error}; {OTHER_KEYS_HINT}"));
                return Ok(());
            }
        }
        if let Some(list) = &keys.first_list
            && matches!(signer_list(KeyEntryList::read(self.store), &keys.origin), Ok(None))
        {
            let body = Bytes::from(list.to_text());
            self.submit(|reply| self.preparer.system(SIGNERS_SUBTYPE, body, reply)).await?;
        }
        if !self.node_key_named(node_id, keys)? {
            self.append(SystemKind::NodeKey, node_key).await?;
        }
        // The entries name this key now, so they refuse the old ones.
        Restriction::lift(&options.data_dir)?;
        if known_as == KnownAs::Next {
            // Crash here: the file is still on disk. It names a key that the entries name, too, so it has no effect.
            let _ = std::fs::remove_file(options.data_dir.join(NEXT_KEY_FILE));
        }
        Ok(())
    }

    fn node_key_named(&self, node_id: NodeId, keys: &Keys) -> Result<bool, StartError> {
        match node_keys(KeyEntryList::read(self.store), &keys.origin) {
            Ok(known) => Ok(known.get(&node_id) == Some(keys.node.verifier_key())),
            Err(error) => unreadable(self.store, error).map(|()| true),
        }
    }

    async fn append(&self, kind: SystemKind, body: Bytes) -> Result<(), StartError> {
        self.submit(|reply| self.preparer.system(kind as u16, body, reply)).await
    }

    async fn submit(&self, unit: impl FnOnce(Reply) -> Box<Unit>) -> Result<(), StartError> {
        let (sender, receiver) = oneshot::channel();
        self.sequencer.submit(unit(Reply::One(sender)));
        outcome(receiver).await?;
        Ok(())
    }
}

/// Lets a start continue if a system entry is damaged: the other entries can still be served.
fn unreadable(store: &Store, error: std::io::Error) -> Result<(), StartError> {
    if !is_damage(&error) {
        return Err(StoreError::io("read the system entries in", store.directory(), error).into());
    }
    tracing::error!(%error, "a system entry cannot be read");
    Ok(())
}

#[cfg(test)]
mod tests {
    use scribe_proof::index::LeafIndex;

    use super::*;

    /// On one thread, so that the first attempt is dropped before the sequencer runs.
    #[tokio::test(flavor = "current_thread")]
    async fn a_genesis_whose_outcome_is_unknown_is_not_written_twice() {
        let directory = tempfile::tempdir().unwrap();
        let empty = NodeOptions {
            data_dir: directory.path().join("data"),
            key_dir: directory.path().join("keys"),
            disk_reserve_bytes: 0,
            scrub_bytes_per_second: 0,
            // This node leads but writes no first entries.
            importing: true,
            ..NodeOptions::default()
        };
        let node = Node::start(empty.clone()).await.unwrap();
        let first_entries = FirstEntries {
            store: &node.base().store,
            sequencer: &node.base().sequencer,
            preparer: &node.base().preparer,
        };
        let options = NodeOptions { importing: false, ..empty };
        let write = || first_entries.write(&options, 1, &node.base().keys);
        {
            let mut given_up = std::pin::pin!(write());
            assert!(futures::poll!(&mut given_up).is_pending());
        }
        assert_eq!(node.base().applied_size(), TreeSize::EMPTY, "its outcome is known");
        write().await.unwrap();
        write().await.unwrap();
        let kinds: Vec<u16> = (0..node.base().applied_size().get())
            .map(|index| {
                let entry = node.base().store.entry(LeafIndex::new(index)).unwrap();
                entry.unwrap().parsed().unwrap().subtype
            })
            .collect();
        let expected = [SystemKind::Genesis, SystemKind::LedgerKey, SystemKind::NodeKey];
        assert_eq!(kinds, expected.map(|kind| kind as u16));
        node.shutdown().await;
    }
}
