//! `scribe policy check`: shows whether a checkpoint satisfies a policy, and who signed it.

use std::path::PathBuf;

use serde::Serialize;

use crate::cli::args::ClientArgs;
use crate::cli::common::files::read_checkpoint;
use crate::cli::common::verifying::trust::{read_policy, warn_of_replaced_key};
use crate::cli::output::{Failure, show_time};

/// Check whether a checkpoint satisfies a policy, and show who signed it
///
/// Checks the node's newest checkpoint, or the one given by --checkpoint. Exits with code 3 if the policy is not satisfied.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: find the nodes that have not cosigned
  $ scribe policy check ledger.policy")]
pub(crate) struct Arguments {
    /// Policy file
    #[arg(value_name = "POLICY")]
    policy: PathBuf,
    /// File with a checkpoint [default: the node's newest]
    #[arg(long, value_name = "FILE")]
    checkpoint: Option<PathBuf>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Serialize)]
struct Checked {
    satisfied: bool,
    origin: String,
    tree_size: u64,
    root_hash: String,
    /// The ledger key that signed; left out if the policy is not satisfied.
    #[serde(skip_serializing_if = "Option::is_none")]
    signed_by: Option<String>,
    quorum: String,
    cosigners: Vec<CosignedBy>,
    /// Witnesses of the policy that did not cosign.
    missing: Vec<String>,
}

#[derive(Serialize)]
struct CosignedBy {
    name: String,
    key_name: String,
    timestamp_s: u64,
}

/// # Errors
/// Exit 3 if the checkpoint does not satisfy the policy, exit 1 if a file cannot be read.
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let (_, policy) = read_policy(&arguments.policy)?;
    let signed = match &arguments.checkpoint {
        Some(path) => read_checkpoint(path)?.0,
        None => {
            let client = arguments.client.connect()?;
            let signed = client.checkpoint_for(&policy).await?;
            warn_of_replaced_key(&client, &policy).await;
            signed
        }
    };
    let evaluated = policy.evaluate(&signed);
    let policy = policy.applied_to(&signed);
    // Cosigners are shown also if they are too few.
    let cosigners = policy.cosigners(&signed).unwrap_or_default();
    let missing = policy
        .witness_keys()
        .map(|(name, _)| name)
        .filter(|name| !cosigners.iter().any(|found| found.name == *name))
        .map(str::to_owned)
        .collect();
    let checkpoint = signed.checkpoint();
    let checked = Checked {
        satisfied: evaluated.is_ok(),
        origin: checkpoint.origin.clone(),
        tree_size: checkpoint.size.get(),
        root_hash: checkpoint.root.to_hex(),
        signed_by: evaluated.as_ref().ok().map(|report| report.log.to_text()),
        quorum: policy.quorum_name().to_owned(),
        cosigners: cosigners
            .into_iter()
            .map(|found| CosignedBy {
                name: found.name,
                key_name: found.key_name,
                timestamp_s: found.timestamp_s,
            })
            .collect(),
        missing,
    };
    let output = arguments.client.output();
    output.print(checked.to_text(), &checked)?;
    match evaluated {
        Ok(_) => Ok(()),
        Err(short @ scribe_proof::PolicyError::TooFewListed { .. }) => {
            Err(Failure::missing_cosignature(&short))
        }
        Err(error) => Err(Failure::verification(format!(
            "the checkpoint does not satisfy the policy: {error}"
        ))),
    }
}

impl Checked {
    fn to_text(&self) -> String {
        let mut text = format!(
            "checkpoint   {} of {} entries\nroot hash    {}\n",
            self.origin, self.tree_size, self.root_hash
        );
        if let Some(key) = &self.signed_by {
            text += &format!("signed by    {key}\n");
        }
        for found in &self.cosigners {
            let time = show_time(found.timestamp_s.saturating_mul(1_000));
            text += &format!("cosigned by  {} ({}), {time}\n", found.name, found.key_name);
        }
        for name in &self.missing {
            text += &format!("missing      {name}\n");
        }
        let met = if self.satisfied { "satisfied" } else { "NOT satisfied" };
        text + &format!("policy       {met}, quorum {}", self.quorum)
    }
}
