//! Values that a life may erase: how they are written, and what a node must say about each of them.

use scribe_oracle::{Breach, Rule};
use scribe_proof::Hash;
use serde_json::{Value, json};

use crate::checker::hash;
use crate::http::Message;
use crate::life::{Done, Life, Look};
use crate::node::Role;
use crate::steps::events::STREAM;
use crate::traces::Trace;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Kept,
    /// The entry at this index, or one just before it, has erased it. Files may still have it.
    Erased(u64),
    /// Its erasure was reported done.
    Gone(u64),
}

/// One version with a marker of its own, in its value and in its metadata.
pub struct Secret {
    pub person: u64,
    pub index: u64,
    leaf: Hash,
    pub key: String,
    value: String,
    pub marker: String,
    /// Its marker, and the bytes of the log that let a guess of it be tested.
    pub traces: Vec<Trace>,
    /// The request that wrote it, while the ledger remembers its idempotency key.
    pub request: Option<Message>,
    /// Its receipt from before any erasure, and the key that signed it.
    pub receipt: Option<(String, String)>,
    pub fate: Fate,
}

#[derive(Default)]
pub struct Secrets {
    /// Those of the history that counts now, oldest first.
    pub all: Vec<Secret>,
    /// Fingerprints of refused writes. The next erasure takes them.
    pub refusals: Vec<Trace>,
    /// Those that an erasure has taken, until it is done.
    pub doomed: Vec<Trace>,
    /// What no file may ever have again.
    pub gone: Vec<Trace>,
}

impl Secrets {
    pub fn are_pending(&self) -> bool {
        self.all.iter().any(|secret| matches!(secret.fate, Fate::Erased(_)))
    }

    pub fn any_erased(&self) -> bool {
        self.all.iter().any(|secret| secret.fate != Fate::Kept)
    }
}

/// Each key of a person begins with it.
pub fn prefix(person: u64) -> String {
    format!("people/{person}/")
}

pub fn path(key: &str) -> String {
    format!("/v1/keys/{}", key.replace('/', "%2F"))
}

impl Life<'_> {
    fn new_secret(&mut self, person: u64, key: String) -> Secret {
        let marker = format!("marker-{}-x", self.fresh());
        let value = json!({"user": person + 100, "at": "2026-03-01T12:00:00Z", "secret": marker});
        Secret {
            person,
            index: 0,
            leaf: Hash::default(),
            key,
            value: value.to_string(),
            traces: vec![Trace::new("value or metadata", marker.as_bytes())],
            marker,
            request: None,
            receipt: None,
            fate: Fate::Kept,
        }
    }

    /// Sends a request that writes these secrets in a row. `first` finds the index of the first in the response.
    fn write_secrets(
        &mut self,
        n: usize,
        request: &Message,
        secrets: Vec<Secret>,
        first: fn(&Value) -> &Value,
    ) -> Done {
        self.tell(format!("{}: {}", self.nodes[n].name, request.line));
        let first = self.until("a node takes a secret", |life| {
            let response = life.nodes[n].ask(request);
            let line = response.body.split(|byte| *byte == b'\n').next().unwrap_or_default();
            let told = serde_json::from_slice(line).unwrap_or_default();
            Ok(first(&told).as_u64().ok_or_else(|| response.text()))
        })?;
        for (index, mut secret) in (first..).zip(secrets) {
            let target = format!("/v1/entries/{index}");
            secret.index = index;
            secret.leaf = self.until("a node has the secret", |life| {
                Ok(life.nodes[n].get(&target).json().and_then(|entry| hash(&entry["leaf_hash"])))
            })?;
            self.chronicle.acknowledged(index, secret.leaf, &secret.key, None)?;
            let found =
                self.until("a segment shows the secret", |life| Ok(life.traces_of(n, &secret)))?;
            secret.traces.extend(found);
            self.secrets.all.push(secret);
        }
        Ok(())
    }

    fn put_secret(&mut self, n: usize, person: u64, key: String) -> Done {
        let mut secret = self.new_secret(person, key);
        let request = Message::new(format!("PUT {}", path(&secret.key)))
            .with("idempotency-key", self.fresh())
            .with("scribe-meta-note", &secret.marker)
            .with_body(secret.value.clone());
        secret.request = Some(request.clone());
        self.write_secrets(n, &request, vec![secret], |told| &told["index"])
    }

    /// Writes the secrets of a new person in every way, between those of neighbours that no step erases with them.
    pub fn confide(&mut self) -> Done<u64> {
        let (person, n) = (self.fresh(), self.any_running());
        let (own, oldest) = (prefix(person), self.secrets.all.len());
        for key in ["card", "card", "cards", "card"] {
            self.put_secret(n, person, format!("{own}{key}"))?;
        }
        let line = |secret: &Secret| json!({"key": secret.key, "value": secret.value, "metadata": {"note": secret.marker}});
        // The keys just before the prefix, and just behind it.
        let keys = [format!("people/{person}"), format!("{own}name"), format!("people/{person}0")];
        let secrets = keys.map(|key| self.new_secret(person, key));
        let operations: Vec<_> =
            secrets.iter().map(|secret| json!({"put": line(secret)})).collect();
        let request = Message::new("POST /v1/transactions")
            .with("content-type", "application/json")
            .with("idempotency-key", self.fresh())
            .with_body(json!({"operations": operations}).to_string());
        self.write_secrets(n, &request, secrets.into(), |told| &told["entries"][0]["index"])?;

        let secret = self.new_secret(person, format!("{own}mail"));
        let mut bulk = line(&secret);
        bulk["idempotency_key"] = self.fresh().to_string().into();
        let request = Message::new("POST /v1/entries").with("content-type", "application/x-ndjson");
        self.write_secrets(n, &request.with_body(format!("{bulk}\n")), vec![secret], |told| {
            &told["index"]
        })?;

        let events = [person, person, person + 1_000];
        let events = events.map(|person| self.new_secret(person, STREAM.to_owned()));
        let lines: Vec<&str> = events.iter().map(|event| &event.value[..]).collect();
        let request = Message::new(format!("POST /v1/streams/{STREAM}?keep_repeats=false"))
            .with_body(lines.join("\n"));
        self.write_secrets(n, &request, events.into(), |told| &told["first_index"])?;
        self.refuse_secret(n, person)?;
        if !self.cannot_sign() {
            self.secrets.all[oldest].receipt = Some(self.receipt(n, oldest)?);
        }
        Ok(person)
    }

    /// A put whose condition fails leaves only its fingerprint.
    fn refuse_secret(&mut self, n: usize, person: u64) -> Done {
        let secret = self.new_secret(person, format!("{}card", prefix(person)));
        let request = Message::new(format!("PUT {}", path(&secret.key)))
            .with("idempotency-key", self.fresh())
            .with("if-none-match", "*")
            .with_body(secret.value);
        let size = self.chronicle.acknowledged_size();
        let found = self.until("a segment shows a refused write", |life| {
            let response = life.nodes[n].ask(&request);
            Ok(if response.status() == 412 {
                life.traces_of_refusals(n, size)
            } else {
                Err(response.text())
            })
        })?;
        self.secrets.refusals.extend(found);
        Ok(())
    }

    pub fn ledger_key(&mut self, n: usize) -> Done<String> {
        let ledger =
            self.until("a node shows its keys", |life| Ok(life.nodes[n].get("/v1/ledger").json()))?;
        Ok(ledger["verifier_keys"][0].as_str().unwrap_or_default().to_owned())
    }

    pub fn text_of(&mut self, n: usize, target: &str) -> Done<String> {
        self.until("a node gives a receipt", |life| {
            let response = life.nodes[n].get(target);
            let text = String::from_utf8_lossy(&response.body).into_owned();
            Ok(if response.status() == 200 { Ok(text) } else { Err(response.text()) })
        })
    }

    fn receipt(&mut self, n: usize, at: usize) -> Done<(String, String)> {
        let Secret { key, index, .. } = &self.secrets.all[at];
        let target = format!("{}/receipt?index={index}", path(key));
        Ok((self.text_of(n, &target)?, self.ledger_key(n)?))
    }

    /// The entry that a node names for the erasure of a secret; `None` if it gives the value. Both ways to ask must agree.
    pub fn erased_by(&mut self, n: usize, at: usize) -> Done<Option<u64>> {
        self.until("a node that is ready serves a secret", |life| Ok(life.look_at(n, at)?))
    }

    fn look_at(&self, n: usize, at: usize) -> Result<Look<Option<u64>>, Breach> {
        let (node, Secret { key, index, value, marker, .. }) =
            (&self.nodes[n], &self.secrets.all[at]);
        let entry = match node.get(&format!("/v1/entries/{index}?raw=true")).json() {
            Ok(entry) => entry,
            Err(said) => return Ok(Err(format!("{}: {said}", node.name))),
        };
        let by = entry["erased_by"].as_u64();
        let read = node.get(&format!("{}?index={index}", path(key)));
        let evidence = || format!("{}: {entry}; {}", node.name, read.text());
        let has_metadata = key == STREAM || read.header("scribe-meta-note") == Some(marker);
        let is_bare = entry["salt_base64"].is_null() && !entry.to_string().contains(marker);
        match (by, read.status()) {
            (None, 200)
                if entry["value"] == **value && read.body == value.as_bytes() && has_metadata =>
            {
                Ok(Ok(None))
            }
            (Some(_), 410) if is_bare && !read.text().contains(marker) => Ok(Ok(by)),
            (None, 200 | 404) => Err(Rule::Kept.breach("a read gives another value", evidence())),
            (Some(_), 200 | 404 | 410) => {
                Err(Rule::Erased.breach("a node shows a part of what it calls erased", evidence()))
            }
            _ => Ok(Err(evidence())),
        }
    }

    /// Reads the secrets among a node's first `size` entries: all, or two of them.
    pub fn read_secrets(&mut self, n: usize, size: u64, all: bool) -> Done {
        let count = self.secrets.all.partition_point(|secret| secret.index < size);
        let some = if all || count == 0 {
            (0..count).collect()
        } else {
            vec![self.below(count), self.below(count)]
        };
        for at in some {
            let by = self.erased_by(n, at)?;
            let Secret { key, index, fate, .. } = &self.secrets.all[at];
            let evidence = format!(
                "{}: `{key}` at index {index} is {fate:?}, erased by {by:?}",
                self.nodes[n].name
            );
            let may_lag = self.nodes[n].role == Role::Copy
                && matches!(fate, Fate::Erased(by) | Fate::Gone(by) if *by >= size);
            match (fate, by) {
                (Fate::Kept, Some(_)) => {
                    return Err(Rule::Kept
                        .breach("a value is erased that no order names", evidence)
                        .into());
                }
                (Fate::Erased(_) | Fate::Gone(_), None) if !may_lag => {
                    return Err(Rule::Erased
                        .breach("a node serves an erased value", evidence)
                        .into());
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Repeats the puts that were erased. A node must refuse each, and not write it again.
    pub fn retry_secrets(&mut self, n: usize) -> Done {
        let erased = self.secrets.all.iter().filter(|secret| secret.fate != Fate::Kept);
        for request in erased.filter_map(|secret| secret.request.clone()).collect::<Vec<_>>() {
            let response = self.until("a node answers a retry", |life| {
                let response = life.nodes[n].ask(&request);
                Ok(if (200..500).contains(&response.status()) {
                    Ok(response)
                } else {
                    Err(response.text())
                })
            })?;
            if response.status() != 410 {
                let evidence = format!("{}: {}", request.line, response.text());
                return Err(Rule::Erased
                    .breach("the retry of an erased write is not refused as erased", evidence)
                    .into());
            }
        }
        Ok(())
    }

    /// A restore or an import has kept the first `kept` entries. Erasures below `archived` must hold, also if it has cut
    /// them off. A later one that was not done may be lost with the disks.
    pub fn continue_secrets(&mut self, n: usize, kept: u64, archived: u64) -> Done {
        self.secrets.all.retain(|secret| secret.index < kept);
        self.secrets.refusals.append(&mut self.secrets.doomed);
        let size = self.observe_current(n)?;
        for at in 0..self.secrets.all.len() {
            let Fate::Erased(by) = self.secrets.all[at].fate else { continue };
            if by >= kept {
                let is_erased = by < archived || self.erased_by(n, at)?.is_some();
                self.secrets.all[at].fate =
                    if is_erased { Fate::Erased(size - 1) } else { Fate::Kept };
            }
        }
        Ok(())
    }
}
