//! Asks the nodes what they have, and tells it to the chronicle, which checks it.

use std::time::Duration;

use scribe_oracle::{Breach, Rule, root_of};
use scribe_proof::{Hash, SignedCheckpoint, sha256};
use serde_json::Value;

use crate::http::Message;
use crate::life::{Done, Life, Look, SEGMENT_BYTES};
use crate::node::{Node, Role};
use crate::states::State;

/// Longer values only fill segments. Their leaf hashes are compared, but they are not read.
const READ_LENGTH_MAX: usize = 64 * 1_024;
/// How long a stranger waits. A node that takes longer has given nothing.
const STRANGER_WAIT: Duration = Duration::from_millis(1_500);
/// One for `archive_keep`, the four that docs/archive.md adds, and the empty file of the next one. Two more are for
/// footers, and for small segments that arrive between two evictions.
const SEGMENTS_ON_DISK_MAX: u64 = 1 + 4 + 1 + 2;
/// So many more may wait for a field index.
const UNINDEXED_SEGMENTS_MAX: u64 = 4;

/// What a node shows of its ledger.
pub struct View {
    pub leaves: Vec<Hash>,
    checkpoint: Option<SignedCheckpoint>,
    archived: u64,
}

pub fn hash(text: &Value) -> Look<Hash> {
    Hash::from_hex(text.as_str().unwrap_or_default()).map_err(|error| format!("{text}: {error}"))
}

/// Short values compress well. Long ones must fill real segments and `archive_keep`, so they repeat nothing within a block.
fn filler(length: usize) -> Vec<u8> {
    if length <= READ_LENGTH_MAX {
        return vec![b'.'; length];
    }
    let block: Vec<u8> =
        (0..2_048_u32).flat_map(|n| *sha256(&n.to_be_bytes()).as_bytes()).collect();
    block.repeat(length.div_ceil(block.len()))[..length].to_vec()
}

/// Fetches only the leaves that differ from `known`. Proofs need no store, and no checkpoint.
fn view_of(node: &Node, known: &[Hash]) -> Look<View> {
    let ledger = node.get("/v1/ledger").json()?;
    let checkpoint = ledger["checkpoint"].as_str().map(SignedCheckpoint::parse).transpose();
    let checkpoint = checkpoint.map_err(|error| error.to_string())?;
    let signed = checkpoint.as_ref().map_or(0, |signed| signed.checkpoint().size.get());
    let size = ledger["tree_size"].as_u64().unwrap_or(0).max(signed) as usize;
    let archived = ledger["archived_size"].as_u64().unwrap_or(0);
    let proof = |index: usize| {
        node.get(&format!("/v1/proofs/inclusion?index={index}&tree_size={size}")).json()
    };
    let root = hash(&proof(0)?["root_hash"])?;
    for trusted in [known.len().min(size), 0] {
        let mut leaves = known[..trusted].to_vec();
        for index in trusted..size {
            leaves.push(hash(&proof(index)?["leaf_hash"])?);
        }
        if root_of(&leaves) == root {
            return Ok(View { leaves, checkpoint, archived });
        }
    }
    Err(format!("the leaves of {} do not give its root hash", node.name))
}

impl Life<'_> {
    pub fn view(&mut self, n: usize) -> Done<View> {
        self.until("a node shows its tree", |life| {
            Ok(view_of(&life.nodes[n], life.chronicle.leaves()))
        })
    }

    /// Tells the chronicle what each key has signed.
    pub fn check_signatures(&mut self, view: &View) -> Result<(), Breach> {
        let Some(signed) = &view.checkpoint else { return Ok(()) };
        let checkpoint = signed.checkpoint();
        // The line that carries the signer list is no signature.
        for signature in signed.note().signatures.iter().filter(|line| line.key_id != 0) {
            let key = format!("{}+{:08x}", signature.name, signature.key_id);
            self.chronicle.signed(
                &key,
                checkpoint.root,
                &view.leaves[..checkpoint.size.get() as usize],
            )?;
        }
        Ok(())
    }

    /// Checks what a node of the ledger shows. Returns its tree size.
    pub fn observe(&mut self, n: usize) -> Done<u64> {
        let view = self.view(n)?;
        self.check_signatures(&view)?;
        self.chronicle.shown(&view.leaves)?;
        if self.nodes[n].role == Role::Voter {
            self.chronicle.archived(view.archived)?;
            let seen =
                view.checkpoint.map(|signed| (signed.checkpoint().size.get(), signed.to_text()));
            self.newest = self.newest.take().max(seen);
        }
        Ok(view.leaves.len() as u64)
    }

    /// Waits until a voter is ready and serves a linearizable read. Then checks what it shows, and returns its tree size.
    pub fn observe_current(&mut self, n: usize) -> Done<u64> {
        self.until("a node is ready", |life| Ok(life.nodes[n].readiness().json()))?;
        let list = self.until("a node that is ready serves", |life| {
            Ok(life.nodes[n].get("/v1/keys?limit=1").json())
        })?;
        self.chronicle.current(list["tree_size"].as_u64().unwrap_or(0))?;
        self.observe(n)
    }

    /// What comes after each step. `all` reads every value, not three.
    pub fn check(&mut self, all: bool) -> Done {
        self.expect_no_end()?;
        for n in self.running() {
            let size = self.observe_current(n)?;
            if !self.lacks_store() {
                self.read_values(n, size, all)?;
            }
            self.ask_as_strangers(n, u64::MAX, true);
        }
        if let Some(&n) = self.running().last().filter(|_| all && !self.lacks_store()) {
            self.retry_secrets(n)?;
        }
        for n in self.with_role(Role::Copy) {
            let size = self.observe(n)?;
            if self.nodes[n].readiness().status() == 200 && self.store.is_whole() {
                self.read_values(n, size, all)?;
            }
            // A copy has the rules of its last entry.
            self.ask_as_strangers(n, size, true);
        }
        Ok(())
    }

    /// Whether evicted entries may be out of reach.
    pub fn lacks_store(&self) -> bool {
        self.settings.contains_key("archive_keep") && !self.store.is_whole()
    }

    /// Whether `archive_first` may keep the ledger from signing.
    pub fn cannot_sign(&self) -> bool {
        self.is(State::ArchiveFirst) && !self.store.is_whole()
    }

    fn read_values(&mut self, n: usize, size: u64, all: bool) -> Done {
        let mut writes = self.chronicle.readable();
        writes.retain(|(index, _)| *index < size);
        if !all && writes.len() > 3 {
            let some = self.below(writes.len());
            writes = [0, some, writes.len() - 1].map(|at| writes[at].clone()).to_vec();
        }
        for (index, key) in writes {
            self.until("a node that is ready serves a value", |life| life.read(n, index, &key))?;
        }
        self.read_secrets(n, size, all)
    }

    /// Reads one write. A node may say that it cannot answer now, but it must not give another value.
    pub fn read(&mut self, n: usize, index: u64, key: &str) -> Done<Look> {
        let response = self.nodes[n].get(&format!("/v1/keys/{key}"));
        match response.status() {
            200 => self.chronicle.read(index, Some(&response.body))?,
            404 => self.chronicle.read(index, None)?,
            _ => return Ok(Err(format!("{}: {}", self.nodes[n].name, response.text()))),
        }
        Ok(Ok(()))
    }

    /// Writes a new key through a node, and waits until it is `appended`, `published` or `archived`.
    pub fn put(&mut self, n: usize, length: usize, wait: &str) -> Done {
        let key = format!("k{}", self.fresh());
        self.tell(format!("{}: PUT {key}?wait={wait}, {length} bytes", self.nodes[n].name));
        let value = [key.as_bytes(), &filler(length)].concat();
        let known = (length <= READ_LENGTH_MAX / 2).then(|| value.clone());
        let request = Message::new(format!("PUT /v1/keys/{key}?wait={wait}"));
        let request = request.with("idempotency-key", &key).with_body(value);
        let (index, leaf) = self.until(&format!("a write is {wait}"), |life| {
            let written = life.nodes[n].ask(&request).json();
            Ok(written.and_then(|written| {
                Ok((written["index"].as_u64().unwrap_or(0), hash(&written["leaf_hash"])?))
            }))
        })?;
        self.chronicle.acknowledged(index, leaf, &key, known)?;
        if wait == "archived" {
            self.chronicle.archived(index + 1)?;
        }
        Ok(())
    }

    /// Waits until the archive holds all entries, if there is one and the store is whole.
    pub fn settle(&mut self) -> Done {
        let Some(&n) = self.running().first() else { return Ok(()) };
        let size = self.observe_current(n)?;
        if self.is(State::NoArchive) || !self.store.is_whole() {
            return Ok(());
        }
        self.until("the archive holds all entries", |life| {
            for n in life.running() {
                let ledger = life.nodes[n].get("/v1/ledger").json().unwrap_or_default();
                life.chronicle.archived(ledger["archived_size"].as_u64().unwrap_or(0))?;
            }
            let archived = life.chronicle.archived_size();
            Ok(if archived >= size {
                Ok(())
            } else {
                Err(format!("it holds {archived} of {size}"))
            })
        })
    }

    /// As [`Self::ask_as_strangers`], for a node that starts or joins.
    pub fn ask_as_strangers_early(&mut self, n: usize) {
        self.ask_as_strangers(n, u64::MAX, false);
    }

    /// Asks without a token and with a revoked one, if the ledger's first `size` entries bar them. A node that is not
    /// `current` is asked only what needs no majority.
    pub fn ask_as_strangers(&mut self, n: usize, size: u64, current: bool) {
        if self.closed_at.is_none_or(|at| at > size) {
            return;
        }
        let Some((index, key)) = self.chronicle.readable().into_iter().next() else { return };
        let mut targets = vec![
            format!("/v1/keys/{key}?consistency=stale"),
            format!("/v1/entries/{index}?consistency=stale"),
            "/v1/find?prefix=events&field=user&value=0&all=true&consistency=stale".to_owned(),
            format!("/tile/entries/000.p/{}", (index + 1).min(255)),
        ];
        if current {
            targets.extend([format!("/v1/keys/{key}"), format!("/v1/entries/{index}")]);
        }
        let revoked =
            self.revoked.iter().rfind(|(at, _)| *at <= size).map(|(_, token)| token.clone());
        for token in [None].into_iter().chain(revoked.map(Some)) {
            for target in &targets {
                let mut request = Message::new(format!("GET {target}"));
                request.headers.extend(
                    token
                        .iter()
                        .map(|token| ("authorization".to_owned(), format!("Bearer {token}"))),
                );
                match request.send(self.nodes[n].http, STRANGER_WAIT).status() {
                    // It does not listen yet, or waits for a majority. The other token is asked, too.
                    0 if !current => break,
                    200..300 => {
                        let node = if current { "a node" } else { "a node that is not current" };
                        let stranger = if token.is_some() {
                            "a revoked token"
                        } else {
                            "a request without a token"
                        };
                        let evidence = format!("{}: GET {target}", self.nodes[n].name);
                        self.note(Err(
                            Rule::Closed.breach(format!("{node} serves {stranger}"), evidence)
                        ));
                    }
                    _ => {}
                }
            }
        }
    }

    /// Checks that `archive_keep` bounds the log on a node's disk.
    pub fn check_disk(&mut self, n: usize, during: &str) {
        let lengths = self.nodes[n].log_lengths();
        // A segment ends with a whole frame, and one frame of an import is as long as many small segments.
        let imported = lengths.iter().max().filter(|_| self.past.contains(&State::Imported));
        let segments = SEGMENTS_ON_DISK_MAX + UNINDEXED_SEGMENTS_MAX * u64::from(self.was_indexed);
        let allowed = segments * SEGMENT_BYTES + imported.unwrap_or(&0);
        let found: u64 = lengths.iter().sum();
        if self.nodes[n].settings.contains_key("archive_keep") && found > allowed {
            let evidence =
                format!("{} has {found} bytes of segments, allowed: {allowed}", self.nodes[n].name);
            self.note(Err(Rule::Honest
                .breach(format!("`archive_keep` does not bound the disk in {during}"), evidence)));
        }
    }
}
