//! `GET /v1/ledger`: origin, keys and newest checkpoint. `GET /v1/witnesses`: who cosigns it from outside. `GET
//! /v1/archive`: how far the archive is. For the checkpoint alone see [`super::tiles`].

use std::sync::atomic::Ordering::Relaxed;

use axum::extract::{Request, State};
use scribe_client::wire::{
    self, ArchiveState, Format, KeyAnnouncement, LedgerInfo, WitnessState, Witnesses,
};
use scribe_proof::index::TreeSize;
use scribe_proof::note::Note;

use crate::http::app::App;
use crate::http::reply::error::{ApiError, Reply, json_reply};
use crate::http::request::query::{Parameters, Query};
use crate::node::ArchiveRecord;

pub(crate) async fn ledger(State(app): State<App>, request: Request) -> Reply {
    let query = Query::with_consistency(request.uri().query(), Parameters::of(&request))?;
    // Not by default: clients ask a node without a majority for the ledger's name and keys.
    if query.text("consistency")? == Some("linearizable") {
        app.node.base().barrier().await?;
    }
    let ledger = app.node.ledger();
    if ledger.verifier_keys.is_empty() {
        return Err(ApiError::unavailable("this read replica has not read the ledger's key yet"));
    }
    let published = app.node.checkpoint();
    let info = LedgerInfo {
        origin: ledger.origin,
        verifier_keys: ledger.verifier_keys,
        owner_keys: ledger.owner_keys,
        signer_list: ledger.signer_list,
        policy: ledger.policy,
        tree_size: app.node.base().applied_size().get(),
        published_size: published.as_ref().map_or(0, |published| published.size.get()),
        published_ms: published.as_ref().and_then(|published| cosigned_ms(&published.note)),
        archived_size: app.node.components().archiving.archived_size().map(TreeSize::get),
        checkpoint: published.map(|published| published.note.clone()),
        rotations: ledger.rotations,
        announcements: ledger
            .announcements
            .into_iter()
            .map(|(verifier_key, index)| KeyAnnouncement { verifier_key, index: index.get() })
            .collect(),
        // Read after the tree size: the level must cover every entry below it.
        format: Format::new(app.node.base().format_level().get(), Vec::new()),
    };
    Ok(json_reply(&info))
}

/// The newest time that a cosignature names.
fn cosigned_ms(note: &str) -> Option<u64> {
    let note = Note::parse(note).ok()?;
    // Of the signatures, only cosignatures have 72 bytes: the time, then an Ed25519 signature.
    let cosignatures = note.signatures.iter().filter(|signature| signature.bytes.len() == 72);
    let times = cosignatures.filter_map(|signature| signature.bytes.first_chunk());
    times.map(|time_s| u64::from_be_bytes(*time_s).saturating_mul(1_000)).max()
}

pub(crate) async fn archive(State(app): State<App>) -> Reply {
    // A node that lags would say that the archive holds all entries.
    app.node.base().barrier().await?;
    let archiving = &app.node.components().archiving;
    let status = archiving.archive_status().ok_or_else(ApiError::no_archive)?;
    let (stored_bytes, plain_bytes) = archiving.archive_bytes().unzip();
    Ok(json_reply(&ArchiveState {
        url: status.url,
        size: status.size.get(),
        tree_size: app.node.base().applied_size().get(),
        behind_ms: status.behind_ms,
        problem: status.problem,
        taken: status.taken,
        recorded: record_of(archiving.archive_record().as_deref()),
        stored_bytes,
        plain_bytes,
        column_evicted_bytes: archiving.column_evicted_bytes(),
    }))
}

pub(super) fn record_of(record: Option<&ArchiveRecord>) -> wire::ArchiveRecord {
    record.map_or_else(wire::ArchiveRecord::default, |record| {
        wire::ArchiveRecord::new(&record.url, record.first)
    })
}

pub(crate) async fn witnesses(State(app): State<App>) -> Reply {
    let witnesses = app.node.external_witnesses().map(|(key, stats)| {
        let cosigned_at_s = stats.cosigned_at_s.load(Relaxed);
        WitnessState {
            name: key.name().to_owned(),
            key: key.to_text(),
            size: stats.cosigned_size.load(Relaxed),
            cosigned_ms: (cosigned_at_s > 0).then(|| cosigned_at_s.saturating_mul(1_000)),
            error: match (stats.forks.load(Relaxed), stats.failing.load(Relaxed)) {
                (0, false) => None,
                (0, true) => Some("the last attempt to get its cosignature failed".to_owned()),
                _ => Some("it has cosigned a divergent history of this ledger".to_owned()),
            },
        }
    });
    Ok(json_reply(&Witnesses { witnesses: witnesses.collect() }))
}
