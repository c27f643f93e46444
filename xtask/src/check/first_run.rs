//! Does what a new user does first, in a copy of the sources in which nothing is built.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Artifacts, Cluster, target_directory, workspace_root};
use tempfile::TempDir;

use super::report::minutes;
use super::steps::passes;
use crate::{build, run};

/// Runs a command as another user, who owns root's files and has none of root's privileges.
const AS_ORDINARY_USER: [&str; 3] = ["unshare", "--map-user=1000", "--map-group=1000"];

/// A user who is not root, with a copy of the sources and an empty cache.
struct NewUser {
    place: TempDir,
    sources: PathBuf,
    /// The user's `PATH`. It begins with the directory `bin` of the place.
    path: String,
    is_root: bool,
}

impl NewUser {
    fn new() -> Result<Self> {
        let place = tempfile::Builder::new().prefix("hostd-user-").tempdir()?;
        let (sources, programs) = (place.path().join("hostd"), place.path().join("bin"));
        copy_sources(&sources)?;
        fs::create_dir(&programs)?;
        Ok(Self {
            path: format!("{}:{}", programs.display(), std::env::var("PATH")?),
            is_root: run::output(Command::new("id").arg("-u"))?.trim() == "0",
            place,
            sources,
        })
    }

    /// A command in the sources. Spaces separate its words.
    fn command(&self, line: &str) -> Command {
        let prefix: &[&str] = if self.is_root { &AS_ORDINARY_USER } else { &[] };
        let words: Vec<_> = prefix.iter().copied().chain(line.split(' ')).collect();
        let mut command = users_command(words[0], &self.sources);
        command.args(&words[1..]).env("PATH", &self.path);
        command.env("XDG_CACHE_HOME", self.place.path().join("cache"));
        command
    }

    /// Runs the README's commands and `cargo run`, and makes, builds and tests a plugin in each language.
    fn follow_readme(&self) -> Result<()> {
        symlink("/bin/false", self.place.path().join("bin/git"))?;
        let mut notes = Vec::new();
        for line in ["rustc --version", "go version", "node --version"] {
            notes.push(run::output(&mut self.command(line))?.trim().to_owned());
        }
        let mut timed = |line: &str| {
            let begin = Instant::now();
            passes(&mut self.command(line))?;
            notes.push(format!("{line}: {}", minutes(begin.elapsed())));
            anyhow::Ok(())
        };
        timed("cargo xtask demo")?;
        for file in ["quick/hostd", "quick/hostctl", "plugins/ticket.wasm"] {
            let is_built = self.sources.join("target").join(file).is_file();
            ensure!(is_built, "the README needs target/{file} after the demo");
        }
        timed("cargo xtask test")?;
        timed("cargo xtask plugins")?;

        let quick = format!("--profile={} {}", build::QUICK, build::FEATURES);
        let uses = format!("cargo test {quick} --workspace --test=pages -- --exact readme");
        let printed = run::output(&mut self.command(&uses))?;
        ensure!(printed.contains(" 1 passed;"), "{printed}");
        let help = run::output(&mut self.command(&format!("cargo run {quick} -- --help")))?;
        ensure!(help.contains("Usage: hostd"), "`cargo run` prints:\n{help}");
        for language in ["rust", "go", "typescript"] {
            let hostctl = |words: &str| {
                self.command(&format!(
                    "target/quick/hostctl plugin {words} ../in-{language}"
                ))
            };
            for words in [&format!("new --lang={language}"), "build", "test"] {
                passes(&mut hostctl(words))?;
            }
        }
        println!("\n{}", notes.join("\n"));
        Ok(())
    }
}

/// Follows the README with the compilers of this machine.
pub(super) fn readme() -> Result<()> {
    NewUser::new()?.follow_readme()
}

/// Runs `cargo test` in a new clone.
pub(super) fn cargo_test() -> Result<()> {
    let user = NewUser::new()?;
    commit_all(&user.sources)?;
    // This one command takes longer than any other of a step.
    let mut cargo = user.command("cargo test --no-fail-fast");
    run::run_within(Duration::from_hours(3), &mut cargo)
}

/// Installs in both ways, and runs the standard plugins outside of any checkout.
pub(super) fn install() -> Result<()> {
    let place = tempfile::Builder::new()
        .prefix("hostd-install-")
        .tempdir()?;
    let by_xtask = place.path().join("by-xtask");
    let mut xtask = Command::new(std::env::current_exe()?);
    xtask.args(["install", "--prefix"]).arg(&by_xtask);
    passes(xtask.arg("--binaries").arg(build::quick_directory()))?;
    run_standard_plugins(&by_xtask)?;

    // Cargo keeps a clone for each URL, so this one is always the same.
    let repository = target_directory().canonicalize()?.join("install/hostd");
    if repository.exists() {
        fs::remove_dir_all(&repository)?;
    }
    copy_sources(&repository)?;
    commit_all(&repository)?;
    let by_cargo = place.path().join("by-cargo");
    let mut cargo = users_command("cargo", place.path());
    cargo.args(["install", "--locked", "--git"]);
    cargo.arg(format!("file://{}", repository.display()));
    cargo.args(["hostd", "hostctl", "--root"]).arg(&by_cargo);
    // A release build takes several times as long. The programs contain the plugins if this one crate is optimised.
    cargo.args(["--profile", build::QUICK, "--target-dir=target"]);
    passes(cargo.args([
        "--config",
        "profile.quick.package.hostd-install.opt-level=1",
    ]))?;
    fs::remove_dir_all(place.path().join("target"))?;
    run_standard_plugins(&by_cargo)
}

fn run_standard_plugins(prefix: &Path) -> Result<()> {
    let artifacts = Artifacts::in_directory(&prefix.join("bin"))?;
    let mut cluster = Cluster::in_directory(prefix, artifacts, &[])?;
    cluster.plugins = vec!["ticket".into()];
    cluster.grow_to(1)?;
    let hostctl = cluster.hostctl().timeout("5m");
    ensure!(hostctl.call(&["ticket"])? == "1");
    hostctl.ok(["plugin", "install", "kv"])?;
    ensure!(hostctl.call(&["set", "greeting", "hello"])? == "OK");
    cluster.stop()
}

/// Copies the files of the checkout that git does not ignore, as they are now.
fn copy_sources(to: &Path) -> Result<()> {
    for file in super::passes::files(workspace_root(), ".")? {
        let copy = to.join(&file);
        fs::create_dir_all(copy.parent().context("a file is in a directory")?)?;
        fs::copy(workspace_root().join(file), copy)?;
    }
    Ok(())
}

/// Makes a git repository of a directory.
fn commit_all(directory: &Path) -> Result<()> {
    let author = ["-c", "user.name=test", "-c", "user.email=test@example.com"];
    for words in [
        &["init"][..],
        &["add", "--all"],
        &["commit", "--message=test"],
    ] {
        run::output(users_command("git", directory).args(author).args(words))?;
    }
    Ok(())
}

/// A command without the variables that CI, cargo and xtask have set for this build.
fn users_command(program: &str, directory: &Path) -> Command {
    const OURS: [&str; 7] = [
        "CARGO_INCREMENTAL",
        "CARGO_MANIFEST_",
        "CARGO_PKG_",
        "CARGO_TARGET_DIR",
        "HOSTD_TEST_",
        "LD_LIBRARY_PATH",
        "RUSTC_",
    ];
    let mut command = Command::new(program);
    command.current_dir(directory);
    command.env_remove("CI").env_remove("CARGO");
    for (name, _) in std::env::vars_os() {
        if OURS
            .iter()
            .any(|ours| name.to_string_lossy().starts_with(ours))
        {
            command.env_remove(name);
        }
    }
    command
}
