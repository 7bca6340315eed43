//! Searches the files of nodes and the objects of the archive for what an erasure must remove.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;

use memchr::memmem;
use scribe_oracle::{Rule, compressed, segment};

use crate::life::{Done, Life, Look};
use crate::node::Role;
use crate::secrets::Secret;
use crate::states::State;
use crate::store::objects::files_below;

const BLOCK: usize = 64 << 10;
/// Ends a fingerprint whose idempotency key was derived from the values.
const DERIVED: &[u8] = b"drvd";

/// Bytes that reveal a value, or let a guess of it be tested.
#[derive(Clone, Debug)]
pub struct Trace {
    what: &'static str,
    bytes: Vec<u8>,
}

impl Trace {
    pub fn new(what: &'static str, bytes: &[u8]) -> Self {
        Self { what, bytes: bytes.to_vec() }
    }

    pub fn is_in(&self, file: &[u8]) -> bool {
        memmem::find(file, &self.bytes).is_some()
    }
}

/// A file without the blocks that were only allocated. Empty if it is gone.
fn written_part(path: &Path) -> Vec<u8> {
    static ZEROS: [u8; BLOCK] = [0; BLOCK];
    let (Ok(mut file), mut bytes) = (File::open(path), Vec::new()) else { return Vec::new() };
    let mut block = vec![0; BLOCK];
    while let Ok(length @ 1..) = file.read(&mut block) {
        // One block of zeros stays: the end of a frame may be in it.
        if block[..length] != ZEROS[..length] || !bytes.ends_with(&ZEROS) {
            bytes.extend_from_slice(&block[..length]);
        }
    }
    bytes
}

/// The plain bytes of a file or piece. Empty if it does not decompress: a node frees a file that it has replaced.
pub fn plain(stored: &[u8]) -> Vec<u8> {
    compressed::plain(stored).unwrap_or_default().into_owned()
}

/// The first of these traces in a file, plain or compressed.
pub fn look_for(traces: &[Trace], name: &str, file: &[u8]) -> Look<(), (&'static str, String)> {
    let file = compressed::searchable(file);
    let Some(trace) = traces.iter().find(|trace| trace.is_in(&file)) else { return Ok(()) };
    Err((trace.what, format!("{name} has {}", trace.bytes.escape_ascii())))
}

impl Life<'_> {
    /// The segment files of a node, the newest first.
    fn segments(&self, n: usize) -> impl Iterator<Item = Vec<u8>> {
        let mut files = files_below(&self.nodes[n].dir.join("data/log"));
        files.retain(|(path, _)| {
            path.extension().is_some_and(|end| end == "seg") && !path.ends_with("next.seg")
        });
        files.sort();
        files.into_iter().rev().map(|(path, _)| plain(&written_part(&path)))
    }

    /// Salt and fingerprint of a secret, as a node's log has them. So each trace was seen once before it must be gone.
    pub fn traces_of(&self, n: usize, secret: &Secret) -> Look<Vec<Trace>> {
        let found = self.segments(n).find_map(|file| {
            segment::batches(&file).filter(|batch| batch.is_of_its_term).find_map(|batch| {
                let slot = secret.index.checked_sub(batch.first_leaf)? as usize;
                let (_, record) =
                    batch.entries.get(slot).filter(|(_, record)| secret.traces[0].is_in(record))?;
                let digest = batch.digests.iter().find(|digest| digest.slots.contains(&slot))?;
                let mut traces = vec![
                    Trace::new("salt", &record[..16]),
                    Trace::new("fingerprint", digest.fingerprint),
                ];
                if digest.fingerprint.ends_with(DERIVED) {
                    traces.push(Trace::new("hash of a derived idempotency key", digest.key_hash));
                }
                Some(traces)
            })
        });
        found.ok_or_else(|| {
            format!("{} has no record and fingerprint of {}", self.nodes[n].name, secret.marker)
        })
    }

    /// The fingerprints of the writes that were refused from a tree size on.
    pub fn traces_of_refusals(&self, n: usize, size: u64) -> Look<Vec<Trace>> {
        let mut traces = Vec::new();
        for file in self.segments(n).take(2) {
            for batch in segment::batches(&file)
                .filter(|batch| batch.entries.is_empty() && batch.first_leaf >= size)
            {
                let trace = |digest: &segment::Digest<'_>| {
                    Trace::new("fingerprint of a refused write", digest.fingerprint)
                };
                traces.extend(batch.digests.iter().map(trace));
            }
        }
        if traces.is_empty() {
            Err(format!("{} has no refusal", self.nodes[n].name))
        } else {
            Ok(traces)
        }
    }

    /// Searches all that a node writes: its data, its keys and its logs.
    fn look_at_files(&self, n: usize) -> Look<(), (&'static str, String)> {
        let home = &self.nodes[n].dir;
        for (path, _) in files_below(home) {
            let name = path.strip_prefix(home).unwrap_or(&path).display().to_string();
            if ["data", "keys", "log"].iter().any(|own| name.starts_with(own)) {
                look_for(
                    &self.secrets.gone,
                    &format!("{}/{name}", self.nodes[n].name),
                    &written_part(&path),
                )?;
            }
        }
        Ok(())
    }

    pub fn note_trace(&mut self, place: &str, found: Look<(), (&'static str, String)>) {
        self.note(found.map_err(|(what, evidence)| {
            Rule::Erased
                .breach(format!("{place} has the {what} after an erasure is done"), evidence)
        }));
    }

    pub fn search_node(&mut self, n: usize) {
        if !self.secrets.gone.is_empty() {
            self.note_trace("a node", self.look_at_files(n));
        }
    }

    /// Name and bytes of each object of the archive.
    pub fn objects(&self, prefix: &str) -> io::Result<Vec<(String, Vec<u8>)>> {
        let (objects, names) = (self.store.objects(), self.store.names(prefix)?);
        names.into_iter().map(|name| objects.get(&name).map(|bytes| (name, bytes))).collect()
    }

    /// Searches each voter, also a stopped one, and the archive. *Done* does not speak for a read replica, so that
    /// gets time.
    pub fn search_everywhere(&mut self) -> Done {
        self.with_role(Role::Voter).into_iter().for_each(|n| self.search_node(n));
        let is_encrypted = self.is(State::Encrypted);
        // No marker, and no name of a key.
        let texts = [Trace::new("text", b"marker-"), Trace::new("text", b"people/")];
        for (name, bytes) in self.objects("")? {
            self.note_trace("the archive", look_for(&self.secrets.gone, &name, &bytes));
            if is_encrypted && name.contains("/log/") {
                let found = look_for(&texts, &name, &bytes);
                self.note(found.map_err(|(_, evidence)| {
                    Rule::Closed.breach("an encrypted archive has plain text", evidence)
                }));
            }
        }
        for n in self
            .with_role(Role::Copy)
            .into_iter()
            .filter(|_| self.store.is_whole())
            .collect::<Vec<_>>()
        {
            let size = self.chronicle.archived_size();
            self.until("a copy for reading has erased its files", |life| {
                let is_there = life.observe(n)? >= size;
                let found = life.look_at_files(n).map_err(|(_, evidence)| evidence);
                Ok(if is_there { found } else { Err("it lags".to_owned()) })
            })?;
        }
        Ok(())
    }

    /// Each sealed segment has the same plain bytes on all voters, and in the archive if that has all of it.
    pub fn compare_segments(&mut self) -> Done {
        let mut first = BTreeMap::new();
        if self.store.is_whole() && !self.is(State::Encrypted) {
            let mut joined = BTreeMap::<String, Vec<u8>>::new();
            for (name, bytes) in self.objects("log/")? {
                let (segment, offset) = name.rsplit_once('/').unwrap_or_default();
                let file = joined.entry(segment.to_owned()).or_default();
                // Objects may overlap.
                let known = file.len().saturating_sub(offset.parse().unwrap_or(0));
                file.extend(plain(&bytes).into_iter().skip(known));
            }
            let sealed =
                |file: Vec<u8>| Some((segment::sealed(&file)?.0, ("the archive".to_owned(), file)));
            first.extend(joined.into_values().filter_map(sealed));
        }
        for n in self.with_role(Role::Voter) {
            for (path, _) in files_below(&self.nodes[n].dir.join("data/log")) {
                let file = if path.ends_with("next.seg") {
                    Vec::new()
                } else {
                    plain(&fs::read(path).unwrap_or_default())
                };
                let Some((number, _)) = segment::sealed(&file) else { continue };
                let name = &self.nodes[n].name;
                let (other, bytes) =
                    first.entry(number).or_insert_with(|| (name.clone(), file.clone()));
                if *bytes != file {
                    let evidence = format!("segment {number} of {name} and of {other}");
                    self.note(Err(Rule::Erased
                        .breach("a sealed segment differs after an erasure is done", evidence)));
                }
            }
        }
        Ok(())
    }
}
