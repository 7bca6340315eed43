//! A stopped ledger with entries of every kind, and its exports, for tests of the audit.

use std::path::PathBuf;

use bytes::Bytes;
use scribe_audit::observers::audit::{AuditError, AuditOptions, AuditReport, directory, tiles};
use scribe_node::node::{Condition, Node, Operation, Transaction, WriteKind, Writer};
use scribe_proof::leaf::Metadata;
use scribe_proof::policy::Policy;
use scribe_proof::{SignedCheckpoint, TreeSize};

use crate::processes::{command, ok};
use crate::support::TestServer;
use crate::test_ledger::{TestLedger, append_all, delete, policy, put, wait_until};

pub struct Kept {
    pub ledger: TestLedger,
    pub policy: Policy,
    /// Oldest first.
    pub checkpoints: Vec<SignedCheckpoint>,
}

impl Kept {
    /// Makes sealed segments, an open one, tombstones, transactions, binary values and published tree heads. Exports
    /// twice, so that stale partial tiles exist.
    pub async fn make() -> Kept {
        let ledger = TestLedger::start().await;
        let server = TestServer::over(&ledger.node).await;
        let url = format!("http://{}", server.addr);
        let mut checkpoints = Vec::new();
        for round in 0..3u64 {
            fill(&ledger.node, round, [290, 260, 500][round as usize]).await;
            let size = ledger.node.base().applied_size();
            let published = ledger.node.base().publish(size).await.unwrap();
            checkpoints.push(SignedCheckpoint::parse(&published.note).unwrap());
            if round != 1 {
                let export = ["export", "--tiles", "tiles", "--values", "--server", &url];
                ok(&mut command(ledger.directory.path(), &export));
            }
        }
        fill(&ledger.node, 3, 40).await;
        let policy = policy(&ledger.node);
        wait_until(|| ledger.node.sealed_segments() >= 3).await;
        drop(server);
        ledger.node.shutdown().await;
        Kept { ledger, policy, checkpoints }
    }

    pub fn data(&self) -> PathBuf {
        self.ledger.options.data_dir.clone()
    }

    pub fn tiles(&self) -> PathBuf {
        self.ledger.directory.path().join("tiles")
    }

    /// Options with a policy, an early checkpoint and, if wanted, the keys.
    pub fn options(&self, keys: bool) -> AuditOptions {
        AuditOptions {
            policy: Some(self.policy.clone()),
            pinned: self.checkpoints.first().cloned(),
            key_dir: keys.then(|| self.ledger.options.key_dir.clone()),
            skip_index: false,
        }
    }

    pub fn audit_data(&self) -> Result<AuditReport, AuditError> {
        loop {
            match directory::audit(&self.data(), &self.options(true), &|_, _| ()) {
                // Another test's child process may hold the lock between fork and exec.
                Err(AuditError::User { message, .. }) if message.contains("is open") => {
                    std::thread::yield_now();
                }
                outcome => return outcome,
            }
        }
    }

    pub fn audit_tiles(&self) -> Result<AuditReport, AuditError> {
        tiles::audit(&self.tiles(), &self.options(false), &|_, _| ())
    }
}

async fn fill(node: &Node, round: u64, count: u64) {
    let mut writes = Vec::new();
    for n in 0..count {
        let mut write = put(&format!("key {}", n % 50), &format!("round {round} value {n}"));
        match n % 10 {
            0 => write = delete(&format!("key {}", n % 50)),
            1 => {
                let pairs = vec![("unit".to_owned(), n.to_string())];
                let metadata = Metadata::new("application/octet-stream", pairs).unwrap();
                write.key = Bytes::from(vec![0xff, 0, n as u8]);
                write.kind = WriteKind::Put {
                    metadata,
                    value: Bytes::from(vec![n as u8; (n % 97) as usize]),
                };
            }
            2 => write.idempotency_key = Some(format!("{round}/{n}")),
            _ => {}
        }
        writes.push(write);
    }
    append_all(node, writes.into_iter()).await;
    let operations = (0..7).map(|n| Operation::Write {
        key: format!("transaction {round}/{n}").into(),
        kind: put("", &"x".repeat(n)).kind,
        condition: Condition::None,
    });
    let transaction = Transaction {
        operations: operations.collect(),
        idempotency_key: None,
        writer: Writer::Operator(1),
    };
    node.components().writing.append_transaction(transaction).await.unwrap();
    under_conditions(node, round).await;
    assert!(node.base().applied_size() > TreeSize::new(count));
}

/// Appends entries with each kind of previous version: none, in an open segment, in a sealed one.
async fn under_conditions(node: &Node, round: u64) {
    let mut write = put(&format!("once {round}"), "first");
    write.condition = Condition::Absent;
    let first = node.append(write).await.unwrap();
    for key in [format!("once {round}"), "since the first round".to_owned()] {
        let before = node.latest(key.as_bytes(), node.base().applied_size()).unwrap();
        let mut write = put(&key, "next");
        write.condition = match before {
            Some(before) => Condition::Version(before.index),
            None => Condition::Absent,
        };
        let next = node.append(write).await.unwrap();
        assert!(next.index > first.index);
    }
}
