//! Shared read barriers: many readers wait for one round with the other voters.
//!
//! A round serves only the readers that were waiting when it *started*. Later readers wait for the next round.

use std::time::Duration;

use crate::world::task::spawn;
use tokio::sync::{mpsc, oneshot};

use super::{ConsensusError, ConsensusNode};

const ROUND_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

type Waiter = oneshot::Sender<Result<(), ConsensusError>>;

/// A handle to the barrier task.
#[derive(Debug, Clone)]
pub(crate) struct ReadBarrier {
    sender: mpsc::UnboundedSender<Waiter>,
}

impl ReadBarrier {
    /// Starts the task, which ends when every handle is dropped. Request limits bound the number of waiting readers.
    pub(crate) fn start(consensus: ConsensusNode) -> Self {
        let (sender, mut receiver) = mpsc::unbounded_channel::<Waiter>();
        spawn(async move {
            let mut waiters = Vec::new();
            loop {
                if waiters.is_empty() && receiver.recv_many(&mut waiters, usize::MAX).await == 0 {
                    return;
                }
                // A slow round is started again: its leader may be gone.
                let round = tokio::time::timeout(ROUND_TIMEOUT, consensus.read_barrier()).await;
                let round = round.unwrap_or_else(|_| {
                    Err(ConsensusError::Unavailable("a read barrier took too long".to_owned()))
                });
                match round {
                    // No leader now: retry for all waiting readers, new ones included. Each has its own deadline.
                    Err(
                        ConsensusError::NotLeader { .. }
                        | ConsensusError::NoQuorum
                        | ConsensusError::Unavailable(_),
                    ) if !consensus.is_alone() => {
                        tokio::time::sleep(RETRY_PAUSE).await;
                        waiters.retain(|waiter| !waiter.is_closed());
                        while let Ok(waiter) = receiver.try_recv() {
                            waiters.push(waiter);
                        }
                    }
                    result => {
                        for waiter in waiters.drain(..) {
                            drop(waiter.send(result.clone()));
                        }
                    }
                }
            }
        });
        Self { sender }
    }

    /// Waits until everything committed before this call is applied on this node.
    pub(crate) async fn wait(&self) -> Result<(), ConsensusError> {
        let (sender, receiver) = oneshot::channel();
        let stopped = || ConsensusError::Stopped("the node is shutting down".to_owned());
        self.sender.send(sender).map_err(|_| stopped())?;
        receiver.await.unwrap_or_else(|_| Err(stopped()))
    }
}
