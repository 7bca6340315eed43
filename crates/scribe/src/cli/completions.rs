//! `scribe completions`: lets a shell complete commands and flags.

use super::output::{Failure, print_raw};

/// Print a shell completion script
///
/// The Debian package installs these scripts for bash, zsh and fish.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: for this bash session
  $ source <(scribe completions bash)

Example: for all fish sessions
  $ scribe completions fish > ~/.config/fish/completions/scribe.fish")]
pub(crate) struct Arguments {
    /// The shell
    shell: clap_complete::Shell,
}

/// # Errors
/// Stdout cannot be written.
pub(crate) fn run(arguments: &Arguments, mut command: clap::Command) -> Result<(), Failure> {
    // Into memory first: the library panics on a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(arguments.shell, &mut command, "scribe", &mut script);
    print_raw(&script)
}
