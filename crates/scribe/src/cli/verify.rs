//! `scribe verify`: verifies receipts, evidence files and checkpoints offline.

mod answers;
mod counts;
mod erasure;
mod evidence;
mod lines;
mod order;
mod results;
mod signed;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use scribe_proof::answer::ANSWER_LENGTH_MAX;
use scribe_proof::field::FieldPath;
use scribe_proof::filter::Field;
use scribe_proof::policy::Trust;
use scribe_proof::{
    Answer, Checkpoint, Entry, Hash, Included, LeafKind, Policy, Receipt, ReceiptError,
    SearchAnswer, SignedCheckpoint, consistency, readable,
};
use serde::Serialize;

use super::args::OutputArgs;
use super::common::files::{
    SMALL_FILE_LENGTH_MAX, Unreadable, changed_on_its_way, parse_signed, proof_text,
    read_proof_text, read_text,
};
use super::common::searching::described::NameFlags;
use super::common::searching::search::{Condition, parse_condition, parse_moment};
use super::common::verifying::evidence::{EvidenceFile, metadata_of};
use super::common::verifying::trust::{
    Trusted, nothing_trusted, or_variables, trust, trusted_policy,
};
use super::output::{Exit, Failure, Output, say, show_key, show_kind, show_origin, show_time};
use crate::limits;

/// Bytes that tell which kind of proof a file has, also if it is compressed.
const HEAD_LENGTH: u64 = 64 * 1_024;

/// Verify a file from `prove`, `query --out` or `forget` offline
///
/// Run `scribe verify ann.evidence --vkey ledger.vkey`, with the ledger's public key or, as --policy, a trust policy.
/// Obtain either one independently of the file. The exit code is 3 if verification fails, and 4 if the file is valid but
/// its result is not conclusive.
///
/// The verdict states what the file proves. A true answer to another question, or an outdated one, is valid too, so check
/// the question that is printed, or enforce it with the options below. That includes the descriptions of its logs, for
/// which the signers do not vouch.
///
/// A receipt (`scribe prove`) proves that one version of one key is in the ledger, but not that it is the newest. Files
/// from `scribe prove` with --latest, --history, --prefix or --where also prove that there are no others.
///
/// With --old, --new and --proof, the command verifies that the newer checkpoint extends the older one, which means
/// that no entry was changed or removed. If the ledger key has changed between them and the ledger has no signer list,
/// pass a --policy that lists both keys.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: verify a signed result and export it as CSV
  $ scribe verify march.evidence --policy policy.txt --csv march.csv --column verb

Example: verify the receipt of one key
  $ scribe verify greeting.proof --entry-key greeting --vkey ledger.vkey

Example: in a script, accept only a result for this exact query
  $ scribe verify march.evidence --policy policy.txt --prefix audit/app \\
      --query user:ann --time at --from 2026-03-01 --until 2026-04-01 --up-to 2026-04-02

Example: the same for everything that a person did, in all described logs
  $ scribe verify march.evidence --policy policy.txt --descriptions logs.json \\
      --prefix audit/ --who ann@example.com --from 2026-03-01 --until 2026-04-01

Example: verify that the value of an old receipt was erased rather than lost
  $ scribe verify old.proof --erasure T-17/erasure.proof --done T-17/done.proof --vkey ledger.vkey

Example: verify that no entry was rewritten between yesterday (size 1000) and today (size 2000)
  $ curl -s 'http://127.0.0.1:8001/v1/proofs/consistency?old=1000&new=2000' > proof.json
  $ scribe verify --old yesterday.txt --new today.txt --proof proof.json --vkey ledger.vkey")]
#[command(override_usage = "scribe verify [OPTIONS] [FILE]")]
#[command(group(clap::ArgGroup::new("what").required(true).args(["receipt", "old"])))]
#[command(group(clap::ArgGroup::new("question").multiple(true).args(["query", "who", "object"])))]
pub(crate) struct Arguments {
    /// The proof to verify
    #[arg(value_name = "FILE", conflicts_with_all = ["old", "new", "proof"])]
    receipt: Option<PathBuf>,
    /// File that holds the expected value, if the proof does not include the value
    #[arg(long, value_name = "FILE", conflicts_with = "old")]
    value: Option<PathBuf>,
    /// Public key of the ledger, as text or as a file; see `scribe vkey` [env: SCRIBE_VKEY]
    #[arg(long, value_name = "VKEY", conflicts_with = "policy")]
    vkey: Option<String>,
    /// Trust policy file that lists the required signers, instead of --vkey; see `scribe policy show` [env: SCRIBE_POLICY]
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// Fail unless the file is a signed result for this filter, with exactly the given --prefix, --time, --from and --until
    #[arg(long, value_name = "FILTER", allow_hyphen_values = true, conflicts_with = "old")]
    query: Option<String>,
    /// Fail unless the file is a signed result for this actor, as in `scribe query`; requires --prefix and --descriptions
    #[arg(long, value_name = "NAME", conflicts_with_all = ["old", "time"])]
    who: Vec<String>,
    /// Likewise, for this object
    #[arg(long, value_name = "NAME", conflicts_with_all = ["old", "time"])]
    object: Vec<String>,
    /// With --query, fail unless the file is the result of a described query; requires --descriptions
    #[arg(long, conflicts_with_all = ["old", "time"])]
    described: bool,
    /// Fail unless the file uses exactly these descriptions for its prefix, as printed by `scribe describe PREFIX --output json`
    #[arg(long, value_name = "FILE", conflicts_with = "old")]
    descriptions: Option<PathBuf>,
    /// With --query or --who, fail unless the file covers all entries appended up to this time
    #[arg(long, value_name = "TIME", value_parser = parse_moment, requires = "question")]
    up_to: Option<u64>,
    /// In a signed result, accept that this field occurs in no event (for example, in a month without errors), or that some events lack this role, such as @who; can be repeated
    ///
    /// @who:LOG accepts that only in one log. @events:LOG accepts the gaps that a source has recorded for a log, and @events those of all.
    #[arg(long, value_name = "FIELD", value_parser = signed::parse_may_lack, conflicts_with = "old")]
    may_lack: Vec<signed::MayLack>,
    /// In a signed result, accept up to this many versions that were erased on request and might have matched
    #[arg(long, value_name = "COUNT", conflicts_with = "old")]
    accept_erasures: Option<u64>,
    /// Fail unless the proof is for this key, such as invoices/7, written as `scribe list` prints it
    #[arg(long, value_name = "KEY", conflicts_with = "old")]
    entry_key: Option<std::ffi::OsString>,
    /// Fail unless the file lists the keys that start with this prefix or, with --query or --where, searches this prefix
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["old", "entry_key", "value"])]
    prefix: Option<std::ffi::OsString>,
    /// Fail unless the file shows the ledger as of this tree size
    #[arg(long, value_name = "SIZE", conflicts_with = "old")]
    at: Option<u64>,
    /// Fail unless the file is the result of a search for this field and value
    #[arg(long = "where", value_name = "FIELD=VALUE", value_parser = parse_condition, conflicts_with = "old")]
    condition: Option<Condition>,
    /// Fail unless the search covers all versions, not only current ones
    #[arg(long, conflicts_with = "old")]
    all: bool,
    /// Fail unless the search covers only current versions
    #[arg(long, conflicts_with_all = ["old", "all"])]
    current: bool,
    /// Fail unless the search's time range starts at this date (UTC) or time [with --query or --where: no start]
    #[arg(long, value_name = "TIME", value_parser = parse_moment, conflicts_with = "old")]
    from: Option<u64>,
    /// Fail unless the search's time range ends at this date or time, exclusive [with --query or --where: no end]
    #[arg(long, value_name = "TIME", value_parser = parse_moment, conflicts_with = "old")]
    until: Option<u64>,
    /// Fail unless the search reads event timestamps from this field
    #[arg(long, value_name = "FIELD", value_parser = FieldPath::parse, conflicts_with = "old")]
    time: Option<FieldPath>,
    /// Fail unless the search reads timestamps without a zone in this one, as in `scribe query`
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true, requires = "time")]
    zone: Option<String>,
    /// Fail unless the search uses only the ledger's own timestamps
    #[arg(long, conflicts_with_all = ["old", "time"])]
    ledger_time: bool,
    /// Fail unless the file includes the values of its results
    #[arg(long, conflicts_with = "old")]
    values: bool,
    /// Exit with code 4 if the result of a query or search may be incomplete, for example because some values were erased,
    /// or because its time range had not yet ended. Pass --conclusive=false to accept such a result [default: true]
    #[arg(long, value_name = "BOOL", conflicts_with = "old")]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    conclusive: Option<bool>,
    /// Write the search results as CSV to this file; use `-` for stdout. Cells that a spreadsheet would treat as
    /// formulas are prefixed with '
    #[arg(long, value_name = "FILE", conflicts_with = "old")]
    csv: Option<PathBuf>,
    /// Add a CSV column for this field of the values, with arrays and objects written as JSON; can be repeated
    #[arg(long, value_name = "FIELD", value_parser = FieldPath::parse, requires = "csv")]
    column: Vec<FieldPath>,
    /// Add a CSV column at the end for this metadata field, such as source-author; can be repeated
    #[arg(long, value_name = "NAME", requires = "csv")]
    metadata: Vec<String>,
    /// Add a final CSV column with the reason why each `erased` value is gone, such as request, retention or lost
    #[arg(long, requires = "csv")]
    ground: bool,
    /// Count the results by the value of this field, most frequent first; limited to 5,000,000 distinct values
    #[arg(long, value_name = "FIELD", value_parser = Field::parse_described)]
    #[arg(conflicts_with_all = ["old", "column", "metadata", "ground", "out_dir"])]
    count_by: Option<Field>,
    /// Write each result of a valid evidence file as INDEX.tlog-proof and INDEX.value, for other verifiers
    #[arg(long, value_name = "DIR", conflicts_with = "old")]
    out_dir: Option<PathBuf>,
    /// Fail unless an erasure in this file covers the entry: erasure.proof or erasures.jsonl
    #[arg(long, value_name = "FILE", conflicts_with = "old")]
    erasure: Option<PathBuf>,
    /// Fail unless this receipt reports the erasure as complete
    #[arg(long, value_name = "FILE", conflicts_with = "old")]
    done: Option<PathBuf>,
    /// File with the older checkpoint
    #[arg(long, value_name = "FILE", requires_all = ["new", "proof"])]
    old: Option<PathBuf>,
    /// File with the newer checkpoint
    #[arg(long, value_name = "FILE", requires = "old")]
    new: Option<PathBuf>,
    /// File with the consistency proof: the response to GET /v1/proofs/consistency, or one base64 hash per line
    #[arg(long, value_name = "FILE", requires = "old")]
    proof: Option<PathBuf>,
    #[command(flatten)]
    output: OutputArgs,
}

impl Arguments {
    fn insists_on_search(&self) -> bool {
        self.values || self.insists_on_question()
    }

    fn insists_on_question(&self) -> bool {
        let has_flag =
            self.all || self.current || self.ledger_time || self.conclusive == Some(true);
        let has_question = self.condition.is_some() || self.expects_signed_result();
        has_flag || has_question || self.time.is_some() || self.from.or(self.until).is_some()
    }

    fn expects_signed_result(&self) -> bool {
        self.expects_described()
            || self.descriptions.is_some()
            || self.query.is_some()
            || self.accept_erasures.is_some()
            || !self.may_lack.is_empty()
    }

    fn names(&self) -> NameFlags<'_> {
        NameFlags { who: &self.who, object: &self.object, described: self.described }
    }

    fn expects_described(&self) -> bool {
        self.names().is_described()
    }

    /// The last step, after the verdict and the table of a valid file.
    fn expect_conclusive(&self, is_conclusive: bool) -> Result<(), Failure> {
        (is_conclusive || self.conclusive == Some(false)).ok_or_else(Failure::inconclusive)
    }

    fn prints_csv(&self) -> bool {
        self.csv.as_ref().is_some_and(|csv| csv.as_os_str() == "-")
    }
}

/// # Errors
/// Exit 3 if the verification fails, exit 4 if the result is not conclusive, exit 1 if a file cannot be read.
pub(crate) fn run(mut arguments: Arguments) -> Result<(), Failure> {
    (arguments.vkey, arguments.policy) = or_variables(&arguments.vkey, &arguments.policy);
    let output = Output::new(arguments.output.output);
    let (vkey, policy) = (arguments.vkey.as_deref(), arguments.policy.as_deref());
    match (&arguments.receipt, &arguments.old, &arguments.new, &arguments.proof) {
        (Some(receipt), ..) => {
            let verified =
                verify_receipt(&arguments, receipt, trusted_policy(vkey, policy)?, output);
            if arguments.value.is_some() { verified } else { name_saved_pair(receipt, verified) }
        }
        (None, Some(old), Some(new), Some(proof)) => {
            verify_growth(old, new, proof, trust(vkey, policy)?.as_deref(), output)
        }
        _ => Err(Failure::user("pass a receipt, or --old, --new and --proof")),
    }
}

/// The clients save a value as FILE, and its receipt as FILE.tlog-proof. A user who names only one of them needs both.
fn name_saved_pair(path: &Path, verified: Result<(), Failure>) -> Result<(), Failure> {
    let named = path.to_string_lossy();
    let value = named.strip_suffix(".tlog-proof").unwrap_or(&named);
    let receipt = format!("{value}.tlog-proof");
    if !(Path::new(value).is_file() && Path::new(&receipt).is_file()) {
        return verified;
    }
    let hint =
        format!("to verify the value, pass `{receipt}` as the file, and `{value}` as --value");
    match verified {
        Err(failure) if value == named && failure.exit == Exit::Verification => {
            Err(Failure::verification(format!(
                "not verified: `{value}` is not a proof, but there is a receipt next to it"
            ))
            .hint(hint))
        }
        Ok(()) if value != named => {
            say(format_args!("hint: {hint}"));
            Ok(())
        }
        verified => verified,
    }
}

fn verify_receipt(
    arguments: &Arguments,
    path: &Path,
    policy: Option<Policy>,
    output: Output,
) -> Result<(), Failure> {
    let policy = policy.ok_or_else(|| nothing_trusted("a proof"))?;
    // The errors of a key speak of no policy.
    let trust: Trusted = match policy.log_keys().next().filter(|_| arguments.policy.is_none()) {
        Some(key) => Box::new(key.clone()),
        None => Box::new(policy.clone()),
    };
    // The file may be a pipe, which can be read only once.
    let (unread, mut head) = (|error| Failure::file("read", path, &error), Vec::new());
    let file = File::open(path).map_err(unread)?;
    (&file).take(HEAD_LENGTH).read_to_end(&mut head).map_err(unread)?;
    // A file that is compressed in another way than gzip is not thereby changed.
    if !head.starts_with(b"\x1f\x8b")
        && let Err(error) = scribe_convert::input::Text::open(&head[..], None)
    {
        return Err(unread(error));
    }
    let input = head.chain(file);
    if erasure::begins_list(&head) {
        return erasure::verify_list(arguments, path, input, trust.as_ref(), output);
    }
    if evidence::begins(&head) {
        expect_no_erasure(arguments, path)?;
        let file = EvidenceFile::open(path, input)?;
        if file.is_signed() {
            return signed::verify(arguments, file, policy, output);
        }
        return evidence::verify(arguments, file, trust.as_ref(), output);
    }
    let text = proof_text(path, input, ANSWER_LENGTH_MAX as u64)?;
    expect_no_search(arguments, path, &text)?;
    // The parser leaves the checkpoint at the end to the verifier, which would call an editor's change there damage.
    let ends_as_written = text.strip_prefix(text.trim_end()) == Some("\n");
    if ends_as_written && let Ok(answer) = Answer::parse(&text) {
        expect_no_erasure(arguments, path)?;
        return answers::verify(arguments, path, &answer, trust.as_ref(), output);
    }
    if let Some((_, found)) = changed_on_its_way(&text, Answer::parse) {
        let changed = Unreadable::<ReceiptError>::Changed(found);
        return Err(Failure::invalid(changed).hint("fetch the answer again, or undo that change"));
    }
    if arguments.prefix.is_some() || arguments.at.is_some() {
        return Err(Failure::invalid(format!(
            "`{}` is not an answer, which --prefix and --at require",
            path.display()
        ))
        .hint("`scribe prove --latest` writes answers"));
    }
    let receipt = parse_signed(&text, Receipt::parse).map_err(|error| match error {
        Unreadable::Other(error) => mismatch(path, &error),
        changed => Failure::invalid(changed).hint("fetch the receipt again, or undo that change"),
    })?;
    let entry = receipt.verify(trust.as_ref()).map_err(|error| mismatch(path, &error))?;

    let erased = erasure::verify(arguments, &receipt, &entry, trust.as_ref())?;

    // The entry is in the ledger. It is printed also if the other checks fail, so that the user sees what the receipt
    // proves.
    let checks = check_entry(arguments, &entry);
    let verdict = match (&checks, entry.get().kind) {
        (Ok(()), LeafKind::Put) if arguments.value.is_some() => "valid",
        (Ok(()), LeafKind::Put) => "valid (existence only: no value was checked)",
        (Ok(()), LeafKind::Delete) => "valid: the key was DELETED by this entry",
        (Ok(()), LeafKind::System) => "valid: a system entry, not written by a user",
        (Err(Check::Unread(_)), _) => "the entry is in the ledger; the value was NOT CHECKED",
        (Err(_), _) => "DOES NOT MATCH",
    };
    let value_checked = checks.is_ok() && arguments.value.is_some();
    let mut report = Report::new(&entry, verdict, checks.is_ok(), value_checked);
    // Only the value proves the metadata.
    if value_checked {
        report.metadata = metadata_of(&receipt);
    }
    if let Some(erased) = erased.filter(|_| checks.is_ok()) {
        (report.verdict, report.erasure) =
            (format!("valid: {}", erased.statement), Some(erased.view));
    }
    output.print(report.to_text(), &report)?;
    checks.map_err(|failed| failed.into_failure(path))
}

fn expect_no_erasure(arguments: &Arguments, path: &Path) -> Result<(), Failure> {
    match arguments.erasure.is_some() || arguments.done.is_some() {
        true => Err(Failure::user(format!(
            "--erasure and --done require the receipt of one entry, and `{}` is not one",
            path.display()
        ))),
        false => Ok(()),
    }
}

/// Refuses the flags of an evidence file for another proof, and a part of a search.
fn expect_no_search(arguments: &Arguments, path: &Path, text: &str) -> Result<(), Failure> {
    let Arguments { csv, out_dir, count_by, .. } = arguments;
    let (path, hint) = (
        path.display(),
        "`scribe query --out`, or `scribe prove` with --values, writes an evidence file",
    );
    if SearchAnswer::parse(text).is_ok() {
        return Err(Failure::user(format!(
            "`{path}` is one page of a search, without its entries"
        ))
        .hint(hint));
    }
    if arguments.insists_on_search() {
        return Err(
            Failure::invalid(format!("`{path}` is not the evidence of a search")).hint(hint)
        );
    }
    if csv.is_some() || out_dir.is_some() || count_by.is_some() {
        return Err(Failure::user(format!(
            "--csv, --out-dir and --count-by require an evidence file, and `{path}` is not one"
        ))
        .hint(hint));
    }
    Ok(())
}

enum Check {
    Mismatch(ReceiptError),
    Failed(Failure),
    Unread(Failure),
}

impl Check {
    fn into_failure(self, path: &Path) -> Failure {
        match self {
            Check::Mismatch(error) => mismatch(path, &error),
            Check::Failed(failure) | Check::Unread(failure) => failure,
        }
    }
}

fn check_entry(arguments: &Arguments, entry: &Included<Entry>) -> Result<(), Check> {
    if let Some(key) = &arguments.entry_key {
        let key = super::args::key_bytes(key, false).map_err(Check::Failed)?;
        entry.get().check_key(&key).map_err(Check::Mismatch)?;
    }
    let Some(path) = &arguments.value else {
        return Ok(());
    };
    if entry.get().kind != LeafKind::Put {
        return Err(Check::Failed(Failure::verification(format!(
            "value does not match: the entry is a {} and has no value",
            show_kind(entry.get().kind.into())
        ))));
    }
    let value = read_value(path)?;
    match entry.get().check_value(&value) {
        Err(error @ ReceiptError::Value { .. }) => Err(match nearly(entry.get(), &value) {
            Some(change) => Check::Failed(
                Failure::invalid(error).hint(format!("the value would match {change}")),
            ),
            None => Check::Mismatch(error),
        }),
        other => other.map(|_| ()).map_err(Check::Mismatch),
    }
}

/// A value from a file or a pipe. A value that is too long for any ledger does not match.
fn read_value(path: &Path) -> Result<Vec<u8>, Check> {
    let failed =
        |error: std::io::Error| Check::Unread(Failure::file("read the value", path, &error));
    let longest = limits::VALUE_LENGTH_CEILING;
    let mut value = Vec::new();
    let file = File::open(path).map_err(failed)?;
    file.take(longest as u64 + 1).read_to_end(&mut value).map_err(failed)?;
    if value.len() > longest {
        return Err(Check::Failed(Failure::verification(format!(
            "value does not match: a value has at most {longest} bytes, `{}` has more",
            path.display()
        ))));
    }
    Ok(value)
}

/// The usual change by an editor or git that would explain the difference, if there is one.
fn nearly(entry: &Entry, value: &[u8]) -> Option<&'static str> {
    let (mut unix, mut windows) = (Vec::new(), Vec::new());
    for (at, byte) in value.iter().enumerate() {
        if *byte == b'\r' && value.get(at + 1) == Some(&b'\n') {
            continue;
        }
        if *byte == b'\n' {
            windows.push(b'\r');
        }
        unix.push(*byte);
        windows.push(*byte);
    }
    let bare = |value: &[u8]| value.strip_suffix(b"\n").map(<[u8]>::to_vec);
    let variants = [
        (bare(value), "without its last newline"),
        (Some([value, b"\n"].concat()), "with one more newline at its end"),
        (bare(&unix), "with Unix line ends (LF) and without its last newline"),
        (Some(unix), "with Unix line ends (LF)"),
        (Some(windows), "with Windows line ends (CRLF)"),
        (
            value.strip_prefix("\u{feff}".as_bytes()).map(<[u8]>::to_vec),
            "without the byte order mark at its beginning",
        ),
    ];
    let mut variants = variants.into_iter();
    let found = variants.find(|(variant, _)| {
        variant.as_ref().is_some_and(|variant| entry.check_value(variant).is_ok())
    });
    found.map(|(_, change)| change)
}

/// The failure of a receipt, with the most likely cause as a hint.
fn mismatch(path: &Path, error: &ReceiptError) -> Failure {
    if let Some(quorum) = error.missing_cosignature() {
        return Failure::missing_cosignature(quorum);
    }
    let failure = Failure::invalid(error);
    match error {
        _ if error.needs_newer_version() => Failure::needs_newer(error),
        ReceiptError::EntryKey => failure.hint(
            "the receipt is valid, but for the entry shown above and not for the key you named",
        ),
        ReceiptError::Value { .. } => failure.hint(
            "this is not the value that was written, or the proof was changed",
        ),
        ReceiptError::Redacted => failure.hint("leave --value out to check existence only"),
        ReceiptError::Signature(_) | ReceiptError::Origin(_) => {
            failure.hint("is --vkey (or --policy) the one of the ledger that made the receipt, and of that time? `scribe policy show --former-keys` has replaced keys, too")
        }
        ReceiptError::Line { .. } | ReceiptError::TooLong { .. } => failure.hint(format!(
            "`{}` is not a receipt, or was changed; `scribe prove` writes receipts",
            path.display()
        )),
        _ => failure.hint("the receipt was changed or damaged"),
    }
}

#[derive(Serialize)]
struct Report {
    valid: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    index: u64,
    kind: &'static str,
    timestamp_ms: u64,
    time: String,
    value_checked: bool,
    leaf_hash: String,
    origin: String,
    tree_size: u64,
    root_hash: String,
    cosigners: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    erasure: Option<scribe_client::wire::ErasureView>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    metadata: BTreeMap<String, String>,
    #[serde(skip)]
    shown_key: String,
    #[serde(skip)]
    verdict: String,
}

impl Report {
    fn new(
        included: &Included<Entry>,
        verdict: &'static str,
        valid: bool,
        value_checked: bool,
    ) -> Report {
        let entry = included.get();
        let (key, key_base64) = scribe_client::wire::bytes::to_members(&entry.key);
        Report {
            valid,
            key,
            key_base64,
            index: included.index().get(),
            kind: show_kind(entry.kind.into()),
            timestamp_ms: entry.timestamp_ms,
            time: show_time(entry.timestamp_ms),
            value_checked,
            leaf_hash: entry.leaf_hash.to_hex(),
            origin: included.origin().to_owned(),
            tree_size: included.tree_size().get(),
            root_hash: included.root().to_hex(),
            cosigners: included.cosigners().iter().map(|cosigner| cosigner.name.clone()).collect(),
            erasure: None,
            metadata: BTreeMap::new(),
            shown_key: show_key(&entry.key),
            verdict: verdict.to_owned(),
        }
    }

    fn to_text(&self) -> String {
        let cosigners = cosigned_by(&self.cosigners);
        let pair = |(name, text): (_, &String)| format!("meta   {name}={}\n", readable::line(text));
        let metadata: String = self.metadata.iter().map(pair).collect();
        format!(
            "{}\nkey    {}\nindex  {}\nkind   {}\ntime   {}, by the ledger's clock\nledger {} (tree size {}{cosigners})\n{metadata}",
            self.verdict,
            self.shown_key,
            self.index,
            self.kind,
            self.time,
            show_origin(&self.origin),
            self.tree_size,
        )
    }
}

/// The end of a verdict's line; empty without cosigners.
fn cosigned_by(names: &[impl std::borrow::Borrow<str>]) -> String {
    if names.is_empty() { String::new() } else { format!(", cosigned by {}", names.join(", ")) }
}

#[derive(Serialize)]
struct Growth {
    valid: bool,
    origin: String,
    old_size: u64,
    new_size: u64,
    signatures_checked: bool,
}

fn verify_growth(
    old_path: &Path,
    new_path: &Path,
    proof_path: &Path,
    trust: Option<&dyn Trust>,
    output: Output,
) -> Result<(), Failure> {
    let old = read_checkpoint(old_path, trust)?;
    let new = read_checkpoint(new_path, trust)?;
    if old.origin != new.origin {
        return Err(Failure::verification(format!(
            "origin does not match: the old checkpoint is of `{}`, the new one of `{}`",
            old.origin, new.origin
        )));
    }
    let proof = read_proof(proof_path)?;
    consistency::verify(old.size, &old.root, new.size, &new.root, &proof)
        .map_err(|error| Failure::verification(format!("consistency does not match: {error}")))?;
    let growth = Growth {
        valid: true,
        origin: new.origin,
        old_size: old.size.get(),
        new_size: new.size.get(),
        signatures_checked: trust.is_some(),
    };
    let signatures = match growth.signatures_checked {
        true => "",
        false => " (signatures not checked: no --vkey or --policy)",
    };
    let text = format!(
        "valid{signatures}\norigin {}\nthe first {} entries are the same in the tree of {}\n",
        show_origin(&growth.origin),
        growth.old_size,
        growth.new_size
    );
    output.print(text, &growth)
}

fn read_checkpoint(path: &Path, trust: Option<&dyn Trust>) -> Result<Checkpoint, Failure> {
    let text = read_proof_text(path, SMALL_FILE_LENGTH_MAX)?;
    let failed = |error: String| {
        Failure::verification(format!("checkpoint `{}` does not match: {error}", path.display()))
    };
    let signed =
        parse_signed(&text, SignedCheckpoint::parse).map_err(|error| failed(error.to_string()))?;
    if let Some(trust) = trust {
        trust.evaluate(&signed).map_err(|error| match error {
            _ if error.is_unmet_quorum() => {
                let failure = Failure::missing_cosignature(&error);
                Failure {
                    message: format!("{} (`{}`)", failure.message, path.display()),
                    ..failure
                }
            }
            _ => failed(error.to_string()),
        })?;
    }
    Ok(signed.checkpoint().clone())
}

/// A proof as the node returns it (JSON), or one base64 hash per line.
fn read_proof(path: &Path) -> Result<Vec<Hash>, Failure> {
    let text = read_text(path, SMALL_FILE_LENGTH_MAX)?;
    if text.trim_start().starts_with('{') {
        let proof: scribe_client::wire::ConsistencyProof =
            scribe_client::wire::json::from_slice(text.as_bytes()).map_err(|error| {
                Failure::user(format!("`{}` is not a consistency proof: {error}", path.display()))
            })?;
        return Ok(proof.hashes.iter().map(|hash| Hash(hash.0)).collect());
    }
    let mut hashes = Vec::new();
    for (number, line) in text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty()) {
        hashes.push(Hash::from_base64(line.trim()).map_err(|error| {
            Failure::user(format!("`{}` line {}: {error}", path.display(), number + 1))
        })?);
    }
    Ok(hashes)
}
