//! Makes builds of several workspaces in one target directory run one after another.
//!
//! If two packages have the same name, version and path in their workspaces, cargo takes them for the same one, and
//! compares only the times of their files. So two work trees with the same `CARGO_TARGET_DIR` would get each other's
//! code.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, Write as _};

use anyhow::{Context as _, Result, bail};

use super::Package;
use crate::Options;

/// Records in the target directory which workspace has compiled each package last. Locked while a build runs.
const NOTE: &str = "hostd-workspaces.json";

/// Marks a directory as a cache (<https://bford.info/cachedir>). Cargo writes this file only if it makes the target
/// directory itself, and newer versions refuse to clean one without it.
const CACHE_TAG: (&str, &str) = (
    "CACHEDIR.TAG",
    "Signature: 8a477f597d28d172789f06886806bc55\n",
);

/// Names of packages with the directories of their workspaces.
type Owners = BTreeMap<String, String>;

/// Waits for other builds in the target directory. Then removes the results of packages with the same names from
/// another workspace. Other builds wait until the file is dropped.
pub(super) fn take(package: &Package, options: &Options) -> Result<File> {
    let note = package.target_dir.join(NOTE);
    let mut file = open(&note).with_context(|| format!("cannot write {}", note.display()))?;
    let tag = package.target_dir.join(CACHE_TAG.0);
    if !tag.exists() {
        std::fs::write(&tag, CACHE_TAG.1)
            .with_context(|| format!("cannot write {}", tag.display()))?;
    }
    let mut text = Vec::new();
    file.read_to_end(&mut text)?;
    let mut owners: Owners = serde_json::from_slice(&text).unwrap_or_default();
    let foreign = claim(&mut owners, package);
    if !foreign.is_empty() {
        clean(package, options, &foreign)?;
    }
    file.rewind()?;
    file.set_len(0)?;
    file.write_all(&serde_json::to_vec(&owners)?)?;
    Ok(file)
}

fn open(note: &std::path::Path) -> io::Result<File> {
    if let Some(directory) = note.parent() {
        std::fs::create_dir_all(directory)?;
    }
    let file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(note)?;
    match file.lock() {
        // Cargo, too, builds without a lock if the file system does not support locks.
        Err(error) if error.kind() != io::ErrorKind::Unsupported => Err(error),
        _ => Ok(file),
    }
}

/// Records that the package's workspace builds its members from now on. Returns the ids of members that another
/// workspace has built last.
fn claim<'a>(owners: &mut Owners, package: &'a Package) -> Vec<&'a str> {
    let workspace = package.workspace.to_string_lossy();
    let foreign = package.members.iter().filter(|(name, _)| {
        let before = owners.insert(name.clone(), workspace.clone().into_owned());
        before.is_some_and(|before| before != workspace)
    });
    foreign.map(|(_, id)| id.as_str()).collect()
}

fn clean(package: &Package, options: &Options, ids: &[&str]) -> Result<()> {
    let mut command = package.cargo("clean");
    for id in ids {
        command.args(["--package", id]);
    }
    if options.release {
        command.arg("--release");
    }
    if package.is_locked(options) {
        command.arg("--locked");
    }
    let output = command.output().context("cargo does not start")?;
    if !output.status.success() {
        bail!(
            "cargo clean failed in {}:\n{}",
            package.target_dir.display(),
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;

    #[test]
    fn results_of_another_workspace_with_the_same_name_are_not_used() {
        let package = |workspace: &str, names: &[&str]| Package {
            name: names[0].into(),
            id: String::new(),
            manifest: PathBuf::new(),
            workspace: workspace.into(),
            members: names
                .iter()
                .map(|name| ((*name).into(), format!("id of {name}")))
                .collect(),
            target_dir: PathBuf::new(),
            plugins_dir: PathBuf::new(),
            logging_warning: None,
        };
        let (old, new) = (
            package("/old", &["votes", "rules"]),
            package("/new", &["votes"]),
        );
        let mut owners = Owners::new();
        assert!(claim(&mut owners, &old).is_empty());
        assert!(claim(&mut owners, &old).is_empty());
        assert_eq!(claim(&mut owners, &new), ["id of votes"]);
        assert_eq!(claim(&mut owners, &old), ["id of votes"]);
    }
}
