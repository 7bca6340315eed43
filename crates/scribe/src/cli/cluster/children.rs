//! Nodes as child processes: each runs `scribe serve`, and its messages are printed behind its node id.
//!
//! A child stops when its standard input is closed, which also happens when this process dies. It has its own process
//! group: Ctrl-C reaches only this process, which then stops all children.

use std::io::{BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, ChildStderr, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::Arc;

use parking_lot::Mutex;
use scribe_node::consensus::NodeId;
use tokio::sync::mpsc;

use super::super::output::{Failure, say};

#[derive(Debug)]
pub(super) struct Ended {
    pub(super) id: NodeId,
    pub(super) status: std::io::Result<ExitStatus>,
}

#[derive(Debug)]
pub(super) struct Node {
    pub(super) pid: u32,
    child: Arc<Mutex<Child>>,
    /// Closing it stops the node.
    stdin: Option<ChildStdin>,
}

impl Node {
    /// Starts `scribe serve` with these flags. Sends its end to `ended`.
    pub(super) fn start(
        id: NodeId,
        flags: &[String],
        ended: mpsc::UnboundedSender<Ended>,
    ) -> Result<Node, Failure> {
        let cannot = |error| Failure::unexpected(format!("cannot start node {id}: {error}"));
        let program = std::env::current_exe().map_err(cannot)?;
        let mut child = Command::new(program)
            .arg("serve")
            .arg("--stop-with-stdin")
            .args(flags)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .process_group(0)
            .spawn()
            .map_err(cannot)?;
        let (pid, stdin, stderr) = (child.id(), child.stdin.take(), child.stderr.take());
        let child = Arc::new(Mutex::new(child));
        let watched = Arc::clone(&child);
        std::thread::Builder::new()
            .name(format!("node-{id}"))
            .spawn(move || {
                if let Some(stderr) = stderr {
                    print_lines(id, stderr);
                }
                // Its stderr is closed, so the node is about to end: the lock is held only briefly.
                let status = watched.lock().wait();
                // The receiver is gone if this process ends first.
                let _ = ended.send(Ended { id, status });
            })
            .map_err(cannot)?;
        Ok(Node { pid, child, stdin })
    }

    pub(super) fn stop(&mut self) {
        drop(self.stdin.take());
    }

    /// Kills the node, unless it has ended.
    pub(super) fn kill(&self) {
        let _ = self.child.lock().kill();
    }
}

fn print_lines(id: NodeId, stderr: ChildStderr) {
    let mut lines = BufReader::new(stderr);
    let mut line = Vec::new();
    loop {
        line.clear();
        match lines.read_until(b'\n', &mut line) {
            Ok(0) | Err(_) => return,
            Ok(_) => say(format_args!("[{id}] {}", String::from_utf8_lossy(&line).trim_end())),
        }
    }
}

pub(super) fn how(status: &std::io::Result<ExitStatus>) -> String {
    use std::os::unix::process::ExitStatusExt as _;
    match status {
        Ok(status) => match (status.code(), status.signal()) {
            (Some(code), _) => format!("ended with exit code {code}"),
            (None, Some(signal)) => format!("was ended by signal {signal}"),
            (None, None) => "ended".to_owned(),
        },
        Err(error) => format!("cannot be waited for: {error}"),
    }
}
