//! `/metrics` alone, for a command that runs for long and is no node.

use std::io;
use std::sync::Arc;

use http::{Method, Request, Response};
use hyper::body::Incoming;
use tokio_util::sync::CancellationToken;

use super::metrics::metrics_reply;
use crate::http::patience::Watch;
use crate::http::reply::body::ReplyBody;
use crate::http::reply::error::ApiError;
use crate::http::server::connection::{self, Site};
use crate::http::server::counters::HttpMetrics;
use crate::http::{HttpTls, Listener};

/// Serves what `render` returns, until the future is dropped.
pub async fn serve_metrics(
    listener: Listener,
    render: impl Fn() -> String + Send + Sync + 'static,
) -> io::Result<()> {
    let site = Exporter {
        render: Arc::new(render),
        counters: Arc::default(),
        stopping: CancellationToken::new(),
    };
    connection::serve(listener.inner, None, site, std::future::pending()).await
}

#[derive(Clone)]
struct Exporter {
    render: Arc<dyn Fn() -> String + Send + Sync>,
    counters: Arc<HttpMetrics>,
    stopping: CancellationToken,
}

impl Site for Exporter {
    async fn answer(&self, request: Box<Request<Incoming>>, _: &Arc<Watch>) -> Response<ReplyBody> {
        match (request.method(), request.uri().path()) {
            (&Method::GET | &Method::HEAD, "/metrics") => metrics_reply((self.render)()),
            _ => ApiError::no_such_path("the only route is GET /metrics")
                .leaving_request_unread()
                .into_reply(),
        }
    }

    fn metrics(&self) -> &HttpMetrics {
        &self.counters
    }

    fn tls(&self) -> Option<&Arc<HttpTls>> {
        None
    }

    fn stopping(&self) -> &CancellationToken {
        &self.stopping
    }
}
