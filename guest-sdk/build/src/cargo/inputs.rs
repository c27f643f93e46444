//! Asks cargo which files a plugin is built from.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::environment::clean_command;
use crate::{Inputs, Options, TARGET};

pub(crate) fn add(inputs: &mut Inputs, directory: &Path, options: &Options) -> Result<()> {
    crate::ensure_target(directory)?;
    let packages = add_path_dependencies(inputs, directory)?;
    let library = items(&packages[0]["targets"])
        .find(|target| items(&target["crate_types"]).any(|kind| kind != "bin"))
        .and_then(|target| target["name"].as_str())
        .context("the package has no library")?;

    // Cargo writes this file after each build that succeeds. It covers path dependencies, `include_bytes!` and what
    // build scripts declare: https://doc.rust-lang.org/cargo/reference/build-cache.html#dep-info-files
    let target_dir = super::locate(directory, options)?.target_dir;
    let profile = if options.release { "release" } else { "debug" };
    let file = target_dir.join(format!(
        "{TARGET}/{profile}/{}.d",
        library.replace('-', "_")
    ));
    let rule =
        fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
    for path in prerequisites(&rule).filter(|path| !path.starts_with(&target_dir)) {
        if path.is_dir() {
            add_directory(inputs, &path);
        } else {
            inputs.files.insert(path);
        }
    }
    Ok(())
}

/// Returns the metadata of the package in `directory`, followed by those of its path dependencies.
fn add_path_dependencies(inputs: &mut Inputs, directory: &Path) -> Result<Vec<Value>> {
    let (mut known, mut used) = (Vec::new(), Vec::new());
    let mut pending = vec![directory.to_owned()];
    while let Some(directory) = pending.pop() {
        let manifest = directory.join("Cargo.toml").canonicalize()?;
        let is_it = |package: &Value| {
            let path = package["manifest_path"].as_str().unwrap_or_default();
            fs::canonicalize(path).is_ok_and(|path| path == manifest)
        };
        if used.iter().any(is_it) {
            continue;
        }
        if !known.iter().any(is_it) {
            // Without `--no-deps`, cargo would download the dependencies of tests.
            let mut cargo = clean_command("cargo", &directory);
            cargo.args(["metadata", "--no-deps", "--format-version", "1"]);
            let metadata: Value =
                serde_json::from_slice(&cargo.output()?.stdout).unwrap_or_default();
            known.extend(items(&metadata["packages"]).cloned());
        }
        // Cargo does not describe a package that lies in a workspace and is no member of it, but it builds one.
        let package = known
            .iter()
            .find(|package| is_it(package))
            .unwrap_or(&Value::Null);
        let dependencies =
            items(&package["dependencies"]).filter(|dependency| dependency["kind"] != "dev");
        pending.extend(
            dependencies.filter_map(|dependency| dependency["path"].as_str().map(PathBuf::from)),
        );
        inputs.directories.extend(pending.iter().cloned());
        used.push(package.clone());
    }
    Ok(used)
}

/// Adds the files below a directory that a build script reads. A whole package is left out: it has logs and build output.
fn add_directory(inputs: &mut Inputs, directory: &Path) {
    if directory.join("Cargo.toml").exists() {
        return;
    }
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with('.') {
            continue;
        }
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            add_directory(inputs, &entry.path());
        } else {
            inputs.add_with_pattern(entry.path());
        }
    }
}

/// The paths after the colon of a Makefile's rule.
fn prerequisites(rule: &str) -> impl Iterator<Item = PathBuf> {
    let rule = rule.trim_end().replace("\\ ", "\0");
    let paths: Vec<_> = rule
        .split(' ')
        .map(|word| word.replace('\0', " "))
        .collect();
    paths.into_iter().skip(1).map(PathBuf::from)
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}
