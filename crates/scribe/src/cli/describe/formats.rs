//! Suggests a `--format` for sampled times. The user still chooses: nothing here is stored or applied.

use scribe_proof::description::TimeFormat;

use crate::cli::output::shell_word;

const DATES: [&str; 13] = [
    "%Y-%m-%d",
    "%Y/%m/%d",
    "%Y.%m.%d",
    "%Y%m%d",
    "%m/%d/%Y",
    "%d/%m/%Y",
    "%m-%d-%Y",
    "%d-%m-%Y",
    "%d.%m.%Y",
    "%d/%b/%Y",
    "%d-%b-%Y",
    "%d %b %Y",
    "%b %d, %Y",
];
const SEPARATORS: [&str; 4] = [" ", "T", ", ", ":"];
const CLOCKS: [&str; 5] = ["%H:%M", "%H:%M:%S", "%I:%M %p", "%I:%M:%S %p", "%H%M%S"];
const ZONES: [&str; 4] = ["", "%z", " %z", " UTC"];

/// The formats that logs and spreadsheets commonly use.
pub(super) struct CommonFormats(Vec<TimeFormat>);

impl CommonFormats {
    pub(super) fn new() -> CommonFormats {
        let mut all = Vec::from(DATES.map(String::from));
        for date in DATES {
            for separator in SEPARATORS {
                all.extend(
                    CLOCKS.iter().flat_map(|clock| {
                        ZONES.map(|zone| format!("{date}{separator}{clock}{zone}"))
                    }),
                );
            }
        }
        CommonFormats(all.iter().filter_map(|text| TimeFormat::parse(text).ok()).collect())
    }

    /// Of the formats that read `example`, those that read the most of `texts`.
    pub(super) fn best(&self, example: &str, texts: &[String]) -> Vec<&TimeFormat> {
        let fitting = self.0.iter().filter(|format| format.read(example).is_some());
        let counted = Vec::from_iter(fitting.map(|format| (count_read(format, texts), format)));
        let most = counted.iter().map(|(count, _)| *count).max();
        counted
            .into_iter()
            .filter(|(count, _)| Some(*count) == most)
            .map(|(_, format)| format)
            .collect()
    }
}

pub(super) fn count_read(format: &TimeFormat, texts: &[String]) -> usize {
    texts.iter().filter(|text| format.read(text).is_some()).count()
}

/// The same format with day and month exchanged, if it has both as numbers.
pub(super) fn with_day_and_month_swapped(format: &TimeFormat) -> Option<TimeFormat> {
    let parts = format.as_str().split("%m").map(|part| part.replace("%d", "%m"));
    TimeFormat::parse(&Vec::from_iter(parts).join("%d")).ok()
}

pub(super) fn as_flags(formats: &[&TimeFormat]) -> String {
    Vec::from_iter(formats.iter().map(|format| format!("--format {}", shell_word(format.as_str()))))
        .join(" or ")
}
