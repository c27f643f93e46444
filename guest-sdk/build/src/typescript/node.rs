//! Runs Node.js and npm.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};
use hostd_protocol::text::decode;
use serde_json::Value;

const MAJOR_VERSION_MIN: u32 = 26;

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

/// The nearest directory above this one whose `package.json` has `workspaces`.
pub fn npm_workspace(directory: &Path) -> Option<&Path> {
    let mut parents = directory.ancestors().skip(1);
    parents.find(|root| !json(&root.join("package.json"))["workspaces"].is_null())
}

/// `null` for a file that is missing or invalid, which is for npm to report.
fn json(file: &Path) -> Value {
    let text = decode(&fs::read(file).unwrap_or_default()).unwrap_or_default();
    serde_json::from_str(&text).unwrap_or_default()
}

/// What decides whether a project's packages have to be installed: its lock file, npm's record of what is installed, and
/// the manifests of the project and its local packages.
fn manifests_of(project: &Path) -> Vec<u8> {
    let lock = json(&project.join("package-lock.json"));
    let packages = lock["packages"].as_object().into_iter().flatten();
    let local = packages
        .filter(|(path, _)| !path.contains("node_modules/"))
        .map(|(path, _)| project.join(path).join("package.json"));
    let own = [
        "package.json",
        "package-lock.json",
        "node_modules/.package-lock.json",
    ];
    let files = local.chain(own.map(|name| project.join(name)));
    files
        .flat_map(|file| fs::read(file).unwrap_or_default())
        .collect()
}

/// Installs the plugin's packages, unless its manifests and those of its workspace are as they were at the last time.
pub(super) fn install(directory: &Path, verbose: bool) -> Result<()> {
    let workspace = npm_workspace(directory);
    // npm cannot install into one directory twice at a time. On a file system without locks, the build goes on.
    let turn = fs::File::open(workspace.unwrap_or(directory))?;
    drop(turn.lock());
    let manifests = || -> Vec<u8> {
        let projects = workspace.into_iter().chain([directory]);
        projects.flat_map(manifests_of).collect()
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
        .arg("--install-links=false")
        .args(["--no-audit", "--no-fund"]);
    // The lock file of a workspace keeps the form that its owner has chosen.
    if workspace.is_none() {
        npm.arg("--omit-lockfile-registry-resolved");
    }
    // npm's cached list of a package's versions can be older than the one that a new SDK needs. The last flag wins.
    output(npm.current_dir(directory).arg("--prefer-offline"))
        .or_else(|_| output(npm.args(["--no-prefer-offline", "--prefer-online"])))
        .context("`npm install` failed")?;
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
pub(super) fn output(command: &mut Command) -> Result<String> {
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
        check("v26.0.0").unwrap();
        check("v100.1.0").unwrap();
        let error = check("v24.19.1").unwrap_err().to_string();
        assert!(error.contains("install version 26"), "{error}");
    }

    #[test]
    fn a_missing_program_is_named() {
        let error = output(&mut Command::new("no-such-node")).unwrap_err();
        assert!(error.to_string().contains("`no-such-node` in the PATH"));
    }
}
