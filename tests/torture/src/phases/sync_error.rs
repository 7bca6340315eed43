//! A sync fails with EIO: strace answers one of the node's next `fdatasync` or `fsync` calls itself. The node must stop
//! with exit code 2. It must not sync again: the kernel may have dropped the data, and would report success.

use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rand::RngExt as _;

use super::Outcome;
use crate::trouble::{Result, violation};
use crate::world::World;

const WRITES_MAX: u64 = 1_000;
/// Longest time from the start of strace until the node has ended.
const ENDS_WITHIN: Duration = Duration::from_secs(30);
/// Exit code of a node that had to stop by itself.
const EXIT_CODE: i32 = 2;

/// The leader every third time, a follower otherwise.
pub async fn run(world: &mut World, count: u64, outcome: &mut Outcome) -> Result<()> {
    while outcome.injected < count {
        world.some_load(WRITES_MAX).await?;
        let (what, place) = world.leader_every_third(outcome.injected).await?;
        world.record().listen();
        let which = world.rng.random_range(1..30);
        let mut strace = inject(world.cluster.node(place)?.pid()?, which)?;
        let node = world.cluster.node_mut(place)?;
        let status = node.wait(ENDS_WITHIN, "ends after a sync failed").await;
        let _ = strace.kill();
        let _ = strace.wait();
        let status = status?;
        let said = node.said_since_start();
        if status.code() != Some(EXIT_CODE) || !said.contains("os error 5") {
            return violation(format!(
                "node {place} ended with {status} after a sync failed, and not with {EXIT_CODE} and the error: {}",
                node.last_words()
            ));
        }
        world.cluster.start_node(place)?;
        let silence = world.recovered().await?;
        outcome.event(what, 1, silence);
    }
    Ok(())
}

/// Arguments for strace: sync number `which` of each thread fails.
pub fn fail_sync(which: u32) -> [String; 8] {
    let inject = format!("inject=fdatasync,fsync:error=EIO:when={which}");
    let trace = "trace=fdatasync,fsync";
    ["-f", "-qq", "-o", "/dev/null", "-e", trace, "-e", inject.as_str()].map(str::to_owned)
}

/// Attaches strace to a process, so that sync number `which` of each thread fails.
pub fn inject(pid: u32, which: u32) -> Result<Child> {
    Ok(Command::new("strace")
        .args(fail_sync(which))
        .args(["-p", &pid.to_string()])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()?)
}
