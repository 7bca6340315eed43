//! What the frames in flight change on top of the applied state.

use std::collections::VecDeque;

use ahash::HashMap;
use bytes::Bytes;
use scribe_proof::index::LeafIndex;

use super::InFlight;
use super::error::AppendError;
use super::submission::{Content, Idempotency, Unit};

pub(super) struct Overlay {
    pub(super) next_index: LeafIndex,
    pub(super) last_timestamp_ms: u64,
    pub(super) next_frame: u64,
    pub(super) frames: VecDeque<InFlight>,
    /// Newest version of each key that a frame in flight writes.
    pub(super) keys: HashMap<Bytes, InFlightVersion>,
    pub(super) idempotency: HashMap<[u8; 16], InFlightWrite>,
}

#[derive(Clone, Copy)]
pub(super) struct InFlightVersion {
    pub(super) index: LeafIndex,
    pub(super) deleted: bool,
    pub(super) frame: u64,
    pub(super) unit: usize,
}

pub(super) struct InFlightWrite {
    pub(super) fingerprint: [u8; 16],
    pub(super) frame: u64,
    pub(super) state: InFlightState,
}

pub(super) enum InFlightState {
    /// The write is this unit of the frame.
    Placed { unit: usize },
    /// The frame uses up the key.
    Refused(AppendError),
}

impl Overlay {
    pub(super) fn frame_mut(&mut self, number: u64) -> Option<&mut InFlight> {
        self.frames.iter_mut().find(|frame| frame.number == number)
    }

    /// Notes a write whose key `frame` uses up.
    pub(super) fn refuse(&mut self, idempotency: Idempotency, frame: u64, error: &AppendError) {
        let write = InFlightWrite {
            fingerprint: idempotency.fingerprint,
            frame,
            state: InFlightState::Refused(error.clone()),
        };
        self.idempotency.insert(idempotency.key_hash, write);
    }

    pub(super) fn place(&mut self, unit: &Unit, frame: u64, position: usize) {
        for prepared in &unit.operations {
            let deleted = match &prepared.content {
                Content::Check => continue,
                Content::Put { .. } => false,
                Content::Delete { .. } => true,
                Content::System { .. } | Content::Rotation { .. } | Content::Carried(_) => {
                    self.next_index = self.next_index.next();
                    continue;
                }
            };
            let version =
                InFlightVersion { index: self.next_index, deleted, frame, unit: position };
            self.keys.insert(prepared.key.clone(), version);
            self.next_index = self.next_index.next();
        }
        if let Some(Idempotency { key_hash, fingerprint, .. }) = unit.idempotency {
            self.idempotency.insert(
                key_hash,
                InFlightWrite {
                    fingerprint,
                    frame,
                    state: InFlightState::Placed { unit: position },
                },
            );
        }
    }

    /// Removes an applied frame: the store has its changes now.
    pub(super) fn forget(&mut self, frame: &InFlight) {
        for placed in &frame.units {
            for prepared in &placed.unit.operations {
                // A later frame seldom has the key, so one search is mostly enough.
                if let Some((key, version)) = self.keys.remove_entry(&prepared.key)
                    && version.frame != frame.number
                {
                    self.keys.insert(key, version);
                }
            }
            if let Some(Idempotency { key_hash, .. }) = &placed.unit.idempotency {
                self.idempotency.remove(key_hash);
            }
        }
        for refusal in &frame.waiting {
            if let Some(Idempotency { key_hash, .. }) = &refusal.unit.idempotency
                && let Some(write) = self.idempotency.get(key_hash)
                && write.frame == frame.number
            {
                self.idempotency.remove(key_hash);
            }
        }
    }
}
