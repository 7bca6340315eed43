//! Requests about a cluster's members. Any node takes them; the leader makes the changes.

use std::time::Duration;

use reqwest::Method;
use serde::de::DeserializeOwned;

use super::{Call, Client};
use crate::error::Error;
use crate::retry::Safety;
use crate::wire::{
    ArchiveRecord, Cluster, ClusterChanged, ClusterToken, ClusterTokenRequest, Diagnosis, Format,
    KeyRotated, Leader, LeaderRequest, LevelRequest, Member, Members, ReplaceRequest,
};

/// How long the client waits for a change, which may need an election. The node gives up after 30 s.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(35);

impl Client {
    /// Asks for every member and its state. `reachable` is false if a member does not answer the node within a second.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn cluster(&self) -> Result<Cluster, Error> {
        self.call_json(&Call::get("/v1/cluster"), Safety::Read).await
    }

    /// Asks for the node's metrics, as Prometheus text.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn metrics(&self) -> Result<String, Error> {
        let call = Call::get("/metrics");
        self.call(&call, Safety::Read).await?.text(&call)
    }

    /// Asks for the node's settings and the end of its log. Only its operator may.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn diagnosis(&self) -> Result<Diagnosis, Error> {
        self.call_json(&Call::get("/v1/diagnosis"), Safety::Read).await
    }

    /// Asks for the members only.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn members(&self) -> Result<Vec<Member>, Error> {
        let call = Call::get("/v1/cluster/members");
        let members: Members = self.call_json(&call, Safety::Read).await?;
        Ok(members.members)
    }

    /// Asks for the leader.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn leader(&self) -> Result<Leader, Error> {
        self.call_json(&Call::get("/v1/cluster/leader"), Safety::Read).await
    }

    /// Asks for a token with which one new node can join through the node that answers.
    ///
    /// # Errors
    /// See [`Error`]. The code is `cluster_refused` if the node runs alone.
    pub async fn cluster_token(&self, expires_in: Duration) -> Result<ClusterToken, Error> {
        let request = ClusterTokenRequest { expires_in_s: Some(expires_in.as_secs()) };
        let call = Call::post("/v1/cluster/tokens", &request)?;
        // Safe to repeat: a token whose answer was lost expires unused.
        self.call_json(&call, Safety::Read).await
    }

    /// Makes a learner a voter.
    ///
    /// # Errors
    /// See [`Error`]. The code is `cluster_refused` if the learner has not caught up, or another rule is broken.
    pub async fn promote(&self, node_id: u64) -> Result<(), Error> {
        let path = format!("/v1/cluster/members/{node_id}/promote");
        self.change(Call::post(path, &serde_json::Map::new())?).await
    }

    /// Removes a member for good: its id is never used again.
    ///
    /// # Errors
    /// See [`Error`]. The code is `cluster_refused` if the change breaks a rule.
    pub async fn remove(&self, node_id: u64) -> Result<(), Error> {
        let path = format!("/v1/cluster/members/{node_id}");
        self.change(Call::new(Method::DELETE, path)).await
    }

    /// Makes the learner `by` a voter and removes the voter `old` for good, in one step.
    ///
    /// # Errors
    /// See [`Error`]. The code is `cluster_refused` if the change breaks a rule.
    pub async fn replace(&self, old: u64, by: u64) -> Result<(), Error> {
        let path = format!("/v1/cluster/members/{old}/replace");
        self.change(Call::post(path, &ReplaceRequest { by })?).await
    }

    /// Makes a voter the leader.
    ///
    /// # Errors
    /// See [`Error`]. The code is `cluster_refused` if the change breaks a rule.
    pub async fn transfer(&self, node_id: u64) -> Result<(), Error> {
        self.change(Call::post("/v1/cluster/leader", &LeaderRequest { node_id })?).await
    }

    /// Replaces the ledger's signing key. Both keys sign for 30 days of ledger time. The request is not repeated once
    /// it may have reached the leader, since a second one would replace the new key.
    ///
    /// # Errors
    /// See [`Error`]. The code is `cluster_refused` while a voter cannot be reached.
    pub async fn rotate_ledger_key(&self) -> Result<KeyRotated, Error> {
        self.send_change(Call::post("/v1/cluster/ledger-key", &serde_json::Map::new())?).await
    }

    /// Appends a signer list. A checkpoint carries it when this returns. Raises the ledger's format level to 8.
    ///
    /// # Errors
    /// See [`Error`]. The code is `cluster_refused` if the list does not name today's keys, or a member is too old.
    pub async fn list_signers(&self, request: &crate::wire::SignersRequest) -> Result<(), Error> {
        self.change(Call::post("/v1/signers", request)?).await
    }

    /// Makes the voters' `archive` and `archive_first` in the archive record. Raises the ledger's format level to 3.
    ///
    /// # Errors
    /// See [`Error`]. The code is `cluster_refused` if the voters' settings differ, or a member is too old.
    pub async fn record_archive(&self) -> Result<ArchiveRecord, Error> {
        self.send_change(Call::post("/v1/archive/record", &serde_json::Map::new())?).await
    }

    /// Raises the ledger's format level, for good, and returns the level that it has then. With `dry_run`, only checks
    /// that each member knows the level.
    ///
    /// # Errors
    /// See [`Error`]. The code is `cluster_refused` if a member is too old, or does not answer.
    pub async fn raise_level(&self, level: u32, dry_run: bool) -> Result<Format, Error> {
        let mut request = LevelRequest::default();
        (request.level, request.dry_run) = (level, dry_run);
        self.send_change(Call::post("/v1/cluster/level", &request)?).await
    }

    /// Asks for a change. Not repeated once it may have reached the leader, which refuses a change already made.
    async fn send_change<T: DeserializeOwned>(&self, mut call: Call) -> Result<T, Error> {
        call.timeout = Some(CHANGE_TIMEOUT);
        self.call_json(&call, Safety::Write(None)).await
    }

    /// As [`Client::send_change`], for a change whose answer only says that it is done.
    async fn change(&self, call: Call) -> Result<(), Error> {
        let done: ClusterChanged = self.send_change(call).await?;
        if !done.done {
            return Err(Error::UnexpectedAnswer(
                "a change was answered with `done` false".to_owned(),
            ));
        }
        Ok(())
    }
}
