//! `scribe serve`: runs a node until it is told to stop.

mod joining;

use std::future::Future;
use std::io::Read as _;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use scribe_http::http::options::HttpOptions;
use scribe_http::http::server::own_ca::{CA_FILE, OwnCa};
use scribe_http::http::{self, HttpTls};

use super::args::SettingArgs;
use super::common::serving::certificates::{Certificates, load_tls};
use super::common::serving::node::{node_options, scheme, serve_failure};
use super::common::serving::signals::{hangup_signal, stop_signal};
use super::log_lines;
use super::logging::start_logging;
use super::output::{
    Failure, ProgressUnit, is_generated_origin, progress, say, shell_word, show_in,
};
use super::settings::Config;
use crate::cluster::files::ClusterFiles;
use crate::keys::LEDGER_KEY_FILE;
use crate::node::options::{FollowOptions, NodeOptions};
use crate::node::{Node, restore};
use crate::world::World;
use crate::world::descriptors::Descriptors;

/// Start a ledger node (the default command)
///
/// Creates the data and key directories if needed, then serves the HTTP API until it receives SIGINT or SIGTERM. Flags
/// override SCRIBE_* environment variables, which override scribe.toml. It is safe to stop a node at any time, even
/// with kill -9, because every acknowledged write is already on disk.
///
/// A node runs standalone unless its key directory belongs to a cluster member. To add a new node to a cluster, use
/// --join. On SIGHUP, the node reloads its certificates and the archive's encryption keys.
#[derive(Debug, Default, clap::Args)]
#[command(after_help = "Example: start a ledger with a custom name and directories
  $ scribe serve --origin example.com/ledger --data-dir /srv/ledger --key-dir /etc/scribe-keys

Then, from another terminal:
  $ curl -X PUT -H 'Content-Type: text/plain' -d hello http://127.0.0.1:8001/v1/keys/greeting
  $ scribe get greeting

Example: join a cluster, with the token that `scribe cluster token` printed
  $ scribe serve --join token --raft-addr 10.0.0.4:9001

To create a cluster, see `scribe cluster --help`.")]
pub(crate) struct Arguments {
    #[command(flatten)]
    settings: SettingArgs,
    /// Run as a read replica of this archive, such as s3://BUCKET/FOLDER. A replica does not vote or hold the ledger's
    /// keys, and lags by about archive_interval. The data directory must be empty or belong to this replica
    #[arg(long, value_name = "URL", conflicts_with_all = ["member", "join", "archive"])]
    follow: Option<String>,
    /// Start only if the key directory belongs to a cluster member; this guards against a mistyped path
    #[arg(long)]
    member: bool,
    /// Trust this machine's clock for this start. Otherwise, a standalone node rejects writes if its clock is more than
    /// 7 days ahead of the latest time it has seen
    #[arg(long)]
    clock_is_right: bool,
    /// Stop when standard input is closed; for `scribe cluster up`
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

/// # Errors
/// Wrong settings, a node that cannot start or join, or a node that failed.
pub(crate) async fn run(mut arguments: Arguments) -> Result<(), Failure> {
    if let Some(url) = &arguments.follow {
        // So `archive_keep` counts for a copy, too. It never writes there.
        arguments.settings.flags.insert("archive", url.clone());
    }
    let config = arguments.settings.load()?;
    config.check_exposure()?;
    start_logging(&config)?;
    for warning in config.warnings.iter().chain(&Descriptors::warning()) {
        tracing::warn!("{warning}");
    }
    // First, so that a signal during a long recovery is not lost.
    let stop = stop_signal()?;
    let parent_gone = parent_gone(arguments.stop_with_stdin)?;
    let (hangup, key_hangup) = (hangup_signal()?, hangup_signal()?);

    let mut http_options = http_options(&config)?;
    let scheme = scheme(&config);
    let listener = http::bind(&http_options).await.map_err(|error| {
        Failure::listen(format!("cannot listen on {}: {error}", config.http_addr), &error)
            .hint("another node may be running; --http-addr 127.0.0.1:0 takes any free port")
    })?;
    let address = listener.local_addr();
    let mut options = node_options(&config)?;
    options.http_addr = advertised(&config, address);
    http_options.http_addr.clone_from(&options.http_addr);
    options.clock_is_right = arguments.clock_is_right;
    if let Some(url) = &arguments.follow {
        follow(url, &config, &mut options).await?;
        http_options.key_dir = Some(options.key_dir.clone());
    }
    if let Some(token) = &config.join {
        joining::join(token, &mut options).await?;
    }
    if arguments.member {
        expect_member(&options.key_dir)?;
    }
    let options_of_node = options.clone();
    let archive_keys = options.archive.as_ref().and_then(|archive| archive.bucket.keys().cloned());
    let is_new = !options.key_dir.join(LEDGER_KEY_FILE).exists();
    let node = Node::start(options).await.map_err(|error| serve_failure(&error, &config))?;
    if config.http_tls_auto {
        // Only now: a node joins with an empty key directory.
        http_options.tls = Some(own_certificate(&config, &http_options.http_addr)?);
    }
    let certificates = Certificates::of(&options_of_node, &http_options);
    // A client cannot connect to 0.0.0.0. A ledger without authentication serves only this machine, which it knows by
    // the loopback address.
    let reached_and_local = match address.ip().is_unspecified() {
        true => [http_options.http_addr.clone(), format!("127.0.0.1:{}", address.port())],
        false => [address.to_string(), address.to_string()],
    };
    let urls = reached_and_local.map(|address| format!("{scheme}://{address}"));

    let (stopping, stopped) = tokio::sync::oneshot::channel::<()>();
    let serving = http::serve(listener, node.clone(), http_options, async {
        // The server starts this future after it has created the operator's socket, which a script may use at once.
        match arguments.stop_with_stdin {
            // `scribe cluster up` prints the rest for all nodes.
            true => say(format_args!("node {} runs", node.health().node_id)),
            false => announce(&config, &node, is_new, &urls),
        }
        // A dropped sender means stop, too.
        let _ = stopped.await;
    });
    tokio::pin!(serving);
    let failed = |error| Failure::unexpected(format!("the HTTP server failed: {error}"));
    let outcome = tokio::select! {
        outcome = &mut serving => match outcome {
            Ok(()) => Err(Failure::unexpected("the HTTP server stopped unexpectedly")),
            Err(error) => Err(failed(error)),
        },
        reason = node.fatal() => {
            Err(Failure::unexpected(format!("the node stopped itself: {reason}"))
                .hint("see docs/troubleshooting.md before starting again"))
        }
        () = async {
            tokio::select! {
                () = stop => {}
                () = parent_gone => {}
                () = certificates.keep(&node, hangup) => {}
                () = super::common::serving::archive::keep_keys(&config, archive_keys, key_hangup) => {}
            }
        } => {
            tracing::info!("stopping: requests in flight are finished first; a second signal stops immediately");
            let again = stop_signal()?;
            // The node serves clients until another node leads, and forwards their writes.
            let leave = async {
                node.leave().await;
                let _ = stopping.send(());
            };
            tokio::select! {
                (outcome, ()) = async { tokio::join!(&mut serving, leave) } => outcome.map_err(failed),
                () = again => Ok(()),
            }
        }
    };
    node.shutdown().await;
    outcome
}

/// Fetches what an archive has, and sets the options of a node that follows it.
async fn follow(url: &str, config: &Config, options: &mut NodeOptions) -> Result<(), Failure> {
    // The same keyring, which SIGHUP reloads.
    let keys = options.archive.as_ref().and_then(|archive| archive.bucket.keys().cloned());
    let bucket = super::common::serving::archive::open(url, config)?.with_keys(keys);
    options.key_dir = options.data_dir.join("follower");
    let bar = progress(Some(0), ProgressUnit::Bytes);
    let fetched = restore::follow(options, &bucket, show_in(&bar)).await;
    bar.finish_and_clear();
    let interval_ms = config.archive_interval_ms / 2;
    options.follow = Some(FollowOptions { bucket, cursor: fetched?, interval_ms });
    Ok(())
}

/// Refuses a key directory that is not a member's. A missing one would start a new ledger.
fn expect_member(key_dir: &Path) -> Result<(), Failure> {
    if ClusterFiles::load(key_dir)?.is_some() {
        return Ok(());
    }
    Err(Failure::user(format!(
        "--member starts a member of a cluster, but `{}` is not a member's key directory",
        key_dir.display()
    ))
    .hint("--key-dir names the `keys` that `scribe cluster init` made for this node; is this the right working directory?"))
}

fn http_options(config: &Config) -> Result<HttpOptions, Failure> {
    Ok(HttpOptions {
        addr: config.http_addr,
        value_length_max: config.value_length_max,
        raft_addr: config.raft_addr.clone(),
        any_host: config.insecure,
        console: config.http_console,
        data_dir: std::path::absolute(&config.data_dir).unwrap_or_default(),
        settings: config.resolved.iter().map(|setting| format!("{setting}\n")).collect(),
        log_tail: log_lines::tail,
        key_dir: Some(config.key_dir.clone()),
        tls: load_tls(config.http_tls.as_ref())?,
        ..HttpOptions::default()
    })
}

/// A certificate for the addresses by which clients may call this node.
fn own_certificate(config: &Config, http_addr: &str) -> Result<Arc<HttpTls>, Failure> {
    let host = |address: &str| {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        host.trim_start_matches('[').trim_end_matches(']').to_owned()
    };
    let mut names = vec![host(http_addr), host(&config.raft_addr)];
    names.extend(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
    if !config.http_addr.ip().is_unspecified() {
        names.push(config.http_addr.ip().to_string());
    }
    names.sort();
    names.dedup();
    let ca = OwnCa::open(&config.key_dir, names, &World::real()).map_err(Failure::unexpected)?;
    let tls = HttpTls::own(ca).map_err(Failure::unexpected)?;
    Ok(Arc::new(tls))
}

fn advertised(config: &Config, bound: SocketAddr) -> String {
    if let Some(address) = &config.http_advertise_addr {
        return address.clone();
    }
    // A client cannot connect to 0.0.0.0. The host of `raft_addr` usually works for clients, too.
    match config.raft_addr.rsplit_once(':') {
        Some((host, _)) if bound.ip().is_unspecified() => format!("{host}:{}", bound.port()),
        _ => bound.to_string(),
    }
}

/// `urls`: for clients elsewhere, and for this machine.
fn announce(config: &Config, node: &Node, is_new: bool, [url, local]: &[String; 2]) {
    let ledger = node.ledger();
    let public_key = ledger.owner_keys.first().map_or("not known yet", String::as_str);
    // A member serves requests once a majority of its cluster runs.
    let state = match node.ready() {
        Ok(()) if node.is_alone() => "is ready".to_owned(),
        Err(reason) if node.is_alone() => format!("runs, but is not ready: {reason}"),
        _ => "runs".to_owned(),
    };
    let curl = match config.http_tls_auto {
        true => format!("curl --cacert {}", shell_word(config.key_dir.join(CA_FILE).display())),
        false => "curl".to_owned(),
    };
    let (keys, request) = match node.base().is_read_replica() {
        true => ("none, as a read replica".to_owned(), format!("{local}/v1/keys")),
        false => (
            config.key_dir.display().to_string(),
            format!("-X PUT -H 'Content-Type: text/plain' -d hello {local}/v1/keys/greeting"),
        ),
    };
    say(format_args!(
        "scribe {version} {state}

  URL         {url}{console}
  origin      {origin} ({naming})
  public key  {public_key}
  data        {data}
  keys        {keys}
{cluster}
Try it:
  {curl} {request}
",
        version = env!("CARGO_PKG_VERSION"),
        console = match config.http_console {
            true => format!("\n  console     {local}/ui/"),
            false => String::new(),
        },
        origin = ledger.origin,
        naming = match is_generated_origin(&ledger.origin) {
            true => "the ledger's name, generated because it was created without --origin",
            false => "the ledger's name",
        },
        data = config.data_dir.display(),
        cluster = cluster_facts(node),
    ));
    if is_new && node.is_alone() && !node.base().is_read_replica() {
        say(format_args!(
            "note: {} is the ledger's owner key. Keep a copy elsewhere, or losing this disk means a new public key",
            config.key_dir.join(LEDGER_KEY_FILE).display()
        ));
    }
    if cfg!(debug_assertions) {
        say(
            "note: this is a slow debug build; for production use `cargo install --locked --path crates/scribe`",
        );
    }
}

/// The node's id, address and fellow members. Empty for a node that runs alone.
fn cluster_facts(node: &Node) -> String {
    let Some(cluster_id) = node.cluster_id() else {
        return String::new();
    };
    let members = node.members().into_iter().map(|member| {
        let role = if member.voter { "" } else { " (learner)" };
        format!("{} at {}{role}", member.node_id, member.address.raft_addr)
    });
    let members = members.collect::<Vec<_>>().join(", ");
    format!(
        "
  node        {id} of cluster {cluster_id}
  raft        {raft}
  members     {members}
",
        id = node.health().node_id,
        raft = node.raft_addr(),
        members = if members.is_empty() { "not known yet" } else { &members },
    )
}

/// Resolves when standard input is closed, if `watched`: the parent process has ended.
fn parent_gone(watched: bool) -> Result<impl Future<Output = ()>, Failure> {
    let (gone, closed) = tokio::sync::oneshot::channel::<()>();
    if watched {
        // A read of standard input cannot be cancelled, and must not block the runtime.
        std::thread::Builder::new()
            .name("parent".to_owned())
            .spawn(move || {
                let mut byte = [0];
                while matches!(std::io::stdin().read(&mut byte), Ok(1..)) {}
                drop(gone);
            })
            .map_err(Failure::caused("cannot start threads"))?;
        return Ok(futures::future::Either::Left(async {
            let _ = closed.await;
        }));
    }
    Ok(futures::future::Either::Right(std::future::pending()))
}
