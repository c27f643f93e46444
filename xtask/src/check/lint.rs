//! Runs the usual linter of each language besides Rust. Their versions and settings are in `tests/lint`.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use cluster_tests::{Tool, workspace_root};

use super::Outcome;
use super::steps::{passes, with};

/// The only Python that is not a test.
const PYTHON_PLUGIN: &str = "plugins/other-languages/python";

const GO_MODULES: [&str; 2] = ["bench/etcd", "tests/conformance/clients/go"];

/// Runs all linters, also after one has found something.
pub(super) fn check() -> Result<Outcome> {
    let place = tempfile::Builder::new().prefix("hostd-lint-").tempdir()?;
    let outcomes = [
        with(Tool::SHELLCHECK, shell),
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
    let found = entries.flat_map(|entry| {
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
    let directories = [".ci", "packaging", "tests/conformance"];
    let files = directories.map(|directory| scripts(&workspace_root().join(directory)));
    passes(command("shellcheck", &["--severity=warning"]).args(files.concat()))
}

fn python(place: &Path) -> Result<Outcome> {
    let (environment, bindings) = (place.join("venv"), place.join("bindings"));
    let installed = |name: &str, words: &[&str]| command(environment.join("bin").join(name), words);
    passes(command("python3", &["-m", "venv"]).arg(&environment))?;
    let mut pip = installed("pip", &["install", "--quiet"]);
    for directory in ["tests/lint", PYTHON_PLUGIN] {
        pip.arg(format!("--requirement={directory}/requirements.txt"));
    }
    passes(&mut pip)?;
    passes(&mut installed("ruff", &["check", "--no-cache"]))?;
    let world = ["--wit-path", "wit", "--world", "plugin", "bindings"];
    passes(installed("componentize-py", &world).arg(&bindings))?;
    let settings = [
        "--strict",
        "--follow-imports=silent",
        "--cache-dir=/dev/null",
    ];
    let mut mypy = installed("mypy", &settings);
    passes(mypy.arg(PYTHON_PLUGIN).env("MYPYPATH", bindings))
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
    passes(eslint.arg(place.join("eslint.config.mjs")))
}

fn go() -> Result<Outcome> {
    for module in GO_MODULES {
        passes(command("go", &["vet", "./..."]).current_dir(workspace_root().join(module)))?;
    }
    Ok(Outcome::Passed)
}

fn ruby() -> Result<Outcome> {
    let settings = ["--lint", "--cache=false", "--config=tests/lint/rubocop.yml"];
    passes(command("rubocop", &settings).arg("tests/conformance/clients"))
}
