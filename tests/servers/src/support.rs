//! A node with its HTTP API on a free port, and a client that sends exactly the bytes of a test.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use scribe_http::http;
use scribe_http::http::options::HttpOptions;
use scribe_node::node::Node;
use scribe_node::node::options::NodeOptions;
use scribe_nodes::test_ledger::finish;
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// Longest value that the test servers accept.
pub const VALUE_LENGTH_MAX: usize = 1 << 20;
const ANY_PORT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

pub struct TestServer {
    pub addr: SocketAddr,
    pub node: Node,
    stop: Option<oneshot::Sender<()>>,
    served: JoinHandle<std::io::Result<()>>,
    /// The node's directory, if the server started the node.
    dir: Option<TempDir>,
}

/// Stops the server, and the node if the server started it.
impl Drop for TestServer {
    fn drop(&mut self) {
        self.begin_stop();
        finish(async {
            (&mut self.served).await.unwrap().unwrap();
            if self.dir.is_some() {
                self.node.shutdown().await;
            }
        });
    }
}

impl TestServer {
    /// Starts a node in a new directory, and its server.
    pub async fn start() -> TestServer {
        TestServer::start_with(HttpOptions::default()).await
    }

    /// As [`TestServer::start`], with these options. The address is always a free port.
    pub async fn start_with(options: HttpOptions) -> TestServer {
        let dir = TempDir::new().unwrap();
        let node_options = NodeOptions {
            data_dir: dir.path().join("data"),
            key_dir: dir.path().join("keys"),
            value_length_max: VALUE_LENGTH_MAX,
            publish_interval_ms: 50,
            ..NodeOptions::default()
        };
        let node = Node::start(node_options).await.unwrap();
        let mut server = TestServer::serve(node, ANY_PORT, options).await;
        server.dir = Some(dir);
        server
    }

    /// Serves a running node on a free port. The node runs on when the server stops.
    pub async fn over(node: &Node) -> TestServer {
        TestServer::over_with(node, HttpOptions::default()).await
    }

    /// As [`TestServer::over`], with these options.
    pub async fn over_with(node: &Node, options: HttpOptions) -> TestServer {
        TestServer::serve(node.clone(), ANY_PORT, options).await
    }

    /// As [`TestServer::over`], for other machines, too.
    pub async fn over_at(node: &Node, addr: SocketAddr) -> TestServer {
        let options = HttpOptions { any_host: true, ..HttpOptions::default() };
        TestServer::serve(node.clone(), addr, options).await
    }

    async fn serve(node: Node, addr: SocketAddr, options: HttpOptions) -> TestServer {
        let options = HttpOptions { addr, value_length_max: VALUE_LENGTH_MAX, ..options };
        let listener = http::bind(&options).await.unwrap();
        let addr = listener.local_addr();
        let (stop, stopped) = oneshot::channel::<()>();
        let serving = node.clone();
        let served = tokio::spawn(async move {
            let stopped = async {
                let _ = stopped.await;
            };
            http::serve(listener, serving, options, stopped).await
        });
        TestServer { addr, node, stop: Some(stop), served, dir: None }
    }

    pub fn begin_stop(&mut self) {
        drop(self.stop.take());
    }

    pub async fn connect(&self) -> Connection {
        Connection::open(self.addr).await
    }

    /// Sends one request on a new connection. `Some` body, even empty, is sent with its length.
    pub async fn send(
        &self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: Option<&[u8]>,
    ) -> Reply {
        let mut connection = self.connect().await;
        connection.write(&request(method, target, headers, body)).await;
        connection.reply(method == "HEAD").await
    }

    pub async fn get(&self, target: &str) -> Reply {
        self.send("GET", target, &[], None).await
    }

    pub async fn put(&self, target: &str, value: &[u8]) -> Reply {
        self.send("PUT", target, &[], Some(value)).await
    }

    pub async fn post(&self, target: &str, body: &Value) -> Reply {
        let headers = [("content-type", "application/json")];
        self.send("POST", target, &headers, Some(body.to_string().as_bytes())).await
    }

    /// Writes a value; its leaf index.
    pub async fn must_put(&self, key: &str, value: &[u8]) -> u64 {
        let reply = self.put(&format!("/v1/keys/{key}"), value).await;
        assert_eq!(reply.status, 201, "{}", reply.text());
        reply.json()["index"].as_u64().unwrap()
    }
}

pub fn request(
    method: &str,
    target: &str,
    headers: &[(&str, &str)],
    body: Option<&[u8]>,
) -> Vec<u8> {
    let mut bytes = format!("{method} {target} HTTP/1.1\r\nhost: localhost\r\n").into_bytes();
    for (name, value) in headers {
        bytes.extend_from_slice(format!("{name}: {value}\r\n").as_bytes());
    }
    if let Some(body) = body {
        bytes.extend_from_slice(format!("content-length: {}\r\n", body.len()).as_bytes());
    }
    bytes.extend_from_slice(b"\r\n");
    bytes.extend_from_slice(body.unwrap_or_default());
    bytes
}

pub fn chunk(data: &[u8]) -> Vec<u8> {
    let mut bytes = format!("{:x}\r\n", data.len()).into_bytes();
    bytes.extend_from_slice(data);
    bytes.extend_from_slice(b"\r\n");
    bytes
}

/// A connection on which a test sends raw bytes.
pub struct Connection {
    pub stream: TcpStream,
    buffer: Vec<u8>,
}

impl Connection {
    pub async fn open(addr: SocketAddr) -> Connection {
        let stream = TcpStream::connect(addr).await.unwrap();
        stream.set_nodelay(true).unwrap();
        Connection { stream, buffer: Vec::new() }
    }

    pub async fn write(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.unwrap();
    }

    async fn fill(&mut self) -> bool {
        let mut piece = [0; 16 * 1024];
        match self.stream.read(&mut piece).await {
            Ok(0) | Err(_) => false,
            Ok(read) => {
                self.buffer.extend_from_slice(&piece[..read]);
                true
            }
        }
    }

    /// Reads up to and including `end`. `None`: the server closed the connection first.
    pub async fn read_until(&mut self, end: &[u8]) -> Option<Vec<u8>> {
        loop {
            if let Some(at) = self.buffer.windows(end.len()).position(|window| window == end) {
                let rest = self.buffer.split_off(at + end.len());
                return Some(std::mem::replace(&mut self.buffer, rest));
            }
            if !self.fill().await {
                return None;
            }
        }
    }

    async fn read_exactly(&mut self, length: usize) -> Option<Vec<u8>> {
        while self.buffer.len() < length {
            if !self.fill().await {
                return None;
            }
        }
        let rest = self.buffer.split_off(length);
        Some(std::mem::replace(&mut self.buffer, rest))
    }

    pub async fn head(&mut self) -> Reply {
        let head = self.read_until(b"\r\n\r\n").await.expect("a reply");
        let head = String::from_utf8_lossy(&head).into_owned();
        let mut lines = head.lines();
        let status = lines.next().unwrap().split(' ').nth(1).unwrap().parse().unwrap();
        let headers = lines
            .filter_map(|line| line.split_once(": "))
            .map(|(name, value)| (name.to_ascii_lowercase(), value.to_owned()))
            .collect();
        Reply { status, headers, body: Vec::new() }
    }

    /// Reads the next chunk of a chunked body. `None` is its end; an error means that the server cut it off.
    #[expect(clippy::result_unit_err, reason = "there is one way to fail")]
    pub async fn chunk(&mut self) -> Result<Option<Vec<u8>>, ()> {
        let line = self.read_until(b"\r\n").await.ok_or(())?;
        let length = std::str::from_utf8(&line).unwrap().trim();
        let length = usize::from_str_radix(length, 16).unwrap();
        let mut data = self.read_exactly(length + 2).await.ok_or(())?;
        data.truncate(length);
        Ok((length > 0).then_some(data))
    }

    pub async fn reply(&mut self, bodiless: bool) -> Reply {
        let mut reply = self.head().await;
        if bodiless || reply.status == 304 || reply.status < 200 {
            return reply;
        }
        if let Some(length) = reply.header("content-length") {
            let length = length.parse().unwrap();
            reply.body = self.read_exactly(length).await.expect("the whole body");
        } else if reply.header("transfer-encoding") == Some("chunked") {
            while let Some(data) = self.chunk().await.expect("the whole body") {
                reply.body.extend_from_slice(&data);
            }
        }
        reply
    }

    /// Waits until the server closes. Returns `false` if it sent more bytes.
    pub async fn closes(&mut self) -> bool {
        while self.fill().await {}
        self.buffer.is_empty()
    }
}

#[derive(Debug)]
pub struct Reply {
    pub status: u16,
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

impl Reply {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(given, _)| given == name).map(|(_, value)| value.as_str())
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body)
            .unwrap_or_else(|error| panic!("{error}: {} {}", self.status, self.text()))
    }

    pub fn lines(&self) -> Vec<Value> {
        self.body
            .split(|byte| *byte == b'\n')
            .filter(|line| !line.is_empty())
            .map(|line| serde_json::from_slice(line).unwrap())
            .collect()
    }

    /// Checks that this is a problem document with this status and code, and returns it.
    #[track_caller]
    pub fn problem(&self, status: u16, code: &str) -> Value {
        assert_eq!(self.status, status, "{}", self.text());
        assert_eq!(self.header("content-type"), Some("application/problem+json"));
        let problem = self.json();
        assert_eq!(problem["code"], code, "{problem}");
        assert_eq!(problem["status"], status);
        assert_eq!(problem["type"], format!("urn:scribe-ledger:problem:{code}"));
        assert!(problem["detail"].as_str().is_some_and(|detail| !detail.is_empty()));
        problem
    }
}
