//! One machine: its directories, its settings, and the process that serves them.

use std::collections::BTreeMap;
use std::fs::{self};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use scribe_rig::{Server, Signal};

use crate::http::{Message, free_addresses};
use crate::store::objects::files_below;

/// Longer than a node needs to say why it cannot answer.
const WAIT: Duration = Duration::from_secs(12);

/// Half as many heartbeats as by default: idle nodes take much of a life's processor time.
const TIMERS: [(&str, &str); 3] = [
    ("SCRIBE_HEARTBEAT_INTERVAL", "500ms"),
    ("SCRIBE_ELECTION_TIMEOUT_MIN", "1500ms"),
    ("SCRIBE_ELECTION_TIMEOUT_MAX", "2s"),
];

/// Settings by their names in `scribe.toml`.
pub type Settings = BTreeMap<&'static str, String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A node of the ledger, alone or in a cluster.
    Voter,
    /// A voter whose disks are lost.
    Dead,
    Copy,
    /// Not, or no longer, a part of the ledger.
    Aside,
}

pub struct Node {
    pub name: String,
    pub dir: PathBuf,
    pub program: PathBuf,
    pub role: Role,
    /// Its id in the cluster, once it has been ready.
    pub id: u64,
    pub settings: Settings,
    /// More settings, in which members may differ.
    pub compression: Settings,
    /// Flags of `scribe serve`.
    pub flags: Vec<String>,
    pub http: SocketAddr,
    raft: SocketAddr,
    server: Server,
}

impl Node {
    pub fn new(home: &Path, name: String, program: &Path, settings: Settings) -> io::Result<Self> {
        let ([http, raft], dir) = (free_addresses()?, home.join(&name));
        fs::create_dir(&dir)?;
        let (program, role, flags) = (program.to_owned(), Role::Aside, Vec::new());
        let (server, compression) = (Server::new(dir.join("log")), Settings::new());
        Ok(Self {
            name,
            dir,
            program,
            role,
            id: 0,
            settings,
            compression,
            flags,
            http,
            raft,
            server,
        })
    }

    /// `scribe` with these arguments, on this machine. Its directories are `data` and `keys`.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.args(arguments).current_dir(&self.dir).env_clear().stdin(Stdio::null());
        command.envs([
            ("AWS_ACCESS_KEY_ID", "test"),
            ("AWS_SECRET_ACCESS_KEY", "test"),
            ("AWS_REGION", "us-east-1"),
        ]);
        command
            .env("SCRIBE_HTTP_ADDR", self.http.to_string())
            .env("SCRIBE_RAFT_ADDR", self.raft.to_string());
        command.envs(TIMERS);
        for (name, value) in self.settings.iter().chain(&self.compression) {
            command.env(format!("SCRIBE_{}", name.to_uppercase()), value);
        }
        command
    }

    pub fn serve_arguments(&self) -> Vec<&str> {
        let mut arguments = vec!["serve", "--data-dir", "data", "--key-dir", "keys"];
        arguments.extend(self.flags.iter().map(String::as_str));
        arguments
    }

    pub fn spawn(&mut self) -> io::Result<()> {
        self.server.start(&mut self.command(&self.serve_arguments()))
    }

    pub fn runs(&self) -> bool {
        self.server.is_running()
    }

    /// Whether the process has ended by itself. It says so once.
    pub fn has_ended(&mut self) -> bool {
        self.server.ended().is_some()
    }

    /// What the node has logged since its last start.
    pub fn log(&self) -> String {
        self.server.said_since_start()
    }

    pub fn terminate(&self) {
        let _ = self.server.signal(Signal::TERM);
    }

    pub fn kill(&mut self) {
        self.server.kill();
    }

    /// Kills the node, and deletes its directories.
    pub fn destroy(&mut self, role: Role) {
        self.kill();
        self.role = role;
        for name in ["data", "keys"] {
            let _ = fs::remove_dir_all(self.dir.join(name));
        }
    }

    /// Asks as the operator, who needs no token.
    pub fn ask(&self, request: &Message) -> Message {
        let keys = if self.role == Role::Copy { "data/follower" } else { "keys" };
        request.send_to_socket(&self.dir.join(keys).join("operator.sock"), WAIT)
    }

    pub fn get(&self, target: &str) -> Message {
        self.ask(&Message::new(format!("GET {target}")))
    }

    pub fn readiness(&self) -> Message {
        Message::new("GET /health/ready").send(self.http, WAIT)
    }

    pub fn has_evicted(&self) -> bool {
        let files = files_below(&self.dir.join("data/log"));
        files
            .iter()
            .any(|(path, _)| path.extension().is_some_and(|extension| extension == "evicted"))
    }

    /// Lengths of the segments on the disk, also of those that are on their way.
    pub fn log_lengths(&self) -> Vec<u64> {
        let data = self.dir.join("data");
        let directories =
            fs::read_dir(&data).into_iter().flatten().flatten().map(|entry| entry.path());
        let derived = |path: &Path| {
            // While the key index is replaced, a second one has its name and an ending.
            let path = path.with_extension("");
            ["index", "tree", "system", "order", "fields", "summaries"]
                .iter()
                .any(|name| path.ends_with(name))
        };
        let files = directories.filter(|path| !derived(path)).flat_map(|path| files_below(&path));
        files.map(|(_, length)| length).collect()
    }
}
