//! One write through each node, repeated until it is acknowledged. Then the node must prove or publish it.

use std::collections::BTreeMap;

use bytes::Bytes;
use scribe_node::node::{AppendError, Appended, Condition, ReadError, Write, WriteKind, Writer};
use scribe_oracle::{ClientId, NodeId, OperationId, Request as Asked, Write as AskedWrite};
use scribe_proof::answer::Found;
use scribe_proof::index::LeafIndex;
use scribe_proof::leaf::Metadata;
use scribe_proof::{AsOf, Question};
use tokio::sync::oneshot::{self, Receiver, error::TryRecvError};

use crate::clients;
use crate::court::Court;
use crate::machine::Machine;
use crate::requests::Request;

/// Client id of these writes.
const PROBE: u64 = 1_000;

/// What a node must do after its write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Then {
    /// Prove that it is its key's latest version.
    Prove,
    /// Show a checkpoint that covers it.
    Publish,
    Nothing,
}

enum Stage {
    Unwritten,
    Writing(Option<OperationId>, Receiver<Result<Appended, AppendError>>),
    Written(LeafIndex),
    Proving(LeafIndex, Receiver<Result<AsOf<Found>, ReadError>>),
    Publishing(LeafIndex, Receiver<Result<(), String>>),
    Passed,
}

pub struct Probes {
    then: Then,
    /// Makes the values differ from those of other rounds.
    round: u64,
    writer: Writer,
    tried: u64,
    /// Each value has at least so many bytes.
    length: usize,
    stages: BTreeMap<u64, Stage>,
    /// The last refusal.
    refused: String,
}

/// The question about a machine's own write.
fn question(id: u64) -> Question {
    Question::latest(format!("probe-{id}").as_bytes())
}

/// A put without a condition.
pub fn put(key: String, value: String, writer: Writer) -> Write {
    Write {
        key: Bytes::from(key),
        kind: WriteKind::Put { metadata: Metadata::default(), value: Bytes::from(value) },
        condition: Condition::None,
        idempotency_key: None,
        writer,
    }
}

impl Probes {
    pub fn new(then: Then, round: u64, writer: Writer) -> Self {
        Self {
            then,
            round,
            writer,
            tried: 0,
            length: 0,
            stages: BTreeMap::new(),
            refused: String::new(),
        }
    }

    pub fn padded(self, length: usize) -> Self {
        Self { length, ..self }
    }

    /// Takes the next step on a machine. Says what its node has not done yet.
    pub fn waiting_for(&mut self, machine: &Machine, court: &Court) -> Option<String> {
        let stage = self.stages.remove(&machine.id).unwrap_or(Stage::Unwritten);
        let stage = self.next(stage, machine, court);
        let missing = match (&stage, self.then) {
            (Stage::Passed, _) => None,
            (Stage::Unwritten | Stage::Writing(..), _) => Some("taken a write"),
            (_, Then::Prove) => Some("proved its write"),
            _ => Some("published its write"),
        };
        self.stages.insert(machine.id, stage);
        missing.map(|missing| format!("{} has not {missing}{}", machine.name, self.refused))
    }

    fn next(&mut self, mut stage: Stage, machine: &Machine, court: &Court) -> Stage {
        let (next, refused) = match &mut stage {
            Stage::Passed => return stage,
            Stage::Unwritten => return self.write(machine, court).unwrap_or(stage),
            Stage::Written(index) => return self.ask(machine, *index).unwrap_or(stage),
            Stage::Writing(operation, receiver) => {
                let said = match receiver.try_recv() {
                    Err(TryRecvError::Empty) => return stage,
                    said => said.unwrap_or(Err(AppendError::UnknownOutcome)),
                };
                let next = match &said {
                    Ok(appended) => (Stage::Written(appended.index), None),
                    Err(error) => (Stage::Unwritten, Some(error.to_string())),
                };
                if let Some(operation) = operation {
                    court.returned(*operation, clients::outcome(said));
                }
                next
            }
            Stage::Proving(index, receiver) => match receiver.try_recv() {
                Err(TryRecvError::Empty) => return stage,
                Err(TryRecvError::Closed) => (Stage::Written(*index), None),
                Ok(Err(error)) => (Stage::Written(*index), Some(error.to_string())),
                Ok(Ok(found)) => {
                    court.proved(machine, &question(machine.id), &found, index.tree_size().get());
                    (Stage::Passed, None)
                }
            },
            Stage::Publishing(index, receiver) => match receiver.try_recv() {
                Err(TryRecvError::Empty) => return stage,
                Err(TryRecvError::Closed) => (Stage::Written(*index), None),
                Ok(Err(error)) => (Stage::Written(*index), Some(error)),
                Ok(Ok(())) => (Stage::Passed, None),
            },
        };
        self.refused = refused.map(|reason| format!(": {reason}")).unwrap_or_default();
        next
    }

    // If the node is gone, the receivers of `write` and `ask` report it.

    fn write(&mut self, machine: &Machine, court: &Court) -> Option<Stage> {
        let inbox = machine.inbox()?;
        self.tried += 1;
        let key = format!("probe-{}", machine.id);
        let value = format!("{:.<1$}", format!("probe {} {}", self.round, self.tried), self.length);
        let asked = Asked::Write(AskedWrite::put(key.clone(), value.as_bytes()));
        let node = Some(NodeId(machine.id));
        let operation =
            court.tell(|checker, at| Ok(checker.invoked(at, ClientId(PROBE), node, asked)));
        let (sender, receiver) = oneshot::channel();
        drop(inbox.send(Request::Write(put(key, value, self.writer), sender)));
        Some(Stage::Writing(operation, receiver))
    }

    fn ask(&self, machine: &Machine, index: LeafIndex) -> Option<Stage> {
        let inbox = machine.inbox()?;
        Some(match self.then {
            Then::Nothing => Stage::Passed,
            Then::Prove => {
                let (sender, receiver) = oneshot::channel();
                drop(inbox.send(Request::Prove(question(machine.id), sender)));
                Stage::Proving(index, receiver)
            }
            Then::Publish => {
                let (sender, receiver) = oneshot::channel();
                drop(inbox.send(Request::Publish(index.tree_size(), sender)));
                Stage::Publishing(index, receiver)
            }
        })
    }
}
