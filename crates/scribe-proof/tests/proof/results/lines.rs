//! The lines of a file, as data that a test can change, and as text.

use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use scribe_proof::{
    LeafIndex, Metadata, Opening, Receipt, SigningKey, cosignature, sha256, sign_note,
};
use serde_json::{Value, json};

use super::ledger::{Head, PlainNote, Question, key_of};
use crate::common::{ORIGIN, ledger_key, naive_consistency, naive_inclusion, naive_root, node_key};

/// Signers have numbers. 1 to 3 are the nodes, and 4 and 5 are external witnesses.
pub const LEDGER: usize = 0;
/// A key with the ledger's name that no policy has.
pub const STRANGER: usize = 6;
pub const MAJORITY: [usize; 3] = [LEDGER, 1, 2];

static KEYS: LazyLock<[SigningKey; 7]> = LazyLock::new(|| {
    let outside = |name, seed| SigningKey::cosigner_from_seed(name, &[seed; 32]).unwrap();
    [
        ledger_key(),
        node_key(1),
        node_key(2),
        node_key(3),
        outside("witness.example", 4),
        outside("example.com/other/node/2", 5),
        SigningKey::from_seed(ORIGIN, &[6; 32]).unwrap(),
    ]
});

/// The policy that demands `needed` of the signers from 1 to `witnesses`.
pub fn policy_of(needed: usize, witnesses: usize) -> String {
    let names = &["node-1", "node-2", "node-3", "outside-1", "outside-2"][..witnesses];
    let mut text = format!("log {}\n", KEYS[LEDGER].verifier_key());
    for (name, key) in names.iter().zip(&KEYS[1..]) {
        text += &format!("witness {name} {}\n", key.verifier_key());
    }
    if needed == 0 {
        return text + "quorum none\n";
    }
    text + &format!("group some {needed} {}\nquorum some\n", names.join(" "))
}

#[derive(Clone, Debug, PartialEq)]
pub struct Page {
    pub note: PlainNote,
    /// Who has signed which note.
    pub signatures: Vec<(usize, PlainNote)>,
    /// The line's member of this name.
    pub details: Option<String>,
}

impl Page {
    pub fn signed(note: PlainNote, signers: &[usize]) -> Box<Page> {
        Box::new(Page {
            signatures: signers.iter().map(|signer| (*signer, note.clone())).collect(),
            details: (note.question.rules == 3).then(|| note.more.details_text()),
            note,
        })
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct EntryLine {
    pub head: Head,
    pub index: u64,
    pub code: u8,
    pub value: Option<Vec<u8>>,
    pub is_redacted: bool,
}

impl EntryLine {
    pub fn new(head: Head, index: u64, code: u8) -> EntryLine {
        let is_redacted = matches!(code, 1 | 2);
        EntryLine {
            head,
            index,
            code,
            value: (!is_redacted).then(|| head.value(index)),
            is_redacted,
        }
    }

    fn to_json(&self) -> Value {
        let opening =
            Opening { salt: [self.index as u8; 16], metadata: Metadata::EMPTY_ENCODING.into() };
        let receipt = Receipt {
            leaf: self.head.leaf(self.index),
            opening: (!self.is_redacted).then_some(opening),
            index: LeafIndex::new(self.index),
            proof: naive_inclusion(self.index as usize, self.head.hashes()),
            checkpoint_note: String::new(),
        };
        // In alphabetical order, so that no feature of serde_json changes the text.
        let mut line = json!({ "code": self.code, "entry": receipt.to_text() });
        if let Some(value) = &self.value {
            match str::from_utf8(value) {
                Ok(text) => line["value"] = text.into(),
                Err(_) => line["value_base64"] = STANDARD.encode(value).into(),
            }
        }
        line
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum Line {
    Query(Question),
    /// The first line of the file of one value: key and leaf index.
    OneValue(&'static str, u64),
    Checkpoint(Head, Vec<usize>),
    Page(Box<Page>),
    Entry(EntryLine),
    End,
}

impl Question {
    pub fn to_line(self) -> String {
        let fields = [
            ("scribe_evidence", json!(self.version)),
            ("proves", json!("query")),
            ("rules", json!(self.rules)),
            ("prefix", json!(self.prefix)),
            ("filter", json!(self.filter)),
            ("time", json!(self.time)),
            ("from_ms", json!(self.from_ms)),
            ("until_ms", json!(self.until_ms)),
            ("since", json!(self.since)),
            ("appended_since_ms", json!(self.appended_since_ms)),
            ("at", json!(self.at)),
            ("as_of_ms", json!(self.as_of_ms)),
            ("limit", json!(self.limit)),
            ("oldest_first", json!(self.oldest_first)),
            ("undecided", json!(self.undecided)),
        ];
        let streams =
            self.streams.map(|it| format!(",\"streams\":{}", it.to_json())).unwrap_or_default();
        let last = match (self.rules, self.streams, self.has_zone) {
            (3, Some(_), _) => {
                format!(",\"sessions\":{}", json!(Vec::from_iter(self.listed_sessions())))
            }
            (3, None, true) => r#","zone":{"name":"UTC","offsets":[[0,0]]}"#.into(),
            (3, None, false) => r#","zone":null"#.into(),
            _ => String::new(),
        };
        format!(
            "{{{}{streams}{last}}}",
            fields.map(|(name, value)| format!("\"{name}\":{value}")).join(",")
        )
    }

    /// The true notes between these leaf indexes, which are in the file's order.
    pub fn notes(self, cuts: &[u64]) -> Vec<PlainNote> {
        cuts.windows(2)
            .map(|ends| self.scan(self.head(), ends[0].min(ends[1])..ends[0].max(ends[1])))
            .collect()
    }
}

impl PlainNote {
    pub fn to_text(&self) -> String {
        let listed = self
            .listed
            .iter()
            .flat_map(|(index, code)| index.to_be_bytes().into_iter().chain([*code]));
        let mut lines = vec![
            "scribe-ledger/result/v1".into(),
            format!("origin {}", self.head.origin),
            format!("tree {} {}", self.head.size, naive_root(self.head.hashes()).to_base64()),
            format!("question {}", sha256(self.question.to_line().as_bytes()).to_base64()),
            format!("range {} {}", self.range.start, self.range.end),
            format!("listed {} {}", self.listed.len(), sha256(&Vec::from_iter(listed)).to_base64()),
            format!("counts {}", self.counts.map(|count| count.to_string()).join(" ")),
            format!("erased {} {}", self.erased[0], self.erased[1]),
            format!("empty {}", u8::from(self.is_empty)),
        ];
        if self.question.rules == 3 {
            lines.extend([
                format!("totals {} {}", self.more.erased_results, self.more.gaps),
                format!("names {}", self.more.names.map(|count| count.to_string()).join(" ")),
                format!("details {}", sha256(self.more.details_text().as_bytes()).to_base64()),
            ]);
        }
        lines.extend(
            self.fields
                .iter()
                .map(|(events, objects, name)| format!("field {events} {objects} {name}")),
        );
        lines.join("\n") + "\n"
    }
}

/// A majority signs these notes, whatever they say. Each gets its checkpoint and its entries.
pub fn result_lines(notes: &[PlainNote]) -> Vec<Line> {
    let mut lines = vec![Line::Query(notes[0].question)];
    let mut head = None;
    for note in notes {
        if head.replace(note.head) != Some(note.head) {
            lines.push(Line::Checkpoint(note.head, MAJORITY.into()));
        }
        lines.push(Line::Page(Page::signed(note.clone(), &MAJORITY)));
        lines.extend(
            note.listed
                .iter()
                .map(|(index, code)| Line::Entry(EntryLine::new(note.head, *index, *code))),
        );
    }
    lines.push(Line::End);
    lines
}

pub fn value_lines(head: Head, index: u64) -> Vec<Line> {
    vec![
        Line::OneValue(key_of(index), index),
        Line::Checkpoint(head, MAJORITY.into()),
        Line::Entry(EntryLine::new(head, index, 0)),
        Line::End,
    ]
}

fn signature_line(signer: usize, text: &str) -> String {
    let signature = match signer {
        LEDGER | STRANGER => sign_note(text, &[&KEYS[signer]]).unwrap().signatures.remove(0),
        _ => cosignature::sign(text, &KEYS[signer], 1_790_000_000).unwrap(),
    };
    format!("{}\n", signature.to_line().trim_end())
}

/// Each checkpoint gets the consistency proof that its place needs.
pub fn text_of(lines: &[Line]) -> String {
    let mut largest = None;
    let texts = lines.iter().map(|line| match line {
        Line::Query(question) => question.to_line(),
        Line::OneValue(key, index) => {
            format!(r#"{{"scribe_evidence":2,"proves":"entry","key":"{key}","index":{index}}}"#)
        }
        Line::Checkpoint(head, signers) => {
            let mut pair = [largest.unwrap_or(*head), *head];
            pair.sort_by_key(|head| head.size);
            largest = Some(pair[1]);
            let proof = naive_consistency(pair[0].size as usize, pair[1].hashes());
            let proof = STANDARD.encode(Vec::from_iter(proof.iter().flat_map(|hash| hash.0)));
            let text = format!(
                "{}\n{}\n{}\n",
                head.origin,
                head.size,
                naive_root(head.hashes()).to_base64()
            );
            let block: String =
                signers.iter().map(|signer| signature_line(*signer, &text)).collect();
            json!({ "checkpoint": format!("{text}\n{block}"), "consistency": proof }).to_string()
        }
        Line::Page(page) => {
            let Page { note, signatures, details } = &**page;
            let block: String = signatures
                .iter()
                .map(|(signer, note)| signature_line(*signer, &note.to_text()))
                .collect();
            let details = details.as_ref().map(|text| format!(",\"details\":{}", json!(text)));
            let result = json!(format!("{}\n{block}", note.to_text()));
            format!("{{\"result\":{result}{}}}", details.unwrap_or_default())
        }
        Line::Entry(entry) => entry.to_json().to_string(),
        Line::End => r#"{"end":true}"#.into(),
    });
    texts.map(|text| text + "\n").collect()
}
