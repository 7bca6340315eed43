//! `scribe demo`: a temporary ledger with invented audit events.

mod cloud_trail;
mod events;
mod other_logs;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use scribe_client::description_list::{ListEdit, StoredList};
use scribe_http::http::options::HttpOptions;
use scribe_http::http::{self, Listener};
use scribe_proof::description::LIST_KEY;
use scribe_ship::kinds::Kind;
use serde::Serialize;

use super::args::OutputArgs;
use super::common::searching::search::grouped;
use super::common::serving::node::start_node;
use super::common::serving::signals::stop_signal;
use super::output::{Failure, Output, shell_word};
use crate::node::Node;
use crate::node::options::NodeOptions;

const STREAM: &str = "audit/k8s";
const CLOUD_STREAM: &str = "audit/aws";
const FIELD: &str = "user.username";
const TIME_FIELD: &str = "stageTimestamp";
const USER: &str = "u-1042";

/// Start a temporary ledger with sample audit events and the web console
///
/// The ledger contains fictitious events from February to April 2026 in four described logs: Kubernetes, CloudTrail,
/// a sign-in service and a payment system. The command prints the console's
/// URL, some queries to try, and the commands that export one user's events for an auditor. Press Ctrl-C to stop it and
/// remove the ledger. The demo ignores all settings and accepts only local connections.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:
  $ scribe demo")]
pub(crate) struct Arguments {
    /// Address to listen on [default: 127.0.0.1:8001, or a free port if that one is in use]
    #[arg(long, value_name = "ADDRESS")]
    http_addr: Option<SocketAddr>,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Serialize)]
struct Started {
    console: String,
    server: String,
    vkey: PathBuf,
    policy: PathBuf,
    prefix: &'static str,
    field: &'static str,
    value: &'static str,
    events: u64,
}

/// # Errors
/// The address is taken, or the temporary directory cannot be written.
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let stop = stop_signal()?;
    let listener = listen(arguments.http_addr).await?;
    let directory = tempfile::TempDir::with_prefix("scribe-demo-")
        .map_err(|error| Failure::file("create a directory in", &std::env::temp_dir(), &error))?;
    let (address, key_dir) = (listener.local_addr(), directory.path().join("keys"));
    let node = start_node(NodeOptions {
        data_dir: directory.path().join("data"),
        key_dir: key_dir.clone(),
        origin: Some("example.com/demo".to_owned()),
        http_addr: address.to_string(),
        // Nothing here is worth a reserve, and temporary directories are often small.
        disk_reserve_bytes: 0,
        ..NodeOptions::default()
    })
    .await?;
    let options = HttpOptions {
        addr: address,
        http_addr: address.to_string(),
        key_dir: Some(key_dir),
        ..HttpOptions::default()
    };
    let (stopping, stopped) = tokio::sync::oneshot::channel::<()>();
    let serving = http::serve(listener, node.clone(), options, async move { drop(stopped.await) });
    let showing = async {
        let _stopping = stopping;
        let started = fill(&node, format!("http://{address}"), directory.path()).await?;
        Output::new(arguments.output.output).print(welcome(&started), &started)?;
        tokio::select! {
            () = stop => Ok(()),
            reason = node.fatal() => Err(Failure::unexpected(format!("the node stopped itself: {reason}"))),
        }
    };
    let (served, shown) = tokio::join!(serving, showing);
    node.shutdown().await;
    served.map_err(Failure::caused("the HTTP server failed")).and(shown)
}

async fn listen(wanted: Option<SocketAddr>) -> Result<Listener, Failure> {
    let address = wanted.unwrap_or(SocketAddr::from(([127, 0, 0, 1], 8_001)));
    if !address.ip().is_loopback() {
        return Err(Failure::user(format!("the demo serves only this machine: --http-addr must be a loopback address, found {address}"))
            .hint("`scribe serve` starts a ledger for other machines"));
    }
    let bound = match http::bind_at(address).await {
        Err(_) if wanted.is_none() => http::bind_at(SocketAddr::new(address.ip(), 0)).await,
        bound => bound,
    };
    bound.map_err(|error| {
        Failure::listen(format!("cannot listen on {address}: {error}"), &error)
            .hint("--http-addr 127.0.0.1:0 takes any free port")
    })
}

/// Sends the events as a shipper would, and adds the indexes and descriptions.
async fn fill(node: &Node, server: String, directory: &Path) -> Result<Started, Failure> {
    let client = scribe_client::Client::new(&server)?;
    let events = client.append(STREAM, events::invent()).send().await?.events;
    for field in [FIELD, "verb"] {
        client.add_index(STREAM, field, Some(TIME_FIELD)).await?;
    }
    for (stream, events) in other_logs::invent() {
        client.append(stream, events).send().await?;
    }
    client.put(LIST_KEY, other_logs::DESCRIPTIONS).content_type("application/json").send().await?;
    client.append(CLOUD_STREAM, cloud_trail::invent()).send().await?;
    let of_kind =
        Kind::named("cloudtrail").map_err(Failure::unexpected)?.descriptions(CLOUD_STREAM);
    let edits = Vec::from_iter(of_kind.iter().map(ListEdit::Set));
    StoredList::read(&client, drop).await?.store(&client, &edits, drop).await?;
    let ledger = node.ledger();
    let (vkey, policy) = (directory.join("ledger.vkey"), directory.join("policy.txt"));
    for (path, text) in [
        (&vkey, ledger.verifier_keys.first().cloned().unwrap_or_default() + "\n"),
        (&policy, ledger.policy),
    ] {
        std::fs::write(path, text).map_err(|error| Failure::file("write", path, &error))?;
    }
    let search = format!(
        "prefix={}&filter={FIELD}%3D{USER}&time={TIME_FIELD}&from=2026-03-01&until=2026-04-01",
        STREAM.replace('/', "%2F")
    );
    Ok(Started {
        console: format!("{server}/ui/#/search?{search}"),
        server,
        vkey,
        policy,
        prefix: STREAM,
        field: FIELD,
        value: USER,
        events,
    })
}

fn welcome(started: &Started) -> String {
    let Started { console, server, policy, events, .. } = started;
    format!(
        "A temporary ledger runs, with {} invented audit events in the stream {STREAM}, and three more logs of other shapes under audit/.

What did {USER} do in March? Open the console:
  {console}

Or ask in another terminal. A query needs no index:
  export SCRIBE_SERVER={server}
  scribe query audit/ --who {USER} --from 2026-03-09 --until 2026-03-11
  scribe describe audit/
  scribe query {STREAM} --limit 3
  scribe query {STREAM} 'responseStatus.code>=400' --count-by {FIELD}
  scribe query {STREAM} '-sourceIPs:192.0.2.*' --time {TIME_FIELD} --column {FIELD} --column verb --column objectRef.resource

On 15 March, {USER} opened a role session under another name. The query follows it:
  scribe query {CLOUD_STREAM} --who {USER} --from 2026-03-15 --until 2026-03-16

That session stopped the logging. The coverage of March shows the silent week:
  scribe query audit/ --described --from 2026-03-01 --until 2026-04-01 --limit 0 --out coverage.evidence

Then hand an auditor all that {USER} did in March, in all four logs, as a signed file:
  scribe query audit/ --who {USER} --from 2026-03-01 --until 2026-04-01 --out march.evidence

The auditor verifies it, offline:
  scribe verify march.evidence --policy {policy} --csv march.csv

Ctrl-C stops the ledger and removes it.",
        grouped(*events),
        policy = shell_word(policy.display())
    )
}
