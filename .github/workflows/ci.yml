name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:
    inputs:
      extended:
        description: Also run all extended suites
        type: boolean
        default: false

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    env:
      CARGO_TARGET_DIR: ${{ github.workspace }}/target
      # The runner's image has Chrome, and Ubuntu packages Chromium only as a snap.
      STEVEDORE_CHROMIUM: /usr/bin/google-chrome
    steps:
      # GitHub guarantees 14 GB. The build needs about 18 GB, the clients 7 GB, and the extended suites have builds of their own.
      - name: Free disk space
        run: |
          sudo rm -rf /usr/local/lib/android /usr/local/.ghcup /usr/share/dotnet /usr/share/swift "$RUNNER_TOOL_CACHE/CodeQL"
          df -h .
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          # The checks read the history.
          fetch-depth: 0
      # A fixed version, so that a new Clippy lint cannot fail an unchanged commit.
      - run: rustup toolchain install 1.100.1 --profile minimal --component clippy,rustfmt && rustup default 1.100.1
      - uses: Swatinem/rust-cache@v2
      - uses: actions/setup-python@v7
        with:
          python-version: "3.11"
      - uses: actions/setup-node@v7
        with:
          node-version: "26"
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/run
      # The Kubernetes test needs root.
      - if: inputs.extended || github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run --extended

  minimum-rust-version:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: |
          version="$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)"
          rustup toolchain install "$version" --profile minimal
          cargo "+$version" check --locked

  dependencies:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          command: check bans licenses sources
      # A new advisory fails the nightly run, not an unrelated change.
      - if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        uses: EmbarkStudios/cargo-deny-action@v2
        with:
          command: check advisories
