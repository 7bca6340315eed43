//! The summary of a sealed segment: the days that its events name. With it, a query for a period leaves most segments
//! unread. `docs/format-index.md` has the byte map.

#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;

use std::collections::BTreeMap;
use std::ops::Range;

use scribe_proof::filter::{DAY_MS, EventTime, Field, Version};
use scribe_proof::hash::{Hash, sha256};

const MAGIC: &[u8; 8] = b"SCRDAY1\n";
/// Most paths of a summary, and most that its builder follows.
const PATHS_MAX: usize = 64;
const PATHS_FOLLOWED_MAX: usize = 256;
/// Magic, leaves, root hash and the number of paths.
const START_LENGTH: usize = 8 + 16 + 32 + 4;
const ROW_LENGTH: usize = 16 + 3 * 4;
/// Most bytes before the first set.
pub(in crate::store::view) const HEAD_LENGTH_MAX: usize = START_LENGTH + PATHS_MAX * ROW_LENGTH + 4;

/// Stands for a field in a summary.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::store::view) struct PathTag([u8; 16]);

impl PathTag {
    /// Of no field.
    pub(in crate::store::view) const NONE: PathTag = PathTag([0; 16]);

    pub(super) fn new(is_metadata: bool, path: &str) -> PathTag {
        let hash = sha256(&[&[u8::from(is_metadata)], path.as_bytes()].concat());
        PathTag(hash.as_bytes().first_chunk().copied().unwrap_or_default())
    }

    /// `None` if no summary speaks of this field. Summaries leave positions out, so a number in a path rules them out.
    pub(in crate::store::view) fn of(field: &Field) -> Option<PathTag> {
        let is_number = |name: &str| name.bytes().all(|byte| byte.is_ascii_digit());
        match field {
            Field::Path(path) if !path.split('.').any(is_number) => Some(PathTag::new(false, path)),
            Field::Metadata(name) => Some(PathTag::new(true, name)),
            _ => None,
        }
    }
}

/// The segment that a summary is about. A restored ledger may have another one under the same number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct About {
    pub(in crate::store::view) leaves: Range<u64>,
    pub(in crate::store::view) end_root: Hash,
}

impl About {
    fn set_length(&self) -> usize {
        (self.leaves.end - self.leaves.start).div_ceil(8) as usize
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let Range { start, end } = self.leaves;
        [&MAGIC[..], &start.to_be_bytes(), &end.to_be_bytes(), self.end_root.as_bytes()].concat()
    }
}

/// What a summary says of one path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::store::view) struct Row {
    tag: PathTag,
    first_day: u32,
    last_day: u32,
    crc: u32,
    /// Where its set is in the file.
    pub(in crate::store::view) set: Range<usize>,
}

impl Row {
    /// The row of a path in the head of a file. The outer `None`: the head is damaged, or of another segment.
    pub(in crate::store::view) fn find(
        head: &[u8],
        about: &About,
        tag: PathTag,
    ) -> Option<Option<Row>> {
        let (count, rest) = head.strip_prefix(&about.encode()[..])?.split_first_chunk()?;
        let count =
            Some(u32::from_be_bytes(*count) as usize).filter(|count| *count <= PATHS_MAX)?;
        let (rows, rest) = rest.split_at_checked(count * ROW_LENGTH)?;
        let length = START_LENGTH + rows.len();
        if *rest.first_chunk()? != crc32c::crc32c(&head[..length]).to_be_bytes() {
            return None;
        }
        let mut rows = rows.as_chunks::<ROW_LENGTH>().0.iter().enumerate();
        Some(rows.find(|(_, row)| row.starts_with(&tag.0)).map(|(at, row)| {
            let number = |at: usize| u32::from_be_bytes(row.as_chunks().0[4 + at]);
            let start = length + 4 + at * about.set_length();
            let set = start..start + about.set_length();
            Row { tag, first_day: number(0), last_day: number(1), crc: number(2), set }
        }))
    }

    /// Its first and its last millisecond.
    pub(in crate::store::view) fn time_ms(&self) -> (u64, u64) {
        (u64::from(self.first_day) * DAY_MS, (u64::from(self.last_day) + 1) * DAY_MS - 1)
    }

    /// `None` if the bytes of its set are damaged.
    pub(in crate::store::view) fn leaves(&self, about: &About, bits: Vec<u8>) -> Option<LeafSet> {
        (bits.len() == about.set_length() && crc32c::crc32c(&bits) == self.crc)
            .then(|| LeafSet { leaves: about.leaves.clone(), bits })
    }
}

/// Some leaves of a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::store::view) struct LeafSet {
    leaves: Range<u64>,
    bits: Vec<u8>,
}

impl LeafSet {
    pub(super) fn empty(about: &About) -> LeafSet {
        LeafSet { leaves: about.leaves.clone(), bits: vec![0; about.set_length()] }
    }

    pub(super) fn insert(&mut self, index: u64) {
        let at = (index - self.leaves.start) as usize;
        self.bits[at / 8] |= 1 << (at % 8);
    }

    pub(in crate::store::view) fn contains(&self, index: u64) -> bool {
        let bit = |at: u64| self.bits[at as usize / 8] >> (at % 8) & 1 == 1;
        self.leaves.contains(&index) && bit(index - self.leaves.start)
    }

    /// One for each leaf, the lowest bit of a byte first.
    pub(super) fn bits(&self) -> &[u8] {
        &self.bits
    }

    fn count(&self) -> u64 {
        self.bits.iter().map(|byte| u64::from(byte.count_ones())).sum()
    }

    pub(in crate::store::view) fn is_whole_segment(&self) -> bool {
        self.count() == self.leaves.end - self.leaves.start
    }
}

/// A path that has had a time.
#[derive(Debug)]
struct Followed {
    tag: PathTag,
    days: Option<(u32, u32)>,
    leaves: LeafSet,
    /// Of the version that is being read: its days so far, and whether it has a text that is no time.
    own_days: Option<(u32, u32)>,
    is_spoiled: bool,
}

pub(super) fn widen(days: &mut Option<(u32, u32)>, (first, last): (u32, u32)) {
    *days = Some(days.map_or((first, last), |known| (known.0.min(first), known.1.max(last))));
}

/// Makes the summary of one segment.
#[derive(Debug)]
pub(in crate::store::view) struct Builder {
    about: About,
    /// Places in `followed`: for values, and for metadata.
    places: [BTreeMap<String, usize>; 2],
    /// The lengths of these paths, modulo 64. Most texts need no search.
    lengths: u64,
    followed: Vec<Followed>,
    system: LeafSet,
    scratch: String,
}

impl Builder {
    pub(in crate::store::view) fn new(about: About) -> Builder {
        let (system, scratch) = (LeafSet::empty(&about), String::new());
        Builder {
            about,
            places: Default::default(),
            lengths: 0,
            followed: Vec::new(),
            system,
            scratch,
        }
    }

    /// No query reads a system entry.
    pub(in crate::store::view) fn add_system(&mut self, index: u64) {
        self.system.insert(index);
    }

    pub(in crate::store::view) fn add(&mut self, index: u64, version: &Version<'_>) {
        let known = self.followed.len();
        let is_readable = self.read(version);
        // A new path may have had another text before its first time.
        if self.followed.len() > known {
            self.read(version);
        }
        for places in &self.places[usize::from(!is_readable)..] {
            for place in places.values() {
                let path = &mut self.followed[*place];
                if let Some(days) = path.own_days.filter(|_| !path.is_spoiled) {
                    widen(&mut path.days, days);
                    path.leaves.insert(index);
                }
            }
        }
    }

    fn read(&mut self, version: &Version<'_>) -> bool {
        let Builder { about, places, lengths, followed, scratch, .. } = self;
        followed.iter_mut().for_each(|path| (path.own_days, path.is_spoiled) = (None, false));
        version.each_text(scratch, &mut |is_metadata, path, text| {
            let (places, length) = (&mut places[usize::from(is_metadata)], 1 << (path.len() % 64));
            let time = EventTime::parse(text);
            let mut place = (*lengths & length != 0).then(|| places.get(path).copied()).flatten();
            let is_name = path.len() <= scribe_proof::field::PATH_LENGTH_MAX;
            if place.is_none() && time.is_some() && is_name && followed.len() < PATHS_FOLLOWED_MAX {
                place = Some(followed.len());
                places.insert(path.to_owned(), followed.len());
                *lengths |= length;
                let (tag, leaves) = (PathTag::new(is_metadata, path), LeafSet::empty(about));
                followed.push(Followed {
                    tag,
                    days: None,
                    leaves,
                    own_days: None,
                    is_spoiled: false,
                });
            }
            let Some(path) = place.map(|place| &mut followed[place]) else { return };
            // The year 9999 fits.
            let day = |ms: u64| (ms / DAY_MS) as u32;
            match time {
                Some(time) => widen(&mut path.own_days, (day(time.first_ms), day(time.last_ms))),
                None => path.is_spoiled = true,
            }
        })
    }

    pub(in crate::store::view) fn finish(self) -> Vec<u8> {
        let paths =
            self.followed.into_iter().filter_map(|Followed { tag, days, leaves, .. }| {
                Some(PathDays { tag, days: days?, leaves })
            });
        encode(&self.about, paths.collect(), &self.system)
    }
}

/// The leaves that have only times at one path, and the first and last day of those times.
pub(super) struct PathDays {
    pub(super) tag: PathTag,
    pub(super) days: (u32, u32),
    pub(super) leaves: LeafSet,
}

/// The summary of the paths with the most leaves. Each set also gets the `system` entries.
pub(super) fn encode(about: &About, mut paths: Vec<PathDays>, system: &LeafSet) -> Vec<u8> {
    paths.sort_by_cached_key(|path| std::cmp::Reverse(path.leaves.count()));
    paths.truncate(PATHS_MAX);
    let (mut file, mut sets) = (about.encode(), Vec::new());
    file.extend((paths.len() as u32).to_be_bytes());
    for PathDays { tag, days: (first, last), leaves } in paths {
        let start = sets.len();
        sets.extend(leaves.bits.iter().zip(&system.bits).map(|(own, system)| own | system));
        file.extend(tag.0);
        file.extend([first, last, crc32c::crc32c(&sets[start..])].map(u32::to_be_bytes).concat());
    }
    file.extend(crc32c::crc32c(&file).to_be_bytes());
    file.append(&mut sets);
    file
}

/// The length of the summary that begins with this head. `None` if the head is damaged, or of another segment.
pub(super) fn length_of(head: &[u8], about: &About) -> Option<u64> {
    Row::find(head, about, PathTag::NONE)?;
    let paths = usize::from(*head.get(START_LENGTH - 1)?);
    Some((START_LENGTH + paths * (ROW_LENGTH + about.set_length()) + 4) as u64)
}

#[cfg(test)]
mod tests {
    use scribe_proof::Metadata;
    use scribe_proof::filter::Content;

    use super::*;

    fn about() -> About {
        About { leaves: 10..19, end_root: Hash::from([7; 32]) }
    }

    fn sample() -> Vec<u8> {
        let values = [
            r#"{"a":["soon","2026-03-01"]}"#,
            r#"{"a":"2026-03-02T23:59:59Z"}"#,
            r#"{"a":[1772668800,"2026-03-04"]}"#,
            r#"{"a":"2030-01-01"} and more"#,
            r#"{"a":null,"A":{"a":"x"}}"#,
        ];
        let (mut builder, metadata) = (Builder::new(about()), Metadata::default());
        for (index, value) in (10..).zip(values) {
            builder.add(
                index,
                &Version::new(b"k", b"", 0, Content::Value(value.as_bytes(), &metadata)),
            );
        }
        builder.add_system(18);
        builder.finish()
    }

    fn read(file: &[u8], field: &str) -> Option<(Row, LeafSet)> {
        let row = Row::find(file, &about(), PathTag::of(&Field::parse(field).unwrap())?)??;
        Some((row.clone(), row.leaves(&about(), file.get(row.set.clone())?.to_vec())?))
    }

    #[test]
    fn set_has_the_leaves_whose_texts_are_all_times() {
        let (row, set) = read(&sample(), "a").unwrap();
        assert_eq!(Vec::from_iter((0..30).filter(|index| set.contains(*index))), [11, 12, 18]);
        assert_eq!(row.time_ms(), (1_772_409_600_000, 1_772_755_199_999));
        assert!(
            ["b", "@meta.a", "a.0", "@key"].iter().all(|other| read(&sample(), other).is_none())
        );
    }

    #[test]
    fn file_has_its_byte_map_and_each_flipped_bit_is_noticed() {
        let file = sample();
        let expected = format!(
            "534352444159310a000000000000000a0000000000000013{}00000001{}0000502200005025",
            "07".repeat(32),
            &sha256(b"\0a").to_hex()[..32],
        );
        assert_eq!((crate::codec::hex(&file[..84]), &file[92..]), (expected, &[6, 1][..]));
        for bit in 0..8 * file.len() {
            let mut flipped = file.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!((read(&flipped, "a"), read(&file[..bit / 8], "a")), (None, None));
            fuzzing::fuzz(&flipped);
        }
    }
}
