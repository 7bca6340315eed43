//! Suggests a `--format` for sampled times. The user still chooses: nothing here is stored or applied.

use std::cmp::Reverse;

use scribe_client::wire::StreamDescription;
use scribe_proof::description::{Description, TimeFormat};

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
/// A thousand formats are tried at each place, so a suggestion looks only at the start of a few lines.
const HEAD_LENGTH_MAX: usize = 256;
const LINES_TRIED_MAX: usize = 50;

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
        most_often_read(fitting.map(|format| (count_read(format, texts), format)).collect())
    }

    /// The first time in the first of the lines that has one, and the formats that read it and the most other lines.
    pub(super) fn best_in_lines(&self, lines: &[Vec<u8>]) -> Option<(String, Vec<&TimeFormat>)> {
        let logs = Vec::from_iter(self.0.iter().filter_map(|it| Some((it, text_log(it)?))));
        let place_in = |log: &Description, line: &[u8]| {
            let (_, at) = log.time_in_line(&line[..line.len().min(HEAD_LENGTH_MAX)])?;
            Some((at.start, Reverse(at.end)))
        };
        let (line, first) = lines.iter().take(LINES_TRIED_MAX).find_map(|line| {
            Some((line, logs.iter().filter_map(|(_, log)| place_in(log, line)).min()?))
        })?;
        let fitting = logs.iter().filter(|(_, log)| place_in(log, line) == Some(first));
        let count = |log| lines.iter().filter(|line| place_in(log, line).is_some()).count();
        let example = String::from_utf8_lossy(&line[first.0..first.1.0]).into_owned();
        Some((
            example,
            most_often_read(fitting.map(|(format, log)| (count(log), *format)).collect()),
        ))
    }
}

fn most_often_read(counted: Vec<(usize, &TimeFormat)>) -> Vec<&TimeFormat> {
    let most = counted.iter().map(|(count, _)| *count).max();
    counted.into_iter().filter(|(count, _)| Some(*count) == most).map(|(_, it)| it).collect()
}

/// The description of a text log with this format.
pub(super) fn text_log(format: &TimeFormat) -> Option<Description> {
    let mut log = StreamDescription::default();
    (log.keys, log.text, log.format) = ("log".to_owned(), true, Some(format.as_str().to_owned()));
    StreamDescription::validate(&[log]).ok()?.first().cloned()
}

/// The part of a line that is its time.
pub(super) fn time_in(log: &Description, line: &[u8]) -> Option<String> {
    log.time_in_line(line).map(|(_, at)| String::from_utf8_lossy(&line[at]).into_owned())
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
