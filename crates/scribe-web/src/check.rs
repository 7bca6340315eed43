//! Answers the page in JSON: whom the user trusts, what the receipt proves, and whether a value belongs to it.
//!
//! `scribe-proof` decides everything. Numbers are text, because JavaScript's are exact only up to 2^53.

mod coverage;
mod erasures;
mod events;
mod evidence;
mod indent;
mod search;
mod signed;
mod table;
mod text;

use scribe_proof::answer::{ANSWER_LENGTH_MAX, Found};
use scribe_proof::order_file::OrderVerdict;
use scribe_proof::policy::POLICY_LENGTH_MAX;
use scribe_proof::{
    Answer, AnswerError, AsOf, CheckpointError, Claim, CommitmentHasher, Entry, Hash, Included,
    KEY_LENGTH_MAX, KeyType, LeafKind, Metadata, Policy, PolicyError, PolicyReport, Prev, Question,
    Receipt, ReceiptError, SearchAnswer, SignedCheckpoint, SystemKind, Trust, VerifierKey,
    cosignature, readable,
};
use sha2::{Digest as _, Sha256};

use crate::json::Json;

/// Longest piece of a value or an evidence file, in bytes.
const PIECE_LENGTH_MAX: usize = 1024 * 1024;

/// The inputs from the page. The numbers are those of [`crate::reserve`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Input {
    /// The receipt or answer, as in its file.
    Receipt,
    /// The ledger's verifier key, or a policy.
    Trust,
    /// The key that the entry must have, as `scribe` shows it; of a list, what its keys must begin with.
    EntryKey,
    /// A piece of the value, or of an evidence file.
    Piece,
    /// The fields, roles and gaps that the reader of a signed result accepts, one in each line.
    MayLack,
    /// The number of erased versions that the reader of a signed result accepts, in decimal.
    AcceptedErasures,
    /// The words that a row of the table must have.
    Search,
    /// The fields that the table and the CSV file have as columns, one in each line.
    Columns,
}

impl Input {
    /// The input with this number.
    pub fn from_number(number: u32) -> Option<Input> {
        match number {
            0 => Some(Input::Receipt),
            1 => Some(Input::Trust),
            2 => Some(Input::EntryKey),
            3 => Some(Input::Piece),
            4 => Some(Input::MayLack),
            5 => Some(Input::AcceptedErasures),
            6 => Some(Input::Search),
            7 => Some(Input::Columns),
            _ => None,
        }
    }

    /// Longest input, in bytes: one more than valid, so that the verifier itself reports a text that is too long.
    pub fn longest(self) -> usize {
        match self {
            Input::Receipt => ANSWER_LENGTH_MAX + 1,
            Input::Trust => POLICY_LENGTH_MAX + 1,
            // In quotes, a control character takes six bytes.
            Input::EntryKey => 2 + 6 * KEY_LENGTH_MAX,
            Input::Piece
            | Input::MayLack
            | Input::AcceptedErasures
            | Input::Search
            | Input::Columns => PIECE_LENGTH_MAX,
        }
    }
}

/// The inputs, and what the last calls found.
#[derive(Debug, Default)]
pub struct Session {
    inputs: [Vec<u8>; 8],
    trust: Option<Trusted>,
    entry: Option<Included<Entry>>,
    hasher: Option<CommitmentHasher>,
    digest: Sha256,
    reading: Option<evidence::Reading>,
    /// The files of orders that `trust` has verified.
    orders: Vec<OrderVerdict>,
    /// It is set only when a whole file is valid.
    table: Option<events::EventTable>,
    answer: String,
}

#[derive(Debug, Clone)]
enum Trusted {
    Key(VerifierKey),
    Policy(Policy),
}

impl Trust for Trusted {
    fn evaluate(&self, checkpoint: &SignedCheckpoint) -> Result<PolicyReport, PolicyError> {
        match self {
            Trusted::Key(key) => key.evaluate(checkpoint),
            Trusted::Policy(policy) => policy.evaluate(checkpoint),
        }
    }
}

impl Trusted {
    fn to_policy(&self) -> Result<Policy, PolicyError> {
        match self {
            Trusted::Key(key) => Policy::from_key(key.clone()),
            Trusted::Policy(policy) => Ok(policy.clone()),
        }
    }

    /// Reads a ledger key (one word) or a policy (several).
    fn parse(text: &str) -> Result<Trusted, String> {
        let text_trimmed = text.trim();
        if text_trimmed.is_empty() {
            return Err("is empty".to_owned());
        }
        if text_trimmed.contains(char::is_whitespace) {
            let policy = Policy::parse(text).map_err(|error| error.to_string())?;
            return Ok(Trusted::Policy(policy));
        }
        let key = VerifierKey::parse(text_trimmed).map_err(|error| error.to_string())?;
        if key.key_type() != KeyType::Ed25519 {
            return Err(format!(
                "key {} belongs to a node or witness, not to the ledger; hint: give the ledger's key or a policy",
                key.name()
            ));
        }
        Ok(Trusted::Key(key))
    }
}

type Members = Vec<(&'static str, Json)>;

/// The answer for a file that is rejected. `cause` may show that the file need not be changed: `unmet` is the quorum if only
/// cosignatures are missing, and `other_ledger` is the file's ledger if the user trusts no ledger of that name.
fn refusal(step: &'static str, error: impl ToString, cause: Option<&ReceiptError>) -> Members {
    let other_ledger = match cause {
        Some(ReceiptError::Origin(
            PolicyError::UnknownOrigin { found }
            | PolicyError::Checkpoint(CheckpointError::OtherOrigin { found, .. }),
        )) => Some(found),
        _ => None,
    };
    vec![
        ("ok", Json::Flag(false)),
        ("step", Json::text(step)),
        ("error", Json::text(error)),
        ("unmet", Json::maybe(cause.and_then(ReceiptError::missing_cosignature))),
        (
            "too_few_listed",
            Json::Flag(matches!(
                cause,
                Some(ReceiptError::Signature(scribe_proof::PolicyError::TooFewListed { .. }))
            )),
        ),
        ("other_ledger", Json::maybe(other_ledger)),
    ]
}

fn cause_of(error: &AnswerError) -> Option<&ReceiptError> {
    if let AnswerError::Receipt(cause) = error { Some(cause) } else { None }
}

impl Session {
    /// Makes a buffer for an input, and forgets what was found from the earlier one.
    pub fn reserve(&mut self, input: Input, length: usize) -> Option<&mut Vec<u8>> {
        if length > input.longest() {
            return None;
        }
        if !matches!(input, Input::Piece | Input::Search | Input::Columns) {
            self.entry = None;
            self.hasher = None;
            self.reading = None;
        }
        if input == Input::Trust {
            self.trust = None;
            self.orders.clear();
        }
        let place = &mut self.inputs[input as usize];
        place.clear();
        place.resize(length, 0);
        Some(place)
    }

    /// The last answer.
    pub fn answer(&self) -> &str {
        &self.answer
    }

    fn tell(&mut self, members: Vec<(&'static str, Json)>) {
        self.answer.clear();
        Json::Object(members).write(&mut self.answer);
    }

    fn fail(&mut self, step: &'static str, error: impl ToString) {
        self.tell(refusal(step, error, None));
    }

    /// See [`crate::digest_begin`]. Answers `{ok, sha256}`.
    pub fn digest_begin(&mut self) {
        self.digest.reset();
        self.inputs[Input::Piece as usize].clear();
        self.digest_piece();
    }

    /// See [`crate::digest_piece`]. Answers `{ok, sha256}`.
    pub fn digest_piece(&mut self) {
        self.digest.update(&self.inputs[Input::Piece as usize]);
        let hash = Hash(self.digest.clone().finalize().into());
        self.tell(vec![("ok", Json::Flag(true)), ("sha256", Json::text(hash.to_hex()))]);
    }

    /// See [`crate::read_trust`]. Answers `{ok, kind, owners, logs, witnesses, rules, quorum}`.
    pub fn read_trust(&mut self) {
        let bytes = &self.inputs[Input::Trust as usize];
        let trusted = match std::str::from_utf8(bytes) {
            Ok(text) => Trusted::parse(text),
            Err(error) => Err(format!("is not text at byte {}", error.valid_up_to())),
        };
        match trusted {
            Ok(trusted) => {
                self.tell(describe(&trusted));
                self.trust = Some(trusted);
            }
            Err(error) => self.fail("trust", error),
        }
    }

    /// See [`crate::verify`]. Answers `{ok, entry, checkpoint, cosigned}`, or `{ok: false, step, error}` with step
    /// `trust`, `receipt`, `inclusion`, `origin`, `signature`, `later` or `key`. With step `key` the receipt is
    /// valid, and the entry is answered as well.
    pub fn verify(&mut self, has_key: bool) {
        self.entry = None;
        self.hasher = None;
        let Some(trusted) = &self.trust else {
            return self.fail("trust", "say whom you trust first");
        };
        let text = match std::str::from_utf8(&self.inputs[Input::Receipt as usize]) {
            Ok(text) => text,
            Err(error) => {
                let error = format!("receipt is not text at byte {}", error.valid_up_to());
                return self.fail("receipt", error);
            }
        };
        let cosigned = cosigned(trusted, &scribe_proof::restore_proof_text(text));
        if let Ok(answer) = Answer::parse(text) {
            let found = self.verify_answer(trusted, &answer, has_key);
            return self.tell_answer(answer.question(), found, cosigned);
        }
        if SearchAnswer::parse(text).is_ok() {
            let error =
                "this is one page of a search, without its entries: ask for the evidence file";
            return self.fail("receipt", error);
        }
        let receipt = match Receipt::parse(text) {
            Ok(receipt) => receipt,
            Err(error) => {
                let mended = readable::without_edits(text);
                let changed = mended.filter(|(mended, _)| Receipt::parse(mended).is_ok());
                return match changed {
                    Some((_, found)) => self.fail("receipt", format!("the file has {found}")),
                    None => self.fail("receipt", error),
                };
            }
        };
        let entry = match receipt.verify(trusted) {
            Ok(entry) => entry,
            Err(error) => {
                let refused = refusal(error.step(), &error, Some(&error));
                return self.tell([refused, vec![("cosigned", cosigned)]].concat());
            }
        };
        let mut members = vec![
            ("entry", describe_entry(&entry)),
            ("checkpoint", describe_checkpoint(&entry)),
            ("cosigned", cosigned),
        ];
        let key = match has_key {
            true => readable::read_key(&self.inputs[Input::EntryKey as usize])
                .map_err(|error| error.to_string())
                .and_then(|key| entry.check_key(&key).map_err(|error| error.to_string())),
            false => Ok(()),
        };
        members.push(("ok", Json::Flag(key.is_ok())));
        match key {
            Ok(()) => self.entry = Some(entry),
            Err(error) => {
                members.push(("step", Json::text("key")));
                members.push(("error", Json::text(error)));
            }
        }
        self.tell(members);
    }

    fn verify_answer(
        &self,
        trusted: &Trusted,
        answer: &Answer,
        has_key: bool,
    ) -> Result<AsOf<Found>, Members> {
        let mut question = answer.question().clone();
        if has_key {
            let key = readable::read_key(&self.inputs[Input::EntryKey as usize]);
            let key = key.map_err(|error| refusal("question", error, None))?;
            question = match question.claim() {
                Claim::Latest => Question::latest(&key),
                Claim::History => Question::history(&key, question.since()),
                Claim::List => Question::prefix(&key),
            };
        }
        let found = answer.verify(trusted, &question, Some(answer.at()));
        found.map_err(|error| refusal(error.step(), &error, cause_of(&error)))
    }

    /// Tells the page what an answer proves: as for a receipt, and `answer` `{claim, at, key, end, since, versions}`. There
    /// is an `entry` only if the answer proves one latest version. An error may also have the step `question`, `state`,
    /// `complete` or `version`.
    fn tell_answer(
        &mut self,
        question: &Question,
        found: Result<AsOf<Found>, Members>,
        cosigned: Json,
    ) {
        let found = match found {
            Ok(found) => found,
            Err(mut refused) => {
                refused.extend([("cosigned", cosigned), ("answer", Json::Flag(true))]);
                return self.tell(refused);
            }
        };
        let versions = found.versions.iter().map(|version| {
            Json::Object(vec![
                ("key", Json::text(readable::show_key(&version.key))),
                ("index", Json::text(version.index)),
                ("kind", Json::text(kind_name(version.kind, None))),
            ])
        });
        let answer = Json::Object(vec![
            ("claim", Json::text(question.claim().name())),
            ("at", Json::text(found.at())),
            ("key", Json::text(readable::show_key(question.key()))),
            ("end", Json::maybe(question.end().map(readable::show_key))),
            ("since", Json::text(question.since())),
            ("versions", Json::List(versions.collect())),
        ]);
        let mut members = vec![
            ("ok", Json::Flag(true)),
            ("answer", answer),
            ("checkpoint", describe_checkpoint(found.state())),
            ("cosigned", cosigned),
        ];
        if let Some(entry) = found.into_inner().entry {
            members.push(("entry", describe_entry(&entry)));
            self.entry = Some(entry);
        }
        self.tell(members);
    }

    /// See [`crate::value_begin`]. Answers `{ok}`, or an error with step `value`.
    pub fn value_begin(&mut self, length: u64) {
        self.hasher = None;
        let Some(entry) = &self.entry else {
            return self.fail("value", "verify the receipt first");
        };
        if entry.kind != LeafKind::Put {
            let error = format!(
                "the entry is a {} and has no value",
                kind_name(entry.kind, entry.system_kind)
            );
            return self.fail("value", error);
        }
        match entry.value_hasher(length) {
            Ok(hasher) => {
                self.hasher = Some(hasher);
                self.tell(vec![("ok", Json::Flag(true))]);
            }
            Err(error) => self.fail("value", error),
        }
    }

    /// See [`crate::value_piece`]. Gives no answer.
    pub fn value_piece(&mut self) {
        if let Some(hasher) = &mut self.hasher {
            hasher.update(&self.inputs[Input::Piece as usize]);
        }
    }

    /// See [`crate::value_end`]. Answers `{ok, content_type, pairs}`, or an error with step `value`.
    pub fn value_end(&mut self) {
        let (Some(entry), Some(hasher)) = (&self.entry, self.hasher.take()) else {
            return self.fail("value", "no value was started");
        };
        let computed = match hasher.finish() {
            Ok(computed) => computed,
            Err(error) => return self.fail("value", error),
        };
        match entry.check_commitment(computed) {
            Ok(metadata) => {
                let mut members = describe_metadata(metadata);
                members.push(("ok", Json::Flag(true)));
                self.tell(members);
            }
            Err(error) => self.fail("value", error),
        }
    }
}

fn describe(trusted: &Trusted) -> Vec<(&'static str, Json)> {
    let key = |name: &str, key: &VerifierKey| {
        Json::Object(vec![
            ("name", Json::text(name)),
            ("key_name", Json::text(key.name())),
            ("key", Json::text(key)),
        ])
    };
    let policy = trusted.to_policy();
    let owners = policy.iter().flat_map(Policy::owner_keys).map(|it| key(it.name(), it)).collect();
    let (kind, logs, witnesses, rules, quorum) = match trusted {
        Trusted::Key(log) => ("key", vec![key(log.name(), log)], vec![], vec![], "none".to_owned()),
        Trusted::Policy(policy) => {
            let logs = policy.log_keys().map(|log| key(log.name(), log)).collect();
            let witnesses = policy.witness_keys().map(|(name, witness)| key(name, witness));
            ("policy", logs, witnesses.collect(), rules(policy), policy.quorum_name().to_owned())
        }
    };
    vec![
        ("ok", Json::Flag(true)),
        ("kind", Json::text(kind)),
        ("owners", Json::List(owners)),
        ("logs", Json::List(logs)),
        ("witnesses", Json::List(witnesses)),
        ("rules", Json::List(rules)),
        ("quorum", Json::text(quorum)),
    ]
}

/// The policy's groups, from its text: `group <name> <threshold> <member>...`.
fn rules(policy: &Policy) -> Vec<Json> {
    let text = policy.to_text();
    let groups = text.lines().filter_map(|line| line.strip_prefix("group "));
    groups
        .filter_map(|group| {
            let mut words = group.split(' ');
            let (name, threshold) = (words.next()?, words.next()?);
            let members = words.map(Json::text).collect();
            Some(Json::Object(vec![
                ("name", Json::text(name)),
                ("threshold", Json::text(threshold)),
                ("members", Json::List(members)),
            ]))
        })
        .collect()
}

/// Who cosigned a receipt's checkpoint, and when. The receipt may be invalid.
fn cosigned(trusted: &Trusted, receipt: &str) -> Json {
    // The checkpoint stands behind the first empty line.
    let signed =
        receipt.split_once("\n\n").and_then(|(_, note)| SignedCheckpoint::parse(note).ok());
    let (Trusted::Policy(policy), Some(signed)) = (trusted, signed) else {
        return Json::Null;
    };
    let policy = policy.applied_to(&signed);
    // A cosignature that does not fit refuses the whole receipt, and is reported there.
    let found = policy.witness_keys().filter_map(|(name, key)| {
        Some(describe_cosigner(name, key.name(), cosignature::find(signed.note(), key).ok()??))
    });
    Json::List(found.collect())
}

fn describe_cosigners(report: &PolicyReport) -> Json {
    let all = report.cosigners.iter();
    Json::List(all.map(|it| describe_cosigner(&it.name, &it.key_name, it.timestamp_s)).collect())
}

fn describe_cosigner(name: &str, key_name: &str, timestamp_s: u64) -> Json {
    Json::Object(vec![
        ("name", Json::text(name)),
        ("key_name", Json::text(key_name)),
        ("time", Json::text(timestamp_s)),
    ])
}

fn describe_entry(included: &Included<Entry>) -> Json {
    let entry = included.get();
    let prev = match entry.prev {
        Prev::None => Json::text("none"),
        Prev::NotAsserted => Json::Null,
        Prev::Version(index) => Json::text(index),
    };
    Json::Object(vec![
        ("key", Json::text(readable::show_key(&entry.key))),
        ("index", Json::text(included.index())),
        ("kind", Json::text(kind_name(entry.kind, entry.system_kind))),
        ("timestamp_ms", Json::text(entry.timestamp_ms)),
        ("author", Json::text(readable::show_key(&entry.author))),
        ("previous", prev),
        ("transaction_position", Json::text(entry.transaction_position)),
        ("transaction_length", Json::text(entry.transaction_length)),
        ("leaf_hash", Json::text(entry.leaf_hash)),
        ("says", Json::maybe(erasures::said_by(entry))),
        ("redacted", Json::Flag(entry.kind != LeafKind::System && entry.is_redacted())),
    ])
}

fn describe_metadata(metadata: &Metadata) -> Vec<(&'static str, Json)> {
    let pairs = metadata.pairs.iter().map(|(name, value)| {
        Json::Object(vec![("name", Json::text(name)), ("value", Json::text(value))])
    });
    vec![
        ("content_type", Json::text(&metadata.content_type)),
        ("pairs", Json::List(pairs.collect())),
    ]
}

fn describe_checkpoint(included: &Included<Entry>) -> Json {
    Json::Object(vec![
        ("origin", Json::text(included.origin())),
        ("tree_size", Json::text(included.tree_size())),
        ("root_hash", Json::text(included.root())),
        ("signed_by", Json::text(&included.report().log)),
        ("is_listed", Json::Flag(included.report().serial > 0)),
    ])
}

fn kind_name(kind: LeafKind, system: Option<SystemKind>) -> &'static str {
    match (kind, system) {
        (LeafKind::Put, _) => "put",
        (LeafKind::Delete, _) => "delete",
        (LeafKind::System, Some(SystemKind::Genesis)) => "system (genesis)",
        (LeafKind::System, Some(SystemKind::LedgerKey)) => "system (ledger key)",
        (LeafKind::System, Some(SystemKind::NodeKey)) => "system (node key)",
        (LeafKind::System, Some(SystemKind::Access)) => "system (access)",
        (LeafKind::System, _) => "system",
    }
}

#[cfg(test)]
mod tests;
