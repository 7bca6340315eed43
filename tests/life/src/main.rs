//! Draws the life of a ledger from a seed, and runs it with the real binary and the documented commands (README.md).

mod checker;
mod compression;
mod http;
mod life;
mod node;
mod plan;
mod run;
mod secrets;
mod states;
mod steps;
mod store;
mod table;
mod traces;

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use clap::Parser;
use parking_lot::Mutex;

use crate::compression::Seen;
use crate::life::Setup;
use crate::plan::Plan;
use crate::run::{Finding, Lived, Runner};
use crate::steps::Step;
use crate::store::weed::Weed;
use crate::table::Table;

/// Run ledgers through whole lives, and check every promise after each step
///
/// Exit codes: 0 no violation, 1 violations, 2 the test could not run.
#[derive(Parser)]
struct Arguments {
    /// The `scribe` to test [default: the one beside this program]
    #[arg(long, value_name = "FILE")]
    bin: Option<PathBuf>,
    /// The `scribe` of the last release: some lives begin with it, and upgrade
    #[arg(long, value_name = "FILE")]
    old: Option<PathBuf>,
    /// SeaweedFS, to keep the objects of the S3 store [default: a folder behind a small S3 server]
    #[arg(long, value_name = "FILE")]
    weed: Option<PathBuf>,
    /// Seed of the first life
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of lives
    #[arg(long, default_value_t = 1)]
    lives: u64,
    /// Steps of each life
    #[arg(long, default_value_t = 20)]
    steps: usize,
    /// Run this life instead, such as "s3+archive evict lose-all restore:7"; can be repeated
    #[arg(long, value_name = "LIFE", conflicts_with_all = ["seed", "lives", "steps"])]
    replay: Vec<Plan>,
    /// Lives at once. A life mostly waits
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u64).range(1..))]
    jobs: u64,
    /// Begin no life after this many seconds
    #[arg(long, value_name = "SECONDS")]
    stop_after: Option<u64>,
    /// Add the pairs of state and step to this file, and prefer those that it lacks
    #[arg(long, value_name = "FILE")]
    table: Option<PathBuf>,
    /// Never draw these steps
    #[arg(long, value_name = "STEP,…", value_delimiter = ',', value_parser = step_name)]
    skip: Vec<String>,
    /// Shrink the first life of each kind of violation, and print its commands
    #[arg(long)]
    shrink: bool,
    /// Longest wait for one condition
    #[arg(long, value_name = "SECONDS", default_value_t = 120)]
    patience: u64,
}

fn step_name(name: &str) -> Result<String, String> {
    Step::named(name).map(|_| name.to_owned()).ok_or_else(|| format!("there is no step `{name}`"))
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(1),
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::from(2)
        }
    }
}

fn program(path: &Path) -> io::Result<PathBuf> {
    fs::canonicalize(path).map_err(|error| io::Error::other(format!("{}: {error}", path.display())))
}

/// Returns whether every promise was kept.
fn run(arguments: &Arguments) -> io::Result<bool> {
    let beside = std::env::current_exe()?.with_file_name("scribe");
    let tested = program(arguments.bin.as_deref().unwrap_or(&beside))?;
    let release = arguments.old.as_deref().map(program).transpose()?;
    if release.is_none() && arguments.replay.iter().any(|plan| plan.birth.old) {
        return Err(io::Error::other("a life with +old needs --old"));
    }
    let mut dir = tempfile::Builder::new().prefix("life").tempdir()?;
    let weed = arguments
        .weed
        .as_deref()
        .map(|weed| Weed::start(&program(weed)?, &dir.path().join("weed")));
    let weed = weed.transpose()?;
    let setup = Setup {
        program: tested,
        release,
        server: weed.as_ref().map(|weed| weed.address),
        patience: Duration::from_secs(arguments.patience),
    };
    let earlier = arguments.table.as_ref().and_then(|path| fs::read_to_string(path).ok());
    let runner = Runner {
        setup: &setup,
        dir: dir.path(),
        table: Mutex::new(Table::from_lines(&earlier.unwrap_or_default())),
        steer: arguments.table.is_some(),
        skipped: &arguments.skip,
    };
    let (lives, ran) = live_all(&runner, arguments);
    let outcome = report(&runner, arguments, &lives).and_then(|kept| ran.map(|()| kept));
    drop(weed);
    dir.disable_cleanup(!matches!(outcome, Ok(true)));
    outcome
}

/// Returns the lives by their seeds. A life that cannot run ends its job, and the other jobs continue.
fn live_all(runner: &Runner<'_>, arguments: &Arguments) -> (BTreeMap<u64, Lived>, io::Result<()>) {
    let count =
        if arguments.replay.is_empty() { arguments.lives } else { arguments.replay.len() as u64 };
    let (next, began, lives) = (AtomicU64::new(0), Instant::now(), Mutex::new(BTreeMap::new()));
    let work = || -> io::Result<()> {
        loop {
            let (number, born) = (next.fetch_add(1, Ordering::Relaxed), Instant::now());
            if number >= count
                || arguments.stop_after.is_some_and(|seconds| began.elapsed().as_secs() >= seconds)
            {
                return Ok(());
            }
            let seed = arguments.seed.wrapping_add(number);
            let lived = match arguments.replay.get(number as usize) {
                Some(plan) => runner.replay(plan),
                None => runner.draw(seed, arguments.steps),
            };
            let lived =
                lived.inspect_err(|error| eprintln!("life {seed} could not run: {error}"))?;
            let verdict = lived.findings.iter().map(Finding::title).collect::<Vec<_>>().join("; ");
            let verdict = if verdict.is_empty() {
                "ok".to_owned()
            } else {
                format!("{verdict}; see {}\n  --replay '{}'", lived.dir.display(), lived.plan)
            };
            println!(
                "life {seed}: {} steps in {} s: {verdict}",
                lived.plan.steps.len(),
                born.elapsed().as_secs()
            );
            lives.lock().insert(seed, lived);
            if let Some(path) = &arguments.table {
                let table = runner.table.lock();
                fs::write(path, table.to_lines())?;
            }
        }
    };
    let ran = std::thread::scope(|scope| {
        let jobs: Vec<_> = (0..arguments.jobs).map(|_| scope.spawn(work)).collect();
        let ends: Vec<_> = jobs.into_iter().map(|job| job.join()).collect();
        ends.into_iter().try_for_each(|end| {
            end.unwrap_or_else(|_| Err(io::Error::other("a life has panicked")))
        })
    });
    (lives.into_inner(), ran)
}

fn report(
    runner: &Runner<'_>,
    arguments: &Arguments,
    lives: &BTreeMap<u64, Lived>,
) -> io::Result<bool> {
    if arguments.replay.is_empty() {
        println!("\n{}", runner.table.lock().report(arguments.old.is_some()));
    }
    let mut kinds = BTreeMap::<String, Vec<_>>::new();
    for (seed, lived) in lives {
        for finding in &lived.findings {
            kinds.entry(finding.title()).or_default().push((seed, finding, &lived.dir));
        }
    }
    for (title, found) in &kinds {
        let (seed, finding, dir) = found[0];
        let shrunk = if arguments.shrink { runner.shrink(finding)? } else { None };
        let (finding, dir) =
            shrunk.as_ref().map_or((finding, dir), |(finding, dir)| (finding, dir));
        println!("\nVIOLATION {title}\n  in {} lives, first in life {seed}", found.len());
        println!(
            "  {}\n  --replay '{}'\n  journal and logs: {}",
            finding.breach.evidence,
            finding.plan,
            dir.display()
        );
        if arguments.shrink {
            print!("{}", fs::read_to_string(dir.join("journal"))?);
        }
    }
    let steps: usize = lives.values().map(|lived| lived.plan.steps.len()).sum();
    let violations: usize = kinds.values().map(Vec::len).sum();
    println!("\n{}", Seen::summary(lives.values().map(|lived| &lived.seen)));
    println!("{} lives, {steps} steps, {violations} violations", lives.len());
    Ok(violations == 0)
}
