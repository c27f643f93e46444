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
    timeout-minutes: ${{ (github.event_name == 'push' || github.event_name == 'pull_request') && 90 || 300 }}
    container:
      image: rust:1.95-bookworm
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
          node-version: 20
      - uses: actions/setup-go@v7
        with:
          go-version-file: bench/pocketbase/go.mod
          cache: false
      # Tools that Debian lacks, and an old glibc, come from conda-forge.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # The checkout belongs to another user than the container's.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/cache@v4
        with:
          path: ~/.cache/hostd-ci
          key: dependencies-${{ hashFiles('Cargo.lock', 'Cargo.toml', '.cargo/optimise.toml') }}
          restore-keys: dependencies-
      - if: github.event_name == 'push' || github.event_name == 'pull_request'
        run: .ci/run
      - if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: HOSTD_TEST_SEED=$((GITHUB_RUN_NUMBER * 1000)) .ci/run --all
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: test-output
          path: target/test-output
