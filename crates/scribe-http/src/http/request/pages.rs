//! Guards a ledger without authentication, where every program on this machine may do everything: against web pages of
//! other origins, and other machines.
//!
//! A browser that reaches the port sends requests there for any page. It marks them with `Sec-Fetch-Site` or
//! `Origin`. With DNS rebinding, a page's own name leads to this node: then its origin looks right, but `Host` has
//! that name. Programs send no such headers.

use std::net::{IpAddr, SocketAddrV4};

use http::header::{HOST, ORIGIN};
use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue, Version};

use super::proxies::proxy_sign;
use crate::access::not_allowed::NotAllowed;
use crate::http::options::HttpOptions;
use crate::http::reply::error::ApiError;

/// Browsers send it to https and loopback addresses; a page cannot set it.
const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Paths for pages of any origin: health checks, and data without keys, authors or values.
fn is_open(path: &str) -> bool {
    match path.strip_prefix("/tile/") {
        Some(tile) => !tile.starts_with("entries"),
        None => path == "/checkpoint" || path.starts_with("/health/"),
    }
}

/// Whether the path belongs to the console. Its files hold no data, so every page may lead there.
pub(crate) fn is_console(path: &str) -> bool {
    path == "/" || path == "/ui" || path.starts_with("/ui/")
}

/// Refuses a browser's request for a page of another origin.
///
/// # Errors
/// 403, with the header that reveals the page.
pub(crate) fn check(options: &HttpOptions, path: &str, fields: &HeaderMap) -> Result<(), ApiError> {
    if is_open(path) {
        return Ok(());
    }
    check_origin(path, fields)?;
    // With TLS, the browser checks the name against the certificate, so DNS rebinding fails.
    if options.any_host || options.tls.is_some() || names_an_address(fields) {
        return Ok(());
    }
    let advertised = options.http_addr.parse::<Authority>().ok();
    let found = host(fields);
    // A name without a dot is local, such as a container's: no page can own it.
    if let Some(found) = found.as_ref().map(Authority::host)
        && (!found.contains('.')
            || advertised.is_some_and(|advertised| advertised.host().eq_ignore_ascii_case(found)))
    {
        return Ok(());
    }
    let found = found.map_or_else(|| "none".to_owned(), |found| format!("{:?}", found.as_str()));
    Err(ApiError::forbidden(format!(
        "the Host of a request must be an IP address, a name without a dot or the node's http_advertise_addr, found \
         {found}: a web page can make its own name point here"
    ))
    .hint(
        "ask for http://127.0.0.1:PORT. If clients or a proxy call this node by a name, start it with \
         --http-advertise-addr NAME:PORT, or with --insecure for any name",
    )
    .leaving_request_unread())
}

/// The part of [`check`] that holds under any name of the node.
pub(super) fn check_origin(path: &str, fields: &HeaderMap) -> Result<(), ApiError> {
    let Some((name, value)) = foreign(fields).filter(|_| !is_open(path)) else { return Ok(()) };
    Err(ApiError::forbidden(format!(
        "web pages of other origins may not use this ledger: {name} is {value:?}"
    ))
    .hint(
        "programs send no such header. To look at this address in a browser, type it into the address bar; pages of \
         any origin may read /checkpoint and the tiles of hashes",
    )
    .leaving_request_unread())
}

/// Refuses clients on other machines while authentication is disabled, unless `--insecure` allows them. A proxy on this
/// machine brings such clients, too.
///
/// # Errors
/// 401: with a token, they could come.
pub(crate) fn check_peer(
    options: &HttpOptions,
    peer: IpAddr,
    version: Version,
    fields: &HeaderMap,
) -> Result<(), ApiError> {
    if options.any_host {
        return Ok(());
    }
    if peer.to_canonical().is_loopback() {
        let Some(sign) = proxy_sign(version, fields) else { return Ok(()) };
        return Err(NotAllowed::unknown(
            &format!("authentication is disabled, so this node serves no request from a proxy, found {sign}"),
            "`scribe access add NAME --write PREFIX/` on the node's machine enables authentication. If the proxy controls \
             access, start the node with --insecure",
        )
        .into());
    }
    Err(NotAllowed::unknown(
        "authentication is disabled, so this node serves only its own machine",
        "`scribe access add NAME --write PREFIX/` on the node's machine lets other machines in, with a token",
    )
    .into())
}

/// The header that names another origin than this node's.
pub(super) fn foreign(fields: &HeaderMap) -> Option<(HeaderName, &HeaderValue)> {
    // If present, it alone decides: a proxy may have changed `Host`, so that `Origin` differs from it.
    if super::rare(fields, &SEC_FETCH_SITE).is_some() {
        let mut sites = fields.get_all(SEC_FETCH_SITE).iter();
        let site = sites.find(|site| !matches!(site.as_bytes(), b"same-origin" | b"none"))?;
        return Some((SEC_FETCH_SITE, site));
    }
    let is_own = |origin: &HeaderValue| {
        let named = origin.to_str().ok().and_then(|text| text.split_once("://"));
        let own = host(fields);
        matches!((named, own), (Some((_, named)), Some(own)) if own.as_str().eq_ignore_ascii_case(named))
    };
    let mut origins = fields.get_all(ORIGIN).iter();
    Some((ORIGIN, origins.find(|origin| !is_own(origin))?))
}

/// The `Host`, if there is exactly one.
fn host(fields: &HeaderMap) -> Option<Authority> {
    host_text(fields)?.parse().ok()
}

fn host_text(fields: &HeaderMap) -> Option<&str> {
    let mut hosts = fields.get_all(HOST).iter();
    match (hosts.next(), hosts.next()) {
        (Some(host), None) => host.to_str().ok(),
        _ => None,
    }
}

/// Whether `Host` is an IP address or `localhost`.
pub(crate) fn names_an_address(fields: &HeaderMap) -> bool {
    // Nearly every request to a ledger without authentication: nothing is allocated for it.
    if host_text(fields).is_some_and(|host| host.parse::<SocketAddrV4>().is_ok()) {
        return true;
    }
    let Some(authority) = host(fields) else {
        return false;
    };
    let host = authority.host();
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    host.eq_ignore_ascii_case("localhost") || bare.parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passes(options: &HttpOptions, path: &str, fields: &[(&'static str, &'static str)]) -> bool {
        let mut map = HeaderMap::new();
        for (name, value) in fields {
            map.append(*name, value.parse().unwrap());
        }
        let checked = check(options, path, &map);
        assert!(checked.as_ref().map_or_else(|error| error.code().status() == 403, |()| true));
        checked.is_ok()
    }

    fn local() -> HttpOptions {
        HttpOptions { http_addr: "ledger.example:8001".to_owned(), ..HttpOptions::default() }
    }

    const HOST: (&str, &str) = ("host", "127.0.0.1:8001");
    const FOREIGN: [(&str, &str); 7] = [
        ("origin", "https://page.example"),
        ("origin", "null"),
        ("origin", "http://127.0.0.1:8002"),
        ("origin", "http://127.0.0.1.page.example:8001"),
        ("sec-fetch-site", "cross-site"),
        ("sec-fetch-site", "same-site"),
        ("sec-fetch-site", "unknown"),
    ];

    #[test]
    fn pages_of_other_origins_are_refused() {
        let anywhere = HttpOptions { any_host: true, ..local() };
        for options in [local(), anywhere] {
            for path in ["/v1/keys/a", "/v1/entries", "/tile/entries/000", "/metrics", "/else"] {
                assert!(passes(&options, path, &[HOST]), "{path}");
                for field in FOREIGN {
                    assert!(!passes(&options, path, &[HOST, field]), "{path} {field:?}");
                }
                for own in [
                    &[("origin", "http://127.0.0.1:8001")][..],
                    &[("sec-fetch-site", "none")],
                    // A proxy changed `Host`.
                    &[("sec-fetch-site", "same-origin"), ("origin", "https://ledger.example")],
                ] {
                    assert!(passes(&options, path, &[&[HOST], own].concat()), "{path} {own:?}");
                }
            }
            for path in ["/checkpoint", "/tile/0/000", "/health/live", "/health/ready"] {
                assert!(passes(&options, path, &[("host", "a.example"), FOREIGN[0]]), "{path}");
            }
        }
    }

    #[test]
    fn foreign_host_names_are_refused() {
        let anywhere = HttpOptions { any_host: true, ..local() };
        for host in [
            "localhost",
            "LOCALHOST:8001",
            "10.0.0.1:8001",
            "[::1]:8001",
            "[::1]",
            "Ledger.example",
            "upstream",
            "scribe:8001",
        ] {
            assert!(passes(&local(), "/v1/keys/a", &[("host", host)]), "{host}");
        }
        for host in ["rebound.example", "localhost.example:8001", "127.0.0.1.example", "", "a b"] {
            assert!(!passes(&local(), "/v1/keys/a", &[("host", host)]), "{host}");
            assert!(passes(&anywhere, "/v1/keys/a", &[("host", host)]), "{host}");
        }
        assert!(!passes(&local(), "/v1/keys/a", &[]), "no Host");
        assert!(!passes(&local(), "/v1/keys/a", &[HOST, HOST]), "two of them");
    }
}
