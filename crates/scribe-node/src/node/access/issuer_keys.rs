//! The keys that this node has fetched from issuers.
//!
//! A node fetches them every ten minutes, so a key that its issuer withdraws soon stops working. It keeps them for a day, also
//! across a restart, so tokens work while their issuer is down. The file is in the key directory: who can write it can sign in.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use scribe_proof::hash::sha256;
use scribe_protocol::wire::Issuer;
use serde::{Deserialize, Serialize};
use tokio::sync::OnceCell;
use tokio::time::Instant;

use super::discovery::{IssuerMetadata, fetch};
use crate::keys::{put_private, read_private};
use crate::world::task::spawn;
use crate::world::{World, blocking};

const FILE_NAME: &str = "issuer-keys.json";
const FILE_VERSION: u32 = 1;
const FILE_LENGTH_MAX: u64 = 32 << 20;

const REFRESH_AFTER_MS: u64 = 10 * 60 * 1_000;
const KEEP_MS: u64 = 24 * 60 * 60 * 1_000;
/// Any client can send an unknown `kid`, so such tokens cause at most one fetch in this time.
const ON_DEMAND_INTERVAL: Duration = Duration::from_secs(30);

/// Why the node wants an issuer's keys now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Occasion {
    /// The background task fetches old or missing keys.
    Schedule,
    /// A request needs the keys. It waits only if the node has never tried.
    FirstUse,
    /// A token names a key that the node lacks.
    UnknownKey,
}

#[derive(Debug)]
pub(super) struct IssuerKeys {
    world: World,
    file: PathBuf,
    /// By [`source_of`] an issuer.
    sources: Mutex<BTreeMap<String, IssuerState>>,
    loaded: OnceCell<()>,
    /// Held while the file is written, so that an older content never replaces a newer one.
    saving: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct IssuerState {
    fetched: Option<FetchedMetadata>,
    /// Why the last fetch failed.
    problem: Option<String>,
    /// Held during a fetch. It has the time of the last one for an unknown key.
    turn: Arc<tokio::sync::Mutex<Option<Instant>>>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct FetchedMetadata {
    fetched_ms: u64,
    metadata: IssuerMetadata,
}

#[derive(Serialize, Deserialize)]
struct KeyFile {
    version: u32,
    sources: BTreeMap<String, FetchedMetadata>,
}

/// Names all that decides what a fetch brings. After a change of any of it, the node begins without keys.
fn source_of(issuer: &Issuer) -> String {
    let parts = (&issuer.url, &issuer.ca_pem, &issuer.node_token_file);
    sha256(&serde_json::to_vec(&parts).unwrap_or_default()).to_hex()
}

impl IssuerKeys {
    pub(super) fn new(world: World, key_dir: &std::path::Path) -> Self {
        Self {
            world,
            file: key_dir.join(FILE_NAME),
            sources: Mutex::default(),
            loaded: OnceCell::new(),
            saving: tokio::sync::Mutex::default(),
        }
    }

    /// A clock that was set back must not keep old keys alive.
    fn age_ms(&self, fetched: &FetchedMetadata) -> u64 {
        self.world.now_ms().abs_diff(fetched.fetched_ms)
    }

    /// What the issuer has published, if the node has fetched it within a day.
    pub(super) fn metadata(&self, issuer: &Issuer) -> Option<IssuerMetadata> {
        let fetched = self.sources.lock().get(&source_of(issuer))?.fetched.clone()?;
        (self.age_ms(&fetched) < KEEP_MS).then_some(fetched.metadata)
    }

    /// Why the last fetch failed, if so.
    pub(super) fn problem(&self, issuer: &Issuer) -> Option<String> {
        self.sources.lock().get(&source_of(issuer))?.problem.clone()
    }

    /// Fetches the keys if the occasion calls for it, or waits for a fetch that runs.
    pub(super) async fn refresh(self: &Arc<Self>, issuer: &Issuer, occasion: Occasion) {
        self.loaded.get_or_init(|| self.load()).await;
        if !self.is_wanted(issuer, occasion) {
            return;
        }
        let (this, issuer) = (Arc::clone(self), issuer.clone());
        // In a task of its own: a client that goes away must not use up the turn for nothing.
        let _ = spawn(async move { this.fetch_in_turn(&issuer, occasion).await }).await;
    }

    fn is_wanted(&self, issuer: &Issuer, occasion: Occasion) -> bool {
        let sources = self.sources.lock();
        let source = sources.get(&source_of(issuer));
        let age_ms =
            source.and_then(|it| Some(self.age_ms(it.fetched.as_ref()?))).unwrap_or(u64::MAX);
        match occasion {
            Occasion::Schedule => {
                age_ms >= REFRESH_AFTER_MS || source.is_some_and(|it| it.problem.is_some())
            }
            Occasion::FirstUse => age_ms >= KEEP_MS && source.is_none_or(|it| it.problem.is_none()),
            Occasion::UnknownKey => true,
        }
    }

    async fn fetch_in_turn(&self, issuer: &Issuer, occasion: Occasion) {
        let name = source_of(issuer);
        let turn = Arc::clone(&self.sources.lock().entry(name.clone()).or_default().turn);
        let mut last_on_demand = turn.lock().await;
        if !self.is_wanted(issuer, occasion) {
            return;
        }
        if occasion == Occasion::UnknownKey {
            if last_on_demand.is_some_and(|last| last.elapsed() < ON_DEMAND_INTERVAL) {
                return;
            }
            *last_on_demand = Some(Instant::now());
        }
        let fetched_ms = self.world.now_ms();
        let outcome = fetch(issuer).await;
        {
            let mut sources = self.sources.lock();
            let source = sources.entry(name).or_default();
            source.problem = outcome.as_ref().err().map(ToString::to_string);
            let Ok(metadata) = outcome else { return };
            source.fetched = Some(FetchedMetadata { fetched_ms, metadata });
        }
        self.save().await;
    }

    async fn load(&self) {
        let path = self.file.clone();
        let read = blocking::run(move || read_private(&path, FILE_LENGTH_MAX)).await;
        if matches!(read, Ok(Ok(None))) {
            return;
        }
        let text = read.ok().and_then(Result::ok).flatten();
        let file = text.and_then(|text| serde_json::from_str::<KeyFile>(&text).ok());
        let Some(file) = file.filter(|file| file.version == FILE_VERSION) else {
            return tracing::warn!(file = %self.file.display(), "the kept keys of issuers cannot be read, and are fetched again");
        };
        let mut sources = self.sources.lock();
        for (name, fetched) in file.sources {
            sources.entry(name).or_default().fetched = Some(fetched);
        }
    }

    /// Crash in here: the older file stays, and the next start fetches newer keys.
    async fn save(&self) {
        let _saving = self.saving.lock().await;
        let kept = |(name, source): (&String, &IssuerState)| {
            Some((name.clone(), source.fetched.clone().filter(|it| self.age_ms(it) < KEEP_MS)?))
        };
        let sources = self.sources.lock().iter().filter_map(kept).collect();
        let text =
            serde_json::to_vec(&KeyFile { version: FILE_VERSION, sources }).unwrap_or_default();
        let path = self.file.clone();
        if let Ok(Err(error)) = blocking::run(move || put_private(&path, &text)).await {
            tracing::warn!(%error, "the keys of issuers cannot be kept for the next start");
        }
    }
}
