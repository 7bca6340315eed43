//! Asks a node one query twice, with its columns and by a scan, at any moment of a run. Both must give the same answer.

use std::collections::BTreeMap;
use std::io;

use scribe_node::node::Node;
use scribe_node::node::reading::query::{PageWanted, simulated_page};
use scribe_proof::description::Descriptions;
use scribe_proof::filter::{Filter, Rules};
use scribe_proof::query::{Query, Question, Session, Sessions, Tally};
use scribe_store::archive::local_reads::without_archive;
use scribe_store::store::view::selecting::page::ColumnsDisagree;

use crate::searches::{FIELD, MARCH_S, PREFIX};

/// Each filter, with the field to count by and the most results on a page.
const QUESTIONS: [(&str, Option<&str>, usize); 10] = [
    ("43200 OR write:1*", None, 0),
    ("write>0", Some(FIELD), 0),
    ("client:1 OR write<20", None, 0),
    ("client=0", None, 10),
    ("-client:2 write:*", Some("@key"), 0),
    ("~\"ü1\" OR by:\"R/ü2\"", None, 10),
    ("@who:1", Some("@who"), 0),
    ("@who:\"ü3\"", None, 10),
    ("@who:(2 OR \"ü0\") write>3", None, 0),
    ("@object:\"ü4\" -@who:0", None, 0),
];
/// For the filters that name a role. A write's number also stands for its session, and for a name in another field.
const DESCRIPTIONS: &str = r#"[{"keys":"key/","time":"at","who":["client"],"who_if":[["by","write>2"]],"object":["by"],
    "session":["write"],"opens_session":["by"]}]"#;

/// All that the pages of a query report together.
#[derive(Debug, Default, PartialEq)]
struct Answer {
    listed: Vec<u64>,
    tally: Tally,
    groups: BTreeMap<String, u64>,
}

fn answer(node: &Node, wanted: &PageWanted, uses_columns: bool) -> io::Result<Answer> {
    let (mut all, mut leaves) = (Answer::default(), 0..node.base().applied_size().get());
    while !leaves.is_empty() {
        let page = simulated_page(node.store(), wanted, leaves, uses_columns)?;
        all.listed.extend(page.listed.iter().map(|(entry, ..)| entry.index.get()));
        all.tally.add(&page.tally);
        for (value, count) in page.groups.sorted() {
            *all.groups.entry(value.to_owned()).or_default() += count;
        }
        leaves = page.left;
    }
    Ok(all)
}

/// Compares the answers to the question of this `turn`. Returns `false` if the node has no columns, or cannot read its entries.
/// Unless it `reads_archive`, that includes evicted ones.
pub fn compare(node: &Node, turn: u64, reads_archive: bool) -> Result<bool, String> {
    if node.store().column_stats().segments == 0 {
        return Ok(false);
    }
    let (filter, count_by, limit) = QUESTIONS[turn as usize % QUESTIONS.len()];
    let is_described = filter.starts_with('@');
    let mut query = Query::new(
        Filter::parse_by(filter, Rules::V3, is_described).map_err(|error| error.to_string())?,
    );
    query.count_by = count_by.and_then(|field| query.parse_field(field).ok());
    if is_described {
        query.streams =
            Descriptions::parse(DESCRIPTIONS.as_bytes()).map_err(|error| error.to_string())?;
        query.sessions = Sessions::new(vec![Session::new("6".to_owned(), 0)]).unwrap_or_default();
        query.from_ms = turn.is_multiple_of(2).then_some(1_000 * (MARCH_S + 200_000));
    }
    let mut question = Question::new(PREFIX.to_owned(), query);
    question.oldest_first = !turn.is_multiple_of(3);
    let wanted =
        PageWanted { may_read_all: turn.is_multiple_of(5), ..PageWanted::new(question, limit) };
    let ask = || Some((answer(node, &wanted, false).ok()?, answer(node, &wanted, true)));
    match if reads_archive { ask() } else { without_archive(ask).flatten() } {
        Some((scanned, Ok(counted))) if counted != scanned => {
            Err(format!("`{filter}` gives {counted:?}, but a scan gives {scanned:?}"))
        }
        Some((_, Err(error))) if ColumnsDisagree::is_cause_of(&error) => Err(error.to_string()),
        both => Ok(both.is_some_and(|(_, counted)| counted.is_ok())),
    }
}
