//! The Debian package: the tree below `/usr`, a configuration, and what runs when it is installed.

use std::env::consts::ARCH;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, bail};
use cluster_tests::workspace_root;

use super::VERSION;
use super::glibc::Glibc;
use super::tree::open_to_all;
use crate::install::copy;
use crate::run;

/// Editing this file is the operator's: an upgrade of the package asks before it is replaced.
const CONFIGURATION: &str = "/etc/hostd/hostd.toml";

const SCRIPTS: [&str; 3] = ["postinst", "prerm", "postrm"];

/// How the package is compressed.
#[derive(Clone, Copy)]
pub(crate) enum Compression {
    /// For tests, which unpack it several times.
    None,
    /// For users.
    Xz,
}

/// Packs a tree. Needs `dpkg-deb`.
pub(super) fn package(tree: &Path, directory: &Path, compression: Compression) -> Result<PathBuf> {
    let root = directory.join("debian");
    if root.exists() {
        fs::remove_dir_all(&root)?;
    }
    fs::create_dir_all(&root)?;
    run::run(Command::new("cp").arg("-a").arg(tree).arg(root.join("usr")))?;
    // Debian's zsh searches `site-functions` only below /usr/local.
    let zsh = root.join("usr/share/zsh");
    fs::rename(zsh.join("site-functions"), zsh.join("vendor-completions"))?;
    let packaging = workspace_root().join("packaging");
    let configuration = root.join(CONFIGURATION.trim_start_matches('/'));
    copy(&packaging.join("hostd.toml"), &configuration)?;

    let about = root.join("DEBIAN");
    for script in SCRIPTS {
        copy(&packaging.join("debian").join(script), &about.join(script))?;
    }
    fs::write(about.join("conffiles"), format!("{CONFIGURATION}\n"))?;
    fs::write(about.join("control"), control(tree)?)?;
    open_to_all(&root)?;

    let package = directory.join(name(ARCH)?);
    let mut pack = Command::new("dpkg-deb");
    let compression = match compression {
        Compression::None => "-Znone",
        Compression::Xz => "-Zxz",
    };
    pack.args(["--root-owner-group", compression, "--build"]);
    run::run(pack.arg(&root).arg(&package))?;
    fs::remove_dir_all(&root)?;
    Ok(package)
}

fn control(tree: &Path) -> Result<String> {
    let glibc = Glibc::needed_by(tree)?;
    Ok(format!(
        "Package: hostd\n\
         Version: {VERSION}\n\
         Architecture: {}\n\
         Maintainer: hostd <hostd@localhost>\n\
         Depends: libc6 (>= {glibc}), libgcc-s1, systemd | systemd-standalone-sysusers\n\
         Section: database\n\
         Priority: optional\n\
         Description: application logic as a replicated state machine\n \
         Runs WebAssembly components on several machines, with the same result on each, and\n \
         survives the loss of a minority of them. Clients use hostctl, HTTP or Redis's protocol.\n",
        architecture(ARCH)?
    ))
}

/// The name of the package's file.
pub(crate) fn name(processor: &str) -> Result<String> {
    Ok(format!("hostd_{VERSION}_{}.deb", architecture(processor)?))
}

/// Debian's name of a processor.
fn architecture(processor: &str) -> Result<&'static str> {
    match processor {
        "x86_64" => Ok("amd64"),
        "aarch64" => Ok("arm64"),
        other => bail!("Debian's name of {other} is not known here"),
    }
}
