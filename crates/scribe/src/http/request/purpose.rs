//! What a request is for, which decides how current the rules of access must be.

use http::{Method, Uri};

use crate::node::Purpose;

/// A read of a path that is not named here needs current rules.
pub(crate) fn purpose_of(method: &Method, uri: &Uri) -> Purpose {
    let path = uri.path();
    let reads = matches!(*method, Method::GET | Method::HEAD)
        || matches!(path, "/v1/keys:get" | "/v1/receipts");
    // These tell of no key. The routes for operators ask a majority themselves.
    let monitors = matches!(
        path,
        "/metrics"
            | "/openapi.json"
            | "/v1/cluster"
            | "/v1/cluster/members"
            | "/v1/cluster/leader"
            | "/v1/diagnosis"
            | "/v1/access"
            | "/v1/access/log"
    );
    if !reads || monitors {
        return Purpose::Other;
    }
    if uri.query().is_some_and(|query| query.split('&').any(|pair| pair == "consistency=stale")) {
        return Purpose::StaleRead;
    }
    let shows_no_key = matches!(
        path,
        "/checkpoint" | "/v1/ledger" | "/v1/witnesses" | "/v1/archive" | "/v1/access/self"
    ) || path.starts_with("/v1/proofs/")
        || (path.starts_with("/tile/") && !path.starts_with("/tile/entries"));
    if shows_no_key { Purpose::Hashes } else { Purpose::Read }
}
