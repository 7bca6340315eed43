//! `scribe cluster renew`: makes a new certificate for this node.

use std::path::PathBuf;

use crate::cli::output::{Failure, say};
use crate::cli::settings::{self, Flags};
use crate::cluster::files::{CERTIFICATE_FILE, CERTIFICATE_VALIDITY, ClusterFiles};
use crate::world::World;

/// Issue a new certificate for this node
///
/// Certificates are valid for two years, and a running node extends its own automatically. This command also generates
/// a new private key, and replaces both in the key directory. It is safe to run while the node is up: the node loads
/// the new certificate on SIGHUP, without dropping connections, or at its next start.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: on the machine of the node
  $ scribe cluster renew --key-dir ./scribe-keys
  $ kill -HUP \"$(pidof scribe)\"")]
pub(crate) struct Arguments {
    /// Key directory of the node [default: ./scribe-keys]
    #[arg(long, value_name = "DIR")]
    key_dir: Option<String>,
    /// Read settings from this file [default: ./scribe.toml if it exists]
    #[arg(long, value_name = "FILE", env = "SCRIBE_CONFIG", hide_env_values = true)]
    config: Option<PathBuf>,
}

/// # Errors
/// The directory is not a member's (exit 1), or files cannot be read or written.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let flags = Flags::from_iter(arguments.key_dir.clone().map(|dir| ("key_dir", dir)));
    let key_dir = settings::load(&flags, arguments.config.as_deref())?.key_dir;
    let Some(files) = ClusterFiles::load(&key_dir)? else {
        return Err(Failure::user(format!(
            "`{}` is not the key directory of a member of a cluster",
            key_dir.display()
        ))
        .hint("--key-dir names it; a node that runs alone has no certificate"));
    };
    files.renew(&World::real())?;
    say(format_args!(
        "node {} has a new certificate, valid for {} days: {}\nif the node runs, send it SIGHUP: it takes the \
         certificate into use without closing a connection",
        files.node_id,
        CERTIFICATE_VALIDITY.as_secs() / (24 * 60 * 60),
        key_dir.join(CERTIFICATE_FILE).display(),
    ));
    Ok(())
}
