//! Forged answers: a prover that shows any choice of true records, for any question, under any state.
//!
//! The plain checker knows all records, so it compares instead of hashing. What it accepts must be what the versions
//! of all keys say.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use scribe_proof::policy::{Checked, PolicyReport, Trust as _};
use scribe_proof::{
    Answer, Checkpoint, Hash, Leaf, LeafIndex, LeafKind, MemoryTree, Question, SignedCheckpoint,
    SigningKey, SystemKind, TreeSize, inclusion, leaf_hash, node_hash,
};

use crate::forge::Forger;
use crate::forge::flaws::AnswerFlaw;
use crate::forge::plain::number_text;
use crate::forge::rng::Rng;
use crate::forge::trees::split;

const LEAVES: u64 = 42_020;
/// Covered size, index of the state entry, and size of the checkpoint.
const STATES: [(u64, u64, u64); 7] = [
    (42_000, 42_010, 42_011),
    (41_800, 42_019, 42_020),
    (5_500, 5_530, 5_531),
    (5_119, 5_121, 5_122),
    (40, 41, 42),
    // Others follow the state in its checkpoint.
    (5_500, 5_530, 5_540),
    (40, NO_STATE, 51),
];
/// The index of an entry that is no state.
const NO_STATE: u64 = 50;

/// Subtype, key, index, kind.
type Record = (u16, Vec<u8>, u64, u8);

struct Run {
    leaves: Range<u64>,
    records: Vec<Record>,
    /// The hash of each inner node, by the place where its right half begins.
    hashes: Vec<OnceCell<Hash>>,
}

impl Run {
    fn new(leaves: Range<u64>, all: &[Record]) -> Run {
        let mut records = all[leaves.start as usize..leaves.end as usize].to_vec();
        records.sort();
        Run { leaves, hashes: vec![OnceCell::new(); records.len()], records }
    }

    fn hash(&self, low: u64, high: u64) -> Hash {
        if high - low == 1 {
            return leaf_hash(&record_bytes(&self.records[low as usize]));
        }
        let middle = low + split(high - low);
        let hash = || node_hash(&self.hash(low, middle), &self.hash(middle, high));
        *self.hashes[middle as usize].get_or_init(hash)
    }

    /// The hashes beside these ascending places, left to right.
    fn proof(&self, low: u64, high: u64, places: &[u64], out: &mut Vec<Hash>) {
        if places.is_empty() {
            out.push(self.hash(low, high));
        } else if high - low > 1 {
            let middle = low + split(high - low);
            let (left, right) = places.split_at(places.partition_point(|place| *place < middle));
            self.proof(low, middle, left, out);
            self.proof(middle, high, right, out);
        }
    }

    /// The first place that is not before a record.
    fn find(&self, subtype: u16, key: &[u8], index: u64) -> u64 {
        let wanted = (subtype, key, index);
        self.records.partition_point(|record| (record.0, &record.1[..], record.2) < wanted) as u64
    }
}

fn record_bytes((subtype, key, index, kind): &Record) -> Vec<u8> {
    let length = (key.len() as u16).to_be_bytes();
    [&[2], &subtype.to_be_bytes()[..], &length, key, &index.to_be_bytes(), &[*kind]].concat()
}

/// The runs at a covered size: for each power of eight its last multiple that a quarter of it follows.
fn plain_runs(covered: u64) -> Vec<Range<u64>> {
    let mut cuts = vec![0, covered];
    for width in [4_096, 32_768] {
        cuts.extend(
            (0..=covered).step_by(width as usize).filter(|cut| cut + width / 4 <= covered).last(),
        );
    }
    cuts.sort_unstable();
    cuts.dedup();
    cuts.windows(2).map(|cut| cut[0]..cut[1]).collect()
}

struct State {
    covered: u64,
    index: u64,
    size: u64,
    is_state: bool,
    proof: Vec<Hash>,
    note: String,
    /// No case changes a checkpoint, so its signature is checked once. Other forgers attack signatures.
    checked: (SignedCheckpoint, PolicyReport),
    runs: Vec<Run>,
}

/// A question as plain fields, and the size it is about.
#[derive(Clone, Debug, PartialEq)]
pub struct Asked {
    claim: u8,
    subtype: u16,
    since: u64,
    key: Vec<u8>,
    end: Vec<u8>,
    at: u64,
}

impl Asked {
    fn question(&self) -> Question {
        let end = Some(&self.end[..]).filter(|end| !end.is_empty());
        let question = match self.claim {
            1 => Question::latest(&self.key),
            2 => Question::history(&self.key, LeafIndex::new(self.since)),
            _ => Question::list(&self.key, end),
        };
        match self.subtype {
            0 => question,
            _ => question.about(SystemKind::NodeKey),
        }
    }

    /// The first record asked for, and the first behind them.
    fn range(&self, run: &Run) -> Range<u64> {
        let behind = match (self.claim, &self.end[..]) {
            (3, []) => run.find(self.subtype + 1, b"", 0),
            (3, end) => run.find(self.subtype, end, 0),
            _ => run.find(self.subtype, &self.key, self.at),
        };
        match self.claim {
            1 => behind..behind,
            2 => run.find(self.subtype, &self.key, self.since)..behind,
            _ => run.find(self.subtype, &self.key, 0)..behind,
        }
    }
}

/// What is shown of one run.
#[derive(Clone, PartialEq)]
struct Shown {
    run: usize,
    places: Vec<u64>,
    /// Instead of the records at these places.
    changed: Option<(usize, Record)>,
    spoiled: bool,
}

#[derive(Clone, PartialEq)]
pub struct AnswerCase {
    /// What the user wants to know.
    asked: Asked,
    /// What the answer says it is about.
    answered: Asked,
    state: usize,
    shown: Vec<Shown>,
    /// Index of the leaf shown as the latest version.
    version: Option<u64>,
}

/// Index and kind of each version, by subtype and key.
type Versions = BTreeMap<(u16, Vec<u8>), Vec<(u64, u8)>>;

/// Versions, and the hash of the latest version's leaf.
type Claim = (Vec<(Vec<u8>, u64, u8)>, Option<Hash>);

pub struct Answers {
    leaves: Vec<Vec<u8>>,
    records: Vec<Record>,
    /// Ascending, of each subtype and key.
    versions: Versions,
    keys: Vec<Vec<u8>>,
    states: Vec<State>,
    tree: MemoryTree,
    /// Inclusion proofs, by leaf index and tree size.
    proofs: RefCell<HashMap<(u64, u64), Vec<Hash>>>,
}

impl Answers {
    fn sizes(&self, rng: &mut Rng, covered: u64) -> u64 {
        match rng.below(4) {
            0 => 1 + rng.below(covered),
            1 => covered - rng.below(20).min(covered - 1),
            _ => covered,
        }
    }

    fn ask(&self, rng: &mut Rng, covered: u64) -> Asked {
        let [key, mut end] = [(); 2].map(|()| match rng.below(8) {
            0 => b"absent".to_vec(),
            _ => rng.pick(&self.keys).clone(),
        });
        let at = self.sizes(rng, covered);
        let claim = 1 + rng.below(3) as u8;
        if claim != 3 || end <= key || rng.one_in(8) {
            end.clear();
        }
        let since = if claim == 2 { at - rng.below(60).min(at) } else { 0 };
        let subtype = if rng.one_in(12) { 3 } else { 0 };
        Asked { claim, subtype, since, key, end, at }
    }

    fn honest(&self, rng: &mut Rng) -> AnswerCase {
        // Mostly true states.
        let states = if rng.one_in(12) { STATES.len() } else { 5 };
        let state = rng.place(states);
        let asked = self.ask(rng, self.states[state].covered);
        self.show(&asked, state)
    }

    /// The records that an honest prover shows.
    fn show(&self, asked: &Asked, state: usize) -> AnswerCase {
        let mut shown = Vec::new();
        let mut version = None;
        for (number, run) in self.states[state].runs.iter().enumerate().rev() {
            if run.leaves.start >= asked.at || run.leaves.end <= asked.since {
                continue;
            }
            let range = asked.range(run);
            let last = run.records.len() as u64;
            let mut places: Vec<u64> = range.start.checked_sub(1).into_iter().collect();
            if asked.claim == 3 {
                // First and last version of each key, and those beside the size.
                for key in self.keys.iter().filter(|key| **key >= asked.key) {
                    let [first, at, end] =
                        [0, asked.at, LEAVES].map(|index| run.find(asked.subtype, key, index));
                    let beside = [first, at.saturating_sub(1), at, end.saturating_sub(1)];
                    let of_key = first.max(range.start)..end.min(range.end);
                    places.extend(beside.into_iter().filter(|place| of_key.contains(place)));
                }
            } else {
                places.extend(range.clone());
            }
            places.extend(Some(range.end).filter(|place| *place < last));
            places.sort_unstable();
            places.dedup();
            shown.push(Shown { run: number, places, changed: None, spoiled: false });
            if asked.claim == 1 {
                version = self.latest(run, asked);
                if version.is_some() {
                    break;
                }
            }
        }
        AnswerCase { asked: asked.clone(), answered: asked.clone(), state, shown, version }
    }

    fn latest(&self, run: &Run, asked: &Asked) -> Option<u64> {
        let before = run.find(asked.subtype, &asked.key, asked.at).checked_sub(1)?;
        let record = &run.records[before as usize];
        (record.0 == asked.subtype && record.1 == asked.key).then_some(record.2)
    }

    fn change(&self, rng: &mut Rng, case: &mut AnswerCase) -> &'static str {
        let count = case.shown.len();
        let part = rng.place(count.max(1));
        match rng.below(13) {
            0 => {
                if let Some(shown) =
                    case.shown.get_mut(part).filter(|shown| !shown.places.is_empty())
                {
                    shown.places.remove(rng.place(shown.places.len()));
                }
                "record left out"
            }
            1 => {
                if let Some(shown) = case.shown.get_mut(part).filter(|shown| shown.places.len() > 1)
                {
                    let from = rng.place(shown.places.len());
                    shown.places.drain(from..(from + 1 + rng.place(6)).min(shown.places.len()));
                }
                "records left out"
            }
            2 => {
                if let Some(shown) = case.shown.get_mut(part) {
                    // Any two neighbours, or one place.
                    let records = self.states[case.state].runs[shown.run].records.len();
                    let place = rng.place(records) as u64;
                    shown.places =
                        (place..(place + 1 + rng.below(2)).min(records as u64)).collect();
                }
                "other records"
            }
            3 => {
                if count > 0 {
                    case.shown.remove(part);
                }
                "run left out"
            }
            4 => {
                case.asked = self.honest(rng).asked;
                "another question"
            }
            5 => {
                case.asked.at = self.sizes(rng, self.states[case.state].covered);
                "another size"
            }
            6 => {
                // Of a state with the same number of runs, the shown places may fit by chance.
                case.state = rng.place(STATES.len());
                case.shown.retain(|shown| shown.run < self.states[case.state].runs.len());
                "another state"
            }
            7 => {
                let state = rng.place(5);
                let asked = Asked {
                    at: case.asked.at.min(self.states[state].covered),
                    ..case.asked.clone()
                };
                let old = self.show(&asked, state);
                *case = AnswerCase { asked: case.asked.clone(), ..old };
                "answer of another state"
            }
            8 => {
                // As if entries from an earlier size on did not exist.
                let at = self.sizes(rng, case.answered.at);
                let since = case.asked.since.min(at);
                let earlier = self.show(&Asked { at, since, ..case.asked.clone() }, case.state);
                case.shown = earlier.shown;
                case.version = earlier.version;
                "records of an earlier size"
            }
            9 => {
                case.version = match (case.version, rng.below(3)) {
                    (Some(_), 0) => None,
                    (Some(index), 1) => Some(index ^ 1),
                    _ => Some(rng.below(5_000)),
                };
                "another version"
            }
            10 => {
                if let Some(shown) =
                    case.shown.get_mut(part).filter(|shown| !shown.places.is_empty())
                {
                    let number = rng.place(shown.places.len());
                    let run = &self.states[case.state].runs[shown.run];
                    let mut record =
                        run.records[shown.places[number] as usize % run.records.len()].clone();
                    match rng.below(3) {
                        0 => record.2 = rng.below(LEAVES),
                        1 if record.0 == 0 => record.3 = 3 - record.3,
                        _ => record.1 = rng.pick(&self.keys).clone(),
                    }
                    shown.changed = Some((number, record));
                }
                "record invented"
            }
            11 => {
                if let Some(shown) = case.shown.get_mut(part) {
                    shown.spoiled = true;
                }
                "hash changed"
            }
            _ => {
                // Without the versions of the key in the middle.
                if let Some(shown) = case.shown.get_mut(part).filter(|shown| shown.places.len() > 2)
                {
                    let last = shown.places.len() - 1;
                    shown.places = vec![shown.places[0], shown.places[last]];
                }
                "only the neighbours"
            }
        }
    }

    /// The answer as the format's description has it.
    fn text(&self, case: &AnswerCase) -> String {
        let state = &self.states[case.state];
        let mut extra = vec![2];
        let prefixed = |out: &mut Vec<u8>, bytes: &[u8]| {
            out.extend((bytes.len() as u16).to_be_bytes());
            out.extend(bytes);
        };
        prefixed(&mut extra, &self.leaves[state.index as usize]);
        let asked = &case.answered;
        extra.push(asked.claim);
        extra.extend([asked.since, asked.at].map(u64::to_be_bytes).concat());
        extra.extend(asked.subtype.to_be_bytes());
        prefixed(&mut extra, &asked.key);
        if asked.claim == 3 {
            prefixed(&mut extra, &asked.end);
        }
        for shown in &case.shown {
            let run = &state.runs[shown.run];
            let stretches: Vec<&[u64]> = shown.places.chunk_by(|a, b| a + 1 == *b).collect();
            extra.extend((stretches.len() as u16).to_be_bytes());
            for stretch in stretches {
                extra.extend(stretch[0].to_be_bytes());
                extra.extend((stretch.len() as u32).to_be_bytes());
            }
            for (number, place) in shown.places.iter().enumerate() {
                let record = match &shown.changed {
                    Some((changed, record)) if *changed == number => record,
                    _ => &run.records[*place as usize],
                };
                extra.extend(record_bytes(record));
            }
            let mut hashes = Vec::new();
            run.proof(0, run.records.len() as u64, &shown.places, &mut hashes);
            if let Some(hash) = hashes.first_mut().filter(|_| shown.spoiled) {
                hash.0[7] ^= 1;
            }
            hashes.iter().for_each(|hash| extra.extend(hash.0));
        }
        if let Some(index) = case.version {
            prefixed(&mut extra, &self.leaves[index as usize]);
            let proof = self.inclusion(index.min(state.size - 1), state.size);
            extra.push(proof.len() as u8);
            proof.iter().for_each(|hash| extra.extend(hash.0));
        }
        let mut text = format!("c2sp.org/tlog-proof@v1\nextra {}\n", STANDARD.encode(&extra));
        text += &format!("index {}\n", number_text(state.index));
        for hash in &state.proof {
            text += &format!("{}\n", STANDARD.encode(hash.0));
        }
        text + "\n" + &state.note
    }

    fn inclusion(&self, index: u64, size: u64) -> Vec<Hash> {
        let prove =
            || inclusion::prove(&self.tree, LeafIndex::new(index), TreeSize::new(size)).unwrap();
        self.proofs.borrow_mut().entry((index, size)).or_insert_with(prove).clone()
    }

    /// What the versions of all keys say.
    fn scan(&self, asked: &Asked) -> Vec<(Vec<u8>, u64, u8)> {
        let mut found = Vec::new();
        for ((subtype, key), versions) in &self.versions {
            let wanted = match asked.claim {
                3 => *key >= asked.key && (asked.end.is_empty() || *key < asked.end),
                _ => *key == asked.key,
            };
            if *subtype == asked.subtype && wanted {
                let in_range = |(index, _): &&(u64, u8)| (asked.since..asked.at).contains(index);
                let versions = versions.iter().rev().filter(in_range);
                let count = if asked.claim == 2 { usize::MAX } else { 1 };
                let first = found.len();
                found
                    .extend(versions.take(count).map(|(index, kind)| (key.clone(), *index, *kind)));
                found[first..].reverse();
            }
        }
        found
    }

    /// The records of one run that answer the question, if the shown ones prove that there are no others.
    fn complete(
        &self,
        run: &Run,
        shown: &Shown,
        asked: &Asked,
        flaw: Option<AnswerFlaw>,
    ) -> Option<Vec<Record>> {
        let without = |left_out| flaw == Some(left_out);
        let mut records: Vec<Record> =
            shown.places.iter().map(|place| run.records[*place as usize].clone()).collect();
        if let Some((number, record)) = &shown.changed {
            let changed = records.get_mut(*number)?;
            if changed != record && !without(AnswerFlaw::RootUnchecked) {
                return None;
            }
            *changed = record.clone();
        }
        // With every record shown there is no hash to spoil.
        let hidden = shown.places.len() < run.records.len();
        if shown.spoiled && hidden && !without(AnswerFlaw::RootUnchecked) {
            return None;
        }
        // An invented record must be believable, even for who does not look at the root hash.
        let ordered =
            records.is_sorted_by(|one, next| (one.0, &one.1, one.2) < (next.0, &next.1, next.2));
        if !ordered || records.iter().any(|record| !run.leaves.contains(&record.2)) {
            return None;
        }
        let is_before = |record: &Record| match asked.claim {
            1 => (record.0, &record.1, record.2) < (asked.subtype, &asked.key, asked.at),
            2 => (record.0, &record.1, record.2) < (asked.subtype, &asked.key, asked.since),
            _ => (record.0, &record.1) < (asked.subtype, &asked.key),
        };
        let is_behind = |record: &Record| match asked.claim {
            3 if asked.end.is_empty() => record.0 > asked.subtype,
            3 => (record.0, &record.1) >= (asked.subtype, &asked.end),
            _ => (record.0, &record.1, record.2) >= (asked.subtype, &asked.key, asked.at),
        };
        let before: Vec<&Record> = records.iter().filter(|record| is_before(record)).collect();
        let behind = records.iter().filter(|record| is_behind(record)).count();
        if before.len() > 1 || behind > 1 {
            return None;
        }
        let (first, last) = (*shown.places.first()?, *shown.places.last()?);
        if before.is_empty() && first != 0 && !without(AnswerFlaw::NothingBefore) {
            return None;
        }
        if behind == 0
            && last + 1 != run.records.len() as u64
            && !without(AnswerFlaw::NothingBehind)
        {
            return None;
        }
        for (number, pair) in shown.places.windows(2).enumerate() {
            let (one, next) = (&records[number], &records[number + 1]);
            let inside = |record: &Record| !is_before(record) && !is_behind(record);
            let same_key = one.1 == next.1 || without(AnswerFlaw::SkipsKeys);
            let same_side =
                (one.2 < asked.at) == (next.2 < asked.at) || without(AnswerFlaw::SkipsTheSize);
            let may_skip = asked.claim == 3 && inside(one) && inside(next) && same_key && same_side;
            if pair[0] + 1 != pair[1] && !may_skip && !without(AnswerFlaw::GapIgnored) {
                return None;
            }
        }
        let found: Vec<Record> = match asked.claim {
            1 => before
                .into_iter()
                .filter(|record| record.0 == asked.subtype && record.1 == asked.key)
                .cloned()
                .collect(),
            _ => records
                .iter()
                .filter(|record| !is_before(record) && !is_behind(record) && record.2 < asked.at)
                .cloned()
                .collect(),
        };
        Some(found)
    }

    fn check(
        &self,
        case: &AnswerCase,
        parts: &[Shown],
        runs: &[&Run],
        flaw: Option<AnswerFlaw>,
    ) -> Option<Claim> {
        let asked = &case.answered;
        let mut found: BTreeMap<(Vec<u8>, u64), (u64, u8)> = BTreeMap::new();
        let (mut parts, mut version) = (parts.iter(), None);
        for run in runs {
            let shown = parts.next()?;
            // The records of another run do not lead to this one's root hash.
            if self.states[case.state].runs[shown.run].leaves != run.leaves {
                return None;
            }
            let records = self.complete(run, shown, asked, flaw)?;
            for (_, key, index, kind) in records.into_iter().rev() {
                let number = if asked.claim == 2 { index } else { 0 };
                found.entry((key, number)).or_insert((index, kind));
            }
            if let (1, Some((index, _))) = (asked.claim, found.values().next()) {
                let shown = case.version?;
                if shown != *index && flaw != Some(AnswerFlaw::VersionUnchecked) {
                    return None;
                }
                version = Some(leaf_hash(&self.leaves[shown as usize]));
                break;
            }
        }
        if parts.next().is_some() || version.is_some() != case.version.is_some() {
            return None;
        }
        Some((
            found.into_iter().map(|((key, _), (index, kind))| (key, index, kind)).collect(),
            version,
        ))
    }
}

impl Forger for Answers {
    const KIND: &'static str = "answers";
    const SHARE: u64 = 5;
    type Case = AnswerCase;
    type Claim = Claim;
    type Flaw = AnswerFlaw;
    const FLAWS: &'static [AnswerFlaw] = AnswerFlaw::ALL;

    fn new() -> Answers {
        let mut keys: Vec<Vec<u8>> =
            [&b"\0"[..], b"\0\0", b"a", b"a\0", b"ab", b"b", b"\xff", b"\xff\xff", &[b'k'; 1024]]
                .map(<[u8]>::to_vec)
                .into();
        keys.extend((0..40).map(|number| format!("key {number}").into_bytes()));
        keys.sort();
        let signing = SigningKey::from_seed("example.com/answers", &[5; 32]).unwrap();
        let mut rng = Rng::of_case(1, "answers", 0);
        let (mut leaves, mut records, mut tree) =
            (Vec::new(), Vec::<Record>::new(), MemoryTree::new());
        let mut states = Vec::new();
        for index in 0..LEAVES {
            let planned = STATES.iter().find(|state| state.1 == index && index != NO_STATE);
            let runs: Vec<Run> = planned.map_or_else(Vec::new, |(covered, ..)| {
                plain_runs(*covered).into_iter().map(|run| Run::new(run, &records)).collect()
            });
            let (kind, subtype, key, body) = match planned {
                Some((covered, ..)) => {
                    let roots = runs.iter().flat_map(|run| run.hash(0, run.records.len() as u64).0);
                    let body = [&[1], &covered.to_be_bytes()[..]].concat();
                    (LeafKind::System, 4, Vec::new(), body.into_iter().chain(roots).collect())
                }
                None if index % 101 == 50 => {
                    (LeafKind::System, 3, rng.pick(&keys).clone(), Vec::new())
                }
                None if rng.one_in(8) => (LeafKind::Delete, 0, rng.pick(&keys).clone(), Vec::new()),
                None => (LeafKind::Put, 0, rng.pick(&keys).clone(), Vec::new()),
            };
            let leaf =
                Leaf { kind, subtype, timestamp_ms: index, key: &key, body: &body, ..Leaf::PUT }
                    .encode()
                    .unwrap();
            tree.append(leaf_hash(&leaf));
            leaves.push(leaf);
            records.push((subtype, key, index, kind as u8));
        }
        for (covered, index, size) in STATES {
            let root = scribe_proof::root_at(&tree, TreeSize::new(size)).unwrap();
            let checkpoint = Checkpoint::new("example.com/answers", TreeSize::new(size), root);
            let signed = SignedCheckpoint::sign(checkpoint, &[&signing]).unwrap();
            let (note, report) =
                (signed.to_text(), signing.verifier_key().evaluate(&signed).unwrap());
            let proof =
                inclusion::prove(&tree, LeafIndex::new(index), TreeSize::new(size)).unwrap();
            let runs = plain_runs(covered).into_iter().map(|run| Run::new(run, &records)).collect();
            let is_state = records[index as usize].0 == 4 && index + 1 == size;
            states.push(State {
                covered,
                index,
                size,
                is_state,
                proof,
                note,
                checked: (signed, report),
                runs,
            });
        }
        let mut versions = Versions::new();
        for (subtype, key, index, kind) in &records {
            versions.entry((*subtype, key.clone())).or_default().push((*index, *kind));
        }
        Answers { leaves, records, versions, keys, states, tree, proofs: RefCell::default() }
    }

    fn forge(&self, rng: &mut Rng, changes: &mut Vec<&'static str>) -> AnswerCase {
        let honest = self.honest(rng);
        let mut case = honest.clone();
        for _ in 0..rng.changes() {
            changes.push(self.change(rng, &mut case));
            // A place outside the run has no record to show.
            let runs = &self.states[case.state].runs;
            for shown in &mut case.shown {
                shown.places.retain(|place| *place < runs[shown.run].records.len() as u64);
                let count = shown.places.len();
                shown.changed.take_if(|(number, _)| *number >= count);
            }
        }
        if case == honest {
            changes.clear();
        }
        case
    }

    fn verify(&self, case: &AnswerCase) -> Option<Claim> {
        let answer = Answer::parse(&self.text(case)).ok()?;
        let at = Some(TreeSize::new(case.asked.at));
        let (signed, report) = &self.states[case.state].checked;
        let found = answer.verify(&Checked { signed, report }, &case.asked.question(), at).ok()?;
        let versions = found.versions.iter();
        let versions =
            versions.map(|found| (found.key.clone(), found.index.get(), found.kind as u8));
        Some((versions.collect(), found.entry.as_ref().map(|entry| entry.leaf_hash)))
    }

    fn plain(&self, case: &AnswerCase, flaw: Option<AnswerFlaw>) -> Option<Claim> {
        let state = &self.states[case.state];
        let asked = Asked { at: case.answered.at, ..case.asked.clone() };
        if asked != case.answered && flaw != Some(AnswerFlaw::QuestionIgnored) {
            return None;
        }
        if case.asked.at != case.answered.at && flaw != Some(AnswerFlaw::SizeIgnored) {
            return None;
        }
        let last = state.is_state
            || flaw == Some(AnswerFlaw::StateAnywhere) && self.records[state.index as usize].0 == 4;
        if !last || case.answered.at > state.covered || case.answered.since > case.answered.at {
            return None;
        }
        let concerned = |run: &&Run| {
            run.leaves.start < case.answered.at && case.answered.since < run.leaves.end
        };
        let runs: Vec<&Run> = state.runs.iter().rev().filter(concerned).collect();
        if flaw == Some(AnswerFlaw::RunLeftOut) {
            return (0..runs.len())
                .find_map(|first| self.check(case, &case.shown, &runs[first..], None));
        }
        let claim = self.check(case, &case.shown, &runs, flaw)?;
        if flaw.is_none() {
            assert_eq!(claim.0, self.scan(&case.asked), "the plain judge is wrong");
        }
        Some(claim)
    }

    fn show(&self, case: &AnswerCase) -> String {
        format!("{:?}\nanswered {:?}\n{}", case.asked, case.answered, self.text(case))
    }
}
