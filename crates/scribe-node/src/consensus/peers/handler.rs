//! A [`ConsensusNode`] as the handler of a peer server: it answers Raft's messages, and refuses all others.

use futures::future::BoxFuture;

use super::validator::AnswerError;
use crate::cluster::messages::code;
use crate::cluster::peer::{Handler, Lane, RefusalCode, RemoteError, Request, Response};
use crate::consensus::{ConsensusNode, NodeId};
use crate::limits;

impl Handler for ConsensusNode {
    fn admit(&self, sender: NodeId) -> Result<(), (RefusalCode, String)> {
        // An older copy knows only an old membership.
        if self.may_join_raft().is_err() || self.may_connect(sender) {
            // The peer is up, so calls to it need not wait for the end of a pause.
            self.retry_now(sender);
            return Ok(());
        }
        Err((RefusalCode::Removed, no_member(sender)))
    }

    fn closed(&self, sender: NodeId) {
        self.note_closed_connection(sender);
    }

    fn body_length_max(&self, lane: Lane, kind: u8) -> usize {
        match lane {
            Lane::Join => limits::JOIN_LENGTH_MAX,
            _ if Self::answers(kind) => Self::body_length_max(kind),
            _ => limits::PEER_CONTROL_LENGTH_MAX,
        }
    }

    fn handle(&self, request: Request) -> BoxFuture<'static, Result<Response, RemoteError>> {
        let node = self.clone();
        Box::pin(async move {
            let is_raft = request.lane != Lane::Join && Self::answers(request.kind);
            let Some(sender) = request.sender.filter(|_| is_raft) else {
                return Err(refused("this node answers only Raft's messages".to_owned()));
            };
            node.expect_known(sender, request.kind)?;
            node.respond(sender, request).await
        })
    }
}

impl ConsensusNode {
    /// A connection may outlive a removal, so the sender is checked each time. Raft itself checks its own messages,
    /// because a node that lags may not know the newest member yet.
    pub(crate) fn expect_known(&self, sender: NodeId, kind: u8) -> Result<(), RemoteError> {
        if self.may_join_raft().is_err() {
            let unavailable = |text| RemoteError { code: code::UNAVAILABLE, text };
            return self.transport.abstention(kind).map(unavailable).map_or(Ok(()), Err);
        }
        if Self::is_for_non_members(kind) || self.knows(sender) {
            return Ok(());
        }
        Err(refused(no_member(sender)))
    }

    /// Answers a request of a kind that [`Self::answers`].
    pub(crate) async fn respond(
        &self,
        sender: NodeId,
        request: Request,
    ) -> Result<Response, RemoteError> {
        match self.answer(sender, request.kind, request.body, &request.progress).await {
            Ok(parts) => Ok(Response { parts }),
            Err(AnswerError::Failed(text)) => Err(RemoteError { code: code::UNAVAILABLE, text }),
            Err(AnswerError::Refused(error)) => Err(refused(error.to_string())),
            Err(error) => Err(RemoteError { code: code::MALFORMED, text: error.to_string() }),
        }
    }
}

fn no_member(sender: NodeId) -> String {
    format!(
        "node {sender} is not a member of this ledger (any more); its id is never used again: join as a new node, with \
         empty directories and a new token"
    )
}

fn refused(text: String) -> RemoteError {
    RemoteError { code: code::REFUSED, text }
}
