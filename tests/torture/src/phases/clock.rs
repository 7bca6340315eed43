//! Wall clocks jump by up to an hour, one node at a time, by libfaketime. Timers are monotonic and do not jump.
//! Timestamps in the ledger must not go back.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rand::RngExt as _;

use super::Outcome;
use crate::host::{library, text};
use crate::trouble::{Result, Trouble, harness};
use crate::world::World;

pub const LIBRARY: &str = "libfaketimeMT.so.1";
/// Largest jump in either direction, seconds.
const JUMP_MAX_S: i64 = 3_600;
const WRITES_MAX: u64 = 2_000;
/// Longest time until the library reads its file again.
const NOTICED_WITHIN: Duration = Duration::from_secs(3);

/// Every node runs with the library during the phase, and is restarted before and after it.
pub async fn run(world: &mut World, count: u64, outcome: &mut Outcome) -> Result<()> {
    let library = text(&library(LIBRARY)?).to_owned();
    for place in world.cluster.running() {
        let file = offset_file(world, place);
        std::fs::write(&file, "+0\n")?;
        let environment = [
            ("LD_PRELOAD", library.as_str()),
            ("FAKETIME_TIMESTAMP_FILE", text(&file)),
            ("FAKETIME_CACHE_DURATION", "1"),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
            ("DONT_FAKE_MONOTONIC", "1"),
        ];
        let environment = environment.map(|(name, value)| (name.to_owned(), value.to_owned()));
        world.cluster.node_mut(place)?.environment.extend(environment);
        restart(world, place).await?;
    }
    while outcome.injected < count {
        world.some_load(WRITES_MAX).await?;
        let (what, place) = world.victim(outcome.injected.is_multiple_of(2)).await?;
        // The first jump is looked for: an hour ahead, on the leader, which gives the timestamps.
        let offset_s = match outcome.injected {
            0 => JUMP_MAX_S,
            _ => world.rng.random_range(-JUMP_MAX_S..=JUMP_MAX_S),
        };
        world.record().listen();
        std::fs::write(offset_file(world, place), format!("{offset_s:+}\n"))?;
        tokio::time::sleep(NOTICED_WITHIN).await;
        world.load.grows_by(100).await?;
        if outcome.injected == 0 {
            must_show(world, place).await?;
        }
        let silence = world.recovered().await?;
        outcome.event(format!("{what}, by up to an hour"), 1, silence);
    }
    for place in world.cluster.running() {
        let node = world.cluster.node_mut(place)?;
        node.environment.retain(|(name, _)| !name.contains("FAKE") && name != "LD_PRELOAD");
        restart(world, place).await?;
    }
    Ok(())
}

fn offset_file(world: &World, place: u64) -> std::path::PathBuf {
    world.cluster.directory.join(format!("place-{place}.clock"))
}

async fn restart(world: &mut World, place: u64) -> Result<()> {
    world.cluster.node_mut(place)?.terminate().await?;
    world.cluster.start_node(place)?;
    world.cluster.ready_node(place).await
}

/// Fails if the node's clock did not jump, or if the newest entry has the time of the jump: a cluster's time is that of most
/// clocks.
async fn must_show(world: &World, jumped: u64) -> Result<()> {
    let client = world.patient_client(jumped)?;
    let failed = |error: scribe_client::Error| Trouble::Harness(error.to_string());
    let members = client.members().await.map_err(failed)?;
    let ahead = members.iter().filter_map(|member| member.clock_ahead_ms).max().unwrap_or_default();
    if ahead < (JUMP_MAX_S - 60) * 1_000 {
        return harness(format!(
            "after a jump by {JUMP_MAX_S} s clocks are at most {ahead} ms ahead: there was no jump"
        ));
    }
    let size = client.ledger().await.map_err(failed)?.tree_size;
    let entry = client.entry(size - 1).send().await.map_err(failed)?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let off_ms = entry.timestamp_ms.abs_diff(now.as_millis() as u64);
    match off_ms < 60_000 {
        true => Ok(()),
        false => Err(Trouble::Violation(format!(
            "one clock of three jumped by {JUMP_MAX_S} s, and the newest entry is {off_ms} ms off"
        ))),
    }
}
