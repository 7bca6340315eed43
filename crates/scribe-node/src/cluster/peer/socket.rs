//! The TCP sockets between nodes: how they connect, and their options.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::timeout;

use crate::limits;
use crate::world::net::{TcpStream, lookup_host};

/// Time without data before the first keepalive probe, and between probes.
#[cfg(not(feature = "simulation"))]
const KEEPALIVE: Duration = Duration::from_secs(15);

/// Most unsent bytes that the kernel accepts. By default it accepts megabytes, then nothing until a third of them has
/// left: at 1 Mbit/s such a connection looks stalled. A much smaller value costs wake-ups on fast links.
#[cfg(all(target_os = "linux", not(feature = "simulation")))]
const UNSENT_MAX: u32 = 256 * 1_024;

#[cfg(feature = "simulation")]
pub(crate) fn prepare(_stream: &TcpStream, _unacknowledged_max: Duration) {}

/// Sets the options. Frames are sent whole, so the kernel need not wait for more; keepalive notices a vanished host.
#[cfg(not(feature = "simulation"))]
pub(crate) fn prepare(stream: &TcpStream, unacknowledged_max: Duration) {
    let set = || -> std::io::Result<()> {
        stream.set_nodelay(true)?;
        rustix::net::sockopt::set_socket_keepalive(stream, true)?;
        rustix::net::sockopt::set_tcp_keepidle(stream, KEEPALIVE)?;
        rustix::net::sockopt::set_tcp_keepintvl(stream, KEEPALIVE)?;
        // Otherwise a connection cut by a partition stays dead long after the network has healed.
        #[cfg(target_os = "linux")]
        rustix::net::sockopt::set_tcp_user_timeout(
            stream,
            u32::try_from(unacknowledged_max.as_millis()).unwrap_or(u32::MAX),
        )?;
        #[cfg(target_os = "linux")]
        socket2::SockRef::from(stream).set_tcp_notsent_lowat(UNSENT_MAX)?;
        #[cfg(not(target_os = "linux"))]
        let _ = unacknowledged_max;
        Ok(())
    };
    if let Err(error) = set() {
        tracing::debug!(%error, "cannot set a socket option");
    }
}

/// Connects to `host:port`. Each address of the name gets `patience`, in the system's order. The first that accepts
/// is used.
///
/// # Errors
/// Why each address failed, as text for people.
pub(crate) async fn connect(address: &str, patience: Duration) -> Result<TcpStream, String> {
    let found = match timeout(patience, lookup_host(address)).await {
        Ok(Ok(found)) => found.take(limits::PEER_ADDRESSES_MAX).collect::<Vec<_>>(),
        Ok(Err(error)) => return Err(error.to_string()),
        Err(_) => {
            let ms = patience.as_millis();
            return Err(format!("its name was not looked up within {ms} ms"));
        }
    };
    connect_any(&found, patience).await
}

async fn connect_any(addresses: &[SocketAddr], patience: Duration) -> Result<TcpStream, String> {
    let mut failures = Vec::new();
    for address in addresses {
        let why = match timeout(patience, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("did not accept within {} ms", patience.as_millis()),
        };
        failures.push(match addresses {
            [_] => why,
            _ => format!("{address}: {why}"),
        });
    }
    match failures.is_empty() {
        true => Err("the name has no address".to_owned()),
        false => Err(failures.join("; ")),
    }
}

#[cfg(test)]
#[cfg(not(feature = "simulation"))]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    const PATIENCE: Duration = Duration::from_millis(300);

    async fn listener() -> (TcpListener, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        (listener, address)
    }

    /// A listener with a full queue: it neither accepts nor refuses.
    async fn silent() -> (TcpListener, Vec<TcpStream>, SocketAddr) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let listener = socket.listen(1).unwrap();
        let address = listener.local_addr().unwrap();
        let mut waiting = Vec::new();
        while let Ok(stream) = timeout(PATIENCE, TcpStream::connect(address)).await {
            waiting.push(stream.unwrap());
        }
        (listener, waiting, address)
    }

    #[tokio::test]
    async fn next_address_is_tried_after_one_refuses_or_is_silent() {
        let (_there, good) = listener().await;
        let (_full, _waiting, silent) = silent().await;
        let refusing = {
            let (gone, address) = listener().await;
            drop(gone);
            address
        };
        let stream = connect_any(&[refusing, silent, good], PATIENCE).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), good);

        let why = connect_any(&[refusing, silent], PATIENCE).await.unwrap_err();
        assert!(why.contains(&format!("{refusing}: ")), "{why}");
        assert!(why.contains(&format!("{silent}: did not accept within 300 ms")), "{why}");
    }

    #[tokio::test]
    async fn name_leads_to_the_address_that_listens() {
        // `localhost` has one or two addresses, and only the one of IPv4 listens.
        let (_there, good) = listener().await;
        let name = format!("localhost:{}", good.port());
        let stream = connect(&name, PATIENCE).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), good);
        let why = connect("nowhere.invalid:1", PATIENCE).await.unwrap_err();
        assert!(!why.is_empty());
    }
}
