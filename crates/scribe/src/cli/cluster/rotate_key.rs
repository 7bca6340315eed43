//! `scribe cluster rotate-key`: replaces the ledger's signing key.

use crate::cli::args::ClientArgs;
use crate::cli::output::{Failure, print_raw, say};

/// Replace the ledger's signing key with a new one
///
/// The leader generates the new key, every voter stores it, and an entry signed by both keys announces it. A standalone
/// node performs all of these steps itself. Both keys sign checkpoints for 30 days of ledger time, and then only the new
/// one does. If the ledger has an owner key, run `scribe policy sign` next: the old key signs until 30 days after that.
/// Otherwise, verifiers adopt the new key with `scribe policy update`, or you can send them the printed key.
///
/// All voters must be reachable. The old key file is kept, but is not used for signing after the 30 days. If the old
/// key was stolen, the thief can still deceive clients that trust only that key.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:
  $ scribe cluster rotate-key > new-ledger.vkey")]
pub(crate) struct Arguments {
    #[command(flatten)]
    client: ClientArgs,
}

/// # Errors
/// The cluster refuses (exit 1), or has no leader.
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let output = arguments.client.output();
    let rotated = arguments.client.connect()?.rotate_ledger_key().await?;
    let unprinted = |failure: Failure| {
        let done =
            format!("the ledger has the new key {}, which was not printed", rotated.verifier_key);
        failure.after(done).hint("do not repeat the command: it would replace the key again")
    };
    if output.is_json() {
        return output.print("", &rotated).map_err(unprinted);
    }
    print_raw(format!("{}\n", rotated.verifier_key)).map_err(unprinted)?;
    say(format_args!(
        "the ledger has a new key since entry {}; both sign for 30 days\n\
         hint: with an owner key, run `scribe policy sign`. Without one, back up the new file ledger-*.key now. Within the 30 days, give the new key to each verifier, and to each \
         outside witness, which otherwise stops cosigning",
        rotated.index
    ));
    Ok(())
}
