//! `scribe keygen`: makes a key for a new ledger or a witness.

use std::path::PathBuf;

use scribe_proof::KeyType;
use serde::Serialize;

use super::args::OutputArgs;
use super::output::{Failure, Output, say};
use crate::keys;
use crate::observers::witness::{self, WITNESS_KEY_FILE};

/// Generate a signing key and print its public key
///
/// A node generates its keys when it first starts. Use this command to name a ledger in advance, or to generate a key
/// for a witness. The private key is written to a new file that only you can read. The public key (vkey), which clients
/// need for verification, is printed to stdout. Both use the text format of Go's note package.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: name a ledger before its first start
  $ mkdir -m 700 scribe-keys
  $ scribe keygen --origin example.com/ledger --out scribe-keys/ledger.key
  $ scribe serve")]
pub(crate) struct Arguments {
    /// Name of the ledger or witness, such as example.com/ledger [default: scribe.invalid/ and part of the key's hash]
    #[arg(long, value_name = "NAME")]
    origin: Option<String>,
    /// File to create for the private key
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// Generate a cosigning key (type 0x04) for a node or witness, instead of a ledger key
    #[arg(long, requires = "origin")]
    cosigner: bool,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Serialize)]
struct Made {
    verifier_key: String,
    file: PathBuf,
}

/// # Errors
/// An invalid name, or a file that exists already.
pub(crate) fn run(arguments: Arguments) -> Result<(), Failure> {
    let key = match (&arguments.origin, arguments.cosigner) {
        (Some(name), true) => {
            keys::check_new_cosigner(name)?;
            keys::new_key(name, KeyType::Cosignature)?
        }
        // Any other file may be the owner key of an existing ledger, which keeps its name.
        (Some(origin), false) if arguments.out.ends_with(keys::LEDGER_KEY_FILE) => {
            keys::check_new_origin(origin)?;
            keys::new_ledger_key(Some(origin))?
        }
        (origin, _) => keys::new_ledger_key(origin.as_deref())?,
    };
    let name = arguments.out.file_name();
    match name.is_some_and(|name| name == WITNESS_KEY_FILE) {
        true => witness::write_new_key(&arguments.out, &key)?,
        false => keys::write_new_key(&arguments.out, &key)?,
    }
    say(format_args!("private key written to {}", arguments.out.display()));
    let made = Made { verifier_key: key.verifier_key().to_text(), file: arguments.out };
    Output::new(arguments.output.output).print(&made.verifier_key, &made)
}
