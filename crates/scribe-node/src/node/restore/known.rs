//! Decides whether a restored ledger is complete, from the checkpoints that are known outside its log.
//!
//! If the old keys signed for a ledger that lacks signed entries, verifiers would see a divergent history. So a restore first
//! collects the sizes of the checkpoints that the archive, the witnesses and the operator have, and then compares them
//! with what it has restored. A client may still have a larger checkpoint.

use scribe_proof::witness::AddCheckpoint;
use scribe_proof::{SignedCheckpoint, TreeSize};
use scribe_protocol::witness::{NoCosignature, Witness, for_witnesses};

use super::Restored;
use crate::archive::cursor::LOG_PREFIX;
use crate::archive::{Bucket, BucketError};
use crate::node::options::NodeOptions;

/// Who has a checkpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CheckpointHolder {
    /// The archive, in its object `checkpoint`.
    Archive,
    /// The witness with this name.
    Witness(String),
    /// The operator, who has passed it to the restore.
    Operator,
}

/// A checkpoint outside the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownCheckpoint {
    /// Its tree size.
    pub size: TreeSize,
    /// Who has it.
    pub holder: CheckpointHolder,
}

/// A checkpoint that could not be collected. The restore continues without it.
#[derive(Debug)]
pub enum CheckGap {
    /// The archive's checkpoint is damaged.
    DamagedCheckpoint,
    /// No witness was asked, because a request needs a signed checkpoint and there is none.
    NoCheckpoint,
    /// No request for this witness can be built.
    CannotAsk {
        /// Its name.
        witness: String,
    },
    /// This witness did not report its tree size.
    NoAnswer {
        /// Its name.
        witness: String,
        /// The cause.
        error: NoCosignature,
    },
}

/// What it means that a known checkpoint has more entries than the whole archive had.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Shortfall {
    /// The archive grew during the restore, so the ledger is running.
    ArchiveHasGrown(KnownCheckpoint),
    /// Either the ledger is running and its archive lags, or entries are lost. The restore succeeds with a warning.
    Undecided(KnownCheckpoint),
    /// The restore must fail.
    Lost(KnownCheckpoint),
}

/// What was known before a restore began.
#[derive(Debug)]
pub struct KnownCheckpoints {
    in_archive: TreeSize,
    largest: KnownCheckpoint,
    /// The number of objects in the archive's log.
    pieces: usize,
}

impl KnownCheckpoints {
    /// Asks the archive and the witnesses of `options`. Call this before the entries are listed, because the ledger may be
    /// running, and sign more meanwhile.
    ///
    /// `given` is the operator's checkpoint. Its size counts only without the keys. With them,
    /// [`trust_checkpoint`](crate::node::repair::trust_checkpoint) verifies and compares it after the restore.
    ///
    /// # Errors
    /// The archive cannot be read.
    pub async fn collect(
        options: &NodeOptions,
        bucket: &Bucket,
        given: Option<&SignedCheckpoint>,
        has_keys: bool,
        warn: fn(CheckGap),
    ) -> Result<KnownCheckpoints, BucketError> {
        // A store that does not answer is not a store without a checkpoint.
        let archived = bucket.checkpoint().await?.transpose().unwrap_or_else(|_| {
            warn(CheckGap::DamagedCheckpoint);
            None
        });
        let in_archive = archived.as_ref().map_or(TreeSize::EMPTY, |it| it.checkpoint().size);
        let mut largest = KnownCheckpoint { size: in_archive, holder: CheckpointHolder::Archive };
        // A witness answers only to a signed checkpoint. The archive of a ledger with authentication may have none.
        match archived.as_ref().or(given) {
            Some(signed) => ask_witnesses(options, signed, &mut largest, warn).await,
            None if options.witnesses.is_empty() => {}
            None => warn(CheckGap::NoCheckpoint),
        }
        if let Some(size) = given.map(|given| given.checkpoint().size)
            && !has_keys
            && size > largest.size
        {
            largest = KnownCheckpoint { size, holder: CheckpointHolder::Operator };
        }
        let pieces = bucket.places(LOG_PREFIX, None).await?.len();
        Ok(KnownCheckpoints { in_archive, largest, pieces })
    }

    /// The number of entries that the ledger is known to have signed.
    pub fn largest_size(&self) -> TreeSize {
        self.largest.size
    }

    /// Whether the ledger had more entries, so that only new keys may sign.
    pub fn needs_new_keys(&self, restored: &Restored) -> bool {
        restored.cut || self.largest.size > restored.size
    }

    /// `None` if all known entries were restored, or the restore was meant to stop early. `means_to_sign` says whether
    /// the operator wants the old keys to sign again.
    ///
    /// # Errors
    /// The archive cannot be listed.
    pub async fn shortfall(
        &self,
        bucket: &Bucket,
        restored: &Restored,
        means_to_sign: bool,
    ) -> Result<Option<Shortfall>, BucketError> {
        if restored.cut || self.largest.size <= restored.size {
            return Ok(None);
        }
        let pieces = bucket.places(LOG_PREFIX, None).await?.len();
        Ok(Some(self.explain(restored.size, pieces, means_to_sign)))
    }

    fn explain(&self, restored: TreeSize, pieces: usize, means_to_sign: bool) -> Shortfall {
        let largest = self.largest.clone();
        if pieces > self.pieces {
            Shortfall::ArchiveHasGrown(largest)
        } else if means_to_sign {
            // A witness of a running ledger is usually ahead of the archive, so it fails only a restore that is meant to sign.
            Shortfall::Lost(largest)
        } else if self.in_archive > restored {
            // The archive's own checkpoint is uploaded after its entries.
            Shortfall::Lost(KnownCheckpoint {
                size: self.in_archive,
                holder: CheckpointHolder::Archive,
            })
        } else {
            Shortfall::Undecided(largest)
        }
    }
}

/// Raises `largest` to the largest tree size that a witness has cosigned.
async fn ask_witnesses(
    options: &NodeOptions,
    signed: &SignedCheckpoint,
    largest: &mut KnownCheckpoint,
    warn: fn(CheckGap),
) {
    for address in &options.witnesses {
        let name = address.key.name().to_owned();
        let (Ok(checkpoint), Ok(witness)) = (for_witnesses(signed), Witness::new(address.clone()))
        else {
            warn(CheckGap::CannotAsk { witness: name });
            continue;
        };
        let request = AddCheckpoint { old: TreeSize::EMPTY, proof: Vec::new(), checkpoint };
        // A proof from size 0 is refused with the size that the witness has.
        match witness.add_checkpoint(&request, options.world.now_ms() / 1_000).await {
            Err(NoCosignature::Conflict { size }) if size > largest.size => {
                *largest = KnownCheckpoint { size, holder: CheckpointHolder::Witness(name) };
            }
            Err(NoCosignature::Conflict { .. }) | Ok(_) => {}
            Err(error) => warn(CheckGap::NoAnswer { witness: name, error }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_witness_that_is_ahead_fails_only_a_restore_that_is_meant_to_sign() {
        let holder = CheckpointHolder::Witness("w".to_owned());
        let witness = KnownCheckpoint { size: TreeSize::new(9), holder };
        let archive = KnownCheckpoint { size: TreeSize::new(5), holder: CheckpointHolder::Archive };
        let known =
            KnownCheckpoints { in_archive: archive.size, largest: witness.clone(), pieces: 2 };
        let explain = |size, pieces, signs| known.explain(TreeSize::new(size), pieces, signs);
        assert_eq!(explain(5, 2, false), Shortfall::Undecided(witness.clone()));
        assert_eq!(explain(5, 2, true), Shortfall::Lost(witness.clone()));
        assert_eq!(explain(4, 2, false), Shortfall::Lost(archive));
        assert_eq!(explain(4, 3, true), Shortfall::ArchiveHasGrown(witness));
    }
}
