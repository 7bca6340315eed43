//! The format level: the number that says which formats a ledger uses.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Body of `POST /v1/cluster/level`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct LevelRequest {
    /// The format level that the ledger is to have at least.
    pub level: u32,
    /// Only check that each member knows it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// The field `format` of `GET /v1/ledger` and `GET /v1/cluster`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Format {
    /// The ledger's format level. Only a program that knows it can open the ledger.
    pub level: u32,
    /// In `GET /v1/cluster`: the members that answered.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<MemberFormat>,
}

impl Format {
    /// A ledger at this level.
    pub fn new(level: u32, members: Vec<MemberFormat>) -> Self {
        Self { level, members }
    }
}

/// The formats that a member knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct MemberFormat {
    /// Raft id.
    pub node_id: u64,
    /// The highest format level that it knows.
    pub level_max: u32,
}

impl MemberFormat {
    /// A member that knows the levels up to `level_max`.
    pub fn new(node_id: u64, level_max: u32) -> Self {
        Self { node_id, level_max }
    }
}
