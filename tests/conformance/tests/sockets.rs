//! The clients for Go, Python and TypeScript. Each is installed from its directory as its README says, runs the example of
//! that README, and passes the one scenario with faults.

#[path = "sockets/balancer.rs"]
mod balancer;
#[path = "sockets/deployed.rs"]
mod deployed;
#[path = "sockets/live_pages.rs"]
mod live_pages;
#[path = "sockets/scenario.rs"]
mod scenario;
mod support;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use cluster_tests::{Cluster, Tool, has, workspace_root};
use scenario::Login;
use support::{copy_sources, empty_directory, run};

/// A user's project, with a copy of a client's sources beside it.
struct Project {
    directory: PathBuf,
}

impl Project {
    /// Saves the first block of the client's README that is in the language `fence` as the file `example`.
    fn new(client: &str, fence: &str, example: &str) -> Result<Self> {
        let place = empty_directory(&format!("sockets/{client}"))?;
        let sources = workspace_root().join("client").join(client);
        copy_sources(&sources, &place.join("client"))?;
        let page = std::fs::read_to_string(sources.join("README.md"))?;
        let block = page.split(&format!("\n```{fence}\n")).nth(1);
        let (code, _) = block
            .and_then(|block| block.split_once("\n```"))
            .context("the README has no example")?;
        let directory = place.join("project");
        std::fs::create_dir(&directory)?;
        std::fs::write(directory.join(example), code)?;
        Ok(Self { directory })
    }

    fn shell(&self, commands: &str) -> Command {
        shell(&self.directory, commands)
    }

    fn install(&self, commands: &str) -> Result<()> {
        run(&mut self.shell(commands), "see the client's README")
    }

    fn run_example(&self, commands: &str) -> Result<()> {
        let cluster = Cluster::of(1, &["ticket", "kv"])?;
        let mut example = self.shell(&format!("timeout 120 {commands}"));
        example.env("HOSTCTL_SERVER", cluster.address(1)?);
        example.env("HOSTCTL_PKI", cluster.pki());
        run(&mut example, "the README's example is wrong")
    }

    fn conforms(&self, adapter: &str, login: Login) -> Result<()> {
        let program =
            |page: SocketAddr| self.shell(&format!("PAGE_PORT={}; exec {adapter}", page.port()));
        if !matches!(login, Login::Secret) {
            live_pages::run(&program).with_context(|| format!("live pages with `{adapter}`"))?;
        }
        // That part mostly waits, so it runs beside the rest.
        let result = std::thread::scope(|scope| {
            let deployed = scope.spawn(|| deployed::run(&program, login));
            scenario::run(&program, login).and(deployed.join().unwrap())
        });
        result.with_context(|| format!("with `{adapter}`"))
    }
}

fn shell(directory: &Path, commands: &str) -> Command {
    let mut shell = Command::new("bash");
    shell.args(["-euc", commands]).current_dir(directory);
    shell.env("HOSTD", workspace_root());
    for variable in ["SERVER", "PKI", "IDENTITY", "SECRET"] {
        shell.env_remove(format!("HOSTCTL_{variable}"));
    }
    shell
}

#[test]
fn go() -> Result<()> {
    if !has(&[Tool::GO]) {
        return Ok(());
    }
    let project = Project::new("go", "go", "main.go")?;
    project.install(
        "go mod init example
         go mod edit -replace hostd.local/client=../client
         go mod tidy
         go build -o example .
         go build -C ../client -o ../project/adapter ./internal/adapter
         go test -C ../client -vet=off ./...",
    )?;
    project.run_example("./example")?;
    project.conforms("./adapter", Login::Certificate)
}

#[test]
fn python() -> Result<()> {
    if !has(&[Tool::PYTHON]) {
        return Ok(());
    }
    let project = Project::new("python", "python", "example.py")?;
    project.install(
        r#""$HOSTD/tests/conformance/python-environment" env ../client pytest
           env/bin/pytest --quiet ../client"#,
    )?;
    project.run_example("env/bin/python example.py")?;
    let adapter = "env/bin/python ../client/tests/adapter.py";
    project.conforms(adapter, Login::Certificate)?;
    project.conforms(&format!("{adapter} sync"), Login::SecretOverTls)
}

#[test]
fn typescript() -> Result<()> {
    if !has(&[Tool::NODE]) {
        return Ok(());
    }
    let project = Project::new("typescript", "ts", "example.mjs")?;
    // Installing the library also installs what its tests need, in the library's directory.
    project.install(
        "npm init --yes
         npm install --no-audit --no-fund --install-links ../client
         cp ../client/test/{adapter,browser}.mjs .
         cd ../client
         npm test",
    )?;
    project.run_example("node example.mjs")?;
    project.conforms("node adapter.mjs", Login::Certificate)?;
    if !has(&[Tool::CHROMIUM]) {
        return Ok(());
    }
    project.conforms("node browser.mjs --port $PAGE_PORT", Login::Secret)
}
