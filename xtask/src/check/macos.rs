//! Keeps hostd and hostctl portable to macOS, as far as that can be checked without a Mac.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use cluster_tests::{skip, target_directory, workspace_root};

use super::Outcome;
use super::steps::passes;
use crate::run;

const TARGET: &str = "aarch64-apple-darwin";

/// The only product code that may depend on the operating system.
const SYSTEM: &str = "host/support/files/src/system";

/// Crates of the two programs, beside those in `host`.
const CRATES: [&str; 8] = [
    "client",
    "guest-sdk/build",
    "guest-sdk/testing",
    "hostctl",
    "tools/codegen",
    "tools/data",
    "tools/past",
    "tools/project",
];

/// What macOS lacks or does differently. Several of these compile there, and fail only at run time.
const NAMES: &[&str] = &[
    "\"/dev/shm",
    "\"/proc",
    "\"/sys",
    "\"getent\"",
    "ClockId",
    "OFlags::DIRECT",
    "OFlags::PATH",
    "TMPFILE",
    "fadvise",
    "fallocate",
    "fdatasync(",
    "fsync(",
    "libc::",
    "os::linux",
    "st_mtime_nsec",
    "target_os = ",
];

/// Type-checks both programs for macOS. Nothing is linked or run.
pub(super) fn check() -> Result<Outcome> {
    if !has_target()? {
        skip(&format!(
            "Rust's library for macOS is missing: rustup target add {TARGET}"
        ));
        return Ok(Outcome::Skipped);
    }
    let mut cargo = run::cargo(&["check"]);
    cargo.args(["--locked", "--keep-going", "--target", TARGET]);
    cargo.args(["-p", "hostd", "-p", "hostctl", "--target-dir"]);
    cargo.arg(target_directory().join("macos"));
    // The C code of dependencies needs Apple's SDK. A type check reads no object files, so none are made.
    for tool in ["CC", "CXX", "AR"] {
        cargo.env(format!("{tool}_{}", TARGET.replace('-', "_")), "true");
    }
    passes(&mut cargo)
}

/// Whether the toolchain has the standard library for macOS.
fn has_target() -> Result<bool> {
    let libraries = Command::new("rustc")
        .args(["--print", "target-libdir", "--target", TARGET])
        .output()?;
    Ok(Path::new(String::from_utf8(libraries.stdout)?.trim()).is_dir())
}

/// Fails if product code outside of [`SYSTEM`] has one of [`NAMES`]. It compiles nothing.
pub(super) fn check_names() -> Result<()> {
    let root = workspace_root();
    let mut paths = CRATES.map(|name| root.join(name).join("src")).to_vec();
    paths.push(root.join("host/hostd/src"));
    for group in ["host/core", "host/features", "host/support"] {
        for entry in root.join(group).read_dir()? {
            paths.push(entry?.path().join("src"));
        }
    }
    let mut found = Vec::new();
    while let Some(path) = paths.pop() {
        if path.is_dir() && !path.ends_with(SYSTEM) {
            for entry in path.read_dir()? {
                paths.push(entry?.path());
            }
        } else if path.extension().is_some_and(|it| it == "rs") && !path.ends_with("tests.rs") {
            for (line, name) in names_in(&fs::read_to_string(&path)?) {
                found.push(format!("{}:{line}: {name}", path.display()));
            }
        }
    }
    ensure!(
        found.is_empty(),
        "this code depends on the operating system; move it to {SYSTEM}:\n{}",
        found.join("\n")
    );
    println!("only {SYSTEM} depends on the operating system");
    Ok(())
}

/// The [`NAMES`] in a file, with their line numbers. Comments and the tests at its end do not count.
fn names_in(source: &str) -> Vec<(usize, &'static str)> {
    let has = |line: &str, name: &str| {
        let is_open = !name.ends_with(char::is_alphanumeric);
        let mut behind = line.split(name).skip(1);
        behind.any(|rest| is_open || !rest.starts_with(char::is_alphanumeric))
    };
    (1..)
        .zip(source.lines().map(str::trim))
        .take_while(|(_, line)| *line != "mod tests {")
        .filter(|(_, line)| !line.starts_with("//") && !line.starts_with("#[cfg(all(test,"))
        .filter_map(|(number, line)| Some((number, *NAMES.iter().find(|name| has(line, name))?)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_linux_are_found_in_product_code_only() {
        let source = r#"read("/proc/meminfo");
            open("/system", OFlags::DIRECTORY);
            // fsync(2) is not enough.
            fsync(file);
            #[cfg(all(test, target_os = "linux"))]
            mod tests {
                read("/proc/meminfo");"#;
        assert_eq!(names_in(source), [(1, "\"/proc"), (4, "fsync(")]);
    }
}
