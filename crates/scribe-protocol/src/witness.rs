//! Asks a witness for its cosignature (<https://c2sp.org/tlog-witness>).
//!
//! Each call sends one request: retries are up to the caller. [`Witness::add_checkpoint`] returns only a cosignature
//! that it verified against the configured key.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use reqwest::header::CONTENT_TYPE;
use scribe_proof::key::{KeyType, VerifierKey};
use scribe_proof::witness::{
    ANSWER_LENGTH_MAX, AddCheckpoint, Answer, Cosignature, NotCosigned, Refusal, WitnessError,
    cosignature_by,
};
use scribe_proof::{SignedCheckpoint, TreeSize, sha256};

use crate::address::{Address, is_local};
use crate::transport::{
    SetupError, TransportError, Trust, http_client, timed_out, transport, with_causes,
};

/// Default for [`Witness::timeout`].
pub const TIMEOUT: Duration = Duration::from_secs(10);

/// A witness's key and URL; as text `<verifier key> <submission URL>`.
#[derive(Clone, PartialEq, Eq)]
pub struct WitnessAddress {
    /// Its key, of type 0x04.
    pub key: VerifierKey,
    /// The submission prefix, without a slash at the end.
    pub url: String,
}

impl FromStr for WitnessAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<WitnessAddress, String> {
        let mut words = text.split_whitespace();
        let (Some(key), Some(url), None) = (words.next(), words.next(), words.next()) else {
            return Err("a witness is `<verifier key> <submission URL>`".to_owned());
        };
        let key = VerifierKey::parse(key).map_err(|error| error.to_string())?;
        if key.key_type() != KeyType::Cosignature {
            return Err(format!(
                "a witness's key must have type 0x04, which signs the time; {} has type 0x{:02x}",
                key.name(),
                key.key_type() as u8
            ));
        }
        let url = Address::parse(url).map_err(|error| error.to_string())?.url;
        Ok(WitnessAddress { key, url })
    }
}

impl fmt::Display for WitnessAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.key, self.url)
    }
}

impl fmt::Debug for WitnessAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WitnessAddress({self})")
    }
}

/// Why there is no cosignature.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NoCosignature {
    /// The witness cosigned this size last; the proof must begin there.
    #[error("the witness cosigned size {size} last, not the size the proof begins with")]
    Conflict {
        /// The size it cosigned last.
        size: TreeSize,
    },
    /// The witness refuses.
    #[error("the witness refuses: {refusal}{}", said(.text))]
    Refused {
        /// Why, by its status.
        refusal: Refusal,
        /// The witness's text, shortened.
        text: String,
    },
    /// The answer has no cosignature by the configured key.
    #[error("the witness did not cosign: {0}")]
    NotCosigned(#[from] NotCosigned),
    /// The request cannot be made, or the answer cannot be read.
    #[error("the answer cannot be read: {0}")]
    Malformed(#[from] WitnessError),
    /// No answer.
    #[error("the witness is not responding: {}", reason(.0))]
    Transport(#[from] TransportError),
}

/// [`TransportError`]'s own text speaks of nodes.
fn reason(error: &TransportError) -> String {
    match error {
        TransportError::Connect(text) => text.clone(),
        TransportError::Certificate(text) => format!("its certificate is not trusted: {text}"),
        TransportError::Broken(text) => format!("the connection broke: {text}"),
        TransportError::TimedOut { timeout_ms } => format!("nothing came within {timeout_ms} ms"),
    }
}

fn said(text: &str) -> String {
    if text.is_empty() {
        return String::new();
    }
    format!(", saying {text:?}")
}

/// The status, content type and body of a response.
type Response = (u16, Option<String>, Vec<u8>);

/// A client of one witness, cheap to clone.
#[derive(Clone, Debug)]
pub struct Witness {
    http: reqwest::Client,
    address: WitnessAddress,
    timeout: Duration,
}

impl Witness {
    /// A client of this witness. Nothing is sent. For `https`, the operating system's certificates count.
    ///
    /// # Errors
    /// [`SetupError::Transport`] if the HTTP client cannot be made.
    pub fn new(address: WitnessAddress) -> Result<Witness, SetupError> {
        let http = http_client(Trust {
            encrypted: address.url.starts_with("https:"),
            direct: is_local(&address.url),
            ..Trust::default()
        })?;
        Ok(Witness::with_http(address, http))
    }

    /// As [`Witness::new`], with this HTTP client, which should not follow redirects.
    #[must_use]
    pub fn with_http(address: WitnessAddress, http: reqwest::Client) -> Witness {
        Witness { http, address, timeout: TIMEOUT }
    }

    /// Longest time for a request, from connecting to the end of the answer; [`TIMEOUT`] unless set.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Witness {
        self.timeout = timeout;
        self
    }

    /// The witness's key and URL.
    #[must_use]
    pub fn address(&self) -> &WitnessAddress {
        &self.address
    }

    /// Submits a checkpoint and returns the witness's cosignature, verified. `now_s` is the caller's clock, in seconds
    /// since 1970: the cosignature's time must be close to it.
    ///
    /// # Errors
    /// [`NoCosignature`].
    pub async fn add_checkpoint(
        &self,
        request: &AddCheckpoint,
        now_s: u64,
    ) -> Result<Cosignature, NoCosignature> {
        let post = self
            .http
            .post(format!("{}/add-checkpoint", self.address.url))
            .header(CONTENT_TYPE, "text/plain; charset=utf-8")
            .body(request.to_text()?);
        let (status, content_type, body) = self.ask(post).await?;
        match Answer::parse(status, content_type.as_deref(), &body)? {
            Answer::Cosigned(signatures) => {
                let text = &request.checkpoint.note().text;
                let key = &self.address.key;
                Ok(cosignature_by(text, key, &signatures, now_s)?)
            }
            Answer::Conflict { size } => Err(NoCosignature::Conflict { size }),
            Answer::Refused(refusal) => {
                let text = String::from_utf8_lossy(&body);
                let line = text.lines().next().unwrap_or_default();
                Err(NoCosignature::Refused { refusal, text: line.chars().take(200).collect() })
            }
        }
    }

    /// The last checkpoint of a ledger that this witness has cosigned, unverified. `None` if the witness serves none.
    pub async fn last_checkpoint(&self, origin: &str) -> Option<SignedCheckpoint> {
        let log_id = sha256(origin.as_bytes()).to_hex();
        let request = self.http.get(format!("{}/{log_id}/checkpoint", self.address.url));
        let (status, _, body) = self.ask(request).await.ok()?;
        SignedCheckpoint::parse(str::from_utf8(&body).ok()?).ok().filter(|_| status == 200)
    }

    async fn ask(&self, request: reqwest::RequestBuilder) -> Result<Response, NoCosignature> {
        let asked = tokio::time::timeout(self.timeout, Self::send(request));
        asked.await.map_err(|_| timed_out(self.timeout))?
    }

    async fn send(request: reqwest::RequestBuilder) -> Result<Response, NoCosignature> {
        let mut response = request.send().await.map_err(|error| transport(&error))?;
        let status = response.status().as_u16();
        let content_type = response
            .headers()
            .get(CONTENT_TYPE)
            .and_then(|value| value.to_str().ok())
            .map(str::to_owned);
        let mut body = Vec::new();
        while let Some(chunk) =
            response.chunk().await.map_err(|error| TransportError::Broken(with_causes(&error)))?
        {
            let found = body.len() + chunk.len();
            if found > ANSWER_LENGTH_MAX {
                return Err(NoCosignature::Malformed(WitnessError::TooLong {
                    what: "answer",
                    found,
                    allowed: ANSWER_LENGTH_MAX,
                }));
            }
            body.extend_from_slice(&chunk);
        }
        Ok((status, content_type, body))
    }
}

/// The checkpoint with the ledger's own signatures only. Witnesses ignore all others, and some cannot read them.
///
/// # Errors
/// If the ledger did not sign the checkpoint.
pub fn for_witnesses(checkpoint: &SignedCheckpoint) -> Result<SignedCheckpoint, NoCosignature> {
    let mut note = checkpoint.note().clone();
    let origin = &checkpoint.checkpoint().origin;
    note.signatures.retain(|line| line.name == *origin);
    if note.signatures.is_empty() {
        return Err(WitnessError::from(scribe_proof::NoteError::NoSignatures).into());
    }
    SignedCheckpoint::from_note(note).map_err(|error| WitnessError::from(error).into())
}
