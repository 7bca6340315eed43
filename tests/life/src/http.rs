//! HTTP on a blocking socket, with one request a connection. Enough for nodes and stores on this machine.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use serde_json::Value;

/// A request or a response.
#[derive(Clone, Debug, Default)]
pub struct Message {
    /// The first line, without the version: `GET /path` or `200 OK`.
    pub line: String,
    /// Names are in lower case.
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

impl Message {
    pub fn new(line: impl Into<String>) -> Self {
        Self { line: line.into(), ..Self::default() }
    }

    pub fn with(mut self, name: &str, value: impl ToString) -> Self {
        self.headers.push((name.to_owned(), value.to_string()));
        self
    }

    pub fn with_body(self, body: impl Into<Vec<u8>>) -> Self {
        let body = body.into();
        let length = body.len();
        Self { body, ..self.with("content-length", length) }
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(found, _)| found == name).map(|(_, value)| &value[..])
    }

    /// 0 if no response came.
    pub fn status(&self) -> u16 {
        self.line.split(' ').next().and_then(|status| status.parse().ok()).unwrap_or(0)
    }

    pub fn text(&self) -> String {
        format!("{} {}", self.line, String::from_utf8_lossy(&self.body))
    }

    /// The body of a success, or else the whole response as text.
    pub fn json(&self) -> Result<Value, String> {
        let success = (200..300).contains(&self.status());
        serde_json::from_slice(&self.body).ok().filter(|_| success).ok_or_else(|| self.text())
    }

    /// Reads the first line and the headers.
    pub fn read_head(from: &mut impl BufRead) -> io::Result<Self> {
        let mut lines = from.lines();
        let first = lines.next().ok_or(io::ErrorKind::UnexpectedEof)??;
        let words: Vec<_> = first.split(' ').filter(|word| !word.starts_with("HTTP/")).collect();
        let mut message = Self::new(words.join(" "));
        while let Some((name, value)) =
            lines.next().transpose()?.unwrap_or_default().split_once(':')
        {
            message = message.with(&name.to_lowercase(), value.trim());
        }
        Ok(message)
    }

    /// Writes headers and body after `first`.
    pub fn write(&self, first: String, to: &mut impl Write) -> io::Result<()> {
        let mut head = first + "\r\n";
        for (name, value) in &self.headers {
            head.extend([name, ": ", value, "\r\n"]);
        }
        to.write_all((head + "\r\n").as_bytes())?;
        to.write_all(&self.body)
    }

    pub fn send(&self, address: SocketAddr, wait: Duration) -> Self {
        let stream = TcpStream::connect(address);
        self.exchange(
            stream.and_then(|stream| stream.set_read_timeout(Some(wait)).map(|()| stream)),
        )
    }

    pub fn send_to_socket(&self, path: &Path, wait: Duration) -> Self {
        let stream = UnixStream::connect(path);
        self.exchange(
            stream.and_then(|stream| stream.set_read_timeout(Some(wait)).map(|()| stream)),
        )
    }

    /// A server may respond before it has read the request's body, and then reset the connection, as SeaweedFS does with a
    /// failed condition. It may also leave the connection open. So a response ends at its stated length.
    fn exchange(&self, stream: io::Result<impl Read + Write>) -> Self {
        let response = stream.and_then(|mut stream| {
            let sent = self.write(
                format!("{} HTTP/1.1\r\nhost: localhost\r\nconnection: close", self.line),
                &mut stream,
            );
            let mut stream = BufReader::new(stream);
            let mut response =
                Self::read_head(&mut stream).map_err(|error| sent.err().unwrap_or(error))?;
            if response.header("transfer-encoding") == Some("chunked") {
                response.headers.retain(|(name, _)| name != "transfer-encoding");
                return Ok(response.with_body(read_chunks(&mut stream)?));
            }
            if self.line.starts_with("HEAD ") || matches!(response.status(), 204 | 304) {
                return Ok(response);
            }
            let length = response.header("content-length").and_then(|length| length.parse().ok());
            stream.take(length.unwrap_or(u64::MAX)).read_to_end(&mut response.body)?;
            Ok(response)
        });
        response.unwrap_or_else(|error| Self::new(format!("no response: {error}")))
    }
}

fn read_chunks(from: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let mut line = String::new();
        from.read_line(&mut line)?;
        let length = usize::from_str_radix(line.trim(), 16).map_err(io::Error::other)?;
        if length == 0 {
            return Ok(body);
        }
        let start = body.len();
        body.resize(start + length, 0);
        from.read_exact(&mut body[start..])?;
        from.read_line(&mut line)?;
    }
}

/// A loopback address that nothing else uses. So a port that is free on it stays free while a node restarts.
pub fn own_host() -> Ipv4Addr {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let count = COUNT.fetch_add(1, Ordering::Relaxed);
    let byte = |number: u32| (number % 250 + 1) as u8;
    Ipv4Addr::new(127, byte(std::process::id()), byte(count / 250), byte(count))
}

/// Two free ports on an address of their own.
pub fn free_addresses() -> io::Result<[SocketAddr; 2]> {
    let host = own_host();
    let (one, other) = (TcpListener::bind((host, 0))?, TcpListener::bind((host, 0))?);
    Ok([one.local_addr()?, other.local_addr()?])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn early_response_survives_the_reset() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            let mut stream = listener.accept().unwrap().0;
            stream.read_exact(&mut [0]).unwrap();
            stream.write_all(b"HTTP/1.0 412 Failed\r\ncontent-length: 2\r\n\r\nno").unwrap();
        });
        let request = Message::new("PUT /object").with_body(vec![0; 8 << 20]);
        assert_eq!(request.send(address, Duration::from_secs(60)).text(), "412 Failed no");
    }

    #[test]
    fn complete_response_needs_no_close() {
        for (method, response, text) in [
            ("GET", "200 OK\r\ncontent-length: 2\r\n\r\nhi", "200 OK hi"),
            ("HEAD", "200 OK\r\ncontent-length: 2\r\n\r\n", "200 OK "),
            ("DELETE", "204 Gone\r\n\r\n", "204 Gone "),
        ] {
            let (ours, mut theirs) = UnixStream::pair().unwrap();
            write!(theirs, "HTTP/1.1 {response}unread").unwrap();
            // A read that would wait for the close fails at once.
            ours.set_nonblocking(true).unwrap();
            assert_eq!(Message::new(format!("{method} /object")).exchange(Ok(ours)).text(), text);
        }
    }
}
