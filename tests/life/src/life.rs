//! One ledger with its machines and its store, and what an operator does on these machines.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use scribe_oracle::{Breach, Chronicle, Rule};

use crate::compression::Seen;
use crate::node::{Node, Role, Settings};
use crate::secrets::Secrets;
use crate::states::State;
use crate::steps::events::Event;
use crate::store::objects::files_below;
use crate::store::{Outage, Store};

/// A silent store speaks again when a command has waited this long. The command's own limit is over a minute.
const SILENCE: Duration = Duration::from_secs(2);

/// Each ledger has such small segments, so that a short life seals and evicts some.
pub const SEGMENT_BYTES: u64 = 16 << 10;

/// What all lives of a run share.
pub struct Setup {
    pub program: PathBuf,
    pub release: Option<PathBuf>,
    pub server: Option<SocketAddr>,
    /// Longest wait for one condition.
    pub patience: Duration,
}

/// Why a life ends early.
#[derive(Debug)]
pub enum Stop {
    Breach(Breach),
    /// The test itself cannot continue.
    Trouble(io::Error),
}

impl From<Breach> for Stop {
    fn from(breach: Breach) -> Self {
        Self::Breach(breach)
    }
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Self {
        Self::Trouble(error)
    }
}

pub type Done<T = ()> = Result<T, Stop>;

/// One look at a condition. The error says why it is not true yet.
pub type Look<T = (), Why = String> = Result<T, Why>;

/// What a command has printed.
pub struct Ran {
    pub ok: bool,
    pub code: Option<i32>,
    pub out: String,
    /// Standard error.
    pub said: String,
}

pub struct Life<'a> {
    pub setup: &'a Setup,
    pub dir: PathBuf,
    /// Every machine that the life has had. Steps name one by its position here.
    pub nodes: Vec<Node>,
    pub store: Store,
    /// What each voter should have.
    pub settings: Settings,
    pub chronicle: Chronicle,
    /// Breaches after which the life continues.
    pub noted: Vec<Breach>,
    /// Whether the current step has repaired the store because it needs it.
    pub healed: bool,
    /// The states that say where the ledger comes from.
    pub past: BTreeSet<State>,
    /// A tree size at which authentication was enabled.
    pub closed_at: Option<u64>,
    /// Each revoked token, with a tree size at which it was revoked.
    pub revoked: Vec<(u64, String)>,
    /// The largest checkpoint that a client has seen under the ledger's present keys, with its size.
    pub newest: Option<(u64, String)>,
    /// Each event that a stream has acknowledged.
    pub events: Vec<Event>,
    pub is_indexed: bool,
    /// Whether the log ever declared a field index.
    pub was_indexed: bool,
    pub secrets: Secrets,
    pub seen: Seen,
    /// How often a node was started.
    pub starts: u64,
    /// Seeded anew for each step, so that a step does the same in a shorter life.
    pub dice: StdRng,
    /// The seed of the dice for the present step.
    pub step_seed: u64,
    count: u64,
    journal: File,
    began: Instant,
}

impl<'a> Life<'a> {
    pub fn new(setup: &'a Setup, dir: &Path, s3: bool) -> io::Result<Self> {
        let store = Store::open(dir, s3, setup.server)?;
        let mut settings = Settings::from([("archive_interval", "1s".to_owned())]);
        settings.extend(store.endpoint().map(|endpoint| ("archive_endpoint", endpoint)));
        Ok(Self {
            setup,
            dir: dir.to_owned(),
            nodes: Vec::new(),
            store,
            settings,
            chronicle: Chronicle::default(),
            noted: Vec::new(),
            healed: false,
            past: BTreeSet::new(),
            closed_at: None,
            revoked: Vec::new(),
            newest: None,
            events: Vec::new(),
            is_indexed: false,
            was_indexed: false,
            secrets: Secrets::default(),
            seen: Seen::default(),
            starts: 0,
            dice: StdRng::seed_from_u64(0),
            step_seed: 0,
            count: 0,
            journal: File::create(dir.join("journal"))?,
            began: Instant::now(),
        })
    }

    /// Adds a line to the list of what was done.
    pub fn tell(&mut self, line: impl AsRef<str>) {
        let _ =
            writeln!(self.journal, "{:6.1}  {}", self.began.elapsed().as_secs_f32(), line.as_ref());
    }

    /// Records a breach after which the life can continue.
    pub fn note(&mut self, check: Result<(), Breach>) {
        if let Err(breach) = check
            && !self.noted.iter().any(|noted| noted.kind == breach.kind)
        {
            self.tell(format!("VIOLATION {breach}: {}", breach.evidence));
            self.noted.push(breach);
        }
    }

    /// A number that this life has not used yet.
    pub fn fresh(&mut self) -> u64 {
        self.count += 1;
        self.count
    }

    pub fn below(&mut self, end: usize) -> usize {
        self.dice.random_range(0..end)
    }

    pub fn one_in(&mut self, cases: usize) -> bool {
        self.below(cases) == 0
    }

    pub fn with_role(&self, role: Role) -> Vec<usize> {
        (0..self.nodes.len()).filter(|n| self.nodes[*n].role == role).collect()
    }

    /// The voters that run.
    pub fn running(&self) -> Vec<usize> {
        self.with_role(Role::Voter).into_iter().filter(|n| self.nodes[*n].runs()).collect()
    }

    pub fn stopped(&self) -> Option<usize> {
        self.with_role(Role::Voter).into_iter().find(|n| !self.nodes[*n].runs())
    }

    pub fn any_running(&mut self) -> usize {
        let running = self.running();
        running[self.below(running.len())]
    }

    /// A new machine with the ledger's settings and the program under test.
    pub fn new_node(&mut self) -> io::Result<usize> {
        let name = format!("m{}", self.nodes.len() + 1);
        self.nodes.push(Node::new(&self.dir, name, &self.setup.program, self.settings.clone())?);
        Ok(self.nodes.len() - 1)
    }

    /// Looks until the condition is true. It is a breach if that takes too long, or if a node ends meanwhile.
    pub fn until<T>(
        &mut self,
        what: &str,
        mut look: impl FnMut(&mut Self) -> Done<Look<T>>,
    ) -> Done<T> {
        let began = Instant::now();
        loop {
            let reason = match look(self)? {
                Ok(found) => return Ok(found),
                Err(reason) => reason,
            };
            self.expect_no_end()?;
            if began.elapsed() > self.setup.patience {
                return Err(Rule::Serves
                    .breach(format!("waited in vain until {what}"), reason)
                    .into());
            }
            let pause = began.elapsed() / 3;
            std::thread::sleep(pause.clamp(Duration::from_millis(40), Duration::from_secs(2)));
        }
    }

    pub fn expect_no_end(&mut self) -> Done {
        for node in self.nodes.iter_mut().filter(|node| node.role != Role::Aside) {
            if node.has_ended() {
                let evidence = format!("{}: {}", node.name, last_words(&node.log()));
                return Err(Rule::Serves.breach("a node ends by itself", evidence).into());
            }
        }
        Ok(())
    }

    /// Runs `scribe` on a machine. The words of `line` are the arguments.
    pub fn run(&mut self, n: usize, line: &str) -> Done<Ran> {
        self.tell(format!("{}$ scribe {line}", self.nodes[n].name));
        let [out, said] = ["stdout", "stderr"].map(|name| self.dir.join(name));
        let mut command = self.nodes[n].command(&line.split_whitespace().collect::<Vec<_>>());
        let mut process =
            command.stdout(File::create(&out)?).stderr(File::create(&said)?).spawn()?;
        let began = Instant::now();
        let status = loop {
            if let Some(status) = process.try_wait()? {
                break status;
            }
            if self.store.outage() == Some(Outage::Silent) && began.elapsed() > SILENCE {
                self.store_back()?;
            }
            if began.elapsed() > self.setup.patience {
                let _ = process.kill();
                process.wait()?;
                return Err(Rule::Serves
                    .breach(format!("`{}` does not end", verb(line)), line)
                    .into());
            }
            std::thread::sleep(Duration::from_millis(20));
        };
        let ran = Ran {
            ok: status.success(),
            code: status.code(),
            out: fs::read_to_string(out)?,
            said: fs::read_to_string(said)?,
        };
        if !ran.ok {
            self.tell(format!("  {status}: {}", last_words(&ran.said)));
        }
        Ok(ran)
    }

    /// As [`Self::run`], for a command that has no reason to fail.
    pub fn must(&mut self, n: usize, line: &str) -> Done<Ran> {
        let ran = self.run(n, line)?;
        if ran.ok { Ok(ran) } else { Err(refused(line, &ran.said).into()) }
    }

    /// As [`Self::must`], for `scribe verify` of a file that need not be conclusive.
    pub fn verify(&mut self, n: usize, line: &str) -> Done<Ran> {
        let ran = self.run(n, line)?;
        let is_valid = ran.ok || ran.said.contains("the file is valid, but");
        if is_valid { Ok(ran) } else { Err(refused(line, &ran.said).into()) }
    }

    /// As [`Self::must`], for a command that asks the cluster: an election may be in its way.
    pub fn insist(&mut self, n: usize, line: &str) -> Done<Ran> {
        let line = format!("{line} --server unix:keys/operator.sock");
        self.until(&format!("`{}` succeeds", verb(&line)), |life| {
            let ran = life.run(n, &line)?;
            Ok(if ran.ok { Ok(ran) } else { Err(last_words(&ran.said)) })
        })
    }

    pub fn spawn(&mut self, n: usize) -> Done {
        self.draw_compression(n);
        let node = &self.nodes[n];
        let shown = node
            .settings
            .iter()
            .chain(&node.compression)
            .filter(|(name, _)| !["archive_interval", "archive_endpoint"].contains(name));
        let settings: Vec<_> = shown.map(|(name, value)| format!("{name}={value}")).collect();
        let version = if node.program == self.setup.program { "" } else { "the release; " };
        let arguments = node.serve_arguments().join(" ");
        self.tell(format!(
            "{}$ scribe {arguments} &  # {version}{}",
            node.name,
            settings.join(" ")
        ));
        Ok(self.nodes[n].spawn()?)
    }

    /// Waits for a node that was spawned. Returns its refusal, if it ends or asks for a repair.
    pub fn outcome_of_start(&mut self, n: usize) -> Done<Option<String>> {
        // Its end is a refusal here, not a crash.
        let role = std::mem::replace(&mut self.nodes[n].role, Role::Aside);
        let refusal = self.until("a node that starts is ready", |life| {
            if life.nodes[n].has_ended() {
                return Ok(Ok(Some(last_words(&life.nodes[n].log()))));
            }
            if role == Role::Voter {
                life.ask_as_strangers_early(n);
            }
            let readiness = life.nodes[n].readiness();
            if let Ok(health) = readiness.json() {
                life.nodes[n].id = health["node_id"].as_u64().unwrap_or(0);
                return Ok(Ok(None));
            }
            let text = readiness.text();
            Ok(if text.contains("scribe repair") {
                Ok(Some(format!("hint: {text}")))
            } else {
                Err(text)
            })
        });
        self.nodes[n].role = role;
        let refusal = refusal?;
        if let Some(refusal) = &refusal {
            self.tell(format!("  {refusal}"));
            self.stop(&[n])?;
        }
        Ok(refusal)
    }

    /// Starts nodes that have no reason to refuse, and waits until they are ready.
    pub fn start(&mut self, nodes: &[usize]) -> Done {
        nodes.iter().try_for_each(|n| self.spawn(*n))?;
        nodes.iter().try_for_each(|n| match self.outcome_of_start(*n)? {
            Some(refusal) => Err(refused("serve", &refusal).into()),
            None => Ok(()),
        })
    }

    /// Stops nodes with SIGTERM, one after another.
    pub fn stop(&mut self, nodes: &[usize]) -> Done {
        for &n in nodes {
            if !self.nodes[n].runs() {
                continue;
            }
            self.tell(format!("{}: SIGTERM", self.nodes[n].name));
            self.nodes[n].terminate();
            let role = std::mem::replace(&mut self.nodes[n].role, Role::Aside);
            self.until("a node stops", |life| {
                Ok(if life.nodes[n].has_ended() { Ok(()) } else { Err(life.nodes[n].name.clone()) })
            })?;
            self.nodes[n].role = role;
        }
        Ok(())
    }

    pub fn kill(&mut self, nodes: &[usize]) {
        for &n in nodes {
            self.tell(format!("{}: kill -9", self.nodes[n].name));
            self.nodes[n].kill();
        }
    }

    pub fn restart(&mut self, n: usize) -> Done {
        self.stop(&[n])?;
        self.start(&[n])
    }

    /// Gives each voter the ledger's settings, and restarts those that run, one after another.
    pub fn roll_out_settings(&mut self) -> Done {
        for n in self.with_role(Role::Voter) {
            let before = std::mem::replace(&mut self.nodes[n].settings, self.settings.clone());
            if before != self.settings && self.nodes[n].runs() {
                self.restart(n)?;
            }
        }
        Ok(())
    }

    /// Copies the whole key directory, as `cp -a` does. So the backup has a `last-signed` that grows old.
    pub fn back_up_keys(&mut self, n: usize) -> Done {
        self.tell(format!("{}$ cp -a keys ../backup", self.nodes[n].name));
        let _ = fs::remove_dir_all(self.dir.join("backup"));
        Ok(copy_keys(&self.nodes[n].dir.join("keys"), &self.dir.join("backup"), "")?)
    }

    /// Copies the files of the backup whose names end so.
    pub fn fetch_keys(&mut self, n: usize, ending: &str) -> Done {
        self.tell(format!("{}$ cp -a ../backup/*{ending} keys/", self.nodes[n].name));
        Ok(copy_keys(&self.dir.join("backup"), &self.nodes[n].dir.join("keys"), ending)?)
    }
}

fn copy_keys(from: &Path, to: &Path, ending: &str) -> io::Result<()> {
    fs::DirBuilder::new().mode(0o700).create(to)?;
    for (path, _) in files_below(from) {
        let name = path.file_name().unwrap_or_default();
        if name.to_string_lossy().ends_with(ending) {
            match fs::copy(&path, to.join(name)) {
                // The node has renamed a file that it was writing.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                copied => drop(copied?),
            }
        }
    }
    Ok(())
}

/// The words of a command that are no arguments, such as `cluster init`.
fn verb(line: &str) -> String {
    let words = line
        .split(' ')
        .take_while(|word| word.starts_with(char::is_alphabetic) && !word.contains(['/', '.']));
    words.take(2).collect::<Vec<_>>().join(" ")
}

pub fn refused(line: &str, said: &str) -> Breach {
    Rule::Serves
        .breach(format!("`{}` refuses, and no hint leads out", verb(line)), last_words(said))
}

/// The last error of a program with its hints, or else its last line.
pub fn last_words(said: &str) -> String {
    let lines: Vec<&str> = said.lines().collect();
    let first = lines.iter().rposition(|line| line.starts_with("error"));
    lines[first.unwrap_or(lines.len().saturating_sub(1))..].join(" | ")
}
