//! Syncs take seconds: strace delays each `fdatasync` and `fsync`. On all nodes at once, that makes commits as slow.

use std::process::{Command, Stdio};
use std::time::Duration;

use rand::RngExt as _;

use super::Outcome;
use crate::host::text;
use crate::trouble::{Result, harness};
use crate::world::World;

const WRITES_MAX: u64 = 1_000;
/// Longer than the longest delay and the start of strace.
const LASTS: Duration = Duration::from_secs(5);

/// All nodes and the leader, in turn.
pub async fn run(world: &mut World, count: u64, outcome: &mut Outcome) -> Result<()> {
    let log = world.cluster.directory.join("slow-syncs");
    while outcome.injected < count {
        world.some_load(WRITES_MAX).await?;
        let (what, places) = match outcome.injected.is_multiple_of(2) {
            true => ("all", world.cluster.running()),
            false => ("leader", vec![world.cluster.leader().await?]),
        };
        let delay_us = world.rng.random_range(1_500_000..3_000_000);
        let mut command = Command::new("strace");
        command.args(["-f", "-qq", "-o", text(&log), "-e", "trace=fdatasync,fsync"]);
        command.args(["-e", &format!("inject=fdatasync,fsync:delay_enter={delay_us}")]);
        for place in places {
            command.args(["-p", &world.cluster.node(place)?.pid()?.to_string()]);
        }
        world.record().listen();
        let mut strace = command.stdin(Stdio::null()).stderr(Stdio::null()).spawn()?;
        tokio::time::sleep(LASTS).await;
        strace.kill()?;
        strace.wait()?;
        let delayed = std::fs::read_to_string(&log)?.matches("(DELAYED)").count() as u64;
        if delayed == 0 {
            return harness("no sync was delayed, so there was no fault");
        }
        let silence = world.recovered().await?;
        outcome.count("syncs delayed", delayed);
        outcome.event(what, 1, silence);
    }
    Ok(())
}
