//! `cargo xtask package`: an archive, and on Linux a Debian package, with everything that a user of hostd needs.

mod debian;
mod glibc;
mod load;
mod mixed;
mod notices;
mod tree;
mod tuned;

use std::env::consts::{ARCH, OS};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use cluster_tests::target_directory;

pub(crate) use self::debian::{Compression, name as debian_name};
pub(crate) use self::glibc::Glibc;
pub(crate) use self::load::ask_for_reports;
pub(crate) use self::tree::{open_to_all, tracked};
use crate::install::PLUGINS;
use crate::{plugins, run};

/// The version of what is packed.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// `cargo xtask package`
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Pack the programs of this directory, such as target/release, instead of building tuned ones, which takes hours on a small machine
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
}

/// Builds everything and packs it.
pub(crate) fn run(options: &Options) -> Result<()> {
    plugins::build_named(&PLUGINS)?;
    let binaries = match &options.binaries {
        Some(binaries) => std::path::absolute(binaries)?,
        None => tuned::build(&directory()?)?,
    };
    for file in pack_built(&binaries, Compression::Xz)? {
        let megabytes = fs::metadata(&file)?.len() as f64 / 1e6;
        println!("{} ({megabytes:.1} MB)", file.display());
    }
    Ok(())
}

/// Where the packed files go.
pub(crate) fn directory() -> Result<PathBuf> {
    let directory = target_directory().join("package");
    fs::create_dir_all(&directory)?;
    Ok(directory.canonicalize()?)
}

/// The directory in an archive, which is named after it. `processor` and `system` have Rust's names.
pub(crate) fn tree_name(processor: &str, system: &str) -> String {
    format!("hostd-{VERSION}-{processor}-{system}")
}

/// Packs programs, with the plugins that are built. Returns the archive, and on Linux also the package.
pub(crate) fn pack_built(binaries: &Path, compression: Compression) -> Result<Vec<PathBuf>> {
    let directory = &directory()?;
    let name = tree_name(ARCH, OS);
    let tree = directory.join(&name);
    tree::lay_out(binaries, &tree)?;

    let archive = directory.join(format!("{name}.tar.gz"));
    run::run(tar()?.arg(&archive).arg("-C").arg(directory).arg(&name))?;
    let mut files = vec![archive];
    if OS == "linux" {
        files.push(debian::package(&tree, directory, compression)?);
    }
    Ok(files)
}

/// The start of a command that makes an archive whose files belong to root.
fn tar() -> Result<Command> {
    let mut tar = Command::new("tar");
    if run::output(Command::new("tar").arg("--version"))?.starts_with("bsdtar") {
        // The tar of macOS would add extended attributes, also as files `._NAME`.
        tar.args(["--uid=0", "--gid=0", "--no-xattrs"]);
        tar.env("COPYFILE_DISABLE", "1");
    } else {
        tar.args(["--owner=0", "--group=0"]);
    }
    tar.args(["--numeric-owner", "-czf"]);
    Ok(tar)
}
