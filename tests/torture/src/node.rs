//! One node: its place in the network, its disk, and its process.

use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use scribe_client::{Client, RetryPolicy};
use scribe_rig::{Server, Signal};

use crate::disk::Disk;
use crate::host::until;
use crate::network::{HTTP_PORT, Network};
use crate::trouble::{Result, Trouble, harness, violation};

/// Longest wait until the threads of a stopped process stand still.
const STAND_STILL_PATIENCE: Duration = Duration::from_secs(5);
const STOP_PATIENCE: Duration = Duration::from_secs(30);

/// Dropping this kills the process.
#[derive(Debug)]
pub struct Node {
    pub place: u64,
    /// Node id; 0 until a joining node has one.
    pub id: u64,
    pub disk: Disk,
    /// In addition to those of every node, as `flags`.
    pub environment: Vec<(String, String)>,
    pub flags: Vec<String>,
    /// Whether its disk was full since its start: the node may still end because of it.
    pub was_full: bool,
    server: Server,
}

impl Node {
    /// A node that is not started. Its output goes to a file that is not on its disk.
    pub fn new(place: u64, id: u64, disk: Disk, directory: &Path) -> Node {
        Node {
            place,
            id,
            disk,
            environment: Vec::new(),
            flags: Vec::new(),
            was_full: false,
            server: Server::new(directory.join(format!("place-{place}.said"))),
        }
    }

    pub fn url(network: &Network, place: u64) -> String {
        format!("http://{}", network.http_addr(place))
    }

    pub fn data_dir(&self) -> PathBuf {
        self.disk.path().join("data")
    }

    pub fn key_dir(&self) -> PathBuf {
        self.disk.path().join("keys")
    }

    /// Starts the node with its own flags and `more`.
    pub fn start(&mut self, network: &Network, binary: &Path, more: &[&str]) -> Result<()> {
        self.was_full = false;
        let mut command = scribe_rig::command(binary);
        command
            .current_dir(self.disk.path())
            .args(["serve", "--data-dir", "data", "--key-dir", "keys"])
            .args(["--raft-addr", &network.raft_addr(self.place)])
            // On all addresses, because membership changes are accepted on the loopback address only.
            .args(["--http-addr", &format!("0.0.0.0:{HTTP_PORT}"), "--insecure"])
            .args(["--http-advertise-addr", &network.http_addr(self.place)])
            // A cluster has both kinds of files.
            .env("SCRIBE_TEST_LEVEL_2", "1")
            .env("SCRIBE_PACK_FILES", if self.place == 3 { "false" } else { "auto" })
            .args(&self.flags)
            .args(more)
            .envs(self.environment.iter().map(|(name, value)| (name, value)));
        network.at(self.place, || self.server.start(&mut command))
    }

    pub fn is_running(&self) -> bool {
        self.server.is_running()
    }

    pub fn pid(&self) -> Result<u32> {
        Ok(self.server.pid()?)
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        Ok(self.server.signal(signal)?)
    }

    /// `kill -9`, without waiting.
    pub fn kill_now(&mut self) -> Result<()> {
        if self.is_running() { self.signal(Signal::KILL) } else { Ok(()) }
    }

    /// `kill -9`. The process is gone when this returns.
    pub fn kill(&mut self) -> Result<()> {
        self.server.kill();
        Ok(())
    }

    /// SIGTERM, and waits for an orderly end.
    pub async fn terminate(&mut self) -> Result<()> {
        self.signal(Signal::TERM)?;
        let status = self.wait(STOP_PATIENCE, "ends after SIGTERM").await?;
        match status.success() {
            true => Ok(()),
            false => violation(format!(
                "node {} answered SIGTERM with {status}: {}",
                self.place,
                self.last_words()
            )),
        }
    }

    pub async fn wait(&mut self, within: Duration, what: &str) -> Result<ExitStatus> {
        let mut status = None;
        until(&format!("node {} {what}", self.place), within, async || {
            status = self.ended().ok().flatten();
            status.is_some()
        })
        .await?;
        status.ok_or(Trouble::Harness("a process ended without a status".into()))
    }

    /// How the process ended, if it has. Says so only once.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.server.ended())
    }

    /// Whether its output since the start says that a disk is full.
    pub fn names_a_full_disk(&self) -> bool {
        let said = self.said_since_start();
        said.contains("No space left on device") || said.contains("os error 28")
    }

    pub fn pause(&mut self) -> Result<()> {
        self.signal(Signal::STOP)
    }

    /// Waits after [`Node::pause`] until no thread runs: each is stopped, or in a system call after which it stops.
    pub fn stands_still(&self) -> Result<()> {
        let tasks = format!("/proc/{}/task", self.pid()?);
        let until = Instant::now() + STAND_STILL_PATIENCE;
        loop {
            let mut still = true;
            for task in std::fs::read_dir(&tasks)? {
                // A thread that has just ended has no state.
                let stat = std::fs::read_to_string(task?.path().join("stat")).unwrap_or_default();
                let state = stat.rsplit(") ").next().and_then(|rest| rest.chars().next());
                still &= matches!(state, None | Some('T' | 't' | 'D' | 'Z' | 'X'));
            }
            if still {
                return Ok(());
            }
            if Instant::now() > until {
                return harness(format!("node {} did not stand still", self.place));
            }
            std::thread::yield_now();
        }
    }

    pub fn resume(&mut self) -> Result<()> {
        self.signal(Signal::CONT)
    }

    /// State of the process in /proc: `T` if it is stopped.
    pub fn kernel_state(&self) -> Result<char> {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.pid()?))?;
        let state = stat.rsplit_once(") ").and_then(|(_, rest)| rest.chars().next());
        state.ok_or(Trouble::Harness(format!("unexpected /proc/PID/stat: {stat}")))
    }

    pub fn said_since_start(&self) -> String {
        self.server.said_since_start()
    }

    /// The last lines of its output.
    pub fn last_words(&self) -> String {
        let said = self.said_since_start();
        let lines: Vec<&str> = said.lines().collect();
        lines[lines.len().saturating_sub(6)..].join(" | ")
    }

    /// A client of this node that makes one attempt.
    pub fn client(&self, network: &Network) -> Result<Client> {
        client(&Node::url(network, self.place), Duration::from_secs(12))
    }
}

/// A client of one node that makes one attempt of at most this time.
pub fn client(url: &str, attempt_timeout: Duration) -> Result<Client> {
    let retry = RetryPolicy { deadline: Duration::ZERO, attempt_timeout };
    let client = Client::builder(url).retry(retry).build();
    client.map_err(|error| Trouble::Harness(error.to_string()))
}

impl Drop for Node {
    fn drop(&mut self) {
        // Before its disk is unmounted.
        self.server.kill();
    }
}
