//! Finds the files of a source: by name, by pattern, or in a directory.

use std::cmp::Reverse;
use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::fs::Metadata;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use scribe_events::compressed_files::without_ending;

use crate::sources::error::{Error, FileProblem};
use crate::sources::position::{Position, Stamp};
use crate::sources::private_hash::private_hash;

const SECOND_NS: i64 = 1_000_000_000;
/// A file that is so much older than the newest one is not expected to grow.
const SETTLED_AFTER_NS: i64 = 24 * 60 * 60 * SECOND_NS;
/// A directory in which files are renamed all the time must not stop the source.
const LISTINGS_MAX: usize = 8;

pub(crate) fn nanoseconds(time: SystemTime) -> i64 {
    time.duration_since(UNIX_EPOCH)
        .map_or(0, |since| i64::try_from(since.as_nanos()).unwrap_or(i64::MAX))
}

pub(crate) fn stamp_of(about: &Metadata) -> Stamp {
    let stamp = Stamp {
        inode: about.ino(),
        born_ns: about.created().ok().map(nanoseconds).filter(|born| *born > 0),
        modified_ns: about.modified().map_or(0, nanoseconds),
        size: about.len(),
    };
    #[cfg(test)]
    let stamp = crate::sources::tests::directory::with_drawn_identity(stamp);
    stamp
}

/// What stays the same while a file grows or is renamed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct FileId(u64, u64);

impl FileId {
    /// Inodes are used again. Without a time of birth, only the path tells a later file from an earlier one.
    fn new(stamp: &Stamp, path: &str) -> FileId {
        FileId(stamp.inode, stamp.born_ns.map_or_else(|| private_hash(path), i64::cast_unsigned))
    }

    pub(crate) fn of(position: &Position) -> FileId {
        FileId::new(&position.stamp, &position.file)
    }
}

#[derive(Debug, Clone)]
pub(crate) struct ListedFile {
    /// Absolute.
    pub(crate) path: PathBuf,
    pub(crate) stamp: Stamp,
}

impl ListedFile {
    pub(crate) fn of(position: &Position) -> ListedFile {
        ListedFile { path: PathBuf::from(&position.file), stamp: position.stamp }
    }

    fn at(path: PathBuf) -> io::Result<ListedFile> {
        Ok(ListedFile { stamp: stamp_of(&path.metadata()?), path })
    }

    /// What has this path now.
    pub(crate) fn refreshed(&self) -> io::Result<ListedFile> {
        ListedFile::at(self.path.clone())
    }

    pub(crate) fn id(&self) -> FileId {
        FileId::new(&self.stamp, &self.name())
    }

    /// The path, as a position has it.
    pub(crate) fn name(&self) -> std::borrow::Cow<'_, str> {
        self.path.to_string_lossy()
    }

    pub(super) fn has_name_with(&self, part: &str) -> bool {
        self.path.file_name().is_some_and(|name| name.to_string_lossy().contains(part))
    }

    /// The paths that rotation may have turned into this one: `audit.log.1` and `audit.log` for `audit.log.1.gz`.
    pub(crate) fn earlier_names(&self) -> Vec<String> {
        let name = self.name();
        let directory = name.rfind('/').unwrap_or(0);
        let ends = name.rmatch_indices(['.', '-', '_']).map(|(end, _)| end);
        ends.take_while(|end| *end > directory + 1).map(|end| name[..end].to_owned()).collect()
    }

    /// Whether two files of one directory have the same name, apart from the numbers, dates and endings of rotation.
    pub(crate) fn is_of_same_log(&self, other: &ListedFile) -> bool {
        fn words(file: &ListedFile) -> impl Iterator<Item = &[u8]> {
            let name = without_ending(file.path.file_name().unwrap_or_default().as_bytes());
            name.split(|byte| byte.is_ascii_digit() || byte.is_ascii_punctuation())
                .filter(|word| word.len() > 1)
        }
        self.path.parent() == other.path.parent() && words(self).eq(words(other))
    }

    /// The name of the log, and then oldest first by the usual names of rotation: `log.2`, `log.1`, `log`.
    pub(crate) fn name_order(&self) -> (&[u8], Reverse<Option<u32>>, &[u8]) {
        let path = self.path.as_os_str().as_bytes();
        let decompressed = without_ending(path);
        let digits = decompressed.iter().rev().take_while(|byte| byte.is_ascii_digit()).count();
        let (stem, number) = decompressed.split_at(decompressed.len() - digits);
        let (stem, turn) =
            match (stem, str::from_utf8(number).ok().and_then(|text| text.parse().ok())) {
                ([stem @ .., b'.'], Some(turn)) if digits <= 4 => (stem, Some(turn)),
                // A date: the earlier one is the older file.
                ([stem @ .., b'.' | b'-'], _) if digits > 4 => (stem, Some(u32::MAX)),
                _ => (decompressed, None),
            };
        (stem, Reverse(turn), path)
    }
}

/// Oldest first. Names decide within one tick of the clock, and where the times cannot be those of the writing.
fn sort_by_age(files: &mut [ListedFile]) {
    files.sort_by(|one, other| {
        let by_time = one.stamp.modified_ns.cmp(&other.stamp.modified_ns);
        by_time.then_with(|| one.name_order().cmp(&other.name_order()))
    });
    let mut logs: HashMap<u64, Vec<usize>> = HashMap::new();
    for (place, file) in files.iter().enumerate() {
        logs.entry(private_hash(file.name_order().0)).or_default().push(place);
    }
    for places in logs.into_values().filter(|places| places.len() > 1) {
        let mut log: Vec<ListedFile> = places.iter().map(|place| files[*place].clone()).collect();
        let is_live = |file: &ListedFile| file.name_order().0 == file.path.as_os_str().as_bytes();
        // One rotated file may be newer than the log: it is written late, or is a copy that is being made.
        if log.iter().rev().position(is_live).is_none_or(|newer_files| newer_files < 2) {
            continue;
        }
        // The files were copied without their times.
        log.sort_by(|one, other| one.name_order().cmp(&other.name_order()));
        places.into_iter().zip(log).for_each(|(place, file)| files[place] = file);
    }
}

/// A path for a message.
pub fn shown(path: &Path) -> String {
    let here = std::env::current_dir().ok().filter(|here| here.parent().is_some());
    let path = here.and_then(|here| path.strip_prefix(here).ok()).unwrap_or(path);
    scribe_proof::readable::line(&path.to_string_lossy())
}

#[derive(Default)]
pub(crate) struct FileListing {
    /// Oldest first.
    pub(crate) files: Vec<ListedFile>,
    /// Files and directories that cannot be examined.
    pub(crate) problems: Vec<(PathBuf, FileProblem)>,
    /// Arguments that name nothing.
    pub(crate) unmatched: Vec<PathBuf>,
    /// How many positions the source had when it listed these files.
    pub(crate) earlier_positions: usize,
    ids: HashSet<FileId>,
    /// The inode of each file that is not empty, by the hash of its path.
    filled: HashMap<u64, u64>,
    newest_ns: i64,
}

impl FileListing {
    pub(crate) fn has(&self, id: FileId) -> bool {
        self.ids.contains(&id)
    }

    /// Whether the file's writer has moved on to a newer one. `old_name` is the path that the file's position has.
    fn is_rotated(&self, file: &ListedFile, old_name: &str) -> bool {
        let has_successor = |name: &str| {
            self.filled.get(&private_hash(name)).is_some_and(|inode| *inode != file.stamp.inode)
        };
        has_successor(old_name) || file.earlier_names().iter().any(|name| has_successor(name))
    }

    /// Whether a log is not expected to grow: it is rotated, or a day older than the newest file.
    pub(crate) fn has_ended(&self, file: &ListedFile, old_name: &str) -> bool {
        self.is_rotated(file, old_name)
            || self.newest_ns.saturating_sub(file.stamp.modified_ns) > SETTLED_AFTER_NS
    }

    /// Adds the file of a position if it was renamed within its directory, to a name that the user did not give.
    ///
    /// It is not added if a newer file beside it, also unnamed, has a name that rotation makes. That one's lines are not
    /// sent, so the position must end in a gap.
    pub(crate) fn add_renamed(&mut self, position: &Position) {
        let old = Path::new(&position.file);
        let Some(entries) = old.parent().and_then(|directory| directory.read_dir().ok()) else {
            return;
        };
        let is_concerned = |file: &ListedFile| {
            let is_later =
                file.stamp.modified_ns >= position.stamp.modified_ns && file.stamp.size > 0;
            file.id() == FileId::of(position)
                || is_later && file.earlier_names().contains(&position.file)
        };
        let beside = entries.flatten().filter_map(|entry| ListedFile::at(entry.path()).ok());
        let unnamed: Vec<_> =
            beside.filter(|file| !self.has(file.id()) && is_concerned(file)).collect();
        if let [file] = &unnamed[..]
            && file.id() == FileId::of(position)
            && file.path != old
        {
            self.add_first(file.clone());
        }
    }

    /// Adds a file that the user has not named.
    pub(crate) fn add_first(&mut self, file: ListedFile) {
        self.ids.insert(file.id());
        self.files.insert(0, file);
    }
}

/// Whether a position's file is where it was, or may be.
pub(crate) fn is_in_place(position: &Position) -> bool {
    match ListedFile::at(PathBuf::from(&position.file)) {
        Ok(file) => file.id() == FileId::of(position),
        Err(error) => {
            !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
        }
    }
}

/// Lists the files that the user has named.
pub struct Lister {
    arguments: Vec<PathBuf>,
    /// The hash of path and inode of each file in the last listing.
    last: Option<HashSet<u64>>,
}

/// Whether an argument is standard input, a pipe or a device.
pub(crate) fn is_stream(argument: &Path) -> bool {
    // A redirection makes /dev/stdin a file, but another one at each start.
    let descriptors = ["/dev/stdin", "/dev/fd", "/proc/self"];
    argument.as_os_str() == "-"
        || descriptors.iter().any(|place| argument.starts_with(place))
        || argument.metadata().is_ok_and(|about| !about.is_file() && !about.is_dir())
}

impl Lister {
    /// # Errors
    /// An argument is a pipe, a device or a wrong pattern.
    pub fn new(arguments: Vec<PathBuf>) -> Result<Lister, Error> {
        let hint = "let the program write a file, and name that; without --source, the command reads a pipe";
        if arguments.is_empty() {
            return Err(Error::refused(
                "--source needs files that it can read again, found only stdin",
                hint,
            ));
        }
        for argument in &arguments {
            if is_stream(argument) {
                let rule = format!(
                    "--source needs files that it can read again, found the pipe or device `{}`",
                    argument.display()
                );
                return Err(Error::refused(rule, hint));
            }
            if let Some(Err(error)) = pattern(argument).map(glob::Pattern::new) {
                let rule =
                    format!("`{}` is no file and no pattern: {}", argument.display(), error.msg);
                return Err(Error::refused(
                    rule,
                    "a pattern has *, ? and [a-z], and **/ for any folders",
                ));
            }
        }
        Ok(Lister { arguments, last: None })
    }

    pub(super) fn arguments(&self) -> &[PathBuf] {
        &self.arguments
    }

    /// A directory that is read during a rename may show the file under neither name. So a listing counts only if it
    /// still has each file of the one before.
    pub(crate) fn list(&mut self) -> FileListing {
        let mut listing = FileListing::default();
        for _ in 0..LISTINGS_MAX {
            listing = self.list_once();
            let names: HashSet<u64> = listing
                .files
                .iter()
                .map(|file| private_hash((&file.path, file.stamp.inode)))
                .collect();
            let is_settled = self.last.as_ref().is_some_and(|last| last.is_subset(&names));
            self.last = Some(names);
            if is_settled {
                break;
            }
        }
        sort_by_age(&mut listing.files);
        for file in &listing.files {
            listing.ids.insert(file.id());
            listing.newest_ns = listing.newest_ns.max(file.stamp.modified_ns);
            if file.stamp.size > 0 {
                listing.filled.insert(private_hash(&*file.name()), file.stamp.inode);
            }
        }
        listing
    }

    fn list_once(&self) -> FileListing {
        let mut walk = Walk::default();
        for argument in &self.arguments {
            let mut has_match = false;
            // As in a shell: a name that begins with a dot is often a file that is still being copied.
            let options = glob::MatchOptions {
                require_literal_leading_dot: true,
                ..glob::MatchOptions::new()
            };
            match pattern(argument).and_then(|pattern| glob::glob_with(pattern, options).ok()) {
                None => has_match = walk.add_tree(argument),
                Some(paths) => {
                    for path in paths {
                        has_match |= match path {
                            Ok(path) => walk.add_tree(&path),
                            Err(error) => walk.add_problem(error.path(), error.error()),
                        };
                    }
                }
            }
            if !has_match {
                walk.listing.unmatched.push(argument.clone());
            }
        }
        walk.listing
    }
}

/// The argument, if it is a pattern and not the name of a file.
pub(crate) fn pattern(argument: &Path) -> Option<&str> {
    argument.to_str().filter(|text| text.contains(['*', '?', '[']) && !argument.exists())
}

#[derive(Default)]
struct Walk {
    listing: FileListing,
    /// The place in `listing.files` by device and inode, because links give a file several names.
    places: HashMap<(u64, u64), usize>,
}

impl Walk {
    /// Adds a file, or all files below a directory. Returns whether `root` exists.
    fn add_tree(&mut self, root: &Path) -> bool {
        let root = std::path::absolute(root).unwrap_or_else(|_| root.to_owned());
        let is_visible = |entry: &walkdir::DirEntry| {
            entry.depth() == 0 || !entry.file_name().as_bytes().starts_with(b".")
        };
        let mut exists = false;
        // The walk is sorted because its order decides which name a file with several links gets.
        let walk = walkdir::WalkDir::new(&root).follow_links(true).sort_by_file_name();
        for entry in walk.into_iter().filter_entry(is_visible) {
            // The standard library's metadata, which an open file also has.
            exists |= match entry.map(|entry| (entry.path().metadata(), entry)) {
                Ok((Ok(about), entry)) => {
                    if about.is_file() {
                        self.add_file(&about, entry);
                    }
                    true
                }
                Ok((Err(cause), entry)) => self.add_problem(entry.path(), &cause),
                // Without an error of the system, it is a link to a directory above it.
                Err(error) => error
                    .io_error()
                    .is_some_and(|cause| self.add_problem(error.path().unwrap_or(&root), cause)),
            };
        }
        exists
    }

    fn add_file(&mut self, about: &Metadata, entry: walkdir::DirEntry) {
        let is_link = entry.path_is_symlink();
        let file = ListedFile { path: entry.into_path(), stamp: stamp_of(about) };
        match self.places.entry((about.dev(), about.ino())) {
            Entry::Vacant(place) => {
                place.insert(self.listing.files.len());
                self.listing.files.push(file);
            }
            // Rotation goes by a file's own name.
            Entry::Occupied(place) if !is_link => self.listing.files[*place.get()] = file,
            Entry::Occupied(_) => {}
        }
    }

    /// Returns whether the path exists.
    fn add_problem(&mut self, path: &Path, error: &io::Error) -> bool {
        let exists = error.kind() != io::ErrorKind::NotFound;
        if exists {
            let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
            self.listing.problems.push((path, FileProblem::of_io(error)));
        }
        exists
    }
}
