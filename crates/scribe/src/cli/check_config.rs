//! `scribe check-config`: what a node would run with, and where each value came from.

use serde::Serialize;

use super::args::{OutputArgs, SettingArgs};
use super::output::{Failure, Output, say};

/// Print every setting with its value and where it came from
///
/// Reads and validates flags, SCRIBE_* variables and scribe.toml exactly as `scribe serve` does, without starting a
/// node. If a setting is invalid, the command reports it and exits with code 1.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:
  $ scribe check-config --config /etc/scribe.toml --value-length-max 16MiB")]
pub(crate) struct Arguments {
    #[command(flatten)]
    settings: SettingArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Serialize)]
struct Line<'a> {
    name: &'a str,
    value: &'a str,
    source: String,
}

/// # Errors
/// The settings are wrong.
pub(crate) fn run(arguments: Arguments) -> Result<(), Failure> {
    let config = arguments.settings.load()?;
    config.check_exposure()?;
    super::logging::check_log_filter(&config.log)?;
    for warning in &config.warnings {
        say(format_args!("warning: {warning}"));
    }
    let output = Output::new(arguments.output.output);
    for resolved in &config.resolved {
        let line =
            Line { name: resolved.name, value: &resolved.value, source: resolved.source_text() };
        output.print(resolved, &line)?;
    }
    Ok(())
}
