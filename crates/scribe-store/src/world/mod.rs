//! The machine: clock, randomness, disk, sockets and threads, each real or simulated.
//!
//! Code that needs a wall clock or random bytes takes a [`World`]. Timers are tokio's, which a simulation replaces.

pub mod background;
pub mod blocking;
pub mod descriptors;
pub mod disk;
pub mod files;
pub mod net;
pub mod owners;
pub mod process;
pub mod task;
pub(crate) mod worker;

use std::fmt::Debug;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use rand::Rng as _;

#[cfg(feature = "simulation")]
pub use self::blocking::is_blocked;

/// Wall clock and randomness. Cheap to clone.
#[derive(Debug, Clone)]
pub struct World {
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
}

/// A wall clock. It may jump; the ledger's timestamps never go back.
pub trait Clock: Debug + Send + Sync {
    /// Milliseconds since 1970-01-01T00:00:00Z.
    fn now_ms(&self) -> u64;

    /// Milliseconds since some moment before this process. Never jumps, and goes on while the machine is suspended.
    fn steady_ms(&self) -> u64 {
        boot_ms()
    }
}

/// A cryptographic source of random bytes.
pub trait Entropy: Debug + Send + Sync {
    /// Fills `out` with random bytes.
    fn fill(&self, out: &mut [u8]);
}

/// The operating system's clock.
#[derive(Debug, Clone, Copy)]
pub struct SystemClock;

/// A generator per thread, seeded by the operating system.
#[derive(Debug, Clone, Copy)]
pub struct SystemEntropy;

impl Clock for SystemClock {
    fn now_ms(&self) -> u64 {
        // A time before 1970 counts as 1970: the newest applied timestamp wins anyway.
        SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |elapsed| elapsed.as_millis() as u64)
    }
}

fn boot_ms() -> u64 {
    #[cfg(target_os = "linux")]
    let clock = rustix::time::ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let clock = rustix::time::ClockId::Monotonic;
    let now = rustix::time::clock_gettime(clock);
    now.tv_sec as u64 * 1_000 + now.tv_nsec as u64 / 1_000_000
}

impl Entropy for SystemEntropy {
    fn fill(&self, out: &mut [u8]) {
        rand::rng().fill_bytes(out);
    }
}

impl World {
    /// The real world.
    pub fn real() -> Self {
        Self { clock: Arc::new(SystemClock), entropy: Arc::new(SystemEntropy) }
    }

    /// A world with this clock and this randomness.
    pub fn new(clock: Arc<dyn Clock>, entropy: Arc<dyn Entropy>) -> Self {
        Self { clock, entropy }
    }

    /// The same randomness with another clock.
    pub fn with_clock(&self, clock: Arc<dyn Clock>) -> Self {
        Self { clock, entropy: Arc::clone(&self.entropy) }
    }

    /// Milliseconds since 1970-01-01T00:00:00Z.
    pub fn now_ms(&self) -> u64 {
        self.clock.now_ms()
    }

    /// Milliseconds on a clock that never jumps, see [`Clock::steady_ms`].
    pub fn steady_ms(&self) -> u64 {
        self.clock.steady_ms()
    }

    /// `N` random bytes.
    pub fn random<const N: usize>(&self) -> [u8; N] {
        let mut out = [0; N];
        self.entropy.fill(&mut out);
        out
    }
}
