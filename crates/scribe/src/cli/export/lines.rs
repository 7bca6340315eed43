//! `scribe export --out`: the whole ledger as one file with its root hash.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::sync::Arc;

use scribe_client::Client;
use scribe_proof::TreeSize;
use scribe_store::ledger::level::{Feature, FormatLevel};

use super::super::common::searching::summary::say_gone;
use super::super::output::{Failure, say};
use super::source::{
    entries_on_disk, known_level, later_erasures, or_newer, served_entries, served_level,
    stored_entries,
};
use super::writer::{Exported, Writer};
use super::{Arguments, expect_values, offline, partial_name, past_gaps, stopped_node, survivor};
use crate::cli::common::gaps::PAST_GAPS_HINT;
use crate::cli::common::serving::node::{node_options, start_failure};
use crate::limits;
use crate::node::survivor::SurvivorLog;
use crate::world::blocking;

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
    let exported = match (&arguments.archive, &arguments.directory.data_dir) {
        (Some(url), _) => past_gaps::from_archive(arguments, url, &mut writer).await,
        (None, Some(_)) if arguments.stale => from_survivor(arguments, &mut writer).await,
        (None, Some(_)) => from_directory(arguments, &mut writer).await,
        (None, None) => from_server(arguments, &mut writer).await,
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
        None if exported.committed_size.is_some() || arguments.archive.is_some() => {
            "not checked against a checkpoint".to_owned()
        }
        None => "not checked against a checkpoint: there is none yet".to_owned(),
    };
    match &exported.root_hash {
        Some(root) => say(format_args!(
            "{} entries of {}\nroot hash {root}\n{shown}",
            exported.tree_size, exported.origin
        )),
        None => say_gaps(&exported, &shown, path),
    }
    if arguments.archive.is_some() {
        say(
            "entries that came after the archive's last object are not in the file, and are not counted",
        );
    }
    let mut compared = Ok(());
    if let Some(log) = &exported.survivor {
        let committed = log.committed_size.get();
        let signed = match log.signed_size {
            Some(size) => format!("this node has signed {size} entries"),
            None => "this node has no readable record of what it has signed".to_owned(),
        };
        let (term, index) = log.last_log_id;
        if exported.tree_size > committed {
            say(format_args!(
                "the last {} entries are not known to be committed; acknowledged writes may be among them",
                exported.tree_size - committed
            ));
        }
        say(format_args!(
            "the log ends in term {term} at log index {index}, and {signed}\n\
             of several exports, set aside each that has fewer entries than any node has signed, because it may be from an older copy; of the rest, import the one with the highest term, then the highest index\n\
             before clients use the import, take all old nodes out of the load balancer and keep them from starting: if a majority of them returns, it acknowledges writes to the old ledger\n\
             this log may lack the last erasures and revocations: import it with --erasures, and revoke those tokens again\n\
             no erasure of the new ledger reaches this file, the old directories or the old archive: delete them in the end"
        ));
        compared = survivor::compare_with_sources(arguments, log).await;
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
    compared?;
    if let Some(count) = exported.without_value {
        return Err(Failure::verification(format!(
            "each entry needs its value, or an erasure that covers it; found {count} without either"
        ))
        .hint("the file has all other entries; the erasure of these values may be in a gap"));
    }
    expect_values(exported.missing)
}

fn say_gaps(exported: &Exported, checked: &str, path: &Path) {
    let Exported { tree_size, origin, gaps, .. } = exported;
    let missing: u64 = gaps.iter().map(|gap| gap.last - gap.first + 1).sum();
    let ranges = Vec::from_iter(gaps.iter().map(|gap| format!("{} to {}", gap.first, gap.last)));
    say(format_args!(
        "{} of the {tree_size} entries of {origin}; {missing} cannot be read, and are missing: {}\n{checked}\n\
         any key may have been changed, deleted or erased in them, and then shows its older value\n\
         hint: start a new ledger with a new archive, and run `scribe import {} --partial` there. Entries get new indexes \
         and times, so keep the file; principals, holds and rules are not imported",
        tree_size - missing,
        ranges.join(", "),
        path.display()
    ));
}

async fn from_server(arguments: &Arguments, writer: &mut Writer) -> Result<Exported, Failure> {
    let client = arguments.client.connect()?;
    let (ledger, size, level) = if arguments.stale {
        let ledger = client.stale_ledger().await?;
        let (size, level) = (ledger.tree_size, FormatLevel::new(ledger.format.level));
        (ledger, size, known_level(level)?)
    } else {
        let ledger = client.ledger().await?;
        // That size is what one node has applied. The size of a page comes from behind a read barrier.
        let size = client.entries(ledger.tree_size).limit(1).send().await?.tree_size;
        // After the size: the level must cover every entry below it.
        (ledger, size, served_level(&client).await?)
    };
    let size = TreeSize::new(size);
    writer.begin(&ledger.origin, size, level, ledger.checkpoint.as_deref())?;
    if let Err(failure) = copy_served(&client, size, arguments, writer).await {
        return Err(match client.checkpoint().await {
            Ok(signed) => or_newer(&client, signed.checkpoint(), failure).await,
            Err(_) => failure,
        });
    }
    let may_have_later = match arguments.stale {
        // A node without a majority has nothing newer, and no receipts.
        true => {
            let now = client.stale_ledger().await?;
            now.tree_size > size.get() && has_erasures(FormatLevel::new(now.format.level))
        }
        false => has_erasures(served_level(&client).await?),
    };
    let later = if may_have_later { later_erasures(&client, size).await? } else { Vec::new() };
    writer.end(ledger.origin, later)
}

async fn copy_served(
    client: &Client,
    size: TreeSize,
    arguments: &Arguments,
    writer: &mut Writer,
) -> Result<(), Failure> {
    while writer.next_index() < size.get() {
        let from = writer.next_index();
        match served_entries(client, from, size.get(), arguments.stale).await {
            Ok(page) => page.iter().try_for_each(|entry| writer.entry(entry))?,
            Err(failure)
                if !past_gaps::is_damaged(client, from, limits::PAGE_LIMIT_MAX as u64).await =>
            {
                return Err(failure);
            }
            Err(failure) if !arguments.past_gaps => return Err(failure.hint(PAST_GAPS_HINT)),
            Err(_) => past_gaps::copy_singly(client, size, arguments.stale, writer).await?,
        }
    }
    Ok(())
}

fn has_erasures(level: FormatLevel) -> bool {
    level >= Feature::ERASURE.level
}

async fn from_directory(arguments: &Arguments, writer: &mut Writer) -> Result<Exported, Failure> {
    let node = offline(&arguments.directory).await?;
    let exported = async {
        let size = node.base().applied_size();
        let origin = node.ledger().origin;
        let checkpoint = node.checkpoint();
        writer.begin(
            &origin,
            size,
            node.base().format_level(),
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
    let opened = opened.map_err(Failure::caused("reading stopped"))?;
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
        survivor: Some(Arc::clone(&log)),
        last_term: Some(log.last_log_id.0),
        last_log_index: Some(log.last_log_id.1),
        ..writer.end(log.origin.clone(), Vec::new())?
    })
}
