//! What this process uses of the machine, as the system counts it: see proc(5) for Linux, and ps(1) for macOS.

use std::fs;
use std::process::Command;

/// The use at one moment.
#[derive(Debug, Clone, Copy)]
pub struct Usage {
    /// Processor time since the start, in the program and in the kernel.
    pub cpu_s: f64,
    /// Threads that run or wait.
    pub threads: u64,
    /// When the process started, since 1970.
    pub started_s: u64,
    /// Its address space.
    pub virtual_bytes: u64,
    /// Its pages in memory.
    pub resident_bytes: u64,
    /// Open files and sockets.
    pub descriptors: u64,
    /// Their limit.
    pub descriptors_max: u64,
}

impl Usage {
    /// Reads `/proc`, which takes milliseconds with many connections. `None` without it. On macOS, it runs `ps`.
    pub fn read() -> Option<Usage> {
        if cfg!(target_os = "macos") { Self::from_ps() } else { Self::from_proc() }
    }

    /// The system calls that `ps` makes on macOS would need `unsafe`.
    fn from_ps() -> Option<Usage> {
        static STARTED_S: std::sync::OnceLock<u64> = std::sync::OnceLock::new();
        let row = ps(&["-o", "vsz=", "-o", "rss=", "-o", "etime="])?;
        let [virtual_kib, resident_kib, elapsed] = row.split_whitespace().collect::<Vec<_>>()[..]
        else {
            return None;
        };
        let started_s = (super::World::real().now_ms() / 1_000).saturating_sub(elapsed_s(elapsed)?);
        // A heading, and a line for each thread.
        let threads = ps(&["-M"])?;
        let cpu = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
        Some(Usage {
            cpu_s: cpu.tv_sec as f64 + cpu.tv_nsec as f64 / 1e9,
            threads: threads.lines().skip(1).count() as u64,
            // An alert counts each change as a restart.
            started_s: *STARTED_S.get_or_init(|| started_s),
            virtual_bytes: virtual_kib.parse::<u64>().ok()? * 1_024,
            resident_bytes: resident_kib.parse::<u64>().ok()? * 1_024,
            descriptors: fs::read_dir("/dev/fd").ok()?.count() as u64,
            descriptors_max: super::descriptors::limit() as u64,
        })
    }

    fn from_proc() -> Option<Usage> {
        let stat = fs::read_to_string("/proc/self/stat").ok()?;
        // Field 2 is the program's name in brackets, and may have spaces.
        let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
        let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
        let ticks = rustix::param::clock_ticks_per_second();
        // systemd's `ProcSubset=pid` hides /proc/stat, so the boot time comes from the clocks.
        let world = super::World::real();
        static BOOTED_MS: std::sync::OnceLock<u64> = std::sync::OnceLock::new();
        let booted_ms = BOOTED_MS.get_or_init(|| world.now_ms().saturating_sub(world.steady_ms()));
        Some(Usage {
            cpu_s: (field(14)? + field(15)?) as f64 / ticks as f64,
            threads: field(20)?,
            started_s: booted_ms / 1_000 + field(22)? / ticks,
            virtual_bytes: field(23)?,
            resident_bytes: field(24)? * rustix::param::page_size() as u64,
            descriptors: fs::read_dir("/proc/self/fd").ok()?.count() as u64,
            descriptors_max: super::descriptors::limit() as u64,
        })
    }
}

/// What `ps` prints about this process.
fn ps(flags: &[&str]) -> Option<String> {
    let pid = std::process::id().to_string();
    let output =
        Command::new("/bin/ps").env_clear().args(flags).args(["-p", &pid]).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Reads `[[days-]hours:]minutes:seconds`.
fn elapsed_s(text: &str) -> Option<u64> {
    let parts = text.rsplit([':', '-']).zip([1, 60, 3_600, 86_400]);
    parts.map(|(part, unit_s)| Some(u64::from(part.parse::<u32>().ok()?) * unit_s)).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elapsed_time_may_have_hours_and_days() {
        let found = ["01:02", "03:01:02", "2-03:01:02", "-"].map(elapsed_s);
        assert_eq!(found, [Some(62), Some(10_862), Some(183_662), None]);
    }

    #[test]
    #[cfg(target_os = "macos")]
    fn ps_describes_this_process() {
        let usage = Usage::from_ps().unwrap();
        assert!(usage.cpu_s > 0.0 && usage.threads >= 1 && usage.descriptors >= 3, "{usage:?}");
        assert!((1 << 20..usage.virtual_bytes).contains(&usage.resident_bytes), "{usage:?}");
        assert!(usage.started_s.abs_diff(Usage::read().unwrap().started_s) < 60, "{usage:?}");
    }
}
