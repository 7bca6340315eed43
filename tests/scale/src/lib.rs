//! Selects how much work the randomized and exhaustive tests do.
//!
//! `cargo test` runs them at a small volume, so that it is quick enough to repeat. `TEST_SCALE=full`, which `.ci/run all`
//! sets, selects the full volume.

/// Returns the value for the scale of this run.
///
/// # Panics
/// `TEST_SCALE` has an unknown value. A typing mistake must not pass for a full run.
pub fn scaled<T>(short: T, full: T) -> T {
    match std::env::var_os("TEST_SCALE").unwrap_or_default().to_string_lossy().as_ref() {
        "" | "short" => short,
        "full" => full,
        other => panic!("unknown TEST_SCALE `{other}`; allowed: short, full"),
    }
}

/// Returns all variants in a full run. A short run gets one of them, and consecutive steps get different ones.
pub fn variants<T, const N: usize>(step: u64, all: [T; N]) -> impl Iterator<Item = T> {
    all.into_iter().skip(scaled(step as usize % N, 0)).take(scaled(1, N))
}
