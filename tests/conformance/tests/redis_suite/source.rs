//! Gets Redis's tests: from the directory in `HOSTD_REDIS_SOURCE`, or with the system's source package `redis`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::skip;

use crate::support::run;

/// The lists of exceptions and slow tests are for this version.
const VERSION: &str = "7.0.15";

const VARIABLE: &str = "HOSTD_REDIS_SOURCE";

/// Puts Redis's `tests` into an empty directory. If they cannot be downloaded, the test is reported as skipped.
pub(crate) fn get(directory: &Path) -> Result<bool> {
    if let Some(source) = std::env::var_os(VARIABLE) {
        let tests = std::path::absolute(source)?.join("tests");
        ensure!(
            tests.join("support/test.tcl").is_file(),
            "{VARIABLE} must be the unpacked sources of Redis {VERSION}, but {} has no support/test.tcl",
            tests.display()
        );
        std::os::unix::fs::symlink(tests, directory.join("tests"))?;
        return Ok(true);
    }
    match download(&directory.join("apt")) {
        Ok(archive) => {
            let mut tar = Command::new("tar");
            tar.args(["--strip-components=1", "-xf"]).arg(archive);
            tar.arg(format!("redis-{VERSION}/tests"));
            run(tar.current_dir(directory), "it cannot be unpacked")?;
            Ok(true)
        }
        Err(error) => {
            let error = format!("{error:#}").replace('\n', " ");
            skip(&format!(
                "set {VARIABLE} to the sources of Redis {VERSION}, because apt cannot get them: {}",
                error.trim()
            ));
            Ok(false)
        }
    }
}

/// Returns the archive. apt keeps its lists in `place`, so this needs no root and changes nothing in the system.
fn download(place: &Path) -> Result<PathBuf> {
    for part in ["sources", "lists/partial"] {
        fs::create_dir_all(place.join(part))?;
    }
    let parts = fs::read_dir("/etc/apt/sources.list.d").context("this system has no apt")?;
    let files = parts.flatten().map(|entry| entry.path());
    for file in files.chain(["/etc/apt/sources.list".into()]) {
        let text = fs::read_to_string(&file).unwrap_or_default();
        // Other vendors' repositories have no Redis, and may not answer.
        if text.contains("debian.org") || text.contains("ubuntu.com") {
            let name = file.file_name().context("it is a file")?;
            fs::write(place.join("sources").join(name), for_sources(&text))?;
        }
    }
    let apt = |words: &[&str]| -> Result<()> {
        let mut apt = Command::new("apt-get");
        for (option, name) in [
            ("Dir::Etc::SourceList", "none.list"),
            ("Dir::Etc::SourceParts", "sources"),
            ("Dir::State::Lists", "lists"),
            ("Dir::Cache", "."),
        ] {
            apt.arg(format!("-o{option}={}", place.join(name).display()));
        }
        let output = apt.arg("-qq").args(words).current_dir(place).output()?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{errors}");
        Ok(())
    };
    apt(&["update"])?;
    apt(&["source", "--download-only", "redis"])?;
    let archive = place.join(format!("redis_{VERSION}.orig.tar.gz"));
    ensure!(archive.is_file(), "this system has another version");
    Ok(archive)
}

/// Turns apt's sources of binary packages into those of source packages, in both formats of sources.list(5).
fn for_sources(text: &str) -> String {
    let lines = text.lines().map(|line| match line.split_once(' ') {
        Some(("Types:", _)) => "Types: deb-src\n".to_owned(),
        Some(("deb", rest)) => format!("deb-src {rest}\n"),
        _ => format!("{line}\n"),
    });
    lines.collect()
}
