//! Join tokens, and what a member gives to a new node.
//!
//! The new node contacts the member that issued its single-use token (decision 10), on the only lane that requires no
//! certificate. That member checks that it can reach a majority, consumes the token, and has the node admitted as a learner.
//! It returns a certificate, the CA and the ledger's keys. The node writes its key directory, finishing with `cluster.toml`,
//! and starts with an empty log. Once it has caught up, the leader promotes it, provided that a majority remains reachable.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::changes::check_address;
use super::{AdminError, Members};
use crate::cluster::admin::Admin;
use crate::cluster::files::{CERTIFICATE_VALIDITY, ClusterFiles, FilesError};
use crate::cluster::messages::{JoinAnswer, JoinRequest};
use crate::cluster::peer::{JoinToken, Redeem, TokenBook};
use crate::cluster::rejection::JoinRejection;
use crate::consensus::{NodeId, PeerAddress};
use crate::publisher::announced;
use crate::publisher::record_file;
use crate::store::system_entries::KeyEntryList;

impl Members {
    /// This member's files, if it may admit nodes. A member without a record of what was signed must not hand out the
    /// ledger's key: the new node could sign a second history.
    fn may_admit(&self) -> Result<&ClusterFiles, AdminError> {
        if let Err(restriction) = self.base.publisher.may_sign() {
            return Err(AdminError::Unavailable(restriction.to_string()));
        }
        self.state.files.as_ref().ok_or_else(alone)
    }

    /// Makes a token with which one new node can join through this member until it expires.
    ///
    /// # Errors
    /// This node runs alone, its keys are withheld, or the system refused.
    pub fn join_token(&self, validity: Duration) -> Result<JoinToken, AdminError> {
        let files = self.may_admit()?;
        let fingerprint = match &self.state.tls {
            Some(_) => files.ca()?.fingerprint(),
            None => [0; 32],
        };
        let token = TokenBook::new(files.dir()).issue(
            vec![self.base.options.raft_addr.clone()],
            fingerprint,
            validity.as_millis() as u64,
            &self.base.options.world,
        )?;
        Ok(token)
    }

    /// Rejects the address of a member that is running. No member could reach the new node there, so it would never learn
    /// of the cluster. A member that does not respond may be dead, and its replacement may have the same address.
    async fn expect_unused(&self, raft_addr: &str) -> Result<(), JoinRejection> {
        let consensus = &self.base.consensus;
        let own = consensus.node_id();
        for id in self.other_members().into_iter().chain([own]) {
            if consensus.peer_address(id).is_some_and(|known| known.raft_addr == raft_addr)
                && (id == own || self.ask_status(id).await.is_ok())
            {
                return Err(JoinRejection::Correctable(format!(
                    "the address {raft_addr} is already in use by node {id}; set `raft_addr` to the new node's own address"
                )));
            }
        }
        Ok(())
    }

    /// Admits a node with a valid token: gives it an id, a certificate and the keys of a member.
    ///
    /// # Errors
    /// The token is unknown, used or expired, or there is no leader.
    pub(crate) async fn answer_join(
        &self,
        request: JoinRequest,
    ) -> Result<JoinAnswer, JoinRejection> {
        let files = self.may_admit()?;
        check_address(&PeerAddress {
            raft_addr: request.raft_addr.clone(),
            http_addr: request.http_addr.clone(),
        })?;
        // The token must not be used up without a leader that has a majority. The barrier also waits out an election.
        if let Err(error) = self.base.barrier().await {
            return Err(JoinRejection::NotNow(format!(
                "a node cannot join now: {error}; the token stays good, try again"
            )));
        }
        self.expect_may_join(request.level_max).map_err(AdminError::from)?;
        self.expect_unused(&request.raft_addr).await?;
        Ok(self.redeem_and_admit(files, request).await?)
    }

    /// Uses up the token, and has the leader admit the node.
    async fn redeem_and_admit(
        &self,
        files: &ClusterFiles,
        request: JoinRequest,
    ) -> Result<JoinAnswer, AdminError> {
        let secret = request.secret.as_ref().try_into().map_err(|_| {
            token_refused(&format!("a secret is 32 bytes, found {}", request.secret.len()))
        })?;
        let (book, now_ms) = (TokenBook::new(files.dir()), self.base.options.world.now_ms());
        // Crash here: the token is used up, and the node may not have joined. It needs a new token.
        let redeemed = crate::world::blocking::run(move || book.redeem(&secret, now_ms))
            .await
            .map_err(AdminError::unavailable)??;
        match redeemed {
            Redeem::Ok => {}
            Redeem::Expired => return Err(token_refused("the token has expired")),
            Redeem::Used => {
                return Err(token_refused("the token was used before: each lets one node in"));
            }
            Redeem::Unknown => {
                return Err(token_refused("the token was not given out by this member"));
            }
        }
        let address = PeerAddress {
            raft_addr: request.raft_addr.clone(),
            http_addr: request.http_addr.clone(),
        };
        let admitted = self
            .ask_leader(Admin::Admit { address, level_max: request.level_max })
            .await
            .map_err(|error| token_refused(&format!("{error}; the token is used up")))?;
        let (members, files) = (self.clone(), files.clone());
        let credentials = move || members.credentials(&files, admitted.node_id, &request);
        crate::world::blocking::run(credentials)
            .await
            .map_err(|error| token_refused(&format!("{error}; the token is used up")))?
    }

    /// Issues the certificate of an admitted node, and collects the keys that it needs. Blocks.
    fn credentials(
        &self,
        files: &ClusterFiles,
        node_id: NodeId,
        request: &JoinRequest,
    ) -> Result<JoinAnswer, AdminError> {
        let certificate = files
            .ca()?
            .issue(
                node_id,
                &request.certificate_request,
                // The other members would refuse a certificate that a fast clock has dated.
                &self.base.options.world.with_clock(Arc::new(self.base.time.clone())),
                CERTIFICATE_VALIDITY,
            )
            .map_err(FilesError::from)?;
        let (ca_certificate, ca_key) = files.ca_texts()?;
        let mut ledger_keys = self.signing_texts().into_iter();
        let recorded = record_file::load(files.dir()).map_err(FilesError::from)?;
        Ok(JoinAnswer {
            cluster_id: Bytes::copy_from_slice(&files.cluster_id),
            node_id,
            certificate,
            ca_certificate,
            ca_key,
            ledger_key: ledger_keys.next().unwrap_or_default(),
            more_ledger_keys: ledger_keys.collect(),
            recorded: recorded.map_or_else(String::new, |last| last.to_text()),
        })
    }

    /// Uses the new certificates in the key directory. Closes no connection.
    ///
    /// # Errors
    /// The new files do not belong together or to this node. The old ones stay in use.
    pub fn reload_certificates(&self) -> Result<(), FilesError> {
        match (&self.state.files, &self.state.tls) {
            (Some(files), Some(identity)) => files.reload(identity),
            _ => Ok(()),
        }
    }

    /// The text of the keys that sign now, newest first. For a node that joins.
    fn signing_texts(&self) -> Vec<String> {
        let (store, keys) = (&self.base.store, &self.base.keys);
        let named = announced::ledger_keys(KeyEntryList::read(store), &keys.origin).ok().flatten();
        let now_ms = store.applied().last_timestamp_ms;
        let held = named.iter().flat_map(|named| named.signing(now_ms));
        let mut texts: Vec<String> =
            held.filter_map(|key| Some(keys.ledger.find(key)?.to_text())).collect();
        if texts.is_empty()
            && let Some(first) = keys.ledger.find(keys.ledger.first())
        {
            texts.push(first.to_text());
        }
        texts
    }
}

impl From<AdminError> for JoinRejection {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Unavailable(reason) => Self::NotNow(reason),
            error => Self::Refused(error.to_string()),
        }
    }
}

fn token_refused(rule: &str) -> AdminError {
    AdminError::Refused {
        rule: rule.to_owned(),
        hint: Some("make a new one with `scribe cluster token`".to_owned()),
    }
}

fn alone() -> AdminError {
    AdminError::Refused {
        rule: "this node runs alone: no other node can join it".to_owned(),
        hint: Some(
            "stop it, run `scribe cluster init` with the same --data-dir and --key-dir, and start it again".to_owned(),
        ),
    }
}
