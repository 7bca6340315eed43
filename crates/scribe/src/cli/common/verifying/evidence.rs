//! Verifies an evidence file as a stream, and names the metadata in a proof.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Read};
use std::path::Path;

use scribe_convert::input::Text;
use scribe_proof::evidence::{
    EvidenceError, Hit, LINE_LENGTH_MAX, Proved, Reason, Verifier, signed,
};
use scribe_proof::policy::Trust;
use scribe_proof::{AnswerError, Metadata, Policy, Receipt, ReceiptError};

use crate::cli::output::{Failure, ProgressUnit, progress, say};

pub(crate) const NAMES_SHOWN_MAX: usize = 16;

/// An evidence file of any kind, with its first line read.
pub(crate) struct EvidenceFile<'a> {
    pub(crate) path: &'a Path,
    text: Box<dyn BufRead + 'a>,
    /// Empty at the end.
    line: Vec<u8>,
}

impl<'a> EvidenceFile<'a> {
    pub(crate) fn open(path: &'a Path, input: impl Read + 'a) -> Result<Self, Failure> {
        let length = path.metadata().ok().map(|file| file.len()).filter(|length| *length > 0);
        let bar = progress(length, ProgressUnit::Bytes);
        let text = Text::open(BufReader::new(bar.wrap_read(input)), None)
            .map_err(|error| unread(path, &error))?;
        let mut file =
            EvidenceFile { path, text: Box::new(BufReader::new(text)), line: Vec::new() };
        file.read_line()?;
        if file.line.trim_ascii() == b"{" {
            return Err(Failure::user(format!(
                "an evidence file has one JSON object in each line, found that `{}` is indented",
                path.display()
            ))
            .hint("nothing was verified; undo that with: jq -c . FILE > NEW"));
        }
        Ok(file)
    }

    /// Whether it is for [`Self::read_signed`].
    pub(crate) fn is_signed(&self) -> bool {
        signed::begins_signed_file(&self.line)
    }

    /// The question of a signed result, not verified yet.
    pub(crate) fn signed_query(&self) -> Option<scribe_proof::query::Question> {
        scribe_proof::query::Question::parse(&self.line).ok()
    }

    fn read_line(&mut self) -> Result<(), Failure> {
        self.line.clear();
        // Some bytes more than a line may have, so that the verifier sees a longer one.
        let mut text = self.text.by_ref().take(LINE_LENGTH_MAX as u64 + 8);
        text.read_until(b'\n', &mut self.line).map(drop).map_err(|error| unread(self.path, &error))
    }

    /// Passes each result to `take`, with the verifier that has just read it. Only the returned value proves that they are all, and answer its question.
    pub(crate) fn read(
        mut self,
        trust: &dyn Trust,
        mut take: impl FnMut(&Hit, &Verifier<&dyn Trust>) -> Result<(), Failure>,
    ) -> Result<Proved, Failure> {
        let mut verifier = Verifier::new(trust);
        while !self.line.is_empty() {
            let hits = verifier.line(&self.line).map_err(|error| refused(&error, &self.line))?;
            hits.iter().try_for_each(|hit| take(hit, &verifier))?;
            self.read_line()?;
        }
        verifier.finish().map_err(|error| refused(&error, &[]))
    }

    /// As [`Self::read`], for a signed result or one value. It calls `take` after each line.
    pub(crate) fn read_signed(
        mut self,
        policy: Policy,
        mut take: impl FnMut(Option<signed::Row>, &signed::Verifier) -> Result<(), Failure>,
    ) -> Result<signed::Statement, Failure> {
        let mut verifier = signed::Verifier::new(policy);
        while !self.line.is_empty() {
            let row = verifier.line(&self.line).map_err(|error| refused(&error, &self.line))?;
            take(row, &verifier)?;
            self.read_line()?;
        }
        verifier.finish().map_err(|error| refused(&error, &[]))
    }
}

fn unread(path: &Path, error: &std::io::Error) -> Failure {
    use std::io::ErrorKind::{InvalidData, InvalidInput, UnexpectedEof};
    match error.kind() {
        InvalidData | InvalidInput | UnexpectedEof => {
            Failure::invalid(format!("`{}`: {error}", path.display()))
        }
        _ => Failure::file("read", path, error),
    }
}

/// A proof that no key is missing must show the keys beside them, which may be another customer's.
pub(crate) fn note_neighbours(keys: &BTreeSet<String>) {
    if !keys.is_empty() {
        let names =
            Vec::from_iter(keys.iter().take(NAMES_SHOWN_MAX).map(String::as_str)).join(", ");
        let more = if keys.len() > NAMES_SHOWN_MAX { ", and more" } else { "" };
        say(format_args!(
            "note: the file also names other keys to its reader: {names}{more}\nhint: the file of `scribe query --out` names none"
        ));
    }
}

/// The pairs of metadata that a receipt shows to its reader.
pub(crate) fn metadata_of(receipt: &Receipt) -> BTreeMap<String, String> {
    let metadata =
        receipt.opening.as_ref().and_then(|opening| Metadata::parse(&opening.metadata).ok());
    metadata.into_iter().flat_map(|metadata| metadata.pairs).collect()
}

/// A user who hands over a proof may know only of the value.
pub(crate) fn note_metadata(file: &str, names: impl IntoIterator<Item = String>) {
    let names = Vec::from_iter(names.into_iter().take(NAMES_SHOWN_MAX)).join(", ");
    if !names.is_empty() {
        say(format_args!("note: {file} also shows metadata to its reader, such as: {names}"));
    }
}

fn refused(error: &EvidenceError, line: &[u8]) -> Failure {
    if let Some(quorum) = error.missing_cosignature() {
        return Failure::missing_cosignature(quorum);
    }
    let is_blank = !line.is_empty() && line.trim_ascii().is_empty();
    let hint = match &error.reason {
        _ if error.needs_newer_version() => return Failure::needs_newer(error),
        Reason::TooFewSigners(_) => {
            return Failure::verification(format!("not verified: {error}"))
                .hint("this alone shows no change: a node may have been unreachable, so ask for the file again")
                .hint("if members have joined or left, the owner runs `scribe policy sign`. A policy without an owner must be that of the file's time");
        }
        Reason::OtherLedgerKey => {
            return Failure::verification(format!("not verified: {error}"))
                .hint("the file may be from before or after a change of the ledger's key, or a stranger's: only the policy of its date can tell")
                .hint("use the policy that you kept from that time. If most nodes are still the same, `scribe policy show --former-keys` serves, too");
        }
        Reason::Proof(AnswerError::Receipt(
            ReceiptError::Signature(_) | ReceiptError::Origin(_),
        )) => {
            "is --vkey (or --policy) the one of the ledger that made the file, and of that time? `scribe policy show --former-keys` has replaced keys, too"
        }
        Reason::Line(_) if is_blank || line.trim_ascii().contains(&b'\r') => {
            "an editor may have added blank lines, or CR as a line end. Undo that, and verify again: \
             tr '\\r' '\\n' < FILE | grep '[^[:space:]]' > NEW"
        }
        _ => "do not trust this file: it is cut off or was changed. Ask its sender for it again",
    };
    Failure::invalid(error).hint(hint)
}
