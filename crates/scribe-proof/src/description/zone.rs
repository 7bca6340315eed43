//! A time zone as a table of offsets, so that no voter or verifier needs a zone database.
//!
//! Each row has the instant from which an offset applies. A local time is converted with every row whose *local extent*
//! contains it. That extent begins at the earlier and ends at the later of the two clock readings at each change, so both
//! neighbouring rows contain a repeated or skipped hour. For example, Berlin skips from 02:00 to 03:00 at 01:00 UTC. The winter
//! row then ends at 03:00 and the summer row begins at 02:00, and 02:30 spans 00:30 to 01:30 UTC.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::error::{DescriptionError, Parsed, each_element, members, require, string};
use crate::filter::{DAY_MS, EventTime};
use crate::index::parse_decimal;

const ROWS_MAX: usize = 512;
const NAME_LENGTH_MAX: usize = 64;
/// The end of the year 9999.
const START_MAX_S: u64 = 253_402_300_799;
/// Every offset in use lies within this range. It also stands for an offset that is not known.
const ANY_OFFSET: OffsetRange = OffsetRange { least_ms: -12 * 3_600_000, most_ms: 14 * 3_600_000 };
const ROW_RULE: &str = "a zone needs 1 to 512 rows of an ascending Unix time and an offset of -43200 to 50400 seconds, or null";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct OffsetRange {
    least_ms: i64,
    most_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Row {
    start_ms: i64,
    offset: OffsetRange,
}

/// A named table of offsets. A clone shares the table.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Zone {
    /// Only a label.
    name: String,
    /// Ascending. The first stands for the time before the table, and is not written.
    rows: Arc<[Row]>,
}

impl Zone {
    /// Reads a zone's JSON.
    ///
    /// # Errors
    /// The first mistake.
    pub fn parse(json: &str) -> Parsed<Zone> {
        const RULE: &str = "a zone is an object with the members name and offsets";
        let [Some(name), Some(offsets)] = members(json, ["name", "offsets"], RULE)? else {
            return Err(DescriptionError(RULE));
        };
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_+-:/".contains(&byte);
        let name = string(name)
            .filter(|name| {
                (1..=NAME_LENGTH_MAX).contains(&name.len()) && name.bytes().all(is_plain)
            })
            .ok_or(DescriptionError(
                "a zone's name must be 1 to 64 letters, digits or _ + - : /",
            ))?;
        let mut rows = alloc::vec![Row { start_ms: i64::MIN / 2, offset: ANY_OFFSET }];
        each_element(offsets, ROW_RULE, |row| {
            let follows = |row: &Row| rows.last().is_some_and(|last| last.start_ms < row.start_ms);
            let row = Row::parse(row).filter(|row| follows(row) && rows.len() <= ROWS_MAX);
            rows.push(row.ok_or(DescriptionError(ROW_RULE))?);
            Ok(())
        })?;
        require(rows.len() > 1, ROW_RULE)?;
        Ok(Zone { name: name.into(), rows: rows.into() })
    }

    /// Its label, such as `Europe/Berlin`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The JSON that [`Self::parse`] reads.
    pub fn to_json(&self) -> String {
        let rows = self.rows[1..].iter().map(|row| match row.offset {
            ANY_OFFSET => format!("[{},null]", row.start_ms / 1_000),
            offset => format!("[{},{}]", row.start_ms / 1_000, offset.least_ms / 1_000),
        });
        format!(r#"{{"name":"{}","offsets":[{}]}}"#, self.name, Vec::from_iter(rows).join(","))
    }

    /// The positions of the rows that are in force at some instant from `first_ms` to `last_ms`.
    fn rows_during(&self, first_ms: i64, last_ms: i64) -> core::ops::Range<usize> {
        let first = self.rows.partition_point(|row| row.start_ms <= first_ms) - 1;
        first..first + self.rows[first..].iter().take_while(|row| row.start_ms <= last_ms).count()
    }

    /// The offsets of all rows whose local extent contains this time.
    fn offsets_at(&self, local_ms: i64) -> OffsetRange {
        let contains = |at: &usize| {
            let row = &self.rows[*at];
            let has_begun = self.rows[..*at].last().is_none_or(|before| {
                row.start_ms + before.offset.least_ms.min(row.offset.least_ms) <= local_ms
            });
            has_begun
                && self.rows.get(at + 1).is_none_or(|next| {
                    local_ms < next.start_ms + next.offset.most_ms.max(row.offset.most_ms)
                })
        };
        let near = self.rows_during(local_ms - ANY_OFFSET.most_ms, local_ms - ANY_OFFSET.least_ms);
        let offsets = near.filter(contains).map(|at| self.rows[at].offset);
        let joined = offsets.reduce(|all, one| OffsetRange {
            least_ms: all.least_ms.min(one.least_ms),
            most_ms: all.most_ms.max(one.most_ms),
        });
        joined.unwrap_or(ANY_OFFSET)
    }

    /// The name, and the offsets that can decide whether an event lies inside a period.
    pub(crate) fn in_words(&self, from_ms: Option<u64>, until_ms: Option<u64>) -> String {
        let signed = |ms: u64| ms.min(1_000 * START_MAX_S) as i64;
        let margin_ms = 2 * DAY_MS as i64;
        let rows = self.rows_during(
            from_ms.map_or(0, signed) - margin_ms,
            signed(until_ms.unwrap_or(u64::MAX)) + margin_ms,
        );
        let known = self.rows[rows].iter().filter(|row| row.offset != ANY_OFFSET);
        let mut offsets = Vec::from_iter(known.map(|row| row.offset.least_ms / 1_000));
        offsets.sort_unstable();
        offsets.dedup();
        let shown = offsets.into_iter().map(|offset_s| {
            let (sign, seconds) = (if offset_s < 0 { '-' } else { '+' }, offset_s.abs());
            let rest =
                if seconds % 60 == 0 { String::new() } else { format!(":{:02}", seconds % 60) };
            format!("{sign}{:02}:{:02}{rest}", seconds / 3_600, seconds / 60 % 60)
        });
        match Vec::from_iter(shown).join(" or ") {
            shown if shown.is_empty() => format!("{} (no known offset)", self.name),
            shown => format!("{} ({shown})", self.name),
        }
    }
}

impl Row {
    fn parse(json: &str) -> Option<Row> {
        let (start, offset) = json.strip_prefix('[')?.strip_suffix(']')?.split_once(',')?;
        let start_s =
            parse_decimal(start.trim_ascii()).filter(|start_s| *start_s <= START_MAX_S)?;
        let offset = match offset.trim_ascii() {
            "null" => ANY_OFFSET,
            digits => {
                let ms = 1_000 * i64::from(digits.parse::<i32>().ok()?);
                let is_allowed = (ANY_OFFSET.least_ms..=ANY_OFFSET.most_ms).contains(&ms);
                is_allowed.then_some(OffsetRange { least_ms: ms, most_ms: ms })?
            }
        };
        Some(Row { start_ms: 1_000 * start_s as i64, offset })
    }
}

/// Converts a local time, which was read as if it were UTC. It remains marked as zoneless if no offset is known for it.
pub(crate) fn to_utc(local: EventTime, zone: Option<&Zone>) -> EventTime {
    let offsets_at = |ms: u64| zone.map_or(ANY_OFFSET, |zone| zone.offsets_at(ms as i64));
    let first = offsets_at(local.first_ms);
    let last = if local.last_ms == local.first_ms { first } else { offsets_at(local.last_ms) };
    let first_ms = local.first_ms.saturating_add_signed(-first.most_ms);
    let last_ms = local.last_ms.saturating_add_signed(-last.least_ms);
    EventTime {
        first_ms: first_ms.min(last_ms),
        last_ms: first_ms.max(last_ms),
        is_zoneless: first == ANY_OFFSET || last == ANY_OFFSET,
    }
}
