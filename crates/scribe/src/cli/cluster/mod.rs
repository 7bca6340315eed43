//! `scribe cluster`: makes, shows and changes a cluster; one file per verb.
//!
//! `init`, `up` and `renew` work on directories of this machine. All other verbs ask any node over HTTP, and the
//! leader carries out changes and decides what is allowed.

mod change;
mod children;
mod init;
mod raise_level;
mod renew;
mod rotate_key;
mod seeds;
pub(super) mod status;
mod token;
mod up;

use super::output::Failure;

/// Create, inspect and change a cluster of nodes
///
/// A cluster replicates one ledger in full across several nodes. A write is acknowledged once a majority of the voting
/// nodes have it on disk, so three voters tolerate one failure and five tolerate two. Any node accepts any request.
/// Nodes communicate over TLS, using certificates from the cluster's own CA, which `init` creates.
#[derive(Debug, clap::Args)]
#[command(
    disable_help_subcommand = true,
    after_help = "Example: try out three nodes on this machine
  $ scribe cluster up
  $ scribe put greeting hello --server http://127.0.0.1:8002
  $ scribe get greeting --server http://127.0.0.1:8003
  $ scribe cluster status

Example: create a new cluster on three machines
  $ scribe cluster init --out ./cluster --origin example.com/ledger \\
      --node 1=10.0.0.1:9001,10.0.0.1:8001 \\
      --node 2=10.0.0.2:9001,10.0.0.2:8001 \\
      --node 3=10.0.0.3:9001,10.0.0.3:8001
  copy ./cluster/node-<id> to each machine, and start each with the command that was printed

Example: grow a standalone node to three nodes (two nodes cannot tolerate a failure)
  $ scribe cluster init --data-dir ./scribe-data --key-dir ./scribe-keys      (the node is stopped)
  $ scribe serve --raft-addr 10.0.0.1:9001                                    (and started again)
  $ scribe cluster token > token                                              (for each new node)
  on each new machine, with the token copied there:
  $ scribe serve --join token --raft-addr 10.0.0.2:9001
  Each new node becomes a learner and fetches the ledger. When both have caught up, they become voters.

Example: replace node 2, which is permanently lost
  $ scribe cluster token > token
  $ scribe serve --join token --learner --raft-addr 10.0.0.4:9001             (on the new machine)
  $ scribe cluster status                                                     (assume its ID is 10)
  $ scribe cluster replace 2 --by 10

See docs/cluster.md, which also explains how to recover from the loss of a majority."
)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, clap::Subcommand)]
enum Verb {
    Init(init::Arguments),
    Up(up::Arguments),
    Status(status::Arguments),
    Token(token::Arguments),
    #[command(flatten)]
    Change(change::Change),
    RotateKey(rotate_key::Arguments),
    RaiseLevel(raise_level::Arguments),
    Renew(renew::Arguments),
}

/// # Errors
/// Those of its verbs.
pub(crate) async fn run(arguments: Arguments, program: clap::Command) -> Result<(), Failure> {
    match arguments.verb {
        Verb::Init(arguments) => init::run(&arguments),
        Verb::Up(arguments) => up::run(arguments, &program).await,
        Verb::Status(arguments) => status::run(arguments).await,
        Verb::Token(arguments) => token::run(arguments).await,
        Verb::Change(change) => change::run(change).await,
        Verb::RotateKey(arguments) => rotate_key::run(arguments).await,
        Verb::RaiseLevel(arguments) => raise_level::run(arguments).await,
        Verb::Renew(arguments) => renew::run(&arguments),
    }
}
