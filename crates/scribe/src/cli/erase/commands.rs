//! The commands that `scribe erase --filter` prints. Each asks the same ledger the same question, at any later time.

use scribe_client::QueryRequest;
use scribe_client::token::without_tokens;
use scribe_proof::field::show_time;

use super::Arguments;
use crate::cli::common::searching::search::value_on_one_line;
use crate::cli::output::{shell_word, show_key};

/// Without these, a command could reach another ledger.
const CONNECTION: [&str; 3] = ["--server", "--cacert", "--token-file"];

/// A flag with its value, as words of a shell.
fn flag(name: &str, value: &str) -> String {
    let between = if value.starts_with('-') { '=' } else { ' ' };
    format!("{name}{between}{}", shell_word(value))
}

/// The value of a flag, if this command line has it. No value of another flag begins with `--`.
fn typed(name: &str) -> Option<String> {
    let mut words = std::env::args_os().map(|word| word.to_string_lossy().into_owned());
    while let Some(word) = words.next() {
        match word.strip_prefix(name) {
            Some("") => return words.next(),
            Some(rest) if rest.starts_with('=') => return Some(rest[1..].to_owned()),
            _ => {}
        }
    }
    None
}

fn as_typed(names: &[&str]) -> Vec<String> {
    let repeated = |name: &&str| {
        let value = typed(name)?;
        let has_token = *name == "--server" && value.contains('@');
        Some(flag(name, &if has_token { without_tokens(&value) } else { value }))
    };
    names.iter().filter_map(repeated).collect()
}

/// A character that a terminal hides gets the escape of JSON, which a filter reads.
fn visible(filter: impl ToString) -> String {
    value_on_one_line(filter.to_string().as_bytes())
}

/// The flags of the period and the first entry. An age has become a time.
fn scope(request: &QueryRequest) -> Vec<String> {
    let query = &request.query;
    let flags = [
        ("--time", query.time.as_ref().map(visible)),
        ("--from", query.from_ms.map(show_time)),
        ("--until", query.until_ms.map(show_time)),
        ("--since", request.since.map(|index| index.to_string())),
        ("--appended-since", request.appended_since_ms.map(show_time)),
    ];
    flags.into_iter().filter_map(|(name, value)| Some(flag(name, &value?))).collect()
}

pub(super) fn erase_command(arguments: &Arguments, request: &QueryRequest, size: u64) -> String {
    let mut words = vec![
        "scribe erase".to_owned(),
        flag("--prefix", &show_key(request.prefix.as_bytes())),
        flag("--filter", &visible(&request.query.filter)),
    ];
    words.extend(scope(request));
    words.extend(arguments.except_held.then(|| "--except-held".to_owned()));
    words.extend(as_typed(&["--ground", "--reference", "--wait", "--out-dir", "--key-dir"]));
    words.extend(as_typed(&CONNECTION));
    format!("{} --below {size} --yes", words.join(" "))
}

pub(super) fn query_command(request: &QueryRequest, size: u64) -> String {
    // In quotes, a key cannot pass for a flag.
    let prefix = match show_key(request.prefix.as_bytes()) {
        plain if plain.starts_with('-') => format!("{plain:?}"),
        shown => shown,
    };
    let filter = shell_word(visible(&request.query.filter));
    let mut words = vec!["scribe query".to_owned(), shell_word(prefix), filter];
    words.extend(scope(request));
    match typed("--key-dir") {
        Some(directory) => words.push(flag("--server", &format!("unix:{directory}"))),
        None => words.extend(as_typed(&CONNECTION)),
    }
    format!("{} --at {size}", words.join(" "))
}
