//! `scribe archive`: how far the archive is, and whether it is good.

mod change;

use std::path::{Path, PathBuf};

use scribe_client::wire::ArchiveRecord;
use scribe_proof::Checkpoint;
use serde::Serialize;

use super::args::{ClientArgs, OutputArgs, SettingArgs};
use super::common::files::read_checkpoint;
use super::common::serving::archive::{open_existing, warn_if_moved};
use super::output::{Failure, Output, ProgressUnit, long_progress, say, shell_word, show_in};
use crate::archive::Bucket;
use crate::archive::ahead::ReadAhead;
use crate::archive::bucket::{CHECKPOINT, OWNER_NAME};
use crate::archive::check::{ErasedValues, check};
use crate::archive::fetch::{FetchError, Pieces};
use crate::archive::keyring::show_ids;
use crate::cli::settings::Config;
use crate::world::World;

/// Inspect, copy or encrypt the ledger's archive in an object store
///
/// If the `archive` setting is configured, a node also keeps its entire log in an object store. If all disks are lost,
/// `scribe restore` rebuilds the ledger from this archive.
#[derive(Debug, clap::Args)]
#[command(disable_help_subcommand = true)]
#[command(after_help = "Example: check whether all entries are archived
  $ scribe archive status")]
pub(crate) struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, clap::Subcommand)]
enum Verb {
    /// Show how many entries are archived; if archiving is blocked, show why and exit with code 3
    Status {
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Record the voting nodes' `archive` and `archive_first` settings in the ledger
    ///
    /// Afterwards, every member obeys `archive_first`, and a leader configured with a different archive steps down if a
    /// better voter is available. A new ledger records its archive automatically. Run this command once for an older
    /// ledger, and after setting `archive` to `none` or turning `archive_first` off on every node. It raises the format level to 3.
    #[command(after_help = "Example: run on any node, as the node's user
  $ scribe archive record")]
    Record {
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Check every byte of an archive, or test whether an empty store is suitable
    ///
    /// Compares the entries with the archive's own checkpoint, and exits with code 3 at the first missing or damaged
    /// object. No running node is required. The command also lists the keys needed to decrypt the archive, and any
    /// erased values that are still present (exit code 3 if the ledger has reported their erasure as complete). If the
    /// ledger contains erasures, the archive is read twice.
    ///
    /// It also exits with code 3 if `log/` in an unencrypted file:// archive has permissions for other users.
    #[command(after_help = "Example: test a new bucket before using it
  $ scribe archive check s3://my-bucket/ledger")]
    Check {
        /// The archive, such as s3://BUCKET/FOLDER [default: the `archive` setting]
        url: Option<String>,
        /// Also check that each log object is protected against deletion (S3 Object Lock), and show until when
        #[arg(long)]
        locks: bool,
        /// Also check that the archive holds all entries covered by this checkpoint, a file saved from `scribe checkpoint`
        #[arg(long, value_name = "FILE")]
        checkpoint: Option<PathBuf>,
        /// Exit with code 3 if the archive holds no entries; useful in a job that checks backups
        #[arg(long)]
        expect_entries: bool,
        #[command(flatten)]
        settings: Box<SettingArgs>,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Generate an encryption key for the archive
    ///
    /// Point the `archive_key_file` setting at the file. New objects are encrypted with its first key, and all of its
    /// keys are used for decryption. You cannot restore without this file, so back it up separately from the archive.
    #[command(after_help = "Example: a new ledger with an encrypted archive
  $ scribe archive keygen archive.keys
  $ scribe serve --archive s3://my-bucket/ledger --archive-key-file archive.keys

Example: rotate the key; then copy the file to every node and send each node SIGHUP
  $ scribe archive keygen --rotate archive.keys")]
    Keygen {
        /// The file to create, readable only by you
        file: PathBuf,
        /// Add the new key to an existing file, ahead of the older keys
        #[arg(long)]
        rotate: bool,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Copy an archive to an empty location, to move, compress, encrypt or re-key it
    ///
    /// Checks every byte, omits erased values, and reads back each new object. No running node is required, and no
    /// entry in FROM is changed. If `archive_key_file` is set, the copy is encrypted with the file's first key. If the
    /// command is interrupted or FROM has grown, rerun it to copy only what is missing.
    #[command(
        after_help = "Example: encrypt an archive, then configure the nodes with the new location and key
  $ scribe archive keygen archive.keys
  $ scribe archive copy s3://my-bucket/ledger s3://my-bucket/ledger-2 \\
      --archive-key-file archive.keys"
    )]
    Copy {
        /// The archive, such as s3://BUCKET/FOLDER
        from: String,
        /// The new location
        to: String,
        /// Do not encrypt the copy: use `archive_key_file` only to read FROM
        #[arg(long)]
        plain: bool,
        /// Mark FROM as moved to TO, so that its read replicas, which would miss later erasures, stop reporting ready.
        /// Use this option for the final copy, once no node writes to FROM any more
        #[arg(long = "move")]
        moves: bool,
        #[command(flatten)]
        settings: Box<SettingArgs>,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Apply the ledger's erasures to its archive, if nodes may not overwrite objects
    ///
    /// Requires credentials that can overwrite objects, but no running node. Like the leader, it removes only values covered
    /// by erase entries in the archive; `scribe archive check` lists them. The leader then reports the erasures as complete.
    #[command(
        after_help = "Example: after `scribe erase`, with the credentials of an administrator
  $ scribe archive erase s3://my-bucket/ledger"
    )]
    Erase {
        /// The archive, such as s3://BUCKET/FOLDER [default: the `archive` setting]
        url: Option<String>,
        #[command(flatten)]
        settings: Box<SettingArgs>,
        #[command(flatten)]
        output: OutputArgs,
    },
}

/// What a check demands, beyond good bytes.
struct Demands {
    locks: bool,
    entries: bool,
    /// Each with its name.
    checkpoints: Vec<(String, Checkpoint)>,
}

#[derive(Default, Serialize)]
struct Checked {
    url: String,
    origin: Option<String>,
    size: u64,
    root_hash: Option<String>,
    bytes: u64,
    locked_until: Option<String>,
    key_ids: Vec<String>,
    /// Values that erasures cover: those that are gone, those that are still there, and the first of these.
    erased: u64,
    not_erased_yet: u64,
    not_erased_entries: Vec<u64>,
    /// Always false: a bucket may keep erased values in old versions of its objects.
    old_versions_checked: bool,
    /// Always false: only `scribe audit` reads them.
    tiles_checked: bool,
}

fn named_checkpoint(path: &Path) -> Result<(String, Checkpoint), Failure> {
    Ok((path.display().to_string(), read_checkpoint(path)?.0.checkpoint().clone()))
}

/// # Errors
/// The archive does not go on or is damaged (exit 3); the store or the node does not answer.
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    match arguments.verb {
        Verb::Status { client } => status(&client).await,
        Verb::Record { client } => {
            let recorded = client.connect()?.record_archive().await?;
            let text =
                describe(&recorded).unwrap_or_else(|| "the ledger has no archive".to_owned());
            client.output().print(text, &recorded)
        }
        Verb::Check { url, locks, checkpoint, expect_entries, settings, output } => {
            let config = settings.load()?;
            let url = named(url, &config)?;
            let checkpoints = checkpoint.as_deref().map(named_checkpoint).transpose()?;
            let entries = expect_entries || checkpoints.is_some();
            let demands =
                Demands { locks, entries, checkpoints: checkpoints.into_iter().collect() };
            let bucket = open_existing(&url, &config).await?;
            check_whole(&bucket, demands, Output::new(output.output)).await
        }
        Verb::Keygen { file, rotate, output } => {
            change::keygen(&file, rotate, Output::new(output.output))
        }
        Verb::Copy { from, to, plain, moves, settings, output } => {
            change::copy(
                [&from, &to],
                (plain, moves),
                &settings.load()?,
                Output::new(output.output),
            )
            .await
        }
        Verb::Erase { url, settings, output } => {
            let config = settings.load()?;
            let bucket = open_existing(&named(url, &config)?, &config).await?;
            change::erase(&bucket, Output::new(output.output)).await
        }
    }
}

fn named(url: Option<String>, config: &Config) -> Result<String, Failure> {
    url.or(config.archive.clone())
        .ok_or_else(|| Failure::user("no archive is named: neither URL nor the setting `archive`"))
}

/// The failure of a check. If a key is missing, it names all that the archive needs.
async fn failure(bucket: &Bucket, error: FetchError) -> Failure {
    let needed = match &error {
        FetchError::Bucket(error) if error.lacks_key() => {
            bucket.keys_needed().await.unwrap_or_default()
        }
        _ => Default::default(),
    };
    let hint =
        (!needed.is_empty()).then(|| format!("the archive needs these keys: {}", show_ids(needed)));
    Failure::from(error).maybe_hint(hint)
}

fn describe_erased(values: &ErasedValues) -> String {
    let mut text = String::new();
    if values.gone + values.left > 0 {
        text += &format!(
            "\n{} erased values are gone, {} are still there. Old versions of objects, which a bucket may keep, were not checked",
            values.gone, values.left
        );
    }
    for left in &values.named {
        text += &format!(
            "\n  entry {} in `{}`, erased by entry {}",
            left.index,
            left.piece.name(),
            left.erased_by
        );
    }
    if values.left > values.named.len() as u64 {
        text += "\n  …";
    }
    text
}

fn describe(recorded: &ArchiveRecord) -> Option<String> {
    let first = if recorded.first { ", and signs only what it holds" } else { "" };
    Some(format!("the ledger has recorded the archive {}{first}", recorded.url.as_ref()?))
}

async fn status(arguments: &ClientArgs) -> Result<(), Failure> {
    let state = arguments.connect()?.archive().await?;
    let mut text = format!("{}\nholds {} of {} entries", state.url, state.size, state.tree_size);
    if state.behind_ms > 0 {
        text += &format!("; the next ones wait since {} s", state.behind_ms / 1_000);
    }
    arguments.output().print(text, &state)?;
    // A node starts counting at 0. Only a leader that has listed the archive knows that 0 is its real size.
    if state.size == 0 && state.stored_bytes.is_none() {
        say(
            "note: this node does not know the archive's size yet, so it may hold more than 0 entries",
        );
    }
    if !arguments.output().is_json() {
        // Not on stdout: scripts read its last line.
        say(match state.stored_bytes.zip(state.plain_bytes) {
            Some((stored, plain)) => {
                format!("its log takes {stored} bytes in the store, for {plain} plain bytes")
            }
            None => "only the leader knows whether uploads fail, and the archive's bytes once it has listed them".to_owned(),
        });
        say(describe(&state.recorded).unwrap_or_else(|| {
            "the ledger has not recorded this archive: see `scribe archive record --help`"
                .to_owned()
        }));
    }
    match &state.problem {
        None => Ok(()),
        Some(problem) => Err(Failure::verification(format!("archiving is stalled: {problem}"))
            .hint(
                "the log of this node or of the leader says what to do; the ledger itself works",
            )),
    }
}

async fn check_whole(bucket: &Bucket, demands: Demands, output: Output) -> Result<(), Failure> {
    let url = bucket.url().to_owned();
    let empty = || {
        Failure::verification(format!("{url} holds no entries"))
            .hint("check the URL; in a bucket with versions, look for delete markers (docs/archive.md, Locks)")
    };
    let owner = match bucket.owner().await {
        Ok(owner) => owner,
        Err(error) => return Err(failure(bucket, error.into()).await),
    };
    let Some(owner) = owner else {
        if bucket.has(CHECKPOINT).await? || !bucket.pieces_from(0).await?.is_empty() {
            let (name, reason) = (OWNER_NAME.to_owned(), "is missing".to_owned());
            return Err(FetchError::Incomplete { name, reason }.into());
        }
        if demands.entries {
            return Err(empty());
        }
        bucket.probe().await?;
        let text = format!("{url} is empty, and can hold an archive");
        return output.print(text, &Checked { url, ..Checked::default() });
    };
    let bar = long_progress(0, ProgressUnit::Bytes);
    let checked = check(bucket, &owner, demands.checkpoints, show_in(&bar)).await;
    bar.finish_and_clear();
    let (checked, values) = match checked {
        Ok(checked) => checked,
        Err(error) => return Err(failure(bucket, error).await),
    };
    let keys =
        bucket.keys().map_or(String::new(), |_| format!("\n{}", change::describe_keys(bucket)));
    warn_if_moved(bucket, checked.size).await?;
    let erased = describe_erased(&values);
    if checked.size.get() == 0 && (demands.entries || demands.locks) {
        return Err(empty());
    }
    let locked_until = match demands.locks {
        true => Some(first_unlocked(bucket).await?),
        false => None,
    };
    let locked = locked_until
        .as_ref()
        .map_or(String::new(), |until| format!("\nits log cannot be deleted before {until}"));
    let tiles = match bucket.has(CHECKPOINT).await? {
        true => "\nits tiles for auditors were not read: `scribe audit` checks them",
        false => "",
    };
    let exposed = bucket.exposed_log().await?;
    let verdict = match (values.left_after_done, &exposed) {
        (0, None) => "is good",
        (0, Some(_)) => "is intact, but not private",
        _ => "has erased values",
    };
    output.print(
        format!(
            "{url} {verdict}: {} entries of {}, {} bytes; root hash {}{tiles}{keys}{locked}{erased}",
            checked.size, owner.origin, checked.bytes, checked.root
        ),
        &Checked {
            url: url.clone(),
            origin: Some(owner.origin),
            size: checked.size.get(),
            root_hash: Some(checked.root.to_hex()),
            bytes: checked.bytes,
            locked_until,
            key_ids: change::key_ids(bucket),
            erased: values.gone,
            not_erased_yet: values.left,
            not_erased_entries: values.named.iter().map(|left| left.index.get()).collect(),
            old_versions_checked: false,
            tiles_checked: false,
        },
    )?;
    match values.left_after_done {
        0 => exposed.map_or(Ok(()), |log| Err(exposed_failure(&log))),
        left => Err(Failure::verification(format!("{url} still has {left} values whose erasure the ledger has reported done"))
            .hint("objects were put back, or copied before the erasure: `scribe archive erase` removes the values")),
    }
}

fn exposed_failure(log: &Path) -> Failure {
    Failure::verification(format!("`{}` contains every value, and has permissions for other users", log.display()))
        .hint(format!("as its owner, run `chmod o= {}`", shell_word(log.display())))
        .hint("if the share ignores that, change its mount options or encrypt the archive (docs/archive.md)")
}

/// When the first object that a restore needs can be deleted. Fails if that is possible now.
async fn first_unlocked(bucket: &Bucket) -> Result<String, Failure> {
    let now_ms = i64::try_from(World::real().now_ms()).unwrap_or(i64::MAX);
    let pieces = Pieces::list(bucket).await?;
    let mut first = (i64::MAX, String::new());
    let places = pieces.object_places();
    let bar = long_progress(places.len() as u64 + 1, ProgressUnit::Objects);
    let names = places.into_iter().map(|place| place.name()).chain([OWNER_NAME.to_owned()]);
    let bucket = bucket.clone();
    let requests = names.map(move |name| {
        let bucket = bucket.clone();
        (0, async move { (bucket.lock_of(&name).await, name) })
    });
    let mut locks = ReadAhead::new(0, requests);
    while let Some((lock, name)) = locks.next().await? {
        bar.inc(1);
        let lock = lock?;
        let until = lock.as_ref().and_then(|lock| lock.until.parse::<jiff::Timestamp>().ok());
        let Some((lock, until)) = lock.zip(until) else {
            return Err(Failure::verification(format!(
                "`{name}` is not locked, or the store does not tell"
            ))
            .hint("only S3 tells, to a user with the right s3:GetObjectRetention; give the bucket a default retention: docs/archive.md, Locks"));
        };
        if until.as_millisecond() <= now_ms {
            return Err(Failure::verification(format!(
                "the lock of `{name}` ended at {}",
                lock.until
            ))
            .hint("extend the retention of the old objects: docs/archive.md, Locks"));
        }
        first = first.min((until.as_millisecond(), format!("{} ({})", lock.until, lock.mode)));
    }
    Ok(first.1)
}
