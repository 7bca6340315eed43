//! Query parameters and headers of a request.
//!
//! Unknown parameters and repeated headers are refused: a half-understood request is worse than a refused one.

use std::borrow::Cow;

use bytes::Bytes;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE, IF_MATCH, IF_NONE_MATCH};
use http::{HeaderMap, HeaderName, HeaderValue, Request};
use scribe_client::code::ErrorCode;
use scribe_client::wire::{HEADER_IDEMPOTENCY_KEY, HEADER_META_PREFIX, HEADER_METADATA_COUNT};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::Metadata;

use super::key_path::{self, KeyEncoding, percent_decode};
use crate::http::reply::error::ApiError;
use crate::http::reply::headers;
use crate::limits;
pub(crate) use crate::node::{At, Consistency};
use crate::sequencer::Condition;

#[derive(Debug)]
pub(crate) struct Query<'a> {
    pairs: Vec<(&'static str, Cow<'a, [u8]>)>,
}

/// The parameters that the table of routes allows. The router adds them to each request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Parameters(pub(crate) &'static [&'static str]);

impl Parameters {
    pub(crate) fn of<B>(request: &Request<B>) -> &'static [&'static str] {
        request.extensions().get::<Self>().map_or(&[], |known| known.0)
    }
}

impl<'a> Query<'a> {
    /// The parameters of a request that came through the router.
    pub(crate) fn of<B>(request: &'a Request<B>) -> Result<Query<'a>, ApiError> {
        Self::parse(request.uri().query(), Parameters::of(request))
    }

    /// As [`Self::parse`], for a route whose `consistency` concerns only the rules of access. Checks its value.
    pub(crate) fn with_consistency(
        query: Option<&'a str>,
        known: &[&'static str],
    ) -> Result<Query<'a>, ApiError> {
        let query = Self::parse(query, known)?;
        query.consistency()?;
        Ok(query)
    }

    /// Reads a query string. Each of `known` may occur once.
    ///
    /// # Errors
    /// An unknown or repeated parameter, or a malformed `%`.
    pub(crate) fn parse(
        query: Option<&'a str>,
        known: &[&'static str],
    ) -> Result<Query<'a>, ApiError> {
        let mut pairs = Vec::new();
        let Some(query) = query else {
            return Ok(Query { pairs });
        };
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let Some(name) = known.iter().find(|known| **known == name) else {
                return Err(unknown_parameter(name, known));
            };
            if pairs.iter().any(|(given, _)| given == name) {
                return Err(ApiError::bad_request(format!("parameter {name} is given twice")));
            }
            let value = percent_decode(value.as_bytes(), true).map_err(|_| {
                ApiError::bad_request(format!(
                    "parameter {name} has a % that is not followed by two hexadecimal digits"
                ))
            })?;
            pairs.push((*name, value));
        }
        Ok(Query { pairs })
    }

    pub(crate) fn bytes(&self, name: &str) -> Option<&[u8]> {
        self.pairs.iter().find(|(given, _)| *given == name).map(|(_, value)| value.as_ref())
    }

    /// A text parameter.
    ///
    /// # Errors
    /// Not UTF-8.
    pub(crate) fn text(&self, name: &str) -> Result<Option<&str>, ApiError> {
        self.bytes(name)
            .map(|value| {
                std::str::from_utf8(value)
                    .map_err(|_| ApiError::invalid_argument(format!("{name} is not UTF-8")))
            })
            .transpose()
    }

    /// A number.
    ///
    /// # Errors
    /// Anything but decimal digits below 2^64.
    pub(crate) fn number(&self, name: &str) -> Result<Option<u64>, ApiError> {
        self.text(name)?.map(|text| parse_number(name, text)).transpose()
    }

    /// A parameter with some allowed texts, and what each means.
    fn choice<T, const N: usize>(
        &self,
        name: &str,
        default: T,
        allowed: [(&str, T); N],
    ) -> Result<T, ApiError> {
        let Some(text) = self.text(name)? else {
            return Ok(default);
        };
        let names = allowed.each_ref().map(|(name, _)| *name);
        match allowed.into_iter().find(|(name, _)| *name == text) {
            Some((_, meaning)) => Ok(meaning),
            None if N == 1 => Err(ApiError::invalid_argument(format!(
                "{name} is {text:?}, allowed is {}",
                names[0]
            ))),
            None => Err(ApiError::invalid_argument(format!(
                "{name} is {text:?}, allowed are {} and {}",
                names[..N - 1].join(", "),
                names[N - 1]
            ))),
        }
    }

    /// `true` or `false`; false if absent.
    ///
    /// # Errors
    /// Any other text.
    pub(crate) fn flag(&self, name: &str) -> Result<bool, ApiError> {
        self.choice(name, false, [("true", true), ("false", false)])
    }

    /// A flag whose default depends on the request.
    pub(crate) fn optional_flag(&self, name: &str) -> Result<Option<bool>, ApiError> {
        self.choice(name, None, [("true", Some(true)), ("false", Some(false))])
    }

    /// A parameter that must be there, as text.
    pub(crate) fn required(&self, name: &str) -> Result<&str, ApiError> {
        self.text(name)?.ok_or_else(|| missing(name))
    }

    /// A parameter that must be there, as a number.
    pub(crate) fn required_number(&self, name: &str) -> Result<u64, ApiError> {
        parse_number(name, self.required(name)?)
    }

    /// Refuses parameters that do not go `with` another one.
    pub(crate) fn refuse(&self, names: &[&str], with: &str) -> Result<(), ApiError> {
        match names.iter().find(|name| self.bytes(name).is_some()) {
            Some(name) => {
                Err(ApiError::invalid_argument(format!("{name} does not go with {with}")))
            }
            None => Ok(()),
        }
    }

    /// An RFC 3339 time, in milliseconds since 1970.
    ///
    /// # Errors
    /// Any other text.
    pub(crate) fn time(&self, name: &str) -> Result<Option<u64>, ApiError> {
        self.text(name)?.map(|text| parse_time(name, "an RFC 3339 time", text)).transpose()
    }

    /// `limit`: 1 to [`limits::PAGE_LIMIT_MAX`].
    ///
    /// # Errors
    /// Not a number, or outside the range.
    pub(crate) fn limit(&self) -> Result<usize, ApiError> {
        match self.number("limit")? {
            None => Ok(limits::PAGE_LIMIT_DEFAULT),
            Some(limit) if (1..=limits::PAGE_LIMIT_MAX as u64).contains(&limit) => {
                Ok(limit as usize)
            }
            Some(limit) => Err(ApiError::invalid_argument(format!(
                "limit is {limit}, allowed are 1 to {}",
                limits::PAGE_LIMIT_MAX
            ))),
        }
    }

    /// `key_encoding`.
    ///
    /// # Errors
    /// An unknown encoding.
    pub(crate) fn key_encoding(&self) -> Result<KeyEncoding, ApiError> {
        let allowed = [("percent", KeyEncoding::Percent), ("base64url", KeyEncoding::Base64Url)];
        self.choice("key_encoding", KeyEncoding::Percent, allowed)
    }

    /// A key or a part of one, of at most a key's length.
    ///
    /// # Errors
    /// Malformed or too long.
    pub(crate) fn key_part(
        &self,
        name: &str,
        encoding: KeyEncoding,
    ) -> Result<Option<Bytes>, ApiError> {
        let Some(value) = self.bytes(name) else {
            return Ok(None);
        };
        let part = match encoding {
            KeyEncoding::Percent => Bytes::copy_from_slice(value),
            KeyEncoding::Base64Url => key_path::decode_base64url(value)?,
        };
        if part.len() > limits::KEY_LENGTH_MAX {
            return Err(ApiError::key_length(Some(part.len())));
        }
        Ok(Some(part))
    }

    /// The parameter `key`, which must be there and hold a whole key.
    pub(crate) fn required_key(&self) -> Result<Bytes, ApiError> {
        let key = self.key_part("key", self.key_encoding()?)?.ok_or_else(|| missing("key"))?;
        key_path::check_length(&key).map(|()| key)
    }

    /// `wait`.
    ///
    /// # Errors
    /// An unknown value.
    pub(crate) fn wait(&self) -> Result<Wait, ApiError> {
        let allowed = [
            ("appended", Wait::Appended),
            ("published", Wait::Published),
            ("archived", Wait::Archived),
        ];
        self.choice("wait", Wait::Appended, allowed)
    }

    /// `wait` of a read, for which only the archive can lag.
    ///
    /// # Errors
    /// Any value but `archived`.
    pub(crate) fn waits_for_archive(&self) -> Result<bool, ApiError> {
        self.choice("wait", false, [("archived", true)])
    }

    /// `results=early`: the answer begins before the upload has ended.
    ///
    /// # Errors
    /// An unknown value.
    pub(crate) fn early_results(&self) -> Result<bool, ApiError> {
        self.choice("results", false, [("after", false), ("early", true)])
    }

    /// `consistency`.
    ///
    /// # Errors
    /// An unknown value.
    pub(crate) fn consistency(&self) -> Result<Consistency, ApiError> {
        let allowed = [("linearizable", Consistency::Linearizable), ("stale", Consistency::Stale)];
        self.choice("consistency", Consistency::Linearizable, allowed)
    }

    /// `at`.
    ///
    /// # Errors
    /// Neither a tree size nor an RFC 3339 time.
    pub(crate) fn at(&self) -> Result<Option<At>, ApiError> {
        self.text("at")?.map(parse_at).transpose()
    }
}

fn missing(name: &str) -> ApiError {
    ApiError::invalid_argument(format!("parameter {name} is missing"))
}

fn unknown_parameter(name: &str, known: &[&'static str]) -> ApiError {
    let shown: String = name.chars().take(64).collect();
    let known = if known.is_empty() {
        "this route has none".to_owned()
    } else {
        format!("known are {}", known.join(", "))
    };
    ApiError::new(
        ErrorCode::UnknownParameter,
        format!("query parameter {shown:?} is not known here, {known}"),
    )
}

pub(crate) fn parse_number(name: &str, text: &str) -> Result<u64, ApiError> {
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    match text.parse() {
        Ok(number) if digits => Ok(number),
        _ => {
            let shown: String = text.chars().take(64).collect();
            Err(ApiError::invalid_argument(format!(
                "{name} is {shown:?}, allowed are decimal numbers below 2^64"
            )))
        }
    }
}

/// Reads a leaf index from a path.
///
/// # Errors
/// Anything but decimal digits below 2^64.
pub(crate) fn parse_index(text: &str) -> Result<LeafIndex, ApiError> {
    parse_number("index", text).map(LeafIndex::new)
}

/// What a write waits for before it is answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wait {
    /// Durable on a majority.
    Appended,
    /// Covered by a signed checkpoint.
    Published,
    /// In the archive, and read back from there.
    Archived,
}

/// Reads a tree size or an RFC 3339 time.
///
/// # Errors
/// Neither.
pub(crate) fn parse_at(text: &str) -> Result<At, ApiError> {
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return parse_number("at", text).map(|size| At::Size(TreeSize::new(size)));
    }
    match parse_time("at", "a tree size or an RFC 3339 time", text) {
        Ok(timestamp_ms) => Ok(At::Time { timestamp_ms }),
        Err(error) => Err(error.hint("for example at=1234 or at=2030-01-31T12:00:00Z")),
    }
}

/// Reads an RFC 3339 time as milliseconds since 1970.
fn parse_time(name: &str, allowed: &str, text: &str) -> Result<u64, ApiError> {
    // A `+` in a query string means a space: restore the one before a time zone's offset.
    let text: Cow<'_, str> = match text.rfind(' ') {
        Some(place) if place > 10 => {
            Cow::Owned(format!("{}+{}", &text[..place], &text[place + 1..]))
        }
        _ => Cow::Borrowed(text),
    };
    let refused = |why: String| {
        let shown: String = text.chars().take(64).collect();
        ApiError::invalid_argument(format!("{name} is {shown:?}, allowed is {allowed}{why}"))
            .hint(format!("for example {name}=2030-01-31T12:00:00Z"))
    };
    let time: jiff::Timestamp = text.parse().map_err(|error| refused(format!(": {error}")))?;
    u64::try_from(time.as_millisecond()).map_err(|_| refused(", not before 1970".to_owned()))
}

/// Whether a read must see a certain entry.
pub(crate) fn has_min_index(fields: &HeaderMap) -> bool {
    fields.contains_key(headers::SCRIBE_MIN_INDEX)
}

pub(crate) fn min_index(fields: &HeaderMap) -> Result<Option<LeafIndex>, ApiError> {
    let Some(value) = fields.get(headers::SCRIBE_MIN_INDEX) else { return Ok(None) };
    let text = value.to_str().unwrap_or("");
    parse_number("Scribe-Min-Index", text).map(|index| Some(LeafIndex::new(index)))
}

/// The headers of a write.
#[derive(Debug)]
pub(crate) struct WriteHeaders {
    pub condition: Condition,
    pub idempotency_key: Option<String>,
    pub metadata: Metadata,
}

impl WriteHeaders {
    /// # Errors
    /// A repeated header, a malformed condition or idempotency key, metadata over its limits, or a Content-Encoding.
    pub(crate) fn parse(fields: &HeaderMap) -> Result<WriteHeaders, ApiError> {
        let mut content_type = None;
        let mut if_match = None;
        let mut if_none_match = None;
        let mut idempotency_key = None;
        let mut pairs: Vec<(String, String)> = Vec::new();
        let mut pair_count = None;
        for (name, value) in fields {
            match *name {
                CONTENT_TYPE => once(&mut content_type, name, value)?,
                IF_MATCH => once(&mut if_match, name, value)?,
                IF_NONE_MATCH => once(&mut if_none_match, name, value)?,
                CONTENT_ENCODING => return Err(unsupported_encoding(value)),
                _ => {
                    let text = name.as_str();
                    if let Some(pair) = text.strip_prefix(HEADER_META_PREFIX) {
                        if pairs.iter().any(|(given, _)| given == pair) {
                            return Err(ApiError::new(
                                ErrorCode::MetadataInvalid,
                                format!("header {name} is given twice, metadata names are unique"),
                            ));
                        }
                        pairs.push((pair.to_owned(), metadata_text(name, value)?));
                    } else if text == HEADER_IDEMPOTENCY_KEY {
                        once(&mut idempotency_key, name, value)?;
                    } else if text == HEADER_METADATA_COUNT {
                        once(&mut pair_count, name, value)?;
                    }
                }
            }
        }
        if let Some(sent) = pair_count {
            expect_all_pairs(sent, pairs.len())?;
        }
        let condition = match (if_match, if_none_match) {
            // A proxy may have sent the request twice, since HTTP calls PUT and DELETE idempotent.
            (None, None) if idempotency_key.is_none() => Condition::Changes,
            (None, None) => Condition::None,
            (Some(value), None) => Condition::Version(parse_if_match(value)?),
            (None, Some(value)) => parse_if_none_match_any(value)?,
            (Some(_), Some(_)) => {
                return Err(ApiError::invalid_argument(
                    "If-Match and If-None-Match are both given, allowed is one of them",
                ));
            }
        };
        let content_type = match content_type {
            Some(value) => metadata_text(&CONTENT_TYPE, value)?,
            None => String::new(),
        };
        let metadata = if pairs.is_empty() && content_type.is_empty() {
            Metadata::default()
        } else {
            Metadata::new(content_type, pairs)?
        };
        Ok(WriteHeaders {
            condition,
            idempotency_key: idempotency_key.map(parse_idempotency_key).transpose()?,
            metadata,
        })
    }
}

/// A proxy may drop a header in silence, and the entry would lack that metadata for good. A proxy may add pairs.
fn expect_all_pairs(sent: &HeaderValue, found: usize) -> Result<(), ApiError> {
    let sent = parse_number("Scribe-Metadata-Count", sent.to_str().unwrap_or(""))?;
    if found as u64 >= sent {
        return Ok(());
    }
    let rule =
        format!("the client has sent {sent} Scribe-Meta headers, and only {found} have arrived");
    Err(ApiError::new(ErrorCode::MetadataInvalid, rule).hint(
        "a proxy has dropped some. nginx drops names with _ or . unless it has `ignore_invalid_headers off`. Set that, \
         write - in the names, or send a transaction",
    ))
}

fn once<'a>(
    slot: &mut Option<&'a HeaderValue>,
    name: &HeaderName,
    value: &'a HeaderValue,
) -> Result<(), ApiError> {
    if slot.replace(value).is_some() {
        return Err(ApiError::invalid_argument(format!("header {name} is given twice")));
    }
    Ok(())
}

fn metadata_text(name: &HeaderName, value: &HeaderValue) -> Result<String, ApiError> {
    String::from_utf8(value.as_bytes().to_vec()).map_err(|_| {
        ApiError::new(ErrorCode::MetadataInvalid, format!("header {name} is not UTF-8"))
    })
}

/// Refuses an encoded body: the ledger keeps bodies as they are.
///
/// # Errors
/// There is a Content-Encoding.
pub(crate) fn refuse_encoding(fields: &HeaderMap) -> Result<(), ApiError> {
    fields.get(CONTENT_ENCODING).map_or(Ok(()), |value| Err(unsupported_encoding(value)))
}

fn unsupported_encoding(value: &HeaderValue) -> ApiError {
    ApiError::new(
        ErrorCode::UnsupportedEncoding,
        format!("Content-Encoding is {value:?}, bodies are taken as they are"),
    )
    .hint("send the body unencoded, or store the encoded bytes without the header")
    .leaving_request_unread()
}

/// Reads only the idempotency key.
///
/// # Errors
/// Repeated or malformed.
pub(crate) fn idempotency_key(fields: &HeaderMap) -> Result<Option<String>, ApiError> {
    let mut given = fields.get_all(HEADER_IDEMPOTENCY_KEY).iter();
    let first = given.next();
    if given.next().is_some() {
        return Err(ApiError::invalid_argument("header idempotency-key is given twice"));
    }
    first.map(parse_idempotency_key).transpose()
}

fn parse_idempotency_key(value: &HeaderValue) -> Result<String, ApiError> {
    let text = value.to_str().map_err(|_| {
        ApiError::invalid_argument(
            "Idempotency-Key has other bytes than visible ASCII characters and spaces",
        )
    })?;
    check_idempotency_key(text).map(|()| text.to_owned())
}

/// # Errors
/// Empty or too long.
pub(crate) fn check_idempotency_key(text: &str) -> Result<(), ApiError> {
    if text.is_empty() || text.len() > limits::IDEMPOTENCY_KEY_LENGTH_MAX {
        return Err(ApiError::invalid_argument(format!(
            "idempotency key is {} bytes long, allowed are 1 to {}",
            text.len(),
            limits::IDEMPOTENCY_KEY_LENGTH_MAX
        )));
    }
    Ok(())
}

/// Reads the index in `If-Match: "N"`.
///
/// # Errors
/// A weak tag, a list, `*`, or no leaf index.
pub(crate) fn parse_if_match(value: &HeaderValue) -> Result<LeafIndex, ApiError> {
    version_tag(value.as_bytes()).ok_or_else(|| {
        let bare = value.to_str().unwrap_or_default();
        if !bare.is_empty() && bare.bytes().all(|byte| byte.is_ascii_digit()) {
            return ApiError::invalid_argument(format!(
                "the tag in If-Match must stand in double quotes, found the bare number {bare}"
            ))
            .hint(format!("with curl: -H 'If-Match: \"{bare}\"'"));
        }
        ApiError::invalid_argument(format!(
            "If-Match is {value:?}, allowed is one tag like \"42\": the index of the version expected"
        ))
        .hint("the ETag of a key is its current index in quotes; lists and * are not taken")
    })
}

fn parse_if_none_match_any(value: &HeaderValue) -> Result<Condition, ApiError> {
    if value.as_bytes() == b"*" {
        return Ok(Condition::Absent);
    }
    Err(ApiError::invalid_argument(format!(
        "If-None-Match is {value:?}, allowed on a write is * (only if the key has no value)"
    ))
    .hint("to replace a version you have seen, use If-Match with its index in quotes"))
}

/// Whether a read's `If-None-Match` matches this index. Lists, weak tags and `*` count (RFC 9110, 13.1.2).
pub(crate) fn none_match_names(fields: &HeaderMap, index: LeafIndex) -> bool {
    none_match(fields, |tag| version_tag(tag) == Some(index))
}

/// Whether an `If-None-Match` has `*` or a tag that `is_ours`, quotes included.
pub(crate) fn none_match(fields: &HeaderMap, is_ours: impl Fn(&[u8]) -> bool) -> bool {
    fields.get_all(IF_NONE_MATCH).iter().any(|value| {
        value.as_bytes().split(|byte| *byte == b',').any(|tag| {
            let tag = tag.trim_ascii();
            tag == b"*" || is_ours(tag.strip_prefix(b"W/").unwrap_or(tag))
        })
    })
}

/// The index in a version's tag. A proxy that compresses makes the tag weak, or adds the encoding. It still names the
/// same version.
fn version_tag(tag: &[u8]) -> Option<LeafIndex> {
    let tag = tag.strip_prefix(b"W/").unwrap_or(tag);
    let endings: [&[u8]; 4] = [b"-gzip\"", b"-br\"", b"-zstd\"", b"-deflate\""];
    match endings.iter().find_map(|ending| tag.strip_suffix(*ending)) {
        Some(start) => strong_tag(&[start, b"\""].concat()),
        None => strong_tag(tag),
    }
}

/// The index in `"N"`.
pub(crate) fn strong_tag(tag: &[u8]) -> Option<LeafIndex> {
    let digits = tag.strip_prefix(b"\"")?.strip_suffix(b"\"")?;
    let canonical = match digits {
        [b'0'] => true,
        [b'1'..=b'9', rest @ ..] => rest.iter().all(u8::is_ascii_digit),
        _ => false,
    };
    let number = std::str::from_utf8(digits).ok()?.parse().ok()?;
    canonical.then(|| LeafIndex::new(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn query<'a>(text: &'a str, known: &[&'static str]) -> Result<Query<'a>, ApiError> {
        Query::parse(Some(text), known)
    }

    #[test]
    fn parameters_are_known_and_given_once() {
        let read = query("limit=5&prefix=a%2Fb+c&", &["limit", "prefix"]).unwrap();
        assert_eq!(read.limit().unwrap(), 5);
        assert_eq!(read.bytes("prefix").unwrap(), b"a/b c");
        let unknown = query("limt=5", &["limit", "prefix"]).unwrap_err();
        assert_eq!(unknown.code(), ErrorCode::UnknownParameter);
        assert!(unknown.into_problem().detail.contains("known are limit, prefix"));
        assert!(query("limit=5&limit=5", &["limit"]).is_err());
        assert!(query("limit=%5", &["limit"]).is_err());
        for limit in ["0", "1001", "-1", "", "1e3", " 1", "+1", "99999999999999999999"] {
            assert!(query(&format!("limit={limit}"), &["limit"]).unwrap().limit().is_err());
        }
    }

    #[test]
    fn at_is_a_size_or_a_time() {
        assert_eq!(parse_at("17").unwrap(), At::Size(TreeSize::new(17)));
        let time = At::Time { timestamp_ms: 1_500 };
        assert_eq!(parse_at("1970-01-01T00:00:01.5Z").unwrap(), time);
        assert_eq!(parse_at("1970-01-01T02:00:01.5+02:00").unwrap(), time);
        // The client did not encode the `+`.
        assert_eq!(parse_at("1970-01-01T02:00:01.5 02:00").unwrap(), time);
        for wrong in ["", "-1", "now", "1969-12-31T00:00:00Z", "2030-01-01", "99999999999999999999"]
        {
            assert!(parse_at(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn a_condition_is_one_tag() {
        let tag = |text: &str| parse_if_match(&HeaderValue::from_str(text).unwrap());
        assert_eq!(tag("\"0\"").unwrap(), LeafIndex::new(0));
        assert_eq!(tag("\"42\"").unwrap(), LeafIndex::new(42));
        for wrong in ["42", "W/42", "\"1\", \"2\"", "*", "\"\"", "\"042\"", "\"x\"", "\"", "\"-1\""]
        {
            assert!(tag(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn unquoted_tag_gets_its_own_error() {
        let bare = parse_if_match(&HeaderValue::from_static("41")).unwrap_err();
        assert!(format!("{bare:?}").contains("bare number 41"), "{bare:?}");
        let other = parse_if_match(&HeaderValue::from_static("W/41")).unwrap_err();
        assert!(!format!("{other:?}").contains("bare"), "{other:?}");
    }

    #[test]
    fn a_read_takes_lists_and_weak_tags() {
        let names = |text: &str| {
            let mut fields = HeaderMap::new();
            fields.insert(IF_NONE_MATCH, HeaderValue::from_str(text).unwrap());
            none_match_names(&fields, LeafIndex::new(7))
        };
        assert!(names("\"7\"") && names("W/\"7\"") && names("\"6\", \"7\"") && names("*"));
        assert!(!names("\"70\"") && !names("7") && !names("\"6\",\"8\""));
    }

    #[test]
    fn write_headers_are_read_in_one_pass() {
        let mut fields = HeaderMap::new();
        fields.append("content-type", HeaderValue::from_static("text/plain"));
        fields.append("Scribe-Meta-B", HeaderValue::from_static("2"));
        fields.append("scribe-meta-a", HeaderValue::from_static("1"));
        fields.append("if-match", HeaderValue::from_static("\"9\""));
        fields.append("idempotency-key", HeaderValue::from_static("once"));
        let read = WriteHeaders::parse(&fields).unwrap();
        assert_eq!(read.condition, Condition::Version(LeafIndex::new(9)));
        assert_eq!(read.idempotency_key.as_deref(), Some("once"));
        let names: Vec<&str> = read.metadata.pairs.iter().map(|pair| pair.0.as_str()).collect();
        assert_eq!(names, ["a", "b"]);
        let mut counted = fields.clone();
        counted.append("scribe-metadata-count", HeaderValue::from_static("2"));
        assert_eq!(WriteHeaders::parse(&counted).unwrap().metadata, read.metadata);

        for (name, value) in [
            ("if-none-match", "*"),
            ("scribe-meta-a", "again"),
            ("content-type", "text/html"),
            ("idempotency-key", "twice"),
            ("content-encoding", "gzip"),
            ("scribe-meta-n!", "name"),
            ("scribe-metadata-count", "3"),
            ("scribe-metadata-count", "two"),
        ] {
            let mut wrong = fields.clone();
            wrong.append(name, HeaderValue::from_str(value).unwrap());
            assert!(WriteHeaders::parse(&wrong).is_err(), "{name}");
        }
    }
}
