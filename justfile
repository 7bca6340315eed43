# Recipes for people. Checks live in .ci/run, which CI calls too, so the two cannot differ.

# List the recipes
default:
    @just --list

# Start a node with ./scribe-data and ./scribe-keys on 127.0.0.1:8001
[group("develop")]
run *arguments:
    cargo run -- {{arguments}}

# Everything a change must pass; changes nothing
[group("check")]
check: ci

# Some steps of CI, or `all` for the long run; `.ci/run --help` names them
[group("check")]
ci *steps:
    .ci/run {{steps}}

# Format, and apply what clippy can fix by itself
[group("develop")]
fix:
    cargo fmt --all
    cargo clippy --fix --workspace --all-targets --allow-dirty --allow-staged

# Tests, or those whose name contains the filter
[group("check")]
test *filter:
    cargo test --workspace {{filter}}

# The rules of the source tree only, in seconds
[group("check")]
tidy:
    cargo test -p scribe-tidy

# Measure the program with one benchmark; without a name, list them
[group("measure")]
measure *arguments:
    benches/measure {{arguments}}

# Benches of the parts; `scribe bench` measures a whole server
[group("measure")]
bench *arguments:
    cargo bench --workspace {{arguments}}

# The leader killed many times under load, rolling restarts, the pool: real processes of a release build, with figures
[group("faults")]
failover rounds="50":
    cargo build --release
    SCRIBE_BIN="$PWD/target/release/scribe" SCRIBE_FAILOVER_ROUNDS={{rounds}} SCRIBE_ROLLING_CYCLES=3 \
      SCRIBE_POOL_WRITES=100000 TEST_SCALE=full cargo test --workspace --test it cluster_process -- --include-ignored --nocapture --test-threads 1

# Ten million forged proofs, tiles, notes, policies, receipts and evidence files against the verifier, in a release build
[group("faults")]
forge cases="10000000" seed="random":
    SCRIBE_FORGE_CASES={{cases}} SCRIBE_FORGE_SEED={{seed}} \
      cargo test --release -p scribe-ledger-proof --test proof forge:: -- --nocapture

# Signed results about invented people, compared with what each of them did (docs/testing.md)
[group("check")]
people *arguments="--seeds 200":
    cargo build
    tests/people/run target/debug/scribe {{arguments}}

# The clients against a node that lies, then each without each of its rules (tests/clients/liar/README.md)
[group("faults")]
liar calls="20000" *scribe:
    CLIENTS_LIAR_CALLS={{calls}} tests/clients/run {{scribe}}

# gunicorn and a Node service write through HAProxy while a node is cut off (root; tests/clients/programs/README.md)
[group("other programs")]
programs *scribe:
    tests/clients/programs/run {{scribe}}

# Change the verifier in every small way: some test must notice (cargo install cargo-mutants; hours)
[group("faults")]
mutants *arguments:
    SCRIBE_FORGE_CASES=20000 PROPTEST_CASES=32 cargo mutants --package scribe-ledger-proof --jobs 1 {{arguments}}

# Fuzz a parser for some seconds, or all of them; the corpora are also plain tests
[group("faults")]
fuzz target="all" seconds="600":
    scripts/fuzz {{target}} {{seconds}}

# 10,000 bytes of a data directory and of a tile export flipped, each audited; what is not noticed is listed
[group("faults")]
audit-flips flips="10000":
    TEST_SCALE=full SCRIBE_AUDIT_FLIPS={{flips}} cargo test --workspace --test it audit_flips -- --nocapture

# Whole clusters in a simulated world, each from one seed: faults, then none, and a judge (docs/testing.md)
[group("faults")]
sim *arguments="--seeds 1000":
    cargo build --locked -p scribe-sim --features simulation --config tests/sim/optimized.toml
    target/debug/scribe-sim {{arguments}}

# The bugs put in on purpose, woken one by one in the simulated world: each must be found
[group("faults")]
planted *arguments:
    tests/sim/planted/run {{arguments}}

# The real binary under kills, power cuts, partitions, full and failing disks, damage (root; tests/torture/README.md)
[group("faults")]
torture *arguments="run --lane short":
    cargo build --release --workspace --bin scribe --bin scribe-torture
    target/release/scribe-torture {{arguments}} --bin target/release/scribe

# Ledgers through whole lives: grown, archived, evicted, lost, restored (tests/life/README.md)
[positional-arguments]
[group("faults")]
life *arguments="--lives=100":
    cargo build --release --workspace --bin scribe --bin scribe-life
    target/release/scribe-life "$@"

# Documentation of the twelve crates and the test crates, opened in a browser
[group("develop")]
docs:
    cargo doc --workspace --no-deps --open

# Build the verifier for WebAssembly
[group("check")]
wasm:
    .ci/run wasm

# Rebuilds verify.html, which each node serves, after a change of the verifier or the page
[group("package")]
page *arguments:
    crates/scribe-web/build-page {{arguments}}

# A ledger of three nodes before other people's verifiers (Go, npm, Python) and the page in a real browser
[group("other programs")]
interop *arguments:
    tests/interop/run {{arguments}}

# Make docs/search.png again: the console's search page on the data of `scribe demo`, in Chromium
[group("develop")]
picture:
    cargo test --workspace --no-run
    python3 -B tests/interop/browser/search.py target/debug/scribe --picture docs/search.png

# The OpenTelemetry SDK and syslog-ng send through a killed leader, a full disk and a rate limit
[group("other programs")]
shippers *scribe:
    tests/interop/shippers {{scribe}}

# A source: 200,000 lines through each mode of logrotate and 100 kills; then 300 seeds of its models (about 10 minutes)
[group("other programs")]
sources *scribe:
    SOURCE_LINES=200000 SOURCE_KILLS=100 tests/interop/sources {{scribe}}
    SOURCE_SEEDS=300 SOURCE_SEED=$RANDOM cargo test -p scribe-ledger-ship --lib -- sources::tests::seeded sources::tests::cleaning sources::tests::exports --nocapture

# Each recipe of docs/shippers.md: 16,000 events of 3 KB, equal events, a node that starts late and is killed
[group("other programs")]
bursts *arguments:
    tests/interop/shippers --bursts {{arguments}}

# The faults of `shippers`, and a restart of 60 seconds, for the audit events of kube-apiserver (installs it from conda-forge)
[group("other programs")]
kubernetes-audit *scribe:
    tests/interop/shippers --kubernetes {{scribe}}

# Sign-in at real providers, and `scribe forward` under kills; see tests/interop/sign-in --help
[group("other programs")]
sign-in *arguments:
    tests/interop/sign-in {{arguments}}

# Random tables and statements in a real PostgreSQL: each converted audit table equals the tables, or is refused
[group("other programs")]
audit-tables *arguments="--seeds 500":
    cargo build --release
    tests/interop/postgres/run target/release/scribe {{arguments}}

# `scribe postgres` between real servers: cases, seeds, migrations, wagtail, or a load such as pgbench; see tests/interop/postgres/follow --help
[group("other programs")]
follow scribe="target/release/scribe" *arguments="cases":
    tests/interop/postgres/follow {{scribe}} {{arguments}}

# The Python, JavaScript and Go clients against real nodes
[group("other programs")]
clients *arguments:
    tests/clients/run {{arguments}}

# Build and test wheels, npm packages, Debian package and archive in target/packages; see --help
[group("package")]
release *arguments:
    packaging/release {{arguments}}

# The arm64 program under qemu-user: the tutorial, each release's stored data, a cluster with two x86-64 nodes
[group("package")]
arm64 *arguments:
    tests/arm64/run {{arguments}}

# Fire each alert by a real fault under a real Prometheus, and query each panel (root; minutes)
[group("package")]
alerts *binary:
    packaging/check alerts {{binary}}

# Run the pods of the Kubernetes manifests as local processes (root)
[group("package")]
pods *binary:
    packaging/check pods {{binary}}

# Compare with the last release: responses, a rolling upgrade and back, and its manual (builds the release once)
[group("check")]
releases:
    .ci/run releases

# The program and the examples of docs/library.md, built outside the checkout with a new lock file (minutes)
[group("check")]
library:
    scripts/library

# Build the container image, and run it up to a first write (Docker)
[group("package")]
image:
    packaging/check image

# Lint new Python, JavaScript, Go and shell files, and check their types
[group("check")]
lint *checks:
    scripts/lint {{checks}}

# Licences, advisories, bans and sources of all dependencies
[group("check")]
deny:
    scripts/deny licenses advisories bans sources

# Type the README and the guides, and compare the output
[group("check")]
walk:
    scripts/readme-walk

# A log and a witness that are not ours (siglog, from the Rust registry) with ours; installs it, which takes a while
[group("other programs")]
siglog *arguments:
    tests/interop/siglog/run {{arguments}}

# Remove the ledger that `just run` made, and its keys. There is no way back
[confirm("Delete ./scribe-data and ./scribe-keys for ever?")]
[group("develop")]
forget:
    rm -rf scribe-data scribe-keys
