//! An unreadable page is damage like a changed byte: the node starts, and no acknowledged frame is lost silently.

use std::path::Path;
use std::sync::Arc;

use scribe_proof::index::TreeSize;
use scribe_proof::tree::HashReader;

use super::model::*;
use crate::store::error::StoreError;
use crate::store::incoming::replace::SegmentCondition;
use crate::store::log::lost_end::RestoreRule;
use crate::store::view::Store;
use crate::store::view::index::IndexKind;
use crate::store::view::options::OpenReport;
use crate::world::disk::Disk;
use crate::world::disk::simulated::SimDisk;

const DIR: &str = "/data";

/// The disk of a stopped node with several sealed segments and frames behind them.
fn stopped() -> (SimDisk, Model) {
    let model = Model::of(&some_ops(140));
    let disk = SimDisk::new();
    let (store, _) = open(Arc::new(disk.clone()), Path::new(DIR), IndexKind::Memory);
    feed(&store, &model.frames).unwrap();
    settle(&store);
    store.shutdown();
    (disk.kill(), model)
}

fn open_as(disk: &SimDisk, member: bool) -> Result<(Store, OpenReport), StoreError> {
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let mut options = options(IndexKind::Memory);
    options.restore =
        member.then_some(RestoreRule { signed: TreeSize::EMPTY, others_can_lead: |_, _| true });
    Store::open(shared, Path::new(DIR), IDENTITY, options)
}

/// For each page with content of each file: an image of the disk where that page is unreadable.
fn without_one_page(disk: &SimDisk) -> Vec<(String, SimDisk)> {
    let mut images = Vec::new();
    for path in disk.files() {
        let length = disk.bytes(&path).unwrap().len() as u64;
        for offset in (0..length).step_by(4_096) {
            let image = disk.kill();
            if image.lose(&path, offset) {
                images.push((format!("{} at {offset}", path.display()), image));
            }
        }
    }
    images
}

#[test]
fn member_starts_with_any_page_unreadable() {
    let (disk, model) = stopped();
    let (whole, _) = open_as(&disk.kill(), true).unwrap();
    let last = whole.log().last();
    whole.shutdown();
    let images = without_one_page(&disk);
    let (mut cut, mut sealed) = (0, 0);
    for (what, image) in &images {
        let (store, report) = open_as(image, true).unwrap_or_else(|e| panic!("{what}: {e}"));
        // A shorter log was marked for a resync, and only a shorter one.
        let shorter = store.log().last() != last;
        assert_eq!(store.is_restoring().unwrap(), shorter, "{what}");
        assert_eq!(report.log.lost.is_some(), shorter, "{what}");
        cut += usize::from(shorter);
        for number in 0..store.log().sealed().len() as u32 {
            sealed += usize::from(matches!(
                store.check_segment(number),
                Ok(SegmentCondition::Segment(_))
            ));
        }
        let next = store.log().last().map_or(0, |id| id.index.0 as usize + 1);
        apply_rest(&store, &model.frames[..next]).unwrap_or_else(|e| panic!("{what}: {e}"));
        store.shutdown();
        // Writing a page again makes it readable: only sealed segments still need a repair.
        let (store, report) = open_as(&image.kill(), false).unwrap();
        assert_eq!(report.tree_segments_rebuilt, 0, "{what}");
        assert_eq!(report.log.warnings, [""; 0], "{what}");
        store.shutdown();
    }
    assert!(cut > 0 && sealed > 5, "{cut} {sealed} of {}", images.len());
}

#[test]
fn a_log_that_can_be_read_again_has_lost_nothing() {
    let (disk, model) = stopped();
    let mut refused = 0;
    for (what, image) in without_one_page(&disk) {
        // Without other members the node cannot resync.
        match open_as(&image, false) {
            Ok((store, _)) => store.shutdown(),
            Err(error) => {
                assert!(matches!(error, StoreError::Damaged { .. }), "{what}: {error}");
                refused += 1;
            }
        }
        let image = image.kill();
        image.find_again();
        let (store, _) = open_as(&image, false).unwrap_or_else(|e| panic!("{what}: {e}"));
        apply_rest(&store, &model.frames).unwrap();
        model.compare(&store);
        store.check(|_, _| {}).unwrap();
        store.shutdown();
    }
    assert!(refused > 0);
}

#[test]
fn unreadable_segment_is_queued_for_a_check() {
    let (disk, _) = stopped();
    let (store, _) = open_as(&disk, false).unwrap();
    let path = segment_path(&store, Path::new(DIR), 1);
    assert!(disk.lose(&path, 0));
    assert_eq!(store.next_suspect(), None);
    store.segment_bytes(1, 0, usize::MAX).unwrap_err();
    assert_eq!(store.next_suspect(), Some(1));
    // The rest of the segment can still be read, for a repair from several copies.
    let good = disk.bytes(&path).unwrap();
    let doubtful = store.damaged_bytes(1, 0, usize::MAX).unwrap();
    assert_eq!(doubtful.len(), good.len());
    assert!(doubtful[..4_096] != good[..4_096] && doubtful[4_096..] == good[4_096..]);
    store.shutdown();
}

#[test]
fn unreadable_tree_hashes_are_rebuilt() {
    let (disk, model) = stopped();
    let (store, _) = open_as(&disk, false).unwrap();
    apply_rest(&store, &model.frames).unwrap();
    let path = Path::new(DIR).join("tree/L0");
    let good = disk.bytes(&path).unwrap();
    for offset in (0..good.len() as u64).step_by(4_096) {
        assert!(disk.lose(&path, offset));
        let read = HashReader::read(&store, 0, offset / 32, 1, &mut Vec::new());
        assert_eq!(
            read.unwrap_err().kind(),
            std::io::ErrorKind::InvalidData,
            "as HTTP answers `damaged`"
        );
        assert!(store.next_suspect().is_some());
        // A page has hashes of several small segments: the scrubber finds the others.
        for number in 0..store.log().sealed().len() as u32 {
            if store.scrub_segment(number).is_err() {
                let verdict = store.check_segment(number).unwrap();
                assert!(matches!(verdict, SegmentCondition::Tree(_)), "{verdict:?}");
                store.rebuild_tree(number).unwrap();
            }
        }
        assert!(disk.bytes(&path).unwrap() == good, "page at {offset}");
    }
    store.check(|_, _| {}).unwrap();
    store.shutdown();
}
