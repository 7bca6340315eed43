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
    steps:
      - uses: actions/checkout@v4
        with:
          # Some steps read the files of earlier releases.
          fetch-depth: 0
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cargo/registry
            ~/.cargo/git
            target
            sim/target
            ~/.cache/scribe-interop
          key: checks-${{ runner.os }}-${{ hashFiles('Cargo.lock', '**/requirements.txt', 'clients/python/pyproject.toml') }}
      - run: rustup toolchain install stable --profile minimal --component rustfmt,clippy && rustup default stable
      # The same file a developer runs; steps only split so that a failure says its name at a glance.
      - run: .ci/run fmt
      - run: .ci/run lint
      - run: .ci/run clippy
      - run: .ci/run doc
      - run: .ci/run wasm
      - run: .ci/run deny
      - run: .ci/run walk
      - run: .ci/run commands
      - run: .ci/run programs
      - run: .ci/run interop
      - run: .ci/run clients
      - run: .ci/run packaging
      - run: .ci/run sim
      # These make network namespaces and mount small disks. They come last, because they leave files of root.
      - run: sudo -E env "PATH=$PATH" .ci/run test
      - run: sudo -E env "PATH=$PATH" packaging/check alerts target/debug/scribe
      - run: sudo -E env "PATH=$PATH" packaging/check pods target/debug/scribe
      - name: Let the cache read those files
        run: sudo chown -R "$USER" . ~/.cargo ~/.cache

  releases:
    runs-on: ubuntu-latest
    timeout-minutes: 75
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/scribe-releases
            ~/.cache/scribe-interop
          key: releases-${{ runner.os }}-${{ hashFiles('releases/check') }}
      - run: rustup toolchain install stable --profile minimal && rustup default stable
      # What `just releases` runs.
      - run: .ci/run releases

  image:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - run: packaging/check image

  advisories:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
      - run: scripts/deny advisories
