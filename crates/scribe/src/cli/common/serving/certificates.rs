//! Keeps a node's certificates valid: reloads them at SIGHUP, renews those that it issues itself, and warns of the others.

use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use scribe_http::http::options::HttpOptions;
use scribe_http::http::server::tls::Dates;
use scribe_http::http::{HttpTls, HttpTlsError};
use tokio::signal::unix::Signal;
use tokio::time::{Interval, MissedTickBehavior};

use crate::cli::output::Failure;
use crate::cluster::files::{CERTIFICATE_FILE, ClusterFiles};
use crate::node::Node;
use crate::node::options::NodeOptions;
use crate::world::World;

const RENEW_INTERVAL: Duration = Duration::from_secs(60 * 60);
/// A machine may boot with a fast clock. So soon after its correction, clients get a certificate that has begun.
const CLOCK_INTERVAL: Duration = Duration::from_secs(10);
const WARN_INTERVAL: Duration = Duration::from_secs(DAY_MS / 1_000);
/// Renewals and warnings begin this long before a certificate expires.
const WARN_MS: u64 = 30 * DAY_MS;
const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

type Error = Box<dyn std::error::Error>;

#[derive(Debug)]
pub(crate) struct Certificates {
    key_dir: PathBuf,
    /// Dates of the certificate that other nodes see; `None` outside a cluster.
    node: Option<Dates>,
    /// When that certificate expires, for the metric; 0 without one.
    node_expires_ms: Arc<AtomicU64>,
    http: Option<Arc<HttpTls>>,
}

impl Certificates {
    pub(crate) fn of(node: &NodeOptions, http: &HttpOptions) -> Certificates {
        let mut certificates = Certificates {
            key_dir: node.key_dir.clone(),
            node: None,
            node_expires_ms: Arc::clone(&http.node_certificate_expires_ms),
            http: http.tls.clone(),
        };
        let file = node.key_dir.join(CERTIFICATE_FILE);
        if file.exists() && !node.raft_plaintext {
            match Dates::read(&file) {
                Ok(dates) => certificates.uses(dates),
                // The node reads the same file, and reports what is wrong with it.
                Err(error) => tracing::warn!(%error, "cannot read when the certificate expires"),
            }
        }
        certificates
    }

    fn uses(&mut self, dates: Dates) {
        self.node_expires_ms.store(dates.expires_ms(), Relaxed);
        self.node = Some(dates);
    }

    /// Reloads the certificates at each SIGHUP, and looks at their dates from now on. Resolves when SIGHUP means that
    /// the terminal of this node was closed.
    pub(crate) async fn keep(mut self, node: &Node, mut hangup: Signal) {
        let had_terminal = std::io::stdin().is_terminal();
        let (mut renewals, mut warnings) = (every(RENEW_INTERVAL), every(WARN_INTERVAL));
        let mut clock = every(CLOCK_INTERVAL);
        loop {
            let received = tokio::select! {
                biased;
                _ = renewals.tick() => {
                    self.renew(node);
                    continue;
                }
                _ = clock.tick() => {
                    let own = self.http.as_deref().filter(|tls| tls.own_ca().is_some());
                    if own.is_some_and(|tls| Dates::of(tls).own.0 > now_ms()) {
                        self.renew(node);
                    }
                    continue;
                }
                _ = warnings.tick() => {
                    self.warn();
                    continue;
                }
                received = hangup.recv() => received,
            };
            if received.is_none() {
                return std::future::pending().await;
            }
            if had_terminal && !std::io::stdin().is_terminal() {
                return;
            }
            self.reload(node);
            self.warn();
        }
    }

    fn reload(&mut self, node: &Node) {
        let mut all = true;
        if let Err(error) = self.reload_node(node) {
            all = false;
            tracing::error!(%error, "SIGHUP: towards other nodes the old certificate stays in use");
        }
        if let Some(Err(error)) = self.http.as_deref().map(HttpTls::reload) {
            all = false;
            tracing::error!(%error, "SIGHUP: towards clients the old certificate stays in use");
        }
        if all {
            tracing::info!("SIGHUP: certificates were read again");
        }
    }

    fn reload_node(&mut self, node: &Node) -> Result<(), Error> {
        let Some(in_use) = &self.node else { return Ok(()) };
        let file = self.key_dir.join(CERTIFICATE_FILE);
        let dates = Dates::read(&file)?;
        dates.may_replace(in_use, &file, now_ms())?;
        node.components().members.reload_certificates()?;
        self.uses(dates);
        Ok(())
    }

    /// Renews the certificates that end soon, if this node has the key of their CA.
    fn renew(&mut self, node: &Node) {
        let now_ms = now_ms();
        let report = |certificate: &str, renewed: Result<(), Error>| match renewed {
            Ok(()) => tracing::info!(certificate, "the node has renewed its certificate"),
            Err(error) => tracing::error!(certificate, %error, "cannot renew the certificate"),
        };
        if let Some(dates) = self.node.filter(|dates| ends_soon(dates.own, now_ms)) {
            let prolonged = prolong(&self.key_dir, dates.own.0);
            report("towards other nodes", prolonged.and_then(|()| self.reload_node(node)));
        }
        if let Some(tls) = self.http.as_deref().filter(|tls| tls.own_ca().is_some()) {
            let own = Dates::of(tls).own;
            // It begins in the future if the clock was wrong when it was made.
            if ends_soon(own, now_ms) || own.0 > now_ms {
                report("towards clients", tls.reload().map_err(Error::from));
            }
        }
    }

    fn warn(&self) {
        let remedy = "run `scribe cluster renew`, then send SIGHUP";
        warn_of("towards other nodes", self.node_expires_ms.load(Relaxed), remedy);
        if let Some(tls) = &self.http {
            warn_of_http(tls);
        }
    }
}

fn prolong(key_dir: &Path, begins_ms: u64) -> Result<(), Error> {
    let files =
        ClusterFiles::load(key_dir)?.ok_or("the key directory no longer belongs to a member")?;
    Ok(files.prolong(begins_ms, &World::real())?)
}

fn ends_soon((_, expires_ms): (u64, u64), now_ms: u64) -> bool {
    days_left(expires_ms, now_ms).is_some()
}

fn now_ms() -> u64 {
    World::real().now_ms()
}

/// Ticks at once, and then at this interval. A machine that slept does not make up for the ticks that it missed.
fn every(interval: Duration) -> Interval {
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// For a witness: reloads its certificate at each SIGHUP, and warns before it expires. Never resolves.
pub(crate) async fn keep_http(tls: Option<&HttpTls>, mut hangup: Signal) {
    let Some(tls) = tls else { return std::future::pending().await };
    let mut warnings = every(WARN_INTERVAL);
    loop {
        tokio::select! {
            _ = warnings.tick() => {}
            Some(()) = hangup.recv() => {
                if let Err(error) = tls.reload() {
                    tracing::warn!(%error, "certificate reload failed, the old one stays in use");
                }
            }
        }
        warn_of_http(tls);
    }
}

fn warn_of_http(tls: &HttpTls) {
    let remedy = match tls.own_ca() {
        Some(_) => "the node renews it automatically: look for `cannot renew` in this log",
        None => "replace the file of http_tls_cert, then send SIGHUP",
    };
    warn_of("towards clients", tls.expires_ms(), remedy);
}

fn warn_of(certificate: &str, expires_ms: u64, remedy: &str) {
    match days_left(expires_ms, now_ms()) {
        Some(0) => tracing::error!(certificate, remedy, "certificate expires today or has expired"),
        Some(days) => tracing::warn!(certificate, days, remedy, "certificate expires soon"),
        None => {}
    }
}

/// Whole days until a certificate expires, if fewer than 30. With `expires_ms` 0 there is no certificate.
fn days_left(expires_ms: u64, now_ms: u64) -> Option<u64> {
    let left_ms = expires_ms.saturating_sub(now_ms);
    (expires_ms > 0 && left_ms < WARN_MS).then_some(left_ms / DAY_MS)
}

pub(crate) fn load_tls(
    files: Option<&(PathBuf, PathBuf)>,
) -> Result<Option<Arc<HttpTls>>, Failure> {
    let Some((certificate, key)) = files else {
        return Ok(None);
    };
    let tls = HttpTls::load(certificate, key).map_err(|error| match &error {
        HttpTlsError::Read { source, .. } => Failure::io(error.to_string(), source),
        _ => Failure::user(error.to_string()),
    })?;
    Ok(Some(Arc::new(tls)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_begin_30_days_before_expiry() {
        let now_ms = 1_700_000_000_000;
        let check = |expires_ms, expected| assert_eq!(days_left(expires_ms, now_ms), expected);
        check(0, None);
        check(now_ms + 30 * DAY_MS, None);
        check(now_ms + 30 * DAY_MS - 1, Some(29));
        check(now_ms + DAY_MS, Some(1));
        check(now_ms + 1, Some(0));
        check(now_ms - 1, Some(0));
        check(1, Some(0));
    }
}
