//! The small files of a data directory, and which names belong there.

use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::{fs, io};

use scribe_proof::TreeSize;

use crate::observers::audit::{AuditError, Finding};
use crate::observers::later::NeedsNewerVersion;
use crate::store::lock::LOCK_NAME;
use crate::store::log::files::manifest::{self, ManifestRecord};
use crate::store::log::files::vote;
use crate::store::log::files::watermarks::{self, Watermarks};
use crate::store::paths::{
    DAMAGED_DIR, ERASED_NAME, ERASING_NAME, EVICTED_ENDING, FIELDS_DIR, MANIFEST_NAME, NEXT_NAME,
    RESTORING_NAME, VOTE_NAME, WATERMARKS_NAME, parse_file_name,
};
use crate::store::segment::format::SealedSegment;
use crate::store::segment::frame::LogIndex;
use crate::store::{Damage, progress};
use crate::world::disk::Disk as _;
use crate::world::disk::real::RealDisk;

/// Longest small file: a MANIFEST with a record for each of the most segments a snapshot lists.
const SMALL_FILE_LENGTH_MAX: u64 = 512 << 20;
const PIECE: usize = 1 << 16;

impl From<Damage> for Finding {
    fn from(damage: Damage) -> Finding {
        Finding::new(damage.path.display().to_string(), damage.reason).at(damage.offset)
    }
}

impl From<Damage> for AuditError {
    fn from(damage: Damage) -> AuditError {
        Finding::from(damage).into()
    }
}

pub(crate) struct Inventory {
    pub(crate) cluster_id: [u8; 16],
    pub(crate) watermarks: Option<Watermarks>,
    /// Sealed segments, from the MANIFEST.
    pub(crate) sealed: Vec<SealedSegment>,
    /// First log indexes of the segment files after them.
    pub(crate) open: Vec<LogIndex>,
    /// The node has noted that the erasures among so many entries are carried out in its files.
    pub(crate) erased: TreeSize,
    /// Files compared, without the tree files.
    pub(crate) files: u64,
    pub(crate) notes: Vec<String>,
    /// Held while the audit reads.
    _lock: Option<Box<dyn std::any::Any + Send>>,
}

impl Inventory {
    /// Reads vote, watermarks and MANIFEST, and checks every file name.
    pub(crate) fn take(directory: &Path) -> Result<Inventory, AuditError> {
        let lock = take_lock(directory)?;
        // First: a later level may have changed every other file.
        let listed = read_small(directory, MANIFEST_NAME);
        if let Ok(Some(newer)) = listed.as_deref().map(manifest::later_level_in) {
            return Err(NeedsNewerVersion::by_level("the directory", newer).into());
        }
        let (identity, _) = vote::check_bytes(&read_small(directory, VOTE_NAME)?)?;
        let watermarks = watermarks::check_bytes(&read_small(directory, WATERMARKS_NAME)?)?;
        let records = manifest::check_bytes(&listed?, identity.cluster_id)?;
        let mut inventory = Inventory {
            cluster_id: identity.cluster_id,
            watermarks,
            sealed: sealed(records)?,
            open: Vec::new(),
            erased: progress::read(&RealDisk, &directory.join(ERASED_NAME)),
            files: 3,
            notes: Vec::new(),
            _lock: lock,
        };
        if let Some(wrong) =
            inventory.sealed.iter().find(|segment| segment.cluster_id != identity.cluster_id)
        {
            let reason = format!("its record of segment {} is of another ledger", wrong.number);
            return Err(Finding::new(MANIFEST_NAME, reason).into());
        }
        inventory.names(directory)?;
        inventory.log_names(directory)?;
        Ok(inventory)
    }

    /// Bytes of all segment files: the total for progress.
    pub(crate) fn log_bytes(&self, directory: &Path) -> Result<u64, AuditError> {
        let mut total: u64 = self.sealed.iter().map(|sealed| sealed.file_length).sum();
        for first in &self.open {
            let name = format!("log/{}", crate::store::paths::file_name(*first));
            total += length_of(&directory.join(&name), &name)?;
        }
        Ok(total)
    }

    /// Fails unless two kinds of files are blank: the next segment, allocated ahead, and the unused journal of the
    /// index.
    pub(crate) fn check_blank(&self, directory: &Path) -> Result<(), AuditError> {
        let next = directory.join("log").join(NEXT_NAME);
        if next.exists() {
            blank(&next, &format!("log/{NEXT_NAME}"), 0)?;
        }
        let index = directory.join("index");
        for name in list(&index).unwrap_or_default() {
            let path = index.join(&name);
            if name.ends_with(".jnl") && path.is_file() {
                blank(&path, &format!("index/{name}"), 0)?;
            }
        }
        Ok(())
    }

    fn names(&mut self, directory: &Path) -> Result<(), AuditError> {
        if scribe_store::archive::restored::is_unfinished_restore(directory) {
            return Err(AuditError::User {
                message: format!("the restore into `{}` is not finished", directory.display()),
                hint: "run the same `scribe restore` again".to_owned(),
            });
        }
        for name in list(directory).map_err(|error| AuditError::io(directory.display(), &error))? {
            match name.as_str() {
                VOTE_NAME | WATERMARKS_NAME | MANIFEST_NAME | "log" | "index" => {}
                LOCK_NAME => {
                    let length = length_of(&directory.join(LOCK_NAME), LOCK_NAME)?;
                    if length > 0 {
                        return Err(Finding::new(LOCK_NAME, "the lock file must be empty")
                            .at(0)
                            .into());
                    }
                }
                "tree" => {
                    let known = |name: &str| matches!(name.as_bytes(), [b'L', digit] if (b'0'..=b'7').contains(digit));
                    for name in list(&directory.join("tree")).unwrap_or_default() {
                        if !known(&name) {
                            self.notes.push(format!(
                                "`tree/{name}` is no file of a ledger and was not read"
                            ));
                        }
                    }
                }
                "incoming" => {
                    for name in list(&directory.join("incoming")).unwrap_or_default() {
                        self.notes.push(format!(
                            "`incoming/{name}` was fetched from another node, does not count yet and was not read"
                        ));
                    }
                }
                ERASED_NAME if self.erased.is_empty() => self.notes.push(format!(
                    "`{ERASED_NAME}` is damaged, so the node will carry out all erasures again"
                )),
                ERASED_NAME => self.files += 1,
                crate::store::paths::PASS_NAME => self.notes.push(format!(
                    "`{name}` says how far a running erasure has come, and was not read"
                )),
                crate::store::paths::STRAY_FREE_NAME => self.notes.push(format!(
                    "`{name}` says which segments an erasure need not search, and was not read"
                )),
                crate::store::paths::ARCHIVE_SCRUB_NAME => self.notes.push(format!(
                    "`{name}` says where the scrub of the archive continues, and was not read"
                )),
                crate::store::paths::FLOORS_NAME => self.notes.push(format!(
                    "`{name}` says how far the other members' logs reach, and was not read"
                )),
                ERASING_NAME => self.notes.push(format!(
                    "`{ERASING_NAME}` is an unfinished copy of a segment, for an erasure or for packing, and was not read"
                )),
                RESTORING_NAME => self.notes.push(format!(
                    "`{RESTORING_NAME}`: the end of the log was damaged, and the node has not resynced yet"
                )),
                DAMAGED_DIR => {
                    for name in list(&directory.join(DAMAGED_DIR)).unwrap_or_default() {
                        self.notes.push(format!(
                            "`{DAMAGED_DIR}/{name}` was cut from the log and was not read"
                        ));
                    }
                }
                note if note == "MAY-SIGN" || note.starts_with("RESTORED") => self.notes.push(
                    format!("`{note}` is a note of a restore or repair for the node, and was not read"),
                ),
                "PIECES" => self.notes.push(
                    "`PIECES` is a cache of the archive's list, and was not read".to_owned(),
                ),
                "order" => self.notes.push(
                    "`order/` has entries sorted by key, which are sorted again when needed; it was not read"
                        .to_owned(),
                ),
                FIELDS_DIR => self.notes.push(format!(
                    "`{FIELDS_DIR}/` has the runs of field indexes, which are made again when needed; it was not read"
                )),
                crate::store::paths::SUMMARIES_DIR => self.notes.push(format!(
                    "`{name}/` is a cache for queries, which is made again when needed; it was not read"
                )),
                other => self
                    .notes
                    .push(format!("`{other}` is no file of a ledger and was not read")),
            }
        }
        Ok(())
    }

    fn log_names(&mut self, directory: &Path) -> Result<(), AuditError> {
        let names = list(&directory.join("log")).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => Finding::new("log", "the directory is missing").into(),
            _ => AuditError::io("log", &error),
        })?;
        let first_open =
            self.sealed.last().map_or(LogIndex(0), |last| last.last_log_id.index.next());
        for name in names {
            match parse_file_name(&name) {
                Some(first) if first >= first_open => self.open.push(first),
                Some(first) => {
                    let known = self.sealed.iter().any(|sealed| sealed.first_log_index == first);
                    if !known {
                        let reason = "no segment of the MANIFEST begins at this log index";
                        return Err(Finding::new(format!("log/{name}"), reason).into());
                    }
                }
                None if name == NEXT_NAME => {}
                None if name.ends_with(EVICTED_ENDING) => {
                    return Err(AuditError::User {
                        message: format!("the frames of `log/{name}` are in the archive, not here"),
                        hint: "`scribe archive check` checks every byte of the archive".to_owned(),
                    });
                }
                None => {
                    self.notes.push(format!("`log/{name}` is no file of a ledger and was not read"))
                }
            }
        }
        self.open.sort_unstable();
        self.files += (self.sealed.len() + self.open.len()) as u64;
        Ok(())
    }
}

fn take_lock(directory: &Path) -> Result<Option<Box<dyn std::any::Any + Send>>, AuditError> {
    let path = directory.join(LOCK_NAME);
    if !path.exists() {
        // Taking the lock would create the file, and an audit changes nothing.
        return Ok(None);
    }
    match RealDisk.try_lock(&path) {
        Ok(lock) => Ok(Some(lock)),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(AuditError::User {
            message: format!("`{}` is open: a node runs on it", directory.display()),
            hint: "audit a running node by its URL, or stop it first".to_owned(),
        }),
        // A read-only copy: no node can open it.
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem
            ) =>
        {
            Ok(None)
        }
        Err(error) => Err(AuditError::io(LOCK_NAME, &error)),
    }
}

/// The sealed segments from the MANIFEST's records. Fails if one does not follow the one before.
fn sealed(records: Vec<ManifestRecord>) -> Result<Vec<SealedSegment>, AuditError> {
    let mut sealed: Vec<SealedSegment> = Vec::new();
    for record in records {
        let found = match record {
            ManifestRecord::Sealed(found) => vec![*found],
            ManifestRecord::Installed(found) => found,
        };
        for found in found {
            let follows = match sealed.last() {
                Some(last) => (last.number + 1, last.last_log_id.index.next()),
                None => (0, LogIndex(0)),
            };
            if follows != (found.number, found.first_log_index) {
                let reason = format!("segment {} does not follow the one before", found.number);
                return Err(Finding::new(MANIFEST_NAME, reason).into());
            }
            sealed.push(found);
        }
    }
    Ok(sealed)
}

fn list(directory: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort_unstable();
    Ok(names)
}

fn length_of(path: &Path, name: &str) -> Result<u64, AuditError> {
    Ok(fs::metadata(path).map_err(|error| AuditError::unread(name, &error))?.len())
}

fn read_small(directory: &Path, name: &str) -> Result<Vec<u8>, AuditError> {
    let path = directory.join(name);
    let length = length_of(&path, name)?;
    if length > SMALL_FILE_LENGTH_MAX {
        let reason = format!("the file has {length} bytes, allowed {SMALL_FILE_LENGTH_MAX}");
        return Err(Finding::new(name, reason).into());
    }
    let failed = |error: io::Error| AuditError::io(name, &error);
    let file = fs::File::open(&path).map_err(failed)?;
    let mut bytes = vec![0; length as usize];
    file.read_exact_at(&mut bytes, 0)
        .map_err(|error| AuditError::read(&file, name, 0, bytes.len(), &error))?;
    Ok(bytes)
}

/// Fails if a byte from `start` on is not zero. Returns the number of bytes checked.
pub(crate) fn blank(path: &Path, name: &str, start: u64) -> Result<u64, AuditError> {
    let failed = |error: io::Error| AuditError::io(name, &error);
    let file = fs::File::open(path).map_err(failed)?;
    let length = file.metadata().map_err(failed)?.len();
    let (mut at, mut piece, zeros) = (start, vec![0; PIECE], [0; PIECE]);
    while at < length {
        // Skips holes: a segment file may have 64 MiB allocated and never written.
        match rustix::fs::seek(&file, rustix::fs::SeekFrom::Data(at)) {
            Ok(data) => at = data,
            Err(rustix::io::Errno::NXIO) => break,
            // This file system does not report holes.
            Err(_) => {}
        }
        let wanted = length.saturating_sub(at).min(PIECE as u64) as usize;
        let piece = &mut piece[..wanted];
        file.read_exact_at(piece, at)
            .map_err(|error| AuditError::read(&file, name, at, wanted, &error))?;
        if *piece != zeros[..wanted] {
            let within = piece.iter().take_while(|byte| **byte == 0).count();
            return Err(Finding::new(name, "this part of the file is not written yet and must be zero")
                .at(at + within as u64)
                .hint(
                    "a power cut may leave this after the last acknowledged frame: start the node once, which \
                     cuts it, and audit again",
                )
                .into());
        }
        at += wanted as u64;
    }
    Ok(length - start.min(length))
}
