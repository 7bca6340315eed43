//! Forged proofs against the verifier.
//!
//! Each kind of proof has a *forger*: it changes, splices and re-encodes honest proofs, receipts, notes, policies or
//! tiles, as an attacker would. Two checkers look at each case: the crate under test, and a *plain* checker, written a
//! second time in the simplest way (the RFC's recursion, and a table of real signatures instead of cryptography).
//! They must agree on the verdict and on the claim. So a change that leaves the claim true is counted, and a sound
//! proof that is refused is a failure, too.
//!
//! The plain checker can leave out one check (`Flaw`). The `control_…` tests demand that the forger deceives each of
//! these weak verifiers within the default number of cases, so it would find such a bug.
//!
//! ```text
//! SCRIBE_FORGE_CASES   how many cases in all kinds together (default 100,000)
//! SCRIBE_FORGE_SEED    a number, or `random` (default 1)
//! SCRIBE_FORGE_CASE    only this case of each kind, to replay one
//! SCRIBE_FORGE_SEED_OF_CONTROL   the seed of the `control_…` tests (default 1)
//! ```
//!
//! `just forge` runs ten million cases.

mod answers;
mod documents;
mod evidence;
mod evidence_checker;
mod flaws;
mod lists;
mod notes;
mod plain;
mod policies;
mod proofs;
mod receipts;
mod results;
mod results_checker;
mod rng;
mod text;
mod tiles;
mod trees;
mod walks;
mod world;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use rng::Rng;

/// Cases of all kinds together, by default.
const CASES_DEFAULT: u64 = 100_000;
/// The default seed.
const SEED_DEFAULT: u64 = 1;

/// One kind of forgery.
trait Forger {
    /// Its name, also the test's.
    const KIND: &'static str;
    /// Its part of all cases, in percent.
    const SHARE: u64;
    /// What is shown to a verifier.
    type Case: Clone + PartialEq;
    /// What a verifier believes after it accepted.
    type Claim: PartialEq + Debug;
    /// A check a weak verifier leaves out.
    type Flaw: Copy + Debug + 'static;
    const FLAWS: &'static [Self::Flaw];

    /// Builds the honest proofs to forge.
    fn new() -> Self;
    /// An honest case with some changes. Pushes their names to `changes`, but none if the case is unchanged.
    fn forge(&self, rng: &mut Rng, changes: &mut Vec<&'static str>) -> Self::Case;
    /// The verifier under test.
    fn verify(&self, case: &Self::Case) -> Option<Self::Claim>;
    /// The plain checker, which accepts only true claims; with a flaw, a weak verifier.
    fn plain(&self, case: &Self::Case, flaw: Option<Self::Flaw>) -> Option<Self::Claim>;
    /// How an accepted case is counted: true, or true under a condition.
    fn truth(&self, _case: &Self::Case) -> &'static str {
        "true"
    }
    /// The case as text.
    fn show(&self, case: &Self::Case) -> String;
}

/// The verdict of both checkers on one case.
enum Outcome {
    /// Both refuse it.
    Refused,
    /// Both accept the same claim.
    True(&'static str),
}

/// Shows one case to `verifier` and to the plain checker. Fails if they differ.
fn check<F: Forger>(
    forger: &F,
    seed: u64,
    number: u64,
    changes: &mut Vec<&'static str>,
    verifier: impl Fn(&F::Case) -> Option<F::Claim>,
) -> Result<Outcome, String> {
    changes.clear();
    let mut rng = Rng::of_case(seed, F::KIND, number);
    let case = forger.forge(&mut rng, changes);
    let believed = catch_unwind(AssertUnwindSafe(|| verifier(&case)));
    let fact = forger.plain(&case, None);
    let complaint = match (&believed, &fact) {
        (Ok(None), None) => return Ok(Outcome::Refused),
        (Ok(Some(claim)), Some(fact)) if claim == fact => {
            return Ok(Outcome::True(forger.truth(&case)));
        }
        (Ok(Some(_)), _) => "the verifier ACCEPTED what is not true",
        (Ok(None), Some(_)) => "the verifier refused what is true",
        (Err(_), _) => "the verifier panicked",
    };
    let kind = F::KIND;
    Err(format!(
        "{complaint}\n  kind {kind}, seed {seed}, case {number}, changes {changes:?}\n  \
         believed: {:?}\n  fact: {fact:?}\n{}\n  replay: SCRIBE_FORGE_SEED={seed} \
         SCRIBE_FORGE_CASE={number} cargo test -p scribe-ledger-proof --test proof forge::{kind}",
        believed.ok(),
        forger.show(&case),
    ))
}

/// Shows this kind's share of cases to the verifier under test.
fn run<F: Forger>() {
    let started = Instant::now();
    let (seed, cases) = (seed(), cases::<F>());
    let forger = F::new();
    let (mut refused, mut untouched) = (0_u64, 0_u64);
    let mut accepted: BTreeMap<(&str, String), u64> = BTreeMap::new();
    let mut tried: BTreeMap<&str, u64> = BTreeMap::new();
    let mut changes = Vec::new();
    for number in cases.clone() {
        let outcome = check(&forger, seed, number, &mut changes, |case| forger.verify(case));
        for change in &changes {
            *tried.entry(change).or_default() += 1;
        }
        match outcome {
            Err(complaint) => panic!("{complaint}"),
            Ok(Outcome::Refused) => refused += 1,
            Ok(Outcome::True(_)) if changes.is_empty() => untouched += 1,
            Ok(Outcome::True(truth)) => {
                *accepted.entry((truth, changes.join(", "))).or_default() += 1;
            }
        }
    }
    let total = cases.end - cases.start;
    let changed: u64 = accepted.values().sum();
    println!(
        "{}: seed {seed}, {total} cases in {:.1} s, {} changes of {} sorts; {refused} refused, \
         {untouched} honest and accepted, {changed} changed, accepted and true; 0 forgeries",
        F::KIND,
        started.elapsed().as_secs_f64(),
        tried.values().sum::<u64>(),
        tried.len(),
    );
    let mut accepted: Vec<_> = accepted.into_iter().collect();
    accepted.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    for ((truth, changes), count) in accepted.iter().take(30) {
        println!("  {count:>8} {truth}: {changes}");
    }
    if total >= 1000 {
        // Without accepted honest cases, or without refusals, the forger tests nothing.
        assert!(untouched > 0, "no honest case was accepted");
        assert!(refused > total / 4, "too few cases were worth refusing");
    }
}

/// Shows the same cases to each weak verifier until it is deceived.
fn control<F: Forger>() {
    let forger = F::new();
    // Never a random seed: this test must not fail by chance.
    let seed = number("SCRIBE_FORGE_SEED_OF_CONTROL").unwrap_or(SEED_DEFAULT);
    let mut open: Vec<F::Flaw> = F::FLAWS.to_vec();
    let mut changes = Vec::new();
    let cases = CASES_DEFAULT * F::SHARE / 100;
    for number in 0..cases {
        open.retain(|flaw| {
            let weak = |case: &F::Case| forger.plain(case, Some(*flaw));
            match check(&forger, seed, number, &mut changes, weak) {
                Err(complaint) if complaint.contains("ACCEPTED") => {
                    // The printed seed and number must replay the case.
                    assert!(complaint.contains(&format!("SCRIBE_FORGE_SEED={seed}")));
                    let again = check(&forger, seed, number, &mut changes, weak);
                    assert_eq!(again.err(), Some(complaint), "the case does not replay");
                    println!("{}: {flaw:?} deceived by case {number}: {changes:?}", F::KIND);
                    false
                }
                // A weak verifier may refuse too much.
                _ => true,
            }
        });
        if open.is_empty() {
            return;
        }
    }
    panic!("{}: {cases} cases did not deceive {open:?}: the forger would miss such a bug", F::KIND);
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn number(name: &str) -> Option<u64> {
    let text = variable(name)?;
    match text.replace('_', "").parse() {
        Ok(number) => Some(number),
        Err(_) => panic!("{name} is {text:?}, it must be a number"),
    }
}

fn seed() -> u64 {
    if variable("SCRIBE_FORGE_SEED").as_deref() == Some("random") {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        return now.as_micros() as u64;
    }
    number("SCRIBE_FORGE_SEED").unwrap_or(SEED_DEFAULT)
}

fn cases<F: Forger>() -> std::ops::Range<u64> {
    match number("SCRIBE_FORGE_CASE") {
        Some(only) => only..only + 1,
        None => 0..number("SCRIBE_FORGE_CASES").unwrap_or(CASES_DEFAULT) * F::SHARE / 100,
    }
}

#[test]
fn inclusion() {
    run::<proofs::Inclusion>();
}

#[test]
fn consistency() {
    run::<proofs::Consistency>();
}

#[test]
fn tiles() {
    run::<tiles::Tiles>();
}

#[test]
fn notes() {
    run::<notes::Notes>();
}

#[test]
fn policies() {
    run::<policies::Policies>();
}

#[test]
fn lists() {
    run::<lists::Lists>();
}

#[test]
fn receipts() {
    run::<receipts::Receipts>();
}

#[test]
fn answers() {
    run::<answers::Answers>();
}

#[test]
fn evidence() {
    run::<evidence::Evidence>();
}

#[test]
fn results() {
    run::<results::Results<false>>();
}

#[test]
fn people() {
    run::<results::Results<true>>();
}

#[test]
fn control_inclusion() {
    control::<proofs::Inclusion>();
}

#[test]
fn control_consistency() {
    control::<proofs::Consistency>();
}

#[test]
fn control_tiles() {
    control::<tiles::Tiles>();
}

#[test]
fn control_notes() {
    control::<notes::Notes>();
}

#[test]
fn control_policies() {
    control::<policies::Policies>();
}

#[test]
fn control_lists() {
    control::<lists::Lists>();
}

#[test]
fn control_receipts() {
    control::<receipts::Receipts>();
}

#[test]
fn control_answers() {
    control::<answers::Answers>();
}

#[test]
fn control_evidence() {
    control::<evidence::Evidence>();
}

#[test]
fn control_results() {
    control::<results::Results<false>>();
}

#[test]
fn control_people() {
    control::<results::Results<true>>();
}

#[test]
fn shares_add_up_to_100() {
    let shares = [
        proofs::Inclusion::SHARE,
        proofs::Consistency::SHARE,
        tiles::Tiles::SHARE,
        notes::Notes::SHARE,
        policies::Policies::SHARE,
        lists::Lists::SHARE,
        receipts::Receipts::SHARE,
        answers::Answers::SHARE,
        evidence::Evidence::SHARE,
        results::Results::<false>::SHARE,
        results::Results::<true>::SHARE,
    ];
    assert_eq!(shares.iter().sum::<u64>(), 100);
}

#[test]
fn every_text_flaw_has_a_control() {
    let planted =
        [notes::Notes::FLAWS, policies::Policies::FLAWS, receipts::Receipts::FLAWS].concat();
    for flaw in flaws::TextFlaw::ALL {
        assert!(planted.contains(flaw), "{flaw:?} is in no control");
    }
}
