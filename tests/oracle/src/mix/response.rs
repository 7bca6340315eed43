//! A response, parsed from the bytes that came before the connection closed.

use std::fmt;

use serde_json::Value;

use super::CheckResult;

/// Codes of refusals that a fault can cause. They say nothing about the ledger.
const FAULTS: [&str; 10] = [
    "damaged",
    "disk_full",
    "internal",
    "not_applied",
    "not_leader",
    "not_published",
    "overloaded",
    "rate_limited",
    "unavailable",
    "unknown_outcome",
];

/// One HTTP response. The default is one that did not come.
#[derive(Clone, Debug, Default)]
pub struct Response {
    /// 0 if no response came, or only a part of its declared length.
    pub status: u16,
    /// The body, if it is one JSON value.
    pub json: Value,
    pub(super) body: Vec<u8>,
    /// Whether the connection closed before the last chunk.
    pub(super) is_cut: bool,
    head: String,
}

fn split<'a>(bytes: &'a [u8], mark: &[u8]) -> Option<(&'a str, &'a [u8])> {
    let at = bytes.windows(mark.len()).position(|part| part == mark)?;
    Some((std::str::from_utf8(&bytes[..at]).ok()?, &bytes[at + mark.len()..]))
}

/// Adds the whole chunks to `body`. `None` without the last one.
fn join_chunks(mut bytes: &[u8], body: &mut Vec<u8>) -> Option<()> {
    loop {
        let (length, rest) = split(bytes, b"\r\n")?;
        let length = usize::from_str_radix(length, 16).ok()?;
        if length == 0 {
            return Some(());
        }
        body.extend_from_slice(rest.get(..length)?);
        bytes = rest.get(length + 2..)?;
    }
}

impl Response {
    /// Parses all bytes of a connection.
    pub fn parse(bytes: &[u8]) -> Response {
        let Some((head, rest)) = split(bytes, b"\r\n\r\n") else { return Response::default() };
        let status = head.split(' ').nth(1).and_then(|text| text.parse().ok()).unwrap_or(0);
        let mut response = Response { status, head: head.to_owned(), ..Response::default() };
        if response.header("transfer-encoding").is_some() {
            response.is_cut = join_chunks(rest, &mut response.body).is_none();
        } else if response.number("content-length") > Some(rest.len() as u64) {
            return Response::default();
        } else {
            response.body = rest.to_vec();
        }
        response.json = serde_json::from_slice(&response.body).unwrap_or_default();
        response
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    pub(super) fn number(&self, header: &str) -> Option<u64> {
        self.header(header)?.parse().ok()
    }

    /// The code of a refusal.
    pub fn code(&self) -> Option<&str> {
        self.header("scribe-error")
    }

    /// Whether a fault has kept the node from serving the request.
    pub(super) fn has_failed(&self) -> bool {
        self.status == 0 || self.code().is_some_and(is_fault)
    }

    pub(super) fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap_or_default()
    }

    /// The lines of the body that are JSON.
    pub(super) fn lines(&self) -> impl Iterator<Item = Value> {
        self.text().lines().filter_map(|line| serde_json::from_str(line).ok())
    }

    pub(super) fn tree_size(&self) -> Option<u64> {
        self.number("scribe-tree-size").or(self.json["tree_size"].as_u64())
    }

    /// The tree size that the response to a write acknowledges.
    pub fn acknowledged(&self) -> Option<u64> {
        let size = |line: Value| match line["last_index"].as_u64() {
            Some(last) => Some(last + 1),
            None => line["tree_size"].as_u64(),
        };
        self.lines().filter_map(size).max().filter(|_| self.code().is_none())
    }
}

impl fmt::Display for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let own: Vec<&str> = self.head.lines().filter(|line| line.starts_with("scribe-")).collect();
        write!(f, "{} [{}] {:.900}", self.status, own.join(", "), self.text().replace('\n', "\\n"))
    }
}

pub(super) fn is_fault(code: &str) -> bool {
    FAULTS.contains(&code)
}

/// The elements of an array. An absent field has none.
pub(super) fn items(json: &Value) -> &[Value] {
    json.as_array().map_or(&[], Vec::as_slice)
}

pub(super) fn number(json: &Value, field: &str) -> CheckResult<u64> {
    json[field].as_u64().ok_or_else(|| format!("the field `{field}` is missing"))
}

/// The field `index` of each element.
pub(super) fn indexes(json: &Value) -> Vec<u64> {
    items(json).iter().filter_map(|item| item["index"].as_u64()).collect()
}
