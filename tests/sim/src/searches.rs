//! Searches by a field. At the end, each result is compared with a plain scan of a node's ledger.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use scribe_node::node::{Entry, EvidenceRequest, Node, Paging};
use scribe_proof::evidence::{Asked, Verifier};
use scribe_proof::leaf::LeafKind;
use scribe_proof::{Search, VerifierKey};

use crate::erasing::Known;

/// All keys of the clients are below it.
pub const PREFIX: &str = "key/";
pub const FIELD: &str = "client";
/// The time of each client's first write, according to its value.
pub const MARCH_S: u64 = 1_772_323_200;

/// A value whose field is the client's number. One in seven is no JSON.
pub fn value(client: u64, write: u64) -> String {
    format!(
        "{{\"{FIELD}\":{client},\"write\":{write},\"at\":{},\"by\":\"r/Ü{}\"}}{}",
        MARCH_S + write * 20_000,
        write % 5,
        if write.is_multiple_of(7) { "!" } else { "" }
    )
}

/// A question about one client's writes.
#[derive(Debug, Clone, Copy)]
pub struct Wanted {
    pub client: u64,
    pub all: bool,
    pub with_proof: bool,
}

/// What a node has found.
#[derive(Debug)]
pub struct Results {
    /// It speaks of so many entries.
    pub at: u64,
    indexes: Vec<u64>,
    unreadable: u64,
    erased: u64,
}

/// Why a node gave no result.
#[derive(Debug)]
pub enum NoResults {
    Refused,
    /// Its own evidence is not valid.
    Invalid(String),
}

pub async fn search(
    node: &Node,
    Wanted { client, all, with_proof }: Wanted,
) -> Result<Results, NoResults> {
    let search = Search::new(PREFIX, FIELD, client.to_string());
    let size = node.base().barrier().await.map_err(|_| NoResults::Refused)?;
    if !with_proof {
        let mut paging = Paging::default();
        paging.all = all;
        let page = node
            .components()
            .proofs
            .find(&search, paging, size)
            .await
            .ok()
            .filter(|page| page.next.is_none())
            .ok_or(NoResults::Refused)?;
        let indexes = page.entries.iter().map(|(entry, _)| entry.index.get()).collect();
        return Ok(Results {
            at: page.at.get(),
            indexes,
            unreadable: page.unreadable,
            erased: page.erased,
        });
    }
    let key: VerifierKey = node.verifier_key().await.map_err(|_| NoResults::Refused)?;
    let (mut verifier, mut indexes) = (Verifier::new(key), Vec::new());
    let mut request = EvidenceRequest::new(Asked::Find { search, all }, size);
    let invalid = |error| NoResults::Invalid(format!("{error}"));
    loop {
        let part =
            node.components().proofs.evidence(&request).await.map_err(|_| NoResults::Refused)?;
        for line in part.text.lines() {
            indexes.extend(
                verifier
                    .line(line.as_bytes())
                    .map_err(invalid)?
                    .iter()
                    .map(|hit| hit.version.index.get()),
            );
        }
        request.cursor = part.next;
        if request.cursor.is_none() {
            let proved = verifier.finish().map_err(invalid)?;
            let (unreadable, erased) =
                proved.searched.map_or((0, 0), |searched| (searched.unreadable, searched.erased));
            return Ok(Results { at: proved.at.get(), indexes, unreadable, erased });
        }
    }
}

/// All results of a run.
#[derive(Debug, Default)]
pub struct Searches(Mutex<Vec<(String, Wanted, Results)>>);

impl Searches {
    pub fn told(&self, machine: &str, wanted: Wanted, mut results: Results) {
        results.indexes.sort_unstable();
        self.0.lock().push((machine.to_owned(), wanted, results));
    }

    /// Numbers of searches without a proof, and with one.
    pub fn counts(&self) -> BTreeMap<&'static str, u64> {
        let count = |with_proof| {
            self.0.lock().iter().filter(|(_, wanted, _)| wanted.with_proof == with_proof).count()
                as u64
        };
        BTreeMap::from([("searches", count(false)), ("searches_proved", count(true))])
    }

    /// The first result that a scan of these entries does not give. They begin with the ledger's first.
    pub fn check(&self, ledger: &[Entry], known: &Known) -> Option<String> {
        let read = |entry: &Entry| {
            let (leaf, index) = (entry.parsed().ok()?, entry.index.get());
            let client = known.values.get(&index).map(|value| {
                serde_json::from_slice::<serde_json::Value>(value).ok()?[FIELD].as_u64()
            });
            let (key, is_put) = (leaf.key.to_vec(), leaf.kind == LeafKind::Put);
            let erased_by = known.erasures.erased_by(&key, index).filter(|_| is_put);
            // An erasure entry names a key, and is no version of it.
            (leaf.kind != LeafKind::System && key.starts_with(PREFIX.as_bytes()))
                .then_some(Version { index, key, is_put, client, erased_by })
        };
        let versions: Vec<_> = ledger.iter().filter_map(read).collect();
        let searches = self.0.lock();
        let mut within = searches.iter().filter(|(.., results)| results.at <= ledger.len() as u64);
        within.find_map(|(machine, wanted, results)| {
            let versions =
                &versions[..versions.partition_point(|version| version.index < results.at)];
            let wrong = compare(versions, *wanted, results).err()?;
            Some(format!("{machine} found {results:?} for {wanted:?}; {wrong}"))
        })
    }
}

struct Version {
    index: u64,
    key: Vec<u8>,
    is_put: bool,
    /// The field of its value, if that is readable. The outer `None`: it was erased before anybody saw it.
    client: Option<Option<u64>>,
    erased_by: Option<u64>,
}

/// A version that is erased behind the size of the search may be a result or not: the node may be further.
fn compare(versions: &[Version], wanted: Wanted, results: &Results) -> Result<(), String> {
    let latest: BTreeMap<_, _> =
        versions.iter().map(|version| (&version.key, version.index)).collect();
    let (mut indexes, mut unreadable, mut erased, mut erased_matches) = (Vec::new(), 0, 0, 0);
    for put in versions.iter().filter(|version| version.is_put) {
        let is_asked = wanted.all || latest[&put.key] == put.index;
        let is_match = is_asked && put.client == Some(Some(wanted.client));
        let Some(by) = put.erased_by else {
            indexes.extend(is_match.then_some(put.index));
            unreadable += u64::from(put.client == Some(None));
            continue;
        };
        erased += 1;
        let may_be_found = by >= results.at && (is_match || (is_asked && put.client.is_none()));
        if may_be_found && results.indexes.binary_search(&put.index).is_ok() {
            indexes.push(put.index);
        } else {
            erased_matches += u64::from(is_match);
        }
    }
    // An erased match does not vanish: it is counted.
    let is_right = indexes == results.indexes
        && (unreadable..=unreadable + erased).contains(&results.unreadable)
        && (erased_matches..=erased).contains(&results.erased);
    if is_right {
        return Ok(());
    }
    Err(format!(
        "a scan gives {indexes:?}, {unreadable} unreadable, and {erased} erased, of which {erased_matches} match"
    ))
}
