//! `hostctl store` and `hostctl pull`: the mirrored directory has the same files as the stored one, also after nodes or
//! the mirror have failed.

mod access;
mod cut_off;
mod files;
mod kills;
mod mistakes;
mod model;
mod seal;
mod triggers;
mod unread;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Child;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Hostctl, Signal, WAIT_TIMEOUT, wait_for, wait_until_idle};
use serde_json::Value;
use tempfile::TempDir;

/// Files by their path relative to a directory.
type Tree = BTreeMap<String, Vec<u8>>;

/// Writes files.
fn write(directory: &Path, files: &[(&str, &[u8])]) -> Result<()> {
    for (name, bytes) in files {
        let file = directory.join(name);
        fs::create_dir_all(file.parent().context("a file is in a directory")?)?;
        fs::write(file, bytes)?;
    }
    Ok(())
}

/// All files of a directory, except the mirror's own.
fn read(directory: &Path) -> Result<Tree> {
    let mut tree = Tree::new();
    let mut directories = vec![(directory.to_owned(), String::new())];
    while let Some((directory, behind)) = directories.pop() {
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            let name = entry.file_name();
            let name = format!("{behind}{}", name.to_str().context("UTF-8")?);
            if name == ".hostd" {
                continue;
            }
            if entry.file_type()?.is_dir() {
                directories.push((entry.path(), name + "/"));
            } else {
                tree.insert(name, fs::read(entry.path())?);
            }
        }
    }
    Ok(tree)
}

/// A running `hostctl pull`. It is killed when this is dropped.
struct Mirror {
    process: Child,
    /// The file with its output.
    log: PathBuf,
}

impl Mirror {
    fn start(hostctl: &Hostctl, arguments: &[&str], log: &Path) -> Result<Self> {
        let file = File::options().create(true).append(true).open(log)?;
        let mut command = hostctl.command(["pull"].iter().chain(arguments));
        let process = command.stdout(file.try_clone()?).stderr(file).spawn()?;
        let log = log.to_owned();
        Ok(Self { process, log })
    }

    fn says(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// As [`Self::stop`]. A trigger whose command has not quite ended would stay due, and run again at the next start.
    fn stop_after_triggers(self) -> Result<String> {
        wait_until_idle(self.process.id(), 1)?;
        self.stop()
    }

    /// Stops it, and returns its output.
    fn stop(mut self) -> Result<String> {
        Signal::Term.send(self.process.id())?;
        let status = self.process.wait()?;
        ensure!(status.code() == Some(0), "{status}: {}", self.says());
        Ok(self.says())
    }
}

impl Drop for Mirror {
    fn drop(&mut self) {
        // It may have ended by itself. Errors cannot be reported here.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Directories of a story: one to store, one that mirrors it, and one for the rest.
struct Directories {
    _all: TempDir,
    source: PathBuf,
    target: PathBuf,
    other: PathBuf,
}

impl Directories {
    fn new() -> Result<Self> {
        let all = TempDir::new()?;
        let directory = |name: &str| all.path().join(name);
        let (source, target, other) =
            (directory("source"), directory("target"), directory("other"));
        fs::create_dir(&source)?;
        fs::create_dir(&other)?;
        Ok(Self {
            _all: all,
            source,
            target,
            other,
        })
    }

    fn store(&self, hostctl: &Hostctl) -> Result<Value> {
        hostctl.json(&["store", text(&self.source), "/app", "--delete"])
    }

    fn wait_mirrored(&self) -> Result<()> {
        let source = read(&self.source)?;
        // While files are being replaced, reading a directory may fail.
        let is_mirrored = || read(&self.target).is_ok_and(|target| target == source);
        wait_for("the mirror has what was stored", WAIT_TIMEOUT, is_mirrored)?;
        Ok(())
    }
}

fn text(path: &Path) -> &str {
    path.to_str().expect("temporary directories are UTF-8")
}
