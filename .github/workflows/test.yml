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

jobs:
  checks:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cargo/registry
            ~/.cargo/git
            target
            ~/.cache/scribe-interop
          key: checks-${{ runner.os }}-${{ hashFiles('Cargo.lock', 'interop/python/requirements.txt', 'clients/python/pyproject.toml') }}
      - run: rustup toolchain install stable --profile minimal --component rustfmt,clippy && rustup default stable
      # The same file a developer runs; steps only split so that a failure says its name at a glance.
      - run: .ci/run fmt
      - run: .ci/run clippy
      - run: .ci/run doc
      - run: .ci/run wasm
      - run: .ci/run walk
      - run: .ci/run interop
      - run: .ci/run clients
      - run: .ci/run packaging
      - run: .ci/run test

  deny:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
      - uses: EmbarkStudios/cargo-deny-action@v2
