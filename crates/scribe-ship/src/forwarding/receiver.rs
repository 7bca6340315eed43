//! Posts a batch, and reads the response. No message has the URL's path or query, or a header: they may be secrets.

use std::error::Error as _;
use std::time::Duration;

use http::header::{
    CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, RETRY_AFTER, TRANSFER_ENCODING,
};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use reqwest::Url;
use scribe_client::RejectedCertificate;
use scribe_client::wire::{HexHash, MEDIA_JSON, MEDIA_NDJSON};
use scribe_proof::hash::sha256;

use super::error::Error;
use super::state::Route;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(300);
/// So much of a response is read.
const RESPONSE_LENGTH_MAX: usize = 4_096;
const SHOWN_CHARACTERS_MAX: usize = 300;
/// The codes with which Splunk's collector confirms a batch. 24 and 25 add that one of its queues is nearly full.
const HEC_CODES_STORED: [u64; 3] = [0, 24, 25];

/// Why the receiver has not accepted a batch. Each has the response or the cause, in words.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Rejection {
    /// It may accept the same request later, after at least this time.
    Busy(String, Duration),
    /// Likewise, but the time or the connection ended first. Some servers close the connection in the place of a 413.
    Unanswered(String, Duration),
    /// It refuses the size, or one of the events.
    Content(String),
    /// It refuses the URL or the credentials, or its certificate is not trusted.
    Request(String),
}

#[derive(Debug, Default)]
pub struct ReceiverOptions<'a> {
    pub url: &'a str,
    /// Lines of `Name: value`.
    pub headers: &'a str,
    pub ca_pem: Option<&'a [u8]>,
    pub allows_plaintext: bool,
    pub is_hec: bool,
}

pub struct Receiver {
    http: reqwest::Client,
    url: Url,
    is_hec: bool,
    has_ca: bool,
}

impl Receiver {
    /// Sends nothing yet. Blocks, to read the system's certificates.
    ///
    /// # Errors
    /// The URL, a header or the certificates are wrong.
    pub fn new(options: &ReceiverOptions<'_>) -> Result<Self, Error> {
        let url =
            Url::parse(options.url).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let url = url.ok_or_else(|| {
            Error::input(
                "the receiver is an http:// or https:// URL, found something else",
                "such as https://siem.example.com/in",
            )
        })?;
        let is_local = scribe_client::is_local(url.as_str());
        if url.scheme() == "http" && !is_local && !options.allows_plaintext {
            return Err(Error::input(
                format!(
                    "the events would go unencrypted to {}",
                    url.origin().ascii_serialization()
                ),
                "use https://, or pass --plaintext on a network that you trust",
            ));
        }
        let mut headers = parse_headers(options.headers)?;
        let media_type = if options.is_hec { MEDIA_JSON } else { MEDIA_NDJSON };
        headers.entry(CONTENT_TYPE).or_insert(HeaderValue::from_static(media_type));
        // After a redirect, a POST may become a GET, whose success says nothing of the events.
        let mut builder = scribe_client::http_builder(url.scheme() == "https", options.ca_pem)?
            .redirect(reqwest::redirect::Policy::none())
            .user_agent(concat!("scribe/", env!("CARGO_PKG_VERSION")))
            .default_headers(headers)
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(REQUEST_TIMEOUT);
        if is_local {
            builder = builder.no_proxy();
        }
        let http = builder.build().map_err(|error| {
            Error::input(
                format!("cannot make an HTTP client: {}", causes_of(&error)),
                "--receiver-cacert names a CA certificate",
            )
        })?;
        Ok(Self { http, url, is_hec: options.is_hec, has_ca: options.ca_pem.is_some() })
    }

    pub fn route_of(&self, prefix: &str) -> Route {
        let path = format!("{}?{}", self.url.path(), self.url.query().unwrap_or_default());
        let path_sha256 = HexHash(sha256(path.as_bytes()).0);
        Route { prefix: prefix.to_owned(), receiver: self.origin(), path_sha256 }
    }

    /// Scheme, host and port.
    fn origin(&self) -> String {
        self.url.origin().ascii_serialization()
    }

    pub(super) async fn post(&self, body: Vec<u8>) -> Result<(), Rejection> {
        let failed = |error: reqwest::Error| {
            let cause = format!("{}: {}", self.origin(), causes_of(&error));
            if !error.is_connect() {
                Rejection::Unanswered(cause, Duration::ZERO)
            } else if let Some(rejected) = RejectedCertificate::behind(&error) {
                let remedy = match self.has_ca || !rejected.has_unknown_issuer {
                    true => {
                        "the receiver needs a valid X.509 version 3 certificate for its host name, from a trusted CA (docs/forwarding.md)"
                    }
                    false => "--receiver-cacert names a private CA",
                };
                Rejection::Request(format!("{cause}; {remedy}"))
            } else {
                Rejection::Busy(cause, Duration::ZERO)
            }
        };
        let mut response =
            self.http.post(self.url.clone()).body(body).send().await.map_err(failed)?;
        let mut text = Vec::new();
        while text.len() < RESPONSE_LENGTH_MAX
            && let Some(piece) = response.chunk().await.map_err(failed)?
        {
            text.extend_from_slice(&piece);
        }
        read_response(
            response.status(),
            response.headers(),
            &String::from_utf8_lossy(&text),
            self.is_hec,
        )
    }
}

/// Without the error's own text, which has the URL.
fn causes_of(error: &reqwest::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| (*cause).source());
    Vec::from_iter(causes.map(ToString::to_string)).join(": ")
}

fn read_response(
    status: StatusCode,
    headers: &HeaderMap,
    text: &str,
    is_hec: bool,
) -> Result<(), Rejection> {
    let words = Vec::from_iter(text.split_whitespace()).join(" ");
    let shown = String::from_iter(words.chars().take(SHOWN_CHARACTERS_MAX));
    let response = if shown.is_empty() { status.to_string() } else { format!("{status}: {shown}") };
    let is_no_success = || {
        let json = serde_json::from_str::<serde_json::Value>(text).ok();
        let code = json.and_then(|json| json["code"].as_u64());
        is_web_page(text) || (is_hec && code.is_some_and(|code| !HEC_CODES_STORED.contains(&code)))
    };
    let seconds = headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
    let wait = Duration::from_secs(seconds.unwrap_or(0)).min(RETRY_AFTER_MAX);
    match status.as_u16() {
        200..=299 if is_no_success() => Err(Rejection::Request(response)),
        // 207 says that only some of the events were accepted.
        207 | 400 | 413 | 422 => Err(Rejection::Content(response)),
        200..=299 => Ok(()),
        300..=399 => Err(Rejection::Request(format!("{status}; no redirect is followed"))),
        // A gateway answers so when the receiver behind it is too slow, or has closed the connection.
        408 | 502 | 504 | 524 => Err(Rejection::Unanswered(response, wait)),
        // 501 and 505 never pass.
        429 | 500 | 503 | 506.. => Err(Rejection::Busy(response, wait)),
        _ => Err(Rejection::Request(response)),
    }
}

/// A web page comes from another service, such as a proxy's sign-in or Splunk's console. Many frameworks label every reply
/// `text/html`, so the test is for the elements of a document, and not for that label. JSON may quote such an element.
fn is_web_page(text: &str) -> bool {
    const ELEMENTS: [&str; 7] =
        ["<!doctype html", "<html", "<head", "<body", "<meta", "<script", "<form"];
    let text = text.trim_start_matches('\u{feff}').trim_start().to_ascii_lowercase();
    let is_cut_markup =
        text.starts_with('<') && text.len() >= RESPONSE_LENGTH_MAX && !text.starts_with("<?xml");
    is_cut_markup
        || !text.starts_with(['{', '[']) && ELEMENTS.iter().any(|element| text.contains(element))
}

fn parse_headers(text: &str) -> Result<HeaderMap, Error> {
    let mut headers = HeaderMap::new();
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let header = line.split_once(':').and_then(|(name, value)| {
            Some((HeaderName::try_from(name).ok()?, HeaderValue::try_from(value.trim()).ok()?))
        });
        let Some((name, mut value)) = header else {
            let rule = format!(
                "line {number} of --headers-file must be `Name: value`, found something else"
            );
            return Err(Error::input(
                rule,
                "such as `Authorization: Bearer TOKEN`, or `Authorization: Splunk TOKEN`",
            ));
        };
        if [CONTENT_LENGTH, CONTENT_ENCODING, TRANSFER_ENCODING].contains(&name) {
            let rule =
                format!("line {number} of --headers-file sets `{name}`, which depends on the body");
            return Err(Error::input(rule, "remove that line"));
        }
        value.set_sensitive(true);
        headers.append(name, value);
    }
    Ok(headers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_success_moves_the_position() {
        let read = |status, text, is_hec| {
            let headers = HeaderMap::from_iter([(RETRY_AFTER, HeaderValue::from(7))]);
            read_response(StatusCode::from_u16(status).unwrap(), &headers, text, is_hec)
        };
        assert_eq!(read(204, "", false), Ok(()));
        assert!(matches!(read(200, "<!DOCTYPE html>", false), Err(Rejection::Request(_))));
        assert_eq!(read(200, r#"{"text":"Success","code":0}"#, true), Ok(()));
        for (status, text) in
            [(200, r#"{"code":6}"#), (200, "\n<html>"), (302, ""), (401, ""), (404, ""), (501, "")]
        {
            assert!(
                matches!(read(status, text, true), Err(Rejection::Request(_))),
                "{status} {text}"
            );
        }
        for status in [207, 400, 413, 422] {
            assert!(matches!(read(status, "", false), Err(Rejection::Content(_))), "{status}");
        }
        for status in [408, 502, 504] {
            assert!(matches!(read(status, "", false), Err(Rejection::Unanswered(..))), "{status}");
        }
        for status in [429, 500, 503] {
            assert!(
                matches!(read(status, "", false), Err(Rejection::Busy(_, wait)) if wait.as_secs() == 7)
            );
        }
    }

    #[test]
    fn busy_collector_has_stored_the_batch_and_a_web_page_has_not() {
        let read = |text: &str| read_response(StatusCode::OK, &HeaderMap::new(), text, true);
        for stored in [r#"{"code":24}"#, r#"{"code":25}"#, "", "<p>OK</p>", r#"{"echo":"<html>"}"#]
        {
            assert_eq!(read(stored), Ok(()), "{stored}");
        }
        let long_comment = format!("<!-- {}", "a".repeat(RESPONSE_LENGTH_MAX));
        for page in [
            "<!-- a -->\n<!DOCTYPE html>",
            "\u{feff}<html>",
            "<?xml?><HTML>",
            "<script>go()</script>",
            &long_comment,
        ] {
            assert!(matches!(read(page), Err(Rejection::Request(_))), "{page}");
        }
    }

    #[test]
    fn wrong_header_is_named_by_its_line_and_never_shown() {
        let headers = parse_headers("# SIEM\r\n\r\nAuthorization: Splunk a:b \r\n").unwrap();
        assert_eq!(headers["authorization"], "Splunk a:b");
        for wrong in ["\nSplunk secret", "\nBad Name: secret", "\nContent-Length: 1"] {
            let message = parse_headers(wrong).unwrap_err().to_string();
            assert!(message.starts_with("line 2 ") && !message.contains("secret"), "{message}");
        }
    }
}
