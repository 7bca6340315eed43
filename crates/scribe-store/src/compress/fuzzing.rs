//! Fuzz target: the container.

use super::format::{Compression, Head, START_LENGTH, compress, decompress, pad};

/// Small blocks, so that a short input has several.
const SMALL: Compression = Compression { block_length: 1 << 10, level: 1 };
const PLAIN_LENGTH_MAX: u64 = 1 << 20;

fn compressed(plain: &[u8]) -> Vec<u8> {
    compress(plain, SMALL).expect("any bytes can be packed")
}

/// Makes the CRCs right, which a fuzzer cannot: the rules after them and the decoder must get its bytes, too.
fn with_right_crcs(data: &[u8]) -> Option<Vec<u8>> {
    let mut stored = data.to_vec();
    let (head, mut blocks) = stored.split_at_mut_checked(Head::length_of(data).ok()?)?;
    let (covered, crc) = head.split_last_chunk_mut()?;
    for [length, crc] in covered[START_LENGTH..].as_chunks_mut::<4>().0.as_chunks_mut().0 {
        let block = blocks.split_off_mut(..u32::from_be_bytes(*length) as usize);
        *crc = crc32c::crc32c(block.unwrap_or_default()).to_be_bytes();
    }
    *crc = crc32c::crc32c(covered).to_be_bytes();
    Some(stored)
}

fn read(stored: &[u8]) {
    let whole = decompress(stored, PLAIN_LENGTH_MAX);
    let Ok(head) = Head::parse(stored) else { return assert!(whole.is_err()) };
    assert_eq!(head.encode(), stored[..head.length()], "a second form");
    let last = head.blocks(head.plain_length().saturating_sub(1)..u64::MAX);
    let rest = stored.get(head.stored_range(last.clone()).start as usize..);
    let block = head.decompress(last.clone(), rest.unwrap_or_default());
    if let Ok(whole) = whole {
        assert_eq!(whole.len() as u64, head.plain_length());
        assert_eq!(block.as_deref(), Ok(&whole[head.plain_range(last).start as usize..]));
    }
}

/// Any bytes are read without a panic, and a block reads alone as it does in the whole. As plain bytes they come back,
/// but not after a cut or a change.
pub fn packed_bytes(data: &[u8]) {
    read(data);
    read(&with_right_crcs(data).unwrap_or_default());
    let (mut stored, most) = (compressed(data), data.len() as u64);
    let at = crc32c::crc32c(data) as usize;
    assert!(decompress(&stored[..at % stored.len()], most).is_err());
    pad(&mut stored, 16);
    assert_eq!(decompress(&stored, most).as_deref(), Ok(data));
    let at = at % stored.len();
    stored[at] ^= 1;
    assert!(decompress(&stored, most).is_err());
}

/// Inputs as this program writes them: target, name, bytes.
pub fn seeds() -> Vec<(&'static str, &'static str, Vec<u8>)> {
    let example = compressed(&b"scribe\n".repeat(200));
    let mut padded = example.clone();
    pad(&mut padded, 64);
    let all = [("empty", compressed(b"")), ("example", example), ("padded", padded)];
    all.map(|(name, bytes)| ("packed_bytes", name, bytes)).into()
}
