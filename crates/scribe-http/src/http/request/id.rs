//! The id of a request. It is in the answer, in a refusal's body and in the log, so that one leads to the others.

use data_encoding::HEXLOWER;
use http::{HeaderMap, HeaderName, HeaderValue};

use super::rare;
use crate::http::reply::headers::X_REQUEST_ID;
use crate::limits;

/// <https://www.w3.org/TR/trace-context/>, section 3.2.
const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");

/// The id that a proxy or the client gave, else the trace id of `traceparent`.
///
/// A malformed header is ignored: it must not fail a write, and it must not forge a log line.
pub(crate) fn given_id(fields: &HeaderMap, trace_id: Option<&str>) -> Option<HeaderValue> {
    let given = rare(fields, &X_REQUEST_ID).map(HeaderValue::as_bytes).filter(|id| is_plain(id));
    HeaderValue::from_bytes(given.or(trace_id.map(str::as_bytes))?).ok()
}

/// 16 random hexadecimal digits.
pub(crate) fn random_id() -> HeaderValue {
    let mut digits = [0; 16];
    HEXLOWER.encode_mut(&rand::random::<u64>().to_le_bytes(), &mut digits);
    HeaderValue::from_bytes(&digits).unwrap_or(HeaderValue::from_static("-"))
}

fn is_plain(id: &[u8]) -> bool {
    (1..=limits::REQUEST_ID_LENGTH_MAX).contains(&id.len())
        && id.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_.:".contains(byte))
}

/// The trace that the request belongs to.
pub(crate) fn trace_id(fields: &HeaderMap) -> Option<&str> {
    let mut parts = rare(fields, &TRACEPARENT)?.to_str().ok()?.split('-');
    let mut digits = |length: usize| {
        let is_hex =
            |part: &str| part.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        parts.next().filter(|part| part.len() == length && is_hex(part))
    };
    let (version, trace, parent, _flags) = (digits(2)?, digits(32)?, digits(16)?, digits(2)?);
    let is_zero = |id: &str| id.bytes().all(|byte| byte == b'0');
    // Only later versions may have more parts.
    let is_whole = version != "00" || parts.next().is_none();
    (is_whole && version != "ff" && !is_zero(trace) && !is_zero(parent)).then_some(trace)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACE: &str = "5b8aa5a2d2c872e8321cf37308d69df2";

    fn id_for(name: HeaderName, value: &str) -> HeaderValue {
        let fields = HeaderMap::from_iter([(name, value.parse().unwrap())]);
        given_id(&fields, trace_id(&fields)).unwrap_or_else(random_id)
    }

    #[test]
    fn only_well_formed_headers_name_a_request() {
        assert_eq!(id_for(X_REQUEST_ID, "order-7:try.2"), "order-7:try.2");
        for wrong in ["", "a b", "a\"b", &"x".repeat(limits::REQUEST_ID_LENGTH_MAX + 1)] {
            assert_eq!(id_for(X_REQUEST_ID, wrong).len(), 16, "{wrong}");
        }
        let good = format!("00-{TRACE}-051581bf3cb55c13-01");
        assert_eq!(id_for(TRACEPARENT, &good), TRACE);
        assert_eq!(id_for(TRACEPARENT, &format!("01{}-more", &good[2..])), TRACE);
        for wrong in [
            format!("{good}-more"),
            format!("ff{}", &good[2..]),
            good.to_uppercase(),
            good.replace(TRACE, &"0".repeat(32)),
            good[..good.len() - 1].to_owned(),
        ] {
            assert_eq!(id_for(TRACEPARENT, &wrong).len(), 16, "{wrong}");
        }
    }
}
