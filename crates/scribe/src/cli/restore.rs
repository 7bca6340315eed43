//! `scribe restore`: makes a ledger again from its archive.

use std::path::{Path, PathBuf};

use scribe_client::wire::At;
use scribe_proof::SignedCheckpoint;
use scribe_proof::index::TreeSize;
use serde::Serialize;

use super::args::{DirectoryArgs, OutputArgs, parse_at};
use super::common::erasure::later;
use super::common::files::read_checkpoint;
use super::common::serving::archive::{open_existing, warn_if_moved};
use super::common::serving::node::{node_options, start_failure};
use super::logging::start_logging;
use super::output::{Failure, Output, ProgressUnit, long_progress, say, shell_word, show_time};
use super::settings::Config;
use crate::node::options::NodeOptions;
use crate::node::repair::{TrustError, Trusted, trust_checkpoint};
use crate::node::restore::known::{
    CheckGap, CheckpointHolder, KnownCheckpoint, KnownCheckpoints, Shortfall,
};
use crate::node::restore::{Carried, LATER_FILE, RestoreError, Restored, Until, restore};
use crate::store::lock::DirLock;
use crate::world::blocking;
use crate::world::disk::real::RealDisk;

/// Rebuild a ledger from its archive after all disks are lost
///
/// Restores into an empty data directory, checking every byte, and creates a new standalone node that other nodes can
/// then join. To resume an interrupted restore, rerun the command. The archive is not modified.
///
/// With --at, the command also reads the rest of the archive, and the node reapplies the erasures, holds and revocations
/// found there when it first starts. Until then, the directory may contain erased values, so do not copy it before that start.
///
/// Restore the key directory from a separate backup. The node signs nothing until you pass --trust-checkpoint with the
/// largest checkpoint that any client has, because that checkpoint may cover entries that were never archived. Without
/// this option, the command does not change the key directory.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: all three machines are gone; the keys were kept elsewhere
  $ scribe restore s3://my-bucket/ledger --data-dir ./scribe-data --key-dir ./scribe-keys \\
      --trust-checkpoint newest.txt
  $ scribe serve --archive s3://my-bucket/ledger

Example: a monthly restore drill, which does not affect the live ledger
  $ rm -rf /tmp/drill
  $ scribe restore s3://my-bucket/ledger --data-dir /tmp/drill/data --key-dir /tmp/drill/keys
  $ scribe repair --check --data-dir /tmp/drill/data")]
pub(crate) struct Arguments {
    /// The archive, such as s3://BUCKET/FOLDER
    url: String,
    #[command(flatten)]
    directory: DirectoryArgs,
    /// File with the keys of an encrypted archive [default: the `archive_key_file` setting]
    #[arg(long, value_name = "FILE")]
    archive_key_file: Option<PathBuf>,
    /// Restore only up to this tree size or time, such as 70000 or 2026-06-01T00:00:00Z. Further writes then form a divergent
    /// history, which requires new keys and a new archive. If you only need to read old data, use `scribe get --at`
    #[arg(long, value_name = "SIZE|TIME", value_parser = parse_at)]
    at: Option<At>,
    /// With --at, copy the sealed segments to this empty location, where the ledger continues under new keys. If
    /// archive_keep is set, the restore then does not need disk space for the entire log
    #[arg(long, value_name = "URL", requires = "at")]
    new_archive: Option<String>,
    /// File with the largest checkpoint that any client has. Use `archive` if no checkpoint is ahead of the archive, as
    /// is the case with the archive_first setting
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
    /// Whether the ledger had more entries: only new keys can sign then.
    needs_new_keys: bool,
    /// What the first start appends again.
    later_erasures: usize,
    later_holds: usize,
    later_revocations: usize,
    /// Later rules, ends, guards, permissions and requests that an operator must repeat.
    not_repeated: Vec<u64>,
    /// Entries whose value is gone without an erasure.
    lost: Vec<u64>,
    /// Later objects that could not be searched for erasures.
    unread_objects: Vec<String>,
    /// Bytes that the directory had from an earlier restore. The archive may have lost them since.
    not_read_bytes: u64,
}

impl From<RestoreError> for Failure {
    fn from(error: RestoreError) -> Self {
        match error {
            RestoreError::Fetch(error) => error.into(),
            RestoreError::Start(error) => start_failure(&error),
            RestoreError::Partly { error, size } => Failure::from(*error).hint(format!(
                "if no node has it, the first {size} entries are intact: rerun this command with --at {size}"
            )),
            RestoreError::NoArchive { .. } => Failure::user(error.to_string()).hint(
                "the URL is the node's setting `archive`, with its folder; in a bucket with versions, look for delete markers",
            ),
            RestoreError::NotEmpty { .. } | RestoreError::OtherRestore { .. } => Failure::user(error.to_string())
                .hint("a restore needs a new directory; specify one with --data-dir"),
        }
    }
}

/// Entries or objects that a warning names. The JSON output has all.
const NAMED_MAX: usize = 20;

const NEW_KEYS: &str = "clients may have checkpoints of entries that were not restored: the ledger can continue under new keys, which verifiers see as a different ledger unless you add --owner-key: scribe repair --new-keys, with an empty --key-dir";

fn warn_of_gap(gap: CheckGap) {
    match gap {
        CheckGap::DamagedCheckpoint => say(
            "warning: the archive's `checkpoint` is damaged: the entries are not compared with it",
        ),
        CheckGap::NoCheckpoint => say(
            "warning: no witness was asked, because the archive has no checkpoint: --trust-checkpoint FILE names one",
        ),
        CheckGap::CannotAsk { witness } => {
            say(format_args!("warning: {witness} cannot be asked for its checkpoint"))
        }
        CheckGap::NoAnswer { witness, error } => say(format_args!("warning: {witness}: {error}")),
    }
}

/// Reports that the ledger has signed more entries than the `size` that was restored.
fn report_shortfall(shortfall: Shortfall, size: TreeSize) -> Result<(), Failure> {
    let ahead = |known: KnownCheckpoint| {
        let holder = match known.holder {
            CheckpointHolder::Archive => "the archive's `checkpoint`".to_owned(),
            CheckpointHolder::Witness(name) => format!("the witness `{name}`"),
            CheckpointHolder::Operator => "the file of --trust-checkpoint".to_owned(),
        };
        format!("{holder} knows a checkpoint of {} entries, the archive held {size}", known.size)
    };
    match shortfall {
        Shortfall::ArchiveHasGrown(known) => say(format_args!(
            "{}; the archive has grown since, so the ledger is alive",
            ahead(known)
        )),
        Shortfall::Undecided(known) => say(format_args!(
            "warning: {}\nhint: if the ledger is running, its archive is only lagging. Otherwise those entries are \
             lost, and this copy can continue only under new keys",
            ahead(known)
        )),
        Shortfall::Lost(known) => {
            return Err(Failure::verification(format!("entries are lost: {}", ahead(known)))
                .hint("if the ledger runs, its archive is only lagging: rerun this command after archive_interval")
                .hint(NEW_KEYS));
        }
    }
    Ok(())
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
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let mut config = match &arguments.new_archive {
        Some(url) => arguments.directory.load_with_archive(url)?,
        None => arguments.directory.load()?,
    };
    config.archive_key_file = arguments.archive_key_file.clone().or(config.archive_key_file);
    start_logging(&config)?;
    let bucket = open_existing(&arguments.url, &config).await?;
    let (bucket, new_archive) = match &arguments.new_archive {
        // The keys may be only for the new archive.
        Some(url) => (bucket.as_found().await?, Some(open_existing(url, &config).await?)),
        None => (bucket, None),
    };
    if new_archive.as_ref().is_some_and(|new| new.url() == bucket.url()) {
        return Err(Failure::user("--new-archive is the archive that is restored")
            .hint("it names an empty place"));
    }
    let (options, until) = (node_options(&config)?, until(arguments.at.as_ref())?);
    let has_keys = config.expect_keys().is_ok();
    let trust = arguments.trust_checkpoint.as_deref();
    let note = trust.filter(|path| *path != Path::new("archive"));
    let note = note.map(read_checkpoint).transpose()?.map(|(_, text)| text);
    let signs = has_keys && trust.is_some();
    // Before the first change: the keys may be those of a node that runs.
    let key_lock = signs.then(|| DirLock::take(&RealDisk, &config.key_dir)).transpose()?;
    let given = note.as_deref().and_then(|note| SignedCheckpoint::parse(note).ok());
    let known =
        KnownCheckpoints::collect(&options, &bucket, given.as_ref(), has_keys, warn_of_gap).await?;
    let bar = long_progress(0, ProgressUnit::Bytes);
    let mut kept_bytes = None;
    let restored = restore(
        &options,
        &bucket,
        new_archive.as_ref(),
        until,
        known.largest_size(),
        |done, total| {
            kept_bytes.get_or_insert(done);
            bar.set_length(total);
            bar.set_position(done);
        },
    );
    let restored = restored.await;
    bar.finish_and_clear();
    let (restored, carried) = restored?;
    warn_of_losses(&carried);
    if crate::node::restore::listed::is_paused(&config.data_dir) {
        say(later::STOPPED_RULES);
    }
    later::warn_of_left(&carried.not_repeated);
    if carried.erasures > 0 {
        say(later::SENT_AGAIN);
    }
    if warn_if_moved(&bucket, restored.size).await? && signs && note.is_none() {
        return Err(Failure::user("an archive that has moved cannot say what the ledger signed last")
            .hint("restore from the new place, or give --trust-checkpoint the file of the last checkpoint"));
    }

    let needs_new_keys = known.needs_new_keys(&restored);
    if let Some(shortfall) = known.shortfall(&bucket, &restored, trust.is_some()).await? {
        report_shortfall(shortfall, restored.size)?;
    }
    drop(key_lock);
    if signs {
        allow_signing(options, note, given, restored.size).await?;
    }
    let next = next_step(&arguments, &config, &restored, needs_new_keys, has_keys);
    let not_read_bytes = kept_bytes.unwrap_or(0);
    let not_read = match not_read_bytes {
        0 => String::new(),
        bytes => format!(
            "\nthe first {bytes} bytes are from an earlier restore into this directory, and were not read again: a drill needs an empty one"
        ),
    };
    let text = format!("{}{not_read}\nnext: {next}", describe(&restored, &carried));
    let shown = Shown {
        origin: restored.origin,
        size: restored.size.get(),
        root_hash: restored.root.to_hex(),
        newest_ms: restored.newest_ms,
        node_id: restored.node_id,
        principals: restored.principals,
        signs,
        needs_new_keys,
        later_erasures: carried.erasures,
        later_holds: carried.holds,
        later_revocations: carried.revocations,
        not_repeated: carried.not_repeated.iter().map(|(index, _)| index.get()).collect(),
        lost: carried.lost.iter().map(|index| index.get()).collect(),
        unread_objects: carried.unread,
        not_read_bytes,
    };
    Output::new(arguments.output.output).print(text, &shown)
}

/// Lets the keys sign again. `note` is the text of the checkpoint `given`, or `None` if the operator trusts the archive.
async fn allow_signing(
    options: NodeOptions,
    note: Option<String>,
    given: Option<SignedCheckpoint>,
    restored: TreeSize,
) -> Result<(), Failure> {
    let trusts_archive = note.is_none();
    let trusted = blocking::run(move || {
        trust_checkpoint(&options, note.as_deref().map_or(Trusted::Data, Trusted::Note))
    });
    let trusted = trusted.await.map_err(Failure::unexpected)?;
    let outcome = trusted.map_err(|error| match error {
        TrustError::Refused(rule) => Failure::verification(rule).hint(NEW_KEYS),
        TrustError::Start(error) => start_failure(&error),
    })?;
    if trusts_archive {
        later::warn_of_missing(restored.get());
    }
    if let Some(size) = given.map(|given| given.checkpoint().size).filter(|size| *size < restored) {
        say(format_args!(
            "warning: your checkpoint ({size} entries) is older than the archive ({restored}), so it cannot show that the archive is complete\n\
             hint: before the first start, ask your clients and auditors for their newest checkpoint. If one has over {restored} entries, \
             or you cannot know, run `scribe repair --new-keys` with a new key directory: they would see the restored ledger as tampering"
        ));
    }
    // The first line is about the checkpoint. Others name files that were moved or are missing.
    outcome.summary.lines().skip(1).for_each(say);
    Ok(())
}

/// What the operator must do before the restored ledger can serve.
fn next_step(
    arguments: &Arguments,
    config: &Config,
    restored: &Restored,
    needs_new_keys: bool,
    has_keys: bool,
) -> String {
    let [data, keys] = [&config.data_dir, &config.key_dir].map(|path| shell_word(path.display()));
    let url = shell_word(arguments.new_archive.as_ref().unwrap_or(&arguments.url));
    let url = match &arguments.archive_key_file {
        Some(file) => format!("{url} --archive-key-file {}", shell_word(file.display())),
        None => url,
    };
    let other_archive = match arguments.new_archive {
        Some(_) => format!("--archive {url}"),
        None if restored.cut => "an empty archive".to_owned(),
        None => "an empty archive (or this one, if the original nodes never run again)".to_owned(),
    };
    let new_keys = format!("scribe repair --new-keys --data-dir {data} --key-dir NEW_DIRECTORY");
    let trust = format!(
        "scribe repair --trust-checkpoint FILE --data-dir {data} --key-dir {keys}, with the largest checkpoint that any \
         client has; it signs nothing before"
    );
    let without_owner = match (needs_new_keys, has_keys, arguments.trust_checkpoint.is_some()) {
        (true, ..) => format!(
            "{new_keys}, with a new name in the setting `origin`, then serve with those keys and {other_archive}: the ledger \
             had more entries, so this is a divergent history"
        ),
        (_, true, true) => {
            return format!("scribe serve --data-dir {data} --key-dir {keys} --archive {url}");
        }
        (_, true, false) => trust,
        (_, false, _) => format!(
            "put the backup of the ledger's keys into `{keys}`, then {trust}. If they are lost, the ledger continues under \
             new ones: {new_keys}"
        ),
    };
    format!(
        "{new_keys} --owner-key owner.key, which keeps the ledger's name and vkey. Without the owner key: {without_owner}"
    )
}

fn warn_of_losses(Carried { lost, unread, .. }: &Carried) {
    fn first(all: &[impl ToString]) -> String {
        let more = if all.len() > NAMED_MAX { ", …" } else { "" };
        all.iter().take(NAMED_MAX).map(ToString::to_string).collect::<Vec<_>>().join(", ") + more
    }
    if !lost.is_empty() {
        say(format_args!(
            "warning: {} values are gone, and no erasure in the archive covers them: entries {}. The first start records \
             them as lost",
            lost.len(),
            first(lost)
        ));
    }
    if !unread.is_empty() {
        say(format_args!(
            "warning: erasures in missing or damaged objects are not repeated: {}. If you have kept a list, run \
             `scribe repair --erasures FILE --below SIZE` before the first start",
            first(unread)
        ));
    }
}

fn describe(restored: &Restored, carried: &Carried) -> String {
    let newest = match restored.newest_ms {
        0 => "none".to_owned(),
        time => show_time(time),
    };
    let mut text = format!(
        "restored {} entries of {}, the newest written at {}\nroot hash {}\na restore creates a new node, and this one has the ID {}; \
         it runs alone unless you turn it into a cluster with `scribe cluster init`\nif your clients use a trust policy (--policy) that names no owner, regenerate \
         it with `scribe policy show`, so that it lists the new node",
        restored.size, restored.origin, newest, restored.root, restored.node_id
    );
    if carried.erasures + carried.holds > 0 {
        text += &format!(
            "\nthe archive has {} later erasures and {} later holds: the first start appends them again, from `{LATER_FILE}`",
            carried.erasures, carried.holds
        );
    }
    if carried.revocations > 0 {
        text += "\nthe archive has later revocations of access: the first start repeats them, but no later grants, so check \
                 `scribe access list`";
    }
    if !restored.principals.is_empty() {
        text += &format!(
            "\nthese principals have access: {}\n\
             if the archive may lack a recent revocation of a token, an identity or a permission, repeat it",
            restored.principals.join(", ")
        );
    }
    text
}
