//! Compressed segments: under power cuts, beside erasures, and damaged.

use std::io;
use std::path::Path;

use scribe_proof::erasure::Erasure;
use scribe_scale::variants;

use super::erasing::{DIR, compare, erasure, files, filled, frames_with, open_on, pass};
use super::model::*;
use crate::compress::format::{decompress, is_compressed};
use crate::ledger::level::FormatLevel;
use crate::store::segment::frame::FrameKind;
use crate::store::view::Store;
use crate::store::{Finished, SegmentCondition};
use crate::world::disk::simulated::SimDisk;
use crate::world::disk::{Disk as _, Open};

fn ledger() -> (SimDisk, Model, [Erasure; 1]) {
    let (model, erasures) = (Model::of(&some_ops(30)), [erasure(3, 40)]);
    let mut frames = frames_with(&model, &erasures);
    let level = frames.iter_mut().find(|frame| frame.kind == FrameKind::Level).unwrap();
    level.public = FormatLevel::COMPRESSION.get().to_be_bytes().to_vec().into();
    (filled(&frames), model, erasures)
}

fn compress_all(store: &Store) -> io::Result<()> {
    while let Some(number) = store.next_to_compress(usize::MAX) {
        store.compress_segment(number)?;
    }
    Ok(())
}

fn plain_files(disk: &SimDisk, store: &Store) -> Vec<Vec<u8>> {
    let plain = |file: Vec<u8>| {
        if is_compressed(&file) { decompress(&file, 1 << 20).unwrap() } else { file }
    };
    files(disk, store).into_iter().map(plain).collect()
}

#[test]
fn nothing_is_compressed_below_its_level() {
    let store = open_on(&filled(&frames_with(&Model::of(&some_ops(30)), &[erasure(3, 40)])));
    assert!(store.log().sealed().len() > 2);
    assert_eq!(store.next_to_compress(usize::MAX), None);
}

#[test]
fn power_cut_at_any_step_of_compression_and_erasing_loses_nothing() {
    let (before, model, erasures) = ledger();
    let never_compressed = before.kill();
    let store = open_on(&never_compressed);
    pass(&store).unwrap();
    let wanted = files(&never_compressed, &store);
    let work = |store: &Store| compress_all(store).and_then(|()| pass(store));
    for step in 0.. {
        let disk = before.kill();
        let store = open_on(&disk);
        disk.crash_at(disk.operations() + step);
        let has_ended = work(&store).is_ok();
        store.shutdown();
        for image in variants(step, [disk.crash(step), disk.kill()]) {
            let store = open_on(&image);
            compare(&store, &model, &erasures);
            work(&store).unwrap_or_else(|error| panic!("step {step}: {error}"));
            assert!(plain_files(&image, &store) == wanted, "step {step}");
            let stored = files(&image, &store);
            let compressed: Vec<bool> = stored.iter().map(|file| is_compressed(file)).collect();
            assert!(
                compressed[0] && compressed.ends_with(&[false, false]),
                "step {step}: {compressed:?}"
            );
            assert_eq!(store.log().sealed_bytes_here(), stored.concat().len() as u64);
            store.shutdown();
        }
        if has_ended {
            assert!(step > 30, "{step} steps");
            break;
        }
    }
}

#[test]
fn changed_bit_in_an_open_compressed_file_is_found_and_repaired() {
    let (disk, model, erasures) = ledger();
    let store = open_on(&disk);
    let (plain, path) = (files(&disk, &store).remove(0), segment_path(&store, Path::new(DIR), 0));
    // Both magics, the lengths, the table, its CRC, and the block.
    for offset in [0, 4, 9, 23, 26, 31, 33, 38, 44, 300] {
        compress_all(&store).unwrap();
        assert!(is_compressed(&files(&disk, &store)[0]));
        store.scrub_segment(0).unwrap();
        disk.flip(&path, offset, 0x10);
        assert!(store.scrub_segment(0).is_err(), "byte {offset}");
        assert!(
            matches!(store.check_segment(0).unwrap(), SegmentCondition::Segment(_)),
            "byte {offset}"
        );
        let repair = store.repair(0).unwrap();
        repair.append(0, &plain).unwrap();
        assert!(matches!(repair.finish().unwrap(), Finished::Repaired(_)));
        compare(&store, &model, &erasures);
    }
}

#[test]
fn full_disk_leaves_the_plain_files() {
    let (disk, ..) = ledger();
    let store = open_on(&disk);
    let old = files(&disk, &store);
    disk.set_capacity(Some(disk.used_bytes()));
    assert_eq!(compress_all(&store).unwrap_err().kind(), io::ErrorKind::StorageFull);
    assert!(files(&disk, &store) == old);
    disk.set_capacity(None);
    compress_all(&store).unwrap();
    assert!(files(&disk, &store) != old && plain_files(&disk, &store) == old);
}

#[test]
fn manifest_that_has_lost_the_record_of_a_compressed_file_is_rebuilt() {
    let (disk, model, erasures) = ledger();
    let store = open_on(&disk);
    compress_all(&store).unwrap();
    let sealed = store.log().sealed();
    store.shutdown();
    let manifest = disk.open(&Path::new(DIR).join("MANIFEST"), Open::READ_WRITE).unwrap();
    manifest.set_len(100).unwrap();
    let store = open_on(&disk);
    assert_eq!(store.log().sealed(), sealed);
    compare(&store, &model, &erasures);
}

#[test]
fn compression_keeps_the_order_of_eviction() {
    let store = open_on(&ledger().0);
    store.log().purge(store.log().sealed().last().unwrap().last_log_id).unwrap();
    let before = store.log().evictable();
    compress_all(&store).unwrap();
    assert!(before.len() > 2 && store.log().evictable() == before);
}

#[test]
fn mark_is_no_damage_while_its_erase_entry_is_still_to_come() {
    let disk = ledger().0;
    let leader = open_on(&disk);
    pass(&leader).unwrap();
    let (sealed, joining) = (leader.log().sealed(), open_on(&SimDisk::new()));
    let staging = joining.staging();
    staging.missing(&sealed[..1]).unwrap();
    staging.write(0, 0, &files(&disk, &leader)[0]).unwrap();
    staging.finish(&sealed[0], |_, _| {}).unwrap();
    joining.install(&sealed[..1]).unwrap();
    assert!(joining.scrub_segment(0).is_err());
    joining.await_erasures(sealed.last().unwrap().footer.end_size);
    joining.scrub_segment(0).unwrap();
}
