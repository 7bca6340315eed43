//! What this process uses of the machine, as Linux counts it: see proc(5).

use std::fs;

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
    /// Reads `/proc`, which takes milliseconds with many connections. `None` without it.
    pub fn read() -> Option<Usage> {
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
