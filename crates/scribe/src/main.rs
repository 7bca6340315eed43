//! The `scribe` program. Its commands are in `cli/`.

/// A write allocates a few dozen small buffers on several threads: half the time of the system's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    scribe::main(std::env::args_os().collect())
}
