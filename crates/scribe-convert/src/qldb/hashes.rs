//! Verifies the hashes inside one journal block.

use sha2::{Digest as _, Sha256};

use crate::error::{Error, Result};
use crate::ion::Value;
use crate::text::to_base64;

/// 32 bytes, or none: QLDB writes an empty hash for an absent part.
pub(super) type Hash = Vec<u8>;

pub(super) const DAMAGED_HINT: &str =
    "the export is damaged or was changed: copy it from the bucket again";
const CONTENT_HINT: &str = "copy the export from the bucket again; if the original fails too, see --chain-only in docs/from-qldb.md";

pub(super) fn read(value: &Value) -> Result<Hash> {
    let hash = value.bytes()?;
    match hash.len() {
        0 | 32 => Ok(hash),
        found => Err(Error::input(format!("a hash has 32 bytes, found {found}"))),
    }
}

pub(super) fn previous(block: &Value) -> Result<Hash> {
    block.get("previousBlockHash").map_or(Ok(Hash::new()), read)
}

/// Verifies the block from its revisions' hashes up to its own hash, and returns that hash. With `contents`, also
/// verifies the documents and the transaction against their hashes.
pub(super) fn verify(block: &Value, revisions: &[Value], contents: bool) -> Result<Hash> {
    let entries: Vec<_> =
        block.field("entriesHashList")?.items()?.iter().map(read).collect::<Result<_>>()?;
    let expect_listed = |name: &str, hash: Hash, hint| match entries.contains(&hash) {
        true => Ok(()),
        false => Err(Error::verification(format!(
            "`entriesHashList` must hold {}, the hash of `{name}`, found only others",
            to_base64(&hash)
        ))
        .hint(hint)),
    };
    if contents {
        revisions.iter().try_for_each(verify_revision)?;
        if let Some(transaction) = block.get("transactionInfo") {
            expect_listed("transactionInfo", transaction.hash(), CONTENT_HINT)?;
        }
    }
    if !revisions.is_empty() {
        let hashes = revisions.iter().map(|revision| read(revision.field("hash")?));
        expect_listed("revisions", root(hashes.collect::<Result<_>>()?), DAMAGED_HINT)?;
    }
    let entries_hash = root(entries);
    // Without entries, an inserted block would have the hash of the block before it.
    if entries_hash.is_empty() {
        return Err(
            Error::verification("a block has at least one entry, found none").hint(DAMAGED_HINT)
        );
    }
    expect(block, "entriesHash", &entries_hash)?;
    let hash = join(&entries_hash, &previous(block)?);
    expect(block, "blockHash", &hash)?;
    Ok(hash)
}

fn verify_revision(revision: &Value) -> Result<()> {
    // QLDB's internal revisions are a hash and nothing else.
    if revision.fields().len() == 1 {
        return Ok(());
    }
    let metadata = revision.field("metadata")?;
    let metadata_hash = metadata.hash();
    let data_hash = match (revision.get("data"), revision.get("dataHash")) {
        (Some(data), _) => data.hash(),
        (None, Some(redacted)) => read(redacted)?,
        (None, None) => {
            // No published deletion shows how absent data is hashed: not at all, as no bytes, or as Ion's null.
            // Each way binds the metadata, and none is the hash of a document.
            let found = read(revision.field("hash")?)?;
            let absent = [&b""[..], b"\x0b\x0f\x0e"].map(|bytes| Sha256::digest(bytes).to_vec());
            absent.into_iter().find(|hash| join(&metadata_hash, hash) == found).unwrap_or_default()
        }
    };
    let id = metadata.field("id")?.text()?;
    expect(revision, "hash", &join(&metadata_hash, &data_hash))
        .map_err(|error| error.at(format_args!("document {id:.60}")).hint(CONTENT_HINT))
}

fn expect(value: &Value, field: &str, computed: &[u8]) -> Result<()> {
    let found = read(value.field(field)?)?;
    if found == computed {
        return Ok(());
    }
    let (found, computed) = (to_base64(&found), to_base64(computed));
    Err(Error::verification(format!(
        "`{field}` must match the contents: found {found}, computed {computed}"
    ))
    .hint(DAMAGED_HINT))
}

fn root(mut level: Vec<Hash>) -> Hash {
    while level.len() > 1 {
        level = level
            .chunks(2)
            .map(|pair| join(&pair[0], pair.get(1).map_or(&[], Vec::as_slice)))
            .collect();
    }
    level.pop().unwrap_or_default()
}

/// Hashes a pair, the smaller first. QLDB compares signed bytes, from the last to the first.
fn join(one: &[u8], other: &[u8]) -> Hash {
    let mut pair = [one, other];
    if one.is_empty() || other.is_empty() {
        return pair.concat();
    }
    let signed = |byte: &u8| byte.cast_signed();
    if one.iter().rev().map(signed).gt(other.iter().rev().map(signed)) {
        pair.reverse();
    }
    Sha256::digest(pair.concat()).to_vec()
}
