//! Only programs on the node's own machine may change the cluster: no web pages, no proxies.
//!
//! An operator comes through the socket beside the node's keys. On a ledger without authentication, position counts,
//! too: a join token is as powerful as the ledger's signing key, so the TCP connection must come from a loopback
//! address. Browsers and proxies on that machine have one too: an `Origin` header, a proxy's header or HTTP/1.0 gives
//! them away. Headers can only refuse a request, never allow it. A proxy that adds no header and speaks HTTP/1.1 is not
//! noticed.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use http::header::ORIGIN;
use http::request::Parts;
use http::{HeaderMap, Method, Version};
use scribe_client::code::ErrorCode;

use super::media_type;
use super::pages::names_an_address;
use super::proxies::proxy_sign;
use crate::access::not_allowed::NotAllowed;
use crate::http::app::App;
use crate::http::patience::{Peer, Watch};
use crate::http::reply::error::ApiError;

const HINT: &str = "run `scribe cluster …` on the node's own machine, against its loopback address (--server \
                    http://127.0.0.1:PORT); a node that clients elsewhere reach listens on 0.0.0.0 for that";

/// Proof that a request may change the cluster. Every handler that changes it must take one.
#[derive(Debug)]
pub(crate) struct Operator {
    /// Whether the request came through the operator's socket. Otherwise authentication was disabled when it began.
    by_socket: bool,
}

impl Operator {
    /// Confirms, right before the change, that position still gives the permission. This node may lag: a majority says
    /// whether authentication was enabled.
    ///
    /// # Errors
    /// Authentication is enabled, or no majority answers.
    pub(crate) async fn confirm(self, app: &App) -> Result<(), ApiError> {
        if self.by_socket {
            return Ok(());
        }
        app.node.base().barrier().await?;
        match app.node.base().access().await?.requires_authentication() {
            true => Err(NotAllowed::no_token().into()),
            false => Ok(()),
        }
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Operator {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Operator, ApiError> {
        let Some(watch) = parts.extensions.get::<Arc<Watch>>() else {
            return Err(ApiError::bad_request("the request has no connection"));
        };
        let by_socket = matches!(watch.peer(), Peer::Operator { .. });
        match watch.peer() {
            Peer::Operator { .. } => {}
            // A ledger with authentication has refused the request before: there, position gives no permission.
            Peer::Address(peer) => check(peer, parts.version, &parts.method, &parts.headers)
                .map_err(ApiError::leaving_request_unread)?,
        }
        Ok(Operator { by_socket })
    }
}

pub(crate) fn check(
    peer: IpAddr,
    version: Version,
    method: &Method,
    fields: &HeaderMap,
) -> Result<(), ApiError> {
    // A socket for both families shows IPv4 addresses as IPv6.
    let peer = peer.to_canonical();
    if !peer.is_loopback() {
        return Err(ApiError::forbidden(format!(
            "the cluster is changed from the node's own machine: the request came from {peer}, allowed are loopback \
             addresses"
        ))
        .hint(HINT));
    }
    if let Some(sign) = proxy_sign(version, fields) {
        return Err(ApiError::forbidden(format!(
            "the cluster is not changed through a proxy, whose clients may be anywhere: the request has {sign}"
        ))
        .hint(HINT));
    }
    if fields.contains_key(ORIGIN) {
        return Err(ApiError::forbidden(
            "the cluster is not changed by web pages: the request has an Origin header, allowed is none",
        )
        .hint(HINT));
    }
    if !names_an_address(fields) {
        return Err(ApiError::forbidden(
            "the Host of a change of the cluster must be an IP address or localhost, found a name or none",
        )
        .hint(HINT));
    }
    if method == Method::POST && !media_type(fields).eq_ignore_ascii_case("application/json") {
        return Err(ApiError::new(
            ErrorCode::UnsupportedMediaType,
            "the Content-Type of a change of the cluster must be application/json, found another or none",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(peer: &str, method: Method, fields: &[(&'static str, &'static str)]) -> u16 {
        let mut map = HeaderMap::new();
        for (name, value) in fields {
            map.append(*name, value.parse().unwrap());
        }
        check(peer.parse().unwrap(), Version::HTTP_11, &method, &map)
            .map_or_else(|error| error.code().status(), |()| 200)
    }

    #[test]
    fn the_cluster_is_not_changed_through_a_proxy() {
        for name in [
            "x-forwarded-for",
            "x-forwarded-proto",
            "x-forwarded-host",
            "forwarded",
            "via",
            "x-real-ip",
            "x-client-ip",
            "cf-connecting-ip",
        ] {
            for peer in ["127.0.0.1", "::1"] {
                let fields = [HOST, JSON, (name, "127.0.0.1")];
                assert_eq!(status(peer, Method::POST, &fields), 403, "{name}");
                assert_eq!(status(peer, Method::DELETE, &fields), 403, "{name}");
            }
        }
        let mut fields = HeaderMap::new();
        fields.insert(http::header::HOST, "127.0.0.1:8001".parse().unwrap());
        let peer = "127.0.0.1".parse().unwrap();
        let old = check(peer, Version::HTTP_10, &Method::DELETE, &fields);
        assert_eq!(old.unwrap_err().code().status(), 403);
    }

    const HOST: (&str, &str) = ("host", "127.0.0.1:8001");
    const JSON: (&str, &str) = ("content-type", "application/json");

    #[test]
    fn only_this_machine_changes_the_cluster() {
        for peer in ["127.0.0.1", "127.8.9.1", "::1", "::ffff:127.0.0.1"] {
            assert_eq!(status(peer, Method::POST, &[HOST, JSON]), 200, "{peer}");
        }
        for peer in ["10.0.0.1", "192.168.1.2", "fe80::1", "::ffff:10.0.0.1", "0.0.0.0", "::"] {
            assert_eq!(status(peer, Method::POST, &[HOST, JSON]), 403, "{peer}");
            let named = [HOST, JSON, ("x-forwarded-for", "127.0.0.1")];
            assert_eq!(status(peer, Method::POST, &named), 403, "{peer}");
        }
    }

    #[test]
    fn web_pages_do_not_change_the_cluster() {
        let local = |method: Method, fields: &[_]| status("127.0.0.1", method, fields);
        for host in ["localhost", "LOCALHOST:8001", "10.0.0.1:8001", "[::1]:8001", "[::1]"] {
            assert_eq!(local(Method::DELETE, &[("host", host)]), 200, "{host}");
        }
        for host in ["rebound.example", "localhost.example:8001", "127.0.0.1.example", "", "a b"] {
            assert_eq!(local(Method::DELETE, &[("host", host)]), 403, "{host}");
        }
        assert_eq!(local(Method::DELETE, &[]), 403, "no Host");
        assert_eq!(local(Method::DELETE, &[HOST, HOST]), 403, "two of them");
        for origin in ["null", "http://127.0.0.1:8001", "https://page.example"] {
            assert_eq!(local(Method::POST, &[HOST, JSON, ("origin", origin)]), 403, "{origin}");
        }
    }

    #[test]
    fn cluster_changes_must_be_json() {
        let post = |media| status("::1", Method::POST, &[HOST, ("content-type", media)]);
        assert_eq!(post("application/json; charset=utf-8"), 200);
        assert_eq!(post("Application/JSON"), 200);
        assert_eq!(post("text/plain"), 415);
        assert_eq!(post("application/jsonp"), 415);
        assert_eq!(status("::1", Method::POST, &[HOST]), 415);
    }
}
