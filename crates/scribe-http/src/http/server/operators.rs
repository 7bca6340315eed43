//! `operator.sock`, the socket beside a node's keys through which its owner may do everything.
//!
//! A process that can open it could read the keys, so the socket grants nothing new. Browsers, proxies and other
//! machines cannot reach it. Each connection must also come from the node's own user or from root.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use rustix::process::geteuid;
use scribe_proof::hash::sha256;
use tokio::net::{UnixListener, UnixStream};

/// The socket's name in the key directory.
pub const SOCKET_FILE: &str = "operator.sock";
/// Longest path of a socket, in bytes.
const PATH_LENGTH_MAX: usize = if cfg!(target_os = "linux") { 107 } else { 103 };

/// The bound socket. Its file is removed when this is dropped.
#[derive(Debug)]
pub(crate) struct Operators {
    listener: UnixListener,
    path: PathBuf,
}

impl Operators {
    /// Takes the socket in a key directory, whose lock the caller holds: a file that is there is left over.
    ///
    /// # Errors
    /// The system refuses, as on some file systems that have no sockets.
    pub(crate) fn listen(key_dir: &Path) -> io::Result<Self> {
        let path = short_path(&key_dir.join(SOCKET_FILE))?;
        match std::fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let listener = UnixListener::bind(&path)?;
        // Until here others may connect, but `accept` refuses them.
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600))?;
        Ok(Self { listener, path })
    }

    /// The next connection, and the user id of the process at its other end.
    pub(crate) async fn accept(&self) -> io::Result<(UnixStream, u32)> {
        loop {
            let (stream, _) = self.listener.accept().await?;
            let uid = stream.peer_cred()?.uid();
            if uid == 0 || uid == geteuid().as_raw() {
                return Ok((stream, uid));
            }
            tracing::warn!(
                target: "scribe::http::server::operators", uid,
                "another user of this machine was refused at the operator's socket"
            );
        }
    }
}

impl Drop for Operators {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.path);
    }
}

/// A path to the same socket that is short enough for the system. On Linux, a long one leads through the open directory,
/// which this process then keeps open. Elsewhere it leads through a link in `/tmp/scribe-sockets-UID`.
///
/// # Errors
/// The directory cannot be opened, or the link cannot be made safely.
pub fn short_path(path: &Path) -> io::Result<PathBuf> {
    let (Some(directory), Some(name)) = (path.parent(), path.file_name()) else {
        return Ok(path.to_owned());
    };
    if path.as_os_str().len() <= PATH_LENGTH_MAX {
        return Ok(path.to_owned());
    }
    let short = if cfg!(target_os = "linux") {
        through_descriptor(directory)?
    } else {
        // Not below `TMPDIR`, which may itself be too long.
        through_link(directory, Path::new(&format!("/tmp/scribe-sockets-{}", geteuid().as_raw())))?
    };
    Ok(short.join(name))
}

fn through_descriptor(directory: &Path) -> io::Result<PathBuf> {
    // By device and inode: a directory may be replaced by another of the same name.
    static OPEN: Mutex<BTreeMap<(u64, u64), File>> = Mutex::new(BTreeMap::new());
    let opened = File::open(directory)?;
    let metadata = opened.metadata()?;
    let descriptor =
        OPEN.lock().entry((metadata.dev(), metadata.ino())).or_insert(opened).as_raw_fd();
    Ok(format!("/proc/self/fd/{descriptor}").into())
}

/// Each directory has one link in `links`, which all processes of this user share.
fn through_link(directory: &Path, links: &Path) -> io::Result<PathBuf> {
    let unless_there = |made: io::Result<()>| match made {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        other => other,
    };
    let directory = directory.canonicalize()?;
    unless_there(DirBuilder::new().mode(0o700).create(links))?;
    // Another user who can change a link could lead the operator to another socket.
    let found = links.symlink_metadata()?;
    if !found.is_dir() || found.uid() != geteuid().as_raw() || found.mode() & 0o077 != 0 {
        let rule = format!(
            "{} must be a directory of this user with mode 700, found user {} and mode {:o}\n\
             hint: remove it, or use a key directory with a shorter path",
            links.display(),
            found.uid(),
            found.mode() & 0o777
        );
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, rule));
    }
    let mut name = sha256(directory.as_os_str().as_encoded_bytes()).to_hex();
    name.truncate(32);
    let link = links.join(name);
    unless_there(symlink(directory, &link))?;
    Ok(link)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::net::UnixListener;

    use super::*;

    fn assert_reaches_each_directory(shorten: impl Fn(&Path) -> PathBuf) {
        let top = tempfile::tempdir().unwrap();
        // The third directory has the name of the first.
        for letter in ["a", "b", "a"] {
            let directory = top.path().join(letter.repeat(PATH_LENGTH_MAX));
            fs::create_dir(&directory).unwrap();
            let short = shorten(&directory);
            UnixListener::bind(&short).unwrap();
            assert!(directory.join(SOCKET_FILE).exists());
            assert_eq!(shorten(&directory), short, "a second call takes nothing more");
            fs::remove_dir_all(directory).unwrap();
        }
    }

    #[test]
    fn each_long_path_leads_to_its_own_directory() {
        assert_reaches_each_directory(|directory| {
            short_path(&directory.join(SOCKET_FILE)).unwrap()
        });
    }

    #[test]
    fn each_link_leads_to_its_own_directory() {
        let top = tempfile::tempdir_in("/tmp").unwrap();
        let links = top.path().join("links");
        assert_reaches_each_directory(|directory| {
            through_link(directory, &links).unwrap().join(SOCKET_FILE)
        });
    }

    #[test]
    fn links_that_others_could_change_are_refused() {
        let top = tempfile::tempdir().unwrap();
        let (links, alias) = (top.path().join("links"), top.path().join("alias"));
        let refusal = |links| through_link(top.path(), links).unwrap_err().kind();
        through_link(top.path(), &links).unwrap();
        symlink(&links, &alias).unwrap();
        assert_eq!(refusal(&alias), io::ErrorKind::PermissionDenied);
        fs::set_permissions(&links, fs::Permissions::from_mode(0o770)).unwrap();
        assert_eq!(refusal(&links), io::ErrorKind::PermissionDenied);
    }
}
