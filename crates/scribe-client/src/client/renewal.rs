//! Replaces the token, so that a long-running program outlives a rotation of its token.

use std::fmt;
use std::io::{self, Read as _};
use std::panic::RefUnwindSafe;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use tokio::time::Instant;

use super::Client;
use crate::token::Token;

/// Platforms replace a token some minutes before it expires.
pub(super) const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
const FILE_LENGTH_MAX: u64 = 64 << 10;

pub(super) struct TokenRenewal {
    read: Box<dyn Fn() -> Option<Token> + Send + Sync + RefUnwindSafe>,
    /// `None`: only after a refusal.
    interval: Option<Duration>,
    last_read: Mutex<Instant>,
    renewed: RwLock<Option<Token>>,
}

impl TokenRenewal {
    pub(super) fn new(
        read: impl Fn() -> Option<Token> + Send + Sync + RefUnwindSafe + 'static,
        interval: Option<Duration>,
    ) -> TokenRenewal {
        let last_read = Mutex::new(Instant::now());
        TokenRenewal { read: Box::new(read), interval, last_read, renewed: RwLock::default() }
    }

    /// Of the requests that begin together, only one gets `true`.
    fn take_turn(&self) -> bool {
        let Some(interval) = self.interval else { return false };
        let mut last_read = self.last_read.lock().unwrap_or_else(PoisonError::into_inner);
        let is_due = last_read.elapsed() >= interval;
        if is_due {
            *last_read = Instant::now();
        }
        is_due
    }
}

impl fmt::Debug for TokenRenewal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenRenewal").finish_non_exhaustive()
    }
}

pub(super) fn read_token_file(path: &Path) -> io::Result<Token> {
    let mut text = String::new();
    std::fs::File::open(path)?.take(FILE_LENGTH_MAX).read_to_string(&mut text)?;
    Token::find_in(&text).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

impl Client {
    /// The token that has replaced the first one.
    pub(super) fn renewed_token(&self) -> Option<Token> {
        self.inner.renewal.as_ref()?.renewed.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Reads the token again if that is due.
    pub(super) async fn refresh_token(&self) {
        if self.inner.renewal.as_ref().is_some_and(|renewal| renewal.take_turn()) {
            self.renew_token(None).await;
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    // [TRUST-7]
    #[tokio::test(start_paused = true)]
    async fn token_file_is_read_again_each_minute_and_a_bad_one_changes_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("token");
        std::fs::write(&file, "eyJ.first.x\n").unwrap();
        let client = Client::builder("http://127.0.0.1:1").token_file(&file).build().unwrap();
        for (text, seconds, expected) in [
            ("eyJ.second.x", 59, "eyJ.first.x"),
            ("eyJ.second.x", 1, "eyJ.second.x"),
            ("", 60, "eyJ.second.x"),
        ] {
            std::fs::write(&file, text).unwrap();
            tokio::time::advance(Duration::from_secs(seconds)).await;
            client.refresh_token().await;
            let token = client.renewed_token().or(client.token().cloned()).unwrap();
            assert_eq!(token.reveal(), expected);
        }
        let refused = Client::builder("http://127.0.0.1:1").token_file(&file).build().unwrap_err();
        assert!(refused.to_string().contains("cannot read the token in"), "{refused}");
    }
}
