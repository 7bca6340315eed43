//! Puts the rows of a described query into the order of event time. The commands and the web page both use this.

use alloc::string::String;
use alloc::vec::Vec;

const BYTES_MAX: usize = 64 << 20;

/// Collects rows in order to sort them. Beyond 64 MiB it gives up, and passes all rows on in the order of their arrival.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Timeline {
    /// Event time, leaf index and text.
    rows: Vec<(u64, u64, String)>,
    bytes: usize,
}

impl Timeline {
    /// What to tell the user if the rows are not [sorted](Self::is_sorted).
    pub const UNSORTED: &'static str =
        "The results exceed 64 MiB, so they are in ledger order, not sorted by event time.";

    /// Adds a row, and returns the rows that must be written now.
    pub fn push(&mut self, event_ms: Option<u64>, index: u64, row: String) -> Vec<String> {
        self.bytes = self.bytes.saturating_add(row.len());
        self.rows.push((event_ms.unwrap_or(u64::MAX), index, row));
        if self.is_sorted() { Vec::new() } else { self.take() }
    }

    /// Whether all rows so far fit.
    pub fn is_sorted(&self) -> bool {
        self.bytes <= BYTES_MAX
    }

    /// Returns the remaining rows, earliest first. Rows without a time come last.
    pub fn finish(&mut self) -> Vec<String> {
        self.rows.sort_unstable();
        self.take()
    }

    fn take(&mut self) -> Vec<String> {
        self.rows.drain(..).map(|(.., row)| row).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_sorted_only_while_they_fit() {
        let mut timeline = Timeline::default();
        for (event_ms, index, row) in
            [(None, 1, "d"), (Some(9), 3, "c"), (Some(9), 2, "b"), (Some(5), 4, "a")]
        {
            assert!(timeline.push(event_ms, index, row.into()).is_empty());
        }
        assert_eq!(timeline.clone().finish(), ["a", "b", "c", "d"]);
        assert_eq!(timeline.push(Some(1), 5, "x".repeat(BYTES_MAX))[..4], ["d", "c", "b", "a"]);
        assert_eq!(timeline.push(Some(0), 6, "y".into()), ["y"]);
        assert!(!timeline.is_sorted() && timeline.finish().is_empty());
    }
}
