//! `scribe cluster token`: makes a token that admits one new node.

use std::time::Duration;

use crate::cli::args::{ClientArgs, parse_duration};
use crate::cli::output::{Failure, print_raw, say, show_time};

/// Create a token that lets one new node join
///
/// Keep the token secret: its holder can obtain a certificate and the ledger's signing key. It can be used once, before it
/// expires, and only while the node that issued it keeps running. The token is printed to stdout, instructions to stderr.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example: a token that is valid for ten minutes, in a file that only you can read
  $ (umask 077; scribe cluster token --expires 10m > token)
  on the new machine, with the file copied there:
  $ scribe serve --join token --raft-addr 10.0.0.4:9001"
)]
pub(crate) struct Arguments {
    /// How long the token is valid, such as 10m; at least 1s
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = parse_validity)]
    expires: Duration,
    #[command(flatten)]
    client: ClientArgs,
}

fn parse_validity(text: &str) -> Result<Duration, String> {
    let validity = parse_duration(text)?;
    if validity < Duration::from_secs(1) {
        return Err("a token must be valid for at least 1s".to_owned());
    }
    Ok(validity)
}

/// # Errors
/// The node runs alone (exit 1), or cannot be reached.
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let client = arguments.client.connect()?;
    let output = arguments.client.output();
    let token = client.cluster_token(arguments.expires).await?;
    let unprinted = |failure: Failure| {
        failure.after("the token is lost").hint("make another one; this one expires unused")
    };
    if output.is_json() {
        return output.print("", &token).map_err(unprinted);
    }
    print_raw(format!("{}\n", token.token)).map_err(unprinted)?;
    say(format_args!(
        "
This lets one new node in, until {until}. Put it in a file on the new machine, and start
the node there, with the address at which the others reach it:

  scribe serve --join FILE --raft-addr HOST:9001

On this machine it also needs separate directories and ports:

  scribe serve --join FILE --data-dir ./node-4/data --key-dir ./node-4/keys \\
    --raft-addr 127.0.0.1:9004 --http-addr 127.0.0.1:8004

`scribe cluster status` shows how it catches up.",
        until = show_time(token.expires_ms),
    ));
    Ok(())
}
