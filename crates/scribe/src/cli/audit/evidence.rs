//! `scribe audit --evidence`: compares an evidence file with a plain scan of the ledger.

use std::fs::File;
use std::path::{Path, PathBuf};

use scribe_client::Client;
use scribe_proof::Policy;
use scribe_proof::evidence::Proved;
use scribe_proof::evidence::signed::Statement;
use tokio::runtime::Handle;

use crate::cli::common::searching::search::{as_of, counted, grouped};
use crate::cli::common::searching::summary::statement;
use crate::cli::common::verifying::evidence::EvidenceFile;
use crate::cli::output::Failure;
use crate::observers::audit::evidence::{Compared, LedgerLocation, compare};
use crate::observers::audit::signed::{SignedFile, compare_signed};
use crate::observers::audit::{AuditError, Progress};

/// What is audited.
pub(super) enum Audited {
    Live(Box<Client>),
    Directory(PathBuf),
    Tiles(PathBuf),
}

/// What a valid file says.
pub(super) enum Claim {
    Signed(Box<SignedFile>),
    /// With the leaf indexes of its results.
    Indexed(Box<Proved>, Vec<u64>),
}

/// Verifies the file.
pub(super) fn read(path: &Path, policy: Option<&Policy>) -> Result<Claim, Failure> {
    let policy = policy.ok_or_else(|| {
        Failure::user("--evidence verifies the file first, so it needs to know whom you trust")
            .hint("pass --policy FILE or --vkey VKEY")
    })?;
    let (file, mut results) =
        (File::open(path).map_err(|error| Failure::file("read", path, &error))?, Vec::new());
    let file = EvidenceFile::open(path, file)?;
    if file.is_signed() {
        let mut notes = Vec::new();
        let statement = file.read_signed(policy.clone(), |row, verifier| {
            match row {
                Some(row) => results.push((row.entry.index().get(), row.value.is_some())),
                None => notes
                    .extend(verifier.note().filter(|note| notes.last() != Some(*note)).cloned()),
            }
            Ok(())
        })?;
        let Statement::Query(result) = statement else {
            return Err(Failure::user(
                "--evidence checks that a file leaves nothing out, found the file of one value",
            )
            .hint("`scribe verify` checks all that it says"));
        };
        return Ok(Claim::Signed(Box::new(SignedFile { result: *result, notes, rows: results })));
    }
    let mut results = Vec::new();
    let proved = file.read(policy, |hit, _| {
        results.push(hit.version.index.get());
        Ok(())
    })?;
    Ok(Claim::Indexed(Box::new(proved), results))
}

/// Waits for a disk or a node.
pub(super) fn scan(
    audited: &Audited,
    policy: Option<&Policy>,
    claim: Claim,
    progress: Progress<'_>,
) -> Result<Compared, AuditError> {
    let runtime = Handle::current();
    let source = match audited {
        Audited::Live(client) => LedgerLocation::Live(client, &runtime),
        Audited::Directory(path) => LedgerLocation::Directory(path),
        Audited::Tiles(path) => LedgerLocation::Tiles(path),
    };
    match claim {
        Claim::Signed(file) => compare_signed(source, policy, *file, progress),
        Claim::Indexed(proved, results) => compare(source, policy, &proved, results, progress),
    }
}

/// Puts the success of a scan into words.
pub(super) fn wording(claim: &Claim) -> Box<dyn FnOnce(&Compared) -> String + Send> {
    match claim {
        Claim::Signed(file) => {
            let verdict = file.result.sentences().join("\n");
            Box::new(move |compared| text_of_signed(&verdict, compared))
        }
        Claim::Indexed(proved, _) => {
            let proved = proved.clone();
            Box::new(move |compared| text(&proved, compared))
        }
    }
}

fn text_of_signed(verdict: &str, compared: &Compared) -> String {
    let found = match compared.erased {
        0 => "the same results and counts".to_owned(),
        erased => format!(
            "the same results among the values that are left. It cannot check the counts, or {} erased since",
            counted(erased, "value")
        ),
    };
    let (values, entries) = (counted(compared.values, "value"), grouped(compared.tree_size));
    format!(
        "a scan of the ledger finds {found}\n{verdict}\nread {entries} entries and searched {values}, without an index"
    )
}

fn text(proved: &Proved, compared: &Compared) -> String {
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
