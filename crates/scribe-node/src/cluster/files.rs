//! The files that a member keeps beside its keys: who it is, the cluster's CA, its certificate, its join tokens.
//!
//! ```text
//! <key dir>/cluster.toml     cluster id, node id, the members a new cluster begins with
//!           cluster-ca.pem   certificate of the cluster CA        cluster-ca.key   its private key
//!           node.pem         this node's certificate chain        node-tls.key     its private key
//!           join-tokens      hashes of the join tokens given out, and which were used
//!           started          this node has, or had, a data directory with entries
//!           joined-at        what `last-signed` said when this node joined: others signed that
//! ```
//!
//! `cluster.toml` is written last: a directory that has it is complete. Only the owner can read the files. Each member
//! holds the CA's key, so that a new node can join while any member runs. A thief of one key directory can therefore
//! make certificates, and sign as the ledger.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use scribe_proof::key::{KeyType, SigningKey};
use serde::{Deserialize, Serialize};

use super::peer::{ClusterCa, NodeKey, PkiError, TlsError, TlsIdentity};
use super::token::TOKENS_FILE;
use crate::codec::{hex, parse_hex};
use crate::consensus::{NodeId, PeerAddress};
use crate::keys::names::LEDGER_KEY_FILE;
use crate::keys::{self, KeyError, LastSigned};
use crate::limits;
use crate::world::{Clock, World};

/// Names the cluster, this node and the first members.
pub(crate) const CLUSTER_FILE: &str = "cluster.toml";
const CA_CERTIFICATE_FILE: &str = "cluster-ca.pem";
const CA_KEY_FILE: &str = "cluster-ca.key";
/// Certificate chain of the node.
pub const CERTIFICATE_FILE: &str = "node.pem";
const TLS_KEY_FILE: &str = "node-tls.key";
const STARTED_FILE: &str = "started";
/// Directory of the files that a restored node does not use.
const ASIDE_DIR: &str = "before-restore";
const JOINED_AT_FILE: &str = "joined-at";

const FILE_LENGTH_MAX: u64 = 256 * 1_024;
/// How long a node's certificate is valid. `scribe cluster renew` makes a new one at any time.
pub const CERTIFICATE_VALIDITY: Duration = Duration::from_secs(2 * 365 * 24 * 60 * 60);

/// Why these files cannot be used or made.
#[derive(Debug, thiserror::Error)]
pub enum FilesError {
    /// The operating system refused, or other users can read a file.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// A file is missing or damaged.
    #[error("`{}` {rule}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        rule: String,
    },
    /// Certificates cannot be made.
    #[error(transparent)]
    Pki(#[from] PkiError),
    /// Certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The directory is a member's already.
    #[error("`{}` is already a member's key directory: node {node_id}", path.display())]
    Exists {
        /// The directory.
        path: PathBuf,
        /// The member.
        node_id: NodeId,
    },
}

/// One member's files.
#[derive(Debug, Clone)]
pub struct ClusterFiles {
    dir: PathBuf,
    /// The cluster.
    pub cluster_id: [u8; 16],
    /// This node.
    pub node_id: NodeId,
    /// The voters a new cluster begins with, the same on each of them. Empty for a node that joined or ran alone.
    pub members: BTreeMap<NodeId, PeerAddress>,
    /// Whether this node joined an existing cluster: then it never begins one.
    pub joined: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ClusterToml {
    version: u32,
    cluster_id: String,
    node_id: NodeId,
    #[serde(default)]
    joined: bool,
    #[serde(default, rename = "member")]
    members: Vec<MemberToml>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct MemberToml {
    node_id: NodeId,
    raft_addr: String,
    http_addr: String,
}

/// What a new member's key directory is made of.
#[derive(Debug)]
pub struct NewMember<'a> {
    /// The cluster.
    pub cluster_id: [u8; 16],
    /// The member.
    pub node_id: NodeId,
    /// The voters a new cluster begins with; empty otherwise.
    pub members: &'a BTreeMap<NodeId, PeerAddress>,
    /// Whether it joins an existing cluster.
    pub joined: bool,
    /// CA certificate, PEM.
    pub ca_certificate: &'a str,
    /// CA key, PEM.
    pub ca_key: &'a str,
    /// Certificate chain of the member, PEM.
    pub certificate: &'a str,
    /// Its private key, PEM.
    pub tls_key: &'a str,
    /// The ledger's signing key as text, unless the directory has it already.
    pub ledger_key: Option<&'a str>,
    /// Further keys that sign for the ledger.
    pub more_ledger_keys: &'a [String],
    /// The last signed tree head that the admitting member knows; `None` for a new ledger.
    pub recorded: Option<&'a LastSigned>,
}

impl ClusterFiles {
    /// Reads the files of a key directory; `None` if it is no member's.
    ///
    /// # Errors
    /// A damaged file, or one that other users can read.
    pub fn load(dir: &Path) -> Result<Option<Self>, FilesError> {
        let path = dir.join(CLUSTER_FILE);
        let Some(text) = keys::read_private(&path, FILE_LENGTH_MAX)? else {
            return Ok(None);
        };
        Self::parse(dir, &text).map(Some).map_err(|rule| FilesError::Damaged { path, rule })
    }

    /// Reads the text of [`CLUSTER_FILE`]; the error is the rule it breaks.
    pub(super) fn parse(dir: &Path, text: &str) -> Result<Self, String> {
        let parsed: ClusterToml =
            toml::from_str(text).map_err(|error| format!("is damaged: {error}"))?;
        if parsed.version != 1 {
            return Err(format!("has version {}, allowed is 1", parsed.version));
        }
        let cluster_id =
            parse_hex(&parsed.cluster_id).ok_or("has no cluster id of 32 hexadecimal digits")?;
        let members = parsed
            .members
            .into_iter()
            .map(|member| {
                let address =
                    PeerAddress { raft_addr: member.raft_addr, http_addr: member.http_addr };
                (member.node_id, address)
            })
            .collect();
        Ok(Self {
            dir: dir.to_owned(),
            cluster_id,
            node_id: parsed.node_id,
            members,
            joined: parsed.joined,
        })
    }

    pub(super) fn text_of(
        cluster_id: [u8; 16],
        node_id: NodeId,
        joined: bool,
        members: &BTreeMap<NodeId, PeerAddress>,
    ) -> Result<String, String> {
        let toml = ClusterToml {
            version: 1,
            cluster_id: hex(&cluster_id),
            node_id,
            joined,
            members: members
                .iter()
                .map(|(node_id, address)| MemberToml {
                    node_id: *node_id,
                    raft_addr: address.raft_addr.clone(),
                    http_addr: address.http_addr.clone(),
                })
                .collect(),
        };
        toml::to_string(&toml).map_err(|error| error.to_string())
    }

    /// Whether a join put the keys of a ledger into this directory, and ended before it was a member's. A member has the
    /// keys, too.
    pub fn join_was_interrupted(dir: &Path) -> bool {
        // A start makes a node key, a join never does: then the keys are those of a ledger in use.
        dir.join(JOINED_AT_FILE).exists()
            && !dir.join(CLUSTER_FILE).exists()
            && !keys::has_node_key(dir)
    }

    /// Makes a member's key directory. After a crash the directory is no member's.
    ///
    /// # Errors
    /// The directory is a member's already, or the operating system refused.
    pub fn create(dir: &Path, new: &NewMember<'_>) -> Result<Self, FilesError> {
        if let Some(existing) = Self::load(dir)? {
            return Err(FilesError::Exists { path: dir.to_owned(), node_id: existing.node_id });
        }
        keys::create_dir(dir)?;
        if let Some(ledger_key) = new.ledger_key {
            let key = SigningKey::parse(ledger_key.trim_end_matches('\n'))
                .ok()
                .filter(|key| key.verifier_key().key_type() == KeyType::Ed25519)
                .ok_or_else(|| FilesError::Damaged {
                    path: dir.join(LEDGER_KEY_FILE),
                    rule: "cannot be made: the given text is no ledger key".to_owned(),
                })?;
            let path = dir.join(LEDGER_KEY_FILE);
            if Self::join_was_interrupted(dir) {
                keys::remove_ledger_keys(dir)?;
            } else if path.exists() {
                return Err(keys::never_overwritten(&path).into());
            }
            if let Some(recorded) = new.recorded {
                // Before `last-signed`: otherwise the node takes that tree head for its own, and misses its entries.
                keys::put_private(&dir.join(JOINED_AT_FILE), recorded.to_text().as_bytes())?;
                keys::begin_record(dir, key.name())?;
                // Crash here, or later before `cluster.toml`: the join was interrupted. The next one begins anew.
                recorded.store(dir)?;
            }
            keys::write_new_key(&dir.join(LEDGER_KEY_FILE), &key)?;
            for text in new.more_ledger_keys {
                keys::write_further_key(dir, text)?;
            }
        }
        for (name, text) in [
            (CA_CERTIFICATE_FILE, new.ca_certificate),
            (CA_KEY_FILE, new.ca_key),
            (CERTIFICATE_FILE, new.certificate),
            (TLS_KEY_FILE, new.tls_key),
        ] {
            keys::put_private(&dir.join(name), text.as_bytes())?;
        }
        let path = dir.join(CLUSTER_FILE);
        let text = Self::text_of(new.cluster_id, new.node_id, new.joined, new.members);
        let text = text.map_err(|rule| FilesError::Damaged { path: path.clone(), rule })?;
        keys::put_private(&path, text.as_bytes())?;
        Ok(Self {
            dir: dir.to_owned(),
            cluster_id: new.cluster_id,
            node_id: new.node_id,
            members: new.members.clone(),
            joined: new.joined,
        })
    }

    fn text(&self, name: &str) -> Result<String, FilesError> {
        let path = self.dir.join(name);
        keys::read_private(&path, FILE_LENGTH_MAX)?
            .ok_or_else(|| FilesError::Damaged { path, rule: "is missing".to_owned() })
    }

    /// The node's certificate and key, and the CA it trusts.
    ///
    /// # Errors
    /// Missing, damaged or mismatched files.
    pub fn tls_identity(&self) -> Result<Arc<TlsIdentity>, FilesError> {
        let (chain, key, ca) = self.tls_texts()?;
        Ok(Arc::new(TlsIdentity::from_pem(&chain, &key, &ca)?))
    }

    /// Uses the certificates now on disk for new connections.
    ///
    /// # Errors
    /// As [`Self::tls_identity`], or the certificate is another node's. The old certificates stay in use.
    pub fn reload(&self, identity: &TlsIdentity) -> Result<(), FilesError> {
        let (chain, key, ca) = self.tls_texts()?;
        Ok(identity.reload(&chain, &key, &ca)?)
    }

    fn tls_texts(&self) -> Result<(String, String, String), FilesError> {
        Ok((
            self.text(CERTIFICATE_FILE)?,
            self.text(TLS_KEY_FILE)?,
            self.text(CA_CERTIFICATE_FILE)?,
        ))
    }

    /// The cluster CA.
    ///
    /// # Errors
    /// Missing or damaged files.
    pub fn ca(&self) -> Result<ClusterCa, FilesError> {
        let (certificate, key) = (self.text(CA_CERTIFICATE_FILE)?, self.text(CA_KEY_FILE)?);
        Ok(ClusterCa::from_pem(&certificate, &key)?)
    }

    /// Certificate and key of the CA (PEM), for a node that joins.
    ///
    /// # Errors
    /// Missing files.
    pub(crate) fn ca_texts(&self) -> Result<(String, String), FilesError> {
        Ok((self.text(CA_CERTIFICATE_FILE)?, self.text(CA_KEY_FILE)?))
    }

    /// Replaces this node's certificate and key by new ones.
    ///
    /// # Errors
    /// Missing or damaged files, or the operating system refused.
    pub fn renew(&self, world: &World) -> Result<(), FilesError> {
        let ca = self.ca()?;
        let key = NodeKey::generate()?;
        let chain = ca.issue(self.node_id, &key.request_pem()?, world, CERTIFICATE_VALIDITY)?;
        keys::put_private(&self.dir.join(TLS_KEY_FILE), key.secret_pem().as_bytes())?;
        // Crash here: the new key with the old certificate. The next start reports it, and renewing again repairs it.
        keys::put_private(&self.dir.join(CERTIFICATE_FILE), chain.as_bytes())?;
        Ok(())
    }

    /// Replaces this node's certificate by one that ends later, while the node runs. The key stays, so one rename does
    /// it. The beginning stays, so a clock that is ahead cannot make a certificate that no other node accepts.
    pub fn prolong(&self, begins_ms: u64, world: &World) -> Result<(), FilesError> {
        #[derive(Debug)]
        struct Stopped(u64);
        impl Clock for Stopped {
            fn now_ms(&self) -> u64 {
                self.0
            }
        }
        let request = NodeKey::from_pem(&self.text(TLS_KEY_FILE)?)?.request_pem()?;
        let validity =
            Duration::from_millis(world.now_ms().saturating_sub(begins_ms)) + CERTIFICATE_VALIDITY;
        let then = world.with_clock(Arc::new(Stopped(begins_ms)));
        let chain = self.ca()?.issue(self.node_id, &request, &then, validity)?;
        Ok(keys::put_private(&self.dir.join(CERTIFICATE_FILE), chain.as_bytes())?)
    }

    /// The key directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The largest tree head that this node signed or showed. `None` while its record is the one it got when it
    /// joined: the entries for that may not be here yet.
    ///
    /// # Errors
    /// A damaged record, or the operating system refused.
    pub(crate) fn signed_here(&self) -> Result<Option<LastSigned>, KeyError> {
        let joined_at = keys::read_private(&self.dir.join(JOINED_AT_FILE), FILE_LENGTH_MAX)?;
        let last = LastSigned::load(&self.dir)?;
        Ok(last.filter(|last| joined_at.is_none_or(|joined_at| last.to_text() != joined_at)))
    }

    /// Whether this node ever had a data directory.
    pub(crate) fn has_started(&self) -> bool {
        self.dir.join(STARTED_FILE).exists()
    }

    /// Notes that this node has a data directory. If that is ever lost, the node must not start with an empty one.
    ///
    /// # Errors
    /// The operating system refused.
    pub fn mark_started(&self) -> Result<(), FilesError> {
        if !self.has_started() {
            keys::put_private(&self.dir.join(STARTED_FILE), b"")?;
        }
        Ok(())
    }
}

/// Moves the files that make a key directory a member's into a directory in it; `None` if it is no member's. The
/// ledger's keys stay, and the directory is that of a node that runs alone.
///
/// # Errors
/// The operating system refused.
pub(crate) fn set_member_files_aside(dir: &Path) -> Result<Option<PathBuf>, KeyError> {
    // The first file says whose directory it is. Crash here: the others are of no use, and in no way.
    let names = [
        CLUSTER_FILE,
        CA_CERTIFICATE_FILE,
        CA_KEY_FILE,
        CERTIFICATE_FILE,
        TLS_KEY_FILE,
        STARTED_FILE,
        JOINED_AT_FILE,
        TOKENS_FILE,
    ];
    let aside = dir.join(ASIDE_DIR);
    if !dir.join(CLUSTER_FILE).exists() {
        return Ok(None);
    }
    keys::create_dir(&aside)?;
    for name in names {
        let from = dir.join(name);
        if from.exists() {
            std::fs::rename(&from, aside.join(name)).map_err(|error| KeyError::Io {
                what: "move",
                path: from,
                error,
            })?;
        }
    }
    Ok(Some(aside))
}

/// Makes the key directories of a new cluster: one ledger key, one CA, and a certificate for each voter.
///
/// # Errors
/// The origin is too long, a directory is a member's already, or the operating system refused.
pub fn create_cluster(
    members: &BTreeMap<NodeId, PeerAddress>,
    origin: Option<&str>,
    world: &World,
    directory: impl Fn(NodeId) -> PathBuf,
) -> Result<[u8; 16], FilesError> {
    debug_assert!(members.len() <= limits::BOOTSTRAP_MEMBERS_MAX);
    origin.map_or(Ok(()), keys::check_new_origin)?;
    let cluster_id: [u8; 16] = world.random();
    let ca = ClusterCa::create(cluster_id, world)?;
    let ledger_key = keys::new_ledger_key(origin)?.to_text();
    for node_id in members.keys() {
        create_first(&directory(*node_id), &ca, *node_id, members, Some(&ledger_key), world)?;
    }
    Ok(cluster_id)
}

/// Turns the key directory of a node that runs alone into a member's, so that other nodes can join.
///
/// # Errors
/// As [`ClusterFiles::create`].
pub fn create_for_one(
    key_dir: &Path,
    cluster_id: [u8; 16],
    node_id: NodeId,
    world: &World,
) -> Result<ClusterFiles, FilesError> {
    let ca = ClusterCa::create(cluster_id, world)?;
    create_first(key_dir, &ca, node_id, &BTreeMap::new(), None, world)
}

fn create_first(
    key_dir: &Path,
    ca: &ClusterCa,
    node_id: NodeId,
    members: &BTreeMap<NodeId, PeerAddress>,
    ledger_key: Option<&str>,
    world: &World,
) -> Result<ClusterFiles, FilesError> {
    let key = NodeKey::generate()?;
    let chain = ca.issue(node_id, &key.request_pem()?, world, CERTIFICATE_VALIDITY)?;
    let new = NewMember {
        cluster_id: ca.cluster_id(),
        node_id,
        members,
        joined: false,
        ca_certificate: ca.certificate_pem(),
        ca_key: &ca.secret_pem(),
        certificate: &chain,
        tls_key: &key.secret_pem(),
        ledger_key,
        more_ledger_keys: &[],
        recorded: None,
    };
    ClusterFiles::create(key_dir, &new)
}

#[cfg(test)]
mod tests {
    use scribe_proof::hash::empty_root;
    use scribe_proof::index::TreeSize;

    use super::*;

    /// `cluster.toml` is written last, so a crash at any step leaves a directory without it.
    #[test]
    fn interrupted_join_can_be_repeated_and_own_key_stays() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("keys");
        let world = World::real();
        let ca = ClusterCa::create([7; 16], &world).unwrap();
        let join = |origin: &str| {
            let key = NodeKey::generate().unwrap();
            let chain =
                ca.issue(3, &key.request_pem().unwrap(), &world, CERTIFICATE_VALIDITY).unwrap();
            let ledger_key = keys::new_ledger_key(Some(origin)).unwrap();
            let (size, root) = (TreeSize::EMPTY, empty_root());
            let recorded = LastSigned { origin: origin.to_owned(), size, root };
            let new = NewMember {
                cluster_id: [7; 16],
                node_id: 3,
                members: &BTreeMap::new(),
                joined: true,
                ca_certificate: ca.certificate_pem(),
                ca_key: &ca.secret_pem(),
                certificate: &chain,
                tls_key: &key.secret_pem(),
                ledger_key: Some(&ledger_key.to_text()),
                more_ledger_keys: &[],
                recorded: Some(&recorded),
            };
            ClusterFiles::create(&dir, &new).map(|_| ledger_key.to_text())
        };
        join("example.com/one").unwrap();
        std::fs::remove_file(dir.join(CLUSTER_FILE)).unwrap();
        let second = join("example.com/two").unwrap();
        let held = || std::fs::read_to_string(dir.join(LEDGER_KEY_FILE)).unwrap();
        assert_eq!(held().trim_end(), second.trim_end());
        assert_eq!(LastSigned::load(&dir).unwrap().unwrap().origin, "example.com/two");
        // A node was started with these keys since: they are those of a ledger in use.
        std::fs::remove_file(dir.join(CLUSTER_FILE)).unwrap();
        std::fs::write(dir.join("node-1.key"), "").unwrap();
        assert!(!ClusterFiles::join_was_interrupted(&dir));
        join("example.com/three").unwrap_err();
        assert_eq!(held().trim_end(), second.trim_end());
        // Without the mark of a join, too.
        std::fs::remove_file(dir.join("node-1.key")).unwrap();
        std::fs::remove_file(dir.join(JOINED_AT_FILE)).unwrap();
        join("example.com/three").unwrap_err();
        assert_eq!(held().trim_end(), second.trim_end());
        assert!(!ClusterFiles::join_was_interrupted(&dir));
    }
}
