//! `scribe audit --evidence`: compares an evidence file with a plain scan of the ledger.

use std::fs::File;
use std::path::{Path, PathBuf};

use scribe_client::Client;
use scribe_proof::Policy;
use scribe_proof::evidence::Proved;
use tokio::runtime::Handle;

use crate::cli::common::searching::search::{as_of, counted, grouped};
use crate::cli::common::searching::summary::statement;
use crate::cli::common::verifying::evidence::read_evidence;
use crate::cli::output::Failure;
use crate::observers::audit::evidence::{Compared, Source, compare};
use crate::observers::audit::{AuditError, Progress};

/// What is audited.
pub(super) enum Audited {
    Live(Box<Client>),
    Directory(PathBuf),
    Tiles(PathBuf),
}

/// Verifies the file. Returns what it proves, and the leaf indexes of its results.
pub(super) fn read(path: &Path, policy: Option<&Policy>) -> Result<(Proved, Vec<u64>), Failure> {
    let policy = policy.ok_or_else(|| {
        Failure::user("--evidence verifies the file first, so it needs to know whom you trust")
            .hint("pass --policy FILE or --vkey VKEY")
    })?;
    let (file, mut results) =
        (File::open(path).map_err(|error| Failure::file("read", path, &error))?, Vec::new());
    let proved = read_evidence(path, file, policy, |hit, _| {
        results.push(hit.version.index.get());
        Ok(())
    })?;
    Ok((proved, results))
}

/// Waits for a disk or a node.
pub(super) fn scan(
    audited: &Audited,
    policy: Option<&Policy>,
    proved: &Proved,
    results: Vec<u64>,
    progress: Progress<'_>,
) -> Result<Compared, AuditError> {
    let runtime = Handle::current();
    let source = match audited {
        Audited::Live(client) => Source::Live(client, &runtime),
        Audited::Directory(path) => Source::Directory(path),
        Audited::Tiles(path) => Source::Tiles(path),
    };
    compare(source, policy, proved, results, progress)
}

pub(super) fn text(proved: &Proved, compared: &Compared) -> String {
    let (values, entries) = (counted(compared.values, "value"), grouped(compared.tree_size));
    let erased = match compared.erased {
        0 => String::new(),
        erased => format!("; {} could not be searched", counted(erased, "erased or lost value")),
    };
    format!(
        "the evidence holds {}: a scan of the ledger finds the same results\n{}\nread {entries} entries and searched {values}, without an index{erased}",
        as_of(proved),
        statement(proved)
    )
}
