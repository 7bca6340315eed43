//! Reads the values of a node's metrics from the text format of Prometheus.

use std::collections::BTreeMap;

/// The value of each series, by its name and labels as the node wrote them.
pub fn parse(text: &str) -> BTreeMap<String, f64> {
    let values = text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| {
        let (series, value) = line.rsplit_once(' ')?;
        Some((series.to_owned(), value.parse().ok()?))
    });
    values.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_keep_their_labels_and_comments_are_skipped() {
        let values = parse("# HELP size 1\nsize 7\nrate{route=\"GET /a\"} 0.5\n# EOF\n");
        let expected = [("rate{route=\"GET /a\"}".to_owned(), 0.5), ("size".to_owned(), 7.0)];
        assert_eq!(values, BTreeMap::from(expected));
    }
}
