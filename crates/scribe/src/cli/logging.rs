//! Starts the log: which events it takes, and in which format.

use std::io::IsTerminal as _;

use tracing::{Level, Metadata};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::{Layer as _, SubscriberExt as _};

use super::log_lines::{self, LogLines};
use super::output::Failure;
use super::settings::Config;
use crate::consensus::LOG_TARGET;

/// Refuses a log filter that cannot be parsed.
///
/// # Errors
/// The filter and what is wrong with it.
pub(super) fn check_log_filter(filter: &str) -> Result<Targets, Failure> {
    // At `info`, libraries would log more than the node, and the Raft library would warn of an absent node at each
    // heartbeat.
    let quiet = format!("warn,{LOG_TARGET}=error,scribe=info");
    let parts = filter.split(',').map(|part| if part == "info" { &quiet } else { part });
    parts.collect::<Vec<_>>().join(",").parse::<Targets>().map_err(|error| {
        Failure::user(format!("invalid `log`: found `{filter}`, but {error}"))
            .hint("allowed is error, warn, info, debug, trace, or a filter like info,scribe=debug")
    })
}

/// Sends the log to stderr, as the settings say.
pub(super) fn start_logging(config: &Config) -> Result<(), Failure> {
    start_logging_as(&config.log, config.log_json)
}

/// Sends the log to stderr. A second call in one process changes nothing.
pub(super) fn start_logging_as(filter: &str, json: bool) -> Result<(), Failure> {
    let lines = tracing_subscriber::fmt::layer().with_writer(Stderr);
    let lines = match json {
        true => lines.json().flatten_event(true).with_span_list(false).boxed(),
        false => lines.with_ansi(std::io::stderr().is_terminal()).boxed(),
    };
    let subscriber = tracing_subscriber::registry().with(lines).with(check_log_filter(filter)?);
    log_lines::start(json);
    let _ = tracing::subscriber::set_global_default(subscriber);
    Ok(())
}

struct Stderr;

impl MakeWriter<'_> for Stderr {
    type Writer = LogLines;

    fn make_writer(&self) -> LogLines {
        LogLines { kept: false }
    }

    /// Debug events of libraries may show entries, so `scribe diagnose` does not get them.
    fn make_writer_for(&self, event: &Metadata<'_>) -> LogLines {
        LogLines { kept: *event.level() <= Level::INFO }
    }
}
