//! Reads compressed files and pieces by `docs/format-pack.md`, with another decoder than the ledger's. Checks zstd's
//! checksums, and no CRC.

use std::borrow::Cow;

use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

const SKIPPABLE: [u8; 4] = [0x50, 0x2a, 0x4d, 0x18];
const FRAME: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
const BLOCK_LENGTH_MAX: usize = 1 << 20;

/// Whether these bytes begin a compressed file or piece. The first 16 are enough.
pub fn is_compressed(stored: &[u8]) -> bool {
    stored.starts_with(&SKIPPABLE) && stored.get(8..16) == Some(b"SCRPACK1")
}

/// The plain bytes of a file or piece that may be compressed, to compare or to parse them. `None` if it does not decompress.
pub fn plain(stored: &[u8]) -> Option<Cow<'_, [u8]>> {
    if !is_compressed(stored) {
        return Some(stored.into());
    }
    let length = u64::from_be_bytes(*stored[16..].first_chunk()?);
    let (mut decoder, mut plain) = (FrameDecoder::new(), Vec::new());
    let mut rest = skip(stored)?;
    while rest.starts_with(&FRAME) {
        rest = decompress_block(&mut decoder, rest, &mut plain)?;
    }
    let is_all = rest.is_empty() || skip(rest)?.is_empty();
    (is_all && plain.len() as u64 == length).then_some(plain.into())
}

/// Any file, with each good block decompressed in its place, to search it. It needs no head: an unfinished copy has none.
pub fn searchable(stored: &[u8]) -> Cow<'_, [u8]> {
    let (mut decoder, mut found, mut rest) = (FrameDecoder::new(), Vec::new(), stored);
    while let Some(at) = memchr::memmem::find(rest, &FRAME) {
        found.extend_from_slice(&rest[..at]);
        rest = decompress_frame(&mut decoder, &rest[at..], &mut found).unwrap_or_else(|| {
            found.extend(FRAME);
            &rest[at + FRAME.len()..]
        });
    }
    if found.is_empty() {
        return stored.into();
    }
    found.extend_from_slice(rest);
    found.into()
}

/// As [`decompress_block`], but also for the sections of columns, which have no checksum.
fn decompress_frame<'a>(
    decoder: &mut FrameDecoder,
    stored: &'a [u8],
    out: &mut Vec<u8>,
) -> Option<&'a [u8]> {
    const HAS_CHECKSUM: u8 = 0x04;
    if stored.get(FRAME.len())? & HAS_CHECKSUM != 0 {
        return decompress_block(decoder, stored, out);
    }
    let mut rest = stored;
    decoder.set_max_window_size(8 * BLOCK_LENGTH_MAX as u64);
    decoder.reset(&mut rest).ok()?;
    decoder.decode_blocks(&mut rest, BlockDecodingStrategy::All).ok()?;
    out.extend(decoder.collect()?);
    Some(rest)
}

/// What follows a skippable frame.
fn skip(bytes: &[u8]) -> Option<&[u8]> {
    let (length, rest) = bytes.strip_prefix(&SKIPPABLE)?.split_first_chunk()?;
    rest.get(u32::from_le_bytes(*length) as usize..)
}

/// Appends the first block to `out` if it is good, and returns what follows it.
fn decompress_block<'a>(
    decoder: &mut FrameDecoder,
    mut stored: &'a [u8],
    out: &mut Vec<u8>,
) -> Option<&'a [u8]> {
    decoder.set_max_window_size(BLOCK_LENGTH_MAX as u64);
    decoder.reset(&mut stored).ok()?;
    let most = BlockDecodingStrategy::UptoBytes(BLOCK_LENGTH_MAX + 1);
    decoder.decode_blocks(&mut stored, most).ok()?;
    let block = decoder.collect()?;
    (decoder.get_checksum_from_data()? == decoder.get_calculated_checksum()?).then(|| {
        out.extend_from_slice(&block);
        stored
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of the format's page. Its head has 48 bytes, and each of its two blocks 28.
    const EXAMPLE: &[u8] = include_bytes!("../../fuzz/corpus/packed_bytes/example");

    #[test]
    fn copy_without_a_head_or_with_a_bad_block_is_still_searched() {
        let text = b"scribe\n".repeat(200);
        assert_eq!(plain(EXAMPLE).as_deref(), Some(&text[..]));
        assert_eq!(plain(&text).as_deref(), Some(&text[..]));
        assert_eq!(searchable(&text), text);

        let mut copy = EXAMPLE.to_vec();
        copy[..48].fill(0);
        assert_eq!(searchable(&copy)[48..], text);

        let mut damaged = EXAMPLE.to_vec();
        damaged[60] ^= 1;
        assert_eq!(plain(&damaged), None);
        assert_eq!(searchable(&damaged), [&damaged[..76], &text[1_024..]].concat());
    }
}
