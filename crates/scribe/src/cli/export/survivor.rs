//! Compares the log of a stopped member with its archive and its witnesses, which may know of entries that it lacks.

use scribe_client::witness::{Witness, WitnessAddress};

use super::super::output::{Failure, say};
use super::Arguments;
use crate::cli::common::serving::archive::open_existing;
use crate::cli::settings::Config;
use crate::node::survivor::SurvivorLog;

/// Says how the log compares with each source in the settings. Only the archive decides the exit code, because only it
/// can supply the missing entries: a log that lacks a witness's entries may still be the best that is left.
///
/// # Errors
/// The archive has entries that the log lacks (exit 3), or cannot be read.
pub(super) async fn compare_with_sources(
    arguments: &Arguments,
    log: &SurvivorLog,
) -> Result<(), Failure> {
    let config = arguments.directory.load()?;
    let compared = compare_with_archive(&config, log).await;
    for address in &config.witnesses {
        say(compare_with_witness(address, log).await);
    }
    compared
}

/// Checks that a survivor has the archive's last frame, if its settings name an archive. A later term would not show that,
/// because older copies elect leaders, too.
async fn compare_with_archive(config: &Config, log: &SurvivorLog) -> Result<(), Failure> {
    const NOT_COMPARED: &str =
        "not compared with an archive, which may have acknowledged writes that this log lacks";
    let Some(url) = config.archive.as_deref() else {
        say(format_args!("{NOT_COMPARED}: the setting `archive` is missing"));
        return Ok(());
    };
    let last = async {
        let bucket = open_existing(url, config).await?;
        let owner = bucket.owner().await?.filter(|owner| owner.cluster_id == log.cluster_id());
        let owner =
            owner.ok_or_else(|| Failure::user(format!("{url} is not this ledger's archive")))?;
        Ok::<_, Failure>(bucket.archive_end(&owner, 0).await?)
    };
    let last = last.await.map_err(|failure| {
        Failure::unexpected(format!("{NOT_COMPARED}: {}", failure.message))
            .hint("the file has this node's whole log. Repeat the export when the archive can be read, or without the setting `archive` if it is lost")
    })?;
    let has_last = last.map_or(Ok(true), |end| log.has_frame(end.last, end.chain));
    if !has_last.map_err(Failure::caused(NOT_COMPARED))? {
        return Err(Failure::verification("the archive has acknowledged entries that this log lacks")
            .hint("the file has this node's whole log. Unless another survivor's export exits with code 0, use `scribe restore` instead, even if that gives fewer entries"));
    }
    say("the log has all entries of the archive");
    Ok(())
}

/// Returns the line that reports the result.
async fn compare_with_witness(address: &WitnessAddress, log: &SurvivorLog) -> String {
    let witness = format!("the witness `{}`", address.key.name());
    let not_compared =
        |why: &str| format!("not compared with {witness}, which may know of later entries: {why}");
    let signed = match Witness::new(address.clone()) {
        Ok(client) => client.last_checkpoint(&log.origin).await,
        Err(error) => return not_compared(&error.to_string()),
    };
    let Some(signed) = signed else {
        return not_compared("it is not responding, or serves no checkpoint of this ledger");
    };
    let (cosigned, own) = (signed.checkpoint().size, log.size());
    match log.has_entries_of(&signed) {
        Ok(Some(true)) => format!("the log has all entries that {witness} has cosigned"),
        Ok(Some(false)) => format!(
            "warning: this log lacks acknowledged entries: it has {own}, but {witness} has cosigned {cosigned}{}\n\
             hint: look for another node or a newer snapshot that has them. If the archive lacks them too, they are lost, and \
             clients must send those writes again",
            if cosigned > own { "" } else { ", which end differently" }
        ),
        Ok(None) => not_compared("its checkpoint is not signed with the newest key in this log"),
        Err(error) => not_compared(&error.to_string()),
    }
}
