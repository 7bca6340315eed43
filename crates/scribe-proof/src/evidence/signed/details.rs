//! The counts of a described query that are too long for a signed note, which therefore has only their hash.

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::ops::Range;

use crate::description::error::{json_string, string};
use crate::index::parse_decimal;
use crate::query::names::SHOWN_LENGTH_MAX;
use crate::query::{CALENDAR_CELLS_MAX, CalendarUnit, Coverage, LogCounts, Tally};

pub(super) fn to_text(tally: &Tally) -> String {
    let Tally { coverage, names, .. } = tally;
    let mut text = format!("unit {}\n", coverage.unit().name());
    for (position, mut log) in coverage.logs() {
        let counts = log.counts().map(|count| count.to_string()).join(" ");
        text +=
            &format!("log {position} {counts} {}\n", calendar_to_text(&coverage.runs(position)));
    }
    for (actor, count) in names.actors.iter() {
        text += &format!("actor {count} {}\n", json_string(actor));
    }
    for ((position, field), count) in names.mentions.iter() {
        text += &format!("mention {count} {position} {}\n", json_string(field));
    }
    text
}

/// Each edge of a run, as its distance from the edge before.
fn calendar_to_text(runs: &[Range<u32>]) -> String {
    let mut before = 0;
    let edges = runs.iter().flat_map(|run| [run.start, run.end]);
    let lengths = edges.map(|edge| (edge - core::mem::replace(&mut before, edge)).to_string());
    if runs.is_empty() { "-".into() } else { Vec::from_iter(lengths).join(",") }
}

fn parse_calendar(text: &str) -> Option<Vec<Range<u32>>> {
    let mut edge = 0_u32;
    let edges =
        text.split(',').filter(|_| text != "-").take(2 * CALENDAR_CELLS_MAX).map(|length| {
            edge = edge.checked_add(parse_decimal(length)?.try_into().ok()?)?;
            Some(edge)
        });
    let edges = edges.collect::<Option<Vec<_>>>()?;
    Some(edges.as_chunks().0.iter().map(|[start, end]| *start..*end).collect())
}

/// Adds the details to a tally. The caller compares [`to_text`] of that tally with the text, which rejects any other form.
pub(super) fn parse(text: &str, tally: &mut Tally) -> Option<()> {
    let mut lines = text.split_terminator('\n');
    tally.coverage = Coverage::new(CalendarUnit::parse(lines.next()?.strip_prefix("unit ")?)?);
    let name = |json| string(json).filter(|name| name.len() <= SHOWN_LENGTH_MAX).map(String::from);
    for line in lines {
        let (kind, mut rest) = line.split_once(' ')?;
        let mut number = || {
            let digits;
            (digits, rest) = rest.split_once(' ')?;
            parse_decimal(digits)
        };
        match (kind, number()?) {
            ("log", position) => {
                let mut log = LogCounts::default();
                log.counts().into_iter().try_for_each(|count| number().map(|it| *count = it))?;
                tally.coverage.insert(position.try_into().ok()?, log, &parse_calendar(rest)?)?;
            }
            ("actor", count @ 1..) => tally.names.actors.add(name(rest)?, count),
            ("mention", count @ 1..) => {
                let position = number()?.try_into().ok()?;
                tally.names.mentions.add((position, name(rest)?), count);
            }
            _ => return None,
        }
    }
    Some(())
}
