//! `scribe cluster rotate-key`: replaces the ledger's signing key.

use crate::cli::args::ClientArgs;
use crate::cli::output::{Failure, print_raw, say};

/// Replace the ledger's signing key with a new one
///
/// The leader generates the new key, every voter stores it, and an entry signed by both keys announces it. A standalone
/// node performs all of these steps itself. Run `scribe policy sign` next, so that verifiers follow. Both keys sign
/// checkpoints until 30 days after that list, or after the rotation if the ledger has none.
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
         hint: run `scribe policy sign --owner-key owner.key`, so that verifiers follow. Without that file, the first ledger.key is the owner key\n\
         hint: within the 30 days, give the new key to each third-party witness, which otherwise stops cosigning",
        rotated.index
    ));
    Ok(())
}
