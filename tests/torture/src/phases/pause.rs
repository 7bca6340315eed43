//! Processes stand still (SIGSTOP) and go on: a leader that does not know its successor, a read that began in an old
//! term.

use std::time::Duration;

use rand::RngExt as _;

use super::Outcome;
use crate::trouble::{Result, harness};
use crate::world::World;

const WRITES_MAX: u64 = 2_000;

/// Stops the leader every second time, a follower otherwise.
pub async fn run(world: &mut World, count: u64, outcome: &mut Outcome) -> Result<()> {
    while outcome.injected < count {
        world.some_load(WRITES_MAX).await?;
        let (what, place) = world.victim(outcome.injected.is_multiple_of(2)).await?;
        world.record().listen();
        world.cluster.node_mut(place)?.pause()?;
        let lasts = Duration::from_millis(world.rng.random_range(100..4_000));
        tokio::time::sleep(lasts).await;
        let state = world.cluster.node(place)?.kernel_state()?;
        if state != 'T' {
            return harness(format!("a stopped process is in state {state}"));
        }
        world.cluster.node_mut(place)?.resume()?;
        let silence = world.recovered().await?;
        outcome.event(what, 1, silence);
    }
    Ok(())
}
