//! The text that voters sign for one page of a query.

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::ops::Range;

use sha2::{Digest as _, Sha256};

use super::details;
use crate::checkpoint::Checkpoint;
use crate::erasure::Ground;
use crate::filter::Rules;
use crate::hash::{Hash, sha256};
use crate::index::{TreeSize, parse_decimal};
use crate::query::{FieldCount, Question, Tally};

/// With it, and a second line that is no number, no other text that these keys sign can pass for a note.
const HEADER: &str = "scribe-ledger/result/v1";

/// Hashes the versions that a page lists, in their order.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ListHasher {
    count: u64,
    hasher: Sha256,
}

impl ListHasher {
    /// Adds a leaf index with its [code](super::code_of).
    pub fn add(&mut self, index: u64, code: u8) {
        self.count += 1;
        self.hasher.update(index.to_be_bytes());
        self.hasher.update([code]);
    }

    /// The number of versions so far.
    pub const fn count(&self) -> u64 {
        self.count
    }

    /// Their number and their hash.
    pub fn listed(&self) -> (u64, Hash) {
        (self.count, Hash(self.hasher.clone().finalize().into()))
    }
}

/// The erased versions among the results and the undecided versions, by the ground of the first entry that erases each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ErasedCounts {
    /// Those that a rule of retention has erased.
    pub by_retention: u64,
    /// Those that someone has ordered erased. A lost value is in neither count.
    pub by_order: u64,
}

impl ErasedCounts {
    /// Adds so many versions that one entry erases.
    pub fn count(&mut self, ground: Ground, versions: u64) {
        match ground {
            Ground::Lost => {}
            Ground::Retention => self.by_retention = self.by_retention.saturating_add(versions),
            _ => self.by_order = self.by_order.saturating_add(versions),
        }
    }

    /// Adds the counts of other leaves.
    pub fn add(&mut self, other: ErasedCounts) {
        self.count(Ground::Retention, other.by_retention);
        self.count(Ground::Request, other.by_order);
    }
}

/// What a scan of some leaves has found.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ResultNote {
    /// The erase entries of this tree count, and no later ones.
    pub tree: Checkpoint,
    /// SHA-256 of the file's first line.
    pub question: Hash,
    /// The leaves.
    pub range: Range<u64>,
    /// See [`ListHasher::listed`].
    pub listed: (u64, Hash),
    /// The counts.
    pub tally: Tally,
    /// Why versions are erased.
    pub erased: ErasedCounts,
    /// Whether the prefix has no version below the question's `at`, or none before the end of a period by the ledger's time.
    pub is_empty: bool,
    form: NoteForm,
}

/// Which counts a note has. That follows from its question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NoteForm {
    BeforeRules3,
    Plain,
    Described,
}

impl NoteForm {
    fn of(asked: &Question) -> NoteForm {
        match asked.query.is_described() {
            _ if asked.query.filter.rules() < Rules::V3 => NoteForm::BeforeRules3,
            true => NoteForm::Described,
            false => NoteForm::Plain,
        }
    }
}

fn counts_of(tally: &mut Tally) -> [&mut u64; 10] {
    let Tally {
        results,
        events,
        lost,
        erased,
        unreadable,
        untimed,
        zoneless,
        in_names,
        early,
        ahead,
        ..
    } = tally;
    [results, events, lost, erased, unreadable, untimed, zoneless, in_names, early, ahead]
}

impl ResultNote {
    /// Of a scan that has found nothing yet. `first_line` has no end.
    pub fn new(tree: Checkpoint, first_line: &str, range: Range<u64>) -> ResultNote {
        let asked = Question::parse(first_line.as_bytes());
        ResultNote {
            form: asked.map_or(NoteForm::BeforeRules3, |asked| NoteForm::of(&asked)),
            tree,
            question: sha256(first_line.as_bytes()),
            range,
            listed: ListHasher::default().listed(),
            tally: Tally::default(),
            erased: ErasedCounts::default(),
            is_empty: false,
        }
    }

    /// The text that accompanies a note with rules 3, and whose hash that note has.
    pub fn details(&self) -> Option<String> {
        match self.form {
            NoteForm::BeforeRules3 => None,
            NoteForm::Plain => Some(String::new()),
            NoteForm::Described => Some(details::to_text(&self.tally)),
        }
    }

    /// Whether it has the lines and the details that this question requires.
    pub(super) fn has_form_of(&self, asked: &Question) -> bool {
        self.form == NoteForm::of(asked)
    }

    /// The text to sign.
    pub fn to_text(&self) -> String {
        let ResultNote { tree, question, range, listed, tally, erased, is_empty, form: _ } = self;
        let mut lines = Vec::from([
            HEADER.into(),
            format!("origin {}", tree.origin),
            format!("tree {} {}", tree.size, tree.root.to_base64()),
            format!("question {}", question.to_base64()),
            format!("range {} {}", range.start, range.end),
            format!("listed {} {}", listed.0, listed.1.to_base64()),
            format!(
                "counts {}",
                counts_of(&mut tally.clone()).map(|count| count.to_string()).join(" ")
            ),
            format!("erased {} {}", erased.by_retention, erased.by_order),
            format!("empty {}", u8::from(*is_empty)),
        ]);
        if let Some(details) = self.details() {
            lines.extend([
                format!("totals {} {}", tally.erased_results, tally.gaps),
                format!(
                    "names {}",
                    tally.names.clone().counts().map(|it| it.to_string()).join(" ")
                ),
                format!("details {}", sha256(details.as_bytes()).to_base64()),
            ]);
        }
        lines.extend(
            tally.fields.iter().map(|it| format!("field {} {} {}", it.events, it.objects, it.name)),
        );
        lines.join("\n") + "\n"
    }

    /// The leaves that a note's text names. Nothing else is checked.
    pub fn range_of(text: &str) -> Option<Range<u64>> {
        let (start, end) = number_and_rest(text.lines().find_map(|it| it.strip_prefix("range "))?)?;
        Some(start..parse_decimal(end)?)
    }

    /// Reads exactly the texts that [`Self::to_text`] and [`Self::details`] write.
    pub fn parse(text: &str, details: Option<&str>) -> Option<ResultNote> {
        let mut lines =
            text.split_terminator('\n').skip(1).map(|line| Some(line.split_once(' ')?.1));
        let mut next = || lines.next().flatten();
        let hash = |text: &str| Hash::from_base64(text).ok();
        let origin = next()?;
        let (size, root) = number_and_rest(next()?)?;
        let question = hash(next()?)?;
        let (start, end) = number_and_rest(next()?)?;
        let (count, listed) = number_and_rest(next()?)?;
        let mut tally = Tally::default();
        for (count, digits) in counts_of(&mut tally).into_iter().zip(next()?.split(' ')) {
            *count = parse_decimal(digits)?;
        }
        let (by_retention, by_order) = number_and_rest(next()?)?;
        let is_empty = next()? == "1";
        let form = match details {
            None => NoteForm::BeforeRules3,
            Some("") => NoteForm::Plain,
            Some(details) => details::parse(details, &mut tally).map(|()| NoteForm::Described)?,
        };
        if details.is_some() {
            let (erased_results, gaps) = number_and_rest(next()?)?;
            (tally.erased_results, tally.gaps) = (erased_results, parse_decimal(gaps)?);
            for (count, digits) in tally.names.counts().into_iter().zip(next()?.split(' ')) {
                *count = parse_decimal(digits)?;
            }
            next()?;
        }
        while let Some(line) = next() {
            let (events, rest) = number_and_rest(line)?;
            let (objects, name) = number_and_rest(rest)?;
            tally.fields.push(FieldCount::new(name.into(), events, objects));
        }
        let note = ResultNote {
            tree: Checkpoint::new(origin, TreeSize::new(size), hash(root)?),
            question,
            range: start..parse_decimal(end)?,
            listed: (count, hash(listed)?),
            tally,
            erased: ErasedCounts { by_retention, by_order: parse_decimal(by_order)? },
            is_empty,
            form,
        };
        // This checks the header, the name of each line, and that nothing is left over.
        (note.to_text() == text && note.details().as_deref() == details).then_some(note)
    }
}

fn number_and_rest(text: &str) -> Option<(u64, &str)> {
    let (digits, rest) = text.split_once(' ')?;
    Some((parse_decimal(digits)?, rest))
}
