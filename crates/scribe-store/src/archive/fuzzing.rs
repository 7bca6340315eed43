//! Fuzz targets: an encrypted object, and the file of keys.

use super::keyring::{ArchiveKey, HEAD_LENGTH, Head, Keyring};
use crate::world::World;

const NAME: &str = "log/0000000000/0000000000";

fn keyring() -> Keyring {
    Keyring::parse(&ArchiveKey::new([1; 32]).to_line(), &World::real()).expect("one key")
}

fn encrypt(plain: &[u8]) -> Vec<u8> {
    let mut stored = Vec::new();
    keyring().encrypt(None, [2; 16], NAME, plain, &mut stored);
    stored
}

fn decrypt(stored: &[u8]) -> Option<Vec<u8>> {
    let head = Head::parse(stored)?;
    assert_eq!(head.encode(), stored[..HEAD_LENGTH], "a second form");
    let (key, mut bytes) = (keyring().unlock(NAME, &head).ok()?, stored.to_vec());
    let length = key.decrypt_all(&mut bytes, HEAD_LENGTH).ok()?;
    bytes.truncate(length);
    Some(bytes)
}

/// Any bytes are read without a panic. As plain text they come back, but not after a change or a cut, or as the chunks
/// behind a good head.
pub fn encrypted_object(data: &[u8]) {
    decrypt(data);
    let mut stored = encrypt(data);
    assert_eq!(decrypt(&stored).as_deref(), Some(data));
    assert_eq!(decrypt(&[&stored[..HEAD_LENGTH], data].concat()), None);
    let at = data.iter().take(3).fold(0, |at, byte| at << 8 | usize::from(*byte)) % stored.len();
    assert_eq!(decrypt(&stored[..at]), None);
    stored[at] ^= 1;
    assert_eq!(decrypt(&stored), None);
}

/// The keys of a file, written again, are the same.
pub fn archive_keys(data: &[u8]) {
    // The other small files of an archive and of a pass.
    let _ = (super::note_text::ErasedNote::parse(data), super::note_text::parse_moved(data));
    let _ = crate::store::pass::Pass::parse(data);
    let _ = crate::store::floors_file::parse(data);
    super::table::Table::default().load(&[data, &crc32c::crc32c(data).to_be_bytes()].concat());
    let note = [b"SCRCOPY1", data].concat();
    let _ = super::copy_note::CopyNote::parse(
        &[&note[..], &crc32c::crc32c(&note).to_be_bytes()].concat(),
    );
    if let Ok(keys) = ArchiveKey::parse_all(&String::from_utf8_lossy(data)) {
        let again: String = keys.iter().map(ArchiveKey::to_line).collect();
        assert_eq!(ArchiveKey::parse_all(&again), Ok(keys));
    }
}

/// Inputs as this program writes them: target, name, bytes.
pub fn seeds() -> Vec<(&'static str, &'static str, Vec<u8>)> {
    let line = |byte| ArchiveKey::new([byte; 32]).to_line();
    vec![
        ("encrypted_object", "empty", encrypt(b"")),
        ("encrypted_object", "short", encrypt(b"a piece")),
        ("archive_keys", "one", line(1).into_bytes()),
        ("archive_keys", "rotated", format!("{}# old\n{}", line(2), line(1)).into_bytes()),
    ]
}
