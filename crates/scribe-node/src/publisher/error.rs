//! Why there is no checkpoint.

/// Why there is no checkpoint that covers what was asked.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PublishError {
    /// Not within the time allowed. It will be published later.
    #[error("no checkpoint covers it yet")]
    NotPublished,
    /// Publishing is not possible now.
    #[error("publishing is not possible now: {0}")]
    Unavailable(String),
}
