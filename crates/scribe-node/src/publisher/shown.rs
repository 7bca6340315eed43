//! Which signatures a shown checkpoint has, and which checkpoints are kept.
//!
//! Any member can send a note, and a holder of the ledger key can put any lines under it. So only lines that verify
//! under a known key are kept: the ledger's, the nodes' announced ones, and those of configured witnesses. This
//! limits the number of lines, and no line can spoil the note for a client.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use scribe_proof::checkpoint::SignedCheckpoint;
use scribe_proof::cosignature;
use scribe_proof::index::TreeSize;
use scribe_proof::key::{KeyType, VerifierKey};
use scribe_proof::note::Note;

use super::Published;

/// Most checkpoints of states that still collect cosignatures: several of each index.
const STATES_KEPT: usize = 64;

/// The checkpoint with only those signature lines that verify under one of `keys`, one for each key. The caller has
/// already checked all lines of the key `verified`.
pub(super) fn with_known_lines<'a>(
    signed: &SignedCheckpoint,
    keys: impl IntoIterator<Item = &'a VerifierKey>,
    verified: Option<&VerifierKey>,
) -> Option<SignedCheckpoint> {
    let Note { text, signatures } = signed.note();
    let mut known = Note { text: text.clone(), signatures: Vec::new() };
    for key in keys {
        let good =
            signatures.iter().filter(|line| line.is_by(key)).find(|line| match key.key_type() {
                _ if Some(key) == verified => true,
                KeyType::Cosignature => cosignature::verify(text, key, line).is_ok(),
                KeyType::Ed25519 => {
                    let alone = Note { text: text.clone(), signatures: vec![(*line).clone()] };
                    alone.verify(key) == Ok(true)
                }
            });
        if let Some(line) = good {
            known.add_signature(line.clone()).ok()?;
        }
    }
    SignedCheckpoint::from_note(known).ok()
}

/// `shown` with the signatures that only `other` has. `None` if there are none, or if the texts differ.
pub(super) fn merged(shown: &str, other: &str) -> Option<String> {
    let mut shown = SignedCheckpoint::parse(shown).ok()?;
    let other = SignedCheckpoint::parse(other).ok()?;
    if shown.note().text != other.note().text {
        return None;
    }
    let mut grown = false;
    for line in &other.note().signatures {
        let has = shown
            .note()
            .signatures
            .iter()
            .any(|has| has.key_id == line.key_id && has.name == line.name);
        if !has {
            shown.add_signature(line.clone()).ok()?;
            grown = true;
        }
    }
    grown.then(|| shown.to_text())
}

/// The ids of the nodes whose names a note has below its text. It verifies nothing.
pub(crate) fn cosigning_nodes<'a>(
    note: &'a str,
    origin: &'a str,
) -> impl Iterator<Item = u64> + 'a {
    let lines = note.rsplit_once("\n\n").map_or("", |(_, signatures)| signatures).lines();
    lines.filter_map(move |line| {
        line.split(' ').nth(1)?.strip_prefix(origin)?.strip_prefix("/node/")?.parse().ok()
    })
}

pub(super) fn count_lines<'a>(
    note: &SignedCheckpoint,
    keys: impl IntoIterator<Item = &'a VerifierKey>,
) -> usize {
    let lines = &note.note().signatures;
    keys.into_iter().filter(|key| lines.iter().any(|line| line.is_by(key))).count()
}

/// For each number of external cosignatures, the largest checkpoint that has as many, for receipts. A witness may
/// answer when the next checkpoint is shown already.
#[derive(Debug, Default)]
pub(super) struct Witnessed {
    by_count: Mutex<BTreeMap<usize, Arc<Published>>>,
    /// The last checkpoints that end with a state. A caller may still wait for one when the next is made.
    states: Mutex<BTreeMap<TreeSize, Arc<Published>>>,
}

impl Witnessed {
    /// Keeps a checkpoint with `count` external cosignatures, unless a larger one with as many is kept.
    pub(crate) fn keep(
        &self,
        mut published: Published,
        count: impl Fn(&SignedCheckpoint) -> usize,
    ) {
        let mut kept = self.by_count.lock();
        if let Some(other) = kept.values().find(|other| other.size == published.size)
            && let Some(note) = merged(&published.note, &other.note)
        {
            published.note = note;
        }
        let count = SignedCheckpoint::parse(&published.note).map_or(0, |signed| count(&signed));
        let better = kept.range(count..).any(|(_, other)| other.size >= published.size);
        if count == 0 || better {
            return;
        }
        // Drop what has no more cosignatures and covers no more.
        kept.retain(|with, other| *with > count || other.size > published.size);
        kept.insert(count, Arc::new(published));
    }

    /// Keeps the checkpoint of a state. Returns it with all signatures that have come so far.
    pub(crate) fn keep_state(&self, mut published: Published) -> Published {
        let mut states = self.states.lock();
        for other in self.of_size(published.size).iter().chain(states.get(&published.size)) {
            if let Some(note) = merged(&published.note, &other.note) {
                published.note = note;
            }
        }
        states.insert(published.size, Arc::new(published.clone()));
        if states.len() > STATES_KEPT {
            states.pop_first();
        }
        published
    }

    pub(crate) fn state(&self, size: TreeSize) -> Option<Arc<Published>> {
        self.states.lock().get(&size).cloned()
    }

    pub(crate) fn of_size(&self, size: TreeSize) -> Option<Arc<Published>> {
        let kept = self.by_count.lock();
        kept.values().find(|kept| kept.size == size).cloned()
    }

    /// The kept checkpoint with the most external cosignatures that covers `size` leaves.
    pub(crate) fn covering(&self, size: TreeSize) -> Option<Arc<Published>> {
        let kept = self.by_count.lock();
        let mut most_first = kept.values().rev();
        most_first.find(|kept| kept.size >= size).cloned()
    }
}

#[cfg(test)]
mod tests {
    use scribe_proof::checkpoint::Checkpoint;
    use scribe_proof::hash::leaf_hash;
    use scribe_proof::key::SigningKey;
    use scribe_proof::note::Signature;

    use super::*;

    const ORIGIN: &str = "example.com/ledger";

    fn ledger() -> SigningKey {
        SigningKey::from_seed(ORIGIN, &[1; 32]).unwrap()
    }

    fn witness(seed: u8) -> SigningKey {
        SigningKey::cosigner_from_seed(&format!("witness.example/{seed}"), &[seed; 32]).unwrap()
    }

    fn signed(size: u64, cosigners: &[&SigningKey]) -> SignedCheckpoint {
        let checkpoint = Checkpoint::new(ORIGIN, TreeSize::new(size), leaf_hash(b"x"));
        let mut signed = SignedCheckpoint::sign(checkpoint, &[&ledger()]).unwrap();
        let text = signed.note().text.clone();
        for key in cosigners {
            let line = cosignature::sign(&text, key, 1_000).unwrap();
            signed.add_signature(line).unwrap();
        }
        signed
    }

    fn published(size: u64, cosigners: &[&SigningKey]) -> Published {
        Published {
            size: TreeSize::new(size),
            root: leaf_hash(b"x"),
            note: signed(size, cosigners).to_text(),
        }
    }

    #[test]
    fn only_lines_that_verify_under_known_keys_are_kept() {
        let (known, unknown, forged) = (witness(2), witness(3), witness(4));
        let mut note = signed(7, &[&known, &unknown]);
        let text = note.note().text.clone();
        // A line by a known key, over another text.
        let elsewhere = cosignature::sign("another text\n", &forged, 1_000).unwrap();
        note.add_signature(elsewhere).unwrap();
        for at in 0..100 {
            note.add_signature(Signature {
                name: "example.com/hostile".to_owned(),
                key_id: at,
                bytes: vec![7; 72],
            })
            .unwrap();
        }
        let keys = [&ledger(), &known, &forged].map(|key| key.verifier_key().clone());
        let kept = with_known_lines(&note, &keys, None).unwrap();
        assert_eq!(kept.note().text, text);
        let names: Vec<&str> =
            kept.note().signatures.iter().map(|line| line.name.as_str()).collect();
        assert_eq!(names, [ORIGIN, "witness.example/2"]);
        assert!(kept.verify(ledger().verifier_key()).is_ok());
    }

    #[test]
    fn good_line_is_found_after_a_bad_one_of_the_same_key() {
        let key = witness(2);
        let good = signed(7, &[&key]);
        let mut note = good.note().clone();
        let mut bad = note.signatures[1].clone();
        bad.bytes[20] ^= 1;
        note.signatures.insert(0, bad);
        let note = SignedCheckpoint::from_note(note).unwrap();
        let keys = [&ledger(), &key].map(|key| key.verifier_key().clone());
        assert_eq!(with_known_lines(&note, &keys, None).unwrap().to_text(), good.to_text());
    }

    #[test]
    fn note_without_known_lines_loses_all_signatures() {
        let key = witness(2).verifier_key().clone();
        // `from_note` accepts that. As text, a note needs a line: callers have checked the ledger's.
        let kept = with_known_lines(&signed(7, &[]), [&key], None).unwrap();
        assert!(kept.note().signatures.is_empty());
    }

    #[test]
    fn only_notes_over_the_same_text_are_merged() {
        let (a, b) = (witness(2), witness(3));
        let merged_note = merged(&signed(7, &[&a]).to_text(), &signed(7, &[&b]).to_text());
        assert_eq!(merged_note, Some(signed(7, &[&a, &b]).to_text()));
        let both = signed(7, &[&a, &b]).to_text();
        assert_eq!(merged(&both, &signed(7, &[&b]).to_text()), None);
        assert_eq!(merged(&both, &signed(8, &[&witness(4)]).to_text()), None);
    }

    #[test]
    fn largest_checkpoint_for_each_number_of_cosignatures_is_kept() {
        let (a, b) = (witness(2), witness(3));
        let keys = [&a, &b].map(|key| key.verifier_key().clone());
        let witnessed = Witnessed::default();
        let keep = |size, cosigners: &[&SigningKey]| {
            witnessed.keep(published(size, cosigners), |note| count_lines(note, &keys));
        };
        let covering = |size| witnessed.covering(TreeSize::new(size)).map(|kept| kept.size.get());
        keep(5, &[]);
        keep(5, &[&witness(4)]);
        assert_eq!(covering(1), None, "without a witness's line there is nothing to keep");
        keep(10, &[&a]);
        keep(8, &[&a, &b]);
        // More cosignatures first; a larger checkpoint where that one is too small.
        assert_eq!((covering(8), covering(9), covering(11)), (Some(8), Some(10), None));
        // Smaller with fewer: not kept.
        keep(7, &[&b]);
        assert_eq!(witnessed.of_size(TreeSize::new(7)), None);
        // Larger with as many: replaces the others.
        keep(12, &[&a, &b]);
        assert_eq!((covering(1), covering(12)), (Some(12), Some(12)));
        assert_eq!(witnessed.by_count.lock().len(), 1);
        keep(20, &[&a]);
        assert_eq!((covering(12), covering(13)), (Some(12), Some(20)));
        // Two late cosignatures, each on the bare checkpoint, are merged.
        keep(20, &[&b]);
        let kept = witnessed.covering(TreeSize::new(1)).unwrap();
        assert_eq!(kept.note, signed(20, &[&b, &a]).to_text());
        assert_eq!(witnessed.by_count.lock().len(), 1);
    }
}
