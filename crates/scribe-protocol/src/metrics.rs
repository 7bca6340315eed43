//! The body of `/metrics`, for nodes, witnesses and senders.
//!
//! Nothing is registered in advance. Each request reads the current values into a [`Scrape`], so the code that is
//! measured only updates its own counters. `prometheus-client` writes the text format and escapes the labels.
//!
//! A metric is declared by its *head*: its name, a space and its help text. A name that ends in `_total` is a counter,
//! and any other is a gauge, unless it is added as a histogram.

use std::fmt::{self, Display};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet, prometheus_text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

/// The `Content-Type` of [`Scrape::into_text`].
pub const MEDIA_METRICS: &str = prometheus_text::CONTENT_TYPE;

/// The values of all metrics at one request, in the order in which they were added.
#[derive(Debug, Default)]
pub struct Scrape {
    common_labels: Labels,
    families: Vec<Family>,
}

type Labels = Vec<(&'static str, String)>;

#[derive(Debug)]
struct Family {
    /// Without `_total`, which the library appends to the name of a counter.
    name: &'static str,
    help: &'static str,
    kind: MetricType,
    series: Vec<(Labels, Sample)>,
}

#[derive(Debug)]
enum Sample {
    Number(Number),
    Histogram(Histogram),
}

/// The value of a counter or gauge. Integers are written without a fraction, because scripts parse them as integers.
#[derive(Debug, Clone, Copy)]
pub enum Number {
    Unsigned(u64),
    Signed(i64),
    Float(f64),
}

/// The observations of one series of a histogram.
#[derive(Debug)]
pub struct Histogram {
    /// Each upper bound in ascending order, with the number of observations in that bucket alone.
    pub buckets: Vec<(f64, u64)>,
    /// All observations, including those above the last bound.
    pub count: u64,
    pub sum: f64,
}

impl Scrape {
    /// A scrape in which every series has this label.
    pub fn with_label(name: &'static str, value: impl Display) -> Scrape {
        Scrape { common_labels: vec![(name, value.to_string())], families: Vec::new() }
    }

    /// Adds a metric with one series.
    pub fn add(&mut self, head: &'static str, value: impl Into<Number>) {
        self.add_numbers(head, vec![(Labels::new(), Sample::Number(value.into()))]);
    }

    /// Adds a metric with one series for each value of `label`. Without values, the metric is omitted.
    pub fn add_each(
        &mut self,
        head: &'static str,
        label: &'static str,
        values: impl IntoIterator<Item = (impl Display, impl Into<Number>)>,
    ) {
        let series = Vec::from_iter(values.into_iter().map(|(which, value)| {
            (vec![(label, which.to_string())], Sample::Number(value.into()))
        }));
        if !series.is_empty() {
            self.add_numbers(head, series);
        }
    }

    /// Adds a metric with several labels. It is declared even if it has no series yet.
    pub fn add_table<const N: usize>(
        &mut self,
        head: &'static str,
        labels: [&'static str; N],
        rows: impl IntoIterator<Item = ([&'static str; N], u64)>,
    ) {
        let series = rows.into_iter().map(|(values, count)| {
            let labels = labels.into_iter().zip(values.map(str::to_owned));
            (labels.collect(), Sample::Number(count.into()))
        });
        self.add_numbers(head, series.collect());
    }

    /// Adds a histogram with one series for each value of `label`. It is declared even if it has no series yet.
    pub fn add_histograms(
        &mut self,
        head: &'static str,
        label: &'static str,
        histograms: impl IntoIterator<Item = (&'static str, Histogram)>,
    ) {
        let (name, help) = split_head(head);
        let series = histograms.into_iter().map(|(which, histogram)| {
            (vec![(label, which.to_owned())], Sample::Histogram(histogram))
        });
        let kind = MetricType::Histogram;
        self.families.push(Family { name, help, kind, series: series.collect() });
    }

    fn add_numbers(&mut self, head: &'static str, series: Vec<(Labels, Sample)>) {
        let (name, help) = split_head(head);
        let (name, kind) = match name.strip_suffix("_total") {
            Some(stem) => (stem, MetricType::Counter),
            None => (name, MetricType::Gauge),
        };
        self.families.push(Family { name, help, kind, series });
    }

    /// Returns the metrics in the text format of Prometheus.
    pub fn into_text(self) -> String {
        let labels =
            self.common_labels.into_iter().map(|(name, value)| (name.into(), value.into()));
        let mut registry = Registry::with_labels(labels);
        registry.register_collector(Box::new(Families(self.families)));
        let mut text = String::new();
        // Writing to a String cannot fail.
        let _ = prometheus_text::encode(&mut text, &registry);
        text
    }
}

fn split_head(head: &str) -> (&str, &str) {
    head.split_once(' ').unwrap_or((head, ""))
}

/// Keeps the library's trait out of the interface of [`Scrape`].
#[derive(Debug)]
struct Families(Vec<Family>);

impl Collector for Families {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for Family { name, help, kind, series } in &self.0 {
            let mut family = encoder.encode_descriptor(name, help, None, *kind)?;
            for (labels, sample) in series {
                sample.encode(*kind, family.encode_family(labels)?)?;
            }
        }
        Ok(())
    }
}

impl Sample {
    fn encode(&self, kind: MetricType, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        match (self, kind) {
            (Sample::Histogram(Histogram { buckets, count, sum }), _) => {
                encoder.encode_histogram::<NoLabelSet>(*sum, *count, buckets, None)
            }
            (Sample::Number(Number::Unsigned(value)), MetricType::Counter) => {
                encoder.encode_counter::<NoLabelSet, _, u64>(value, None)
            }
            (Sample::Number(Number::Float(value)), MetricType::Counter) => {
                encoder.encode_counter::<NoLabelSet, _, u64>(value, None)
            }
            (Sample::Number(Number::Unsigned(value)), _) => encoder.encode_gauge(value),
            (Sample::Number(Number::Signed(value)), _) => encoder.encode_gauge(value),
            (Sample::Number(Number::Float(value)), _) => encoder.encode_gauge(value),
        }
    }
}

macro_rules! number_from {
    ($variant:ident: $($source:ty),+) => {$(
        impl From<$source> for Number {
            fn from(value: $source) -> Number {
                Number::$variant(value.into())
            }
        }
    )+};
}

number_from!(Unsigned: bool, u8, u16, u32, u64);
number_from!(Signed: i64);
number_from!(Float: f64);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_determines_the_type_and_integers_have_no_fraction() {
        let mut scrape = Scrape::default();
        scrape.add("a_total Counted", u64::MAX);
        scrape.add("b_seconds Ahead", -3_i64);
        scrape.add("c_seconds_total Spent.", 0.25);
        assert_eq!(
            scrape.into_text(),
            "# HELP a_total Counted\n# TYPE a_total counter\na_total 18446744073709551615\n\
             # HELP b_seconds Ahead\n# TYPE b_seconds gauge\nb_seconds -3\n\
             # HELP c_seconds_total Spent.\n# TYPE c_seconds_total counter\nc_seconds_total 0.25\n"
        );
    }

    #[test]
    fn labels_are_escaped() {
        let mut scrape = Scrape::with_label("source", "a\"b");
        scrape.add("up Up", true);
        scrape.add_each("size Size", "log", [("c\\d\ne", 7_u64)]);
        let text = scrape.into_text();
        let samples = Vec::from_iter(text.lines().filter(|line| !line.starts_with('#')));
        assert_eq!(samples, [r#"up{source="a\"b"} 1"#, r#"size{source="a\"b",log="c\\d\ne"} 7"#]);
    }

    #[test]
    fn tables_and_histograms_are_declared_without_series() {
        let mut scrape = Scrape::default();
        scrape.add_each("a A", "peer", None::<(u64, u64)>);
        scrape.add_table("b_total B", ["route", "status"], []);
        scrape.add_histograms("c_seconds C", "route", []);
        assert_eq!(
            scrape.into_text(),
            "# HELP b_total B\n# TYPE b_total counter\n# HELP c_seconds C\n# TYPE c_seconds histogram\n"
        );
    }
}
