//! An output file that appears only when it is whole.

use std::fs::{File, Permissions};
use std::io::{self, BufWriter, Read as _, Seek as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

use crate::cli::output::{Failure, print_raw, say};
use crate::world::files::is_stream;

/// Until [`Draft::finish`], an older file of the same name stays as it is.
pub(crate) struct Draft {
    path: PathBuf,
    /// Where it is renamed to; `None` for stdout, a pipe or a device.
    target: Option<PathBuf>,
    file: BufWriter<NamedTempFile>,
}

impl Draft {
    /// `-` is stdout.
    pub(crate) fn create(path: &Path) -> Result<Draft, Failure> {
        let failed = |error| Failure::file("write", path, &error);
        let is_copied = path.as_os_str() == "-" || is_stream(path);
        // Through a link, to the file that it names.
        let target = (!is_copied)
            .then(|| path.canonicalize().or_else(|_| std::path::absolute(path)))
            .transpose()
            .map_err(failed)?;
        let file = match &target {
            None => NamedTempFile::new(),
            Some(target) if target.is_dir() => Err(io::ErrorKind::IsADirectory.into()),
            Some(target) => {
                let permissions = target
                    .metadata()
                    .map_or(Permissions::from_mode(0o666), |old| old.permissions());
                tempfile::Builder::new()
                    .prefix(".scribe-")
                    .permissions(permissions)
                    .tempfile_in(target.parent().unwrap_or(target))
            }
        };
        Ok(Draft { path: path.to_owned(), target, file: BufWriter::new(file.map_err(failed)?) })
    }

    /// Excel reads a CSV file as UTF-8 only after a byte order mark. Programs that read a pipe expect none.
    pub(crate) fn create_table(path: &Path) -> Result<Draft, Failure> {
        let mut draft = Draft::create(path)?;
        if draft.target.is_some() {
            draft.write("\u{feff}".as_bytes())?;
        }
        Ok(draft)
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.file.write_all(bytes).map_err(|error| Failure::file("write", &self.path, &error))
    }

    /// Gives the file the first of these names that is free, and returns it. They must be in the directory of its path.
    pub(crate) fn finish_as_new(self, name: impl Fn(u64) -> PathBuf) -> Result<PathBuf, Failure> {
        let failed = |error| Failure::file("write", &name(1), &error);
        let mut file = self.file.into_inner().map_err(|error| failed(error.into_error()))?;
        file.as_file().sync_all().map_err(failed)?;
        let mut number = 1;
        loop {
            match file.persist_noclobber(name(number)) {
                Ok(_) => return Ok(name(number)),
                Err(taken) if taken.error.kind() == io::ErrorKind::AlreadyExists => {
                    file = taken.file
                }
                Err(other) => return Err(failed(other.error)),
            }
            number += 1;
        }
    }

    pub(crate) fn finish(self) -> Result<(), Failure> {
        let Draft { path, target, file } = self;
        let failed = |error| Failure::file("write", &path, &error);
        let mut file = file.into_inner().map_err(|error| failed(error.into_error()))?;
        if let Some(target) = target {
            file.as_file().sync_all().map_err(failed)?;
            if signature_of(&target).is_some_and(|old| Some(old) != signature_of(file.path())) {
                let name = path.display();
                say(format_args!("warning: replacing `{name}`, which is a different kind of file"));
            }
            return file.persist(target).map(drop).map_err(|error| failed(error.error));
        }
        file.rewind().map_err(failed)?;
        if path.as_os_str() != "-" {
            return File::create(&path)
                .and_then(|mut out| io::copy(&mut file, &mut out))
                .map(drop)
                .map_err(failed);
        }
        io::BufRead::split(io::BufReader::new(file), b'\n')
            .try_for_each(|line| print_raw([&line.map_err(failed)?[..], b"\n"].concat()))
    }
}

/// The start of a file's first line, which all files of one kind share. `None` if the file is missing or empty.
fn signature_of(path: &Path) -> Option<Vec<u8>> {
    io::BufRead::split(io::BufReader::new(File::open(path).ok()?.take(16)), b'\n').next()?.ok()
}
