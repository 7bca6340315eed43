//! Why a member does not admit a new node, and how that reason is sent.
//!
//! The wire has only an error code and a message. A joining node recognizes a rejection that leaves the token unused by
//! the end of its message, so those words are a format, and only this module writes and reads them.

use super::messages::code;
use super::peer::RemoteError;

const TOKEN_UNUSED: &str = ", and join again with the same token";

/// A member's reason for not admitting a node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JoinRejection {
    /// The member cannot admit any node now. Retry later with the same token.
    #[error("{0}")]
    NotNow(String),
    /// The request is wrong, but the token is unused. The message says what to correct before a retry.
    #[error("{0}{TOKEN_UNUSED}")]
    Correctable(String),
    /// The request is rejected, and the token may be used up. Retry with a new token.
    #[error("{0}")]
    Refused(String),
}

impl From<JoinRejection> for RemoteError {
    fn from(rejection: JoinRejection) -> Self {
        let code = match rejection {
            JoinRejection::NotNow(_) => code::UNAVAILABLE,
            JoinRejection::Correctable(_) | JoinRejection::Refused(_) => code::REFUSED,
        };
        Self { code, text: rejection.to_string() }
    }
}

impl From<RemoteError> for JoinRejection {
    fn from(RemoteError { code, text }: RemoteError) -> Self {
        if code == code::UNAVAILABLE {
            return Self::NotNow(text);
        }
        match text.strip_suffix(TOKEN_UNUSED) {
            Some(problem) => Self::Correctable(problem.to_owned()),
            None => Self::Refused(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejections_keep_their_codes_and_words() {
        for (rejection, code, text) in [
            (JoinRejection::NotNow("no leader".to_owned()), code::UNAVAILABLE, "no leader"),
            (JoinRejection::Refused("expired".to_owned()), code::REFUSED, "expired"),
            (
                JoinRejection::Correctable("set `raft_addr`".to_owned()),
                code::REFUSED,
                "set `raft_addr`, and join again with the same token",
            ),
        ] {
            let sent = RemoteError::from(rejection.clone());
            assert_eq!((sent.code, sent.text.as_str()), (code, text));
            assert_eq!(JoinRejection::from(sent), rejection);
        }
    }
}
