//! Computes the [days](super::super::summary) of a segment from its table, so that a rewrite needs no entry. Pure.

use std::collections::BTreeMap;

use scribe_proof::field::PATH_LENGTH_MAX;
use scribe_proof::filter::{DAY_MS, EventTime, Field};
use scribe_proof::query::TokenKind;

use super::super::summary::{About, LeafSet, PathDays, PathTag, encode, widen};
use super::table::{Column, ColumnOrigin, Status, Table, Values};

/// What a token says about the time of its row.
#[derive(Clone, Copy)]
enum TokenDays {
    /// It is not a scalar.
    Nothing,
    /// A scalar that is no time, or whose text is not known.
    Other,
    Days(u32, u32),
}

/// One entry for each row of the column. `None` if it has no time at all and `wants_all` is not set.
fn days_of_tokens(column: &Column, wants_all: bool) -> Option<Vec<TokenDays>> {
    let without_text =
        |kind| if kind == TokenKind::Nothing { TokenDays::Nothing } else { TokenDays::Other };
    let (dictionary, codes) = match &column.values {
        Values::Thinned { marks, .. } => {
            return wants_all.then(|| marks.iter().map(|mark| without_text(mark.kind)).collect());
        }
        Values::Whole { dictionary, codes } => (dictionary, codes),
    };
    let by_code =
        Vec::from_iter(dictionary.iter().map(column.source().token_reader()).map(|token| {
            let time = str::from_utf8(&token.text).ok().and_then(EventTime::parse);
            // The year 9999 fits.
            time.map_or(without_text(token.kind), |time| {
                TokenDays::Days((time.first_ms / DAY_MS) as u32, (time.last_ms / DAY_MS) as u32)
            })
        }));
    (wants_all || by_code.iter().any(|days| matches!(days, TokenDays::Days(..))))
        .then(|| codes.iter().map(|code| by_code[*code as usize]).collect())
}

/// The bytes of the days.
pub(crate) fn days_of(table: &Table, about: &About) -> Vec<u8> {
    let mut by_path = BTreeMap::<(bool, String), Vec<&Column>>::new();
    for column in &table.columns {
        let path = match (column.source(), column.source().field()) {
            (ColumnOrigin::Value(steps), Some(Field::Path(path))) if steps.strings() == 0 => {
                (false, path)
            }
            (_, Some(Field::Metadata(name))) => (true, name),
            _ => continue,
        };
        by_path.entry(path).or_default().push(column);
    }
    by_path.retain(|(_, path), columns| {
        path.len() <= PATH_LENGTH_MAX
            && columns.iter().any(|it| days_of_tokens(it, false).is_some())
    });
    let paths = by_path.into_iter().filter_map(|((is_metadata, path), columns)| {
        let (days, leaves) = days_of_path(table, about, &columns)?;
        Some(PathDays { tag: PathTag::new(is_metadata, &path), days, leaves })
    });
    let mut system = LeafSet::empty(about);
    for (index, _) in
        about.leaves.clone().zip(&table.statuses).filter(|(_, status)| **status == Status::System)
    {
        system.insert(index);
    }
    encode(about, paths.collect(), &system)
}

/// The leaves all of whose scalars in these columns are times, and the days of those times.
fn days_of_path(
    table: &Table,
    about: &About,
    columns: &[&Column],
) -> Option<((u32, u32), LeafSet)> {
    let mut days_of_rows = vec![None; table.statuses.len()];
    let mut is_spoiled =
        Vec::from_iter(table.statuses.iter().map(|status| *status == Status::Overflow));
    for column in columns {
        for (row, days) in column.rows.iter().zip(days_of_tokens(column, true)?) {
            match days {
                TokenDays::Nothing => {}
                TokenDays::Other => is_spoiled[*row as usize] = true,
                TokenDays::Days(first, last) => {
                    widen(&mut days_of_rows[*row as usize], (first, last))
                }
            }
        }
    }
    let (mut all, mut leaves) = (None, LeafSet::empty(about));
    for ((index, days), is_spoiled) in about.leaves.clone().zip(days_of_rows).zip(is_spoiled) {
        if let Some(days) = days.filter(|_| !is_spoiled) {
            widen(&mut all, days);
            leaves.insert(index);
        }
    }
    all.map(|days| (days, leaves))
}
