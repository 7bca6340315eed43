//! `scribe transaction`: several puts, deletes and checks, all or nothing.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use scribe_client::wire::{Operation, TransactionRequest, json};

use super::args::{ClientArgs, key_bytes};
use super::common::files::read_input;
use super::common::verifying::proved::{ProofArgs, show_write};
use super::common::writes::{WaitArgs, print_written, unproved};
use super::output::{Failure, show_key};
use crate::limits::JSON_BODY_LENGTH_MAX;

/// Write several keys atomically
///
/// Puts and deletes receive consecutive indexes in the order of the options, and the command prints one line per entry.
/// If any condition fails, nothing is written. A condition may also refer to a key that the transaction does not write.
/// A key may appear more than once if it has no condition.
///
/// To use metadata, content types or binary values, pass --file with the JSON body of POST /v1/transactions (see docs/api.md).
///
/// With --proved, the command verifies each entry, and that the entries form one transaction. A condition on a key that
/// is not written leaves no entry, so it cannot be verified.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example: mark an order as sent, if it is still at index 41 and has no parcel yet
  $ scribe transaction --put orders/7 sent --if-index orders/7 41 \\
      --put parcels/7 'on its way' --if-absent parcels/7 --delete carts/7

Example: read a transaction from a file, and verify the result
  $ echo '{\"operations\": [{\"put\": {\"key\": \"a\", \"value\": \"1\"}}, {\"delete\": {\"key\": \"b\"}}]}' \\
      > change.json
  $ scribe transaction --file change.json --vkey ledger.vkey"
)]
pub(crate) struct Arguments {
    #[command(flatten)]
    steps: Steps,
    /// Read the operations from this file; `-` is stdin
    #[arg(long, value_name = "FILE", conflicts_with_all = STEPS.map(|(flag, ..)| flag))]
    file: Option<PathBuf>,
    /// Unique ID for this transaction, such as order-7. Rerunning with the same ID within 24 hours does not write again
    #[arg(long, value_name = "TEXT")]
    idempotency_key: Option<String>,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    proof: ProofArgs,
    #[command(flatten)]
    client: ClientArgs,
}

/// Flag, values and help.
const STEPS: [(&str, &[&str], &str); 4] = [
    ("put", &["KEY", "VALUE"], "Store VALUE as the newest version of KEY; can be repeated"),
    ("delete", &["KEY"], "Delete KEY; can be repeated"),
    (
        "if-index",
        &["KEY", "INDEX"],
        "Write only if the newest version of KEY has this index; can be repeated",
    ),
    ("if-absent", &["KEY"], "Write only if KEY has no value; can be repeated"),
];

/// The flags of [`STEPS`] with their values, in the order of the command line. Derived arguments lose that order.
#[derive(Debug)]
struct Steps(Vec<(&'static str, Vec<OsString>)>);

impl clap::Args for Steps {
    fn augment_args(command: Command) -> Command {
        command.args(STEPS.map(|(flag, values, help)| {
            Arg::new(flag)
                .long(flag)
                .value_names(values.iter().copied())
                .value_parser(value_parser!(OsString))
                .allow_negative_numbers(true)
                .action(ArgAction::Append)
                .help(help)
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl clap::FromArgMatches for Steps {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut steps = Vec::new();
        for (flag, names, _) in STEPS {
            let places = matches.indices_of(flag).into_iter().flatten().step_by(names.len());
            let given = matches.get_occurrences::<OsString>(flag).into_iter().flatten();
            steps.extend(places.zip(given.map(|values| (flag, values.cloned().collect()))));
        }
        steps.sort_by_key(|(place, _)| *place);
        Ok(Steps(steps.into_iter().map(|(_, step)| step).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Steps {
    fn operations(&self) -> Result<Vec<Operation>, Failure> {
        let (mut operations, mut conditions) = (Vec::new(), Vec::new());
        for (flag, values) in &self.0 {
            // clap has counted the values.
            let (key, last) = (key_bytes(&values[0], false)?, &values[values.len() - 1]);
            match *flag {
                "put" => operations.push(Operation::put(key, last.as_bytes())),
                "delete" => operations.push(Operation::delete(key)),
                "if-absent" => conditions.push((key, None)),
                _ => {
                    let index =
                        last.to_str().and_then(|text| text.parse().ok()).ok_or_else(|| {
                            let found = show_key(last.as_bytes());
                            Failure::user(format!(
                                "--if-index takes a key and a number, found `{found}`"
                            ))
                        })?;
                    conditions.push((key, Some(index)));
                }
            }
        }
        for (key, index) in conditions {
            // On the write of its key, a condition becomes a part of the entry.
            let write = operations.iter_mut().find(|operation| key_of(operation) == key);
            match (write, index) {
                (Some(Operation::Put(put)), _) if !put.if_absent && put.if_index.is_none() => {
                    (put.if_absent, put.if_index) = (index.is_none(), index);
                }
                (Some(Operation::Delete(delete)), Some(_)) if delete.if_index.is_none() => {
                    delete.if_index = index;
                }
                (Some(_), _) => {
                    return Err(Failure::user(format!(
                        "a key has one condition, and a deleted key only --if-index; found another for `{}`",
                        show_key(&key)
                    )));
                }
                (None, Some(index)) => operations.push(Operation::check_index(key, index)),
                (None, None) => operations.push(Operation::check_absent(key)),
            }
        }
        Ok(operations)
    }
}

/// Empty if the operation has none: the node refuses that.
fn key_of(operation: &Operation) -> Vec<u8> {
    let key = match operation {
        Operation::Put(put) => put.key_bytes(),
        Operation::Delete(delete) => delete.key_bytes(),
        Operation::Check(check) => check.key_bytes(),
    };
    key.unwrap_or_default()
}

fn read_operations(path: &Path) -> Result<Vec<Operation>, Failure> {
    let bytes = read_input(path, JSON_BODY_LENGTH_MAX as u64)?;
    let request: TransactionRequest = json::from_slice(&bytes).map_err(|error| {
        Failure::user(format!("`{}` is no transaction: {error}", path.display()))
            .hint(r#"a transaction is like {"operations": [{"put": {"key": "a", "value": "1"}}]}"#)
    })?;
    Ok(request.operations)
}

/// # Errors
/// A condition that does not hold, a node that cannot be reached.
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let operations = match &arguments.file {
        Some(path) => read_operations(path)?,
        None => arguments.steps.operations()?,
    };
    if operations.iter().all(|operation| matches!(operation, Operation::Check(_))) {
        return Err(Failure::user("a transaction needs a put or a delete, found none")
            .hint("pass --put KEY VALUE, --delete KEY or --file FILE"));
    }
    let keys: Vec<Vec<u8>> = operations.iter().map(key_of).collect();
    // Names the key of the operation that the node refused.
    let failed = |error: scribe_client::Error| {
        let place = error.problem().and_then(|problem| usize::try_from(problem.operation?).ok());
        match place.and_then(|place| keys.get(place)) {
            Some(key) => Failure::from(error)
                .hint(format!("nothing was written, because of `{}`", show_key(key))),
            None => error.into(),
        }
    };
    let (client, output) = (arguments.client.connect()?, arguments.client.output());
    let mut transaction = client.transaction(operations).wait(arguments.wait.wait());
    if let Some(key) = arguments.idempotency_key {
        transaction = transaction.idempotency_key(key);
    }
    if let Some(verifying) = arguments.proof.verifying(&client)? {
        let written = verifying.transaction_verified(transaction).await;
        let written = written.map_err(|error| match error.problem() {
            Some(_) => failed(error),
            None => unproved(&verifying, error),
        })?;
        return print_written(output, &written);
    }
    let told = transaction.send().await.map_err(failed)?;
    for entry in &told.entries {
        let (index, timestamp_ms, leaf_hash) = (entry.index, entry.timestamp_ms, entry.leaf_hash);
        let (tree_size, replayed) = (told.tree_size, told.replayed);
        let appended =
            scribe_client::wire::Appended { index, timestamp_ms, leaf_hash, tree_size, replayed };
        output.print(show_write(index, timestamp_ms, leaf_hash, replayed), &appended)?;
    }
    Ok(())
}
