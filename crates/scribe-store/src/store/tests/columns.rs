//! The files of columns under power cuts, on a full disk, and with damage.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use scribe_scale::variants;

use super::erasing::{DIR, erasure, filled, frames_with, open_on};
use super::model::*;
use crate::limits::REPAIR_RESERVE_BYTES;
use crate::store::segment::frame::Frame;
use crate::store::view::Store;
use crate::store::view::selecting::columns::inventory::ColumnPolicy;
use crate::world::disk::simulated::SimDisk;

fn summaries(disk: &SimDisk) -> BTreeMap<PathBuf, Vec<u8>> {
    let directory = Path::new(DIR).join("summaries");
    let paths = disk.files().into_iter().filter(|path| path.starts_with(&directory));
    paths.map(|path| (path.clone(), disk.bytes(&path).unwrap())).collect()
}

fn open_with_columns(disk: &SimDisk, frames: &[Frame]) -> Store {
    let store = open_on(disk);
    apply_rest(&store, frames).unwrap();
    store.set_column_policy(ColumnPolicy { is_enabled: true, keeps_evicted: true });
    store
}

/// A disk with columns for all segments, and its frames. Two more frames would erase a key.
fn with_columns() -> (SimDisk, Vec<Frame>, Vec<Frame>) {
    let events =
        FrameOp::Entries(Vec::from_iter((0..10).map(|key| EntryOp::Event { key: key % 4 })));
    let mut frames = frames_with(
        &Model::of(&[vec![FrameOp::Blank], vec![events; 14]].concat()),
        &[erasure(3, 100)],
    );
    let erasing = frames.split_off(frames.len() - 2);
    let disk = filled(&frames);
    let store = open_with_columns(&disk, &frames);
    store.tidy_columns(0).unwrap();
    while let Some(segment) = store.next_for_columns(false, 0) {
        store.build_columns(&segment).unwrap();
    }
    assert!(store.column_stats().segments >= 3);
    store.shutdown();
    (disk, frames, erasing)
}

#[test]
fn power_cut_at_any_step_of_a_rewrite_leaves_no_erased_value_behind_the_mark() {
    let (before, frames, erasing) = with_columns();
    let store = open_on(&before);
    apply_rest(&store, &frames).unwrap();
    feed(&store, &erasing).unwrap();
    settle(&store);
    store.shutdown();
    let (frames, stale) = ([frames, erasing].concat(), summaries(&before));

    let whole = before.kill();
    open_with_columns(&whole, &frames).tidy_columns(0).unwrap();
    let (wanted, mark) = (summaries(&whole), Path::new(DIR).join("summaries/checked"));
    assert!(wanted.keys().eq(stale.keys()));
    assert!(wanted.iter().filter(|(path, bytes)| stale[*path] != **bytes).count() >= 4);
    let is_clean = |disk: &SimDisk| {
        summaries(disk).iter().all(|(path, bytes)| *path == mark || wanted.get(path) == Some(bytes))
    };

    for step in 0.. {
        let disk = before.kill();
        let store = open_with_columns(&disk, &frames);
        disk.crash_at(disk.operations() + step);
        let _ = store.tidy_columns(0);
        let has_ended = !disk.crashed();
        store.shutdown();
        for image in variants(step, [disk.crash(step), disk.crash(!step), disk.kill()]) {
            let is_marked = image.bytes(&mark).as_ref() == Some(&wanted[&mark]);
            assert!(!is_marked || is_clean(&image), "step {step}: it was noted too early");
            let store = open_with_columns(&image, &frames);
            store.tidy_columns(0).unwrap();
            assert!(is_clean(&image), "step {step}");
            store.shutdown();
        }
        if has_ended {
            assert!(step > 10);
            break;
        }
    }
}

#[test]
fn columns_give_way_oldest_first_and_are_not_built_into_the_freed_space() {
    let (disk, frames, _) = with_columns();
    let store = open_with_columns(&disk, &frames);
    store.tidy_columns(0).unwrap();
    let (all, files) = (store.column_stats(), summaries(&disk));
    disk.set_capacity(Some(disk.used_bytes() + all.bytes));
    store.tidy_columns(0).unwrap();
    assert_eq!(store.column_stats(), all);

    assert!(store.free_up_space(all.bytes + 1) > all.bytes);
    let changed = summaries(&disk).into_iter().filter(|(path, bytes)| files[path] != *bytes);
    assert!(changed.map(|(path, _)| path).eq(files.keys().take(1).cloned()));
    assert!(store.next_for_columns(false, 0).is_none());

    store.tidy_columns(2 * all.bytes).unwrap();
    assert_eq!((store.column_stats().bytes, store.log().free_bytes()), (0, 2 * all.bytes));
}

#[test]
fn columns_give_way_to_the_copy_of_an_erasure_and_of_a_repair() {
    for is_repair in [false, true] {
        let (disk, frames, erasing) = with_columns();
        let store = open_with_columns(&disk, &frames);
        store.tidy_columns(0).unwrap();
        feed(&store, &erasing).unwrap();
        settle(&store);
        let needed = store.log().sealed_records()[0].file_length + REPAIR_RESERVE_BYTES;
        disk.set_capacity(Some(disk.used_bytes() + needed - 1));
        if is_repair {
            store.repair(0).unwrap();
        } else {
            assert!(store.erase_in_segment(0, store.applied_size()).unwrap().1);
        }
    }
}

#[test]
fn forbidden_columns_are_removed_even_if_their_days_are_damaged() {
    let (disk, frames, _) = with_columns();
    let first = summaries(&disk).into_keys().next().unwrap();
    assert!(disk.flip(&first, 0, 1));
    let store = open_with_columns(&disk, &frames);
    store.set_column_policy(ColumnPolicy::default());
    store.tidy_columns(0).unwrap();
    assert_eq!(disk.bytes(&first), None);
}
