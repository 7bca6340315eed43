//! The entries of a file, and the lines after its first.

use alloc::string::String;
use alloc::vec::Vec;

use super::first_line::VERSION;
use crate::evidence::checkpoints::Under;
use crate::evidence::error::Reason;
use crate::evidence::line::{
    Line, VERSION_FIELD, end_line, push_bytes, push_text, push_word, without_checkpoint,
};
use crate::filter::{Content, Version};
use crate::leaf::LeafKind;
use crate::query::{Outcome, Undecided};
use crate::receipt::{Entry, Included, Receipt, ReceiptError};

pub(super) const ORDINARY: u8 = 0;
const LOST: u8 = 1;
const ERASED: u8 = 2;
const UNREADABLE: u8 = 3;
const UNTIMED: u8 = 4;

/// The code of a listed version.
pub fn code_of(content: &Content<'_>, outcome: Outcome) -> u8 {
    match (content, outcome) {
        (Content::Lost, _) => LOST,
        (Content::Erased, _) => ERASED,
        (_, Outcome::Undecided(Undecided::Unreadable)) => UNREADABLE,
        (_, Outcome::Undecided(Undecided::Untimed)) => UNTIMED,
        _ => ORDINARY,
    }
}

/// A version that is in the ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Row {
    /// The entry.
    pub entry: Included<Entry>,
    /// Its receipt, which is valid by itself.
    pub receipt: Receipt,
    /// Its value; empty for a delete. `None` if the signers state that it is erased or lost.
    pub value: Option<Vec<u8>>,
    /// See [`code_of`].
    pub code: u8,
    /// As [`crate::query::EvaluatedVersion::event_ms`].
    pub event_ms: Option<u64>,
    /// Why it is undecided, in a file that lists such versions.
    pub undecided: Option<Undecided>,
}

impl Row {
    /// Verifies the receipt and the value of a line.
    pub(super) fn verify(
        proof: &str,
        value: Option<Vec<u8>>,
        code: u8,
        under: &Under,
    ) -> Result<Row, Reason> {
        let receipt = Receipt::parse_proof(&under.complete(proof)?)?;
        let entry = receipt.verify_under(&under.signed, &under.trust())?;
        if !matches!(code, LOST | ERASED) {
            // A system entry has no opening, so it fails here.
            entry.check_value(value.as_deref().ok_or(ReceiptError::Redacted)?)?;
        } else if value.is_some() || !entry.is_redacted() || entry.kind != LeafKind::Put {
            return Err(Reason::Line("an erased version must be a put, and be redacted"));
        }
        Ok(Row { event_ms: Some(entry.timestamp_ms), entry, receipt, value, code, undecided: None })
    }

    /// What a filter looks at.
    pub fn version(&self) -> Version<'_> {
        let entry = self.entry.get();
        // The value is checked, so this spares a second hash of it.
        let content = match self.value.as_deref().zip(entry.check_commitment(entry.commitment).ok())
        {
            _ if entry.kind == LeafKind::Delete => Content::Delete,
            Some((value, metadata)) => Content::Value(value, metadata),
            None if self.code == LOST => Content::Lost,
            None => Content::Erased,
        };
        Version::new(&entry.key, &entry.author, entry.timestamp_ms, content)
            .at(self.entry.index().get())
    }
}

/// Appends the line that begins a page: a [note](super::ResultNote) with its signatures, and its details.
pub fn write_note(signed_note: &str, details: Option<&str>, out: &mut String) {
    out.push('{');
    push_text(out, "result", signed_note);
    details.into_iter().for_each(|details| push_text(out, "details", details));
    end_line(out);
}

/// Appends the line of a listed version. It has the value unless the receipt is redacted.
pub fn write_row(receipt: &Receipt, value: &[u8], code: u8, out: &mut String) {
    out.push('{');
    push_text(out, "entry", without_checkpoint(&receipt.to_text()));
    if receipt.opening.is_some() {
        push_bytes(out, "value", value);
    }
    push_word(out, "code", code);
    end_line(out);
}

/// The whole file of one value. Nothing is checked.
pub fn file_of_value(key: &[u8], receipt: &Receipt, value: &[u8]) -> String {
    let mut file = String::from("{");
    let out = &mut file;
    push_word(out, VERSION_FIELD, VERSION);
    push_text(out, "proves", "entry");
    push_bytes(out, "key", key);
    push_word(out, "index", receipt.index);
    end_line(out);
    Line::Checkpoint(receipt.checkpoint_note.as_str().into(), Vec::new()).write(out);
    write_row(receipt, value, ORDINARY, out);
    Line::End.write(out);
    file
}
