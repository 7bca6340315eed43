//! Why a request is refused for who sends it.

/// Why a client may not do something.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{rule}")]
pub struct NotAllowed {
    /// Whether a token is missing or does not count. Otherwise its principal lacks a permission.
    pub unknown_client: bool,
    /// The rule and what was found.
    pub rule: String,
    /// The next step.
    pub hint: Option<String>,
}

impl NotAllowed {
    /// The principal lacks a permission.
    pub fn forbidden(rule: impl Into<String>) -> NotAllowed {
        let hint =
            "`scribe access change NAME` on a member's machine changes a principal's permissions";
        NotAllowed { unknown_client: false, rule: rule.into(), hint: Some(hint.to_owned()) }
    }

    /// No token was sent to a ledger with authentication.
    pub fn no_token() -> NotAllowed {
        let hint = "send `Authorization: Bearer TOKEN`, or set SCRIBE_TOKEN for `scribe`; on a member's machine, \
                    `scribe access add` creates a token, and SCRIBE_SERVER=unix:KEY_DIR/operator.sock needs none";
        NotAllowed::unknown("authentication is enabled, but the request has no token", hint)
    }

    /// The token does not count.
    pub fn unknown(rule: &str, hint: &str) -> NotAllowed {
        NotAllowed { unknown_client: true, rule: rule.to_owned(), hint: Some(hint.to_owned()) }
    }
}
