//! The audit of a running node, through its HTTP API, up to its newest checkpoint. Writes go on meanwhile.
//!
//! It computes leaf hashes, tree and commitments from raw entries, and compares them only with what is signed. A token
//! that may audit but not read gets leaves without values: then commitments are not checked, and the report says so.
//!
//! A value may be erased while the audit runs. The audit then reads on to a checkpoint that has the erasure.

use std::collections::hash_map::{Entry, HashMap};
use std::sync::Arc;

use scribe_client::Client;
use scribe_proof::erasure::Erasure;
use scribe_proof::policy::Policy;
use scribe_proof::tree::Frontier;
use scribe_proof::{Hash, Leaf, LeafIndex, SignedCheckpoint, TreeSize, consistency};
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::checkpoint::{self, evaluate, expect_kept, signatures};
use super::entries::EntryRules;
use super::indexes::Declared;
use super::lineage::Lineage;
use super::values::{Beside, Values};
use super::{AuditError, AuditOptions, AuditReport, Expected, Finding, Progress};
use crate::export::erasures::Later;
use crate::ledger::batch::{Opening, PrivateRecord};
use crate::ledger::erasures::Erasures;
use crate::observers::later;
use crate::observers::source::{Hashed, Page, SourceError, WrongEntry, opened, shows_no_values};
use crate::world::blocking;
use crate::world::task::spawn;

pub(super) const ENTRIES: &str = "/v1/entries";
pub(super) const CHECKPOINT: &str = "/checkpoint";
/// Roots that are kept to tell where a wrong root began: 2.5 MiB.
const MARKS_MAX: usize = 1 << 16;

/// Audits the ledger of a running node. Progress is counted in entries.
///
/// # Errors
/// The first difference, or a node that does not answer.
pub async fn audit(
    client: &Client,
    options: &AuditOptions,
    progress: Progress<'_>,
) -> Result<AuditReport, AuditError> {
    let policy = options.policy.as_ref();
    let signed = match policy {
        Some(policy) => client.checkpoint_for(policy).await?,
        None => client.checkpoint().await?,
    };
    evaluate(&signed, policy, CHECKPOINT)?;
    let checkpoint = signed.checkpoint();
    let mut report = AuditReport {
        source: "live",
        origin: Some(checkpoint.origin.clone()),
        checkpoint_size: Some(checkpoint.size.get()),
        ..AuditReport::default()
    };
    let mut expected = Expected::default();
    expected.add(checkpoint.size, checkpoint.root, "the node's checkpoint");
    let mut size = checkpoint.size;
    expect_kept(options, Some(checkpoint), &mut expected, &mut report)?;
    if let Some(kept) = report.pinned_size.map(TreeSize::new).filter(|kept| *kept > size) {
        report.notes.push(format!(
            "the node's newest checkpoint is of tree size {size}, older than the one given: it lags, or it hides something"
        ));
        size = kept;
    }
    let ledger = Ledger { expected, ..Ledger::default() };
    let mut newest = signed.clone();
    let (outcome, mut ledger) = read_on(client, policy, &mut newest, size, ledger, progress).await;
    report.checkpoint_size = Some(newest.checkpoint().size.get());
    let (signed, erasures) = (newest, ledger.lineage.erasures());
    let checkpoint = signed.checkpoint();
    let lineage = std::mem::take(&mut ledger.lineage);
    let conclude = move || lineage.conclude(outcome, |_| ENTRIES.to_owned());
    let outcome = blocking::run(conclude).await;
    let declared = match outcome.map_err(|error| AuditError::Unexpected(error.to_string()))? {
        Ok(((), declared)) => declared,
        Err(AuditError::Finding(finding)) if finding.place == CHECKPOINT => {
            return Err(narrow(client, *finding, &ledger, &signed).await.into());
        }
        // The system failed, and no rule is broken.
        Err(error @ (AuditError::Unexpected(_) | AuditError::Unfinished { .. })) => {
            return Err(error);
        }
        Err(error) => {
            let pinned = options.pinned.iter().map(SignedCheckpoint::checkpoint);
            let signed: Vec<_> = pinned.chain([checkpoint]).collect();
            let later = later::ask(client, Frontier::new(), &signed).await;
            return Err(later.map(|later| later.after(&error).into()).unwrap_or(error));
        }
    };
    ledger.expected.finish(ledger.tree.size(), ENTRIES)?;
    if let Some(reason) = ledger.rules.open_transaction() {
        return Err(Finding::new(ENTRIES, reason).into());
    }
    report.tree_size = ledger.tree.size().get();
    report.root_hash = ledger.tree.root().to_hex();
    report.values = ledger.rules.values;
    report.erased = ledger.rules.missing;
    super::erasures::report(&erasures, declared.lost, &mut report);
    report.system_entries = ledger.rules.system_entries;
    report.bytes = ledger.bytes;
    if ledger.without_values {
        report.values = 0;
        report.notes.push(
            "the token shows no values, so they were not compared with the leaves".to_owned(),
        );
    }
    report.signatures = signatures(&signed, policy, &ledger.rules.announced, CHECKPOINT)?;
    checkpoint::conclude(options, &ledger.rules.announced, &mut report)?;
    match declared.has_states() {
        true => {
            let known = (policy.cloned(), erasures);
            compare_index_states(client, declared, &ledger, known, report, progress).await
        }
        false => Ok(report),
    }
}

/// Reads up to `size`, and on to each erasure that the node names for a missing value. Moves `signed` along.
async fn read_on(
    client: &Client,
    policy: Option<&Policy>,
    signed: &mut SignedCheckpoint,
    mut size: TreeSize,
    mut ledger: Ledger,
    progress: Progress<'_>,
) -> (Result<(), AuditError>, Ledger) {
    loop {
        ledger = match read(client, size, ledger, progress).await {
            Ok(ledger) => ledger,
            Err((error, ledger)) => return (Err(error), ledger),
        };
        let Some(by) = ledger.erased_by_max.filter(|by| *by >= size.get()) else {
            return (Ok(()), ledger);
        };
        *signed = match later_erasure(client, policy, by).await {
            Ok(later) => later.signed,
            Err(error) => return (Err(error), ledger),
        };
        size = signed.checkpoint().size;
        ledger.expected.add(size, signed.checkpoint().root, "the node's checkpoint");
    }
}

/// The erasure that a node names for a missing value, from its receipt.
pub(super) async fn later_erasure(
    client: &Client,
    policy: Option<&Policy>,
    by: u64,
) -> Result<Later, AuditError> {
    let wrong = |found: String| {
        Finding::new(
            ENTRIES,
            format!("a value is missing, and said to be erased by entry {by}: {found}"),
        )
    };
    let receipt = match client.erasure_receipt(by).await {
        Err(error)
            if error.problem().is_some_and(|problem| [400, 404].contains(&problem.status)) =>
        {
            return Err(wrong(error.to_string()).into());
        }
        receipt => receipt?,
    };
    if receipt.index.get() != by {
        return Err(wrong(format!("found the receipt of entry {}", receipt.index)).into());
    }
    let later = Later::of(&receipt).map_err(wrong)?;
    evaluate(&later.signed, policy, "the receipt of an erasure")?;
    Ok(later)
}

/// The second reading, on a thread that may wait for temporary files.
async fn compare_index_states(
    client: &Client,
    declared: Declared,
    ledger: &Ledger,
    (policy, erasures): (Option<Policy>, Arc<Erasures>),
    mut report: AuditReport,
    progress: Progress<'_>,
) -> Result<AuditReport, AuditError> {
    let (tree, has_values) = ((ledger.tree.size(), ledger.tree.root()), !ledger.without_values);
    let (client, runtime, (tell, mut told)) =
        (client.clone(), Handle::current(), watch::channel(0));
    let compared = blocking::run(move || {
        let read = |entries: &mut Values<'_>| {
            entries.know(erasures.clone());
            values(&client, &runtime, policy.as_ref(), entries)
        };
        let progress = |done, _| tell.send_modify(|told| *told = done);
        declared.compare(tree, has_values, &mut report, &progress, read).map(|()| report)
    });
    let report_progress = async {
        while told.changed().await.is_ok() {
            progress(*told.borrow(), tree.0.get());
        }
    };
    let (compared, ()) = tokio::join!(compared, report_progress);
    compared.map_err(|error| AuditError::Unexpected(error.to_string()))?
}

/// Passes the entries of a node to `values`. It waits for the node, so it must not run on a worker of `runtime`.
pub(super) fn values(
    client: &Client,
    runtime: &Handle,
    policy: Option<&Policy>,
    values: &mut Values<'_>,
) -> Result<(), AuditError> {
    let (_entered, end) = (runtime.enter(), values.end());
    let mut proved: HashMap<u64, Erasure> = HashMap::new();
    let mut pages = Pages::new(client, if values.wants_more() { 0 } else { end.get() }, end);
    while let Some(page) = runtime.block_on(pages.next())? {
        match page {
            Page::Leaves(leaves) => {
                leaves.iter().try_for_each(|leaf| values.take(leaf, Beside::Nothing, ENTRIES))?
            }
            Page::Whole(views) => {
                for view in &views {
                    let (leaf, opening) = opened(view).map_err(wrong_entry)?;
                    let index = values.size().next_index();
                    let beside = match (&opening, view.erased_by.zip(Leaf::parse(&leaf).ok())) {
                        (Some(PrivateRecord { salt, metadata, value }), _) => {
                            Beside::Checked(Opening { salt, metadata, value })
                        }
                        (None, Some((by, put))) if !values.knows_erased(put.key, index) => {
                            let erasure = match proved.entry(by) {
                                Entry::Occupied(known) => known.into_mut(),
                                Entry::Vacant(new) => new.insert(
                                    runtime.block_on(later_erasure(client, policy, by))?.erasure,
                                ),
                            };
                            match erasure.covers(&put, index) {
                                true => Beside::Erased(LeafIndex::new(by)),
                                false => Beside::Stored(None),
                            }
                        }
                        (None, _) => Beside::Stored(None),
                    };
                    values.take(&leaf, beside, ENTRIES)?;
                }
            }
        }
    }
    Ok(())
}

pub(super) fn wrong_entry(wrong: WrongEntry) -> Finding {
    Finding::new(ENTRIES, wrong.reason).entry(wrong.index).key(&wrong.key)
}

#[derive(Default)]
struct Ledger {
    tree: Frontier,
    rules: EntryRules,
    lineage: Lineage,
    expected: Expected,
    bytes: u64,
    marks: Marks,
    without_values: bool,
    /// The newest erasure that the node has named for a missing value.
    erased_by_max: Option<u64>,
}

/// Size and root after some pages, evenly spread: they tell later where a wrong root began.
#[derive(Default)]
struct Marks {
    kept: Vec<(TreeSize, Hash)>,
    pages: u64,
    /// How often every second mark was dropped.
    halvings: u32,
}

impl Marks {
    fn after_page(&mut self, tree: &Frontier) {
        self.pages += 1;
        if self.pages.trailing_zeros() >= self.halvings {
            self.kept.push((tree.size(), tree.root()));
        }
        if self.kept.len() == MARKS_MAX {
            self.kept = self.kept.iter().copied().skip(1).step_by(2).collect();
            self.halvings += 1;
        }
    }
}

/// Reads entries up to `size`. Fetches the next page while it checks the last one.
#[expect(clippy::result_large_err, reason = "either way the ledger is handed back")]
async fn read(
    client: &Client,
    size: TreeSize,
    mut ledger: Ledger,
    progress: Progress<'_>,
) -> Result<Ledger, (AuditError, Ledger)> {
    if let Err(finding) = ledger.compare() {
        return Err((finding.into(), ledger));
    }
    let mut pages = Pages::new(client, ledger.tree.size().get(), size);
    loop {
        let page = match pages.next().await {
            Ok(Some(page)) => page,
            Ok(None) => return Ok(ledger),
            Err(error) => return Err((error, ledger)),
        };
        let checked = blocking::run(move || {
            let outcome = ledger.page(page);
            (outcome, ledger)
        });
        let outcome = match checked.await {
            Ok((outcome, back)) => {
                ledger = back;
                outcome
            }
            // The task took the ledger with it.
            Err(error) => {
                return Err((AuditError::Unexpected(error.to_string()), Ledger::default()));
            }
        };
        if let Err(error) = outcome {
            return Err((error, ledger));
        }
        progress(ledger.tree.size().get(), size.get());
    }
}

type Coming = tokio::task::JoinHandle<Result<Page, AuditError>>;

/// A node's entries, page by page. The next page is under way while the caller checks one.
pub(super) struct Pages<'a> {
    client: &'a Client,
    from: u64,
    end: TreeSize,
    coming: Option<Coming>,
}

impl<'a> Pages<'a> {
    pub(super) fn new(client: &'a Client, from: u64, end: TreeSize) -> Self {
        Self { client, from, end, coming: (from < end.get()).then(|| fetch(client, from, end)) }
    }

    pub(super) async fn next(&mut self) -> Result<Option<Page>, AuditError> {
        let Some(coming) = self.coming.take() else { return Ok(None) };
        let page = coming.await.map_err(|error| AuditError::Unexpected(error.to_string()))??;
        *self = Self::new(self.client, self.from + page.length() as u64, self.end);
        Ok(Some(page))
    }
}

fn fetch(client: &Client, from: u64, size: TreeSize) -> Coming {
    let client = client.clone();
    spawn(async move {
        let page = Page::read(&client, TreeSize::new(from), size, shows_no_values).await;
        page.map_err(|error| match error {
            SourceError::Unanswered(error) => (*error).into(),
            SourceError::Wrong { index, reason } => {
                Finding::new(ENTRIES, reason).entry(index).into()
            }
            SourceError::Empty { .. } => {
                let hint = "signed entries are missing: an older copy, a node that lags, or a loss";
                Finding::new(ENTRIES, error.to_string()).entry(from).hint(hint).into()
            }
        })
    })
}

impl Ledger {
    fn page(&mut self, page: Page) -> Result<(), AuditError> {
        self.without_values |= matches!(page, Page::Leaves(_));
        for entry in page.hashed() {
            let Hashed { leaf, hash, value_length, is_missing, erased_by } =
                entry.map_err(wrong_entry)?;
            self.bytes += value_length;
            self.erased_by_max = self.erased_by_max.max(erased_by);
            self.leaf(&leaf, hash, is_missing)?;
        }
        self.marks.after_page(&self.tree);
        Ok(())
    }

    /// Takes the next leaf, whose hash was computed.
    fn leaf(&mut self, bytes: &[u8], hash: Hash, is_missing: bool) -> Result<(), AuditError> {
        let index = self.tree.size().next_index();
        let wrong = |reason: String| Finding::new(ENTRIES, reason).entry(index.get());
        let leaf = self.rules.leaf(bytes);
        let leaf = leaf.map_err(|broken| wrong(broken.reason).key(&broken.key))?;
        self.lineage.follow_one(&leaf, ENTRIES, None, is_missing)?;
        match leaf.kind {
            scribe_proof::LeafKind::System => self.rules.system_entries += 1,
            _ if is_missing => self.rules.missing += 1,
            _ => self.rules.values += 1,
        }
        self.bytes += bytes.len() as u64;
        self.tree.append(hash);
        Ok(self.compare()?)
    }

    fn compare(&mut self) -> Result<(), Finding> {
        self.expected.check(self.tree.size(), || self.tree.root(), CHECKPOINT)
    }
}

/// The entries are valid, but do not give the signed root. Searches for the page where the trees part, by consistency
/// proofs from the roots after pages to the signed one. If the node gives wrong proofs, the range stays large.
async fn narrow(
    client: &Client,
    finding: Finding,
    ledger: &Ledger,
    signed: &SignedCheckpoint,
) -> Finding {
    let new = signed.checkpoint();
    let (mut good, mut bad) = (0, ledger.tree.size().get());
    let candidates: Vec<(TreeSize, Hash)> =
        ledger.marks.kept.iter().copied().filter(|(size, _)| *size < new.size).collect();
    let (mut low, mut high) = (0, candidates.len());
    while low < high {
        let middle = low + (high - low) / 2;
        let (size, root) = candidates[middle];
        let holds = match client.consistency(size, new.size).await {
            Ok(proof) => {
                let hashes: Vec<Hash> = proof.hashes.into_iter().map(Hash::from).collect();
                consistency::verify(size, &root, new.size, &new.root, &hashes).is_ok()
            }
            Err(_) => false,
        };
        if holds {
            (good, low) = (size.get(), middle + 1);
        } else {
            (bad, high) = (size.get(), middle);
        }
    }
    let reason = format!(
        "{}; the first entry that differs is one of {good} to {}",
        finding.reason,
        bad.saturating_sub(1)
    );
    Finding { reason, place: ENTRIES.to_owned(), index: Some(good), ..finding }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_stay_few_and_evenly_spread() {
        let (mut marks, mut tree) = (Marks::default(), Frontier::new());
        for _ in 0..MARKS_MAX + 10 {
            tree.append(Hash([1; 32]));
            marks.after_page(&tree);
        }
        let sizes = marks.kept.iter().map(|(size, _)| size.get());
        assert!(sizes.eq((2..=tree.size().get()).step_by(2)));
    }
}
