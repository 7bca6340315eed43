//! The kept list of erasures, and the words for what an older copy of the ledger repeats of it.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use scribe_client::wire::ErasureView;
use scribe_client::wire::bytes::from_base64;
use scribe_proof::erasure::Erasure;
use scribe_proof::{Leaf, LeafIndex, Receipt, SignedCheckpoint};

use super::erasing::{Line, parse_lines, read_list};
use super::erasures::in_words;
use crate::cli::common::searching::search::counted;
use crate::cli::common::serving::node::start_failure;
use crate::cli::output::{Failure, say};
use crate::node::restore::listed::{List, ListError};
use crate::node::restore::owed::{Numbered, Owed};

/// Entries that are named one by one.
const NAMED_MAX: usize = 20;
pub(crate) const NAME_IT: &str = "if this is a copy of that ledger, name it with --of";
pub(crate) const STOPPED_RULES: &str = "warning: retention is stopped, because this copy may lack later holds or rules. A hold \
    with the reference rule-N-needs-review or rule-N-was-changed refuses each erasure of that rule's keys, and no list ends it\n\
    hint: on the running node, check `scribe retention list` and `scribe hold list`, set what is missing, then `scribe hold end` that hold";
pub(crate) const SENT_AGAIN: &str = "warning: the repeated erasures cover only the entries of this copy. A source or a shipper \
    sends its later events again, also those that were erased\n\
    hint: when the senders have caught up, repeat each `scribe forget` that came after this copy";

/// Reads the file of `scribe erasure list --out`, or that of a restore. Refuses one that is marked as not whole.
pub(crate) fn read(path: &Path) -> Result<List, Failure> {
    match read_any(path)? {
        (list, None, _) => Ok(list),
        (_, Some(partial), _) => Err(Failure::user(partial)
            .hint("nothing was erased; an operator, or a principal with the `audit` permission, writes a whole list with `scribe erasure list --out`")
.hint("append this file to a whole list, or give it to `scribe erase --again` on the running node")),
    }
}

/// For each erasure of which a list says it: whether its keys were deleted.
pub(crate) type Deletes = BTreeMap<LeafIndex, bool>;

/// As [`read`], but returns what is to be said of a list that is not whole.
pub(crate) fn read_any(path: &Path) -> Result<(List, Option<String>, Deletes), Failure> {
    let (text, mut origin, mut leaves) = (read_list(path)?, None, BTreeMap::new());
    let marks: Vec<bool> =
        parse_lines(&text).map(|(_, line)| line.is_ok_and(|line| line.partial)).collect();
    let is_partial = marks.contains(&true) && !marks.contains(&false);
    if marks.contains(&true) && !is_partial {
        say(format_args!(
            "warning: a part of `{}` is from no whole list, so erasures and holds of that time may be missing",
            path.display()
        ));
    }
    let partial = is_partial.then(|| {
        format!(
            "`{}` is not the whole list: it is the file of one order, or its writer could not see all erasures and holds",
            path.display()
        )
    });
    let mut deletes = Deletes::new();
    for (number, line) in parse_lines(&text) {
        let deleted = line.as_ref().ok().and_then(|line| line.deleted);
        let (index, leaf) = line.and_then(|line| entry(&line, &mut origin)).map_err(|error| {
            Failure::user(format!("`{}` line {number}: {error}", path.display()))
                .hint("nothing was erased; `scribe erasure list --out FILE` writes such a file")
        })?;
        leaves.insert(index, leaf);
        deletes.extend(deleted.map(|deleted| (index, deleted)));
    }
    Ok((List { origin, leaves: leaves.into_iter().collect() }, partial, deletes))
}

fn entry(line: &Line, origin: &mut Option<String>) -> Result<(LeafIndex, Bytes), String> {
    let (leaf, index) = match line {
        Line { erasure: Some(text), .. } => {
            let receipt = Receipt::parse(text).map_err(|error| error.to_string())?;
            let signed = SignedCheckpoint::parse(&receipt.checkpoint_note);
            let found = signed.map_err(|error| error.to_string())?.checkpoint().origin.clone();
            let first = origin.get_or_insert_with(|| found.clone());
            if *first != found {
                return Err(format!("the erasure is of the ledger {found:?}, not of {first:?}"));
            }
            (receipt.leaf, receipt.index)
        }
        Line { index: Some(index), leaf_base64: Some(leaf), .. } => {
            (from_base64("leaf", leaf).map_err(|error| error.to_string())?, LeafIndex::new(*index))
        }
        _ => return Err("a line has `erasure`, or `index` and `leaf_base64`".to_owned()),
    };
    let parsed = Leaf::parse(&leaf).map_err(|error| error.to_string())?;
    Erasure::of_leaf(&parsed, index).map_err(|error| error.to_string())?;
    Ok((index, leaf.into()))
}

/// Refuses the list of another ledger. `hint` says how to name the right one.
pub(crate) fn expect_of(list: &List, origin: &str, hint: &str) -> Result<(), Failure> {
    match list.origin.as_ref().filter(|found| *found != origin) {
        Some(found) => {
            Err(Failure::user(format!("the list is of the ledger {found:?}, not of {origin:?}"))
                .hint(format!("nothing was erased; {hint}")))
        }
        None => Ok(()),
    }
}

pub(crate) fn refused(error: ListError) -> Failure {
    match error {
        ListError::Foreign(rule) => Failure::user(rule).hint(
            "nothing of the list was repeated; the copy must be the beginning of the ledger that wrote it",
        ),
        ListError::Held { .. } => Failure::user(error.to_string()).hint(
            "nothing of the list was repeated; on the running node, `scribe erase --again FILE --except-held` erases around the hold",
        ),
        ListError::Start(error) => start_failure(&error),
        error => Failure::unexpected(error.to_string()),
    }
}

/// What an entry says.
pub(crate) fn words(entry: &Erasure) -> String {
    in_words(&ErasureView::new(0, 0, &[], entry))
}

/// `2 erasures, 1 hold and 0 changes of rules`, and a line for each of the first holds and changes.
pub(crate) fn describe(Owed { erasures, holds, rules, .. }: &Owed) -> String {
    let [erasures, held, changes] = [(erasures, "erasure"), (holds, "hold"), (rules, "change")]
        .map(|(entries, noun)| counted(entries.len() as u64, noun));
    let named = holds.iter().chain(rules).take(NAMED_MAX);
    let named: String = named.map(|entry| format!("\n  {}", words(entry))).collect();
    format!("{erasures}, {held} and {changes} of rules{named}")
}

/// Says what may be wrong with a list, and what it leaves to the operator.
pub(crate) fn warn_of(owed: &Owed) {
    owed.doubts.iter().for_each(|doubt| say(format_args!("warning: {doubt}")));
    warn_of_left(&owed.left);
    if !owed.erasures.is_empty() {
        say(SENT_AGAIN);
    }
    if owed.is_stopped {
        say(STOPPED_RULES);
    }
}

/// For a copy of which nothing shows that it has the ledger's last entries.
pub(crate) fn warn_of_missing(size: u64) {
    say(format_args!(
        "warning: if the ledger had more than these {size} entries, this copy may lack holds, and serve values that were \
         erased\nhint: before the next start, run `scribe repair --erasures FILE --below {size} --of ORIGIN` with the newest \
         file of `scribe erasure list --out`"
    ));
}

/// A witness remembers a ledger by its name, so new keys alone do not make it forget the entries that were lost.
pub(crate) fn warn_of_kept_name(origin: &str) {
    say(format_args!(
        "warning: if the ledger was already named {origin}, a witness that has cosigned entries missing from this copy will \
         reject it permanently\nhint: in that case, do not start the node, but repeat this step with a new `origin` and an \
         empty --key-dir"
    ));
}

/// Names the later entries that an operator must repeat by hand.
pub(crate) fn warn_of_left(left: &[Numbered]) {
    for (index, entry) in left.iter().take(NAMED_MAX) {
        let request = if entry.requested { "a request to " } else { "" };
        let still = match entry.action {
            scribe_proof::erasure::Action::End { of } if !entry.requested => {
                format!(", so entry {of} still counts in this copy")
            }
            _ => String::new(),
        };
        say(format_args!(
            "warning: later entry {index} is not repeated: {request}{}{still}",
            words(entry)
        ));
    }
    if left.len() > NAMED_MAX {
        say(format_args!("warning: nor are {} more", left.len() - NAMED_MAX));
    }
    if !left.is_empty() {
        say(
            "hint: set again what still applies; a hold with the reference rule-N-was-changed stops rule N until you end it",
        );
    }
}
