//! `scribe prove`: fetches receipts, answers and evidence files.

mod evidence;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use scribe_client::verify::question_answered;
use scribe_client::wire::At;
use scribe_client::wire::bytes::to_members;
use scribe_client::{Client, ErrorCode};
use scribe_convert::input::without_mark;
use scribe_proof::evidence::{Asked, signed};
use scribe_proof::tile::parse_bundle;
use scribe_proof::tree::TILE_WIDTH;
use scribe_proof::{Answer, Claim, Leaf, LeafIndex, Question, Receipt, Tile, TilePath};
use serde::Serialize;

use super::args::{ClientArgs, key_bytes, parse_at};
use super::common::draft::Draft;
use super::common::files::read_input;
use super::common::searching::search::{Condition, parse_condition, parse_moment, search_of};
use super::common::verifying::evidence::{metadata_of, note_metadata, note_neighbours};
use super::common::verifying::signers::{Signers, wrong};
use super::common::verifying::trust::trusted_policy;
use super::output::{Failure, Output, print_raw, say, show_key, show_time};
use crate::limits;

/// Longest `--keys-from` file in bytes: a million of the longest keys in base64.
const KEYS_FILE_LENGTH_MAX: u64 = 1 << 31;
/// Characters of a key that the default name of its file has.
const NAME_LENGTH_MAX: usize = 50;

/// Write a file that proves a value is in the ledger
///
/// `scribe prove KEY --values` writes a value and its proof to a single file. Anyone with the ledger's public key can
/// check it offline at any time with `scribe verify FILE`. To prove the results of a search, use `scribe query --out`.
///
/// Without --values, the file is a receipt, which proves one write but does not contain the value. Receipts for several
/// keys are written to --out-dir, one file each, named by index. Up to 1,000 receipts share one checkpoint.
///
/// A receipt does not show whether a newer version exists. Use --latest to prove which version is the latest, or that there
/// is none; --history to prove all versions; --prefix to prove all keys with a prefix; and --where to prove all results of
/// `scribe find`. These proofs are valid as of the tree size they state, and reveal the names of a few neighbouring keys.
///
/// The node waits for its external witnesses, if it has any. If one of them has not cosigned a file that contains
/// values or a list, the command prints a warning.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:
  $ scribe prove greeting --values --out greeting.proof
  $ scribe verify greeting.proof --vkey ledger.vkey

Example: prove the results of a field index search
  $ scribe prove --prefix audit/k8s --where user.username=u-1042 --all \\
      --from 2026-03-01 --until 2026-04-01 --out march.evidence

Example: prove that a key has no newer version, or none at all
  $ scribe prove greeting --latest --out latest.tlog-proof
  $ scribe verify latest.tlog-proof --entry-key greeting --vkey ledger.vkey

Example: receipts for every key under a prefix
  $ scribe list invoices/ --all | cut -f2 | scribe prove --keys-from - --out-dir receipts")]
#[command(group(clap::ArgGroup::new("where").args(["out", "out_dir"])))]
#[command(group(clap::ArgGroup::new("which").required(true).args(["keys", "keys_from", "prefix"])))]
pub(crate) struct Arguments {
    /// The key, as plain text or as `scribe list` prints it; see --help for proving several keys
    #[arg(value_name = "KEY")]
    keys: Vec<OsString>,
    /// File with one key per line, as `scribe list` prints them; `-` is stdin
    #[arg(long, value_name = "FILE", requires = "out_dir")]
    keys_from: Option<PathBuf>,
    /// Decode KEY from base64, for keys with bytes that cannot be passed on a command line
    #[arg(long)]
    base64: bool,
    /// Write the proof to this file; use `-` for stdout [default: a new file, KEY@INDEX.proof]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Directory for the receipts; each file is named INDEX.tlog-proof
    #[arg(long, value_name = "DIR")]
    out_dir: Option<PathBuf>,
    /// Prove the version with this index [default: the newest]
    #[arg(long, value_name = "INDEX", conflicts_with_all = ["out_dir", "keys_from"])]
    index: Option<u64>,
    /// Prove which version of KEY is the latest, or that it has none
    #[arg(long, requires = "out", conflicts_with_all = ["index", "history"])]
    latest: bool,
    /// Prove all versions of KEY
    #[arg(long, requires = "out", conflicts_with = "index")]
    history: bool,
    /// Prove which keys start with this prefix, and the latest version of each; with --where, the prefix of the field index
    #[arg(long, value_name = "TEXT", requires = "out", conflicts_with_all = ["index", "latest", "history"])]
    prefix: Option<OsString>,
    /// With --prefix, prove which current versions have this value in this field. Requires an index; see `scribe index add`
    #[arg(long = "where", value_name = "FIELD=VALUE", value_parser = parse_condition, requires = "prefix", conflicts_with_all = ["at", "keys", "keys_from"])]
    condition: Option<Condition>,
    /// With --where, include every version that ever matched, such as all events of a stream
    #[arg(long, requires = "condition")]
    all: bool,
    /// With --where, only events at or after this date (UTC) or time, such as 2026-03-01 or 2026-03-01T09:00:00+01:00
    #[arg(long, value_name = "TIME", value_parser = parse_moment, requires = "condition")]
    from: Option<u64>,
    /// With --where, only events before this date or time
    #[arg(long, value_name = "TIME", value_parser = parse_moment, requires = "condition")]
    until: Option<u64>,
    /// Include the value in the file, so that `scribe verify FILE` can check it without a separate copy
    ///
    /// With --prefix or --history, include each entry and its value.
    #[arg(long, alias = "value", conflicts_with_all = ["latest", "out_dir"])]
    values: bool,
    /// With --latest, --history or --prefix, prove the state as of this tree size or time, such as 1000 or 2030-01-31T12:00:00Z
    #[arg(long, value_name = "SIZE|TIME", value_parser = parse_at, conflicts_with_all = ["out_dir", "index"])]
    at: Option<At>,
    /// With --values, --latest, --history or --prefix, write the file only if it satisfies this trust policy
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Serialize)]
struct AnswerWritten {
    at: u64,
    file: PathBuf,
}

#[derive(Serialize)]
struct Proved {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    index: u64,
    timestamp_ms: u64,
    file: PathBuf,
}

impl Proved {
    fn new(index: LeafIndex, key: &[u8], timestamp_ms: u64, file: PathBuf) -> Proved {
        let (key, key_base64) = to_members(key);
        Proved { key, key_base64, index: index.get(), timestamp_ms, file }
    }
}

/// # Errors
/// No such key or version, no checkpoint in time, or a receipt for another entry (exit 3).
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    // clap lets a required flag be absent if it conflicts with a given one.
    if arguments.condition.is_none()
        && (arguments.all || arguments.from.or(arguments.until).is_some())
    {
        return Err(Failure::user("--all, --from and --until go with --where"));
    }
    if let Some(question) = question_of(&arguments)? {
        return prove_answer(&arguments, question).await;
    }
    if arguments.policy.is_some() && !arguments.values {
        return Err(Failure::user("--policy goes with --values, --latest, --history or --prefix")
            .hint("`scribe verify --policy` checks a receipt"));
    }
    if arguments.at.is_some() {
        return Err(Failure::user("--at goes with --latest, --history or --prefix")
            .hint("--index names the version that a receipt is for"));
    }
    let keys = keys_of(&arguments)?;
    let client = arguments.client.connect()?;
    client.want_witnesses();
    let output = arguments.client.output();
    match (&arguments.out_dir, &arguments.out) {
        (Some(directory), _) => prove_all(&client, &keys, directory, output).await,
        (None, file) => match keys.as_slice() {
            [key] => prove_one(&client, key, &arguments, file.as_deref(), output).await,
            keys => Err(Failure::user(format!(
                "--out takes the receipt of one key, found {} keys",
                keys.len()
            ))
            .hint("--out-dir takes several")),
        },
    }
}

/// The question, unless a receipt is asked for.
fn question_of(arguments: &Arguments) -> Result<Option<Question>, Failure> {
    if let Some(prefix) = &arguments.prefix {
        return Ok(Some(Question::prefix(&key_bytes(prefix, arguments.base64)?)));
    }
    if !arguments.latest && !arguments.history {
        return Ok(None);
    }
    match keys_of(arguments)?.as_slice() {
        [key] if arguments.latest => Ok(Some(Question::latest(key))),
        [key] => Ok(Some(Question::history(key, LeafIndex::FIRST))),
        keys => {
            Err(Failure::user(format!("an answer is about one key, found {} keys", keys.len())))
        }
    }
}

async fn prove_answer(arguments: &Arguments, question: Question) -> Result<(), Failure> {
    // clap requires it.
    let path = arguments.out.as_deref().unwrap_or(Path::new("-"));
    let client = arguments.client.connect()?;
    let (bytes, values) = (question.key().to_vec(), arguments.values);
    let whole = match (&arguments.condition, question.claim()) {
        (Some(condition), _) => {
            let prefix = String::from_utf8(bytes)
                .map_err(|_| Failure::user("the prefix of an index is UTF-8, found other bytes"))?;
            Some(Asked::Find {
                search: search_of(&prefix, condition, arguments.from, arguments.until)?,
                all: arguments.all,
            })
        }
        (None, Claim::List) => Some(Asked::List { prefix: bytes, values }),
        (None, Claim::History) => Some(Asked::History { key: bytes, values }),
        (None, Claim::Latest) => None,
    };
    if let Some(asked) = whole.as_ref().filter(|_| values || arguments.condition.is_some()) {
        return prove_evidence(arguments, &client, asked, path).await;
    }
    let mut request = client.answer(question.clone());
    if let Some(at) = arguments.at.clone() {
        request = request.at(at);
    }
    let answer = match (request.send().await, &whole) {
        // With long keys, even the first answer is too long.
        (Err(error), Some(asked)) if error.code() == Some(ErrorCode::InvalidArgument) => {
            return prove_evidence(arguments, &client, asked, path).await;
        }
        (answer, _) => answer?,
    };
    expect_answer(&client, &answer, &question, arguments.at.as_ref()).await?;
    if let Some(asked) = whole.filter(|_| *answer.question() != question) {
        return prove_evidence(arguments, &client, &asked, path).await;
    }
    match Signers::of(&client, trusted_policy(None, arguments.policy.as_deref())?).await {
        Ok(signers) => {
            signers.check(answer.checkpoint_note())?;
            signers.warn();
        }
        Err(failure) if arguments.policy.is_some() => return Err(failure),
        Err(_) => say(
            "warning: the node does not name its keys, so the answer's signatures are not checked",
        ),
    }
    note_neighbours(&answer.neighbours().into_iter().map(show_key).collect());
    if path.as_os_str() == "-" {
        return print_raw(answer.to_text());
    }
    fs::write(path, answer.to_text()).map_err(|error| Failure::file("write", path, &error))?;
    let output = arguments.client.output();
    if output.is_json() {
        return output.print("", &AnswerWritten { at: answer.at().get(), file: path.to_owned() });
    }
    say(format_args!(
        "proof as of the first {} entries written to {}",
        answer.at(),
        path.display()
    ));
    Ok(())
}

async fn prove_evidence(
    arguments: &Arguments,
    client: &Client,
    asked: &Asked,
    path: &Path,
) -> Result<(), Failure> {
    let signers = Signers::of(client, trusted_policy(None, arguments.policy.as_deref())?).await?;
    let (draft, fetched) =
        evidence::fetch(client, &signers, asked, arguments.at.as_ref(), path).await?;
    expect_size(client, fetched.0.at.get(), arguments.at.as_ref()).await?;
    draft.finish()?;
    evidence::report(client, &fetched, path, arguments.client.output()).await?;
    signers.warn();
    Ok(())
}

/// Fails unless the answer says that it is to this question. `scribe verify` checks the rest.
async fn expect_answer(
    client: &Client,
    answer: &Answer,
    asked: &Question,
    at: Option<&At>,
) -> Result<(), Failure> {
    let told = answer.question();
    if *told != question_answered(asked, answer) {
        return Err(Failure::verification(format!(
            "the node's answer is to another question: {} of `{}`, expected {} of `{}`",
            told.claim().name(),
            show_key(told.key()),
            asked.claim().name(),
            show_key(asked.key())
        )));
    }
    expect_size(client, answer.at().get(), at).await
}

async fn expect_size(client: &Client, as_of: u64, at: Option<&At>) -> Result<(), Failure> {
    if let Some(&At::Size(size)) = at
        && size != as_of
        && (size < as_of || transaction_length_at(client, as_of).await? <= size - as_of)
    {
        return Err(Failure::verification(format!(
            "the node's answer is as of {as_of} entries, expected {size}"
        )));
    }
    Ok(())
}

/// The length of the transaction that begins at `index`, or 0. An answer about a size inside it is as of its beginning.
async fn transaction_length_at(client: &Client, index: u64) -> Result<u64, Failure> {
    let (place, width) = (index / TILE_WIDTH as u64, (index % TILE_WIDTH as u64) as u16 + 1);
    let Ok(tile) = Tile::new(0, place, width) else {
        return Ok(0);
    };
    let bundle = client.tile(&TilePath::Entries(tile)).await?;
    let leaves = parse_bundle(&bundle, width).unwrap_or_default();
    let first = leaves.last().and_then(|leaf| Leaf::parse(leaf).ok());
    let first = first.filter(|leaf| leaf.transaction_position == 0);
    Ok(first.map_or(0, |leaf| leaf.transaction_length.into()))
}

fn keys_of(arguments: &Arguments) -> Result<Vec<Vec<u8>>, Failure> {
    let Some(path) = &arguments.keys_from else {
        let keys = arguments.keys.iter();
        return keys.map(|key| key_bytes(key, arguments.base64)).collect();
    };
    read_input(path, KEYS_FILE_LENGTH_MAX)?
        .split(|byte| *byte == b'\n')
        .map(|line| without_mark(line.strip_suffix(b"\r").unwrap_or(line)))
        .filter(|line| !line.is_empty())
        .map(|line| key_bytes(std::ffi::OsStr::from_bytes(line), arguments.base64))
        .collect()
}

async fn prove_one(
    client: &Client,
    key: &[u8],
    arguments: &Arguments,
    path: Option<&Path>,
    output: Output,
) -> Result<(), Failure> {
    let index = arguments.index;
    let mut request = client.receipt(key);
    if let Some(index) = index {
        request = request.index(index);
    }
    let receipt = request.send().await?;
    let timestamp_ms = expect_entry(&receipt, key)?;
    if index.is_some_and(|index| LeafIndex::new(index) != receipt.index) {
        return Err(Failure::verification(format!(
            "the node's receipt is for index {}, not for the one requested",
            receipt.index
        )));
    }
    let (what, text) = match arguments.values {
        true => ("proof and value", with_value(client, key, &receipt, arguments).await?),
        false => ("receipt", receipt.to_text()),
    };
    note_metadata("the receipt", metadata_of(&receipt).into_keys());
    let file = match path {
        Some(path) if path.as_os_str() == "-" => return print_raw(&text),
        Some(path) => write(&text, path)?,
        None => write_new(&text, key, receipt.index)?,
    };
    let proved = Proved::new(receipt.index, key, timestamp_ms, file);
    if output.is_json() {
        return output.print("", &proved);
    }
    say(format_args!(
        "{what} for index {}, appended {}, written to {}",
        proved.index,
        show_time(timestamp_ms),
        proved.file.display()
    ));
    Ok(())
}

/// The file of one value, verified. The command builds it, so a node of any release can serve it.
async fn with_value(
    client: &Client,
    key: &[u8],
    receipt: &Receipt,
    arguments: &Arguments,
) -> Result<String, Failure> {
    let value = client.get(key).index(receipt.index.get()).send().await?;
    let file =
        signed::file_of_value(key, receipt, &value.map(|value| value.bytes).unwrap_or_default());
    let signers = Signers::of(client, trusted_policy(None, arguments.policy.as_deref())?).await?;
    signers.check(&receipt.checkpoint_note)?;
    let mut verifier = signed::Verifier::new(signers.policy().clone());
    file.split('\n')
        .try_for_each(|line| verifier.line(line.as_bytes()).map(drop))
        .map_err(wrong)?;
    verifier.finish().map_err(wrong)?;
    signers.warn();
    Ok(file)
}

async fn prove_all(
    client: &Client,
    keys: &[Vec<u8>],
    directory: &Path,
    output: Output,
) -> Result<(), Failure> {
    fs::create_dir_all(directory).map_err(|error| Failure::file("create", directory, &error))?;
    let (mut refused, mut names) = (Vec::new(), BTreeSet::new());
    for keys in keys.chunks(limits::RECEIPTS_MAX) {
        let batch = keys.iter().fold(client.receipts(), |batch, key| batch.key(key));
        for (key, answer) in keys.iter().zip(batch.send().await?) {
            let receipt = match answer {
                Ok(receipt) => receipt,
                Err(problem) => {
                    refused.push(format!("`{}`: {}", show_key(key), problem.detail));
                    continue;
                }
            };
            let timestamp_ms = expect_entry(&receipt, key)?;
            names.extend(metadata_of(&receipt).into_keys());
            let path = directory.join(format!("{}.tlog-proof", receipt.index));
            let proved =
                Proved::new(receipt.index, key, timestamp_ms, write(&receipt.to_text(), &path)?);
            output.print(format_args!("{}\t{}", path.display(), show_key(key)), &proved)?;
        }
    }
    note_metadata("a receipt", names);
    let Some(first) = refused.first() else {
        return Ok(());
    };
    Err(Failure::user(format!(
        "{} of {} keys have no receipt; the first is {first}",
        refused.len(),
        keys.len()
    )))
}

/// The time of the entry, if the receipt is for this key. `scribe verify` checks the rest.
fn expect_entry(receipt: &Receipt, key: &[u8]) -> Result<u64, Failure> {
    let leaf = Leaf::parse(&receipt.leaf).map_err(|error| match error.is_unknown() {
        true => Failure::needs_newer(format!("the entry needs a newer version of scribe: {error}")),
        false => Failure::verification(format!("the node's receipt has no leaf: {error}")),
    })?;
    if leaf.key != key {
        return Err(Failure::verification(format!(
            "the node's receipt is for key `{}`, expected `{}`",
            show_key(leaf.key),
            show_key(key)
        )));
    }
    if leaf.kind == scribe_proof::LeafKind::Put && receipt.opening.is_none() {
        say(format_args!(
            "note: the receipt of entry {} has no salt, as after an erasure: it proves the entry, and no value",
            receipt.index
        ));
    }
    Ok(leaf.timestamp_ms)
}

fn write(text: &str, path: &Path) -> Result<PathBuf, Failure> {
    fs::write(path, text).map_err(|error| Failure::file("write", path, &error))?;
    Ok(path.to_owned())
}

/// Writes a file in the current directory, and replaces none: after an erasure, an earlier proof cannot be made again.
fn write_new(text: &str, key: &[u8], index: LeafIndex) -> Result<PathBuf, Failure> {
    // A key may look like a path or a flag, so only its letters and digits count.
    let key = String::from_utf8_lossy(key);
    let words = key.split(|sign: char| !sign.is_alphanumeric()).filter(|word| !word.is_empty());
    let stem = format!("{:.NAME_LENGTH_MAX$}@{index}", Vec::from_iter(words).join("-"));
    let name = |number| match number {
        1 => PathBuf::from(format!("{stem}.proof")),
        _ => PathBuf::from(format!("{stem}.{number}.proof")),
    };
    let mut draft = Draft::create(&name(1))?;
    draft.write(text.as_bytes())?;
    draft.finish_as_new(name)
}
