//! Every packet is late, and packets overtake each other: followers lag, elections are slow, and answers come after
//! their timeout.

use std::time::Duration;

use rand::RngExt as _;

use super::Outcome;
use crate::slow::Slow;
use crate::trouble::{Result, harness};
use crate::world::World;

const WRITES_MAX: u64 = 2_000;
/// Writes that must be acknowledged while the network is slow.
const SERVED_MIN: u64 = 100;
/// Longest delay of a packet in one direction, milliseconds. The last is close to the election timeout.
const DELAYS_MS: [u64; 3] = [5, 50, 300];

pub async fn run(world: &mut World, count: u64, outcome: &mut Outcome) -> Result<()> {
    for delay_ms in DELAYS_MS.into_iter().cycle() {
        if outcome.injected >= count {
            break;
        }
        world.some_load(WRITES_MAX).await?;
        world.record().listen();
        let seed = world.rng.random();
        let slow = Slow::begin(&world.cluster.network, seed, delay_ms)?;
        let lasts = Duration::from_millis(world.rng.random_range(500..3_000));
        tokio::time::sleep(lasts).await;
        world.load.grows_by(SERVED_MIN).await?;
        let (carried, overtaken) = slow.end()?;
        if overtaken == 0 {
            return harness(format!(
                "of {carried} packets none was overtaken, so there was no fault"
            ));
        }
        let silence = world.recovered().await?;
        outcome.count("packets overtaken", overtaken);
        outcome.event(format!("up to {delay_ms} ms late"), 1, silence);
    }
    Ok(())
}
