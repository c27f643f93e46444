# Turns a tag into the files of a release, which become the artifact `release` of the run. Nothing is published.
# The logic is in xtask/src/package and xtask/src/release.
name: Release

on:
  push:
    tags: ["v*"]
  # A trial on a branch, which leaves out the check of the tag.
  workflow_dispatch:

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: "1.100"

defaults:
  run:
    shell: bash

jobs:
  tag:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - &checkout
        uses: actions/checkout@v7
        with:
          persist-credentials: false
      - &rust
        run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --no-self-update --profile minimal --component llvm-tools --target wasm32-unknown-unknown
      - if: github.ref_type == 'tag'
        run: cargo xtask release tag "$GITHUB_REF_NAME"

  linux:
    needs: tag
    strategy: &linux-machines
      matrix:
        include:
          - { processor: x86_64, runner: ubuntu-24.04 }
          - { processor: aarch64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 300
    container:
      # On a newer system, the programs would need a newer glibc than install.md promises.
      image: rust:1.100-bookworm
      # packaging/test boots systemd.
      options: --privileged
    steps:
      - *checkout
      # The checkout belongs to another user than the container's.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - *rust
      - run: apt-get update && apt-get install -y --no-install-recommends iproute2 procps systemd
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - &node
        uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: cargo xtask package
      - run: cargo xtask release try target/package/*.tar.gz target/package/*.deb
      - run: |
          packaging/test target/package/*.tar.gz target/package/*.deb target/skipped
          [ ! -s target/skipped ] || echo "::warning::$(cat target/skipped)"
      - uses: actions/upload-artifact@v7
        with:
          name: part-linux-${{ matrix.processor }}
          path: |
            target/package/*.tar.gz
            target/package/*.deb
          retention-days: 1

  macos:
    needs: tag
    strategy:
      matrix:
        runner: [macos-15, macos-15-intel]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 300
    steps:
      - *checkout
      - *rust
      - run: cargo xtask package
      - run: cargo xtask release try target/package/*.tar.gz
      - uses: actions/upload-artifact@v7
        with:
          name: part-${{ matrix.runner }}
          path: target/package/*.tar.gz
          retention-days: 1

  image:
    needs: linux
    strategy: *linux-machines
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - *checkout
      - *rust
      - uses: actions/download-artifact@v8
        with:
          name: part-linux-${{ matrix.processor }}
          path: target/linux
      - run: cargo xtask release image target/linux/*.tar.gz
      - uses: actions/upload-artifact@v7
        with:
          name: part-image-${{ matrix.processor }}
          path: target/package/*-image.tar
          retention-days: 1

  clients:
    needs: linux
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - *checkout
      - *rust
      - *node
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - uses: actions/download-artifact@v8
        with:
          name: part-linux-x86_64
          path: target/linux
      - run: tar -C target/linux --strip-components=1 -xzf target/linux/*.tar.gz
      - run: cargo xtask release clients --binaries target/linux/bin
      - uses: actions/upload-artifact@v7
        with:
          name: part-clients
          path: target/package/hostd?client-*
          retention-days: 1

  checksums:
    needs: [linux, macos, image, clients]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - *checkout
      - *rust
      - uses: actions/download-artifact@v8
        with:
          pattern: part-*
          merge-multiple: true
          path: target/files
      - run: cargo xtask release checksums target/files
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: target/files
