//! Fetches an issuer's endpoints and keys, by OpenID Connect Discovery.

use std::error::Error as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use scribe_protocol::wire::Issuer;
use serde::{Deserialize, Serialize};

use crate::access::changes::is_safe_url;
use crate::access::jwk::{Jwk, KEY_SET_LENGTH_MAX, parse_key_set};
use crate::access::jwt::{JWT_LENGTH_MAX, Jwt};
use crate::world::{blocking, files};

/// For both requests together. A client gives its own request 12 s.
const FETCH_TIMEOUT: Duration = Duration::from_secs(6);

/// What an issuer has published.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct IssuerMetadata {
    pub(super) authorization_endpoint: Option<String>,
    pub(super) token_endpoint: Option<String>,
    /// Whether it names itself when it sends a browser back (RFC 9207).
    pub(super) returns_iss: bool,
    pub(super) keys: Arc<[Jwk]>,
}

#[derive(Deserialize)]
struct Configuration {
    issuer: String,
    jwks_uri: String,
    authorization_endpoint: Option<String>,
    token_endpoint: Option<String>,
    authorization_response_iss_parameter_supported: Option<bool>,
}

/// Why a fetch has failed, for an operator.
#[derive(Debug, thiserror::Error)]
pub(super) enum FetchError {
    #[error("no response within {} s", FETCH_TIMEOUT.as_secs())]
    Timeout,
    #[error("{0}")]
    Request(String),
    #[error("{url} answers {status}{hint}")]
    Status { url: String, status: reqwest::StatusCode, hint: &'static str },
    #[error("{url}: {rule}")]
    Document { url: String, rule: String },
    #[error("`node_token_file` {path}: {rule}")]
    TokenFile { path: String, rule: String },
}

impl From<reqwest::Error> for FetchError {
    fn from(error: reqwest::Error) -> Self {
        let causes = std::iter::successors(error.source(), |cause| (*cause).source());
        let text =
            format!("{error}{}", String::from_iter(causes.map(|cause| format!(": {cause}"))));
        let rejected = scribe_protocol::tls::RejectedCertificate::behind(&error);
        let hint = if rejected.is_some_and(|certificate| certificate.has_unknown_issuer) {
            "; `ca_file` names a private CA"
        } else {
            ""
        };
        Self::Request(text + hint)
    }
}

pub(super) async fn fetch(issuer: &Issuer) -> Result<IssuerMetadata, FetchError> {
    let fetched = async {
        let own = issuer.clone();
        let prepared = blocking::run(move || Fetcher::new(&own)).await;
        prepared.map_err(|error| FetchError::Request(error.to_string()))??.fetch(issuer).await
    };
    tokio::time::timeout(FETCH_TIMEOUT, fetched).await.unwrap_or(Err(FetchError::Timeout))
}

struct Fetcher {
    http: reqwest::Client,
    token: Option<String>,
}

impl Fetcher {
    /// Reads certificates and the token. Blocks.
    fn new(issuer: &Issuer) -> Result<Self, FetchError> {
        let ca_pem = issuer.ca_pem.as_deref().map(str::as_bytes);
        // A redirect could lead to another server, or to plain HTTP.
        let mut builder =
            scribe_protocol::address::http_builder(!issuer.url.starts_with("http:"), ca_pem)
                .map_err(|error| FetchError::Request(error.to_string()))?
                .redirect(reqwest::redirect::Policy::none())
                .user_agent(concat!("scribe/", env!("CARGO_PKG_VERSION")));
        if scribe_protocol::address::is_local(&issuer.url) {
            builder = builder.no_proxy();
        }
        let token = issuer.node_token_file.as_deref().map(|path| own_token(path, &issuer.url));
        Ok(Self { http: builder.build()?, token: token.transpose()? })
    }

    async fn fetch(&self, issuer: &Issuer) -> Result<IssuerMetadata, FetchError> {
        let url = format!("{}/.well-known/openid-configuration", issuer.url.trim_end_matches('/'));
        let wrong = |rule: String| FetchError::Document { url: url.clone(), rule };
        let found: Configuration =
            serde_json::from_slice(&self.get(&url).await?).map_err(|_| {
                wrong("it is not a JSON object with `issuer` and `jwks_uri`".to_owned())
            })?;
        if found.issuer != issuer.url {
            return Err(wrong(format!(
                "it names the issuer {:?}; `url` must be exactly that",
                found.issuer
            )));
        }
        if !is_safe_url(&issuer.url, &found.jwks_uri) {
            return Err(wrong(format!(
                "`jwks_uri` must be an https URL, found {:?}",
                found.jwks_uri
            )));
        }
        let keys = parse_key_set(&self.get(&found.jwks_uri).await?).map_err(|error| {
            FetchError::Document { url: found.jwks_uri, rule: error.to_string() }
        })?;
        let is_safe = |endpoint: &String| is_safe_url(&issuer.url, endpoint);
        Ok(IssuerMetadata {
            authorization_endpoint: found.authorization_endpoint.filter(is_safe),
            token_endpoint: found.token_endpoint.filter(is_safe),
            returns_iss: found.authorization_response_iss_parameter_supported == Some(true),
            keys: keys.into(),
        })
    }

    async fn get(&self, url: &str) -> Result<Vec<u8>, FetchError> {
        let mut request = self.http.get(url);
        if let Some(token) = &self.token {
            request = request.bearer_auth(token);
        }
        let mut response = request.send().await?;
        let status = response.status();
        if !status.is_success() {
            let hint = match status.as_u16() {
                300..=399 => "; a node follows no redirect",
                401 | 403 => "; `node_token_file` names a token for this request",
                _ => "",
            };
            return Err(FetchError::Status { url: url.to_owned(), status, hint });
        }
        let mut body = Vec::new();
        while let Some(piece) = response.chunk().await? {
            if body.len() + piece.len() > KEY_SET_LENGTH_MAX {
                let rule = format!("a response has at most {KEY_SET_LENGTH_MAX} bytes, found more");
                return Err(FetchError::Document { url: url.to_owned(), rule });
            }
            body.extend_from_slice(&piece);
        }
        Ok(body)
    }
}

/// The operator of another node can name any path. So a node sends only a JWT, and only to the issuer that it names.
fn own_token(path: &str, issuer_url: &str) -> Result<String, FetchError> {
    let wrong = |rule: String| FetchError::TokenFile { path: path.to_owned(), rule };
    if files::is_stream(Path::new(path)) {
        return Err(wrong("it is no regular file".to_owned()));
    }
    let text = files::read_text(Path::new(path), 2 * JWT_LENGTH_MAX as u64)
        .map_err(|error| wrong(error.kind().to_string()))?;
    if !Jwt::parse(text.trim().as_bytes()).is_ok_and(|jwt| jwt.issuer_url() == issuer_url) {
        return Err(wrong(format!("it has no JWT whose `iss` is {issuer_url}")));
    }
    Ok(text.trim().to_owned())
}
