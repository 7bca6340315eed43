//! An S3 endpoint with faults. It forwards to a real server, or serves a directory itself.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::{Condvar, Mutex};
use percent_encoding::percent_decode_str;

use super::Outage;
use super::objects::{BUCKET, Objects, WAIT};
use crate::http::Message;

pub struct Proxy {
    pub address: SocketAddr,
    shared: Arc<Shared>,
}

struct Shared {
    objects: Objects,
    outage: Mutex<Option<Outage>>,
    changed: Condvar,
    requests: AtomicU64,
    /// Makes a put and its condition one step.
    writing: Mutex<()>,
    stopped: AtomicBool,
}

impl Proxy {
    pub fn start(objects: Objects) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let shared = Arc::new(Shared {
            objects,
            outage: Mutex::default(),
            changed: Condvar::new(),
            requests: AtomicU64::new(0),
            writing: Mutex::default(),
            stopped: AtomicBool::new(false),
        });
        let proxy = Self { address: listener.local_addr()?, shared: Arc::clone(&shared) };
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                if shared.stopped.load(Ordering::Relaxed) {
                    break;
                }
                let shared = Arc::clone(&shared);
                std::thread::spawn(move || shared.serve(stream));
            }
        });
        Ok(proxy)
    }

    pub fn set(&self, outage: Option<Outage>) {
        *self.shared.outage.lock() = outage;
        self.shared.changed.notify_all();
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.set(None);
        self.shared.stopped.store(true, Ordering::Relaxed);
        // Wakes the thread that accepts.
        let _ = TcpStream::connect(self.address);
    }
}

fn refusal(status: u16, code: &str) -> Message {
    Message::new(format!("{status} {code}"))
        .with_body(format!("<Error><Code>{code}</Code></Error>"))
}

/// An object and its ETag. Each put makes a new file, so the tag needs no byte of it.
fn open(path: &Path) -> io::Result<(File, String)> {
    let file = File::open(path)?;
    let about = file.metadata()?;
    let tag = format!("\"{}-{}-{}\"", about.ino(), about.mtime(), about.mtime_nsec());
    if about.is_file() { Ok((file, tag)) } else { Err(io::ErrorKind::NotFound.into()) }
}

impl Shared {
    fn serve(&self, mut stream: TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let mut reader = BufReader::new(stream.try_clone()?);
        loop {
            let mut request = Message::read_head(&mut reader)?;
            let length = request.header("content-length").and_then(|length| length.parse().ok());
            request.body = vec![0; length.unwrap_or(0)];
            reader.read_exact(&mut request.body)?;
            let is_head = request.line.starts_with("HEAD ");
            let mut response = self.respond(request)?;
            if is_head {
                response.body.clear();
            }
            response.write(format!("HTTP/1.1 {}", response.line), &mut stream)?;
        }
    }

    /// An error closes the connection.
    fn respond(&self, request: Message) -> io::Result<Message> {
        let (outage, count) = (*self.outage.lock(), self.requests.fetch_add(1, Ordering::Relaxed));
        match outage {
            Some(Outage::Flaky) if count.is_multiple_of(5) => match count / 5 % 4 {
                0 => Ok(refusal(503, "SlowDown")),
                1 => Ok(refusal(429, "TooManyRequests")),
                2 => Ok(refusal(500, "InternalError")),
                // The request takes effect, and its response is lost.
                _ => self.pass(request).and(Err(io::ErrorKind::ConnectionReset.into())),
            },
            Some(Outage::Refusing) => Ok(refusal(503, "ServiceUnavailable")),
            Some(Outage::Expired) => Ok(refusal(400, "ExpiredToken")),
            Some(Outage::Silent) => {
                self.changed.wait_while(&mut self.outage.lock(), |now| *now == outage);
                Err(io::ErrorKind::TimedOut.into())
            }
            _ => self.pass(request),
        }
    }

    fn pass(&self, mut request: Message) -> io::Result<Message> {
        let address = match &self.objects {
            Objects::Server(address) => *address,
            Objects::Directory(root) => return self.serve_directory(root, &request),
        };
        request.headers.retain(|(name, _)| !["host", "authorization"].contains(&&name[..]));
        let mut response = request.send(address, WAIT);
        if response.status() == 0 {
            return Err(io::Error::other(response.line));
        }
        if response.header("content-length").is_none() {
            let length = response.body.len();
            response = response.with("content-length", length);
        }
        Ok(response)
    }

    fn serve_directory(&self, root: &Path, request: &Message) -> io::Result<Message> {
        let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let (method, target) = request.line.split_once(' ').unwrap_or_default();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let name =
            decode(path.trim_start_matches('/').trim_start_matches(BUCKET).trim_start_matches('/'));
        let parameter =
            |name: &str| query.split('&').find_map(|pair| pair.strip_prefix(name)).map(decode);
        let _writing = (method == "PUT").then(|| self.writing.lock());
        let (found, tag) = open(&root.join(&name)).ok().unzip();
        let tag = tag.unwrap_or_else(|| "\"\"".to_owned());
        let is_other = request.header("if-match").is_some_and(|seen| seen != tag);
        let success = |line: &str| {
            Message::new(line)
                .with("etag", &tag)
                .with("last-modified", "Thu, 01 Jan 2026 00:00:00 GMT")
        };
        if method == "PUT" {
            if is_other || (request.header("if-none-match").is_some() && found.is_some()) {
                return Ok(refusal(412, "PreconditionFailed"));
            }
            self.objects.put(&name, &request.body)?;
            return Ok(Message::new("200 OK")
                .with("etag", open(&root.join(&name))?.1)
                .with_body([]));
        }
        if parameter("list-type=").is_some() {
            let after = parameter("start-after=").unwrap_or_default();
            let found = self.objects.list(&parameter("prefix=").unwrap_or_default())?;
            let mut list = "<ListBucketResult>".to_owned();
            for (name, _) in found.iter().filter(|(name, _)| *name > after) {
                let Ok((file, tag)) = open(&root.join(name)) else { continue };
                let length = file.metadata()?.len();
                list += &format!(
                    "<Contents><Key>{name}</Key><Size>{length}</Size><ETag>{tag}</ETag><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
                );
            }
            return Ok(success("200 OK").with_body(list + "</ListBucketResult>"));
        }
        let Some(mut file) = found else { return Ok(refusal(404, "NoSuchKey")) };
        if is_other {
            return Ok(refusal(412, "PreconditionFailed"));
        }
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        let range =
            request.header("range").and_then(|range| range.strip_prefix("bytes=")?.split_once('-'));
        let Some((first, last)) = range else { return Ok(success("200 OK").with_body(bytes)) };
        let first: usize = first.parse().map_err(io::Error::other)?;
        let end = last.parse().map_or(bytes.len(), |last: usize| bytes.len().min(last + 1));
        if first >= end {
            return Ok(refusal(416, "InvalidRange"));
        }
        let range = format!("bytes {first}-{}/{}", end - 1, bytes.len());
        Ok(success("206 Partial Content")
            .with("content-range", range)
            .with_body(&bytes[first..end]))
    }
}
