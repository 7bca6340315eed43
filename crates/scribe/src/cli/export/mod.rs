//! `scribe export`: writes the ledger as one file of lines, or as static files for a web server.

mod directory;
mod erased;
mod lines;
mod past_gaps;
mod source;
mod tiles;
mod writer;

use std::path::PathBuf;

use scribe_audit::export::missing::Lost;

use super::args::{ClientArgs, DirectoryArgs, expect_no_member};
use super::common::serving::node::{node_options, start_node};
use super::logging::start_logging;
use super::output::Failure;
use super::settings::Config;
use crate::node::Node;
use crate::node::options::NodeOptions;

/// Export the ledger: one file with every entry, or static files for a web server
///
/// With --out: one file with every entry the ledger has now, one JSON object per line, and the root hash at the end.
/// Each entry is checked before it is written, and the tree against the newest checkpoint. `scribe import --data-dir`
/// makes a ledger with the same root hash from the file.
///
/// With --tiles: a directory with the newest checkpoint, tree tiles and leaves, which any web server or bucket can
/// serve as a node does (c2sp.org/tlog-tiles). Each file is checked before it is written; the checkpoint is written
/// last. Run the command again to add new entries. A directory whose checkpoint the new one does not extend is
/// refused (exit 3). `scribe audit DIR` checks the directory.
///
/// An erased entry is exported without its value. Each run with --tiles also takes erased values out of the directory.
///
/// With --data-dir, the command reads the directory of a stopped node instead of --server, and signs the checkpoint
/// with the keys in --key-dir. With --stale as well, it saves the whole log of a stopped member whose cluster has lost
/// its majority for good. Formats: docs/format-export.md
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: a copy of the ledger, compressed
  $ scribe export --out - | zstd > ledger.ndjson.zst

Example: a mirror that a cron job updates
  $ scribe export --tiles /srv/www/ledger --vkey \"$VKEY\"")]
#[command(group(clap::ArgGroup::new("what").required(true).args(["out", "tiles"])))]
pub struct Arguments {
    /// File to write; `-` is stdout
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Directory for checkpoint, tiles and leaves; updates an older export
    #[arg(long, value_name = "DIR")]
    tiles: Option<PathBuf>,
    /// With --tiles: export salts, metadata and values, too
    #[arg(long, requires = "tiles")]
    values: bool,
    /// With --tiles: public key of the ledger, or a file that holds it: verify the checkpoint's signature
    #[arg(long, value_name = "VKEY", requires = "tiles", conflicts_with = "policy")]
    vkey: Option<String>,
    /// With --tiles: policy file that says whose signatures the checkpoint needs
    #[arg(long, value_name = "FILE", requires = "tiles")]
    policy: Option<PathBuf>,
    /// With --out: export what one node has, even if a majority of its cluster is away
    #[arg(long, conflicts_with = "tiles")]
    stale: bool,
    /// With --out: leave out the entries that the archive has lost, and name them. Only a new ledger can import this file
    #[arg(long, conflicts_with_all = ["tiles", "data_dir"])]
    past_gaps: bool,
    /// With --past-gaps: read this archive instead of a node
    #[arg(long, value_name = "URL", requires = "past_gaps", conflicts_with = "stale")]
    archive: Option<String>,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    directory: DirectoryArgs,
}

/// # Errors
/// A node that cannot be reached, a file that cannot be written, or entries that do not hold (exit 3).
pub async fn run(arguments: Arguments) -> Result<(), Failure> {
    match (&arguments.tiles, &arguments.out) {
        (Some(directory), _) => tiles::run(&arguments, directory).await,
        (None, Some(file)) => lines::run(&arguments, file).await,
        // clap requires one of them.
        (None, None) => Err(Failure::user("--out or --tiles is needed")),
    }
}

/// Ends an export with exit 3 if a value is missing, and not erased.
fn expect_values(missing: Lost) -> Result<(), Failure> {
    let hint = "the export has all other entries; the ledger was imported from a file that lacked these values";
    missing.expect_none().map_err(|rule| Failure::verification(rule).hint(hint))
}

fn temporary_failed(error: std::io::Error) -> Failure {
    Failure::unexpected(format!("cannot use a temporary file: {error}"))
        .hint("TMPDIR names a directory with room for the keys of all erased values")
}

/// The settings of a stopped node whose directories exist.
fn stopped_node(directory: &DirectoryArgs) -> Result<Config, Failure> {
    let config = directory.load()?;
    start_logging(&config)?;
    // A missing directory would become a new ledger.
    if !config.data_dir.is_dir() {
        return Err(Failure::user(format!("no data directory `{}`", config.data_dir.display())));
    }
    config.expect_keys()?;
    Ok(config)
}

/// Starts the stopped node of these directories, to read from it.
async fn offline(directory: &DirectoryArgs) -> Result<Node, Failure> {
    let config = stopped_node(directory)?;
    // A member needs the others to learn which entries are committed.
    expect_no_member(
        &config,
        "start it and export with --server; if a majority of the cluster is lost, add --stale",
    )?;
    // While `importing`, a node appends nothing by itself, not even the announcement of its key.
    let options = NodeOptions { importing: true, ..node_options(&config)? };
    start_node(options).await
}
