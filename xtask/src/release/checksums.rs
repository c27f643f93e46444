//! The list of a release's files, and their checksums.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use super::{chapter, clients};
use crate::{package, run};

const SUMS: &str = "SHA256SUMS";

/// The names of all files of a release, except for [`SUMS`].
fn files() -> Result<BTreeSet<String>> {
    let mut files = BTreeSet::from(clients::files());
    for processor in ["aarch64", "x86_64"] {
        let archive = |system| format!("{}.tar.gz", package::tree_name(processor, system));
        files.extend(["linux", "macos"].map(archive));
        files.insert(package::debian_name(processor)?);
        files.insert(chapter::image_name(processor));
    }
    Ok(files)
}

/// The names in [`SUMS`] have no directory, so that `sha256sum -c` works wherever the files are.
pub(super) fn write(directory: &Path) -> Result<()> {
    let shown = directory.display();
    let mut found = BTreeSet::new();
    for entry in fs::read_dir(directory).with_context(|| format!("cannot list {shown}"))? {
        found.insert(entry?.file_name().to_string_lossy().into_owned());
    }
    found.remove(SUMS);
    let files = files()?;
    ensure!(
        found == files,
        "{shown} must have exactly the files of a release\nmissing: {:?}\nnot expected: {:?}",
        files.difference(&found).collect::<Vec<_>>(),
        found.difference(&files).collect::<Vec<_>>()
    );
    let sums = run::output(Command::new("sha256sum").args(files).current_dir(directory))?;
    print!("{sums}");
    Ok(fs::write(directory.join(SUMS), sums)?)
}

#[cfg(test)]
mod tests {
    use cluster_tests::workspace_root;

    use super::*;

    #[test]
    fn checksums_cover_exactly_a_whole_release_wherever_it_is() {
        let place = tempfile::tempdir().unwrap();
        let [built, moved] = ["built", "moved"].map(|name| place.path().join(name));
        fs::create_dir(&built).unwrap();
        for file in files().unwrap() {
            assert!(write(&built).unwrap_err().to_string().contains(&file));
            fs::write(built.join(&file), &file).unwrap();
        }
        write(&built).unwrap();
        write(&built).unwrap();
        fs::rename(&built, &moved).unwrap();
        let accepts = || {
            let mut check = Command::new("sha256sum");
            check.args(["--strict", "-c", SUMS]).current_dir(&moved);
            check.output().unwrap().status.success()
        };
        assert!(accepts());
        fs::write(moved.join(files().unwrap().last().unwrap()), "changed").unwrap();
        assert!(!accepts());
        fs::write(moved.join("stray"), "").unwrap();
        assert!(write(&moved).unwrap_err().to_string().contains("stray"));
    }

    #[test]
    fn pages_name_only_files_that_a_release_has() {
        let mut grep = Command::new("git");
        grep.args(["grep", "-ohE", "hostd[a-z_-]*VERSION[A-Za-z0-9_.-]*[a-z]"]);
        let named = run::output(grep.arg("*.md").current_dir(workspace_root())).unwrap();
        for name in named.lines() {
            let name = name.replace("VERSION", package::VERSION);
            assert!(files().unwrap().contains(&name), "{name}");
        }
    }
}
