//! `cargo xtask install`: puts the programs and the standard plugins under a prefix.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use cluster_tests::target_directory;

use crate::{plugins, run};

pub(crate) const PROGRAMS: [&str; 2] = ["hostd", "hostctl"];

/// The plugins that are of use as they are.
pub(crate) const PLUGINS: [&str; 6] = ["kv", "log", "orset", "secrets", "ticket", "timeseries"];

/// `cargo xtask install`
#[derive(clap::Args)]
pub(crate) struct Options {
    /// The directory that gets bin, lib/hostd and share [default: ~/.local]
    #[arg(long, value_name = "DIR")]
    prefix: Option<PathBuf>,
    /// Install the programs of this directory instead of building them
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
}

/// Builds the programs and the plugins, and installs them.
pub(crate) fn run(options: &Options) -> Result<()> {
    let prefix = match &options.prefix {
        Some(prefix) => std::path::absolute(prefix)?,
        None => (std::env::home_dir().context("there is no home directory; give --prefix DIR")?)
            .join(".local"),
    };
    // Before the build, which takes long, and before any file is replaced.
    for directory in ["bin", "lib/hostd/plugins", "share"].map(|it| prefix.join(it)) {
        let probe = fs::create_dir_all(&directory).and_then(|()| tempfile::tempfile_in(&directory));
        probe.with_context(|| {
            let directory = directory.display();
            format!("cannot write to {directory}; give a directory of your own with --prefix")
        })?;
    }
    if let Some(binaries) = &options.binaries {
        for program in PROGRAMS {
            run::output(Command::new(binaries.join(program)).arg("--version"))
                .with_context(|| format!("{} has no working {program}", binaries.display()))?;
        }
    }
    plugins::build_named(&PLUGINS)?;
    let binaries = if let Some(binaries) = &options.binaries {
        binaries.clone()
    } else {
        let packages = PROGRAMS.map(|program| format!("--package={program}"));
        run::run(run::cargo(&["build", "--release", "--locked"]).args(packages))?;
        target_directory().join("release")
    };
    copy_programs(&binaries, &prefix)?;
    println!(
        "Installed hostd, hostctl and the plugins {} in {}.",
        PLUGINS.join(", "),
        prefix.display()
    );
    let bin = prefix.join("bin");
    let path = std::env::var_os("PATH").unwrap_or_default();
    if !std::env::split_paths(&path).any(|directory| directory == bin) {
        println!("Add {} to your PATH.", bin.display());
    }
    println!("Start a node with: hostd --plugin kv");
    Ok(())
}

/// Copies the programs and the built plugins, and writes the man pages and the completion for shells.
pub(crate) fn copy_programs(binaries: &Path, prefix: &Path) -> Result<()> {
    for program in PROGRAMS {
        let installed = prefix.join("bin").join(program);
        copy(&binaries.join(program), &installed)?;
        run::run(
            Command::new(installed)
                .arg("install-files")
                .arg(prefix.join("share")),
        )?;
    }
    for plugin in PLUGINS {
        let file = format!("{plugin}.wasm");
        let built = target_directory().join("plugins").join(&file);
        copy(&built, &prefix.join("lib/hostd/plugins").join(&file))?;
    }
    Ok(())
}

/// Copies a file, and makes its directory. An old file is replaced in one step, so a program that runs from it goes on.
pub(crate) fn copy(from: &Path, to: &Path) -> Result<()> {
    let directory = to.parent().context("a file is in a directory")?;
    let replace = || -> Result<()> {
        fs::create_dir_all(directory)?;
        let new = tempfile::NamedTempFile::new_in(directory)?.into_temp_path();
        fs::copy(from, &new)?;
        Ok(new.persist(to)?)
    };
    replace().with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    /// `host/support/install/build.rs` takes all of them, and the package's notices are those of [`PLUGINS`].
    #[test]
    fn the_standard_plugins_are_all_crates_in_their_directory() {
        let crates = plugins::crates_in("plugins").unwrap();
        let names = crates.iter().filter_map(|path| path.file_name()?.to_str());
        assert_eq!(names.collect::<Vec<_>>(), PLUGINS);
    }

    #[test]
    fn nothing_is_installed_if_a_program_is_missing() {
        let directory = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("/bin/true", directory.path().join("hostd")).unwrap();
        let options = Options {
            prefix: Some(directory.path().join("prefix")),
            binaries: Some(directory.path().into()),
        };
        let error = run(&options).unwrap_err().to_string();
        assert!(error.ends_with("has no working hostctl"), "{error}");
        assert!(!directory.path().join("prefix/bin/hostd").exists());
    }

    #[test]
    fn a_copy_replaces_a_file_without_changing_it_for_its_readers() {
        let directory = tempfile::tempdir().unwrap();
        let [old, new] = ["old", "new"].map(|name| directory.path().join(name));
        fs::write(&old, "old").unwrap();
        fs::write(&new, "new").unwrap();
        let mut reader = fs::File::open(&old).unwrap();
        copy(&new, &old).unwrap();
        let mut read = String::new();
        reader.read_to_string(&mut read).unwrap();
        assert_eq!([read, fs::read_to_string(old).unwrap()], ["old", "new"]);
    }
}
