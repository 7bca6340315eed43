//! `scribe bench`: a load generator for servers, over HTTP/1.1 with or without TLS.
//!
//! It shares the machine with a local server, so it is lean: a raw socket per connection, requests built in place,
//! answers skipped, not parsed. It also measures a server that does nothing (`--hello`) and the disk alone
//! (`--operation fdatasync`), which shows the limits of the machine.

pub(crate) mod connection;
mod disk;
mod hello;
pub(crate) mod load;

use std::path::PathBuf;
use std::time::Duration;

use hdrhistogram::Histogram;
use scribe_http::http::TlsTarget;
use serde::Serialize;

use self::connection::Target;
use self::load::{Load, Measured, Operation};
use super::args::{ClientArgs, read_certificates, resolve};
use super::output::{Failure, Output, say};
use super::settings::units;
use crate::world::blocking;

/// Most connections of one run. Each needs a descriptor here and one at the server.
const CONNECTIONS_MAX: usize = 10_000;

/// Measure the performance of a server, or the limits of this machine
///
/// Each connection sends its next request as soon as the previous one is answered, or at the pace set by --rate.
/// Latency is measured from the first byte sent to the last byte received. The load generator competes with a local
/// server for CPU time, so compare only back-to-back runs, and use --hello and --operation fdatasync as baselines.
///
/// Use a separate ledger for benchmarks: the command permanently appends entries whose keys start with `bench-`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: measure writes, then the limits of HTTP and of the disk
  $ scribe bench --operation put --connections 256 --seconds 5
  $ scribe bench --operation put --connections 256 --seconds 5 --hello
  $ scribe bench --operation fdatasync --seconds 5")]
pub(crate) struct Arguments {
    #[command(flatten)]
    client: ClientArgs,
    /// Operation to measure
    #[arg(long, value_name = "OPERATION", default_value = "put")]
    operation: Operation,
    /// Number of parallel connections
    #[arg(long, value_name = "N", default_value_t = 64)]
    connections: usize,
    /// Length of the measurement in seconds
    #[arg(long, value_name = "N", default_value_t = 5)]
    seconds: u64,
    /// Warm-up time in seconds before the measurement starts
    #[arg(long, value_name = "N", default_value_t = 1)]
    warmup_seconds: u64,
    /// Length of each value, in bytes or with a unit such as 4KiB
    #[arg(long, value_name = "SIZE", default_value = "256")]
    value_bytes: String,
    /// Number of distinct keys; the get, receipt and mixed operations first store a value under each key
    #[arg(long, value_name = "N", default_value_t = 10_000)]
    keys: u64,
    /// Skip storing the initial values, because an earlier run already stored them
    #[arg(long)]
    no_fill: bool,
    /// Total operations per second across all connections [default: no limit]
    #[arg(long, value_name = "N")]
    rate: Option<u64>,
    /// Entries per bulk upload
    #[arg(long, value_name = "N", default_value_t = 1_000)]
    bulk_lines: usize,
    /// Request path, for benchmarking other servers; {key} is replaced by the key
    #[arg(long, value_name = "PATH", default_value = "/v1/keys/{key}")]
    path: String,
    /// HTTP method for writes, for benchmarking other servers
    #[arg(long, value_name = "METHOD", default_value = "PUT")]
    method: String,
    /// Measure a built-in no-op server instead of --server
    #[arg(long)]
    hello: bool,
    /// Measure a built-in no-op server first, then print the throughput of --server as a fraction of that baseline
    #[arg(long, conflicts_with = "hello")]
    beside_hello: bool,
    /// Directory for the test file of --operation fdatasync
    #[arg(long, value_name = "DIR", default_value = ".")]
    data_dir: PathBuf,
}

#[derive(Debug, Serialize)]
struct Report {
    target: String,
    operation: Operation,
    connections: usize,
    seconds: f64,
    value_bytes: usize,
    operations: u64,
    per_second: f64,
    errors: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    first_error: Option<String>,
    latency_us: Latency,
    /// Operations per second of the server that does nothing, measured before.
    #[serde(skip_serializing_if = "Option::is_none")]
    hello_per_second: Option<f64>,
    /// `per_second` divided by `hello_per_second`.
    #[serde(skip_serializing_if = "Option::is_none")]
    of_hello: Option<f64>,
}

#[derive(Debug, Serialize)]
struct Latency {
    mean: f64,
    p50: u64,
    p90: u64,
    p99: u64,
    p999: u64,
    max: u64,
}

/// # Errors
/// Arguments out of range, an unreachable server, or a run without a successful operation.
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let output = arguments.client.output();
    let value_bytes = units::parse_bytes(&arguments.value_bytes).map_err(|rule| {
        Failure::user(format!("invalid --value-bytes `{}`: {rule}", arguments.value_bytes))
    })?;
    let value_bytes =
        in_range("--value-bytes", value_bytes, 0, crate::limits::VALUE_LENGTH_CEILING as u64)?
            as usize;
    let seconds = in_range("--seconds", arguments.seconds, 1, 86_400)?;
    if arguments.operation == Operation::Fdatasync {
        let dir = arguments.data_dir.clone();
        let measured =
            blocking::run(move || disk::measure(&dir, value_bytes, Duration::from_secs(seconds)))
                .await
                .map_err(Failure::caused("the measurement stopped"))??;
        let target = arguments.data_dir.display().to_string();
        return print(output, target, arguments.operation, 1, value_bytes, measured, None);
    }

    let mut hello_per_second = None;
    let client = arguments.client.trust.client(&arguments.client.server)?;
    let server = client.url().to_owned();
    let target = match arguments.hello || arguments.beside_hello {
        true => {
            let address = hello::start(value_bytes)?;
            say(format_args!("measuring a server that does nothing on {address}"));
            format!("http://{address}")
        }
        // Without the token that the URL may have.
        false => server.clone(),
    };
    let mut load = load(&arguments, &target, value_bytes)?;
    let (operation, connections) = (load.operation, load.connections);
    if arguments.beside_hello {
        load.fill = false;
        let measured = load::run(load).await?;
        hello_per_second = Some(measured.per_second());
        let target = &server;
        say(format_args!("measuring {target}"));
        load = self::load(&arguments, target, value_bytes)?;
    } else if arguments.hello {
        load.fill = false;
    }
    if operation == Operation::Receipt && !arguments.hello {
        load.read_suffix = "/receipt";
    }
    let measured = load::run(load).await?;
    let target = match arguments.hello {
        true => format!("{target} (does nothing)"),
        false => server,
    };
    print(output, target, operation, connections, value_bytes, measured, hello_per_second)
}

fn load(arguments: &Arguments, server: &str, value_bytes: usize) -> Result<Load, Failure> {
    let (address, host) = resolve(server)?;
    let client = arguments.client.trust.client(&arguments.client.server)?;
    let connections = arguments.connections as u64;
    Ok(Load {
        target: Target { address, tls: tls(server, &arguments.client)? },
        host,
        authorization: match client.token() {
            Some(token) => format!("authorization: Bearer {}\r\n", token.reveal()),
            None => String::new(),
        },
        operation: arguments.operation,
        connections: in_range("--connections", connections, 1, CONNECTIONS_MAX as u64)? as usize,
        duration: Duration::from_secs(in_range("--seconds", arguments.seconds, 1, 86_400)?),
        warmup: Duration::from_secs(arguments.warmup_seconds.min(3_600)),
        value: load::random_text(value_bytes),
        keys: in_range("--keys", arguments.keys, 1, 1 << 32)?,
        fill: !arguments.no_fill,
        rate: arguments.rate.map(|rate| in_range("--rate", rate, 1, 10_000_000)).transpose()?,
        bulk_lines: in_range("--bulk-lines", arguments.bulk_lines as u64, 1, 1_000_000)? as usize,
        path: arguments.path.clone(),
        read_suffix: "",
        method: arguments.method.clone(),
    })
}

fn in_range(name: &str, found: u64, low: u64, high: u64) -> Result<u64, Failure> {
    if (low..=high).contains(&found) {
        return Ok(found);
    }
    Err(Failure::user(format!("{name} must be {low} to {high}, found {found}")))
}

/// TLS for an https:// URL. The CA comes from `--cacert` alone, not from the system.
fn tls(server: &str, client: &ClientArgs) -> Result<Option<TlsTarget>, Failure> {
    let uri: http::Uri = server.parse().unwrap_or_default();
    if uri.scheme_str() != Some("https") {
        return Ok(None);
    }
    let Some(path) = &client.trust.cacert else {
        return Err(Failure::user("an https:// node needs --cacert to be measured")
            .hint("--cacert FILE names the certificate of the CA that vouches for the node"));
    };
    let host = uri.host().unwrap_or_default();
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let tls = TlsTarget::new(host, &read_certificates(path)?)
        .map_err(|error| Failure::user(format!("cannot use `{}`: {error}", path.display())))?;
    Ok(Some(tls))
}

fn print(
    output: Output,
    target: String,
    operation: Operation,
    connections: usize,
    value_bytes: usize,
    measured: Measured,
    hello_per_second: Option<f64>,
) -> Result<(), Failure> {
    if measured.operations == 0 {
        let reason = measured.first_error.unwrap_or_else(|| "no answer arrived in time".to_owned());
        return Err(Failure::unexpected(format!("no operation succeeded: {reason}")));
    }
    let per_second = measured.per_second();
    let report = Report {
        target,
        operation,
        connections,
        seconds: measured.elapsed.as_secs_f64(),
        value_bytes,
        operations: measured.operations,
        per_second,
        errors: measured.errors,
        first_error: measured.first_error,
        latency_us: Latency::of(&measured.latency_us),
        hello_per_second,
        of_hello: hello_per_second.map(|hello| per_second / hello),
    };
    output.print(report.to_text(), &report)
}

impl Latency {
    fn of(histogram: &Histogram<u64>) -> Latency {
        Latency {
            mean: histogram.mean(),
            p50: histogram.value_at_quantile(0.5),
            p90: histogram.value_at_quantile(0.9),
            p99: histogram.value_at_quantile(0.99),
            p999: histogram.value_at_quantile(0.999),
            max: histogram.max(),
        }
    }
}

impl Report {
    fn to_text(&self) -> String {
        let operation = format!("{:?}", self.operation).to_lowercase();
        let latency = &self.latency_us;
        let columns =
            ["p50", "p90", "p99", "p99.9", "max"].map(|name| format!("{name:>9}")).concat();
        let values = [latency.p50, latency.p90, latency.p99, latency.p999, latency.max]
            .map(|microseconds| format!("{:>9}", show_latency(microseconds)))
            .concat();
        let per = if self.operation == Operation::Bulk { "  (latency per upload)" } else { "" };
        let mut text = format!(
            "{target}\n{:<10}{:>6}{:>10}{:>12}{columns}{:>8}\n{operation:<10}{:>6}{:>10}{:>12.0}{values}{:>8}{per}\n",
            "operation",
            "conns",
            "value",
            "per second",
            "errors",
            self.connections,
            units::format_bytes(self.value_bytes as u64),
            self.per_second,
            self.errors,
            target = self.target,
        );
        if let (Some(hello), Some(part)) = (self.hello_per_second, self.of_hello) {
            text.push_str(&format!(
                "{part:.2} of the {hello:.0} per second of a server that does nothing\n"
            ));
        }
        if let Some(error) = &self.first_error {
            text.push_str(&format!("first error: {error}\n"));
        }
        text
    }
}

fn show_latency(microseconds: u64) -> String {
    match microseconds {
        0..1_000 => format!("{microseconds}us"),
        1_000..1_000_000 => format!("{:.2}ms", microseconds as f64 / 1e3),
        _ => format!("{:.2}s", microseconds as f64 / 1e6),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_are_urls() {
        let (address, host) = resolve("http://127.0.0.1:8001").unwrap();
        assert_eq!(
            (address.to_string().as_str(), host.as_str()),
            ("127.0.0.1:8001", "127.0.0.1:8001")
        );
        assert_eq!(resolve("http://[::1]:7/x").unwrap().0.to_string(), "[::1]:7");
        assert_eq!(resolve("https://127.0.0.1").unwrap().0.to_string(), "127.0.0.1:443");
        for wrong in ["127.0.0.1:8001", "ftp://127.0.0.1", "http://", "nonsense"] {
            assert!(resolve(wrong).is_err(), "{wrong}");
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn every_operation_runs_against_the_hello_server() {
        for operation in
            [Operation::Put, Operation::Get, Operation::Receipt, Operation::Mixed, Operation::Bulk]
        {
            let address = hello::start(100).unwrap();
            let measured = load::run(Load {
                authorization: String::new(),
                target: Target { address, tls: None },
                host: address.to_string(),
                operation,
                connections: 3,
                duration: Duration::from_millis(100),
                warmup: Duration::ZERO,
                value: load::random_text(100),
                keys: 10,
                fill: true,
                rate: None,
                bulk_lines: 7,
                path: "/v1/keys/{key}".to_owned(),
                read_suffix: "",
                method: "PUT".to_owned(),
            })
            .await
            .unwrap();
            assert_eq!((measured.errors, measured.first_error), (0, None), "{operation:?}");
            assert!(measured.operations > 3, "{operation:?}");
            assert!(!measured.latency_us.is_empty());
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn refusals_are_counted_and_the_first_is_kept() {
        let address = hello::start(10).unwrap();
        let measured = load::run(Load {
            authorization: String::new(),
            target: Target { address, tls: None },
            host: address.to_string(),
            operation: Operation::Put,
            connections: 1,
            duration: Duration::from_millis(50),
            warmup: Duration::ZERO,
            value: load::random_text(10),
            keys: 1,
            fill: false,
            rate: Some(1_000),
            bulk_lines: 1,
            path: "/nowhere".to_owned(),
            read_suffix: "",
            method: "PUT".to_owned(),
        })
        .await
        .unwrap();
        assert_eq!(measured.operations, 0);
        assert!(measured.errors > 0);
        assert!(measured.first_error.unwrap().contains("404"));
    }

    #[test]
    fn the_disk_alone() {
        let dir = tempfile::tempdir().unwrap();
        let measured = disk::measure(dir.path(), 4_096, Duration::from_millis(50)).unwrap();
        assert!(measured.operations > 0);
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
