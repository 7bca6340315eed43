//! Recognizes a request that has passed a proxy.

use http::header::{FORWARDED, VIA};
use http::{HeaderMap, HeaderName, Version};

/// Headers that proxies add, besides all that begin with `x-forwarded`.
const FORWARDING: [HeaderName; 9] = [
    FORWARDED,
    VIA,
    HeaderName::from_static("x-real-ip"),
    HeaderName::from_static("x-client-ip"),
    HeaderName::from_static("x-cluster-client-ip"),
    HeaderName::from_static("x-original-forwarded-for"),
    HeaderName::from_static("x-envoy-external-address"),
    HeaderName::from_static("true-client-ip"),
    HeaderName::from_static("cf-connecting-ip"),
];

/// The header or version that reveals a proxy.
pub(super) fn proxy_sign(version: Version, fields: &HeaderMap) -> Option<String> {
    let mut names = fields.keys();
    let added = names
        .find(|name| FORWARDING.contains(name) || name.as_str().starts_with("x-forwarded"))
        .map(|name| format!("the header {name}"));
    // nginx speaks HTTP/1.0 to a node by default; the command-line tool and curl speak HTTP/1.1.
    added.or_else(|| (version < Version::HTTP_11).then(|| format!("the version {version:?}")))
}
