//! The memory budget under its released name. The node has the mechanism, because a stream draws on it for each step.

use scribe_node::internal::budget::{self, Account};

use super::reply::body::Share;
use super::reply::error::ApiError;
use crate::limits;

/// Shares out memory. Short data is free; longer data waits for its share.
#[derive(Debug, Clone)]
pub struct Budget(budget::Budget);

impl Budget {
    /// A budget of this many bytes for all of `what`.
    pub fn new(bytes: usize, what: &'static str) -> Budget {
        Budget(budget::Budget::new(bytes, what))
    }

    /// The budget for request bodies.
    pub fn of_requests() -> Budget {
        Budget::new(limits::HTTP_BODIES_BYTES_MAX, "request bodies")
    }

    pub(crate) fn of(&self, principal: Option<u64>) -> Account<'_> {
        self.0.of(principal)
    }

    /// Whether a request waits for a share.
    pub fn is_wanted(&self) -> bool {
        self.0.is_wanted()
    }

    /// A share for this many bytes, if there is one now.
    pub fn reserve_now(&self, length: usize) -> Option<Share> {
        self.0.reserve_now(length)
    }

    /// Waits for a share for this many bytes.
    ///
    /// # Errors
    /// No share within [`limits::HTTP_MEMORY_WAIT_MS`].
    pub async fn reserve(&self, length: usize) -> Result<Share, ApiError> {
        Ok(self.0.reserve(length).await?)
    }
}
