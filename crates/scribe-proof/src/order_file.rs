//! Verifies the file of `scribe forget`, offline and line by line. `docs/format-erasure.md` has the format.

mod line;

use alloc::borrow::ToOwned as _;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use alloc::{format, vec};
use core::cell::RefCell;
use core::ops::RangeInclusive;

use self::line::{FORMAT, OrderNote};
pub use self::line::{OrderFileEnd, format_of, listed_receipt};
use crate::erasure::{Action, ErasureError, Ground, InArchive, Keys};
use crate::field::show_time;
use crate::included_erasure::IncludedErasure;
use crate::query::counted;
use crate::{
    LeafIndex, PolicyError, PolicyReport, Receipt, ReceiptError, SignedCheckpoint, Trust, readable,
};

/// Longest line, in bytes: 10,000 receipts with long keys.
pub const LINE_LENGTH_MAX: usize = 48 * 1_024 * 1_024;
/// Keys and prefixes that a verdict names.
const PLACES_MAX: usize = 20;

/// Why a file is refused.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OrderFileError {
    /// A line is malformed, missing or out of place.
    #[error("{0}")]
    Line(&'static str),
    /// A receipt is not valid.
    #[error(transparent)]
    Receipt(#[from] ReceiptError),
    /// The file is of a later format. That is no sign of a forgery.
    #[error("the file has format {0}; it needs a newer version of scribe")]
    Format(u64),
}

/// Values that remain because of one hold. Several holds may keep the same value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Held {
    /// Leaf index of the hold.
    pub hold: u64,
    /// Its reference, which may be empty.
    pub reference: String,
    /// The keys that it holds, in words.
    pub place: String,
    /// How many values remain.
    pub values: u64,
    /// Of a hold with an age: when the newest of them may be erased.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Option::is_none"))]
    pub until_ms: Option<u64>,
}

/// A version that a file proves to be erased.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ErasedPut {
    pub(crate) key: Vec<u8>,
    /// When it was appended. The entry that erases a single version does not name that time, but only limits it.
    pub(crate) appended_ms: RangeInclusive<u64>,
    /// The erase entry.
    pub(crate) by: LeafIndex,
}

/// What a whole file says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct OrderVerdict {
    /// The ledger's name.
    pub origin: String,
    /// Names the order. It is proved if the file has an erase entry.
    pub reference: String,
    /// The versions that are proved to be erased.
    pub values: u64,
    /// The same number for each key, by the key's printable form.
    pub values_by_key: BTreeMap<String, u64>,
    /// Further ones, which the file only counts.
    pub stated_values: u64,
    /// The times of the first and the last erase entry.
    pub erased_ms: Option<(u64, u64)>,
    /// When the ledger reported them done.
    pub done_ms: Option<u64>,
    /// Whether the archive's store may keep older versions of its objects.
    pub may_keep_versions: bool,
    /// The authors of the erase entries.
    pub authors: BTreeSet<String>,
    /// The first few of their keys and prefixes, in words.
    pub places: Vec<String>,
    /// Each hold's entry is proved. Its count and date are stated, and so is that it has not ended.
    pub held: Vec<Held>,
    /// What the last line states.
    pub stated: OrderFileEnd,
    /// The versions of `values`, by leaf index.
    #[cfg_attr(feature = "serde", serde(skip))]
    pub(crate) versions: BTreeMap<u64, ErasedPut>,
}

/// Most receipts of a file share their checkpoint, so its signatures are verified once.
struct CachedTrust<'a> {
    trust: &'a dyn Trust,
    last: RefCell<Option<(SignedCheckpoint, PolicyReport)>>,
}

impl Trust for CachedTrust<'_> {
    fn evaluate(&self, checkpoint: &SignedCheckpoint) -> Result<PolicyReport, PolicyError> {
        let mut last = self.last.borrow_mut();
        if let Some((_, report)) = last.as_ref().filter(|(known, _)| known == checkpoint) {
            return Ok(report.clone());
        }
        Ok(last.insert((checkpoint.clone(), self.trust.evaluate(checkpoint)?)).1.clone())
    }
}

/// Verifies a file. It keeps the index and key of each erased version.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct OrderVerifier {
    verdict: OrderVerdict,
    lines: u64,
    newest_erase: Option<LeafIndex>,
    has_ended: bool,
    checked: Option<(SignedCheckpoint, PolicyReport)>,
    failed: Option<OrderFileError>,
}

fn demand(holds: bool, otherwise: &'static str) -> Result<(), OrderFileError> {
    holds.then_some(()).ok_or(OrderFileError::Line(otherwise))
}

impl OrderVerifier {
    /// Reads the next line, with or without its end. Pass the same `trust` for each.
    ///
    /// # Errors
    /// The first check that fails. All later calls return the same error.
    pub fn line(&mut self, line: &[u8], trust: &dyn Trust) -> Result<(), OrderFileError> {
        if self.failed.is_none() && !line.trim_ascii().is_empty() {
            let trust = CachedTrust { trust, last: RefCell::new(self.checked.take()) };
            self.failed = self.read(line, &trust).err();
            self.checked = trust.last.into_inner();
        }
        self.failed.clone().map_or(Ok(()), Err)
    }

    /// Ends the file.
    ///
    /// # Errors
    /// A line was refused, or the file is cut off.
    pub fn finish(self) -> Result<OrderVerdict, OrderFileError> {
        self.failed.map_or(Ok(()), Err)?;
        demand(self.has_ended, "the file is cut off: its last line is missing")?;
        Ok(OrderVerdict { values: self.verdict.versions.len() as u64, ..self.verdict })
    }

    fn read(&mut self, line: &[u8], trust: &dyn Trust) -> Result<(), OrderFileError> {
        demand(!self.has_ended, "it follows the file's last line")?;
        demand(line.len() <= LINE_LENGTH_MAX, "it is longer than 48 MiB")?;
        let Some((erasure, note)) = line::parse(line).filter(|(_, note)| note.format == FORMAT)
        else {
            let later = format_of(line).filter(|format| *format > FORMAT && self.lines == 0);
            return Err(later.map_or(
                OrderFileError::Line("it is no line of an order's file"),
                OrderFileError::Format,
            ));
        };
        let receipt = Receipt::parse(&erasure)?;
        let found =
            IncludedErasure::new(receipt.verify(trust)?, receipt).map_err(|error| match error {
                ErasureError::UnknownVersion(version) => OrderFileError::Format(version.into()),
                _ => OrderFileError::Line("its receipt is of no erasure entry"),
            })?;
        if self.lines == 0 {
            self.verdict.origin = found.entry.origin().to_owned();
            self.verdict.reference.clone_from(&note.reference);
        }
        self.lines += 1;
        demand(
            found.entry.origin() == self.verdict.origin,
            "it is of another ledger than the first line",
        )?;
        demand(
            note.reference == self.verdict.reference,
            "it is of another order than the first line",
        )?;
        demand(self.verdict.done_ms.is_none(), "it follows the done entry")?;
        for version in &note.versions {
            let entry = Receipt::parse(&format!("{version}{}", found.receipt.checkpoint_note))?
                .verify(trust)?;
            demand(found.covers(&entry), "its entry does not erase a version that it lists")?;
            let appended_ms = entry.timestamp_ms..=entry.timestamp_ms;
            let put = ErasedPut { key: entry.key.to_vec(), appended_ms, by: found.entry.index() };
            self.count_version(entry.index().get(), put);
        }
        self.add_entry(&found, &note)?;
        if let Some(end) = note.end {
            demand(end.lines == self.lines, "a line before it is missing or added")?;
            demand(
                self.newest_erase.is_none() || self.verdict.done_ms.is_some(),
                "the done entry is missing",
            )?;
            self.verdict.stated = end;
            self.has_ended = true;
        }
        Ok(())
    }

    fn count_version(&mut self, index: u64, put: ErasedPut) {
        let OrderVerdict { values_by_key, versions, .. } = &mut self.verdict;
        *values_by_key.entry(readable::show_key(&put.key)).or_default() +=
            u64::from(!versions.contains_key(&index));
        versions.entry(index).or_insert(put);
    }

    fn add_entry(
        &mut self,
        IncludedErasure { entry, erasure, .. }: &IncludedErasure,
        note: &OrderNote,
    ) -> Result<(), OrderFileError> {
        let verdict = &mut self.verdict;
        match erasure.action {
            Action::Erase { ground, below, only_last } if erasure.erases() => {
                demand(
                    matches!(ground, Ground::Request | Ground::Again)
                        && erasure.reference == verdict.reference,
                    "its entry is of another order",
                )?;
                demand(
                    self.newest_erase.replace(entry.index()) < Some(entry.index()),
                    "it is repeated or moved",
                )?;
                verdict.stated_values = verdict.stated_values.saturating_add(note.values);
                verdict.erased_ms.get_or_insert((entry.timestamp_ms, 0)).1 = entry.timestamp_ms;
                verdict.authors.insert(readable::show_key(if entry.author.is_empty() {
                    b"a recovery"
                } else {
                    &entry.author
                }));
                add_place(&mut verdict.places, &erasure.keys);
                if only_last {
                    let (key, by) = (erasure.keys.start.clone(), entry.index());
                    let put = ErasedPut { key, appended_ms: 0..=entry.timestamp_ms, by };
                    self.count_version(below.get() - 1, put);
                }
            }
            Action::Hold { .. } => {
                let hold = entry.index().get();
                demand(
                    verdict.held.last().is_none_or(|last| last.hold < hold),
                    "it is repeated or moved",
                )?;
                verdict.held.push(Held {
                    hold,
                    reference: erasure.reference.clone(),
                    place: erasure.keys.to_string(),
                    values: note.values,
                    until_ms: note.until_ms,
                });
            }
            Action::Done { archive, .. } => {
                demand(
                    self.newest_erase.is_some_and(|index| erasure.reports_done(index)),
                    "it does not report each erasure before it done",
                )?;
                verdict.done_ms = Some(entry.timestamp_ms);
                verdict.may_keep_versions = archive == InArchive::MayKeepVersions;
            }
            _ => {
                return Err(OrderFileError::Line(
                    "its entry is not an erasure, hold or done entry",
                ));
            }
        }
        Ok(())
    }
}

/// Adds some keys to a short list in words. A full list ends with "more".
pub fn add_place(places: &mut Vec<String>, keys: &Keys) {
    if places.len() > PLACES_MAX {
        return;
    }
    // The ends of a range that goes around a hold are no real keys, and would puzzle the reader.
    let directories = (0..keys.start.len()).rev().filter(|at| keys.start[*at] == b'/');
    let directory = directories
        .map(|at| Keys::prefix(&keys.start[..=at]))
        .find(|directory| directory.contains(keys));
    let directory = directory.filter(|_| keys.as_one().or(keys.as_prefix()).is_none());
    let place =
        directory.map_or_else(|| keys.to_string(), |directory| format!("some of {directory}"));
    if !places.contains(&place) {
        places.push(if places.len() < PLACES_MAX { place } else { "more".to_owned() });
    }
}

/// The day of a time, in UTC.
pub fn day_of(time_ms: u64) -> String {
    show_time(time_ms).split('T').next().unwrap_or_default().to_owned()
}

impl core::fmt::Display for Held {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "{} under hold {}", counted(self.values, "value"), self.hold)?;
        if !self.reference.is_empty() {
            write!(f, " ({})", readable::line(&self.reference))?;
        }
        write!(f, " on {}", readable::line(&self.place))?;
        self.until_ms.map_or(Ok(()), |until_ms| write!(f, ", until {}", day_of(until_ms)))
    }
}

impl OrderVerdict {
    /// Whether the file states that values remain, or that it omits a part of the order.
    pub fn leaves_values(&self) -> bool {
        let OrderFileEnd { undecided, left, partial, other_places, .. } = self.stated;
        undecided > 0 || left > 0 || partial || other_places || !self.held.is_empty()
    }

    /// What is proved, and then what is only stated.
    pub fn sentences(&self) -> Vec<String> {
        let OrderFileEnd { undecided, left, partial, other_places, .. } = self.stated;
        let mut stated = Vec::new();
        stated.extend((self.stated_values > 0).then(|| {
            format!(
                "it has erased {} in all",
                counted(self.values.saturating_add(self.stated_values), "value")
            )
        }));
        stated.extend(
            self.held.iter().map(|held| format!("not erased: {held}; the hold's entry is proved")),
        );
        stated.extend((undecided > 0).then(|| {
            format!(
                "NOT COMPLETE: not erased: {} that the filter cannot rule out",
                counted(undecided, "version")
            )
        }));
        stated.extend((left > 0).then(|| {
            format!("NOT COMPLETE: not erased: {} that no hold keeps", counted(left, "value"))
        }));
        stated.extend(partial.then(|| {
            "the file is partial: the order has further entries, which its writer may not see"
                .to_owned()
        }));
        let places = readable::line(&self.stated.places.join(", "));
        stated.push(format!("the last run of `forget` checked the values that it selected in {places}, and no others"));
        stated.extend(other_places.then(|| {
            "NOT CHECKED: the order also covers other keys; its earlier files say what remains there"
                .to_owned()
        }));
        let mut all = self.proved();
        all.extend(stated.into_iter().map(|text| format!("stated, not proved: {text}")));
        all.push("Lines marked “not proved” are unsigned: anyone who had the file could have changed or removed them.".to_owned());
        all.push("The file does not prove that no other value names the person.".to_owned());
        all
    }

    fn proved(&self) -> Vec<String> {
        let reference = readable::line(&self.reference);
        let Some(((first_ms, last_ms), done_ms)) = self.erased_ms.zip(self.done_ms) else {
            return vec![format!("stated, not proved: order {reference} has erased nothing")];
        };
        let [first, last, done] = [first_ms, last_ms, done_ms].map(day_of);
        let when =
            if first == last { format!("on {last}") } else { format!("from {first} to {last}") };
        let done = if done == first { "that day".to_owned() } else { format!("on {done}") };
        let values = match (self.values, self.stated_values) {
            (values, 0) => counted(values, "value"),
            (0, _) => "values".to_owned(),
            (values, _) => format!("at least {}", counted(values, "value")),
        };
        let but = if self.may_keep_versions {
            ", but the archive's store may keep older versions"
        } else {
            ""
        };
        let authors = Vec::from_iter(self.authors.iter().map(String::as_str)).join(", ");
        vec![
            format!(
                "proved: order {reference} erased {values} {when}; the ledger reported it done {done}{but}"
            ),
            format!(
                "proved: the erasure was ordered or confirmed by {authors} in the ledger {}, for versions of {}",
                readable::line(&self.origin),
                self.places.join(", ")
            ),
        ]
    }
}
