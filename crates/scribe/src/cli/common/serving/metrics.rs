//! `--metrics-addr`, for the commands that run for long without being a node.

use std::net::SocketAddr;

use scribe_http::http;

use crate::cli::output::Failure;
use crate::world::task::spawn;

/// Serves what `render` returns until the program ends. Returns the line that tells the user where.
pub(crate) async fn serve_metrics_at(
    address: SocketAddr,
    render: impl Fn() -> String + Send + Sync + 'static,
) -> Result<String, Failure> {
    let listener = http::bind_at(address).await;
    let listener = listener
        .map_err(|error| Failure::listen(format!("cannot listen on {address}: {error}"), &error))?;
    let line = format!("metrics at http://{}/metrics", listener.local_addr());
    spawn(scribe_http::http::routes::exporter::serve_metrics(listener, render));
    Ok(line)
}
