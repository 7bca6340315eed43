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

/// Make, show and change a cluster of nodes
///
/// A cluster is one ledger on several nodes, each with all entries. A write is acknowledged when a majority of the
/// voters has it on disk: three voters tolerate the failure of one, five the failure of two. Every node takes every
/// request. Nodes talk over TLS with certificates of the cluster's own CA, which `init` makes.
#[derive(Debug, clap::Args)]
#[command(
    disable_help_subcommand = true,
    after_help = "Example: three nodes on this machine, to try it
  $ scribe cluster up
  $ scribe put greeting hello --server http://127.0.0.1:8002
  $ scribe get greeting --server http://127.0.0.1:8003
  $ scribe cluster status

Example: three nodes on three machines, from the beginning
  $ scribe cluster init --out ./cluster --origin example.com/ledger \\
      --node 1=10.0.0.1:9001,10.0.0.1:8001 \\
      --node 2=10.0.0.2:9001,10.0.0.2:8001 \\
      --node 3=10.0.0.3:9001,10.0.0.3:8001
  copy ./cluster/node-<id> to each machine, and start each with the command that was printed

Example: a node that ran alone becomes the first of three (never stop at two: both would be needed)
  $ scribe cluster init --data-dir ./scribe-data --key-dir ./scribe-keys      (the node is stopped)
  $ scribe serve --raft-addr 10.0.0.1:9001                                    (and started again)
  $ scribe cluster token > token                                              (for each new node)
  on each new machine, with the token copied there:
  $ scribe serve --join token --raft-addr 10.0.0.2:9001
  Each new node becomes a learner and fetches the ledger. When both have caught up, they become voters.

Example: node 2 is lost for good, a new node takes its place
  $ scribe cluster token > token
  $ scribe serve --join token --learner --raft-addr 10.0.0.4:9001             (on the new machine)
  $ scribe cluster status                                                     (say it is node 10)
  $ scribe cluster replace 2 --by 10

See docs/cluster.md, also for what to do when a majority is lost."
)]
pub struct Arguments {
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
pub async fn run(arguments: Arguments, program: clap::Command) -> Result<(), Failure> {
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
