//! `scribe cluster init`: makes the key directories of a cluster.

use std::path::{Path, PathBuf};

use scribe_node::consensus::NodeId;
use scribe_proof::VerifierKey;
use scribe_proof::signer_list::SignerEntry;
use serde::Serialize;

use super::seeds::{self, NodeSpec};
use crate::cli::args::{DirectoryArgs, OutputArgs};
use crate::cli::common::serving::node::{node_options, start_failure};
use crate::cli::output::{Failure, Output, say};
use crate::cluster::files::{self, ClusterFiles};
use crate::codec::hex;
use crate::keys::{self, KeyDir};
use crate::node::repair::expect_own_keys;
use crate::store::lock::DirLock;
use crate::store::log::files::vote::read_identity;
use crate::store::log::options::LogIdentity;
use crate::store::log::test_segments::TestSegments;
use crate::world::World;
use crate::world::disk::real::RealDisk;

const OWNER_KEY_FILE: &str = "owner.key";

/// Create the key directories for a new cluster
///
/// With --out and --node, generates the keys of a new ledger, a CA and a key directory for each node, and prints the
/// command that starts each node. Back up `owner.key`, and keep it off the nodes: verifiers trust that key for the
/// ledger's whole life.
///
/// Keep the directories secret: each contains the signing keys of the ledger and the CA.
/// Copy each one to its machine over a secure connection, start the node there, and delete the local copy. You can
/// start the nodes in any order; the cluster forms once all of them are running.
///
/// Without --out, turns a stopped standalone node into the first member of a cluster. The node keeps its ledger, and
/// other nodes can then join it (see `scribe cluster token`).
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: three nodes
  $ scribe cluster init --out ./cluster --origin example.com/ledger \\
      --node 1=10.0.0.1:9001,10.0.0.1:8001 \\
      --node 2=10.0.0.2:9001,10.0.0.2:8001 \\
      --node 3=10.0.0.3:9001,10.0.0.3:8001

Example: turn a standalone node into a cluster
  $ scribe cluster init --data-dir ./scribe-data --key-dir ./scribe-keys
  $ scribe serve --raft-addr 10.0.0.1:9001")]
pub(crate) struct Arguments {
    /// Directory to create, with one subdirectory per node
    #[arg(long, value_name = "DIR", requires = "nodes", conflicts_with = "data_dir")]
    out: Option<PathBuf>,
    /// A node's ID, its address for other nodes and its address for clients; specify once per node
    #[arg(id = "nodes", long = "node", value_name = "ID=RAFT,HTTP", requires = "out")]
    nodes: Vec<NodeSpec>,
    /// Name of a new ledger, such as example.com/ledger [default: scribe.invalid/ and part of its key's hash]
    #[arg(long, value_name = "NAME")]
    origin: Option<String>,
    #[command(flatten)]
    directory: DirectoryArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Serialize)]
struct Made<'a> {
    node_id: NodeId,
    cluster_id: &'a str,
    key_dir: &'a Path,
    start: String,
}

/// # Errors
/// Nodes that cannot form a cluster, or directories of a member (exit 1).
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    match &arguments.out {
        Some(out) => seed(arguments, out),
        None => first_member(arguments),
    }
}

fn seed(arguments: &Arguments, out: &Path) -> Result<(), Failure> {
    let members = seeds::members(&arguments.nodes)?;
    // Checked first: nodes with certificates of two CAs cannot form a cluster.
    if let Some((id, files)) = seeds::find(out)?.into_iter().next() {
        return Err(Failure::user(format!(
            "`{}` holds a cluster already: node {id} of {}",
            out.display(),
            hex(&files.cluster_id)
        ))
        .hint("--out names a new directory"));
    }
    let owner_file = out.join(OWNER_KEY_FILE);
    if owner_file.exists() {
        return Err(
            Failure::from(keys::never_overwritten(&owner_file)).hint("--out names a new directory")
        );
    }
    if let Some(warning) = seeds::warn_even(members.len()) {
        say(format_args!("warning: {warning}"));
    }
    let origin = arguments.origin.as_deref();
    let key_dir = |id| seeds::key_dir(out, id);
    let cluster_id = hex(&files::create_cluster(&members, origin, &World::real(), key_dir)?);
    let owner = give_owner(&owner_file, members.keys().map(|id| (*id, key_dir(*id))))?;
    say(format_args!(
        "made a cluster of {} in {dir}\nmove {dir}/{OWNER_KEY_FILE} to a safe place, away from the nodes: replacing a node and \
         recovering from a loss need it\nthe directories are secret: each holds the ledger's signing key and the key of the \
         cluster's CA\ncopy each {dir}/node-<id> to its machine over a secure connection, delete it here, and start \
         it there, from the directory that you copied it into:",
        members.len(),
        dir = out.display()
    ));
    let output = Output::new(arguments.output.output);
    let mut exposed = false;
    for (id, address) in &members {
        let flags = seeds::flags(Path::new("."), address);
        exposed |= flags.iter().any(|flag| flag == "--http-tls-cert");
        let made = Made {
            node_id: *id,
            cluster_id: &cluster_id,
            key_dir: &seeds::key_dir(out, *id),
            start: format!("cd node-{id} && scribe serve {}", seeds::shell(&flags)),
        };
        output.print(&made.start, &made)?;
    }
    if exposed {
        say(
            "clients on other machines need a token: `scribe access add` makes one on a member's machine. Each node makes a \
             certificate for them; keys/http-ca.pem vouches for it",
        );
    }
    say_public_key(&owner);
    Ok(())
}

/// Makes the owner key and the nodes' keys, and puts the first signer list into each key directory.
fn give_owner(
    file: &Path,
    key_dirs: impl Iterator<Item = (NodeId, PathBuf)>,
) -> Result<VerifierKey, Failure> {
    let open =
        |(id, dir): (NodeId, PathBuf)| Ok((id, KeyDir::open_or_create(&dir, None, id)?, dir));
    let nodes = key_dirs.map(open).collect::<Result<Vec<_>, Failure>>()?;
    let log = nodes[0].1.ledger.first().clone();
    let owner = keys::new_ledger_key(Some(log.name()))?;
    keys::write_new_key(file, &owner)?;
    let listed = nodes.iter().map(|(id, keys, _)| (*id, keys.node.verifier_key().clone()));
    let (now_s, public) = (World::real().now_ms() / 1_000, owner.verifier_key().clone());
    let entry = SignerEntry::sign(None, (log, listed.collect()), None, now_s, &[owner]);
    let entry = entry.map_err(Failure::caused("cannot sign the first signer list"))?;
    for (_, _, dir) in &nodes {
        keys::put_private(&dir.join(keys::SIGNERS_FILE), entry.to_text().as_bytes())?;
    }
    Ok(public)
}

/// `scribe vkey` needs a running node, but a witness needs the key before the nodes can be configured with that witness.
fn say_public_key(key: &VerifierKey) {
    say(format_args!("the ledger's public key, for verifiers and witnesses: {key}"));
}

fn first_member(arguments: &Arguments) -> Result<(), Failure> {
    let config = arguments.directory.load()?;
    let (data_dir, key_dir) = (&config.data_dir, &config.key_dir);
    if let Some(files) = ClusterFiles::load(key_dir)? {
        return Err(Failure::user(format!(
            "`{}` is a member's key directory already: node {} of {}",
            key_dir.display(),
            files.node_id,
            hex(&files.cluster_id)
        ))
        .hint("others can join it: `scribe cluster token`, asked of the running node"));
    }
    let origin = arguments.origin.as_deref().or(config.origin.as_deref());
    if read_identity(&RealDisk, data_dir)?.is_some() {
        config.expect_keys()?;
        // Checked now: a member compares its keys with its entries only when it leads.
        expect_own_keys(&node_options(&config)?).map_err(|error| start_failure(&error))?;
    } else {
        keys::check_new_ledger(key_dir, origin)?;
    }
    // The locks keep a node from running alone beside the files of a member.
    let mut locks = Vec::new();
    for dir in [data_dir, key_dir].into_iter().filter(|dir| dir.is_dir()) {
        locks.push(DirLock::take(&RealDisk, dir)?);
    }
    let world = World::real();
    let found = read_identity(&RealDisk, data_dir)?;
    let identity = found.unwrap_or_else(|| LogIdentity {
        cluster_id: TestSegments::cluster_id(config.test_segments, world.random()),
        node_id: 1,
    });
    // Makes missing keys now, so that the directory is complete. Existing keys stay.
    let keys = KeyDir::open_or_create(key_dir, origin, identity.node_id)?;
    let files = files::create_for_one(key_dir, identity.cluster_id, identity.node_id, &world)?;
    if found.is_some() {
        files.mark_started()?;
    }
    drop(locks);
    let words = [
        "scribe".to_owned(),
        "serve".to_owned(),
        "--member".to_owned(),
        "--data-dir".to_owned(),
        data_dir.display().to_string(),
        "--key-dir".to_owned(),
        key_dir.display().to_string(),
        "--raft-addr".to_owned(),
        config.raft_addr.clone(),
    ];
    let made = Made {
        node_id: identity.node_id,
        cluster_id: &hex(&identity.cluster_id),
        key_dir,
        start: seeds::shell(&words),
    };
    say(format_args!(
        "node {} is the first member of a cluster; start it with an address that other nodes can reach, then admit \
         them with `scribe cluster token`",
        made.node_id
    ));
    if !key_dir.join(keys::SIGNERS_FILE).exists() {
        say(
            "note: every member will hold ledger.key. Unless the ledger has another owner key, give it one: see \
             `scribe policy sign --help`",
        );
    }
    // An existing ledger may have rotated its first key.
    if found.is_none() {
        say_public_key(keys.ledger.first());
    }
    Output::new(arguments.output.output).print(&made.start, &made)
}
