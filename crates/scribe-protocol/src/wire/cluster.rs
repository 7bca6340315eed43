//! Health, the cluster's members, and changes of them.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Format, HexHash, MemberRole, RaftRole};

/// Answer to `GET /health/live` and `/health/ready` (200 or 503).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Health {
    /// `ok` or `unavailable`.
    pub status: String,
    /// Why not, if unavailable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// This node's Raft id.
    pub node_id: u64,
    /// Whether it is the leader.
    pub is_leader: bool,
    /// The leader it knows.
    pub current_leader: Option<u64>,
    /// Its Raft role: `leader`, `follower`, `candidate`, `learner` or `shutdown`.
    #[schema(value_type = String)]
    pub state: RaftRole,
    /// Raft's last log index; `null` if the log is empty.
    pub last_log_index: Option<u64>,
    /// Raft's last applied log index.
    pub last_applied: Option<u64>,
    /// Raft's term.
    pub current_term: u64,
}

/// Answer to `GET /v1/diagnosis`. The texts are for people, and their form may change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Diagnosis {
    /// The version of Scribe Ledger that the node runs.
    pub version: String,
    /// Absolute path of its data directory.
    pub data_dir: String,
    /// Each setting with its value and its source, one per line.
    pub settings: String,
    /// The newest lines of the log, without debug events.
    pub log: String,
}

/// Answer to `GET /v1/cluster`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Cluster {
    /// The node that answered.
    pub node: Health,
    /// Id of the leader, if the node that answered knows one.
    pub leader: Option<u64>,
    /// All members, in the order of their ids.
    pub members: Vec<Member>,
    /// Voters that may fail while writes go on.
    pub failures_tolerated: u64,
    /// A weakness of this membership, such as two voters, which tolerate no failure.
    pub warning: Option<String>,
    /// The ledger's format level, and the highest level that each member knows.
    pub format: Format,
    /// Round trip and lag of the members that responded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<MemberLink>,
}

/// Answer to `GET /v1/cluster/members`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Members {
    /// All members, in the order of their ids.
    pub members: Vec<Member>,
}

/// One member of a [`Cluster`]. If it did not answer, `error` says why, and what only the member knows is `null`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Member {
    /// Raft id, never used again.
    pub node_id: u64,
    /// `voter` or `learner`.
    #[schema(value_type = String)]
    pub role: MemberRole,
    /// Where other nodes reach it.
    pub raft_addr: String,
    /// Where clients reach it; empty if it has not said.
    pub http_addr: String,
    /// Whether it answered the node that answers this.
    pub reachable: bool,
    /// Why it did not.
    pub error: Option<String>,
    /// Its Raft role: `leader`, `follower`, `candidate`, `learner` or `shutdown`.
    #[schema(value_type = Option<String>)]
    pub state: Option<RaftRole>,
    /// Raft's term.
    pub term: Option<u64>,
    /// The last log index that the leader knows the member to have; only the leader answers this.
    pub matched_log_index: Option<u64>,
    /// The last log index applied; `null` also before the first.
    pub last_applied: Option<u64>,
    /// Log entries that the leader has and it has not applied.
    pub lag: Option<u64>,
    /// Entries of the ledger it has applied.
    pub tree_size: Option<u64>,
    /// Root hash of the tree of that size. Members with the same tree size must have the same.
    pub root: Option<HexHash>,
    /// Why it is not ready; `null` if it is.
    pub not_ready: Option<String>,
    /// The version of Scribe Ledger it runs.
    pub version: Option<String>,
    /// Progress of fetching sealed segments from another member; `null` if it fetches none.
    pub catch_up: Option<CatchUp>,
    /// Progress of repairing its damaged sealed segments; `null` if none is damaged.
    pub mending: Option<CatchUp>,
    /// Milliseconds its clock is ahead of the ledger's time; negative if it is behind.
    #[serde(default)]
    pub clock_ahead_ms: Option<i64>,
}

/// An item of the field `links` of `GET /v1/cluster`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct MemberLink {
    /// Raft id.
    pub node_id: u64,
    /// Microseconds of one call from the node that answers; `null` for that node itself.
    pub round_trip_us: Option<u64>,
    /// Bytes of the log that the leader has applied and this member has not; `null` if one of them does not say.
    pub lag_bytes: Option<u64>,
    /// What the member can do now; absent if its version does not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub can: Option<Abilities>,
}

/// What a member can do, as in the metric `scribe_can`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Abilities {
    /// Take part in writes.
    pub commit: bool,
    /// Take part in checkpoints, and so in receipts.
    pub sign: bool,
    /// Serve reads and watches.
    pub serve: bool,
    /// Use the archive; `null` if it has none.
    pub archive: Option<bool>,
}

impl Abilities {
    /// In the order of the fields.
    pub fn new(commit: bool, sign: bool, serve: bool, archive: Option<bool>) -> Self {
        Self { commit, sign, serve, archive }
    }
}

impl MemberLink {
    /// A member's round trip and lag.
    pub fn new(node_id: u64, round_trip_us: Option<u64>, lag_bytes: Option<u64>) -> Self {
        Self { node_id, round_trip_us, lag_bytes, can: None }
    }
}

/// Progress of fetching sealed segments from another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CatchUp {
    /// Bytes fetched.
    pub done_bytes: u64,
    /// Bytes to fetch in all.
    pub total_bytes: u64,
}

/// Answer to `GET /v1/cluster/leader`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Leader {
    /// Id of the leader; `null` if none is known.
    pub node_id: Option<u64>,
    /// Whether the node that answered is the leader.
    pub is_this_node: bool,
    /// Where clients reach the leader; `null` if there is none or it has not said.
    pub http_addr: Option<String>,
}

/// Body of `POST /v1/cluster/tokens`: asks for a token with which one node can join.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ClusterTokenRequest {
    /// Seconds until the token expires; an hour if left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in_s: Option<u64>,
}

/// Answer to `POST /v1/cluster/tokens` (201). The token is a secret: it lets one node in.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterToken {
    /// For `scribe serve --join`.
    pub token: String,
    /// When it expires, in milliseconds since 1970-01-01 UTC.
    pub expires_ms: u64,
}

// By hand, so that `{:?}` writes no token to a log.
impl std::fmt::Debug for ClusterToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClusterToken")
            .field("token", &"(secret)")
            .field("expires_ms", &self.expires_ms)
            .finish()
    }
}

/// Body of `POST /v1/cluster/members/{id}/replace`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReplaceRequest {
    /// The learner that takes the voter's place.
    pub by: u64,
}

/// Body of `POST /v1/cluster/leader`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LeaderRequest {
    /// The voter that is to lead.
    pub node_id: u64,
}

/// Answer to a change of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterChanged {
    /// Always true: a change that was not made is a refusal.
    pub done: bool,
}

/// Answer to `POST /v1/cluster/ledger-key`: the ledger has a new signing key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KeyRotated {
    /// The new verifier key.
    pub verifier_key: String,
    /// Leaf index of the entry that both keys signed.
    pub index: u64,
}
