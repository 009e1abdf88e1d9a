name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * 1,4"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    name: Lint and test
    runs-on: ubuntu-24.04
    env:
      # Runs on the schedule and by hand include the slow tests.
      ALL: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && '--all' || '' }}
      WEAVE_LAB_CACHE: /var/cache/weave-lab
    timeout-minutes: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && 360 || 90 }}
    container:
      image: rust:1-bookworm
      options: --privileged
    steps:
      - uses: actions/checkout@v4
        with:
          # The slow tests build the earlier releases from their commits.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - id: cache
        uses: actions/cache/restore@v4
        with:
          path: ${{ env.WEAVE_LAB_CACHE }}
          key: lab${{ env.ALL }}-${{ hashFiles('tools/xtask/src/guest/lab_kernel/*', 'testing/releases/src/lib.rs') }}
          restore-keys: lab
      - run: rustup component add clippy rustfmt
      - run: .ci/run ${ALL:+"$ALL"}
      # Also after a failed test, which would otherwise cost the next run the same builds
      - if: ${{ !cancelled() && steps.cache.outputs.cache-hit != 'true' }}
        uses: actions/cache/save@v4
        with:
          path: ${{ env.WEAVE_LAB_CACHE }}
          key: ${{ steps.cache.outputs.cache-primary-key }}

  msrv:
    name: Minimum supported Rust version
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install 1.91 --profile minimal
      - run: cargo +1.91 check --workspace --locked

  aarch64:
    name: Check for aarch64
    runs-on: ubuntu-24.04-arm
    steps:
      - uses: actions/checkout@v4
      - run: cargo check --workspace --locked

  dependencies:
    name: Licenses, sources and advisories of dependencies
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - uses: EmbarkStudios/cargo-deny-action@v2
