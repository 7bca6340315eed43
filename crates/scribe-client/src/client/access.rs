//! Requests about who may do what. A node takes them only through its operator's socket.

use std::time::Duration;

use super::{Call, Client};
use crate::error::Error;
use crate::retry::Safety;
use crate::wire::{
    Access, AccessChanged, AccessLog, AccessRequest, AccessSelf, SignInRequest, SignInRules,
};

/// The node may wait 10 s for a leader, 10 s for the write, and then 9 s for the archive.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

impl Client {
    /// Asks who may do what.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn access(&self) -> Result<Access, Error> {
        self.call_json(&Call::get("/v1/access"), Safety::Read).await
    }

    /// As [`Client::access`], after waiting up to 9 seconds for the archive. [`Access::archived`] has the outcome.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn access_when_archived(&self) -> Result<Access, Error> {
        let mut call = Call { timeout: Some(WAIT_TIMEOUT), ..Call::get("/v1/access") };
        call.query("wait", "archived");
        self.call_json(&call, Safety::Read).await
    }

    /// Changes who may do what, and then waits up to 9 seconds for the archive. Not repeated once it may have reached the
    /// leader; `if_epoch` guards a second try.
    ///
    /// # Errors
    /// See [`Error`]. The code is `condition_failed` if another change came first, `cluster_refused` if a member's
    /// version does not know such entries.
    pub async fn change_access(&self, request: &AccessRequest) -> Result<AccessChanged, Error> {
        let call = Call { timeout: Some(WAIT_TIMEOUT), ..Call::post("/v1/access", request)? };
        self.call_json(&call, Safety::Write(None)).await
    }

    /// Asks for all changes of who may do what.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn access_log(&self) -> Result<AccessLog, Error> {
        self.call_json(&Call::get("/v1/access/log"), Safety::Read).await
    }

    /// Asks for the issuers of JWTs, and the identities of each principal.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn sign_in_rules(&self) -> Result<SignInRules, Error> {
        self.call_json(&Call::get("/v1/access/issuers"), Safety::Read).await
    }

    /// As [`Client::change_access`], and changes issuers and identities in the same transaction.
    ///
    /// # Errors
    /// As [`Client::change_access`].
    pub async fn change_sign_in(&self, request: &SignInRequest) -> Result<AccessChanged, Error> {
        let call =
            Call { timeout: Some(WAIT_TIMEOUT), ..Call::post("/v1/access/issuers", request)? };
        self.call_json(&call, Safety::Write(None)).await
    }

    /// Asks what this client's token may do, and whom a JWT names.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn access_self(&self) -> Result<AccessSelf, Error> {
        self.call_json(&Call::get("/v1/access/self"), Safety::Read).await
    }
}
