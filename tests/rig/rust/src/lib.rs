//! Starts and stops the real binary for the integration tests, the lifecycle test and torture. It checks nothing.

pub mod jwt;
mod ports;

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

pub use rustix::process::Signal;
use rustix::process::{Pid, kill_process};

pub use self::ports::lasting_address;

const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A command without the caller's `SCRIBE_*` variables, and without input.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.stdin(Stdio::null());
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("SCRIBE_")) {
        command.env_remove(name);
    }
    command
}

/// One node through all its starts, with one log file. The process is killed when this is dropped.
#[derive(Debug)]
pub struct Server {
    log: PathBuf,
    /// Length of the log at the last start.
    log_start: usize,
    running: Option<(Child, Option<ChildStdin>)>,
}

impl Server {
    /// A node that does not run yet.
    pub fn new(log: PathBuf) -> Server {
        Server { log, log_start: 0, running: None }
    }

    /// Runs a `scribe serve`, and appends its messages to the log. The node cannot outlive the test, however that ends.
    pub fn start(&mut self, serve: &mut Command) -> io::Result<()> {
        self.start_as_typed(serve.arg("--stop-with-stdin").stdin(Stdio::piped()))
    }

    /// As [`Self::start`], but adds no flag. Only then does the node print its greeting.
    pub fn start_as_typed(&mut self, serve: &mut Command) -> io::Result<()> {
        if self.is_running() {
            return Err(io::Error::other(format!("{}: it runs already", self.log.display())));
        }
        let log = File::options().create(true).append(true).open(&self.log)?;
        self.log_start = log.metadata()?.len() as usize;
        let mut child = serve.stdout(Stdio::null()).stderr(log).spawn()?;
        let input = child.stdin.take();
        self.running = Some((child, input));
        Ok(())
    }

    /// Whether it was started, and no method here has seen its end.
    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub fn pid(&self) -> io::Result<u32> {
        Ok(self.child()?.id())
    }

    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(kill_process(Pid::from_child(self.child()?), signal)?)
    }

    /// Asks for an orderly stop without a signal.
    pub fn close_input(&mut self) {
        if let Some((_, input)) = &mut self.running {
            *input = None;
        }
    }

    /// `kill -9`, if it runs. The process is gone when this returns.
    pub fn kill(&mut self) {
        if let Some((mut child, _input)) = self.running.take() {
            // Both fail only if the process is gone.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// How the process ended, if it has. Says so only once.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        let status = self.running.as_mut()?.0.try_wait().ok()??;
        self.running = None;
        Some(status)
    }

    /// Sends SIGTERM, and blocks until the process has ended.
    pub fn stop(&mut self) -> io::Result<ExitStatus> {
        self.signal(Signal::TERM)?;
        self.wait("end", Server::ended)
    }

    /// Blocks until the node has logged `text` since its start. Returns that part of the log.
    pub fn wait_for(&mut self, text: &str) -> io::Result<String> {
        self.wait(&format!("say `{text}`"), |server| {
            server.ended();
            Some(server.said_since_start()).filter(|said| said.contains(text))
        })
    }

    /// Blocks until the node serves. Returns the value of a line of its greeting, such as `URL`.
    pub fn greeting(&mut self, name: &str) -> io::Result<String> {
        // In a JSON log, the greeting is one string.
        let said = self.wait_for("curl ")?.replace("\\n", "\n");
        let value = said.lines().find_map(|line| line.trim().strip_prefix(name)?.strip_prefix(' '));
        let value =
            value.ok_or_else(|| io::Error::other(format!("no line `{name}` in:\n{said}")))?;
        Ok(value.trim().to_owned())
    }

    /// The log of all starts.
    pub fn said(&self) -> String {
        text_from(&self.log, 0)
    }

    pub fn said_since_start(&self) -> String {
        text_from(&self.log, self.log_start)
    }

    fn child(&self) -> io::Result<&Child> {
        let stopped = || io::Error::other(format!("{}: it does not run", self.log.display()));
        Ok(&self.running.as_ref().ok_or_else(stopped)?.0)
    }

    fn wait<T>(&mut self, what: &str, poll: impl Fn(&mut Server) -> Option<T>) -> io::Result<T> {
        let began = Instant::now();
        while self.is_running() && began.elapsed() < TIMEOUT {
            if let Some(found) = poll(self) {
                return Ok(found);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Err(io::Error::other(format!("the node did not {what}:\n{}", self.said_since_start())))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
    }
}

fn text_from(file: &Path, offset: usize) -> String {
    let bytes = fs::read(file).unwrap_or_default();
    String::from_utf8_lossy(bytes.get(offset..).unwrap_or_default()).into_owned()
}
