//! `scribe archive keygen`, `copy` and `erase`.

use std::path::{Path, PathBuf};

use indicatif::ProgressBar;
use serde::Serialize;

use crate::archive::Bucket;
use crate::archive::bucket::Owner;
use crate::archive::copy::{self, CopyError, Stage};
use crate::archive::keyring::{KeyId, show_ids};
use crate::cli::common::serving::archive::open_existing;
use crate::cli::logging::start_logging;
use crate::cli::output::{Failure, Output, ProgressUnit, long_progress, say, shell_word};
use crate::cli::settings::Config;
use crate::keys;

#[derive(Serialize)]
struct MadeKey {
    key_id: String,
    file: PathBuf,
}

pub(super) fn keygen(file: &Path, rotate: bool, output: Output) -> Result<(), Failure> {
    let (key, word) = (keys::new_archive_key()?, shell_word(file.display()));
    let next = if rotate {
        let older = show_ids(keys::archive::put_first(file, &key)?.into_iter().skip(1));
        format!(
            "older objects still need {older}\nnext: back the file up, give it to each node, and send each SIGHUP"
        )
    } else if file.exists() {
        return Err(Failure::user(format!(
            "`{}` exists, and a key file is never overwritten",
            file.display()
        ))
        .hint("--rotate puts a new key before those that it has"));
    } else {
        keys::archive::create(file, &key)?;
        format!(
            "without this file there is no restore: back it up, apart from the archive\nnext: scribe serve --archive URL \
             --archive-key-file {word}"
        )
    };
    let made = MadeKey { key_id: key.id().to_string(), file: file.to_owned() };
    output.print(format!("key {} is in {word}\n{next}", key.id()), &made)
}

/// One bar for each stage.
#[derive(Default)]
struct Stages(Option<(Stage, ProgressBar)>);

impl Stages {
    fn show(&mut self, stage: Stage, done: u64, total: u64) {
        self.0.take_if(|(shown, _)| *shown != stage);
        let (_, bar) = self.0.get_or_insert_with(|| {
            say(match stage {
                Stage::Check => "checking the archive",
                Stage::Log => "copying the log",
                Stage::Tiles => "copying the tiles",
                _ => "erasing",
            });
            (stage, long_progress(total, ProgressUnit::Bytes))
        });
        bar.set_length(total);
        bar.set_position(done);
    }
}

async fn owner_of(bucket: &Bucket) -> Result<Owner, Failure> {
    bucket.owner().await?.ok_or_else(|| {
        Failure::user(format!("{} holds no archive", bucket.url()))
            .hint("the URL is the node's setting `archive`, with its folder")
    })
}

#[derive(Serialize)]
struct ShownCopy {
    url: String,
    size: u64,
    root_hash: String,
    bytes: u64,
    objects_written: u64,
    objects_kept: u64,
    objects_not_read: u64,
    key_ids: Vec<String>,
}

pub(super) async fn copy(
    [from, to]: [&str; 2],
    (plain, moves): (bool, bool),
    config: &Config,
    output: Output,
) -> Result<(), Failure> {
    // So a copy can go between a directory and such a store.
    let open = async |url: &str| {
        let archive_endpoint = config.archive_endpoint.clone().filter(|_| url.starts_with("s3://"));
        open_existing(url, &Config { archive_endpoint, ..config.clone() }).await
    };
    let (from, to) = (open(from).await?, open(to).await?);
    let to = if plain { to.with_keys(None) } else { to };
    if from.url() == to.url() {
        return Err(
            Failure::user("FROM and TO are the same place").hint("TO names an empty folder")
        );
    }
    if from.is_bucket_ignored(&to) {
        return Err(Failure::user(
            "cannot copy to another bucket: with AWS_VIRTUAL_HOSTED_STYLE_REQUEST, the endpoint selects the bucket for both URLs",
        )
        .hint("unset that variable and use an endpoint without a bucket name, or copy through a file:// directory"));
    }
    start_logging(config)?;
    let from = from.as_found().await?;
    let (owner, mut stages) = (owner_of(&from).await?, Stages::default());
    let show = |stage, done, total| stages.show(stage, done, total);
    let copied = copy::copy(&from, &owner, &to, config.archive_tiles, show).await;
    drop(stages);
    let copied = copied.map_err(|error| match error {
        CopyError::Fetch(error) => error.into(),
        error => Failure::user(error.to_string())
            .hint("TO names an empty place; once nodes write there, `scribe archive erase` brings its erasures up to date"),
    })?;
    let (url, archive) = (to.url().to_owned(), copied.archive);
    if moves {
        let marked = from.mark_moved(archive.size, &url).await;
        let done = format!("{url} holds the copy, but {} has no note of the move", from.url());
        marked.map_err(|error| Failure::from(error).after(done))?;
    }
    say(format_args!(
        "note: once the nodes write to {url}, later erasures reach neither {} nor its read replicas. Start each replica \
         with `--follow {url}`{}",
        from.url(),
        if moves { "" } else { "; --move makes them report the move" }
    ));
    let unread = match copied.unread {
        0 => String::new(),
        count => format!(
            " ({count} of them were not read again: both stores list them as an earlier copy checked them)"
        ),
    };
    let text = format!(
        "{url} holds {} entries of {}, {} bytes; root hash {}\n{} objects written, {} were there{unread}; {}\nnext: set `archive` \
         to it on each node and restart them, then check it (docs/archive.md, Copy an archive)",
        archive.size,
        owner.origin,
        archive.bytes,
        archive.root,
        copied.written,
        copied.kept,
        describe_keys(&to)
    );
    let shown = ShownCopy {
        url,
        size: archive.size.get(),
        root_hash: archive.root.to_hex(),
        bytes: archive.bytes,
        objects_written: copied.written,
        objects_kept: copied.kept,
        objects_not_read: copied.unread,
        key_ids: key_ids(&to),
    };
    output.print(text, &shown)
}

/// The keys of the objects that were read.
pub(super) fn key_ids(bucket: &Bucket) -> Vec<String> {
    bucket.keys_used().iter().map(KeyId::to_string).collect()
}

pub(super) fn describe_keys(bucket: &Bucket) -> String {
    match (bucket.keys(), &key_ids(bucket)[..]) {
        (None, _) => "it is not encrypted".to_owned(),
        (_, []) => "it is encrypted".to_owned(),
        (_, [id]) => format!("it is encrypted, and needs the key {id}"),
        (_, ids) => format!("it is encrypted, and needs the keys {}", ids.join(", ")),
    }
}

#[derive(Serialize)]
struct ShownErasure {
    url: String,
    erasures: usize,
    waiting: usize,
    objects_replaced: u64,
    may_keep_versions: bool,
}

pub(super) async fn erase(bucket: &Bucket, output: Output) -> Result<(), Failure> {
    let (owner, mut stages) = (owner_of(bucket).await?, Stages::default());
    let erased =
        copy::erase(bucket, &owner, |stage, done, total| stages.show(stage, done, total)).await;
    drop(stages);
    let copy::Erased { erasures, waiting, replaced, may_keep_versions, .. } = erased?;
    let url = bucket.url().to_owned();
    let mut text =
        format!("{erasures} erasures are carried out in {url}; {replaced} objects replaced");
    if may_keep_versions {
        text += "\nthe store may keep older versions of the objects: docs/archive.md, Erasure";
    }
    output.print(
        text,
        &ShownErasure { url, erasures, waiting, objects_replaced: replaced, may_keep_versions },
    )?;
    match waiting {
        0 => Ok(()),
        _ => Err(Failure::unexpected(format!(
            "{waiting} erasures wait: the archive does not hold their whole segment yet"
        ))
        .hint("repeat this command when the leader has sealed and uploaded it")),
    }
}
