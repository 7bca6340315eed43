name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

# The long lanes of docs/testing.md. Each run takes seeds that no earlier run had.
jobs:
  lane:
    runs-on: ubuntu-latest
    timeout-minutes: 240
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: all checks at full volume
            run: sudo -E env "PATH=$PATH" .ci/run all
          - name: simulator
            run: just sim --seeds 500 --seconds 20 --from $((GITHUB_RUN_NUMBER * 1000))
          - name: lives
            run: just life --lives 100 --seed $((GITHUB_RUN_NUMBER * 1000))
          - name: migrations of PostgreSQL
            run: cargo build --release && just follow target/release/scribe migrations --seeds 300 --first $((GITHUB_RUN_NUMBER * 1000))
          - name: a new program that uses the library
            run: just library
          - name: planted bugs
            run: just planted
          - name: fuzzing
            run: just fuzz all 60
          - name: torture
            run: sudo -E env "PATH=$PATH" just torture
    steps:
      - uses: actions/checkout@v7
        with:
          # Some checks read the files of earlier releases.
          fetch-depth: 0
      - run: rustup toolchain install stable --profile minimal && rustup default stable
      - run: sudo apt-get update && sudo apt-get install -y just nftables e2fsprogs strace faketime eatmydata
      - run: ${{ matrix.run }}
      - uses: actions/upload-artifact@v7
        if: failure() && matrix.name == 'fuzzing'
        with:
          name: fuzz-artifacts
          path: tests/fuzz/artifacts

  # All other jobs use stable Rust, so they cannot show that `rust-version` in Cargo.toml is still true.
  minimum-rust:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - name: install the minimum Rust version
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
          rustup toolchain install "${version:?Cargo.toml has no rust-version}" --profile minimal
          rustup default "$version"
      - run: cargo check --locked --workspace --all-targets
