//! From settings to a node: its options, its start, and why it does not start.

use scribe_node::consensus::ConsensusOptions;

use super::archive::archive_options;
use crate::cli::output::{Failure, OWNER_HINT, is_forbidden, shell_word};
use crate::cli::settings::Config;
use crate::cluster::files::FilesError;
use crate::cluster::peer::PeerTimeouts;
use crate::node::Node;
use crate::node::options::{NodeOptions, StartError};
use crate::store::error::StoreError;
use crate::store::paths::LOG_DIR;
use crate::world::descriptors::Descriptors;

pub(crate) async fn start_node(options: NodeOptions) -> Result<Node, Failure> {
    Node::start(options).await.map_err(|error| start_failure(&error))
}

pub(crate) fn start_failure(error: &StartError) -> Failure {
    let failure = match error {
        // Directories that do not belong together, or lost data: a retry fails again.
        StartError::Identity { .. } | StartError::OtherLedger { .. } => {
            Failure::user(error.to_string())
        }
        _ => Failure::unexpected(error.to_string()),
    };
    let is_denied = match error {
        StartError::Store(StoreError::Io { source, .. }) => {
            source.kind() == std::io::ErrorKind::PermissionDenied
        }
        StartError::Keys(error) | StartError::Files(FilesError::Key(error)) => is_forbidden(error),
        _ => false,
    };
    failure.maybe_hint(error.hint()).maybe_hint(is_denied.then_some(OWNER_HINT))
}

/// As [`start_failure`], for a node that may create a ledger. Only the settings can complete the restore command.
pub(crate) fn serve_failure(error: &StartError, config: &Config) -> Failure {
    let StartError::OtherLedger { url, is_encrypted, .. } = error else {
        return start_failure(error);
    };
    let endpoint = config.archive_endpoint.as_ref().map_or(String::new(), |endpoint| {
        format!("SCRIBE_ARCHIVE_ENDPOINT={} ", shell_word(endpoint))
    });
    // A restore rejects a directory that a node has opened, even if its log is empty.
    let data_dir = match config.data_dir.join(LOG_DIR).exists() {
        true => config.data_dir.with_extension("restored"),
        false => config.data_dir.clone(),
    };
    let [data_dir, key_dir] = [&data_dir, &config.key_dir].map(|path| shell_word(path.display()));
    let keys = match &config.archive_key_file {
        _ if !is_encrypted => String::new(),
        Some(file) => format!(" --archive-key-file {}", shell_word(file.display())),
        None => " --archive-key-file FILE".to_owned(),
    };
    let url = shell_word(url);
    Failure::user(error)
        .hint("if its data still exists, check that --data-dir and --key-dir are correct and mounted")
        .hint(format!(
            "if its data is lost, run `{endpoint}scribe restore {url} --data-dir {data_dir} --key-dir {key_dir}{keys}`"
        ))
        .hint("for a new ledger, set `archive` to an empty location")
}

pub(crate) fn node_options(config: &Config) -> Result<NodeOptions, Failure> {
    Ok(NodeOptions {
        archive: archive_options(config)?,
        ends_archive: config.ends_archive(),
        data_dir: config.data_dir.clone(),
        key_dir: config.key_dir.clone(),
        raft_addr: config.raft_addr.clone(),
        raft_listen: config.raft_listen.clone().unwrap_or_default(),
        peers: config.peers.clone(),
        raft_plaintext: config.raft_plaintext,
        stay_learner: config.learner,
        ready_lag_max: config.ready_lag_max,
        http_addr: config.http_addr.to_string(),
        origin: config.origin.clone(),
        value_length_max: config.value_length_max,
        publish_interval_ms: config.publish_interval_ms,
        witnesses: config.witnesses.clone(),
        test_segments: config.test_segments,
        first_level: config.first_level,
        disk_reserve_bytes: config.disk_reserve_bytes,
        index_cache_bytes: config.index_cache_bytes,
        entry_cache_bytes: config.entry_cache_bytes,
        descriptors: Descriptors::of_process(),
        scrub_bytes_per_second: config.scrub_bytes_per_second,
        erase_bytes_per_second: config.erase_bytes_per_second,
        erase_interval_ms: config.erase_interval_ms,
        pack_files: config.pack_files,
        query_columns: config.query_columns,
        archive_scrub_ms: config.archive_scrub_ms,
        peer_timeouts: PeerTimeouts {
            connect_ms: config.peer_connect_ms,
            request_ms: config.peer_request_ms,
            progress_ms: config.peer_progress_ms,
            ..PeerTimeouts::default()
        },
        consensus: ConsensusOptions {
            heartbeat_interval_ms: config.heartbeat_interval_ms,
            election_timeout_min_ms: config.election_timeout_min_ms,
            election_timeout_max_ms: config.election_timeout_max_ms,
            snapshot_bytes_per_second: config.snapshot_bytes_per_second,
        },
        ..NodeOptions::default()
    })
}

pub(crate) fn scheme(config: &Config) -> &'static str {
    match config.http_tls.is_some() || config.http_tls_auto {
        true => "https",
        false => "http",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::settings::resolve;

    #[test]
    fn only_a_denied_file_gets_the_hint_about_its_owner() {
        use std::io::{Error, ErrorKind};
        let has_hint = |kind: ErrorKind, text: &str| {
            let error = StoreError::io("open", "data".as_ref(), Error::new(kind, text));
            start_failure(&error.into()).hints.contains(&OWNER_HINT.to_owned())
        };
        assert!(has_hint(ErrorKind::PermissionDenied, "key index"));
        assert!(!has_hint(ErrorKind::NotFound, "Permission denied"));
    }

    #[test]
    fn an_embedded_node_has_the_defaults_of_the_settings() {
        let config = resolve(&Default::default(), &Default::default(), None).unwrap();
        let (served, embedded) = (node_options(&config).unwrap(), NodeOptions::default());
        let is_same = |one: &std::path::Path, other| one.strip_prefix(".") == Ok(other);
        assert!(is_same(&served.data_dir, &embedded.data_dir));
        assert!(is_same(&served.key_dir, &embedded.key_dir));
        // The program owns its process, and takes all of its file descriptors.
        let NodeOptions { data_dir, key_dir, descriptors, world, .. } = embedded.clone();
        let served = NodeOptions { data_dir, key_dir, descriptors, world, ..served };
        assert_eq!(format!("{served:#?}"), format!("{embedded:#?}"));
    }
}
