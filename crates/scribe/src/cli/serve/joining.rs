//! Joins a cluster before the first start of a node.
//!
//! A token works once: everything that can be checked without it is checked first.

use std::io;
use std::path::Path;

use scribe_node::consensus::PeerAddress;
use tokio::net::TcpListener;

use crate::cli::common::files::read_text;
use crate::cli::output::{Failure, say};
use crate::cluster::files::ClusterFiles;
use crate::cluster::join;
use crate::cluster::peer::JoinToken;
use crate::keys::names::LEDGER_KEY_FILE;
use crate::node::options::NodeOptions;
use crate::store::log::files::vote::read_identity;
use crate::world::disk::real::RealDisk;

const FILE_LENGTH_MAX: u64 = 64 * 1_024;

/// Joins the cluster of `token`, which is a token or the path of a file with one. A member of that cluster ignores it.
///
/// # Errors
/// A wrong token, directories of another ledger, an unusable address, or a refusal by the cluster.
pub(super) async fn join(token: &str, options: &mut NodeOptions) -> Result<(), Failure> {
    if let Some(files) = ClusterFiles::load(&options.key_dir)? {
        expect_same_cluster(token, &files)?;
        tracing::info!(node = files.node_id, "a member already: the join token is not needed");
        return Ok(());
    }
    let token = read_token(token)?;
    check_new(options)?;
    check_address(&token, &options.raft_addr)?;
    fix_port(options).await?;
    say(format_args!("joining the cluster at {}", token.addresses.join(", ")));
    let address =
        PeerAddress { raft_addr: options.raft_addr.clone(), http_addr: options.http_addr.clone() };
    let files = join::join(&options.key_dir, &token, &address).await?;
    say(format_args!("joined as node {}", files.node_id));
    Ok(())
}

/// Rejects a token of another cluster. A used token may have been deleted, and one without TLS names no cluster.
fn expect_same_cluster(token: &str, files: &ClusterFiles) -> Result<(), Failure> {
    match read_token(token).map(|token| token.ca_fingerprint) {
        Ok(theirs) if theirs != [0; 32] && theirs != files.ca()?.fingerprint() => {
            Err(Failure::user(format!(
                "the join token is from another cluster than `{}`, which belongs to node {}",
                files.dir().display(),
                files.node_id
            ))
            .hint("to join that cluster, set --data-dir and --key-dir to new directories; to start this member, omit --join"))
        }
        _ => Ok(()),
    }
}

/// The token in a text, or in the file that the text names.
fn read_token(text: &str) -> Result<JoinToken, Failure> {
    if JoinToken::looks_like(text) {
        return Ok(text.parse::<JoinToken>()?);
    }
    let token = read_text(Path::new(text), FILE_LENGTH_MAX).map_err(|failure| {
        failure.hint(
            "--join takes a token of `scribe cluster token`, or the path of a file that holds it",
        )
    })?;
    Ok(token.trim().parse::<JoinToken>()?)
}

fn check_new(options: &NodeOptions) -> Result<(), Failure> {
    let hint = "a joining node needs new directories; set them with --data-dir and --key-dir";
    if let Some(found) = read_identity(&RealDisk, &options.data_dir)? {
        return Err(Failure::user(format!(
            "`{}` holds the ledger of node {} of a separate cluster",
            options.data_dir.display(),
            found.node_id
        ))
        .hint(hint));
    }
    if options.key_dir.join(LEDGER_KEY_FILE).exists()
        && !ClusterFiles::join_was_interrupted(&options.key_dir)
    {
        return Err(Failure::user(format!(
            "`{}` holds the key of a separate ledger",
            options.key_dir.display()
        ))
        .hint(hint));
    }
    Ok(())
}

/// Refuses an address that members on other machines cannot reach.
fn check_address(token: &JoinToken, raft_addr: &str) -> Result<(), Failure> {
    let elsewhere = token.addresses.iter().any(|address| !is_local(address));
    if elsewhere && is_local(raft_addr) {
        return Err(Failure::user(format!(
            "the cluster is on other machines, which cannot reach raft_addr {raft_addr}"
        ))
        .hint("--raft-addr HOST:PORT is the address at which the others reach this node"));
    }
    Ok(())
}

fn is_local(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    host == "localhost"
        || host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback() || ip.is_unspecified())
}

/// Checks that the port is free. Replaces port 0 by the number of a free port.
async fn fix_port(options: &mut NodeOptions) -> Result<(), Failure> {
    let listen = match options.raft_listen.as_str() {
        "" => options.raft_addr.clone(),
        listen => listen.to_owned(),
    };
    let cannot = |error: io::Error| {
        Failure::listen(format!("cannot listen on {listen} for other nodes: {error}"), &error).hint(
            "--raft-addr is the address others use, --raft-listen the one to listen on if it differs",
        )
    };
    let listener = TcpListener::bind(&listen).await.map_err(cannot)?;
    let port = listener.local_addr().map_err(cannot)?.port();
    if let Some(host) = options.raft_addr.strip_suffix(":0") {
        options.raft_addr = format!("{host}:{port}");
    }
    // The node binds the port again. If another process takes it first, the next start needs no token.
    drop(listener);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(address: &str) -> JoinToken {
        JoinToken {
            addresses: vec![address.to_owned()],
            ca_fingerprint: [1; 32],
            secret: [2; 32],
            expires_ms: 3,
        }
    }

    #[test]
    fn token_is_text_or_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("token");
        let made = token("10.0.0.1:9001");
        assert_eq!(read_token(&made.to_string()).unwrap(), made);
        std::fs::write(&path, format!("{made}\n")).unwrap();
        assert_eq!(read_token(path.to_str().unwrap()).unwrap(), made);
        std::fs::write(&path, "nothing").unwrap();
        assert!(
            read_token(path.to_str().unwrap()).unwrap_err().message.contains("not a join token")
        );
        let missing = read_token("no-such-file").unwrap_err();
        assert!(missing.hints[0].contains("scribe cluster token"));
    }

    #[test]
    fn local_address_is_refused_for_a_remote_cluster() {
        let far = token("10.0.0.1:9001");
        assert!(check_address(&far, "10.0.0.2:9001").is_ok());
        assert!(check_address(&far, "node-2.example.com:9001").is_ok());
        for local in ["127.0.0.1:9001", "localhost:9001", "[::1]:9001", "0.0.0.0:9001"] {
            let failure = check_address(&far, local).unwrap_err();
            assert!(failure.hints[0].contains("--raft-addr"), "{local}");
        }
        assert!(check_address(&token("127.0.0.1:9001"), "127.0.0.1:9002").is_ok());
    }

    #[tokio::test]
    async fn used_directory_is_refused_before_the_token_is_used() {
        let dir = tempfile::tempdir().unwrap();
        let mut options = NodeOptions {
            data_dir: dir.path().join("data"),
            key_dir: dir.path().join("keys"),
            ..NodeOptions::default()
        };
        std::fs::create_dir(&options.key_dir).unwrap();
        std::fs::write(options.key_dir.join(LEDGER_KEY_FILE), "").unwrap();
        let text = token("127.0.0.1:1").to_string();
        let failure = join(&text, &mut options).await.unwrap_err();
        assert!(failure.message.contains("key of a separate ledger"), "{failure:?}");
    }
}
