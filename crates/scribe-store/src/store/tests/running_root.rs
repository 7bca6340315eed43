//! Roots and proofs from recently hashed tiles equal the plain ones, and the running root confirms no flipped bit.

use std::path::Path;
use std::sync::Arc;

use scribe_proof::{Frontier, LeafIndex, TreeSize, consistency, inclusion};

use super::model::*;
use crate::store::ProofTree;
use crate::store::damage::is_damage;
use crate::store::view::Store;
use crate::store::view::index::IndexKind;
use crate::world::disk::simulated::SimDisk;

/// An empty store, and so many frames of one entry each.
fn empty_store_and_frames(count: usize) -> (Store, Model) {
    let (store, _) = open(Arc::new(SimDisk::new()), Path::new("/data"), IndexKind::Memory);
    (store, Model::of(&vec![FrameOp::Entries(vec![EntryOp::System]); count]))
}

fn flip_last_leaf_hash(store: &Store) {
    store.0.view.write().current.as_mut().unwrap().flip_last_leaf_hash();
}

fn confirms_stored_root(store: &Store, size: u64) -> std::io::Result<bool> {
    let size = TreeSize::new(size);
    store.running_root_confirms(size, &store.root_at(size)?)
}

#[test]
fn roots_and_proofs_equal_the_plain_ones_across_the_borders_of_tiles() {
    let (store, model) = empty_store_and_frames(520);
    let mut edge = Frontier::new();
    for (frame, hash) in model.frames.chunks(1).zip(model.hashes()) {
        feed(&store, frame).unwrap();
        edge.append(hash);
        let size = edge.size();
        let root = edge.root();
        assert_eq!(store.root_at(size).unwrap(), root);
        for earlier in [size.get() - 1, size.get() / 3] {
            assert!(confirms_stored_root(&store, earlier).unwrap());
            let old = TreeSize::new(earlier);
            let proof = consistency::prove(&ProofTree::stored(&store, size), old, size).unwrap();
            consistency::verify(old, &store.root_at(old).unwrap(), size, &root, &proof).unwrap();
        }
        let last = LeafIndex::new(size.get() - 1);
        let proof = inclusion::prove(&ProofTree::new(&store, size, &root, false), last, size);
        assert_eq!(proof.unwrap(), inclusion::prove(&store, last, size).unwrap());
    }
    store.shutdown();
}

#[test]
fn flipped_leaf_hash_is_not_confirmed_however_far_the_tree_has_grown() {
    let (store, model) = empty_store_and_frames(260);
    feed(&store, &model.frames[..250]).unwrap();
    assert!(confirms_stored_root(&store, 250).unwrap());
    flip_last_leaf_hash(&store);
    assert!(!confirms_stored_root(&store, 250).unwrap());
    feed(&store, &model.frames[250..253]).unwrap();
    assert!(!confirms_stored_root(&store, 250).unwrap());
    // The tile is full now. The hash above it is right, and so is each later root.
    feed(&store, &model.frames[253..]).unwrap();
    assert!(is_damage(&confirms_stored_root(&store, 250).unwrap_err()));
    assert!(confirms_stored_root(&store, 260).unwrap());
    store.shutdown();
}

#[test]
fn flipped_running_root_confirms_nothing() {
    let (store, model) = empty_store_and_frames(5);
    feed(&store, &model.frames).unwrap();
    let mut peaks = store.0.applier.lock().builder.frontier().peaks().to_vec();
    peaks[0].0[0] ^= 1;
    store.0.applier.lock().builder = Frontier::from_peaks(TreeSize::new(5), peaks).unwrap().into();
    assert!((1..=5).all(|size| !confirms_stored_root(&store, size).unwrap()));
    store.shutdown();
}
