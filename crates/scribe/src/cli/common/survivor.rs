//! Compares the log of a stopped member with its archive and its witnesses, which may know of entries that it lacks.

use std::sync::Arc;

use scribe_client::witness::{Witness, WitnessAddress};

use crate::cli::common::serving::archive::open_existing;
use crate::cli::output::{Failure, say};
use crate::cli::settings::Config;
use crate::node::survivor::SurvivorLog;
use crate::world::blocking;

/// Says how the log compares with the node's record of what was signed, and with each source in the settings.
///
/// # Errors
/// One of them knows entries that the log lacks (exit 3), or the archive cannot be read.
pub(crate) async fn compare_with_sources(
    config: &Config,
    log: &Arc<SurvivorLog>,
) -> Result<(), Failure> {
    // A restored log was made from the archive, and may end before it on purpose.
    let archive = if log.has_peers() || log.signed_size.is_some() {
        compare_with_archive(config, log).await
    } else {
        Ok(())
    };
    let mut losses = Vec::from_iter(
        log.signed_size
            .filter(|signed| *signed > log.size())
            .map(|signed| format!("the key directory has signed {signed}")),
    );
    for address in &config.witnesses {
        match compare_with_witness(address, log).await {
            Ok(line) => say(line),
            Err(loss) => losses.push(loss),
        }
    }
    if losses.is_empty() {
        return archive;
    }
    // Only the archive can supply the missing entries, so its advice comes first.
    let advice = archive.err().map_or_else(Vec::new, |it| [vec![it.message], it.hints].concat());
    let (own, losses) = (log.size(), losses.join(", and "));
    let lacks = format!("this log lacks acknowledged entries: it has {own}, but {losses}");
    Err(Failure { hints: advice, ..Failure::verification(lacks) }.hint(
        "the file has this node's whole log. Look for another node or a newer snapshot that has the rest. If the archive \
         lacks them too, they are lost: import this file, and have clients send those writes again",
    ))
}

/// Checks that a survivor has the archive's last frame, if its settings name an archive. A later term would not show that,
/// because older copies elect leaders, too.
async fn compare_with_archive(config: &Config, log: &Arc<SurvivorLog>) -> Result<(), Failure> {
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
    let own = Arc::clone(log);
    let has_last = move || last.map_or(Ok(true), |end| own.has_frame(end.last, end.chain));
    let has_last = blocking::run(has_last).await.map_err(Failure::caused(NOT_COMPARED))?;
    if !has_last.map_err(Failure::caused(NOT_COMPARED))? {
        return Err(Failure::verification("the archive has acknowledged entries that this log lacks")
            .hint("the file has this node's whole log. Unless another survivor's export exits with code 0, use `scribe restore` instead, even if that gives fewer entries"));
    }
    say("the log has all entries of the archive");
    Ok(())
}

/// Returns the line that reports the result.
///
/// # Errors
/// What the witness has cosigned, if the log lacks it.
async fn compare_with_witness(
    address: &WitnessAddress,
    log: &Arc<SurvivorLog>,
) -> Result<String, String> {
    let witness = format!("the witness `{}`", address.key.name());
    let not_compared = |why: &str| {
        Ok(format!("not compared with {witness}, which may know of later entries: {why}"))
    };
    let signed = match Witness::new(address.clone()) {
        Ok(client) => client.last_checkpoint(&log.origin).await,
        Err(error) => return not_compared(&error.to_string()),
    };
    let Some(signed) = signed else {
        return not_compared("it is not responding, or serves no checkpoint of this ledger");
    };
    let cosigned = signed.checkpoint().size;
    let own = Arc::clone(log);
    let compared = match blocking::run(move || own.has_entries_of(&signed)).await {
        Ok(compared) => compared,
        Err(error) => return not_compared(&error.to_string()),
    };
    match compared {
        Ok(Some(true)) => Ok(format!("the log has all entries that {witness} has cosigned")),
        Ok(Some(false)) if cosigned > log.size() => {
            Err(format!("{witness} has cosigned {cosigned}"))
        }
        Ok(Some(false)) => Err(format!("{witness} has cosigned {cosigned}, which end differently")),
        Ok(None) => not_compared("its checkpoint is not signed with the newest key in this log"),
        Err(error) => not_compared(&error.to_string()),
    }
}
