name: CI

on:
  push:
    branches: [main]
  pull_request:
  # Each night, all checks run with new seeds.
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ (github.event_name == 'push' || github.event_name == 'pull_request') && 90 || 360 }}
    container:
      # The oldest supported Rust. Newer ones run in the job `newest`.
      image: rust:1.100-bookworm
      # Tests make network namespaces, mount small disks, and boot systemd.
      options: --privileged
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          # The number of commits decides whose turn it is among the checks.
          fetch-depth: 0
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: actions/setup-go@v7
        with:
          go-version-file: guest-sdk/go/go.mod
          cache: false
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - uses: actions/setup-java@v6
        with:
          distribution: temurin
          java-version: 25
      # Tools that Debian lacks, and an old glibc, come from conda-forge.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # The checkout belongs to another user than the container's.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # Compiled dependencies, and which checks have passed. An entry cannot change, so each run restores the newest and
      # saves its own.
      - uses: actions/cache/restore@v6
        with:
          path: ~/.cache/hostd-ci
          key: &cache-key hostd-ci-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: hostd-ci-
      - if: github.event_name == 'push' || github.event_name == 'pull_request'
        run: .ci/run
      - if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: HOSTD_TEST_SEED=$((GITHUB_RUN_NUMBER * 1000)) .ci/run --all
      # Some checks pass also in a run that fails or times out.
      - if: always()
        uses: actions/cache/save@v6
        with:
          path: ~/.cache/hostd-ci
          key: *cache-key
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: test-output
          path: target/test-output

  # What a new user does, with the newest compilers. Beta shows six weeks ahead what will break.
  newest:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    strategy:
      fail-fast: false
      matrix:
        rust: [stable, beta]
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: rust:1-bookworm
      options: --privileged
    env:
      RUSTUP_TOOLCHAIN: ${{ matrix.rust }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          fetch-depth: 0
      - uses: actions/setup-node@v7
        with:
          node-version: latest
      - uses: actions/setup-go@v7
        with:
          go-version: stable
          cache: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --no-self-update --profile default --target wasm32-unknown-unknown
      - run: cargo xtask test readme,cargo-test
        env:
          # Go's default, which setup-go changes. A Go that is newer than the SDK needs it to fetch a tested one.
          GOTOOLCHAIN: auto
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: test-output-${{ matrix.rust }}
          path: target/test-output
