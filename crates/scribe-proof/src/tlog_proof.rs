//! The text of receipts and answers (<https://c2sp.org/tlog-proof>): extra data, a leaf index with its inclusion proof,
//! and a signed checkpoint.

use alloc::borrow::Cow;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::hash::Hash;
use crate::index::{LeafIndex, parse_decimal};

/// Most hashes of an inclusion proof.
pub(crate) const PROOF_MAX: usize = 64;

const HEADER: &str = "c2sp.org/tlog-proof@v1";

/// Undoes what mail, forms and `jq` do to a proof: white space or a byte order mark around it, and CRLF at the ends of
/// its lines. Signatures are verified over the result, so no change of the content passes.
///
/// [`Receipt::parse`](crate::Receipt::parse) and [`Answer::parse`](crate::Answer::parse) call this themselves.
pub fn restore_proof_text(text: &str) -> Cow<'_, str> {
    let trimmed = text.trim_matches([' ', '\t', '\r', '\n', '\u{feff}']);
    if text.strip_suffix('\n') == Some(trimmed) && !trimmed.contains('\r') {
        return Cow::Borrowed(text);
    }
    Cow::Owned(trimmed.replace("\r\n", "\n") + "\n")
}

/// The parts of such a text.
pub(crate) struct ProofText<'a> {
    pub(crate) extra: Vec<u8>,
    pub(crate) index: LeafIndex,
    pub(crate) proof: Vec<Hash>,
    /// The checkpoint, verbatim.
    pub(crate) note: &'a str,
}

/// Why a text is refused.
pub(crate) enum Malformed {
    TooLong { found: usize, max: usize },
    Line { line: usize, expected: &'static str },
}

impl<'a> ProofText<'a> {
    /// Reads a text of at most `max` bytes.
    pub(crate) fn parse(text: &'a str, max: usize) -> Result<ProofText<'a>, Malformed> {
        if text.len() > max {
            return Err(Malformed::TooLong { found: text.len(), max });
        }
        // A search for one character is several times as fast as a search for two.
        let mut ends = text.match_indices('\n').map(|(at, _)| text.split_at(at));
        let parts = ends.find_map(|(head, rest)| Some((head, rest.strip_prefix("\n\n")?)));
        let (head, note) = parts.ok_or_else(|| Malformed::Line {
            line: text.lines().count().max(1),
            expected: "followed by an empty line and a checkpoint",
        })?;
        let mut lines = head.split('\n').enumerate().map(|(at, line)| (at + 1, line));
        // Returns the rest of the next line, which must begin with `prefix`.
        let mut field = |prefix: &str, expected: &'static str| {
            let (line, text) = lines.next().unwrap_or_else(|| (head.matches('\n').count() + 2, ""));
            text.strip_prefix(prefix).ok_or(Malformed::Line { line, expected })
        };
        field(HEADER, HEADER)?.is_empty().ok_or(Malformed::Line { line: 1, expected: HEADER })?;
        const EXTRA: &str = "extra, a space and canonical base64";
        let extra = field("extra ", EXTRA)?;
        const INDEX: &str = "index, a space and a decimal number without leading zeros";
        let index = parse_decimal(field("index ", INDEX)?)
            .ok_or(Malformed::Line { line: 3, expected: INDEX })?;
        let mut proof = Vec::new();
        for (line, hash) in lines {
            if proof.len() == PROOF_MAX {
                return Err(Malformed::Line { line, expected: "empty after 64 proof hashes" });
            }
            let expected = "canonical base64 of a 32-byte hash";
            let hash = Hash::from_base64(hash).map_err(|_| Malformed::Line { line, expected })?;
            proof.push(hash);
        }
        let extra =
            STANDARD.decode(extra).map_err(|_| Malformed::Line { line: 2, expected: EXTRA })?;
        Ok(ProofText { extra, index: LeafIndex::new(index), proof, note })
    }

    /// What [`ProofText::parse`] reads.
    pub(crate) fn to_text(&self) -> String {
        let mut text = String::with_capacity(
            128 + self.extra.len() * 4 / 3 + 45 * self.proof.len() + self.note.len(),
        );
        text.push_str(HEADER);
        text.push_str("\nextra ");
        STANDARD.encode_string(&self.extra, &mut text);
        text.push_str("\nindex ");
        text.push_str(&self.index.to_string());
        for hash in &self.proof {
            text.push('\n');
            STANDARD.encode_string(hash.0, &mut text);
        }
        text.push_str("\n\n");
        text.push_str(self.note);
        text
    }
}
