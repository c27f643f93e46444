//! One test for each Redis client, each with a cluster of three nodes.

mod support;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Cluster, Tool, has, workspace_root};
use support::{empty_directory, run};

/// The directory of a client's test program.
fn program(client: &str) -> PathBuf {
    workspace_root()
        .join("tests/conformance/clients")
        .join(client)
}

/// Runs the test program of a client.
fn check(command: &mut Command) -> Result<()> {
    let cluster = Cluster::of(3, &["ticket", "kv"])?;
    let addresses = cluster.addresses().join(",");
    let command = command
        .env("HOSTD_ADDRESSES", addresses)
        .env("HOSTD_PKI", cluster.pki());
    run(command, "the client's program found an error").with_context(|| cluster.tails(20))
}

fn copy(from: &Path, to: &Path, files: &[&str]) -> Result<()> {
    for file in files {
        std::fs::copy(from.join(file), to.join(file)).with_context(|| format!("copy {file}"))?;
    }
    Ok(())
}

#[test]
fn redis_cli_and_redis_benchmark() -> Result<()> {
    if !has(&[Tool::REDIS_CLI]) {
        return Ok(());
    }
    check(&mut Command::new(program("cli").join("check.sh")))
}

#[test]
fn redis_py() -> Result<()> {
    if !has(&[Tool::PYTHON]) {
        return Ok(());
    }
    let (program, directory) = (program("python"), empty_directory("python")?);
    let python = directory.join("bin/python3");
    let mut create = Command::new("python3");
    run(
        create.args(["-m", "venv"]).arg(&directory),
        "venv is needed",
    )?;
    let install = ["-m", "pip", "install", "--quiet", "--no-compile", "-r"];
    let mut install_it = Command::new(&python);
    install_it
        .args(install)
        .arg(program.join("requirements.txt"));
    run(&mut install_it, "it comes from PyPI")?;
    check(Command::new(&python).arg(program.join("check.py")))
}

#[test]
fn node_redis_and_ioredis() -> Result<()> {
    if !has(&[Tool::NODE]) {
        return Ok(());
    }
    let (program, directory) = (program("node"), empty_directory("node")?);
    copy(&program, &directory, &["package.json", "check.mjs"])?;
    let mut install = Command::new("npm");
    install.args(["install", "--silent", "--no-audit", "--no-fund"]);
    run(install.current_dir(&directory), "they come from npm")?;
    check(
        Command::new("node")
            .arg("check.mjs")
            .current_dir(&directory),
    )
}

#[test]
fn go_redis() -> Result<()> {
    if !has(&[Tool::GO]) {
        return Ok(());
    }
    let (program, directory) = (program("go"), empty_directory("go")?);
    copy(&program, &directory, &["go.mod", "go.sum", "main.go"])?;
    let mut build = Command::new("go");
    build.args(["build", "-o", "check", "."]);
    run(
        build.current_dir(&directory),
        "it comes from Go's module proxy",
    )?;
    check(&mut Command::new(directory.join("check")))
}

#[test]
fn rust_redis() -> Result<()> {
    let (program, directory) = (program("rust"), empty_directory("rust")?);
    let mut build = Command::new(env!("CARGO"));
    build.args(["build", "--locked", "--manifest-path"]);
    build.arg(program.join("Cargo.toml"));
    build.arg("--target-dir").arg(&directory);
    run(&mut build, "it comes from crates.io")?;
    let check_it = directory.join("debug/conformance-rust");
    ensure!(check_it.exists(), "{} is missing", check_it.display());
    check(&mut Command::new(check_it))
}
