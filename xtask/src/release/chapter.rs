//! Runs the guide's first chapter on what is packed. The test `first_chapter` types the commands, and finds the programs in
//! `HOSTD_TEST_BIN`. For another glibc or an image, that directory has scripts which start them.

use std::env::consts::{ARCH, OS};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::target_directory;
use tempfile::TempDir;

use crate::build::Build;
use crate::install::{PROGRAMS, copy};
use crate::package::{self, Glibc, VERSION};
use crate::run::{self, quoted};

/// The oldest C library that install.md promises, which is that of RHEL 9.
const PROMISED: Glibc = Glibc(2, 34);

/// The major version of libgcc in RHEL 9.
const PROMISED_GCC: u32 = 11;

/// Runs the chapter on each archive or Debian package.
pub(crate) fn try_packed(files: &[PathBuf], build: Build) -> Result<()> {
    for file in files {
        let try_one = || {
            let (place, prefix) = unpack(file)?;
            if OS == "linux" {
                follow(&with_oldest_glibc(&prefix, place.path())?, build)
            } else {
                follow(&prefix.join("bin"), build)
            }
        };
        try_one().with_context(|| file.display().to_string())?;
    }
    Ok(())
}

pub(super) fn image_name(processor: &str) -> String {
    format!("hostd-{VERSION}-{processor}-image.tar")
}

/// Builds the image of an archive, runs the chapter on it, and saves it.
pub(super) fn image(archive: &Path, build: Build) -> Result<()> {
    let (_place, prefix) = unpack(archive)?;
    let image = format!("hostd:{VERSION}");
    let mut docker = Command::new("docker");
    docker.args([
        "build",
        "--tag",
        &image,
        "--file=share/hostd/Containerfile",
        ".",
    ]);
    run::run(docker.current_dir(&prefix))?;

    // The chapter's directory is below `target`. It begins with the defaults of the programs, and not with those of the image.
    let target = word(&target_directory().canonicalize()?);
    let container = format!(
        "docker run --rm --pull=never --network=host --user=\"$(id -u):$(id -g)\" --volume={target}:{target} --workdir=\"$PWD\" \
         --env=HOSTD_LISTEN --env=HOSTCTL_SERVER --env=HOSTD_LOG_LEVEL --env=HOSTD_DATA=data --env=HOSTCTL_PKI=data/pki"
    );
    let start = |program: &str| format!("{container} --entrypoint={program} {image}");
    follow(&write_scripts(&prefix, start)?, build)?;

    let file = package::directory()?.join(image_name(ARCH));
    let mut docker = Command::new("docker");
    run::run(docker.args(["save", "--output"]).arg(file).arg(image))
}

/// Unpacks an archive or a Debian package into a temporary directory, and returns that and the prefix in it.
fn unpack(file: &Path) -> Result<(TempDir, PathBuf)> {
    let place = tempfile::tempdir_in(package::directory()?)?;
    let prefix = place.path().join("usr");
    if file.extension().is_some_and(|it| it == "deb") {
        let mut dpkg = Command::new("dpkg-deb");
        run::run(dpkg.arg("--extract").arg(file).arg(place.path()))?;
    } else {
        fs::create_dir(&prefix)?;
        let mut tar = Command::new("tar");
        tar.arg("-C").arg(&prefix);
        run::run(tar.args(["--strip-components=1", "-xzf"]).arg(file))?;
    }
    Ok((place, prefix))
}

/// Gets the [`PROMISED`] libraries from conda-forge, and returns a directory of scripts that start the programs with them.
fn with_oldest_glibc(prefix: &Path, place: &Path) -> Result<PathBuf> {
    let needed = Glibc::needed_by(prefix)?;
    ensure!(
        needed <= PROMISED,
        "the programs need glibc {needed}, but install.md promises {PROMISED}. Build them on Debian 12, and avoid the functions that \
         `objdump -T PROGRAM | grep GLIBC_{needed}` shows"
    );
    let (platform, loader) = match ARCH {
        "x86_64" => ("64", "ld-linux-x86-64.so.2"),
        _ => ("aarch64", "ld-linux-aarch64.so.1"),
    };
    let conda = place.join("conda");
    let mut create = Command::new("micromamba");
    create.args(["create", "--quiet", "--yes", "--channel=conda-forge"]);
    create.arg(format!("sysroot_linux-{platform}={PROMISED}"));
    create.arg(format!("libgcc-ng={PROMISED_GCC}"));
    run::run(create.arg("--prefix").arg(&conda))?;

    let glibc = conda.join(format!("{ARCH}-conda-linux-gnu/sysroot/lib64"));
    let libraries = format!("{}:{}", word(&glibc), word(&conda.join("lib")));
    // A program takes the loader's path for its own, and looks for the plugins from there.
    let beside = prefix.join("bin").join(loader);
    copy(&glibc.join(loader), &beside)?;
    write_scripts(prefix, |program| {
        let (loader, program) = (word(&beside), word(&prefix.join("bin").join(program)));
        format!("{loader} --inhibit-cache --library-path {libraries} {program}")
    })
}

/// Writes a script for each program, which passes its arguments to the command that `start` returns. Returns their directory.
fn write_scripts(prefix: &Path, start: impl Fn(&str) -> String) -> Result<PathBuf> {
    let directory = prefix.join("scripts");
    fs::create_dir(&directory)?;
    for program in PROGRAMS {
        let script = directory.join(program);
        fs::write(
            &script,
            format!("#!/bin/sh\nexec {} \"$@\"\n", start(program)),
        )?;
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
        // The chapter does not show why a node has not started.
        let version = run::output(Command::new(script).arg("--version"))?;
        ensure!(
            version.starts_with(&format!("{program} {VERSION} ")),
            "this checkout has the version {VERSION}, but the program is {version}"
        );
    }
    Ok(directory)
}

fn word(path: &Path) -> String {
    quoted(&path.to_string_lossy())
}

fn follow(programs: &Path, build: Build) -> Result<()> {
    let mut cargo = build.cargo("test", &["--test=pages"]);
    cargo.args(["--", "--exact", "first_chapter"]);
    // With `CI`, a missing tool fails the test.
    cargo.env("HOSTD_TEST_BIN", programs).env("CI", "true");
    let output = cargo.stderr(std::io::stderr()).output()?;
    let printed = String::from_utf8_lossy(&output.stdout);
    print!("{printed}");
    // Cargo also succeeds if no test has the name.
    ensure!(
        output.status.success() && printed.contains(" 1 passed;"),
        "the guide's first chapter has not passed"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_promises_the_c_library_that_is_checked() {
        let page = cluster_tests::workspace_root().join("docs/reference/install.md");
        let promise = format!("glibc {PROMISED} or later");
        assert!(fs::read_to_string(page).unwrap().contains(&promise));
    }
}
