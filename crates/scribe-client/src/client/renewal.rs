//! Replaces a token that a node has refused, so that a long-running program outlives a rotation of its token.

use std::fmt;
use std::panic::RefUnwindSafe;
use std::sync::{Arc, PoisonError, RwLock};

use super::Client;
use crate::token::Token;

pub(super) struct TokenRenewal {
    read: Box<dyn Fn() -> Option<Token> + Send + Sync + RefUnwindSafe>,
    renewed: RwLock<Option<Token>>,
}

impl TokenRenewal {
    pub(super) fn new(
        read: impl Fn() -> Option<Token> + Send + Sync + RefUnwindSafe + 'static,
    ) -> TokenRenewal {
        TokenRenewal { read: Box::new(read), renewed: RwLock::default() }
    }
}

impl fmt::Debug for TokenRenewal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenRenewal").finish_non_exhaustive()
    }
}

impl Client {
    /// The token that has replaced the first one.
    pub(super) fn renewed_token(&self) -> Option<Token> {
        self.inner.renewal.as_ref()?.renewed.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns whether later requests have another token than `refused`.
    pub(super) async fn renew_token(&self, refused: Option<&Token>) -> bool {
        let Some(renewal) = &self.inner.renewal else { return false };
        let shared = Arc::clone(renewal);
        let read = tokio::task::spawn_blocking(move || (shared.read)()).await.ok().flatten();
        let Some(token) = read.filter(|token| Some(token) != refused) else { return false };
        *renewal.renewed.write().unwrap_or_else(PoisonError::into_inner) = Some(token);
        true
    }
}
