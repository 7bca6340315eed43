//! Sends bodies to a stream, and reads the stored events.

use std::io::Write as _;

use scribe_node::node::Node;
use scribe_proof::index::LeafIndex;
use scribe_proof::leaf::Leaf;
use serde_json::Value;

use crate::support::{Reply, TestServer};

pub type Headers<'a> = &'a [(&'a str, &'a str)];

pub const PROTOBUF: Headers<'_> = &[("content-type", "application/x-protobuf")];

pub async fn post(server: &TestServer, key: &str, headers: Headers<'_>, body: &[u8]) -> Reply {
    server.send("POST", &format!("/v1/streams/{key}"), headers, Some(body)).await
}

#[track_caller]
pub fn ok(reply: Reply) -> Value {
    assert_eq!(reply.status, 200, "{}", reply.text());
    reply.json()
}

/// All versions of a key, oldest first.
pub fn stored(node: &Node, key: &str) -> Vec<Vec<u8>> {
    let entries =
        (0..node.base().applied_size().get()).map(|index| node.entry(LeafIndex::new(index)));
    let entries = entries.map(|entry| entry.unwrap().unwrap());
    let own = entries.filter(|entry| Leaf::parse(&entry.leaf).unwrap().key == key.as_bytes());
    own.map(|entry| entry.value().to_vec()).collect()
}

pub fn stored_text(node: &Node, key: &str) -> Vec<String> {
    stored(node, key).into_iter().map(|value| String::from_utf8(value).unwrap()).collect()
}

pub fn gzip(body: &[u8], mtime: u32) -> Vec<u8> {
    let mut compressor =
        flate2::GzBuilder::new().mtime(mtime).write(Vec::new(), flate2::Compression::fast());
    compressor.write_all(body).unwrap();
    compressor.finish().unwrap()
}

/// A field of protobuf that holds a message or a string.
pub fn field(number: u8, content: &[u8]) -> Vec<u8> {
    let mut bytes = vec![number << 3 | 2];
    prost::encode_length_delimiter(content.len(), &mut bytes).unwrap();
    [&bytes, content].concat()
}

pub async fn assert_metric(server: &TestServer, line: &str) {
    let metrics = server.get("/metrics").await.text();
    assert!(metrics.lines().any(|found| found == line), "{line}\n{metrics}");
}
