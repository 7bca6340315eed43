//! A key's history with the author of each version.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::Version;
use super::bytes::to_members;

/// Answer to `GET /v1/keys/{key}/history`, newest first. [`History`](super::History) reads it without the authors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct AuthoredHistory {
    /// The versions of this page.
    pub versions: Vec<AuthoredVersion>,
    /// The next page's `cursor`; `null` at the end. Opaque.
    pub next: Option<String>,
}

impl AuthoredHistory {
    /// One page.
    pub fn new(versions: Vec<AuthoredVersion>, next: Option<String>) -> Self {
        Self { versions, next }
    }
}

/// One version in an [`AuthoredHistory`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct AuthoredVersion {
    /// All other fields.
    #[serde(flatten)]
    pub version: Version,
    /// `p` and the id of a principal, or `n` and the id of an operator's node. Absent for a write without a token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author: Option<String>,
    /// The author, if it is not UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author_base64: Option<String>,
    /// Whether the caller may not read the value. Then `value_length` is 0, and `content_type` is absent.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub redacted: bool,
    /// The first entry that erases the value. Then `value_length` is 0, and `content_type` is absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erased_by: Option<u64>,
    /// Whether that entry records a loss, and no order to erase. Nodes of 0.1.1 do not say.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lost: bool,
}

impl AuthoredVersion {
    /// A version with the author in its leaf.
    pub fn new(version: Version, author: &[u8]) -> Self {
        let (author, author_base64) =
            if author.is_empty() { (None, None) } else { to_members(author) };
        Self { version, author, author_base64, redacted: false, erased_by: None, lost: false }
    }

    /// Removes all that the leaf does not show.
    pub fn redact(&mut self) {
        (self.version.value_length, self.version.content_type) = (0, None);
        self.redacted = true;
    }
}
