//! `cargo xtask test NAME`: finds tests by their name, builds only what they need, and runs them.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, Result, bail, ensure};
use cluster_tests::BUILD_PLUGINS;
use serde_json::Value;

use super::steps;
use crate::build::Build;
use crate::run;

/// What a test program prints that has no test with the name. Dozens of them would hide the result.
const NO_TESTS: [&str; 2] = [
    "running 0 tests",
    "test result: ok. 0 passed; 0 failed; 0 ignored;",
];

/// Packages whose tests start hostd and hostctl, or read `target/plugins`. All others build what they need themselves.
const NEED_PROGRAMS: [&str; 1] = ["cluster-tests"];
const NEED_PLUGINS_TOO: [&str; 4] = [
    "conformance-tests",
    "hostd-bench",
    "hostd-nemesis",
    "hostd-simulation",
];

/// A library, program or file of tests of the workspace.
pub(super) struct Target {
    pub(super) package: String,
    /// Cargo's id of the package, because a dependency can have the same name.
    pub(super) id: String,
    /// How cargo is told to choose it in its package.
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
    let (chosen, filter) = choose(&targets, name);
    let outcomes = chosen
        .iter()
        .map(|target| run_target(target, filter, build, arguments));
    let (mut has_run, mut has_failed) = (false, false);
    for outcome in outcomes {
        let passed = outcome?;
        has_run |= passed.is_some();
        has_failed |= passed == Some(false);
    }
    ensure!(!has_failed, "a test has failed");
    if has_run { Ok(()) } else { not_found(name) }
}

/// Whether the target's tests have passed. `None` if the filter matches none.
fn run_target(
    target: &Target,
    filter: Option<&str>,
    build: Build,
    arguments: &[String],
) -> Result<Option<bool>> {
    let flags = [&format!("--package={}", target.id), target.flag.as_str()];
    let mut cargo = build.cargo("test", &flags);
    if NEED_PLUGINS_TOO.contains(&target.package.as_str()) {
        build.all(&[])?;
    } else if NEED_PROGRAMS.contains(&target.package.as_str()) {
        build.with_programs(&[])?;
        cargo.env(BUILD_PLUGINS, "1");
    }
    run::run(build.cargo("test", &flags).arg("--no-run"))?;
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
    let passed = cargo.wait()?.success();
    Ok((has_run || !passed).then_some(passed))
}

fn not_found(name: &str) -> Result<()> {
    let steps: Vec<_> = steps::all().map(|step| step.name).collect();
    bail!(
        "no test has `{name}` in its name, and no step is called so. The steps are: {}",
        steps.join(", ")
    )
}

/// The targets to run, and the filter for their tests.
fn choose<'a>(targets: &'a [Target], name: &'a str) -> (Vec<&'a Target>, Option<&'a str>) {
    let is_it = |target: &&Target| target.flag.strip_prefix("--test=") == Some(name);
    if let Some(file) = targets.iter().find(is_it) {
        return (vec![file], None);
    }
    let possible = targets.iter().filter(|target| target.may_have(name));
    (possible.collect(), Some(name))
}

/// All targets that can contain tests.
pub(super) fn targets() -> Result<Vec<Target>> {
    let mut cargo = run::cargo(&["metadata", "--no-deps", "--format-version", "1"]);
    let output = cargo.stderr(Stdio::inherit()).output()?;
    let metadata: Value =
        serde_json::from_slice(&output.stdout).context("cargo cannot read the workspace")?;
    let packages = metadata["packages"].as_array().into_iter().flatten();
    let targets = packages.flat_map(|package| {
        let targets = package["targets"].as_array().into_iter().flatten();
        targets.map(move |target| (package, target))
    });
    let target = |(package, target): (&Value, &Value)| {
        let flag = match target["kind"][0].as_str()? {
            _ if target["required-features"].is_array() => return None,
            "lib" | "proc-macro" => "--lib".to_owned(),
            kind @ ("bin" | "test") => format!("--{kind}={}", target["name"].as_str()?),
            _ => return None,
        };
        Some(Target {
            package: package["name"].as_str()?.into(),
            id: package["id"].as_str()?.into(),
            flag,
            is_tested: target["test"] == true,
            root: target["src_path"].as_str()?.into(),
        })
    };
    Ok(targets.filter_map(target).collect())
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
        let chosen = |name: &str| -> Vec<_> {
            let chosen = choose(&targets, name).0.into_iter();
            chosen
                .map(|it| format!("{} {}", it.package, it.flag))
                .collect()
        };
        // In parts, because this file is searched too.
        let story = ["retries", "::"].concat();
        assert!(chosen(&story).contains(&"cluster-tests --test=stories".into()));
        let unit = ["sandbox::code_cache", "::tests::"].concat();
        assert_eq!(chosen(&unit), ["hostd-kernel --lib"]);
        assert_eq!(
            chosen("named::tests::only_targets_that_may"),
            ["xtask --bin=xtask"]
        );
        assert_eq!(chosen("pages"), ["conformance-tests --test=pages"]);
        assert_eq!(choose(&targets, "pages").1, None);
        for package in NEED_PROGRAMS.iter().chain(&NEED_PLUGINS_TOO) {
            assert!(targets.iter().any(|it| it.package == *package), "{package}");
        }
        let unknown = ["no_such", "_test"].concat();
        let error = run(&unknown, Build::Unoptimised, &[]).unwrap_err();
        assert!(error.to_string().starts_with("no test has"), "{error}");
    }
}
