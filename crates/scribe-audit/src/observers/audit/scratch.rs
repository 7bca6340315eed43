//! The place of an audit's temporary files. A failure there says nothing about the ledger.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::AuditError;

/// Directories for temporary files, the best first.
#[derive(Debug, Clone)]
pub(crate) struct Scratch {
    places: Vec<PathBuf>,
    /// An audit changes nothing in here.
    audited: Option<PathBuf>,
}

impl Scratch {
    /// `TMPDIR`, if it is set. Otherwise `/var/tmp` comes first, because `/tmp` is often memory.
    pub(crate) fn of_system(audited: Option<&Path>) -> Scratch {
        let places = match std::env::var_os("TMPDIR").filter(|place| !place.is_empty()) {
            Some(place) => vec![place.into()],
            None => vec!["/var/tmp".into(), "/tmp".into()],
        };
        Scratch::new(places, audited)
    }

    pub(crate) fn new(places: Vec<PathBuf>, audited: Option<&Path>) -> Scratch {
        Scratch { places, audited: audited.map(Path::to_owned) }
    }

    /// Whether the user has named no place, and none of the system's takes a file, as in some containers.
    pub(crate) fn is_read_only(&mut self) -> bool {
        self.places.len() > 1 && self.file().is_err()
    }

    /// A file without a name: the system frees it however the audit ends.
    pub(crate) fn file(&mut self) -> io::Result<File> {
        self.make(|place| tempfile::tempfile_in(place))
    }

    /// Calls `make` with the first place where it succeeds, and stays with that place.
    pub(crate) fn make<T>(&mut self, make: impl Fn(&Path) -> io::Result<T>) -> io::Result<T> {
        let mut failure = None;
        for place in &self.places {
            match self.is_outside(place).and_then(|()| make(place)) {
                Ok(made) => {
                    self.places = vec![place.clone()];
                    return Ok(made);
                }
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        Err(failure.unwrap_or_else(|| io::ErrorKind::NotFound.into()))
    }

    fn is_outside(&self, place: &Path) -> io::Result<()> {
        let Some(audited) = &self.audited else { return Ok(()) };
        match fs::canonicalize(place)?.starts_with(fs::canonicalize(audited)?) {
            true => Err(io::Error::other("it is inside the audited directory")),
            false => Ok(()),
        }
    }

    /// What the audit ends with after `error` in a temporary file.
    pub(crate) fn failed(&self, error: &io::Error) -> AuditError {
        let place = self.places.first().map_or(Path::new(""), PathBuf::as_path);
        AuditError::Unfinished {
            message: format!("the audit did not finish: cannot use a temporary file in `{}`: {error}", place.display()),
            hint: "set TMPDIR to a directory on a disk with room for twice the ledger's keys and 60 bytes for each \
                   entry, or 110 for each record of its field indexes"
                .to_owned(),
        }
    }
}

/// Whether a disk took no more bytes. An audit writes only temporary files.
pub(crate) fn is_full(error: &io::Error) -> bool {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded | FileTooLarge)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_have_no_name_and_are_never_in_the_audited_directory() {
        let (audited, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let inside = other.path().join("link");
        std::os::unix::fs::symlink(audited.path(), &inside).unwrap();
        let error = Scratch::new(vec![inside.clone()], Some(audited.path())).file().unwrap_err();
        assert!(error.to_string().contains("inside the audited directory"), "{error}");

        let places = vec![other.path().join("missing"), inside, other.path().to_owned()];
        let mut scratch = Scratch::new(places, Some(audited.path()));
        let _file = scratch.file().unwrap();
        assert_eq!(scratch.places, [other.path()]);
        assert_eq!(fs::read_dir(other.path()).unwrap().count(), 1);
    }
}
