//! The container, whole and as a file.

use std::path::Path;

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::file::{Writer, open_plain};
use super::format::{
    Compression, CompressionError, Head, START_LENGTH, compress, decompress, is_compressed, pad,
};
use crate::store::damage::is_damage;
use crate::world::disk::simulated::SimDisk;
use crate::world::disk::{Disk as _, Open, read_full_at};

const SMALL: Compression = Compression { block_length: 1_024, level: 3 };

fn events(length: usize) -> Vec<u8> {
    (0..).flat_map(|number| format!("{{\"event\":{number}}}\n").into_bytes()).take(length).collect()
}

fn with_crc(mut head: Vec<u8>) -> Vec<u8> {
    head.extend(crc32c::crc32c(&head).to_be_bytes());
    head
}

#[test]
fn file_gives_the_plain_bytes_at_any_offset() {
    let (mut random, path) = (SmallRng::seed_from_u64(1), Path::new("/f"));
    for length in [0, 1, 1_023, 1_024, 1_025, 4_096, 30_000] {
        let (plain, disk) = (events(length), SimDisk::new());
        let file = disk.open(path, Open::CREATE_NEW).unwrap();
        let mut writer = Writer::new(&*file, length as u64, Some(SMALL)).unwrap();
        plain.chunks(random.random_range(1..3_000)).for_each(|part| writer.append(part).unwrap());
        writer.finish().unwrap();
        let stored = disk.bytes(path).unwrap();
        assert_eq!(stored, compress(&plain, SMALL).unwrap());
        assert_eq!(zstd::decode_all(&stored[..]).unwrap(), plain);
        let file = open_plain(&disk, path).unwrap();
        assert_eq!(file.len().unwrap(), length as u64);
        for _ in 0..200 {
            let at = random.random_range(0..length + 9);
            let mut found = vec![0; random.random_range(0..3_000)];
            let read = read_full_at(&*file, &mut found, at as u64).unwrap();
            assert_eq!(found[..read], plain[at.min(length)..(at + found.len()).min(length)]);
        }
    }
}

#[test]
fn each_changed_bit_and_each_cut_is_found() {
    let plain = events(2_100);
    let mut stored = compress(&plain, SMALL).unwrap();
    (0..stored.len()).for_each(|end| assert!(decompress(&stored[..end], 9_999).is_err(), "{end}"));
    pad(&mut stored, 64);
    assert_eq!((stored.len() % 64, decompress(&stored, 9_999).unwrap()), (0, plain.clone()));
    assert_eq!(zstd::decode_all(&stored[..]).unwrap(), plain);
    for bit in 0..8 * stored.len() {
        stored[bit / 8] ^= 1 << (bit % 8);
        assert!(decompress(&stored, 9_999).is_err(), "bit {bit}");
        stored[bit / 8] ^= 1 << (bit % 8);
    }
}

#[test]
fn damaged_block_leaves_the_others_readable() {
    let (plain, disk, path) = (events(3_000), SimDisk::new(), Path::new("/f"));
    let stored = compress(&plain, SMALL).unwrap();
    disk.open(path, Open::CREATE_NEW).unwrap().write_all_at(&stored, 0).unwrap();
    disk.flip(path, Head::parse(&stored).unwrap().stored_range(1..2).start + 9, 4);
    let (file, mut found) = (open_plain(&disk, path).unwrap(), [0; 9]);
    let error = file.read_exact_at(&mut found, 1_020).unwrap_err();
    assert!(is_damage(&error) && error.to_string().contains("packed block 1"), "{error}");
    file.read_exact_at(&mut found, 2_048).unwrap();
    assert_eq!(found, plain[2_048..][..9]);
}

#[test]
fn block_with_another_length_than_the_head_names_is_refused() {
    let honest = compress(&events(1_024), SMALL).unwrap();
    for length in [1_023, 1_025, 8 << 20] {
        let block = zstd::bulk::compress(&vec![0; length], 1).unwrap();
        let entry = [block.len() as u32, crc32c::crc32c(&block)].map(u32::to_be_bytes);
        let head = with_crc([&honest[..START_LENGTH], entry.as_flattened()].concat());
        let refused = decompress(&[head, block].concat(), u64::MAX).unwrap_err();
        assert!(refused.to_string().contains("does not unpack to the length"), "{refused}");
    }
    assert_eq!(
        decompress(&honest, 1_023),
        Err(CompressionError::TooLong { found: 1_024, allowed: 1_023 })
    );
}

#[test]
fn plain_bytes_with_one_of_the_magics_are_plain() {
    assert!(!is_compressed(b"\x50\x2a\x4d\x18 a frame's header"));
    assert!(!is_compressed(b"12345678SCRPACK1"));
}

#[test]
fn example_of_the_manual_decompresses() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/format-pack.md");
    let page = std::fs::read_to_string(page).unwrap();
    let example = page.split("```hex\n").nth(1).unwrap().split("```").next().unwrap();
    let bytes = example.lines().flat_map(|line| line.split('#').next().unwrap().split_whitespace());
    let stored: Vec<u8> = bytes.map(|byte| u8::from_str_radix(byte, 16).unwrap()).collect();
    assert_eq!(decompress(&stored, 9_999).unwrap(), b"scribe\n".repeat(200));
}
