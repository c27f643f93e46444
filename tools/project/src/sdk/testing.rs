//! Whether a project in Rust depends on `hostd-testing`, for which its copy of the SDK needs the machine's sources.

use std::path::{Path, PathBuf};

use super::sources::{self, DIRECTORY};
use super::{dependencies, manifest, workspace};
use crate::Error;

const PACKAGE: &str = "hostd-testing";

/// Whether a crate in or below `root` depends on it, or on one of the host's crates that come with it.
pub(super) fn is_needed(root: &Path) -> bool {
    let packages = sources::testing_packages();
    let mut found = false;
    for (_, mut manifest) in crates(root) {
        dependencies::for_each_list(&mut manifest, |list| {
            let mut used = list
                .iter()
                .map(|(name, keys)| dependencies::package(name, keys));
            found |= used.any(|used| packages.iter().any(|package| package == used));
        });
    }
    found
}

/// Adds it to a crate that uses the copy in `root`. Returns whether the crate has changed.
pub(super) fn add(directory: &Path, root: &Path) -> Result<bool, Error> {
    let path = sources::path_of(PACKAGE).expect("build.rs lists the crate");
    let path = workspace::way_up(&directory.canonicalize()?, &root.canonicalize()?).join(path);
    let path = path.to_string_lossy();
    manifest::edit(directory, |manifest| {
        if manifest.contains_key("package") {
            manifest::add_dependency(manifest.as_item_mut(), "dev-dependencies", PACKAGE, &path);
        } else {
            manifest::add_dependency(&mut manifest["workspace"], "dependencies", PACKAGE, &path);
        }
    })
}

/// Removes it from the crates in and below a directory, unless the author's own code uses it. Returns whether any has
/// changed.
pub(super) fn remove(directory: &Path) -> Result<bool, Error> {
    for file in files(directory, "rs") {
        let text = std::fs::read_to_string(&file).unwrap_or_default();
        let mut lines = text.lines().filter(|line| !line.starts_with("//!"));
        if lines.any(|line| line.contains("hostd_testing")) {
            return Err(Error::Usage(format!(
                "{} uses {PACKAGE}; turn its tests into scripts, or leave out --no-testing",
                file.display()
            )));
        }
    }
    let mut changed = false;
    for (directory, _) in crates(directory) {
        changed |= manifest::edit(&directory, |manifest| {
            dependencies::for_each_list(manifest, |list| drop(list.remove(PACKAGE)));
        })?;
    }
    Ok(changed)
}

/// The directory and the manifest of each crate in and below a directory.
fn crates(directory: &Path) -> impl Iterator<Item = (PathBuf, toml_edit::DocumentMut)> {
    files(directory, "toml").into_iter().filter_map(|file| {
        let directory = file.parent().filter(|_| file.ends_with("Cargo.toml"))?;
        Some((directory.to_owned(), manifest::read(directory).ok()?))
    })
}

/// The author's files with an extension. Projects with their own copy of the SDK are left out.
fn files(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in directory.read_dir().into_iter().flatten().flatten() {
        let (path, name) = (entry.path(), entry.file_name());
        let name = name.to_string_lossy();
        if name.starts_with('.') || [DIRECTORY, "target", "node_modules"].contains(&&*name) {
            continue;
        }
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            if !path.join(DIRECTORY).exists() && !super::is_checkout(&path) {
                found.extend(files(&path, extension));
            }
        } else if path.extension().is_some_and(|found| found == extension) {
            found.push(path);
        }
    }
    found
}
