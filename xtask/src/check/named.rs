//! `cargo xtask test NAME`: finds tests by their name, builds only what they need, and runs them.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;

use super::steps::{LONG, SHORT};
use crate::build::Build;
use crate::run;

/// What a test program prints that has no test with the name. Dozens of them would hide the result.
const NO_TESTS: [&str; 2] = [
    "running 0 tests",
    "test result: ok. 0 passed; 0 failed; 0 ignored;",
];

/// A library, program or file of tests of the workspace.
pub(super) struct Target {
    /// How cargo is told to choose it. `--lib` chooses all libraries.
    pub(super) flag: String,
    /// Whether `--tests` includes it.
    #[cfg_attr(not(test), expect(dead_code))]
    pub(super) is_tested: bool,
    /// Its first source file.
    root: PathBuf,
}

/// Runs the file of tests with this name, or the tests whose names contain it.
pub(super) fn run(name: &str, build: Build, arguments: &[String]) -> Result<()> {
    let targets = targets()?;
    let (flags, filter) = choose(&targets, name);
    if flags.is_empty() {
        return not_found(name);
    }
    build.all(&flags)?;
    run::run(build.cargo("test", &flags).arg("--no-run"))?;
    let mut cargo = build.cargo("test", &flags);
    cargo.args(["--quiet", "--no-fail-fast", "--", "--format=pretty"]);
    cargo.args(filter).args(arguments).stdout(Stdio::piped());
    eprintln!("$ {}", run::as_typed(&cargo));
    let mut cargo = cargo.spawn().context("cargo does not start")?;
    let output = BufReader::new(cargo.stdout.take().context("it is piped")?);
    let mut has_run = false;
    for line in output.split(b'\n') {
        let line = String::from_utf8_lossy(&line?).into_owned();
        if !line.is_empty() && !NO_TESTS.iter().any(|start| line.starts_with(start)) {
            has_run = true;
            println!("{line}");
        }
    }
    ensure!(cargo.wait()?.success(), "a test has failed");
    if has_run { Ok(()) } else { not_found(name) }
}

fn not_found(name: &str) -> Result<()> {
    let steps: Vec<_> = SHORT.iter().chain(LONG).map(|step| step.name).collect();
    bail!(
        "no test has `{name}` in its name, and no step is called so. The steps are: {}",
        steps.join(", ")
    )
}

/// The flags of the targets to run, and the filter for their tests.
fn choose<'a>(targets: &'a [Target], name: &'a str) -> (Vec<&'a str>, Option<&'a str>) {
    let is_it = |target: &&Target| target.flag.strip_prefix("--test=") == Some(name);
    if let Some(file) = targets.iter().find(is_it) {
        return (vec![&file.flag], None);
    }
    let possible = targets.iter().filter(|target| target.may_have(name));
    let flags: BTreeSet<_> = possible.map(|target| target.flag.as_str()).collect();
    (flags.into_iter().collect(), Some(name))
}

/// All targets that can contain tests.
pub(super) fn targets() -> Result<Vec<Target>> {
    let mut cargo = run::cargo(&["metadata", "--no-deps", "--format-version", "1"]);
    let output = cargo.stderr(Stdio::inherit()).output()?;
    let metadata: Value =
        serde_json::from_slice(&output.stdout).context("cargo cannot read the workspace")?;
    let packages = metadata["packages"].as_array().into_iter().flatten();
    let targets = packages.filter_map(|package| package["targets"].as_array());
    let target = |target: &Value| {
        let flag = match target["kind"][0].as_str()? {
            _ if target["required-features"].is_array() => return None,
            "lib" | "proc-macro" => "--lib".to_owned(),
            kind @ ("bin" | "test") => format!("--{kind}={}", target["name"].as_str()?),
            _ => return None,
        };
        Some(Target {
            flag,
            is_tested: target["test"] == true,
            root: target["src_path"].as_str()?.into(),
        })
    };
    Ok(targets.flatten().filter_map(target).collect())
}

impl Target {
    /// Whether its sources have all parts of a name such as `kills::a_leader`. Only the compiled tests know their names
    /// exactly, but compiling all of them takes minutes.
    pub(super) fn may_have(&self, name: &str) -> bool {
        let text = sources(self.root.parent().unwrap_or(&self.root));
        let (modules, last) = name.rsplit_once("::").unwrap_or(("", name));
        let is_declared =
            |module| text.contains(&format!("{module};")) || text.contains(&format!("{module} {{"));
        text.contains(last) && modules.split("::").all(is_declared)
    }
}

/// The text of all Rust files below a path.
fn sources(path: &Path) -> String {
    if path.extension().is_some_and(|ending| ending == "rs") {
        return std::fs::read_to_string(path).unwrap_or_default();
    }
    let entries = path.read_dir().into_iter().flatten().flatten();
    entries.map(|entry| sources(&entry.path())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_targets_that_may_have_the_test_are_built() {
        let targets = targets().unwrap();
        // In parts, because this file is searched too.
        let story = ["retries", "::"].concat();
        assert!(choose(&targets, &story).0.contains(&"--test=stories"));
        let own = "named::tests::only_targets_that_may";
        assert_eq!(choose(&targets, own), (vec!["--bin=xtask"], Some(own)));
        assert_eq!(choose(&targets, "pages"), (vec!["--test=pages"], None));
        let unknown = ["no_such", "_test"].concat();
        let error = run(&unknown, Build::Unoptimised, &[]).unwrap_err();
        assert!(error.to_string().starts_with("no test has"), "{error}");
    }
}
