//! An input whose reading can be stopped without losing a byte that was taken from a pipe.

use std::fs::File;
use std::io::{self, Read};
use std::time::Duration;

use tokio::net::unix::pipe::Receiver;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

/// How far a stopped pipe is read on, to reach the end of a line.
const LAST_LINE_LENGTH_MAX: usize = 1 << 20;
const LAST_LINE_WAIT: Duration = Duration::from_millis(100);
/// Ctrl-C also stops the pipe's writer, and its end can be seen before the signal.
const SIGNAL_WAIT: Duration = Duration::from_millis(50);

#[derive(Clone)]
pub struct Stop {
    /// A signal has come. Files end, and a pipe is read on: its writer may still finish its work.
    pub asked: CancellationToken,
    /// The writer's time is over. What waits in the pipe is still read.
    pub signal: CancellationToken,
    /// After a signal, or when the sender gives up.
    pub any: CancellationToken,
    runtime: Handle,
}

impl Stop {
    /// Must be called inside a runtime, which the reading thread then uses.
    pub fn in_runtime() -> Stop {
        let signal = CancellationToken::new();
        Stop {
            asked: signal.child_token(),
            any: signal.child_token(),
            signal,
            runtime: Handle::current(),
        }
    }

    pub fn has_begun(&self) -> bool {
        self.asked.is_cancelled() || self.any.is_cancelled()
    }
}

/// After a stop, a pipe ends and a file fails.
pub struct Stoppable {
    file: File,
    is_pipe: bool,
    /// The length of a file when it was opened.
    length: u64,
    stop: Stop,
    /// Bytes that may still be read after the stop.
    left: Option<usize>,
    is_in_line: bool,
}

impl Stoppable {
    pub fn new(file: File, stop: Stop) -> io::Result<Stoppable> {
        let about = file.metadata()?;
        let (is_pipe, length) = (!about.is_file(), about.len());
        Ok(Stoppable { file, is_pipe, length, stop, left: None, is_in_line: false })
    }

    fn waiting(&self) -> usize {
        rustix::io::ioctl_fionread(&self.file).map_or(0, |length| length as usize)
    }

    /// The end of the input. Half a line that a stop has left is no event.
    fn end(&self) -> io::Result<usize> {
        if self.is_pipe {
            let either = self.stop.asked.run_until_cancelled(self.stop.any.cancelled());
            let stopped = async { tokio::time::timeout(SIGNAL_WAIT, either).await };
            if self.stop.runtime.block_on(stopped).is_ok() && self.is_in_line {
                return Err(io::Error::other(
                    "the command was stopped inside a line, which is left out",
                ));
            }
        } else if self.file.metadata()?.len() < self.length {
            return Err(io::Error::other("it was cut while it was read, as by a rotation of logs"));
        }
        Ok(0)
    }

    /// Waits for input or the stop. A thread that waited in `read` would take bytes after the stop.
    fn wait(&self) -> io::Result<()> {
        self.stop.runtime.block_on(async {
            // A new registration reports the present state. What cannot be registered, such as /dev/null, never waits.
            let Ok(pipe) = Receiver::from_file_unchecked(self.file.try_clone()?) else {
                return Ok(());
            };
            self.stop.any.run_until_cancelled(pipe.readable()).await.transpose().map(drop)
        })
    }
}

impl Read for Stoppable {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.is_pipe && self.waiting() == 0 {
            self.wait()?;
        }
        let mut most = buffer.len();
        if !self.is_pipe && self.stop.has_begun() {
            return Err(io::Error::other("the command was stopped"));
        }
        if self.stop.any.is_cancelled() {
            if self.is_in_line && self.waiting() == 0 {
                // A writer that the full pipe has held up needs a moment for the rest of its line.
                std::thread::sleep(LAST_LINE_WAIT);
            }
            let waiting = self.waiting();
            let drained = if self.stop.signal.is_cancelled() { waiting } else { 0 };
            let left = *self.left.get_or_insert(drained + LAST_LINE_LENGTH_MAX);
            let wanted = left.saturating_sub(LAST_LINE_LENGTH_MAX).max(self.is_in_line.into());
            most = most.min(wanted).min(left).min(waiting);
        }
        let length = if most == 0 { 0 } else { self.file.read(&mut buffer[..most])? };
        if length == 0 && !buffer.is_empty() {
            return self.end();
        }
        self.left = self.left.map(|left| left - length);
        self.is_in_line = !buffer[..length].ends_with(b"\n");
        Ok(length)
    }
}
