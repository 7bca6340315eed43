//! Reads the small files that a user names: keys, policies, tokens, checkpoints and receipts.

use std::borrow::Cow;
use std::fmt::Display;
use std::path::Path;

use scribe_convert::input::Document;
use scribe_proof::{
    Answer, SignedCheckpoint, SigningKey, VerifierKey, readable, restore_proof_text,
};

use crate::cli::output::{Failure, say};
use crate::keys::names::LEDGER_KEY_FILE;
use crate::world::files;

pub(crate) const POLICY_LENGTH_MAX: u64 = 256 * 1024;

pub(crate) const SMALL_FILE_LENGTH_MAX: u64 = 256 * 1024;

pub(crate) fn read_text(path: &Path, limit: u64) -> Result<String, Failure> {
    files::read_text(path, limit).map_err(|error| Failure::file("read", path, &error))
}

/// The bytes of a file, or of stdin if `path` is `-`.
pub(crate) fn read_input(path: &Path, limit: u64) -> Result<Vec<u8>, Failure> {
    let document = match path.as_os_str() == "-" {
        true => Document::read(std::io::stdin().lock(), limit),
        false => files::read_document(path, limit),
    };
    Ok(document.map_err(|error| Failure::file("read", path, &error))?.bytes)
}

/// The text of a file that is verified, however it was saved. Bytes that are no text are damage (exit 3).
pub(crate) fn read_proof_text(path: &Path, limit: u64) -> Result<String, Failure> {
    let file = std::fs::File::open(path).map_err(|error| Failure::file("read", path, &error))?;
    proof_text(path, file, limit)
}

/// As [`read_proof_text`], from the open file.
pub(crate) fn proof_text(
    path: &Path,
    file: impl std::io::Read,
    limit: u64,
) -> Result<String, Failure> {
    let failed = |error: std::io::Error| match error.kind() {
        std::io::ErrorKind::InvalidData => {
            Failure::invalid(format!("`{}`: {error}", path.display()))
                .hint("the file is damaged, or was saved in another encoding: fetch it again")
        }
        _ => Failure::file("read", path, &error),
    };
    let mut document = Document::read(file, limit).map_err(failed)?;
    // Windows code pages have one byte for the dash that begins a signature. In UTF-8 no line begins with that byte.
    let lines: Vec<_> = document.bytes.split_inclusive(|byte| *byte == b'\n').collect();
    if lines.iter().any(|line| line.starts_with(b"\x97 ")) {
        let pieces = lines.iter().flat_map(|line| match line.strip_prefix(b"\x97 ") {
            Some(rest) => ["\u{2014} ".as_bytes(), rest],
            None => [line, &[][..]],
        });
        document.bytes = pieces.flatten().copied().collect();
        document.saved_as = Some("Windows-1252");
    }
    if let Some(form) = document.saved_as {
        say(format_args!(
            "note: `{}` was saved as {form}; other verifiers need it as it was written",
            path.display()
        ));
    }
    let text = document.into_string().map_err(failed)?;
    // The command looks at how an answer's text ends. Other texts stay, so that an error can name what changed them.
    Ok(match restore_proof_text(&text) {
        Cow::Owned(restored) if Answer::parse(&restored).is_ok() => restored,
        _ => text,
    })
}

/// A signed checkpoint from a file. No signature is checked.
pub(crate) fn read_signed(path: &Path) -> Result<SignedCheckpoint, Failure> {
    let text = read_proof_text(path, SMALL_FILE_LENGTH_MAX)?;
    parse_signed(&text, SignedCheckpoint::parse).map_err(|error| {
        Failure::user(format!("`{}` is no signed checkpoint: {error}", path.display()))
            .hint("`scribe checkpoint > FILE` writes one")
    })
}

/// Parses the user's own file, such as a policy. Skips what an editor added, and prints a note.
pub(crate) fn parse_own<T, E>(
    path: &Path,
    text: &str,
    parse: impl Fn(&str) -> Result<T, E>,
) -> Result<T, E> {
    parse(text).or_else(|refused| {
        let (parsed, found) = changed_on_its_way(text, parse).ok_or(refused)?;
        say(format_args!("note: `{}` has {found}; it is read without", path.display()));
        Ok(parsed)
    })
}

/// Parses a file that is verified. Names an addition that `parse` refuses.
pub(crate) fn parse_signed<T, E: Display>(
    text: &str,
    parse: impl Fn(&str) -> Result<T, E>,
) -> Result<T, Unreadable<E>> {
    parse(text).map_err(|error| match changed_on_its_way(text, parse) {
        Some((_, found)) => Unreadable::Changed(found),
        None => Unreadable::Other(error),
    })
}

/// A checkpoint and its text; no signature is checked. Another file is the user's mistake, and says nothing about the ledger.
pub(crate) fn read_checkpoint(path: &Path) -> Result<(SignedCheckpoint, String), Failure> {
    let text = read_text(path, SMALL_FILE_LENGTH_MAX)?;
    let signed = parse_signed(&text, SignedCheckpoint::parse).map_err(|error| {
        Failure::user(format!("`{}` is no checkpoint: {error}", path.display())).hint(
            "`scribe checkpoint` prints one. To take it from a signed result: jq -js 'map(.checkpoint // empty) | last' FILE",
        )
    })?;
    Ok((signed, text))
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum Unreadable<E: Display> {
    #[error(
        "the file has {0}, perhaps changed by an editor, a mail program or git; undo that, and it can be read"
    )]
    Changed(&'static str),
    #[error("{0}")]
    Other(E),
}

/// Parses a text without what an editor or mail program added to it, and names the addition.
pub(crate) fn changed_on_its_way<T, E>(
    text: &str,
    parse: impl Fn(&str) -> Result<T, E>,
) -> Option<(T, &'static str)> {
    let (mended, found) = readable::without_edits(text)?;
    Some((parse(&mended).ok()?, found))
}

/// The public half of the first ledger key in a key directory. Creates no file.
pub(crate) fn read_first_key(key_dir: &Path) -> Result<VerifierKey, Failure> {
    let path = key_dir.join(LEDGER_KEY_FILE);
    let key = SigningKey::parse(read_text(&path, SMALL_FILE_LENGTH_MAX)?.trim())
        .map_err(|error| Failure::user(format!("`{}`: {error}", path.display())))?;
    Ok(key.verifier_key().clone())
}
