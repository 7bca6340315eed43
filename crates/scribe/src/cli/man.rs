//! `scribe man`: the help texts as manual pages.

use std::path::PathBuf;

use super::output::{Failure, say};

/// Write a manual page for each command
///
/// The pages are scribe.1, scribe-serve.1, scribe-cluster-up.1 and so on. The Debian package installs them.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:
  $ scribe man ~/.local/share/man/man1
  $ man scribe-serve")]
pub(crate) struct Arguments {
    /// Directory for the pages; created if missing
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

/// # Errors
/// The directory cannot be written.
pub(crate) fn run(
    Arguments { directory }: &Arguments,
    command: clap::Command,
) -> Result<(), Failure> {
    std::fs::create_dir_all(directory)
        .and_then(|()| clap_mangen::generate_to(command, directory))
        .map_err(|error| Failure::file("write into", directory, &error))?;
    say(format_args!("manual pages written to {}", directory.display()));
    Ok(())
}
