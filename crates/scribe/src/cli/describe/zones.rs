//! Expands `--zone` into a table of offsets, so that nodes and verifiers need no zone database.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use scribe_client::wire::StreamZone;
use scribe_proof::field::parse_time;
use scribe_proof::readable::line;

use crate::cli::output::Failure;

/// A table covers the years 2000 to 2059, and three more days at either end for local times.
const FIRST: Timestamp = Timestamp::constant(946_684_800 - 3 * 86_400, 0);
const END: Timestamp = Timestamp::constant(2_840_140_800 + 3 * 86_400, 0);

pub(super) fn expand(name: &str) -> Result<StreamZone, Failure> {
    let mut table = StreamZone::default();
    if let Some(offset_s) = fixed_offset(name) {
        (table.name, table.offsets) = (name.to_ascii_uppercase(), vec![(0, Some(offset_s))]);
        return Ok(table);
    }
    // The database also has abbreviations such as EST, which mean different zones to different people.
    let zone =
        TimeZone::get(name).ok().filter(|_| name.contains('/')).ok_or_else(|| unknown(name))?;
    table.name = zone.iana_name().unwrap_or(name).to_owned();
    let changes = zone.following(FIRST).take_while(|change| change.timestamp() < END);
    let changes = changes.map(|change| (change.timestamp(), Some(change.offset().seconds())));
    let rows = std::iter::once((FIRST, Some(zone.to_offset(FIRST).seconds())))
        .chain(changes)
        .chain([(END, None)]);
    table.offsets = rows.map(|(start, offset_s)| (start.as_second() as u64, offset_s)).collect();
    table.offsets.dedup_by_key(|(_, offset_s)| *offset_s);
    Ok(table)
}

/// Reads `UTC`, or an offset from -12:00 to +14:00 as a time would have it.
fn fixed_offset(name: &str) -> Option<i32> {
    let noon_in =
        |zone: &str| parse_time(&format!("2000-01-01T12:00:00{zone}")).map(|ms| ms as i64);
    let zone = if name.eq_ignore_ascii_case("UTC") { "Z" } else { name };
    let offset_s = (noon_in("Z")? - noon_in(zone).filter(|_| !zone.starts_with('.'))?) / 1_000;
    i32::try_from(offset_s).ok().filter(|offset_s| (-12 * 3_600..=14 * 3_600).contains(offset_s))
}

fn unknown(name: &str) -> Failure {
    let failure = Failure::user(format!(
        "unknown zone “{}”: expected a name such as Europe/Berlin, UTC, or an offset from -12:00 to +14:00",
        line(name)
    ));
    let wanted = name.to_lowercase().replace(' ', "_");
    let is_close = |known: &String| {
        let known = known.to_lowercase();
        known.ends_with(&format!("/{wanted}"))
            || known.contains('/') && strsim::levenshtein(&known, &wanted) <= 2
    };
    match jiff::tz::db().available().map(|known| known.to_string()).find(is_close) {
        Some(known) => failure.hint(format!("did you mean {known}?")),
        None => failure.hint("abbreviations such as CST are ambiguous; name a region and a city, such as America/Chicago"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zones_are_names_or_offsets_and_never_abbreviations() {
        let berlin = expand("europe/berlin").unwrap();
        assert_eq!((&berlin.name[..], berlin.offsets.len()), ("Europe/Berlin", 122));
        assert!(berlin.offsets.contains(&(1_774_746_000, Some(7_200))));
        assert_eq!(expand("-03:30").unwrap().offsets, [(0, Some(-12_600))]);
        assert_eq!(expand("utc").unwrap().offsets, [(0, Some(0))]);
        for wrong in ["EST", "CET", "", "+15:00", ".000Z", "Mars/Olympus", "../../etc/passwd"] {
            assert!(expand(wrong).is_err(), "{wrong}");
        }
    }
}
