//! The machine under the nodes: its programs, this run's directory, and what earlier runs left behind.

use std::convert::Infallible;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crate::trouble::{Result, Trouble, harness, violation};

/// Names of directories and namespaces begin with this and the process id.
pub const PREFIX: &str = "scribe-torture";
/// Marks a directory to keep.
const KEPT: &str = "kept";
const LOOK_EVERY: Duration = Duration::from_millis(20);

pub fn run(words: &[&str], input: &str) -> std::result::Result<String, String> {
    let mut command = Command::new(words[0]);
    command.args(&words[1..]);
    finish(command, input)
}

/// Runs a command. Returns its stdout, or why it failed.
pub fn finish(mut command: Command, input: &str) -> std::result::Result<String, String> {
    let name = format!("{command:?}");
    let failed = |why: String| format!("{name}: {why}");
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| failed(error.to_string()))?;
    if let Some(mut stdin) = child.stdin.take() {
        // A program that fails early does not read. Its exit code says more than the broken pipe.
        let _ = stdin.write_all(input.as_bytes());
    }
    let output = child.wait_with_output().map_err(|error| failed(error.to_string()))?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(failed(format!(
            "{}: {}",
            output.status,
            String::from_utf8_lossy(&output.stderr).trim()
        ))),
    }
}

/// Runs a program that the harness cannot do without.
pub fn must(words: &[&str]) -> Result<String> {
    run(words, "").map_err(Trouble::Harness)
}

/// Replaces this process by the same command in a private mount namespace, with `flag` as its first argument. Returns only
/// if that fails.
///
/// In a shared namespace, any program that creates a mount namespace keeps a copy of our mounts. An image would then
/// remain mounted across a power cut, and its node would fail with an I/O error. The system call needs `unsafe`, which is
/// forbidden here, so `unshare` makes it.
pub fn restart_in_mount_namespace(flag: &str) -> Result<Infallible> {
    const UNSHARE: [&str; 5] = ["unshare", "--mount", "--propagation", "private", "--"];
    // After the exec, a failure of `unshare` would exit with code 1, which means a missed floor.
    run(&[&UNSHARE[..], &["true"]].concat(), "").map_err(|why| {
        Trouble::Harness(format!("{why}; hint: a mount namespace requires root and util-linux"))
    })?;
    let mut command = Command::new(UNSHARE[0]);
    command.args(&UNSHARE[1..]).arg(std::env::current_exe()?).arg(flag);
    Err(command.args(std::env::args_os().skip(1)).exec().into())
}

pub fn text(path: &Path) -> &str {
    path.to_str().unwrap_or("(not UTF-8)")
}

/// Waits until `such` holds. Returns how long it took.
///
/// # Errors
/// A violation if it takes longer than `within`: the nodes owe it.
pub async fn until(
    what: &str,
    within: Duration,
    mut such: impl AsyncFnMut() -> bool,
) -> Result<Duration> {
    let began = Instant::now();
    while !such().await {
        if began.elapsed() > within {
            return violation(format!("{what}: not within {within:?}"));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    Ok(began.elapsed())
}

/// A directory of this run: images, mounts and the nodes' output.
#[derive(Debug)]
pub struct Workshop {
    path: PathBuf,
    keep: bool,
}

impl Workshop {
    /// Makes the directory below `parent`, and removes those of runs that have ended.
    pub fn new(parent: &Path) -> Result<Workshop> {
        sweep(parent);
        let path = parent.join(format!("{PREFIX}-{}", std::process::id()));
        std::fs::create_dir_all(&path).map_err(|error| {
            Trouble::Harness(format!("cannot make {}: {error}", path.display()))
        })?;
        Ok(Workshop { path, keep: false })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Keeps the directory for inspection, also when the next run starts.
    pub fn keep(&mut self) {
        self.keep = true;
        let _ = std::fs::write(self.path.join(KEPT), "");
    }
}

impl Drop for Workshop {
    fn drop(&mut self) {
        unmount_below(&self.path);
        if !self.keep {
            let _ = std::fs::remove_dir_all(&self.path);
        }
    }
}

fn unmount_below(directory: &Path) {
    let mounts = std::fs::read_to_string("/proc/mounts").unwrap_or_default();
    let below = mounts
        .lines()
        .filter_map(|line| line.split(' ').nth(1))
        .filter(|at| Path::new(at).starts_with(directory));
    for at in below.collect::<Vec<_>>().into_iter().rev() {
        let _ = run(&["umount", "-l", at], "");
    }
}

/// Removes mounts and directories of runs whose process has ended, except directories to keep.
fn sweep(parent: &Path) {
    let Ok(entries) = std::fs::read_dir(parent) else {
        return;
    };
    for entry in entries.flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let owner = name.strip_prefix(PREFIX).and_then(|rest| rest.strip_prefix('-'));
        if owner.is_some_and(is_dead) {
            unmount_below(&entry.path());
            if !entry.path().join(KEPT).exists() {
                let _ = std::fs::remove_dir_all(entry.path());
            }
        }
    }
}

pub fn is_dead(pid: &str) -> bool {
    !pid.is_empty()
        && pid.bytes().all(|byte| byte.is_ascii_digit())
        && !Path::new("/proc").join(pid).exists()
}

/// Path of an installed program.
pub fn which(program: &str) -> Option<PathBuf> {
    std::env::var_os("PATH")
        .iter()
        .flat_map(std::env::split_paths)
        .chain(["/usr/sbin".into(), "/sbin".into()])
        .map(|directory| directory.join(program))
        .find(|path| path.is_file())
}

/// Path of a shared library, where Debian's packages put it.
pub fn library(name: &str) -> Result<PathBuf> {
    let machine = format!("{}-linux-gnu", std::env::consts::ARCH);
    let places = [
        format!("/usr/lib/{machine}/{name}"),
        format!("/usr/lib/{machine}/faketime/{name}"),
        format!("/usr/lib/{name}"),
        format!("/usr/lib/faketime/{name}"),
        format!("/usr/lib64/{name}"),
    ];
    match places.iter().map(PathBuf::from).find(|path| path.exists()) {
        Some(path) => Ok(path),
        None => harness(format!("{name} is not installed: looked for {places:?}")),
    }
}
