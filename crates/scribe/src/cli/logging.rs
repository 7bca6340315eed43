//! Starts the log: which events it takes, and in which format.

use std::io::{self, IsTerminal as _, Write};

use scribe_node::consensus::LOG_TARGET;
use tracing::{Level, Metadata};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::{Layer as _, SubscriberExt as _};

use super::log_lines;
use super::output::Failure;
use super::settings::Config;

/// Filters and log lines name their modules as parts of `scribe`, such as `scribe::consensus`.
const INNER_CRATES: [&str; 3] = ["scribe_store", "scribe_node", "scribe_audit"];

/// Refuses a log filter that cannot be parsed.
///
/// # Errors
/// The filter and what is wrong with it.
pub(super) fn check_log_filter(filter: &str) -> Result<Targets, Failure> {
    // At `info`, libraries would log more than the node, and the Raft library would warn of an absent node at each
    // heartbeat.
    let quiet = format!("warn,{LOG_TARGET}=error,scribe=info");
    let parts = filter.split(',').map(|part| if part == "info" { &quiet } else { part });
    let targets = parts.collect::<Vec<_>>().join(",").parse::<Targets>().map_err(|error| {
        Failure::user(format!("invalid `log`: found `{filter}`, but {error}"))
            .hint("allowed is error, warn, info, debug, trace, or a filter like info,scribe=debug")
    })?;
    let modules = targets
        .iter()
        .filter_map(|(target, level)| Some((target.strip_prefix("scribe::")?, level)));
    let inner: Vec<_> = modules
        .flat_map(|(module, level)| INNER_CRATES.map(|name| (format!("{name}::{module}"), level)))
        .collect();
    Ok(targets.with_targets(inner))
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
    type Writer = Event;

    fn make_writer(&self) -> Event {
        Event { kept: false, inner_crate: None }
    }

    /// Debug events of libraries may show entries, so `scribe diagnose` does not get them.
    fn make_writer_for(&self, event: &Metadata<'_>) -> Event {
        let inner_crate = INNER_CRATES.into_iter().find(|name| event.target().starts_with(name));
        Event { kept: *event.level() <= Level::INFO, inner_crate }
    }
}

/// Takes the line of one event.
struct Event {
    kept: bool,
    inner_crate: Option<&'static str>,
}

impl Write for Event {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let shown = match self.inner_crate {
            Some(name) => renamed(&String::from_utf8_lossy(line), name).into_bytes(),
            None => line.to_vec(),
        };
        log_lines::write_event(shown, self.kept);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The line with `scribe` as the crate of its target. In text the target stands before the message. In JSON it stands
/// after it, but a message has no bare quotes.
fn renamed(line: &str, inner_crate: &str) -> String {
    let field = if line.starts_with('{') { "\"target\":\"" } else { "" };
    line.replacen(&format!("{field}{inner_crate}::"), &format!("{field}scribe::"), 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_names_the_modules_of_inner_crates_as_parts_of_scribe() {
        let filter =
            check_log_filter("info,scribe::consensus=debug,scribe::store::log=off").unwrap();
        assert!(filter.would_enable("scribe_node::consensus::raft", &Level::DEBUG));
        assert!(!filter.would_enable("scribe_node::publisher", &Level::DEBUG));
        assert!(filter.would_enable("scribe_node::publisher", &Level::INFO));
        assert!(!filter.would_enable("scribe_store::store::log::writer", &Level::ERROR));
    }

    #[test]
    fn only_the_target_of_a_line_is_renamed() {
        let json = r#"{"message":"scribe_node::a \"target\":\"scribe_node::b","target":"scribe_node::node"}"#;
        let expected = json.replace("scribe_node::node", "scribe::node");
        assert_eq!(renamed(json, "scribe_node"), expected);
        let text = renamed("INFO scribe_node::node: scribe_node::a", "scribe_node");
        assert_eq!(text, "INFO scribe::node: scribe_node::a");
    }
}
