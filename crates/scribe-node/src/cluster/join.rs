//! The new node's side of a join. Its token has the fingerprint of the cluster CA, which identifies the member.
//! Certificate, CA and ledger key come back inside the same TLS connection.

use std::collections::BTreeMap;
use std::path::Path;

use prost::Message as _;

use super::files::{ClusterFiles, FilesError, NewMember};
use super::messages::{JoinAnswer, JoinRequest, kind};
use super::peer::{
    CallError, JoinToken, NodeKey, PeerTimeouts, RemoteError, join_call, join_call_plain,
};
use super::rejection::JoinRejection;
use crate::consensus::PeerAddress;
use crate::keys::LastSigned;
use crate::ledger::level::FormatLevel;

/// Why a node did not join.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// No member in the token answered.
    #[error("no member in the token could be reached: {0}")]
    Unreachable(String),
    /// The member did not admit this node.
    #[error(transparent)]
    Rejected(JoinRejection),
    /// The answer was lost. The member may have admitted this node.
    #[error("the member's answer was lost: {0}")]
    Lost(String),
    /// The answer cannot be used.
    #[error("the member's answer cannot be used: {0}")]
    Malformed(String),
    /// Keys cannot be made or stored.
    #[error(transparent)]
    Files(#[from] FilesError),
}

impl JoinError {
    /// A next step for the operator.
    pub fn hint(&self) -> Option<&'static str> {
        match self {
            Self::Rejected(JoinRejection::Correctable(_)) => None,
            Self::Rejected(JoinRejection::Refused(_)) => {
                Some("make a new token on a member with `scribe cluster token`")
            }
            Self::Rejected(JoinRejection::NotNow(_)) => Some(
                "start this node again, with the same token, once `scribe cluster status` on a member shows a leader",
            ),
            Self::Lost(_) => Some(
                "run `scribe cluster status` on a member, remove this node if it is listed, and use a new token",
            ),
            Self::Unreachable(_) => {
                Some("check that the member runs and its Raft port can be reached from here")
            }
            Self::Malformed(_) | Self::Files(_) => None,
        }
    }
}

/// Joins the cluster of `token` as a new node at `address`. If `key_dir` is a member's already, nothing is done.
///
/// # Errors
/// See [`JoinError`].
pub async fn join(
    key_dir: &Path,
    token: &JoinToken,
    address: &PeerAddress,
) -> Result<ClusterFiles, JoinError> {
    if let Some(files) = ClusterFiles::load(key_dir)? {
        return Ok(files);
    }
    let key = NodeKey::generate().map_err(FilesError::from)?;
    let request = JoinRequest {
        secret: token.secret.to_vec().into(),
        raft_addr: address.raft_addr.clone(),
        http_addr: address.http_addr.clone(),
        certificate_request: key.request_pem().map_err(FilesError::from)?,
        level_max: FormatLevel::KNOWN.get(),
    };
    let answer = ask(token, &request).await?;
    let cluster_id = answer
        .cluster_id
        .as_ref()
        .try_into()
        .map_err(|_| JoinError::Malformed("a cluster id is 16 bytes".to_owned()))?;
    let recorded = match answer.recorded.as_str() {
        "" => None,
        text => Some(
            LastSigned::parse(text)
                .map_err(|rule| JoinError::Malformed(format!("in `last-signed`, {rule}")))?,
        ),
    };
    let files = ClusterFiles::create(
        key_dir,
        &NewMember {
            cluster_id,
            node_id: answer.node_id,
            members: &BTreeMap::new(),
            joined: true,
            ca_certificate: &answer.ca_certificate,
            ca_key: &answer.ca_key,
            certificate: &answer.certificate,
            tls_key: &key.secret_pem(),
            ledger_key: Some(&answer.ledger_key),
            more_ledger_keys: &answer.more_ledger_keys,
            recorded: recorded.as_ref(),
        },
    )?;
    Ok(files)
}

async fn ask(token: &JoinToken, request: &JoinRequest) -> Result<JoinAnswer, JoinError> {
    let timeouts = PeerTimeouts::default();
    let mut failures = Vec::new();
    for address in &token.addresses {
        let body = request.encode_to_vec().into();
        let asked = if token.ca_fingerprint == [0; 32] {
            join_call_plain(address, kind::JOIN, body, &timeouts).await
        } else {
            join_call(address, token.ca_fingerprint, kind::JOIN, body, &timeouts).await
        };
        match asked {
            Ok(body) => {
                return JoinAnswer::read(body)
                    .map_err(|error| JoinError::Malformed(error.to_string()));
            }
            Err(CallError::Remote { code, text }) => {
                return Err(JoinError::Rejected(RemoteError { code, text }.into()));
            }
            Err(error @ (CallError::Lost { .. } | CallError::TimedOut)) => {
                return Err(JoinError::Lost(error.to_string()));
            }
            Err(error) => failures.push(format!("{address}: {error}")),
        }
    }
    Err(JoinError::Unreachable(failures.join("; ")))
}
