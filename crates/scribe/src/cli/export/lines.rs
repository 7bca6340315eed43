//! `scribe export --out`: the whole ledger as one file with its root hash.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use scribe_audit::export::checked::Checked;
use scribe_audit::export::lines::{End, Header, Line};
use scribe_audit::export::missing::Lost;
use scribe_client::wire::{HexHash, WithFormat};
use scribe_node::internal::SurvivorLog;
use scribe_proof::{Checkpoint, LeafIndex, SignedCheckpoint, TreeSize};
use serde::Serialize;

use super::super::common::searching::summary::say_gone;
use super::super::output::{Failure, ProgressUnit, progress, say};
use super::source::{
    Read, entries_on_disk, known_level, later_erasures, or_newer, served_entries, served_level,
    stored_entries,
};
use super::{Arguments, expect_values, offline, stopped_node, temporary_failed};
use crate::cli::common::serving::node::{node_options, start_failure};
use crate::ledger::level::{Feature, FormatLevel};
use crate::world::blocking;

#[derive(Serialize)]
struct Exported {
    origin: String,
    tree_size: u64,
    root_hash: String,
    checkpoint_size: Option<u64>,
    /// Entries without a value that an erasure covers.
    #[serde(skip_serializing_if = "Option::is_none")]
    erased: Option<u64>,
    /// Those of them that the ledger records as lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    lost: Option<u64>,
    /// Of a stopped member: the entries that it knew to be committed, and the end of its log.
    #[serde(skip_serializing_if = "Option::is_none")]
    committed_size: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_term: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_log_index: Option<u64>,
    #[serde(skip)]
    missing: Lost,
}

/// # Errors
/// A node that cannot be reached, a file that cannot be written, or entries that do not hold (exit 3).
pub(super) async fn run(arguments: &Arguments, path: &Path) -> Result<(), Failure> {
    // Renamed at the end: a file without `.partial` is complete.
    let in_place = path.as_os_str() == "-" || crate::world::files::is_stream(path);
    let partial = if in_place { path.to_owned() } else { partial_name(path) };
    let file: Box<dyn Write + Send> = match path.as_os_str() == "-" {
        true => crate::cli::terminal::json_lines(),
        false => Box::new(
            File::create(&partial).map_err(|error| Failure::file("create", &partial, &error))?,
        ),
    };
    let mut writer = Writer::new(BufWriter::with_capacity(1 << 20, file), path);
    let exported = match arguments.directory.data_dir.is_some() {
        true if arguments.stale => from_survivor(arguments, &mut writer).await,
        true => from_directory(arguments, &mut writer).await,
        false => from_server(arguments, &mut writer).await,
    };
    let finished = match exported {
        Ok(exported) => writer.finish().map(|()| exported),
        Err(failure) => Err(failure),
    };
    let exported = match (finished, in_place) {
        (Ok(exported), true) => exported,
        (Ok(exported), false) => {
            // Crash here: a file named `.partial`. Without the sync, a power cut could leave a cut file under `path`.
            File::open(&partial)
                .and_then(|file| file.sync_all())
                .and_then(|()| std::fs::rename(&partial, path))
                .map_err(|error| Failure::file("write", path, &error))?;
            exported
        }
        (Err(failure), _) => {
            if !in_place {
                // A leftover does no harm: its name ends in `.partial`.
                let _ = std::fs::remove_file(&partial);
            }
            return Err(failure);
        }
    };
    let shown = match exported.checkpoint_size {
        Some(size) => format!("checked against the checkpoint of tree size {size}"),
        None if exported.committed_size.is_some() => "not checked against a checkpoint".to_owned(),
        None => "not checked against a checkpoint: there is none yet".to_owned(),
    };
    say(format_args!(
        "{} entries of {}\nroot hash {}\n{shown}",
        exported.tree_size, exported.origin, exported.root_hash
    ));
    if let (Some(committed), Some(term), Some(index)) =
        (exported.committed_size, exported.last_term, exported.last_log_index)
    {
        say(format_args!(
            "the last {} entries are not known to be committed; acknowledged writes may be among them\n\
             the log ends in term {term} at log index {index}: of several exports, import the one with the highest term, then the highest index",
            exported.tree_size - committed
        ));
    } else if arguments.stale {
        say(
            "log entries that the node has not applied are left out, and may be acknowledged writes\n\
             hint: to save them, stop the node, and run this command with --data-dir and --key-dir",
        );
    }
    say_gone(exported.erased.unwrap_or(0), exported.missing.recorded);
    if arguments.client.output().is_json() && path.as_os_str() != "-" {
        arguments.client.output().print("", &exported)?;
    }
    expect_values(exported.missing)
}

fn partial_name(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".partial");
    PathBuf::from(name)
}

async fn from_server(arguments: &Arguments, writer: &mut Writer) -> Result<Exported, Failure> {
    let client = arguments.client.connect()?;
    let (ledger, size, level) = if arguments.stale {
        let WithFormat { response, format, .. } = client.stale_ledger().await?;
        let size = response.tree_size;
        (response, size, known_level(FormatLevel::new(format.level))?)
    } else {
        let ledger = client.ledger().await?;
        // That size is what one node has applied. The size of a page comes from behind a read barrier.
        let size = client.entries(ledger.tree_size).limit(1).send().await?.tree_size;
        // After the size: the level must cover every entry below it.
        (ledger, size, served_level(&client).await?)
    };
    let size = TreeSize::new(size);
    writer.begin(&ledger.origin, size, level, ledger.checkpoint.as_deref())?;
    let page = |from| served_entries(&client, from, size.get(), arguments.stale);
    if let Err(failure) = writer.copy(size, page).await {
        return Err(match client.checkpoint().await {
            Ok(signed) => or_newer(&client, signed.checkpoint(), failure).await,
            Err(_) => failure,
        });
    }
    let may_have_later = match arguments.stale {
        // A node without a majority has nothing newer, and no receipts.
        true => {
            let now = client.stale_ledger().await?;
            now.response.tree_size > size.get() && has_erasures(FormatLevel::new(now.format.level))
        }
        false => has_erasures(served_level(&client).await?),
    };
    let later = if may_have_later { later_erasures(&client, size).await? } else { Vec::new() };
    writer.end(ledger.origin, later)
}

fn has_erasures(level: FormatLevel) -> bool {
    level >= Feature::ERASURE.level
}

async fn from_directory(arguments: &Arguments, writer: &mut Writer) -> Result<Exported, Failure> {
    let node = offline(&arguments.directory).await?;
    let exported = async {
        let size = node.applied_size();
        let origin = node.ledger().origin;
        let checkpoint = node.checkpoint();
        writer.begin(
            &origin,
            size,
            node.format_level(),
            checkpoint.as_ref().map(|published| published.note.as_str()),
        )?;
        writer.copy(size, |from| stored_entries(&node, from, size.get())).await?;
        writer.end(origin, Vec::new())
    }
    .await;
    node.shutdown().await;
    exported
}

async fn from_survivor(arguments: &Arguments, writer: &mut Writer) -> Result<Exported, Failure> {
    let options = node_options(&stopped_node(&arguments.directory)?)?;
    let opened = blocking::run(move || SurvivorLog::open(&options)).await;
    let opened =
        opened.map_err(|error| Failure::unexpected(format!("reading stopped: {error}")))?;
    let log = Arc::new(opened.map_err(|error| start_failure(&error))?);
    let size = log.size();
    writer.begin(&log.origin, size, log.level(), None)?;
    let page = |from| {
        let log = Arc::clone(&log);
        entries_on_disk(from, size.get(), move |from, limit, bytes| log.entries(from, limit, bytes))
    };
    writer.copy(size, page).await?;
    Ok(Exported {
        committed_size: Some(log.committed_size.get()),
        last_term: Some(log.last_log_id.0),
        last_log_index: Some(log.last_log_id.1),
        ..writer.end(log.origin.clone(), Vec::new())?
    })
}

/// Checks entries and writes them to the file.
struct Writer {
    out: BufWriter<Box<dyn Write + Send>>,
    path: PathBuf,
    checked: Checked,
    /// The newest checkpoint, until the tree reaches it.
    awaited: Option<Checkpoint>,
    reached: Option<TreeSize>,
    bar: indicatif::ProgressBar,
}

impl Writer {
    fn new(out: BufWriter<Box<dyn Write + Send>>, path: &Path) -> Writer {
        Writer {
            out,
            path: path.to_path_buf(),
            checked: Checked::default(),
            awaited: None,
            reached: None,
            bar: progress(Some(0), ProgressUnit::Entries),
        }
    }

    fn begin(
        &mut self,
        origin: &str,
        size: TreeSize,
        level: FormatLevel,
        note: Option<&str>,
    ) -> Result<(), Failure> {
        if let Some(note) = note {
            let signed = SignedCheckpoint::parse(note).map_err(|error| {
                Failure::verification(format!("the newest checkpoint does not hold: {error}"))
            })?;
            // A newer checkpoint cannot check these entries.
            self.awaited = Some(signed.checkpoint().clone()).filter(|awaited| awaited.size <= size);
        }
        self.bar.set_length(size.get());
        self.line(&Header {
            scribe_export: level.version(),
            origin: origin.to_owned(),
            tree_size: size.get(),
        })?;
        self.check_root()
    }

    /// Writes entries up to `size`. `page` reads those from an index on.
    async fn copy<F>(&mut self, size: TreeSize, page: impl Fn(u64) -> F) -> Result<(), Failure>
    where
        F: Future<Output = Result<Vec<Read>, Failure>>,
    {
        while self.checked.size() < size {
            page(self.checked.size().get())
                .await?
                .iter()
                .try_for_each(|entry| self.entry(entry))?;
        }
        Ok(())
    }

    fn entry(&mut self, (entry, erased_by): &Read) -> Result<(), Failure> {
        let index = self.checked.size().get();
        self.checked.add(index, entry).map_err(Failure::verification)?;
        let line = Line::of(LeafIndex::new(index), entry).map_err(Failure::verification)?;
        self.line(&Line { erased_by: *erased_by, ..line })?;
        if index % 256 == 255 {
            self.bar.set_position(index + 1);
        }
        self.check_root()
    }

    /// Compares the root hashes once the tree has the checkpoint's size.
    fn check_root(&mut self) -> Result<(), Failure> {
        let Some(awaited) = self.awaited.take_if(|awaited| awaited.size == self.checked.size())
        else {
            return Ok(());
        };
        let root = self.checked.root();
        if root != awaited.root {
            return Err(Failure::verification(format!(
                "the entries do not match the checkpoint of tree size {}: their root hash is {root}, the checkpoint has {}",
                awaited.size, awaited.root
            )));
        }
        self.reached = Some(awaited.size);
        Ok(())
    }

    fn end(&mut self, origin: String, later_erasures: Vec<String>) -> Result<Exported, Failure> {
        let (size, root) = (self.checked.size(), self.checked.root());
        self.checked.add_later(&later_erasures).map_err(|rule| {
            Failure::verification(rule)
                .hint("if the ledger key was replaced meanwhile, export again")
        })?;
        let lost = self.checked.lost(|_, _| ()).map_err(temporary_failed)?;
        let root_hash = HexHash(root.0);
        self.line(&End { end: true, tree_size: size.get(), root_hash, later_erasures })?;
        Ok(Exported {
            origin,
            tree_size: size.get(),
            root_hash: root.to_hex(),
            checkpoint_size: self.reached.map(TreeSize::get),
            erased: Some(self.checked.missing.count - lost.count).filter(|erased| *erased > 0),
            lost: Some(lost.recorded).filter(|lost| *lost > 0),
            committed_size: None,
            last_term: None,
            last_log_index: None,
            missing: lost,
        })
    }

    fn line(&mut self, line: &impl Serialize) -> Result<(), Failure> {
        serde_json::to_writer(&mut self.out, line)
            .map_err(std::io::Error::from)
            .and_then(|()| self.out.write_all(b"\n"))
            .map_err(|error| Failure::file("write", &self.path, &error))
    }

    fn finish(mut self) -> Result<(), Failure> {
        self.bar.finish_and_clear();
        self.out.flush().map_err(|error| Failure::file("write", &self.path, &error))
    }
}
