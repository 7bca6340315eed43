//! From an address to a connection that takes queries: socket, TLS and password.

use std::time::Duration;

use bytes::BytesMut;
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{self, ChannelBinding, ScramSha256};
use postgres_protocol::message::frontend;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpStream, UnixStream};

use super::address::{Address, Host};
use super::frame::Body;
use super::tls::{SslMode, end_point};
use crate::error::{Error, Result};

const BUFFER_LENGTH: usize = 128 << 10;
const KEEPALIVE: Duration = Duration::from_secs(15);

pub(super) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

pub(super) type Wire = BufReader<Box<dyn Socket>>;

pub(super) async fn send(
    wire: &mut (impl AsyncWrite + Unpin),
    write: impl FnOnce(&mut BytesMut) -> std::io::Result<()>,
) -> Result<()> {
    let mut message = BytesMut::new();
    write(&mut message).map_err(|error| Error::input(format!("cannot send a request: {error}")))?;
    wire.write_all(&message).await?;
    Ok(wire.flush().await?)
}

/// Tries with and without TLS, as `sslmode` says. The first error that is not about TLS alone is the result.
pub(super) async fn log_in(address: &Address, host: &Host, replication: bool) -> Result<Wire> {
    let mode = if host.is_socket() { SslMode::Disable } else { address.tls.mode };
    let mut failure: Option<Error> = None;
    for &wants_tls in mode.attempts() {
        let attempt = async {
            let Some((socket, binding)) = open(address, host, wants_tls).await? else {
                return Ok(None);
            };
            let mut wire = BufReader::with_capacity(BUFFER_LENGTH, socket);
            start(&mut wire, address, host, replication, binding).await?;
            Ok::<_, Error>(Some(wire))
        };
        match attempt.await {
            Ok(Some(wire)) => return Ok(wire),
            Ok(None) => {}
            // The server is unreachable, or the password is wrong: the other way would fail, too.
            Err(error) if error.may_pass() || error.state == "28P01" => return Err(error),
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    Err(failure
        .unwrap_or_else(|| Error::input("sslmode asks for TLS, and the database has `ssl = off`")))
}

/// The socket, and what binds a login to its TLS. `None` if the server has no TLS.
async fn open(
    address: &Address,
    host: &Host,
    wants_tls: bool,
) -> Result<Option<(Box<dyn Socket>, Option<Vec<u8>>)>> {
    let away = |error| {
        Error::passing(format!(
            "cannot reach the database at {}, port {}: {error}",
            host.name, host.port
        ))
    };
    if host.is_socket() {
        let path = format!("{}/.s.PGSQL.{}", host.name, host.port);
        return Ok(Some((Box::new(UnixStream::connect(path).await.map_err(away)?), None)));
    }
    let target = if host.address.is_empty() { &host.name } else { &host.address };
    let mut socket = TcpStream::connect((target.as_str(), host.port)).await.map_err(away)?;
    socket.set_nodelay(true)?;
    let keepalive = socket2::TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE);
    socket2::SockRef::from(&socket).set_tcp_keepalive(&keepalive)?;
    if !wants_tls {
        return Ok(Some((Box::new(socket), None)));
    }
    send(&mut socket, |out| {
        frontend::ssl_request(out);
        Ok(())
    })
    .await?;
    // One byte without a buffer: what follows it must go through TLS.
    match socket.read_u8().await? {
        b'S' => {}
        b'N' => return Ok(None),
        b'E' => return Err(Error::passing("the database takes no connection now")),
        _ => return Err(Error::input(format!("no PostgreSQL listens at port {}", host.port))),
    }
    let name = ServerName::try_from(host.name.clone()).map_err(|_| {
        Error::input(format!("TLS needs a host name or an IP address, found `{}`", host.name))
    })?;
    let connector = tokio_rustls::TlsConnector::from(address.tls.config.clone());
    let socket = connector.connect(name, socket).await.map_err(|error| match error.kind() {
        std::io::ErrorKind::InvalidData => Error::input(format!("TLS with the database failed: {error}"))
            .hint("sslrootcert names the CA; the certificate must be of version 3, valid today, and for verify-full name the host"),
        _ => error.into(),
    })?;
    let certificate = socket.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let binding = certificate.and_then(|certificate| end_point(certificate));
    Ok(Some((Box::new(socket), binding)))
}

async fn start(
    wire: &mut Wire,
    address: &Address,
    host: &Host,
    replication: bool,
    binding: Option<Vec<u8>>,
) -> Result<()> {
    let parameters = [
        ("user", address.user.as_str()),
        ("database", &address.database),
        ("application_name", &address.application),
        ("options", &address.options),
        ("client_encoding", "UTF8"),
        ("replication", if replication { "database" } else { "" }),
    ];
    let parameters = parameters.into_iter().filter(|(_, value)| !value.is_empty());
    send(wire, |out| frontend::startup_message(parameters, out)).await?;
    let password = || {
        host.password.as_deref().map(str::as_bytes).ok_or_else(|| {
            Error::input(format!("the database asks for the password of `{}`", address.user))
                .hint("PGPASSWORD or ~/.pgpass has it")
        })
    };
    let binding = binding.filter(|_| address.channel_binding != "disable");
    let unbound = || match address.channel_binding.as_str() {
        "require" => {
            Err(Error::input("channel_binding=require needs SCRAM over TLS, found another login"))
        }
        _ => Ok(()),
    };
    let (mut code, data) = request(wire).await?;
    match code {
        0 => unbound()?,
        3 | 5 => {
            unbound()?;
            let response = match <[u8; 4]>::try_from(data) {
                Ok(salt) => md5_hash(address.user.as_bytes(), password()?, salt).into_bytes(),
                Err(_) => password()?.to_vec(),
            };
            send(wire, |out| frontend::password_message(&response, out)).await?;
            (code, _) = request(wire).await?;
        }
        10 => {
            let plus = sasl::SCRAM_SHA_256_PLUS;
            let offers =
                |wanted: &str| data.split(|byte| *byte == 0).any(|name| name == wanted.as_bytes());
            let (mechanism, binding) = match binding {
                Some(hash) if offers(plus) => (plus, ChannelBinding::tls_server_end_point(hash)),
                Some(_) => (sasl::SCRAM_SHA_256, ChannelBinding::unrequested()),
                None => (sasl::SCRAM_SHA_256, ChannelBinding::unsupported()),
            };
            offers(mechanism).ok_or_else(|| unsupported("a login by SASL other than SCRAM"))?;
            if mechanism != plus {
                unbound()?;
            }
            scram(wire, mechanism, ScramSha256::new(password()?, binding)).await?;
            (code, _) = request(wire).await?;
        }
        _ => {}
    }
    if code != 0 {
        return Err(unsupported(&format!("login method {code}")));
    }
    loop {
        match Body::next(wire).await? {
            (b'E', mut body) => return Err(body.refusal().await?),
            (b'Z', mut body) => return body.skip().await,
            (_, mut body) => body.skip().await?,
        }
    }
}

fn unsupported(method: &str) -> Error {
    Error::input(format!("the database asks for {method}, which is not supported"))
        .hint("pg_hba.conf may say scram-sha-256, md5, password, cert, peer or trust")
}

/// The login succeeds only if the server proves that it knows the password, too.
async fn scram(wire: &mut Wire, mechanism: &str, mut scram: ScramSha256) -> Result<()> {
    let wrong = |why: &dyn std::fmt::Display| {
        Error::input(format!("the database fails the login by SCRAM: {why}"))
    };
    send(wire, |out| frontend::sasl_initial_response(mechanism, scram.message(), out)).await?;
    let (11, challenge) = request(wire).await? else { return Err(wrong(&"it sends no challenge")) };
    scram.update(&challenge).map_err(|error| wrong(&error))?;
    send(wire, |out| frontend::sasl_response(scram.message(), out)).await?;
    let (12, proof) = request(wire).await? else { return Err(wrong(&"it sends no proof")) };
    scram.finish(&proof).map_err(|error| wrong(&error))
}

/// The code and the data of the next `Authentication…` message.
async fn request(wire: &mut Wire) -> Result<(u32, Vec<u8>)> {
    loop {
        match Body::next(wire).await? {
            (b'R', mut body) => return Ok((body.u32().await?, body.rest().await?)),
            (b'E', mut body) => return Err(body.refusal().await?),
            (b'N', mut body) => body.skip().await?,
            _ => return Err(Error::input("no PostgreSQL listens at this address")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_server_that_offers_only_oauth_is_refused() {
        let address = Address::parse("host=127.0.0.1 user=u sslmode=disable", &|_| None).unwrap();
        let (client, mut server) = tokio::io::duplex(1_024);
        server.write_all(b"R\0\0\0\x15\0\0\0\x0aOAUTHBEARER\0\0").await.unwrap();
        let mut wire: Wire = BufReader::new(Box::new(client));
        let error = start(&mut wire, &address, &address.hosts[0], false, None).await.unwrap_err();
        assert!(error.message.contains("not supported"), "{error}");
    }
}
