//! Runs the usual linter and type checker of each language besides Rust. Their versions and settings are in `tests/lint`.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use cluster_tests::{Tool, workspace_root};

use super::Outcome;
use super::steps::{passes, with};
use crate::docs;

const PYTHON_PLUGIN: &str = "plugins/other-languages/python";
const PYTHON_CLIENT: &str = "client/python";

/// Packages of npm whose script `check` runs tsc. `hostctl plugin build` checks the types of plugins, and the tests of
/// the examples check theirs, which need a generated client.
const TYPESCRIPT_PACKAGES: [&str; 4] = [
    "client/typescript",
    "guest-sdk/typescript",
    "bench/bugs/studio",
    "bench/node-postgres",
];

const DASHBOARD: &str = "host/features/gateway/src/http/dashboard/main.js";
const WEBHOOK_SENDER: &str = "tests/cluster/stories/webhooks";

/// Runs all linters, also after one has found something.
pub(super) fn check() -> Result<Outcome> {
    let place = tempfile::Builder::new().prefix("hostd-lint-").tempdir()?;
    let outcomes = [
        with(Tool::SHELLCHECK, shell),
        // It finds all workflows, and gives their scripts to shellcheck.
        with(Tool::ACTIONLINT, || passes(&mut command("actionlint", &[]))),
        with(Tool::PYTHON, || python(place.path())),
        with(Tool::NODE, || javascript(place.path())),
        with(Tool::GO, go),
        with(Tool::RUBOCOP, ruby),
    ];
    let outcomes = outcomes.into_iter().collect::<Result<Vec<_>>>()?;
    let ran = outcomes.into_iter().find(|it| *it == Outcome::Passed);
    Ok(ran.unwrap_or(Outcome::Skipped))
}

fn command(program: impl AsRef<Path>, arguments: &[&str]) -> Command {
    let mut command = Command::new(program.as_ref());
    command.args(arguments).current_dir(workspace_root());
    command
}

/// The files below a directory that begin with `#!` and name a shell.
fn scripts(directory: &Path) -> Vec<PathBuf> {
    let entries = directory.read_dir().into_iter().flatten().flatten();
    // Installed packages link back to the SDK, without end.
    let own = entries.filter(|entry| entry.file_name() != "node_modules");
    let found = own.flat_map(|entry| {
        let text = std::fs::read_to_string(entry.path()).unwrap_or_default();
        let first = text.lines().next().unwrap_or_default();
        if first.starts_with("#!") && first.ends_with("sh") {
            vec![entry.path()]
        } else {
            scripts(&entry.path())
        }
    });
    found.collect()
}

fn shell() -> Result<Outcome> {
    let directories = [".cargo", ".ci", "packaging", "tests/conformance"];
    let files = directories.map(|directory| scripts(&workspace_root().join(directory)));
    passes(command("shellcheck", &["--severity=warning"]).args(files.concat()))
}

fn python(place: &Path) -> Result<Outcome> {
    let (environment, bindings) = (place.join("venv"), place.join("bindings"));
    let installed = |name: &str, words: &[&str]| command(environment.join("bin").join(name), words);
    let script = workspace_root().join("tests/conformance/python-environment");
    let mut pip = command(script, &[]);
    pip.arg(&environment);
    for directory in ["tests/lint", PYTHON_PLUGIN] {
        pip.arg(format!("--requirement={directory}/requirements.txt"));
    }
    passes(pip.arg(format!("./{PYTHON_CLIENT}[dev]")))?;
    passes(&mut installed("ruff", &["check", "--no-cache"]))?;
    let world = ["--wit-path", "wit", "--world", "plugin", "bindings"];
    passes(installed("componentize-py", &world).arg(&bindings))?;
    let settings = [
        "--strict",
        "--follow-imports=silent",
        "--cache-dir=/dev/null",
    ];
    let mypy = || installed("mypy", &settings);
    passes(mypy().current_dir(workspace_root().join(PYTHON_CLIENT)))?;
    let scripts = ["bench/bugs/find.py", "bench/login-flood.py"];
    passes(mypy().arg("tests/containers").args(scripts))?;
    passes(mypy().arg(PYTHON_PLUGIN).env("MYPYPATH", bindings))
}

fn javascript(place: &Path) -> Result<Outcome> {
    for file in ["package.json", "package-lock.json", "eslint.config.mjs"] {
        std::fs::copy(
            workspace_root().join("tests/lint").join(file),
            place.join(file),
        )?;
    }
    let install = ["ci", "--ignore-scripts", "--no-audit", "--no-fund"];
    passes(command("npm", &install).current_dir(place))?;
    let mut eslint = command(place.join("node_modules/.bin/eslint"), &["--config"]);
    passes(eslint.arg(place.join("eslint.config.mjs")))?;
    for package in TYPESCRIPT_PACKAGES {
        // A script would build the client, as its check does before that of any package that uses it.
        let install = [
            "install",
            "--no-save",
            "--ignore-scripts",
            "--no-audit",
            "--no-fund",
        ];
        for words in [&install[..], &["run", "check"]] {
            passes(command("npm", words).current_dir(workspace_root().join(package)))?;
        }
    }
    let site = place.join("site");
    docs::install(&site)?;
    passes(command("npm", &["run", "check"]).current_dir(site))?;
    // These have their types in comments.
    let tsc = |words: &[&str]| {
        let mut tsc = command(place.join("node_modules/.bin/tsc"), words);
        tsc.args(["--noEmit", "--checkJs", "--skipLibCheck"]);
        tsc.args(["--module", "preserve", "--target", "esnext"]);
        tsc
    };
    passes(&mut tsc(&[DASHBOARD, "--strict", "false"]))?;
    let sender = workspace_root().join(WEBHOOK_SENDER);
    passes(command("npm", &install).current_dir(&sender))?;
    let mut strict = tsc(&["--strict", "sign.mjs", "--types", "node"]);
    strict
        .arg("--typeRoots")
        .arg(place.join("node_modules/@types"));
    passes(strict.current_dir(sender))
}

/// The files in git whose names end with this.
fn tracked(ending: &str) -> Result<Vec<String>> {
    let listed = command("git", &["ls-files", &format!("*{ending}")]).output()?;
    ensure!(listed.status.success(), "git cannot list the files");
    Ok(String::from_utf8(listed.stdout)?
        .lines()
        .map(str::to_owned)
        .collect())
}

fn go() -> Result<Outcome> {
    let unformatted = command("gofmt", &["-l"]).args(tracked(".go")?).output()?;
    let files = String::from_utf8_lossy(&unformatted.stdout);
    ensure!(files.is_empty(), "run `gofmt -w` on:\n{files}");
    for manifest in tracked("go.mod")? {
        // Go compiles all dependencies only to learn their types, in half the time if it does not optimise. The standard
        // library keeps the usual flags, with which tests have compiled it.
        let mut vet = command("go", &["vet", "-gcflags=all=-N -l -dwarf=false"]);
        vet.args(["-gcflags=std=", "./..."]);
        passes(vet.current_dir(workspace_root().join(manifest).with_file_name("")))?;
    }
    // The part of the SDK that calls hostd is compiled only for WebAssembly. With `-trimpath`, it has the same standard
    // library as plugins.
    let mut vet = command(
        "go",
        &[
            "vet",
            "-C",
            "guest-sdk/go",
            "-tags=hostd",
            "-trimpath",
            ".",
            "./internal/host",
        ],
    );
    passes(vet.env("GOOS", "wasip1").env("GOARCH", "wasm"))
}

fn ruby() -> Result<Outcome> {
    let settings = ["--lint", "--cache=false", "--config=tests/lint/rubocop.yml"];
    passes(command("rubocop", &settings).arg("tests/conformance/clients"))
}
