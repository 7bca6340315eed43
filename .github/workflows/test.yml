name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

# GitHub sets CI=true, so a test that would be skipped fails.
jobs:
  checks:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        name: [lints, tests, clients, interop, simulator]
    steps:
      - uses: actions/checkout@v7
        with:
          # Some steps read the files of earlier releases.
          fetch-depth: 0
      - uses: actions/cache@v6
        with:
          path: |
            ~/.cargo/registry
            ~/.cargo/git
            target
            ~/.cache/scribe-interop
          key: ${{ matrix.name }}-${{ runner.os }}-${{ hashFiles('Cargo.lock', '**/requirements.txt', 'clients/python/pyproject.toml') }}
      - run: rustup toolchain install stable --profile minimal --component rustfmt,clippy && rustup default stable
      - run: .ci/run fmt lint features clippy doc wasm deny context
        if: matrix.name == 'lints'
      - run: .ci/run names people pages
        if: matrix.name == 'clients'
      - run: TEST_SCALE=full .ci/run clients
        if: matrix.name == 'clients'
      - run: .ci/run interop
        if: matrix.name == 'interop'
      - run: .ci/run lanes sim
        if: matrix.name == 'simulator'
      - run: .ci/run build unit walk commands packaging
        if: matrix.name == 'tests'
      # These make network namespaces and mount small disks. They come last, because they leave files of root.
      - run: sudo -E env "PATH=$PATH" .ci/run large test
        if: matrix.name == 'tests'
      - run: sudo -E env "PATH=$PATH" packaging/check alerts target/debug/scribe
        if: matrix.name == 'tests'
      - run: sudo -E env "PATH=$PATH" packaging/check pods target/debug/scribe
        if: matrix.name == 'tests'
      - run: sudo chown -R "$USER" . ~/.cargo ~/.cache
        if: matrix.name == 'tests'

  releases:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - uses: actions/cache@v6
        with:
          path: |
            ~/.cache/scribe-releases
            ~/.cache/scribe-interop
          key: releases-${{ runner.os }}-${{ hashFiles('tests/releases/last') }}
      - run: rustup toolchain install stable --profile minimal && rustup default stable
      # What `just releases` runs.
      - run: .ci/run releases

  # A real processor: an emulator on x86-64 does not show faults of memory order.
  arm64:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - run: rustup toolchain install stable --profile minimal && rustup default stable
      - run: cargo build --locked --bin scribe
      - run: packaging/release target/debug/scribe --quick
      - run: packaging/check tutorial target/packages
      - run: sudo -E env "PATH=$PATH" .ci/run test

  arm64-cross:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - run: rustup toolchain install stable --profile minimal --target aarch64-unknown-linux-gnu && rustup default stable
      - run: sudo apt-get update && sudo apt-get install -y --no-install-recommends gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user
      # What `just arm64` runs.
      - run: tests/arm64/run
      - run: packaging/release target/aarch64-unknown-linux-gnu/debug/scribe --quick

  # Only cargo: the scripts need Linux.
  macos:
    runs-on: macos-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - run: rustup toolchain install stable --profile minimal --component clippy && rustup default stable
      - run: cargo clippy --locked --workspace --all-targets -- -D warnings
      # One test needs root, and nodes inside a test need more than the default of 256 open files.
      - run: sudo -E env "PATH=$PATH" bash -c 'ulimit -n 10240 && cargo test --locked --workspace --no-fail-fast'

  image:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - run: packaging/check image

  advisories:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
      - run: scripts/deny advisories
