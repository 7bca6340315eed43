//! Writes log lines and messages to stderr, on a thread of its own.
//!
//! A closed pipe, a slow reader or a full disk must not stop a node or block the threads that serve clients: lines
//! that do not fit into the queue are dropped and counted.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use parking_lot::Mutex;

use crate::limits;

/// Longest queue in lines: some hundred KiB.
const WAITING_MAX: usize = 4_096;

/// How long the program waits for the last lines before it ends.
const FINISH_TIMEOUT: Duration = Duration::from_secs(1);

enum Item {
    Line(Vec<u8>),
    /// Answered once all lines before it are written.
    Finish(SyncSender<()>),
}

static QUEUE: OnceLock<SyncSender<Item>> = OnceLock::new();
static DROPPED: AtomicU64 = AtomicU64::new(0);
static JSON: AtomicBool = AtomicBool::new(false);
/// The last [`limits::LOG_TAIL_BYTES`] of the log.
static TAIL: Mutex<VecDeque<u8>> = Mutex::new(VecDeque::new());

/// Starts the thread. Without it, lines are written at once.
pub(super) fn start(json: bool) {
    JSON.store(json, Relaxed);
    let (sender, lines) = sync_channel(WAITING_MAX);
    let thread = std::thread::Builder::new().name("log-lines".to_owned());
    if thread.spawn(move || write_all(&lines, io::stderr())).is_ok() {
        // A second call changes nothing: the new thread ends, the first one stays.
        let _ = QUEUE.set(sender);
    }
}

/// Writes a message for people, whatever the log's filter says.
pub(super) fn say(message: &str) {
    write(as_line(message).into_bytes());
}

/// In a JSON log every line is JSON: a collector drops all others, also the reason why the node stopped.
fn as_line(message: &str) -> String {
    if !JSON.load(Relaxed) {
        return format!("{message}\n");
    }
    let level = match message.split_once(": ") {
        Some(("error", _)) => "ERROR",
        Some(("warning", _)) => "WARN",
        _ => "INFO",
    };
    let timestamp = format!("{:.6}", jiff::Timestamp::now());
    let line = serde_json::json!({ "timestamp": timestamp, "level": level, "message": message, "target": "scribe" });
    format!("{line}\n")
}

/// Adds a line to the end of a log, and drops the oldest lines that no longer fit.
pub(super) fn keep(tail: &mut VecDeque<u8>, line: &[u8]) {
    tail.extend(line);
    while tail.len() > limits::LOG_TAIL_BYTES {
        while tail.pop_front().is_some_and(|byte| byte != b'\n') {}
    }
}

/// The newest lines of this process's log.
pub(super) fn tail() -> String {
    String::from_utf8_lossy(TAIL.lock().make_contiguous()).into_owned()
}

/// Writes a whole line, newline included.
fn write(line: Vec<u8>) {
    match QUEUE.get() {
        Some(queue) => {
            if queue.try_send(Item::Line(line)).is_err() {
                DROPPED.fetch_add(1, Relaxed);
            }
        }
        // No place is left to report a closed stderr.
        None => drop(io::stderr().lock().write_all(&line)),
    }
}

/// Waits until all lines are written, at most [`FINISH_TIMEOUT`].
pub(super) fn finish() {
    let (written, wait) = sync_channel(1);
    if let Some(queue) = QUEUE.get()
        && queue.try_send(Item::Finish(written)).is_ok()
    {
        let _ = wait.recv_timeout(FINISH_TIMEOUT);
    }
}

fn write_all(lines: &Receiver<Item>, mut out: impl Write) {
    for item in lines {
        match item {
            Item::Line(line) => {
                let dropped = DROPPED.swap(0, Relaxed);
                if dropped > 0 {
                    let gap = format!("{dropped} lines are missing here: stderr was not read");
                    let _ = out.write_all(as_line(&gap).as_bytes());
                }
                let _ = out.write_all(&line);
            }
            Item::Finish(written) => drop(written.send(())),
        }
    }
}

/// Takes a log event as one line. Never fails. With `kept`, [`tail`] has the line, too.
pub(super) fn write_event(line: Vec<u8>, kept: bool) {
    if kept {
        keep(&mut TAIL.lock(), &line);
    }
    write(line);
}
