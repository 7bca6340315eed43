//! How commands print and fail: data on stdout, messages on stderr, five exit codes.

use std::fmt::Display;
use std::io::{self, IsTerminal as _, Write as _};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use scribe_client::TransportError;
use scribe_client::wire::Kind;
use scribe_proof::{PolicyError, readable};

pub(super) use scribe_convert::shell_word;
pub(crate) use scribe_proof::readable::show_key;
use serde::Serialize;

use super::log_lines;
use super::settings::ConfigError;
use super::terminal;
use crate::cluster::files::FilesError;
use crate::cluster::join::JoinError;
use crate::cluster::peer::TokenError;
use crate::cluster::rejection::JoinRejection;
use crate::keys::KeyError;
use crate::store::error::StoreError;

/// A ledger's name, for people. A generated name says so, because its `.invalid` could be read as a verdict.
pub(crate) fn show_origin(origin: &str) -> String {
    let name = show_key(origin.as_bytes());
    match is_generated_origin(origin) {
        true => format!("{name}, a generated name"),
        false => name.to_string(),
    }
}

/// Whether the name has the form that a ledger gets when it is created without one.
pub(crate) fn is_generated_origin(origin: &str) -> bool {
    let is_hash =
        |rest: &str| rest.len() == 16 && rest.bytes().all(|byte| byte.is_ascii_hexdigit());
    origin.strip_prefix("scribe.invalid/").is_some_and(is_hash)
}

pub(crate) const NO_NODE_HINT: &str =
    "is it running? `scribe` starts one; --server or SCRIBE_SERVER names another";

/// The next step if the system forbade a file, which root may have left.
pub(super) const OWNER_HINT: &str = "all files in the data and key directories must belong to the node's user: `chown -R USER: DIRECTORY`";

const CERTIFICATE_HINT: &str = "--cacert FILE or SCRIBE_CACERT names the CA certificate to trust; the node's certificate \
                                must also be valid today and name the host in the URL";

const SELF_SIGNED_HINT: &str = "the node shows the certificate of a CA, as `openssl req -x509` makes it: name that very file with \
                                --cacert, or give the node a certificate with basicConstraints=CA:FALSE";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub(crate) enum Format {
    /// Human-readable text.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// How a command failed. The numbers are the exit codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Exit {
    /// The reader closed stdout, as in `scribe list | head`. This is no failure.
    Pipe = 0,
    /// The request, a setting or a file is wrong. A retry fails again.
    User = 1,
    /// Something else failed: the network, the node, the disk.
    Unexpected = 2,
    /// A check or a proof failed.
    Verification = 3,
    /// The file is valid, but its result may be incomplete.
    Inconclusive = 4,
}

/// Why a command failed: a message, next steps and an exit code.
#[derive(Debug)]
pub(crate) struct Failure {
    pub exit: Exit,
    /// The rule, the value found, the value allowed.
    pub message: String,
    pub hints: Vec<String>,
}

impl Failure {
    fn new(exit: Exit, message: impl Display) -> Failure {
        Failure { exit, message: message.to_string(), hints: Vec::new() }
    }

    pub(crate) fn user(message: impl Display) -> Failure {
        Failure::new(Exit::User, message)
    }

    pub(crate) fn unexpected(message: impl Display) -> Failure {
        Failure::new(Exit::Unexpected, message)
    }

    /// For `map_err`: an unexpected failure that says `what` has happened, and then gives the error.
    pub(crate) fn caused<E: Display>(what: &'static str) -> impl Fn(E) -> Failure {
        move |error| Failure::unexpected(format_args!("{what}: {error}"))
    }

    pub(crate) fn verification(message: impl Display) -> Failure {
        Failure::new(Exit::Verification, message)
    }

    /// A valid file whose verdict says why it may lack results.
    pub(super) fn inconclusive() -> Failure {
        Failure::new(Exit::Inconclusive, "the file is valid, but its result is not conclusive")
            .hint("the verdict says what may be missing. To accept that, pass --conclusive=false")
    }

    /// A proof or a signed file that does not hold.
    pub(super) fn invalid(why: impl Display) -> Failure {
        Failure::verification(format!("verification failed: {why}"))
    }

    /// Something of a later format. Nothing is known about it, so the exit code is not that of a forgery.
    pub(crate) fn needs_newer(what: impl Display) -> Failure {
        Failure::unexpected(what).hint(scribe_store::ledger::level::NEWER_HINT)
    }

    /// The ledger has signed, and the policy demands more cosignatures.
    pub(super) fn missing_cosignature(quorum: &PolicyError) -> Failure {
        if let PolicyError::TooFewListed { .. } = quorum {
            return Failure::verification(format!("not verified: {quorum}"))
                .hint("ask again once the cluster has grown and its owner has signed")
                .hint("to accept the smaller cluster instead, run `scribe policy update --policy POLICY --out POLICY`");
        }
        Failure::verification(format!("not verified: a cosignature is missing: {quorum}"))
            .hint("a witness or a node may have been away, or the policy names former nodes. An older file needs the policy of its date")
            .hint("but a witness also refuses to cosign a fork: if its cosignature stays missing, ask its operator why")
            .hint("ask for the proof again; `scribe policy check POLICY` shows who cosigns now")
            .hint("if members have joined or left, the policy is out of date: the owner runs `scribe policy sign`. If the policy names no owner, run `scribe policy show` over a connection you trust")
    }

    #[must_use]
    pub(crate) fn hint(mut self, hint: impl Into<String>) -> Failure {
        self.hints.push(hint.into());
        self
    }

    pub(super) fn maybe_hint(mut self, hint: Option<impl Into<String>>) -> Failure {
        self.hints.extend(hint.map(Into::into));
        self
    }

    /// A file error. A missing or forbidden file is the user's mistake.
    pub(crate) fn file(what: &str, path: &std::path::Path, error: &io::Error) -> Failure {
        Failure::io(format!("cannot {what} `{}`: {error}", path.display()), error)
    }

    /// A failure with the exit code and the hint that belong to `error`.
    pub(super) fn io(message: String, error: &io::Error) -> Failure {
        let failure = match error.kind() {
            io::ErrorKind::NotFound
            | io::ErrorKind::PermissionDenied
            | io::ErrorKind::AlreadyExists
            | io::ErrorKind::IsADirectory
            | io::ErrorKind::FileTooLarge
            | io::ErrorKind::InvalidData => Failure::user(message),
            _ => Failure::unexpected(message),
        };
        failure.maybe_hint(scribe_convert::input::hint(error))
    }

    /// An address that cannot be bound. With exit code 2, a service manager starts the program again.
    pub(super) fn listen(message: String, error: &io::Error) -> Failure {
        match crate::world::net::bind_may_pass(error) {
            true => Failure::unexpected(message),
            false => Failure::user(message),
        }
    }

    /// This failure to print came after a change, which stays. A closed pipe is a failure then, too.
    #[must_use]
    pub(super) fn after(self, done: impl Display) -> Failure {
        Failure { exit: Exit::Unexpected, message: format!("{done}: {}", self.message), ..self }
    }

    pub(crate) fn report(&self) {
        if self.exit == Exit::Pipe {
            return;
        }
        say(format_args!("error: {}", self.message));
        for hint in &self.hints {
            say(format_args!("hint: {hint}"));
        }
    }
}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Failure {
        Failure::user(error.to_string()).maybe_hint(error.hint())
    }
}

impl From<KeyError> for Failure {
    fn from(error: KeyError) -> Failure {
        let exit = match &error {
            KeyError::Random { .. } => Exit::Unexpected,
            KeyError::Io { error, .. } => match error.kind() {
                io::ErrorKind::NotFound
                | io::ErrorKind::PermissionDenied
                | io::ErrorKind::AlreadyExists => Exit::User,
                _ => Exit::Unexpected,
            },
            _ => Exit::User,
        };
        Failure::new(exit, &error)
            .maybe_hint(error.hint())
            .maybe_hint(is_forbidden(&error).then_some(OWNER_HINT))
    }
}

/// Whether the system has denied access to a key file.
pub(super) fn is_forbidden(error: &KeyError) -> bool {
    matches!(error, KeyError::Io { error, .. } if error.kind() == io::ErrorKind::PermissionDenied)
}

impl From<FilesError> for Failure {
    fn from(error: FilesError) -> Failure {
        match error {
            FilesError::Key(error) => error.into(),
            FilesError::Exists { .. } => Failure::user(error.to_string()),
            other => Failure::unexpected(other.to_string()),
        }
    }
}

impl From<JoinError> for Failure {
    fn from(error: JoinError) -> Failure {
        let hint = error.hint().map(str::to_owned);
        match error {
            JoinError::Files(error) => error.into(),
            JoinError::Rejected(
                rejection @ (JoinRejection::Correctable(_) | JoinRejection::Refused(_)),
            ) => Failure::user(rejection.to_string()).maybe_hint(hint),
            other => Failure::unexpected(other.to_string()).maybe_hint(hint),
        }
    }
}

impl From<scribe_convert::Error> for Failure {
    fn from(error: scribe_convert::Error) -> Failure {
        use io::ErrorKind::{BrokenPipe, IsADirectory, NotFound, PermissionDenied};
        use scribe_convert::ErrorKind::{Input, Io, Verification};
        let exit = match error.kind {
            Input | Io(NotFound | PermissionDenied | IsADirectory) => Exit::User,
            Verification => Exit::Verification,
            Io(BrokenPipe) => Exit::Pipe,
            Io(_) => Exit::Unexpected,
        };
        Failure::new(exit, error.message).maybe_hint(error.hint)
    }
}

impl From<TokenError> for Failure {
    fn from(error: TokenError) -> Failure {
        Failure::user(&error).maybe_hint(error.hint())
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Failure {
        Failure::unexpected(error.rule()).maybe_hint(error.hint())
    }
}

/// The failure of a value that cannot be serialized.
pub(super) fn no_json(error: serde_json::Error) -> Failure {
    Failure::unexpected(format!("cannot write JSON: {error}"))
}

impl From<scribe_client::Error> for Failure {
    fn from(error: scribe_client::Error) -> Failure {
        use scribe_client::Error;
        match error {
            Error::Verification(error) if error.needs_newer_version() => {
                Failure::needs_newer(error)
            }
            Error::Server(problem) => {
                let exit = match problem.status {
                    400..500 => Exit::User,
                    _ => Exit::Unexpected,
                };
                // Scripts find the code in the parentheses at the end of the line.
                let message = format!("{}; error code: ({})", problem.detail, problem.code);
                let id = problem.request_id.filter(|_| exit == Exit::Unexpected);
                let id = id.map(|id| format!("the request's id, for the node's log, is {id}"));
                Failure { exit, message, hints: problem.hint.into_iter().chain(id).collect() }
            }
            Error::Transport(error) => {
                Failure::unexpected(error.to_string()).maybe_hint(transport_hint(&error))
            }
            Error::Verification(error) => match error.missing_cosignature() {
                Some(quorum) => Failure::missing_cosignature(quorum),
                None => Failure::invalid(error),
            },
            Error::InvalidArgument(message) => Failure::user(message),
            Error::Erased(ref erased) => Failure::user(format!("{error}; that is proved"))
                .hint(format!("`scribe erasure status {}` says when and why", erased.erased_by())),
            Error::OutcomeUnknown { idempotency_key, last } => {
                let failure = Failure::unexpected(format!(
                    "the outcome is unknown, the entry may have been appended: {last}"
                ));
                match idempotency_key {
                    Some(key) => failure.hint(format!(
                        "run it again with --idempotency-key {}: it will not be appended twice",
                        shell_word(key)
                    )),
                    None => failure.hint("read the key's history before you try again"),
                }
            }
            other => Failure::unexpected(other.to_string()),
        }
    }
}

fn transport_hint(error: &TransportError) -> Option<String> {
    let hint = match error {
        TransportError::Connect(_) => NO_NODE_HINT,
        TransportError::Certificate(_) if error.is_ca_certificate() => SELF_SIGNED_HINT,
        TransportError::Certificate(_) => CERTIFICATE_HINT,
        TransportError::TimedOut { .. } => {
            "the node is busy or hangs: see its log, or ask another node with `scribe cluster status`"
        }
        TransportError::Broken(_) => "the node or a proxy closed the connection: try again",
        // The client library may add kinds.
        _ => return None,
    };
    Some(hint.to_owned())
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Output {
    format: Format,
}

impl Output {
    pub(crate) fn new(format: Format) -> Output {
        Output { format }
    }

    pub(crate) fn is_json(self) -> bool {
        self.format == Format::Json
    }

    /// Prints one datum: `text` for people, `json` as one line for programs.
    ///
    /// # Errors
    /// Stdout cannot be written.
    pub(crate) fn print(self, text: impl Display, json: &impl Serialize) -> Result<(), Failure> {
        self.print_line(&self.line_of(text, json)?)
    }

    /// What [`Self::print`] would write.
    pub(super) fn line_of(
        self,
        text: impl Display,
        json: &impl Serialize,
    ) -> Result<String, Failure> {
        let mut line = match self.format {
            Format::Text => readable::lines(&text.to_string()),
            Format::Json => serde_json::to_string(json).map_err(no_json)?,
        };
        if !line.ends_with('\n') {
            line.push('\n');
        }
        Ok(line)
    }

    /// Writes a result of [`Self::line_of`].
    pub(super) fn print_line(self, line: &str) -> Result<(), Failure> {
        match self.format {
            Format::Text => print_raw(line),
            Format::Json => {
                let mut stdout = terminal::json_lines();
                stdout
                    .write_all(line.as_bytes())
                    .and_then(|()| stdout.flush())
                    .map_err(stdout_failed)
            }
        }
    }
}

/// Writes to stdout byte for byte. On a terminal, control characters are escaped.
///
/// # Errors
/// Stdout cannot be written. If the reader closed it, the command ends without a message.
pub(crate) fn print_raw(bytes: impl AsRef<[u8]>) -> Result<(), Failure> {
    terminal::write(bytes.as_ref()).map_err(stdout_failed)
}

pub(super) fn clear_terminal() -> Result<(), Failure> {
    terminal::clear().map_err(stdout_failed)
}

fn stdout_failed(error: io::Error) -> Failure {
    let exit = match error.kind() {
        io::ErrorKind::BrokenPipe => Exit::Pipe,
        _ => Exit::Unexpected,
    };
    Failure::new(exit, format!("cannot write to stdout: {error}"))
}

pub(crate) fn say(message: impl Display) {
    // Text of a node must not control the terminal.
    log_lines::say(&readable::lines(&message.to_string()));
}

/// Asks a question on stderr, and returns whether the next line of `answers` says yes.
pub(crate) fn is_accepted(question: impl Display, mut answers: impl io::BufRead) -> bool {
    eprint!("{question} [y/N] ");
    let mut answer = String::new();
    answers.read_line(&mut answer).is_ok() && matches!(answer.trim(), "y" | "Y" | "yes")
}

/// A progress bar on stderr, hidden unless stderr is a terminal, and cleared when it is dropped. A pipe has no `total`.
pub(crate) fn progress(total: Option<u64>, unit: ProgressUnit) -> ProgressBar {
    let bar = match total {
        Some(total) => ProgressBar::new(total),
        None => ProgressBar::new_spinner(),
    };
    if !io::stderr().is_terminal() {
        bar.set_draw_target(ProgressDrawTarget::hidden());
    }
    let template = match (unit, total.is_some()) {
        (ProgressUnit::Bytes, true) => {
            "{bar:32} {bytes} of {total_bytes}  {bytes_per_sec}  {eta} left  {msg}"
        }
        (ProgressUnit::Bytes, false) => "{spinner} {bytes}  {bytes_per_sec}  {msg}",
        (ProgressUnit::Entries, true) => {
            "{bar:32} {human_pos} of {human_len} entries  {per_sec}  {eta} left  {msg}"
        }
        (ProgressUnit::Objects, _) => "{bar:32} {human_pos} of {human_len} objects  {eta} left",
        (ProgressUnit::Entries, false) => "{spinner} {human_pos} entries  {per_sec}  {msg}",
    };
    // A wrong template leaves the default bar.
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
    bar
}

/// As [`progress`], for work that can take hours. Without a terminal, as in a job's log, it prints a line twice a minute.
pub(crate) fn long_progress(total: u64, unit: ProgressUnit) -> ProgressBar {
    const INTERVAL: std::time::Duration = std::time::Duration::from_secs(30);
    let bar = progress(Some(total), unit);
    let weak = bar.downgrade();
    let print = move || loop {
        std::thread::sleep(INTERVAL);
        let Some(bar) = weak.upgrade().filter(|bar| !bar.is_finished()) else { return };
        say(progress_line(bar.position(), bar.length().unwrap_or(0), bar.eta()));
    };
    if !io::stderr().is_terminal() {
        // Without the thread, only the lines are missing.
        let _ = std::thread::Builder::new().name("progress".to_owned()).spawn(print);
    }
    bar
}

fn progress_line(done: u64, total: u64, left: std::time::Duration) -> String {
    if done == 0 || total == 0 {
        return "progress: nothing is finished yet".to_owned();
    }
    let percent = 100.0 * done as f64 / total as f64;
    format!("progress: {percent:.1} %, about {} left", indicatif::HumanDuration(left))
}

/// A callback that shows the amount done and the total in `bar`.
pub(super) fn show_in(bar: &ProgressBar) -> impl Fn(u64, u64) + use<> {
    let bar = bar.clone();
    move |done, total| {
        bar.set_length(total);
        bar.set_position(done);
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProgressUnit {
    Bytes,
    Entries,
    Objects,
}

pub(crate) fn show_kind(kind: Kind) -> &'static str {
    match kind {
        Kind::Put => "put",
        Kind::Delete => "delete",
        Kind::System => "system",
    }
}

/// Milliseconds since 1970 as RFC 3339 in UTC, or as a plain number if they are out of range.
pub(crate) fn show_time(timestamp_ms: u64) -> String {
    i64::try_from(timestamp_ms)
        .ok()
        .and_then(|milliseconds| jiff::Timestamp::from_millisecond(milliseconds).ok())
        .map_or_else(|| format!("{timestamp_ms} ms"), |time| format!("{time:.3}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_shown_in_utc() {
        assert_eq!(show_time(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(show_time(1_700_000_000_123), "2023-11-14T22:13:20.123Z");
        assert_eq!(show_time(u64::MAX), "18446744073709551615 ms");
    }

    #[test]
    fn only_a_failed_connect_asks_if_the_node_runs() {
        let check = |error: TransportError, says: &str, hints: &str| {
            let failure = Failure::from(scribe_client::Error::Transport(error));
            assert_eq!(failure.exit, Exit::Unexpected);
            assert!(failure.message.contains(says), "{failure:?}");
            assert!(failure.hints.concat().contains(hints), "{failure:?}");
            failure.hints.concat().contains("is it running?")
        };
        let text = || "refused".to_owned();
        assert!(check(
            TransportError::Connect(text()),
            "cannot reach the node: refused",
            "--server"
        ));
        let timeout_ms = 12_000;
        let silent = TransportError::TimedOut { timeout_ms };
        assert!(!check(silent, "did not respond within 12000 ms", "see its log"));
        assert!(!check(TransportError::Broken(text()), "broke: refused", "try again"));
        let disbelieved = TransportError::Certificate(text());
        assert!(!check(disbelieved, "certificate is not trusted: refused", "--cacert"));
    }
}
