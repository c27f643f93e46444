//! Runs Node.js and npm.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};

const MAJOR_VERSION_MIN: u32 = 20;

/// Keeps the manifests for which the packages were installed. It goes away with them.
const INSTALLED: &str = "node_modules/.hostd-installed";

/// Fails if Node.js is missing or too old.
pub(super) fn check_version() -> Result<()> {
    check(output(Command::new("node").arg("--version"))?.trim())
}

fn check(version: &str) -> Result<()> {
    let major = version.trim_start_matches('v').split('.').next();
    ensure!(
        major.and_then(|major| major.parse().ok()) >= Some(MAJOR_VERSION_MIN),
        "Node.js {version} is too old; install version {MAJOR_VERSION_MIN} or later from https://nodejs.org"
    );
    Ok(())
}

/// Installs the plugin's packages, unless `package.json` and the lock file are as they were at the last time.
pub(super) fn install(directory: &Path, verbose: bool) -> Result<()> {
    let manifests = || {
        ["package.json", "package-lock.json"]
            .map(|name| fs::read(directory.join(name)).unwrap_or_default())
            .concat()
    };
    let stamp = directory.join(INSTALLED);
    if fs::read(&stamp).is_ok_and(|installed| installed == manifests()) {
        return Ok(());
    }
    if verbose {
        eprintln!("npm install");
    }
    let mut npm = Command::new("npm");
    // The build's tools are development dependencies. A package that needs an install script cannot run in a plugin.
    npm.args(["install", "--include=dev", "--ignore-scripts"])
        .args(["--install-links=false", "--omit-lockfile-registry-resolved"])
        .args(["--prefer-offline", "--no-audit", "--no-fund"]);
    output(npm.current_dir(directory)).context("`npm install` failed")?;
    fs::create_dir_all(directory.join("node_modules"))?;
    fs::write(&stamp, manifests()).with_context(|| format!("cannot write {}", stamp.display()))
}

/// Runs the SDK's build script in the plugin's directory. It leaves its results in `work`.
pub(super) fn run(script: &Path, directory: &Path, work: &Path) -> Result<()> {
    let mut node = Command::new("node");
    let printed = output(node.arg(script).arg(work).current_dir(directory))?;
    // Warnings, and what the author's module logs while it loads.
    eprint!("{printed}");
    Ok(())
}

/// The standard output of a program. If it fails, the error is what it has printed.
fn output(command: &mut Command) -> Result<String> {
    let program = command.get_program().display().to_string();
    let output = match command.stdin(Stdio::null()).output() {
        Err(error) if error.kind() == ErrorKind::NotFound => bail!(
            "a plugin in TypeScript needs `{program}` in the PATH; install Node.js {MAJOR_VERSION_MIN} or later from \
             https://nodejs.org"
        ),
        output => output.with_context(|| format!("cannot run `{program}`"))?,
    };
    let [stdout, stderr] =
        [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    if output.status.success() {
        return Ok(stdout.into_owned());
    }
    match format!("{stdout}{stderr}").trim() {
        "" => bail!("`{program}` ended with {}", output.status),
        printed => bail!("{printed}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_node_is_refused_with_the_version_to_install() {
        check("v20.0.0").unwrap();
        check("v100.1.0").unwrap();
        let error = check("v18.19.1").unwrap_err().to_string();
        assert!(error.contains("install version 20"), "{error}");
    }

    #[test]
    fn a_missing_program_is_named() {
        let error = output(&mut Command::new("no-such-node")).unwrap_err();
        assert!(error.to_string().contains("`no-such-node` in the PATH"));
    }
}
