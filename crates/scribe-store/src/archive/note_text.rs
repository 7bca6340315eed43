//! Two small objects beside `log/`: how far erasures are carried out in this archive, and where it has moved.
//! `docs/format-erasure.md` has both. Programs that do not know them never read them.

use scribe_proof::erasure::InArchive;
use scribe_proof::index::TreeSize;

use crate::store::pass::Pass;

pub(super) const ERASED_NAME: &str = "erased";
pub(super) const ERASED_FORMAT: &str = "scribe-erased/v1";
pub(super) const MOVED_NAME: &str = "moved";
pub(super) const MOVED_FORMAT: &str = "scribe-moved/v1";

/// How far erasures are carried out in an archive. The archive holds it, so an older copy of it says less.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ErasedNote {
    /// The pass.
    pub pass: Pass,
    /// Whether the store may keep older versions of what the newest pass has read.
    pub may_keep_versions: bool,
}

impl ErasedNote {
    /// What a done entry says of the archive.
    pub fn outcome(&self) -> InArchive {
        if self.may_keep_versions { InArchive::MayKeepVersions } else { InArchive::Replaced }
    }

    pub(super) fn to_text(self) -> String {
        let (Pass { from, below, next }, keeps) = (self.pass, u8::from(self.may_keep_versions));
        let lines = format!("{ERASED_FORMAT}\n{from} {below} {next} {keeps}\n");
        format!("{lines}{:08x}\n", crc32c::crc32c(lines.as_bytes()))
    }

    pub(super) fn parse(text: &[u8]) -> Option<ErasedNote> {
        let mut numbers = str::from_utf8(text).ok()?.lines().nth(1)?.split(' ');
        let mut number = || numbers.next()?.parse::<u64>().ok();
        let (from, below) = (TreeSize::new(number()?), TreeSize::new(number()?));
        let pass = Pass { from, below, next: number()?.try_into().ok()? };
        let note = ErasedNote { pass, may_keep_versions: number()? == 1 };
        (note.to_text().as_bytes() == text).then_some(note)
    }
}

pub(super) fn parse_moved(text: &[u8]) -> Option<(TreeSize, String)> {
    let mut lines =
        str::from_utf8(text).ok()?.strip_prefix(MOVED_FORMAT)?.strip_prefix('\n')?.lines();
    Some((TreeSize::new(lines.next()?.parse().ok()?), scribe_proof::readable::line(lines.next()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn note_has_one_spelling_and_notices_each_flipped_bit() {
        let pass = Pass { from: TreeSize::new(70), below: TreeSize::new(4712), next: 3 };
        let note = ErasedNote { pass, may_keep_versions: true };
        let text = note.to_text().into_bytes();
        assert!(text.starts_with(b"scribe-erased/v1\n70 4712 3 1\n"));
        assert_eq!(ErasedNote::parse(&text), Some(note));
        for bit in 0..8 * text.len() {
            let mut flipped = text.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(ErasedNote::parse(&flipped), None);
            assert_eq!(ErasedNote::parse(&text[..bit / 8]), None);
        }
    }
}
