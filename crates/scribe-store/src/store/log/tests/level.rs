//! The MANIFEST names the format level before anything of that level is on the disk.

use super::*;
use crate::store::segment::frame::encode_header;
use crate::world::disk::Open;
use crate::world::disk::simulated::SimDisk;

fn level_frame(index: u64, level: FormatLevel) -> Frame {
    Frame {
        kind: FrameKind::Level,
        sequencing_term: 0,
        first_leaf: LeafIndex::FIRST,
        count: 0,
        public: Bytes::copy_from_slice(&level.get().to_be_bytes()),
        ..frame(1, index, 0)
    }
}

fn magic(disk: &SimDisk) -> Vec<u8> {
    let manifest = disk.bytes(&Path::new(DIR).join("MANIFEST"));
    manifest.unwrap_or_default().into_iter().take(8).collect()
}

fn contents(disk: &SimDisk) -> Vec<Option<Vec<u8>>> {
    let of_the_log = disk.files().into_iter().filter(|path| path.starts_with("/data/log"));
    of_the_log.map(|path| disk.bytes(&path)).collect()
}

#[test]
fn no_power_cut_leaves_a_level_frame_under_the_old_magic() {
    let mut with_frame = 0;
    for dies_at in 0.. {
        let disk = SimDisk::new();
        let (log, _) = open(&disk, small(false)).unwrap();
        append(&log, vec![frame(1, 0, 30)]).unwrap();
        assert_eq!(magic(&disk), b"SCRMANI1");
        disk.crash_at(disk.operations() + dies_at);
        let acknowledged = append(&log, vec![level_frame(1, FormatLevel::RECORDED)]).is_ok();
        log.shutdown();
        for seed in 0..8 {
            let left = disk.crash(seed);
            let before_recovery = magic(&left);
            let (log, _) = open(&left, small(false)).unwrap();
            let has_frame = read_all(&log).len() == 2;
            assert!(has_frame || !acknowledged, "operation {dies_at}, seed {seed}");
            if has_frame {
                assert_eq!(before_recovery, b"SCRMANI3", "operation {dies_at}, seed {seed}");
                with_frame += 1;
            }
        }
        if acknowledged {
            break;
        }
    }
    assert!(with_frame >= 8);
}

#[test]
fn rebuilt_manifest_has_the_level_of_the_frames() {
    let disk = SimDisk::new();
    let (log, _) = open(&disk, small(false)).unwrap();
    append(&log, vec![frame(1, 0, 30), level_frame(1, FormatLevel::RECORDED)]).unwrap();
    log.shutdown();
    disk.remove(&Path::new(DIR).join("MANIFEST")).unwrap();
    open(&disk, small(false)).unwrap();
    assert_eq!(magic(&disk), b"SCRMANI3");
}

#[test]
fn frame_of_a_later_level_is_refused_and_not_cut() {
    let disk = SimDisk::new();
    let (log, _) = open(&disk, small(false)).unwrap();
    let later = level_frame(1, FormatLevel::new(FormatLevel::KNOWN.get() + 1));
    let first = frame(1, 0, 30);
    append(&log, vec![first.clone()]).unwrap();
    let refused = append(&log, vec![later.clone()]).unwrap_err().to_string();
    assert!(refused.contains("needs a newer version"), "{refused}");
    let end = log.tail().offset;
    log.shutdown();

    // What a later version leaves, if its MANIFEST is lost.
    let (header, _) = encode_header(&later, encode_header(&first, 0).1);
    let segment = Path::new(DIR).join("log/0000000000000000.seg");
    let file = disk.open(&segment, Open::READ_WRITE).unwrap();
    file.write_all_at(&[&header[..], &later.public, &[0; 4]].concat(), end.into()).unwrap();
    let before = contents(&disk);
    let refused = open(&disk, small(false)).unwrap_err();
    assert!(matches!(refused, StoreError::NewerFormat { .. }), "{refused}");
    assert!(contents(&disk) == before);
}
