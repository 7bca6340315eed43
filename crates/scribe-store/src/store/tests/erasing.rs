//! The pass of an erasure, with a power cut at each of its disk operations.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use scribe_proof::erasure::{Action, Erasure, Ground, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::{Leaf, LeafKind, SystemKind};

use super::model::*;
use crate::ledger::batch::{Batch, BatchBuilder, ZEROS, parse_refusals};
use crate::ledger::level::FormatLevel;
use crate::store::log::evicted::Elsewhere;
use crate::store::pass::Pass;
use crate::store::segment::format::SealedSegment;
use crate::store::segment::frame::{Frame, FrameKind, LogId};
use crate::store::segment::reader::PlacedFrame;
use crate::store::view::Store;
use crate::store::view::index::IndexKind;
use crate::store::{Finished, SegmentCondition};
use crate::world::disk::simulated::SimDisk;
use crate::world::disk::{Disk as _, DiskFile, Open};

pub(super) const DIR: &str = "/data";

/// The frames of a model, and after them each erasure with a roll.
pub(super) fn frames_with(model: &Model, erasures: &[Erasure]) -> Vec<Frame> {
    let mut frames = model.frames.clone();
    let blank = frames.iter().find(|frame| frame.kind == FrameKind::Blank).unwrap().clone();
    let level = FormatLevel::ERASURE.get().to_be_bytes().to_vec().into();
    frames.push(Frame { kind: FrameKind::Level, public: level, ..blank.clone() });
    for (index, erasure) in (model.leaves.len() as u64..).zip(erasures) {
        let (mut batch, body) = (BatchBuilder::new(), erasure.to_body());
        let (kind, subtype) = (LeafKind::System, SystemKind::Erasure as u16);
        let leaf = Leaf {
            kind,
            subtype,
            timestamp_ms: 9_000,
            key: &erasure.keys.start,
            body: &body,
            ..Leaf::PUT
        };
        batch.push(&leaf.encode().unwrap(), None);
        let ((public, private), first_leaf) = (batch.finish(), LeafIndex::new(index));
        frames.push(Frame {
            kind: FrameKind::Entries,
            first_leaf,
            count: 1,
            public,
            private,
            ..blank.clone()
        });
        frames.push(Frame { kind: FrameKind::Roll, ..blank.clone() });
    }
    let numbered =
        (0..).zip(frames).map(|(index, frame)| Frame { log_id: LogId::new(2, index), ..frame });
    numbered.collect()
}

pub(super) fn erasure(key: u8, below: u64) -> Erasure {
    let action =
        Action::Erase { ground: Ground::Request, below: TreeSize::new(below), only_last: false };
    Erasure::new(action, Keys::one(&key_bytes(key)))
}

pub(super) fn open_on(disk: &SimDisk) -> Store {
    open(Arc::new(disk.clone()), Path::new(DIR), IndexKind::Memory).0
}

pub(super) fn pass(store: &Store) -> io::Result<()> {
    let (below, (from, _)) = (store.sealed_erasures()?, store.carried_out());
    let pass = Pass::of_files(store);
    assert_eq!(pass.from, from);
    for number in pass.left(store, below)? {
        store.erase_in_segment(number, below)?;
        Pass { below, next: number + 1, ..pass }.save(store)?;
    }
    store.files_erased(below)?;
    store.erase_in_key_index(below)
}

pub(super) fn files(disk: &SimDisk, store: &Store) -> Vec<Vec<u8>> {
    let paths =
        (0..store.log().sealed().len()).map(|number| segment_path(store, Path::new(DIR), number));
    paths.map(|path| disk.bytes(&path).unwrap()).collect()
}

/// Each value is that of the model, unless one of the erasures covers it.
pub(super) fn compare(store: &Store, model: &Model, erasures: &[Erasure]) {
    for (index, (leaf, value, _)) in (0..).map(LeafIndex::new).zip(&model.leaves) {
        let is_covered =
            erasures.iter().any(|erasure| erasure.covers(&Leaf::parse(leaf).unwrap(), index));
        let entry = store.entry(index).unwrap().unwrap();
        assert_eq!(entry.erased_by.is_some(), is_covered, "entry {index}");
        assert_eq!(
            entry.private.map(|private| private.value),
            value.clone().filter(|_| !is_covered)
        );
    }
}

fn all_frames(store: &Store) -> Vec<PlacedFrame> {
    let mut all = Vec::new();
    for segment in store.log().sealed().iter() {
        let mut frames = store.log().frames_of(segment).unwrap();
        all.extend(std::iter::from_fn(|| frames.next_frame().unwrap()));
    }
    all
}

pub(super) fn filled(frames: &[Frame]) -> SimDisk {
    let disk = SimDisk::new();
    let store = open_on(&disk);
    feed(&store, frames).unwrap();
    settle(&store);
    store.shutdown();
    disk
}

/// An archive with one segment.
#[derive(Debug)]
struct ArchivedFile(Arc<dyn DiskFile>);

impl Elsewhere for ArchivedFile {
    fn open(&self, _: &SealedSegment) -> Arc<dyn DiskFile> {
        Arc::clone(&self.0)
    }
}

#[test]
fn scrub_calls_no_segment_good_while_the_erasures_are_unknown() {
    let disk = filled(&frames_with(&Model::of(&some_ops(60)), &[erasure(3, 70)]));
    let store = open_on(&disk);
    let file = disk.open(&segment_path(&store, Path::new(DIR), 0), Open::READ).unwrap();
    store.log().set_elsewhere(Arc::new(ArchivedFile(file)));
    let segment = store.log().sealed_records()[0].clone();
    store.check_archived(&segment).unwrap();
    store.0.mask.is_known.store(false, Ordering::Release);
    let error = store.check_archived(&segment).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::HostUnreachable, "{error}");
    let wrapped =
        io::Error::from(crate::store::error::StoreError::io("check", Path::new(DIR), error));
    let cause = crate::not_ready::cause_of(&wrapped).map(|work| work.cause);
    assert_eq!(cause, Some(crate::not_ready::Cause::RebuildingKeyIndex));
}

#[test]
fn files_lose_covered_records_their_fingerprints_and_all_strays() {
    let (model, erasures) = (Model::of(&some_ops(60)), [erasure(3, 70), erasure(6, 40)]);
    let store = open_on(&filled(&frames_with(&model, &erasures)));
    pass(&store).unwrap();
    let mut seen = [0; 4];
    for placed in all_frames(&store) {
        let frame = &placed.frame;
        let Ok(batch) =
            Batch::parse(frame.count as usize, frame.public.clone(), frame.private.clone())
        else {
            for refusal in parse_refusals(&frame.private).unwrap_or_default() {
                assert_eq!(refusal.fingerprint, ZEROS);
                seen[0] += 1;
            }
            continue;
        };
        let is_gone = |slot: usize| {
            let (leaf, index) =
                (batch.leaf(slot).unwrap(), LeafIndex::new(frame.first_leaf.get() + slot as u64));
            !placed.takes_leaves
                || erasures.iter().any(|it| it.covers(&Leaf::parse(&leaf).unwrap(), index))
        };
        (0..batch.count()).for_each(|slot| assert_eq!(batch.is_marked(slot), is_gone(slot)));
        for digest in batch.digests() {
            let is_gone = is_gone(digest.first.into());
            assert_eq!(
                (digest.fingerprint == ZEROS, digest.key_hash == ZEROS),
                (is_gone, !placed.takes_leaves)
            );
            seen[1 + usize::from(is_gone) + usize::from(!placed.takes_leaves)] += 1;
        }
    }
    assert!(seen.iter().all(|count| *count > 0), "{seen:?}");
    compare(&store, &model, &erasures);
    store.check(|_, _| {}).unwrap();
}

#[test]
fn power_cut_at_any_step_of_a_pass_loses_nothing_else() {
    let (model, erasures) = (Model::of(&some_ops(40)), [erasure(3, 50), erasure(6, 40)]);
    let frames = frames_with(&model, &erasures);
    let before = filled(&frames);

    // One pass for each erasure gives the same bytes as one for both.
    let whole = filled(&frames[..frames.len() - 2]);
    let store = open_on(&whole);
    pass(&store).unwrap();
    apply_rest(&store, &frames[..frames.len() - 2]).unwrap();
    feed(&store, &frames[frames.len() - 2..]).unwrap();
    settle(&store);
    pass(&store).unwrap();
    let wanted = files(&whole, &store);

    for step in 0.. {
        let disk = before.kill();
        let store = open_on(&disk);
        disk.crash_at(disk.operations() + step);
        let has_ended = pass(&store).is_ok();
        store.shutdown();
        for image in [disk.crash(step), disk.crash(!step), disk.kill()] {
            let store = open_on(&image);
            compare(&store, &model, &erasures);
            store.check(|_, _| {}).unwrap_or_else(|error| panic!("step {step}: {error}"));
            if has_ended || store.carried_out().0 > TreeSize::EMPTY {
                assert!(files(&image, &store) == wanted, "step {step}: it was noted too early");
            }
            pass(&store).unwrap();
            assert!(files(&image, &store) == wanted, "step {step}");
            assert_eq!(image.bytes(&Path::new(DIR).join("erasing.part")), None);
            store.shutdown();
        }
        if has_ended {
            assert!(step > 20, "{step} steps");
            break;
        }
    }
}

#[test]
fn repair_filters_an_old_copy_and_refuses_a_changed_one() {
    let (model, erasures) = (Model::of(&some_ops(40)), [erasure(3, 50)]);
    let disk = filled(&frames_with(&model, &erasures));
    let store = open_on(&disk);
    let old = files(&disk, &store).swap_remove(0);
    pass(&store).unwrap();
    let new = files(&disk, &store).swap_remove(0);
    assert!(old != new);
    let repair_from = |copy: &[u8]| {
        let repair = store.repair(0).unwrap();
        repair.clear();
        repair.append(0, copy).unwrap();
        repair.finish().unwrap()
    };
    assert!(matches!(repair_from(&old), Finished::Repaired(_)));
    assert!(files(&disk, &store)[0] == new);

    // Both have CRCs that fit: another value, and a mark that no erasure covers.
    let unmarked = |placed: &PlacedFrame| {
        let batch = placed.entries().unwrap()?;
        let slot = (0..batch.count())
            .find(|slot| batch.opening(*slot).is_some_and(|it| it.value.len() > 9))?;
        batch.record_range(slot)
    };
    let (placed, record) = all_frames(&store)
        .into_iter()
        .find_map(|it| unmarked(&it).map(|record| (it, record)))
        .unwrap();
    let mark = [&crate::ledger::batch::MARK[..], &vec![0; record.len() - 18]].concat();
    let mut changed = placed.frame.private[record.clone()].to_vec();
    *changed.last_mut().unwrap() ^= 1;
    for forged in [mark, changed] {
        let (mut copy, mut private) = (new.clone(), placed.frame.private.to_vec());
        private[record.clone()].copy_from_slice(&forged);
        crate::store::segment::erased::overwrite(
            &mut copy[placed.position.offset as usize..],
            &placed.frame,
            &private,
        );
        assert!(matches!(repair_from(&copy), Finished::Wrong(_)));
    }
    assert_eq!(store.check_segment(0).unwrap(), SegmentCondition::Sound);
    compare(&store, &model, &erasures);
}

#[test]
fn full_disk_stops_a_pass_until_there_is_space() {
    let (model, erasures) = (Model::of(&some_ops(40)), [erasure(3, 50)]);
    let disk = filled(&frames_with(&model, &erasures));
    let store = open_on(&disk);
    let old = files(&disk, &store);
    disk.set_capacity(Some(disk.used_bytes()));
    assert_eq!(pass(&store).unwrap_err().kind(), io::ErrorKind::StorageFull);
    assert!(files(&disk, &store) == old && store.carried_out().0 == TreeSize::EMPTY);
    compare(&store, &model, &erasures);
    disk.set_capacity(None);
    pass(&store).unwrap();
    assert!(files(&disk, &store) != old);
    compare(&store, &model, &erasures);
}

/// A damaged last record looks like a torn one, and is cut. Then the store seals its segment again.
#[test]
fn erased_segment_keeps_its_hash_when_the_manifest_loses_its_record() {
    let (model, erasures) = (Model::of(&some_ops(4)), [erasure(3, 5)]);
    let frames = frames_with(&model, &erasures);
    let disk = filled(&frames);
    let store = open_on(&disk);
    let whole = files(&disk, &store);
    pass(&store).unwrap();
    let (sealed, erased) = (store.log().sealed(), files(&disk, &store));
    assert!(erased.last() != whole.last(), "the erasure must change the newest segment");
    store.shutdown();
    let manifest = disk.open(&Path::new(DIR).join("MANIFEST"), Open::READ_WRITE).unwrap();
    manifest.write_all_at(&[0xa5; 8], manifest.len().unwrap() - 32).unwrap();

    let store = open_on(&disk);
    assert_eq!(store.log().sealed().len(), sealed.len() - 1);
    apply_rest(&store, &frames).unwrap();
    settle(&store);
    assert_eq!(store.log().sealed(), sealed);
    assert!(files(&disk, &store) == erased);
    compare(&store, &model, &erasures);
}

#[test]
fn pass_goes_on_behind_its_last_segment_unless_a_newer_erasure_needs_it() {
    let (model, erasures) = (Model::of(&some_ops(60)), [erasure(3, 70), erasure(6, 40)]);
    let frames = frames_with(&model, &erasures);
    let disk = filled(&frames[..frames.len() - 2]);
    let store = open_on(&disk);
    let below = store.sealed_erasures().unwrap();
    let all = Pass::of_files(&store).left(&store, below).unwrap();
    store.erase_in_segment(all[0], below).unwrap();
    Pass { from: TreeSize::EMPTY, below, next: all[1] }.save(&store).unwrap();
    store.shutdown();

    let store = open_on(&disk.kill());
    assert_eq!(Pass::of_files(&store).left(&store, below).unwrap(), all[1..]);
    apply_rest(&store, &frames[..frames.len() - 2]).unwrap();
    feed(&store, &frames[frames.len() - 2..]).unwrap();
    settle(&store);
    let left = Pass::of_files(&store).left(&store, store.sealed_erasures().unwrap()).unwrap();
    assert_eq!(left[..all.len()], all);
}

#[test]
fn puts_among_some_leaves_are_those_of_the_model() {
    let model = Model::of(&some_ops(60));
    let store = open_on(&filled(&model.frames));
    let (all, size) = (Keys::between(&[0], None), store.applied_size().get());
    let leaves: Vec<_> =
        model.leaves.iter().take(size as usize).map(|it| Leaf::parse(&it.0).unwrap()).collect();
    for (range, all_current) in [(0..size, false), (9..30, false), (9..30, true), (30..30, true)] {
        let is_current =
            |at: usize| leaves[at + 1..].iter().all(|later| later.key != leaves[at].key);
        let is_wanted = |at: &usize| {
            let start = if all_current && is_current(*at) { 0 } else { range.start };
            leaves[*at].kind == LeafKind::Put && (start..range.end).contains(&(*at as u64))
        };
        let mut wanted: Vec<_> = (0..leaves.len())
            .rev()
            .filter(is_wanted)
            .map(|at| (leaves[at].key.to_vec(), at as u64, is_current(at)))
            .collect();
        wanted.sort_by(|one, other| one.0.cmp(&other.0));
        let found = store.fold_puts(&all, range.clone(), all_current, |found: &mut Vec<_>, put| {
            found.push((put.key.to_vec(), put.index.get(), put.is_current));
            Ok(())
        });
        assert_eq!(found.unwrap(), wanted, "{range:?}");
    }
}
