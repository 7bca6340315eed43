//! `GET /ui/…`: the console, a web page to read, write and verify entries. `GET /` leads browsers there.
//!
//! The files are in `crates/scribe-http/ui` and in the binary. They hold no data of the ledger, so everybody may read them;
//! the page sends its own requests, which are checked like all others. A debug build with `SCRIBE_UI_DIR` reads them
//! from that directory: save, then reload the page.

use std::io::Read as _;
use std::sync::LazyLock;

use bytes::Bytes;
use flate2::read::GzDecoder;
use http::header::{ACCEPT, CONTENT_DISPOSITION, LOCATION, REFERRER_POLICY};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, Uri};
use scribe_proof::hash::sha256;

use super::tiles::{etag, file};
use crate::http::app::App;
use crate::http::reply::body::ReplyBody;
use crate::http::reply::error::{ApiError, Reply};
use crate::http::reply::headers;

const PREFIX: &str = "/ui/";

/// The page may load its own files, ask its own node, and nothing else. lit-html makes the only trusted HTML.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; \
     form-action 'none'; base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types lit-html";
/// In [`POLICY`], and in the copy of it that `index.html` has.
const CONNECT: &str = "connect-src 'self'";

/// The offline verifier. `crates/scribe-web/build-page` writes the file, so that no other build needs a WebAssembly target.
static VERIFIER: LazyLock<Bytes> = LazyLock::new(|| {
    let mut page = Vec::new();
    let mut compressed = GzDecoder::new(&include_bytes!("../../../verify.html.gz")[..]);
    compressed.read_to_end(&mut page).expect("a test decompresses it");
    page.into()
});

macro_rules! files {
    ($($name:literal)*) => {
        &[$(($name, include_bytes!(concat!("../../../ui/", $name)))),*]
    };
}

/// Each file by its path below `/ui/`.
const FILES: &[(&str, &[u8])] = files![
    "answer.js"
    "app.js"
    "coverage.css"
    "erasure.js"
    "field.js"
    "index.html"
    "lib/answers.js"
    "lib/api.js"
    "lib/chart.js"
    "lib/columns.js"
    "lib/common.js"
    "lib/coverage-view.js"
    "lib/coverage.js"
    "lib/csv.js"
    "lib/diff.js"
    "lib/erased.js"
    "lib/events.js"
    "lib/format.js"
    "lib/json.js"
    "lib/keys.js"
    "lib/log.js"
    "lib/parts.js"
    "lib/proof.js"
    "lib/saving.js"
    "lib/scan.js"
    "lib/sign-in.js"
    "lib/signed.js"
    "lib/sorting.js"
    "lib/stream.js"
    "lib/summary.js"
    "lib/terms.js"
    "lib/tiles.js"
    "lib/timeline.js"
    "lib/trust.js"
    "lib/who.js"
    "pages/access.js"
    "pages/append.js"
    "pages/cluster.js"
    "pages/entries.js"
    "pages/entry.js"
    "pages/erasures.js"
    "pages/export.js"
    "pages/key.js"
    "pages/keys.js"
    "pages/ledger.js"
    "pages/live.js"
    "pages/search.js"
    "pages/start.js"
    "style.css"
    "vendor/lit-html.js"
    "verify.js"
];

/// Answers a request to a path of the console.
pub(crate) async fn answer(app: &App, request: Parts) -> Reply {
    let path = request.uri.path();
    if !matches!(request.method, Method::GET | Method::HEAD) {
        return Err(
            ApiError::method_not_allowed(&request.method, "GET, HEAD").leaving_request_unread()
        );
    }
    if !app.options.console {
        return Err(ApiError::no_such_path(format!("{path} is not a route"))
            .hint("this node serves no console: its setting http_console is false"));
    }
    let Some(name) = path.strip_prefix(PREFIX) else {
        return match path == "/" && !accepts_html(&request.headers) {
            true => Err(ApiError::no_such_path("/ is the web console; open it in a browser")
                .hint("/openapi.json lists the routes; keys are at /v1/keys/{key}")),
            false => Ok(see_other(PREFIX)),
        };
    };
    if name == "verify.html" {
        return Ok(verifier(&request.headers));
    }
    let name = if name.is_empty() { "index.html" } else { name };
    let Some(mut bytes) = read(name) else {
        return Err(ApiError::no_such_path(format!("the console has no file {name:?}"))
            .hint("the console begins at /ui/"));
    };
    let mut policy = HeaderValue::from_static(POLICY);
    if name == "index.html" && returns_from_provider(&request.uri) {
        let wider = format!("{CONNECT}{}", token_origins(app).await);
        policy = HeaderValue::try_from(POLICY.replace(CONNECT, &wider)).unwrap_or(policy);
        bytes = String::from_utf8_lossy(&bytes).replace(CONNECT, &wider).into();
    }
    let tag = etag(&sha256(&bytes));
    // `NO_CACHE`: after an update of the node, the next request gets the new files.
    let mut reply = file(&request.headers, tag, headers::NO_CACHE, content_type(name), || bytes);
    let fields = reply.headers_mut();
    fields.insert(headers::CONTENT_SECURITY_POLICY, policy);
    fields.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    Ok(reply)
}

/// The verifier is only a download: on the node's origin, it would seem independent of the node without being so.
fn verifier(request: &HeaderMap) -> Response<ReplyBody> {
    let kind = HeaderValue::from_static("application/octet-stream");
    let mut reply =
        file(request, etag(&sha256(&VERIFIER)), headers::NO_CACHE, kind, || VERIFIER.clone());
    let saved_as = HeaderValue::from_static("attachment; filename=\"verify.html\"");
    reply.headers_mut().insert(CONTENT_DISPOSITION, saved_as);
    reply
}

/// Only this page redeems a code at a provider. It shows no entry, and then loads the console under the narrow policy.
fn returns_from_provider(uri: &Uri) -> bool {
    uri.query().is_some_and(|query| query.split('&').any(|pair| pair.starts_with("code=")))
}

/// The origin of each provider's token endpoint, after a space. The node has checked their characters.
async fn token_origins(app: &App) -> String {
    let providers =
        Box::pin(app.node.components().access.sign_in_providers()).await.unwrap_or_default();
    let endpoints = providers.iter().filter_map(|provider| provider.token_endpoint.as_deref());
    let urls = endpoints.filter_map(|endpoint| reqwest::Url::parse(endpoint).ok());
    urls.map(|url| format!(" {}", url.origin().ascii_serialization())).collect()
}

fn accepts_html(fields: &HeaderMap) -> bool {
    let accepted = fields.get(ACCEPT).and_then(|accepted| accepted.to_str().ok());
    accepted.is_some_and(|accepted| accepted.contains("text/html"))
}

fn see_other(location: &'static str) -> Response<ReplyBody> {
    let mut reply = Response::new(ReplyBody::empty());
    *reply.status_mut() = StatusCode::SEE_OTHER;
    reply.headers_mut().insert(LOCATION, HeaderValue::from_static(location));
    reply
}

fn read(name: &str) -> Option<Bytes> {
    if cfg!(debug_assertions)
        && let Some(directory) = std::env::var_os("SCRIBE_UI_DIR")
    {
        let is_plain = name.split('/').all(|part| !part.is_empty() && !part.starts_with('.'));
        let path = std::path::Path::new(&directory).join(name);
        return is_plain.then(|| std::fs::read(path).ok()).flatten().map(Bytes::from);
    }
    let (_, bytes) = FILES.iter().find(|(known, _)| *known == name)?;
    Some(Bytes::from_static(bytes))
}

fn content_type(name: &str) -> HeaderValue {
    HeaderValue::from_static(match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn files_below(directory: &Path, prefix: &str, found: &mut Vec<(String, u64)>) {
        for entry in std::fs::read_dir(directory).unwrap() {
            let entry = entry.unwrap();
            let name = format!("{prefix}{}", entry.file_name().into_string().unwrap());
            match entry.file_type().unwrap().is_dir() {
                true => files_below(&entry.path(), &format!("{name}/"), found),
                // Follows links: the verifier is the JavaScript client's.
                false => found.push((name, std::fs::metadata(entry.path()).unwrap().len())),
            }
        }
    }

    #[test]
    fn console_is_complete_and_small() {
        let mut found = Vec::new();
        files_below(&Path::new(env!("CARGO_MANIFEST_DIR")).join("ui"), "", &mut found);
        found.retain(|(name, _)| !name.ends_with(".md"));
        found.sort();
        let mut served: Vec<_> =
            FILES.iter().map(|(name, bytes)| ((*name).to_owned(), bytes.len() as u64)).collect();
        served.sort();
        assert_eq!(served, found, "FILES must name each file of crates/scribe-http/ui");
        let total: u64 = found.iter().map(|(_, length)| length).sum();
        assert!(total <= 371_000, "the console has {total} bytes, allowed are 371,000");
    }

    #[test]
    fn verifier_is_a_download_of_this_version() {
        let page = verifier(&HeaderMap::new());
        assert_eq!(page.status(), StatusCode::OK);
        assert!(page.headers()[CONTENT_DISPOSITION].as_bytes().starts_with(b"attachment"));
        let version = concat!("Scribe Ledger ", env!("CARGO_PKG_VERSION"));
        assert!(str::from_utf8(&VERIFIER).unwrap().contains(version));
    }
}
