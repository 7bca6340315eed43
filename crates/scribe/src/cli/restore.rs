//! `scribe restore`: makes a ledger again from its archive.

use std::path::{Path, PathBuf};

use scribe_client::wire::At;
use scribe_client::witness::{NoCosignature, Witness, for_witnesses};
use scribe_proof::SignedCheckpoint;
use scribe_proof::index::TreeSize;
use scribe_proof::witness::AddCheckpoint;
use serde::Serialize;

use super::archive::open;
use super::args::{DirectoryArgs, OutputArgs, parse_at};
use super::logging::start_logging;
use super::output::{Failure, Output, ProgressUnit, progress, say, show_time};
use super::serve::{node_options, start_failure};
use super::settings::Config;
use super::verify::{SMALL_FILE_LENGTH_MAX, read_text};
use crate::archive::Bucket;
use crate::archive::bucket::CHECKPOINT;
use crate::cluster::files::set_member_files_aside;
use crate::node::repair::{TrustError, Trusted, trust_checkpoint};
use crate::node::restore::{RestoreError, Until, restore};
use crate::world::World;

/// Make a ledger again from its archive, when all its disks are lost
///
/// The command fills an empty data directory, checks every byte on the way, and makes a new node that runs alone; other
/// nodes then join it. An interrupted restore goes on when the command is repeated. The archive is only read.
///
/// The key directory comes from its own backup. Its node signs nothing before --trust-checkpoint has named the largest
/// checkpoint that any client has: entries that are in no archive would contradict it.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: all three machines are gone; the keys were kept elsewhere
  $ scribe restore s3://my-bucket/ledger --data-dir ./scribe-data --key-dir ./scribe-keys \\
      --trust-checkpoint newest.txt
  $ scribe --archive s3://my-bucket/ledger

Example: practise it every month; the live ledger notices nothing
  $ scribe restore s3://my-bucket/ledger --data-dir /tmp/drill/data --key-dir /tmp/drill/keys
  $ scribe repair --check --data-dir /tmp/drill/data")]
pub struct Arguments {
    /// The archive, such as s3://BUCKET/FOLDER
    url: String,
    #[command(flatten)]
    directory: DirectoryArgs,
    /// Restore only up to this tree size or time, such as 70000 or 2026-06-01T00:00:00Z. What comes behind it is another
    /// history: the ledger needs new keys and another archive then. To only read the past, `scribe get --at` is enough
    #[arg(long, value_name = "SIZE|TIME", value_parser = parse_at)]
    at: Option<At>,
    /// The largest checkpoint that any client has, as a file; `archive` if none is larger than the archive, as with the
    /// setting archive_first
    #[arg(long, value_name = "FILE|archive")]
    trust_checkpoint: Option<PathBuf>,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Serialize)]
struct Shown {
    origin: String,
    size: u64,
    root_hash: String,
    newest_ms: u64,
    node_id: u64,
    principals: Vec<String>,
    signs: bool,
}

impl From<RestoreError> for Failure {
    fn from(error: RestoreError) -> Self {
        match error {
            RestoreError::Fetch(error) => error.into(),
            RestoreError::Start(error) => start_failure(&error),
            RestoreError::NoArchive { .. } => Failure::user(error.to_string())
                .hint("the URL is the node's setting `archive`, with its folder"),
            RestoreError::NotEmpty { .. } => Failure::user(error.to_string())
                .hint("a ledger is restored into a new directory: --data-dir names one"),
        }
    }
}

const NEW_KEYS: &str = "clients have checkpoints of entries that are lost: the ledger can go on under new keys, as another \
                        one for those who verify: scribe repair --new-keys, with an empty --key-dir";

/// The largest checkpoint that the archive itself or a configured witness knows. A client may have a larger one.
async fn known_outside(
    config: &Config,
    bucket: &Bucket,
) -> Result<Option<(TreeSize, String)>, RestoreError> {
    // A store that does not answer is not a store without a checkpoint.
    let Some(note) = bucket.read(CHECKPOINT).await? else { return Ok(None) };
    let Ok(signed) = SignedCheckpoint::parse(&String::from_utf8_lossy(&note)) else {
        say("warning: the archive's `checkpoint` is damaged: the entries are not compared with it");
        return Ok(None);
    };
    let mut largest = (signed.checkpoint().size, "the archive's `checkpoint`".to_owned());
    for address in &config.witnesses {
        let name = address.key.name().to_owned();
        let (Ok(checkpoint), Ok(witness)) = (for_witnesses(&signed), Witness::new(address.clone()))
        else {
            say(format_args!("warning: {name} cannot be asked for its checkpoint"));
            continue;
        };
        let request = AddCheckpoint { old: TreeSize::EMPTY, proof: Vec::new(), checkpoint };
        // A proof from size 0 is refused with the size that the witness has.
        match witness.add_checkpoint(&request, World::real().now_ms() / 1_000).await {
            Err(NoCosignature::Conflict { size }) if size > largest.0 => {
                largest = (size, format!("the witness `{name}`"));
            }
            Err(NoCosignature::Conflict { .. }) | Ok(_) => {}
            Err(error) => say(format_args!("warning: {name}: {error}")),
        }
    }
    Ok(Some(largest))
}

fn until(at: Option<&At>) -> Result<Until, Failure> {
    Ok(match at {
        None => Until::END,
        Some(At::Size(size)) => Until { size: TreeSize::new(*size), ..Until::END },
        Some(At::Time(time)) => {
            let time: jiff::Timestamp =
                time.parse().map_err(|error| Failure::user(format!("--at: {error}")))?;
            Until { time_ms: time.as_millisecond().max(0) as u64, ..Until::END }
        }
    })
}

/// # Errors
/// No archive, a damaged one (exit 3), a directory in use, or a store that does not answer.
pub async fn run(arguments: Arguments) -> Result<(), Failure> {
    let config = arguments.directory.load()?;
    start_logging(&config)?;
    let bucket = open(&arguments.url, &config)?;
    let options = node_options(&config);
    let bar = progress(Some(0), ProgressUnit::Bytes);
    let restored = restore(&options, &bucket, until(arguments.at.as_ref())?, |done, total| {
        bar.set_length(total);
        bar.set_position(done);
    });
    let restored = restored.await;
    bar.finish_and_clear();
    let restored = restored?;

    let keys = config.key_dir.display();
    let has_keys = config.expect_keys().is_ok();
    if has_keys && let Some(aside) = set_member_files_aside(&config.key_dir)? {
        say(format_args!(
            "the files of a cluster member were moved to `{}`: the new node runs alone",
            aside.display()
        ));
    }
    let outside = known_outside(&config, &bucket).await?;
    if let Some((size, by)) = outside.filter(|(size, _)| *size > restored.size)
        && arguments.at.is_none()
    {
        return Err(Failure::verification(format!(
            "entries are lost: {by} knows a checkpoint of {size} entries, the archive holds {}",
            restored.size
        ))
        .hint(NEW_KEYS));
    }
    let mut signs = false;
    if let (true, Some(path)) = (has_keys, &arguments.trust_checkpoint) {
        let note = match path == Path::new("archive") {
            true => None,
            false => Some(read_text(path, SMALL_FILE_LENGTH_MAX)?),
        };
        let trusted = tokio::task::spawn_blocking(move || {
            let trusted = note.as_deref().map_or(Trusted::Data, Trusted::Note);
            trust_checkpoint(&options, trusted)
        });
        let trusted = trusted.await.map_err(|error| Failure::unexpected(error.to_string()))?;
        trusted.map_err(|error| match error {
            TrustError::Refused(rule) => Failure::verification(rule).hint(NEW_KEYS),
            TrustError::Start(error) => start_failure(&error),
        })?;
        signs = true;
    }
    let newest = match restored.newest_ms {
        0 => "none".to_owned(),
        time => show_time(time),
    };
    let mut text = format!(
        "restored {} entries of {}, the newest of {}\nroot hash {}\nnode {}, which runs alone: `scribe cluster init` \
         lets others join it",
        restored.size, restored.origin, newest, restored.root, restored.node_id
    );
    if !restored.principals.is_empty() {
        text += &format!(
            "\naccess rules are those of the last entry: revoke again what was revoked since: {}",
            restored.principals.join(", ")
        );
    }
    let url = &arguments.url;
    let data = config.data_dir.display();
    text += &match (has_keys, signs) {
        (true, true) => {
            format!("\nnext: scribe serve --data-dir {data} --key-dir {keys} --archive {url}")
        }
        (true, false) => format!(
            "\nnext: scribe repair --trust-checkpoint FILE --data-dir {data} --key-dir {keys}, with the largest checkpoint \
             that any client has; it signs nothing before"
        ),
        (false, _) => format!(
            "\nnext: put the backup of the ledger's keys into `{keys}`; if they are lost, the ledger goes on under new \
             ones: scribe repair --new-keys --data-dir {data} --key-dir {keys}"
        ),
    };
    let shown = Shown {
        origin: restored.origin,
        size: restored.size.get(),
        root_hash: restored.root.to_hex(),
        newest_ms: restored.newest_ms,
        node_id: restored.node_id,
        principals: restored.principals,
        signs,
    };
    Output::new(arguments.output.output).print(text, &shown)
}
