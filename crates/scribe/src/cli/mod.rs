//! The command line: one file per command, each with its arguments and a `run`.
//!
//! Data goes to stdout, everything else to stderr. Exit codes: 0 done, 1 the user's mistake, 2 another failure, 3 a
//! check or a proof failed. Only this module uses clap.

mod access;
mod append;
mod archive;
pub(crate) mod args;
mod audit;
mod bench;
mod check_config;
mod checkpoint;
mod cluster;
mod common;
mod completions;
mod convert;
mod delete;
mod demo;
mod describe;
mod diagnose;
mod erase;
mod erasure;
mod export;
mod find;
mod forget;
mod forward;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod get;
mod help;
mod history;
mod hold;
mod import;
mod index;
mod keygen;
mod list;
mod log_lines;
mod logging;
mod man;
mod monitor;
mod output;
mod policy;
mod postgres;
mod prove;
mod put;
mod query;
mod repair;
mod restore;
mod retention;
mod serve;
pub(crate) mod settings;
mod terminal;
mod top;
mod transaction;
mod verify;
mod vkey;
mod watch;
mod witness;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{Command, FromArgMatches as _, Parser, Subcommand};

use self::output::{Exit, Failure};

/// A tamper-evident key-value ledger
///
/// Each write appends a new version of a key, and earlier values are kept until you erase them. Anyone can verify
/// offline that a version is in the ledger. Without a command, `scribe` starts a node that stores its ledger in
/// ./scribe-data and its keys in ./scribe-keys. To try it out with sample audit events, run `scribe demo`.
#[derive(Debug, Parser)]
#[command(
    name = "scribe",
    version,
    max_term_width = 100,
    disable_help_subcommand = true,
    after_help = "Example: start a ledger, store a value, and verify its proof offline
  $ scribe serve &
  $ scribe put greeting hello
  $ scribe vkey > ledger.vkey
  $ scribe prove greeting --values --out greeting.proof
  $ scribe verify greeting.proof --vkey ledger.vkey

Exit codes: 0 success, 1 user error, 2 other failure, 3 failed check or proof, 4 inconclusive result."
)]
struct CommandLine {
    #[command(subcommand)]
    verb: Option<Verb>,
}

#[derive(Debug, Subcommand)]
enum Verb {
    #[command(alias = "set")]
    Put(put::Arguments),
    Get(get::Arguments),
    #[command(alias = "del")]
    Delete(delete::Arguments),
    #[command(alias = "txn")]
    Transaction(transaction::Arguments),
    Append(append::Arguments),
    History(history::Arguments),
    #[command(alias = "ls")]
    List(list::Arguments),
    #[command(alias = "search")]
    Query(Box<query::Arguments>),
    Describe(Box<describe::Arguments>),
    Find(find::Arguments),
    Watch(watch::Arguments),
    #[command(alias = "receipt")]
    Prove(prove::Arguments),
    Verify(Box<verify::Arguments>),
    Vkey(vkey::Arguments),
    Checkpoint(checkpoint::Arguments),
    Policy(policy::Arguments),
    Audit(audit::Arguments),
    Monitor(monitor::Arguments),
    Witness(Box<witness::Arguments>),
    Forget(Box<forget::Arguments>),
    Erase(Box<erase::Arguments>),
    Erasure(Box<erasure::Arguments>),
    Hold(Box<hold::Arguments>),
    Retention(Box<retention::Arguments>),
    Serve(Box<serve::Arguments>),
    Demo(demo::Arguments),
    CheckConfig(Box<check_config::Arguments>),
    Access(Box<access::Arguments>),
    Index(index::Arguments),
    Cluster(Box<cluster::Arguments>),
    Archive(archive::Arguments),
    Restore(Box<restore::Arguments>),
    Repair(Box<repair::Arguments>),
    Diagnose(diagnose::Arguments),
    Convert(Box<convert::Arguments>),
    Import(Box<import::Arguments>),
    Export(Box<export::Arguments>),
    Postgres(Box<postgres::Arguments>),
    Forward(Box<forward::Arguments>),
    Top(top::Arguments),
    Bench(bench::Arguments),
    Keygen(keygen::Arguments),
    Completions(completions::Arguments),
    Man(man::Arguments),
}

/// Runs the program with these arguments (the first is its name) and returns the exit code.
pub fn main(arguments: Vec<OsString>) -> ExitCode {
    let arguments = spelled_out(arguments);
    // Laying out the help of all commands would slow each start, so it waits until clap has something to say.
    let plain = <CommandLine as clap::CommandFactory>::command();
    let matches = plain.try_get_matches_from(&arguments).or_else(|_| {
        let is_short_help = arguments.get(1).is_some_and(|first| first == "-h");
        let program = if is_short_help { help::with_main_commands(command()) } else { command() };
        program.try_get_matches_from(&arguments)
    });
    let verb = match matches.and_then(|matches| CommandLine::from_arg_matches(&matches)) {
        Ok(line) => line.verb.unwrap_or_else(|| Verb::Serve(Box::default())),
        Err(error) => {
            // No place is left to report an unwritable stdout or stderr.
            let _ = error.print();
            if error.kind() == ErrorKind::UnknownArgument && is_for_serve(&arguments) {
                output::say("hint: a node's settings are flags of `scribe serve`");
            }
            return match error.kind() {
                ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => ExitCode::SUCCESS,
                _ => ExitCode::from(Exit::User as u8),
            };
        }
    };
    crate::world::descriptors::raise_limit();
    let outcome = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(Failure::caused("cannot start threads"))
        .and_then(|runtime| runtime.block_on(run(verb)));
    let code = match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            failure.report();
            ExitCode::from(failure.exit as u8)
        }
    };
    log_lines::finish();
    code
}

/// Replaces a first word that people know from other programs. An alias of clap could name only another command.
fn spelled_out(mut arguments: Vec<OsString>) -> Vec<OsString> {
    match arguments.get(1).and_then(|first| first.to_str()) {
        Some("help") => {
            arguments.remove(1);
            arguments.push(if arguments.len() == 1 { "-h" } else { "--help" }.into());
        }
        Some("status") => arguments.insert(1, "cluster".into()),
        Some("version") => arguments[1] = "--version".into(),
        _ => {}
    }
    arguments
}

/// Whether the arguments are valid behind `scribe serve`.
fn is_for_serve(arguments: &[OsString]) -> bool {
    let Some((program, flags)) = arguments.split_first() else {
        return false;
    };
    let serve = OsString::from("serve");
    CommandLine::try_parse_from([program, &serve].into_iter().chain(flags)).is_ok()
}

async fn run(verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Serve(arguments) => serve::run(*arguments).await,
        Verb::Put(arguments) => put::run(arguments).await,
        Verb::Get(arguments) => get::run(arguments).await,
        Verb::Delete(arguments) => delete::run(arguments).await,
        Verb::Transaction(arguments) => transaction::run(arguments).await,
        Verb::Append(arguments) => append::run(arguments).await,
        Verb::History(arguments) => history::run(arguments).await,
        Verb::List(arguments) => list::run(arguments).await,
        Verb::Query(arguments) => query::run(*arguments).await,
        Verb::Describe(arguments) => describe::run(*arguments).await,
        Verb::Find(arguments) => find::run(arguments).await,
        Verb::Index(arguments) => index::run(arguments).await,
        Verb::Forget(arguments) => forget::run(*arguments).await,
        Verb::Erase(arguments) => erase::run(*arguments).await,
        Verb::Erasure(arguments) => erasure::run(*arguments).await,
        Verb::Hold(arguments) => hold::run(*arguments).await,
        Verb::Retention(arguments) => retention::run(*arguments).await,
        Verb::Demo(arguments) => demo::run(arguments).await,
        Verb::Watch(arguments) => watch::run(arguments).await,
        Verb::Prove(arguments) => prove::run(arguments).await,
        Verb::Verify(arguments) => verify::run(*arguments),
        Verb::Audit(arguments) => audit::run(arguments).await,
        Verb::Monitor(arguments) => monitor::run(arguments).await,
        Verb::Vkey(arguments) => vkey::run(arguments).await,
        Verb::Checkpoint(arguments) => checkpoint::run(arguments).await,
        Verb::Policy(arguments) => policy::run(arguments).await,
        Verb::Convert(arguments) => convert::run(*arguments),
        Verb::Import(arguments) => import::run(*arguments).await,
        Verb::Export(arguments) => export::run(*arguments).await,
        Verb::Postgres(arguments) => postgres::run(*arguments).await,
        Verb::Forward(arguments) => forward::run(*arguments).await,
        Verb::Repair(arguments) => repair::run(*arguments).await,
        Verb::Archive(arguments) => archive::run(arguments).await,
        Verb::Restore(arguments) => restore::run(*arguments).await,
        Verb::Access(arguments) => access::run(*arguments).await,
        Verb::Cluster(arguments) => cluster::run(*arguments, command()).await,
        Verb::Top(arguments) => top::run(arguments).await,
        Verb::Diagnose(arguments) => diagnose::run(arguments).await,
        Verb::Witness(arguments) => witness::run(*arguments).await,
        Verb::Keygen(arguments) => keygen::run(arguments),
        Verb::Bench(arguments) => bench::run(arguments).await,
        Verb::CheckConfig(arguments) => check_config::run(*arguments),
        Verb::Completions(arguments) => completions::run(&arguments, command()),
        Verb::Man(arguments) => man::run(&arguments, command()),
    }
}

/// The clap command, for completions, manual pages and tests of the help texts.
pub fn command() -> Command {
    help::with_help(<CommandLine as clap::CommandFactory>::command())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::SettingArgs;
    use crate::cli::args::key_bytes;
    use crate::cli::args::parse_at;
    use crate::cli::settings::Flags;
    use crate::cli::settings::all::SETTINGS;
    use clap::Args as _;
    use scribe_client::wire::At;
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt as _;

    fn parse(arguments: &[&str]) -> Result<Option<Verb>, clap::Error> {
        let arguments = std::iter::once("scribe").chain(arguments.iter().copied());
        CommandLine::try_parse_from(arguments).map(|line| line.verb)
    }

    #[test]
    fn command_line_is_well_formed() {
        command().debug_assert();
    }

    /// A wrong usage line makes a user store a value as a key, and keys are permanent.
    #[test]
    fn usage_lines_show_arguments_in_order() {
        fn check(command: &mut Command, path: &str) {
            let usage = command.render_usage().to_string();
            let mut at = 0;
            for argument in command.get_positionals().filter(|argument| !argument.is_hide_set()) {
                let name = argument.get_value_names().unwrap_or_default()[0].as_str();
                let found = usage[at..].find(name);
                at +=
                    found.unwrap_or_else(|| panic!("{path}: {name} is late or missing in {usage}"));
            }
            for verb in command.get_subcommands_mut() {
                let path = format!("{path} {}", verb.get_name());
                check(verb, &path);
            }
        }
        let mut command = command();
        command.build();
        check(&mut command, "scribe");
    }

    #[test]
    fn missing_serve_is_recognized() {
        let check = |arguments: &[&str]| {
            let arguments: Vec<OsString> = arguments.iter().map(OsString::from).collect();
            is_for_serve(&arguments)
        };
        assert!(check(&["scribe", "--data-dir", "x"]));
        assert!(!check(&["scribe", "--data-dri", "x"]));
        assert!(!check(&["scribe", "put", "--data-dir", "x"]));
    }

    #[test]
    fn scribe_alone_serves() {
        assert!(parse(&[]).unwrap().is_none());
    }

    #[test]
    fn every_setting_has_a_flag() {
        for setting in SETTINGS {
            let flag = format!("--{}=x", setting.name.replace('_', "-"));
            let Some(Verb::CheckConfig(arguments)) = parse(&["check-config", &flag]).unwrap()
            else {
                panic!("not check-config");
            };
            let _ = arguments;
            let command = SettingArgs::augment_args(Command::new("scribe"));
            let matches = command.try_get_matches_from(["scribe", &flag]).unwrap();
            let settings = SettingArgs::from_arg_matches(&matches).unwrap();
            assert_eq!(settings.flags, Flags::from([(setting.name, "x".to_owned())]));
        }
        let command = SettingArgs::augment_args(Command::new("scribe"));
        let matches = command.try_get_matches_from(["scribe", "--insecure"]).unwrap();
        let settings = SettingArgs::from_arg_matches(&matches).unwrap();
        assert_eq!(settings.flags["insecure"], "true");
    }

    #[test]
    fn points_are_sizes_or_times() {
        assert_eq!(parse_at("1000"), Ok(At::Size(1_000)));
        let time = "2025-06-01T00:00:00+02:00";
        assert_eq!(parse_at(time), Ok(At::Time(time.to_owned())));
        for wrong in ["", "yesterday", "2025-06-01", "-1", "99999999999999999999"] {
            assert!(parse_at(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn key_length_is_checked_before_sending() {
        assert_eq!(key_bytes(OsStr::from_bytes(b"\xffa"), false).unwrap(), b"\xffa");
        assert_eq!(key_bytes(OsStr::new("AAE="), true).unwrap(), b"\0\x01");
        let error = key_bytes(OsStr::new(""), false).unwrap_err();
        assert_eq!(error.message, "key must be 1 to 1024 bytes long, found 0");
        assert_eq!(error.exit, Exit::User);
        assert!(key_bytes(OsStr::new(&"k".repeat(1_025)), false).is_err());
        assert!(key_bytes(OsStr::new("AAE"), true).is_err());
    }
}
