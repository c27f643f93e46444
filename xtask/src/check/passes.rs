//! Remembers with which inputs each rotating check has passed.
//!
//! A pass is an empty file in the user's cache, named by the check and the hash of its inputs. So it holds for every clone and
//! branch that has the same files, and losing it only makes the check run again.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::run;

/// The directory of the passes, in the cache that `.ci/cache` uses too.
pub(super) fn directory() -> Result<PathBuf> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    let in_home = || Some(Path::new(&variable("HOME")?).join(".cache"));
    let cache = variable("XDG_CACHE_HOME").map(PathBuf::from);
    let cache = cache
        .or_else(in_home)
        .context("set HOME or XDG_CACHE_HOME")?;
    Ok(cache.join("hostd-ci/passes"))
}

/// The pass of one check with its inputs as they are now. It need not be recorded yet.
pub(super) struct Pass(PathBuf);

impl Pass {
    /// Hashes the files below `root` that match the paths. `directory` has the passes.
    pub(super) fn of(directory: &Path, name: &str, root: &Path, paths: &[String]) -> Result<Self> {
        let mut hash = blake3::Hasher::new();
        for path in paths {
            let files = files(root, path)?;
            ensure!(
                !files.is_empty(),
                "the check {name} names {path}, which has no files"
            );
            for file in files {
                hash.update(file.as_bytes());
                hash.update(blake3::hash(&fs::read(root.join(file))?).as_bytes());
            }
        }
        Ok(Self(directory.join(format!("{name}-{}", hash.finalize()))))
    }

    pub(super) fn is_recorded(&self) -> bool {
        self.0.exists()
    }

    pub(super) fn record(&self) -> Result<()> {
        let write = || {
            fs::create_dir_all(self.0.with_file_name(""))?;
            fs::write(&self.0, "")
        };
        write().with_context(|| format!("cannot write {}", self.0.display()))
    }
}

/// The files below `root` that match a path as git takes it, sorted. New files count, and ignored ones do not.
pub(super) fn files(root: &Path, path: &str) -> Result<Vec<String>> {
    let mut git = Command::new("git");
    git.args(["ls-files", "-z", "--cached", "--others"]);
    let listed = run::output(git.args(["--exclude-standard", path]).current_dir(root))?;
    let mut files: Vec<_> = listed.split('\0').map(str::to_owned).collect();
    files.retain(|file| root.join(file).is_file());
    files.sort_unstable();
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_holds_for_exactly_the_files_that_the_check_had() {
        let [root, cache] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (root, passes) = (root.path(), cache.path().join("passes"));
        run::output(Command::new("git").args(["init", "--quiet"]).arg(root)).unwrap();
        let write = |file: &str, text: &str| fs::write(root.join(file), text).unwrap();
        let pass = |name, path: &str| Pass::of(&passes, name, root, &[path.into()]);
        let own = || pass("own", "own*").unwrap();
        write("other", "");
        pass("other", "other").unwrap().record().unwrap();

        let changes: [&dyn Fn(); 4] = [
            &|| write("own-a", "1"),
            &|| write("own-a", "2"),
            &|| write("own-b", ""),
            &|| fs::rename(root.join("own-b"), root.join("own-c")).unwrap(),
        ];
        for change in changes {
            change();
            assert!(!own().is_recorded());
            own().record().unwrap();
            assert!(own().is_recorded());
            assert!(pass("other", "other").unwrap().is_recorded());
        }
        fs::remove_file(root.join("own-c")).unwrap();
        assert!(own().is_recorded(), "it has passed with these files");
        assert!(!pass("twin", "own*").unwrap().is_recorded());
        assert!(pass("own", "moved").is_err());
    }
}
