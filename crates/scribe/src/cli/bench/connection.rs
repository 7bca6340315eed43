//! One HTTP/1.1 connection of the load generator.
//!
//! It reads only what shows the end of an answer: the status, `content-length`, `transfer-encoding: chunked` and
//! `connection: close`. Bodies are skipped; their last bytes are kept for messages.

use std::io;
use std::mem::MaybeUninit;
use std::net::SocketAddr;

use httparse::{ParserConfig, Status};
use scribe_http::http::TlsTarget;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;

const BUFFER_LENGTH: usize = 32 * 1_024;
const HEAD_LENGTH_MAX: usize = 16 * 1_024;
/// A node sends far fewer, but a proxy may add its own.
const HEADERS_MAX: usize = 100;
/// Longest wait for a connection or an answer.
const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(60);
const TAIL_LENGTH: usize = 512;
/// Longer requests are written while the answer is read: otherwise both sides could wait for each other.
const WRITE_ALONE_MAX: usize = 64 * 1_024;

#[derive(Debug, Clone)]
pub(super) struct Target {
    pub(super) address: SocketAddr,
    pub(super) tls: Option<TlsTarget>,
}

pub(super) struct Connection {
    reader: Reader,
    writer: Box<dyn AsyncWrite + Send + Unpin>,
}

struct Reader {
    stream: Box<dyn AsyncRead + Send + Unpin>,
    buffer: Box<[u8]>,
    /// Unread bytes are `buffer[start..end]`.
    start: usize,
    end: usize,
    tail: Vec<u8>,
}

struct Head {
    status: u16,
    length: Body,
    close: bool,
}

#[derive(Clone, Copy)]
enum Body {
    Length(u64),
    Chunked,
}

async fn in_time<T>(step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let late = |_| {
        io::Error::new(io::ErrorKind::TimedOut, format!("no answer within {} s", TIMEOUT.as_secs()))
    };
    tokio::time::timeout(TIMEOUT, step).await.map_err(late)?
}

impl Connection {
    pub(super) async fn open(target: &Target) -> io::Result<Connection> {
        in_time(Connection::connect(target)).await
    }

    async fn connect(target: &Target) -> io::Result<Connection> {
        let stream = TcpStream::connect(target.address).await?;
        stream.set_nodelay(true)?;
        let (stream, writer): (
            Box<dyn AsyncRead + Send + Unpin>,
            Box<dyn AsyncWrite + Send + Unpin>,
        ) = match &target.tls {
            Some(tls) => {
                let (stream, writer) = tokio::io::split(tls.connect(stream).await?);
                (Box::new(stream), Box::new(writer))
            }
            None => {
                let (stream, writer) = stream.into_split();
                (Box::new(stream), Box::new(writer))
            }
        };
        let buffer = vec![0; BUFFER_LENGTH].into_boxed_slice();
        let reader = Reader { stream, buffer, start: 0, end: 0, tail: Vec::new() };
        Ok(Connection { reader, writer })
    }

    /// Sends a complete request, reads the whole answer and returns its status. [`Connection::tail`] then has the end
    /// of the body, if `keep_tail` is set or the server refused.
    pub(super) async fn exchange(&mut self, request: &[u8], keep_tail: bool) -> io::Result<u16> {
        in_time(self.ask(request, keep_tail)).await
    }

    async fn ask(&mut self, request: &[u8], keep_tail: bool) -> io::Result<u16> {
        let (status, close) = if request.len() <= WRITE_ALONE_MAX {
            self.writer.write_all(request).await?;
            self.writer.flush().await?;
            self.reader.answer(keep_tail).await?
        } else {
            let (writer, reader) = (&mut self.writer, &mut self.reader);
            let write = async {
                writer.write_all(request).await?;
                writer.flush().await
            };
            let (written, answered) = tokio::join!(write, reader.answer(keep_tail));
            // A server that refuses early may close before the request is written. Its answer says more.
            let answer = answered?;
            written?;
            answer
        };
        if close && (200..300).contains(&status) {
            return Err(io::Error::other("the server does not keep connections alive"));
        }
        Ok(status)
    }

    pub(super) fn tail(&self) -> &[u8] {
        &self.reader.tail
    }
}

impl Reader {
    async fn answer(&mut self, keep_tail: bool) -> io::Result<(u16, bool)> {
        self.tail.clear();
        let head = loop {
            let head = self.parse("head", parse_head).await?;
            // The real answer follows a 1xx answer.
            if head.status >= 200 {
                break head;
            }
        };
        let keep = keep_tail || head.status >= 300;
        match head.length {
            Body::Length(length) => self.skip(length, keep).await?,
            Body::Chunked => loop {
                let length = self.parse("chunk length", parse_chunk_length).await?;
                if length == 0 {
                    while !self.line().await?.is_empty() {}
                    break;
                }
                self.skip(length, keep).await?;
                self.line().await?.is_empty().ok_or_else(|| malformed("end of chunk"))?;
            },
        }
        Ok((head.status, head.close))
    }

    /// Reads until `parser` has a complete value, and consumes its bytes. `what` names the value in errors.
    async fn parse<T>(
        &mut self,
        what: &str,
        parser: impl Fn(&[u8]) -> io::Result<Status<(usize, T)>>,
    ) -> io::Result<T> {
        loop {
            let unread = &self.buffer[self.start..self.end];
            if let Status::Complete((length, value)) = parser(unread)? {
                self.start += length;
                return Ok(value);
            }
            if unread.len() >= HEAD_LENGTH_MAX {
                return Err(malformed(what));
            }
            self.fill().await?;
        }
    }

    async fn line(&mut self) -> io::Result<Vec<u8>> {
        loop {
            let unread = &self.buffer[self.start..self.end];
            if let Some(at) = unread.iter().position(|byte| *byte == b'\n') {
                let line = unread[..at].strip_suffix(b"\r").unwrap_or(&unread[..at]).to_vec();
                self.start += at + 1;
                return Ok(line);
            }
            if unread.len() >= HEAD_LENGTH_MAX {
                return Err(malformed("line"));
            }
            self.fill().await?;
        }
    }

    async fn skip(&mut self, mut length: u64, keep_tail: bool) -> io::Result<()> {
        while length > 0 {
            if self.start == self.end {
                self.fill().await?;
            }
            let here = (self.end - self.start).min(usize::try_from(length).unwrap_or(usize::MAX));
            if keep_tail {
                let bytes = &self.buffer[self.start..self.start + here];
                self.tail.extend_from_slice(&bytes[here.saturating_sub(TAIL_LENGTH)..]);
                let excess = self.tail.len().saturating_sub(TAIL_LENGTH);
                self.tail.drain(..excess);
            }
            self.start += here;
            length -= here as u64;
        }
        Ok(())
    }

    /// Reads more bytes. Moves the unread ones to the front if the buffer is full.
    async fn fill(&mut self) -> io::Result<()> {
        if self.start == self.end {
            (self.start, self.end) = (0, 0);
        } else if self.end == self.buffer.len() {
            self.buffer.copy_within(self.start..self.end, 0);
            (self.start, self.end) = (0, self.end - self.start);
        }
        match self.stream.read(&mut self.buffer[self.end..]).await? {
            0 => Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                "the server closed the connection",
            )),
            read => {
                self.end += read;
                Ok(())
            }
        }
    }
}

fn parse_chunk_length(bytes: &[u8]) -> io::Result<Status<(usize, u64)>> {
    httparse::parse_chunk_size(bytes).map_err(|_| malformed("chunk length"))
}

fn parse_head(bytes: &[u8]) -> io::Result<Status<(usize, Head)>> {
    // Left uninitialized, because this runs for every request of a measurement.
    let mut headers = [MaybeUninit::uninit(); HEADERS_MAX];
    let mut response = httparse::Response::new(&mut []);
    let parsed = ParserConfig::default().parse_response_with_uninit_headers(
        &mut response,
        bytes,
        &mut headers,
    );
    let head_length = match parsed {
        Ok(Status::Complete(length)) => length,
        Ok(Status::Partial) => return Ok(Status::Partial),
        Err(httparse::Error::Version | httparse::Error::Status) => {
            return Err(malformed("status line"));
        }
        Err(_) => return Err(malformed("head")),
    };
    let status = response.code.ok_or_else(|| malformed("status line"))?;
    let mut length = match status {
        100..200 | 204 | 304 => Some(Body::Length(0)),
        _ => None,
    };
    let mut close = false;
    for httparse::Header { name, value } in response.headers.iter() {
        if name.eq_ignore_ascii_case("content-length") {
            let number = std::str::from_utf8(value).ok().and_then(|text| text.parse().ok());
            length = Some(Body::Length(number.ok_or_else(|| malformed("content-length"))?));
        } else if name.eq_ignore_ascii_case("transfer-encoding")
            && value.eq_ignore_ascii_case(b"chunked")
        {
            length = Some(Body::Chunked);
        } else if name.eq_ignore_ascii_case("connection") && value.eq_ignore_ascii_case(b"close") {
            close = true;
        }
    }
    let length = length.ok_or_else(|| malformed("body: neither content-length nor chunked"))?;
    Ok(Status::Complete((head_length, Head { status, length, close })))
}

fn malformed(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the answer has a malformed {what}"))
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// Answers one request with `pieces`, each flushed. Returns the status and tail that the connection reads.
    async fn answer_to(pieces: &'static [&'static str]) -> (io::Result<u16>, Vec<u8>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = [0; 4];
            stream.read_exact(&mut request).await.unwrap();
            for piece in pieces {
                stream.write_all(piece.as_bytes()).await.unwrap();
                stream.flush().await.unwrap();
                tokio::task::yield_now().await;
            }
        });
        let target = Target { address, tls: None };
        let mut connection = Connection::open(&target).await.unwrap();
        let status = connection.exchange(b"ping", true).await;
        server.await.unwrap();
        (status, connection.tail().to_vec())
    }

    #[tokio::test]
    async fn answer_ends_at_its_declared_length() {
        let (status, tail) =
            answer_to(&["HTTP/1.1 201 Cre", "ated\r\nContent-Length: 5\r", "\n\r\nhel", "lo"])
                .await;
        assert_eq!((status.unwrap(), tail.as_slice()), (201, &b"hello"[..]));

        let (status, tail) = answer_to(&[
            "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n",
            "5\r\nhel",
            "lo\r\n6;x=y\r\n world\r\n0\r\n\r\n",
        ])
        .await;
        assert_eq!((status.unwrap(), tail.as_slice()), (200, &b"hello world"[..]));
    }

    #[tokio::test]
    async fn malformed_answers_are_errors() {
        for pieces in [
            &["nonsense\r\n\r\n"][..],
            &["HTTP/1.1 200 OK\r\n\r\n"],
            &["HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhel"],
            &["HTTP/1.1 200 OK\r\ncontent-length: x\r\n\r\n"],
            &["HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\nzz\r\n"],
            &["HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 0\r\n\r\n"],
            &[],
        ] {
            assert!(answer_to(pieces).await.0.is_err(), "{pieces:?}");
        }
    }

    #[tokio::test]
    async fn only_the_tail_of_a_long_body_is_kept() {
        let (status, tail) = answer_to(Box::leak(Box::new([
            "HTTP/1.1 400 Bad\r\ncontent-length: 2000\r\n\r\n",
            Box::leak("x".repeat(1_990).into_boxed_str()),
            "0123456789",
        ])))
        .await;
        assert_eq!((status.unwrap(), tail.len()), (400, TAIL_LENGTH));
        assert!(tail.ends_with(b"x0123456789"));
    }
}
