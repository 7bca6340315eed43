//! The text format of Prometheus, for the senders that report their own metrics.

/// Formats one metric for Prometheus. `labels` is empty or includes its braces; a name that ends in `_total` is a counter.
pub fn metric_text(name: &str, help: &str, labels: &str, value: impl std::fmt::Display) -> String {
    let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
    format!("# HELP {name} {help}\n# TYPE {name} {kind}\n{name}{labels} {value}\n")
}
