//! The objects of a store, as its owner reaches them: no fault is in the way.

use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::http::Message;

pub const BUCKET: &str = "bucket";
pub const WAIT: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub enum Objects {
    Directory(PathBuf),
    /// A real S3 server.
    Server(SocketAddr),
}

impl Objects {
    /// Name and length of each object whose name begins with `prefix`, in order.
    pub fn list(&self, prefix: &str) -> io::Result<Vec<(String, u64)>> {
        let mut found = Vec::new();
        match self {
            Self::Directory(root) => {
                let directory = prefix.rsplit_once('/').map_or("", |(directory, _)| directory);
                for (path, length) in files_below(&root.join(directory)) {
                    let name = path.strip_prefix(root).map_err(io::Error::other)?;
                    found.push((name.display().to_string(), length));
                }
                // A node writes `name#1`, and renames it.
                found.retain(|(name, _)| name.starts_with(prefix) && !name.contains('#'));
            }
            Self::Server(address) => {
                let request = format!("GET /{BUCKET}?list-type=2&max-keys=10000&prefix={prefix}");
                let list = succeed(Message::new(request), *address)?.text();
                for item in list.split("<Contents>").skip(1) {
                    let field = |name| item.split(name).nth(1)?.split('<').next();
                    let length = field("<Size>").and_then(|length| length.parse().ok());
                    found.extend(field("<Key>").map(str::to_owned).zip(length));
                }
            }
        }
        found.sort();
        Ok(found)
    }

    pub fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        match self {
            Self::Directory(root) => fs::read(root.join(name)),
            Self::Server(address) => {
                Ok(succeed(Message::new(format!("GET /{BUCKET}/{name}")), *address)?.body)
            }
        }
    }

    pub fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Directory(root) => {
                let (path, new) = (root.join(name), root.join(format!("{name}#new")));
                fs::create_dir_all(path.parent().unwrap_or(root))?;
                fs::write(&new, bytes)?;
                fs::rename(new, path)
            }
            Self::Server(address) => {
                let request = Message::new(format!("PUT /{BUCKET}/{name}")).with_body(bytes);
                succeed(request, *address).map(drop)
            }
        }
    }

    pub fn delete(&self, name: &str) -> io::Result<()> {
        match self {
            Self::Directory(root) => fs::remove_file(root.join(name)),
            Self::Server(address) => {
                succeed(Message::new(format!("DELETE /{BUCKET}/{name}")), *address).map(drop)
            }
        }
    }
}

fn succeed(request: Message, address: SocketAddr) -> io::Result<Message> {
    let mut response = request.send(address, WAIT);
    // SeaweedFS now and then never answers a request.
    if response.status() == 0 {
        response = request.send(address, WAIT);
    }
    match response.status() {
        200..300 => Ok(response),
        _ => Err(io::Error::other(format!("{}: {}", request.line, response.text()))),
    }
}

/// Each regular file below a directory, with its length. A file that goes away meanwhile is left out.
pub fn files_below(directory: &Path) -> Vec<(PathBuf, u64)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        match entry.metadata() {
            Ok(about) if about.is_dir() => found.extend(files_below(&entry.path())),
            Ok(about) if about.is_file() => found.push((entry.path(), about.len())),
            _ => {}
        }
    }
    found
}
