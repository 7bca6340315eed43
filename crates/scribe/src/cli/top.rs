//! `scribe top`: a live view of a ledger in the terminal.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Write as _;
use std::io::IsTerminal as _;
use std::time::{Duration, Instant};

use indicatif::{HumanBytes, HumanCount};
use scribe_client::Client;
use scribe_client::token::without_tokens;
use scribe_client::wire::Cluster;
use serde::Serialize;

use super::args::{ClientArgs, parse_duration};
use super::common::members::show_with_remarks;
use super::output::{Exit, Failure, clear_terminal};

/// Rates in the chart.
const CHART_LENGTH: usize = 40;
/// The node itself waits a second for the other members.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
const INTERVAL_MIN: Duration = Duration::from_millis(100);

/// Show a live view of members, rates and lag
///
/// Shows how many entries are appended, published and archived, each member's lag, and the requests handled by the
/// queried node. P99 is the 99th percentile of the response time. Press Ctrl-C to exit. If authentication is enabled,
/// the token requires the `status` permission.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:
  $ scribe top

Example: entries per second, for a script
  $ scribe top --count 1 --output json | jq .appended_per_second")]
pub(crate) struct Arguments {
    /// Time between updates, at least 100ms
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "1s")]
    interval: Duration,
    /// Exit after this many updates [default: never]
    #[arg(long, value_name = "N")]
    count: Option<u64>,
    #[command(flatten)]
    client: ClientArgs,
}

/// # Errors
/// The node refuses, or cannot be reached at first. Without `--count`, a node that goes away is shown and asked again.
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let (client, output) = (arguments.client.connect()?, arguments.client.output());
    // As the user named it: the client of a socket has a made-up URL.
    let server = without_tokens(&arguments.client.server);
    let redraws = !output.is_json() && std::io::stdout().is_terminal();
    let (mut before, _) = ask(&client, &server).await?;
    let mut chart = VecDeque::new();
    for _ in 0..arguments.count.unwrap_or(u64::MAX) {
        tokio::time::sleep(arguments.interval.max(INTERVAL_MIN)).await;
        let answer = ask(&client, &server).await;
        if redraws {
            clear_terminal()?;
        }
        match answer {
            Ok((now, cluster)) => {
                let view = View::between(&before, &now, cluster);
                chart.push_back(view.appended_per_second);
                chart.drain(..chart.len().saturating_sub(CHART_LENGTH));
                output.print(view.show(chart.make_contiguous()), &view)?;
                before = now;
            }
            Err(failure) if failure.exit == Exit::User || arguments.count.is_some() => {
                return Err(failure);
            }
            Err(failure) => failure.report(),
        }
    }
    Ok(())
}

async fn ask(client: &Client, server: &str) -> Result<(Sample, Cluster), Failure> {
    let asked = async {
        let cluster = client.cluster().await?;
        Ok((Sample::parse(&client.metrics().await?, Instant::now()), cluster))
    };
    let silent = |_| Failure::unexpected(format!("{server} is not responding"));
    tokio::time::timeout(ANSWER_TIMEOUT, asked).await.map_err(silent)?
}

/// A node's metrics at one moment, by name with labels.
struct Sample {
    at: Instant,
    values: BTreeMap<String, f64>,
}

impl Sample {
    fn parse(text: &str, at: Instant) -> Sample {
        Sample { at, values: scribe_client::metric_values::parse(text) }
    }

    fn get(&self, series: &str) -> f64 {
        self.values.get(series).copied().unwrap_or_default()
    }

    /// Growth per second. A counter that fell belongs to a node that restarted: its rate is 0.
    fn rate(&self, before: &Sample, series: &str) -> f64 {
        (self.get(series) - before.get(series)).max(0.0) / (self.at - before.at).as_secs_f64()
    }

    /// The value of the last label of each series that begins so.
    fn labels<'a>(&'a self, start: &'a str) -> impl Iterator<Item = &'a str> {
        self.values.keys().filter_map(move |series| series.strip_prefix(start)?.strip_suffix("\"}"))
    }

    /// The routes that had requests since the sample before.
    fn requests(&self, before: &Sample) -> Vec<Requests> {
        let counts = "scribe_http_request_seconds_count{route=\"";
        let routes = self.labels(counts).map(|route| {
            let rate = |start: &str, label: &str| self.rate(before, &format!("{start}{label}\"}}"));
            let per_second = rate(counts, route);
            let answers = format!("scribe_http_requests_total{{route=\"{route}\",status=\"");
            let buckets = format!("scribe_http_request_seconds_bucket{{route=\"{route}\",le=\"");
            let bounds = self.labels(&buckets).filter(|le| rate(&buckets, le) >= 0.99 * per_second);
            let p99_s = bounds.filter_map(|le| le.parse().ok()).fold(f64::INFINITY, f64::min);
            Requests {
                route: route.to_owned(),
                per_second,
                refused_per_second: rate(&answers, "4xx"),
                failed_per_second: rate(&answers, "5xx"),
                p99_ms: p99_s * 1_000.0,
            }
        });
        routes.filter(|route| route.per_second > 0.0).collect()
    }
}

#[derive(Debug, PartialEq, Serialize)]
struct Requests {
    route: String,
    per_second: f64,
    refused_per_second: f64,
    failed_per_second: f64,
    /// The upper bound of its bucket; infinite, and `null` in JSON, beyond the last bucket.
    p99_ms: f64,
}

#[derive(Serialize)]
struct View {
    appended: u64,
    published: u64,
    archived: Option<u64>,
    appended_per_second: f64,
    cores: f64,
    memory_bytes: u64,
    disk_free_bytes: u64,
    requests: Vec<Requests>,
    cluster: Cluster,
}

impl View {
    fn between(before: &Sample, now: &Sample, cluster: Cluster) -> View {
        View {
            appended: now.get("scribe_tree_size_leaves") as u64,
            published: now.get("scribe_published_size_leaves") as u64,
            archived: now.values.get("scribe_archive_size_leaves").map(|size| *size as u64),
            appended_per_second: now.rate(before, "scribe_tree_size_leaves"),
            cores: now.rate(before, "process_cpu_seconds_total"),
            memory_bytes: now.get("process_resident_memory_bytes") as u64,
            disk_free_bytes: now.get("scribe_disk_free_bytes") as u64,
            requests: now.requests(before),
            cluster,
        }
    }

    fn show(&self, rates: &[f64]) -> String {
        let moment = |size: u64| match self.appended.saturating_sub(size) {
            0 => HumanCount(size).to_string(),
            behind => format!("{} ({} behind)", HumanCount(size), HumanCount(behind)),
        };
        let mut text = format!(
            "appended {}  >  published {}  >  {}\n{} entries/s  {}\n\n{}\n\
             node {}: {:.2} cores, {} of memory, {} free on its disk\n\
             ROUTE          REQUESTS/S   REFUSED/S    FAILED/S         P99\n",
            HumanCount(self.appended),
            moment(self.published),
            self.archived
                .map_or("no archive".to_owned(), |size| format!("archived {}", moment(size))),
            HumanCount(self.appended_per_second.round() as u64),
            chart(rates),
            show_with_remarks(&self.cluster),
            self.cluster.node.node_id,
            self.cores,
            HumanBytes(self.memory_bytes),
            HumanBytes(self.disk_free_bytes),
        );
        for row in &self.requests {
            let Requests { route, per_second, refused_per_second, failed_per_second, p99_ms } = row;
            let _ = writeln!(
                text,
                "{route:<13}{per_second:>12.0}{refused_per_second:>12.0}{failed_per_second:>12.0}{p99_ms:>9} ms"
            );
        }
        text
    }
}

/// One bar for each rate, the highest at full height.
fn chart(rates: &[f64]) -> String {
    const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
    let highest = rates.iter().copied().fold(1.0, f64::max);
    rates.iter().map(|rate| BARS[((rate / highest * 7.0).ceil() as usize).min(7)]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use scribe_client::metrics::Scrape;
    use scribe_http::http::server::counters::{HttpMetrics, Route};

    #[test]
    fn rates_and_p99_are_those_since_the_last_view() {
        let (metrics, start) = (HttpMetrics::default(), Instant::now());
        let sample = |metrics: &HttpMetrics, seconds| {
            let mut scrape = Scrape::default();
            metrics.add_to(&mut scrape);
            Sample::parse(&scrape.into_text(), start + Duration::from_secs(seconds))
        };
        let record = |count, route, status, ms| {
            (0..count).for_each(|_| metrics.record(route, status, Duration::from_millis(ms)));
        };
        record(50, Route::Put, 201, 900);
        record(5, Route::Get, 200, 1);
        let before = sample(&metrics, 0);
        record(394, Route::Put, 201, 1);
        record(4, Route::Put, 412, 4);
        record(2, Route::Put, 503, 200);
        let expected = Requests {
            route: "put".to_owned(),
            per_second: 200.0,
            refused_per_second: 2.0,
            failed_per_second: 1.0,
            p99_ms: 5.0,
        };
        assert_eq!(sample(&metrics, 2).requests(&before), [expected]);
        let restarted = HttpMetrics::default();
        restarted.record(Route::Put, 201, Duration::ZERO);
        assert_eq!(sample(&restarted, 3).requests(&before), []);
    }
}
