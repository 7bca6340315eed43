//! An image of a machine, as the snapshot of a virtual machine or of its volumes would keep it.

use std::fs::Permissions;
use std::io;
use std::path::{Path, PathBuf};

use scribe_store::world::disk::simulated::SimDisk;

#[derive(Debug)]
pub struct Image {
    disk: SimDisk,
    /// The real files: the key directory, and some marks in the data directory.
    files: Vec<(PathBuf, Vec<u8>, Permissions)>,
}

fn files_below(directories: &[&Path]) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for directory in directories {
        for entry in std::fs::read_dir(directory)? {
            let path = entry?.path();
            match path.is_dir() {
                true => files.extend(files_below(&[&path])?),
                false => files.push(path),
            }
        }
    }
    Ok(files)
}

impl Image {
    pub fn of(disk: &SimDisk, directories: &[&Path]) -> io::Result<Self> {
        let read = |path: PathBuf| {
            Ok((path.clone(), std::fs::read(&path)?, path.metadata()?.permissions()))
        };
        let files = files_below(directories)?.into_iter().map(read).collect::<io::Result<_>>()?;
        Ok(Self { disk: disk.kill(), files })
    }

    /// Replaces the real files below `directories`, and returns the disk.
    pub fn put_back(&self, directories: &[&Path]) -> io::Result<SimDisk> {
        files_below(directories)?.into_iter().try_for_each(std::fs::remove_file)?;
        for (path, bytes, permissions) in &self.files {
            path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
            std::fs::write(path, bytes)?;
            std::fs::set_permissions(path, permissions.clone())?;
        }
        let disk = self.disk.kill();
        disk.set_capacity(None);
        Ok(disk)
    }
}
