//! Lists the sources of the SDKs, which become part of the program: see `src/plugin/sdk`.

use std::fmt::Write as _;
use std::io;
use std::path::{Path, PathBuf};

/// `hostd-sdk`, `hostd-testing`, and all crates of this workspace that they depend on.
const CRATES: [&str; 8] = [
    "guest-sdk",
    "guest-sdk/build",
    "guest-sdk/macros",
    "guest-sdk/testing",
    "host/machine",
    "host/planted",
    "host/protocol",
    "host/schema",
];

/// What is taken of each crate, if it exists.
const PARTS: [&str; 3] = ["Cargo.toml", "build.rs", "src"];

/// What is taken of the workspace.
const SHARED: [&str; 5] = [
    "Cargo.lock",
    "Cargo.toml",
    "LICENSE-APACHE",
    "LICENSE-MIT",
    "wit",
];

/// The SDKs of other languages, which are taken whole but for [`is_needed`].
const OTHER_SDKS: [&str; 2] = ["guest-sdk/go", "guest-sdk/typescript"];

/// The workspace, seen from this package. No path is absolute, so the result stays right if the checkout is moved.
const ROOT: &str = "../";

fn main() -> io::Result<()> {
    let parts = CRATES
        .iter()
        .flat_map(|directory| PARTS.map(|part| format!("{directory}/{part}")))
        .filter(|part| Path::new(ROOT).join(part).exists());
    let mut parts: Vec<_> = parts.chain(SHARED.map(String::from)).collect();
    for sdk in OTHER_SDKS {
        parts.extend(entries(sdk)?);
    }
    let mut files = Vec::new();
    for part in parts {
        println!("cargo::rerun-if-changed={ROOT}{part}");
        collect(part, &mut files)?;
    }
    files.sort();

    let mut list = String::new();
    for file in files {
        let path = format!("concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/{ROOT}\", {file:?})");
        writeln!(list, "({file:?}, include_str!({path})),").expect("a string takes all");
    }
    let out = PathBuf::from(std::env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    std::fs::write(out.join("sdk.rs"), format!("&[\n{list}]\n"))
}

/// Adds a file, or all needed files below a directory.
fn collect(path: String, files: &mut Vec<String>) -> io::Result<()> {
    if !Path::new(ROOT).join(&path).is_dir() {
        files.push(path);
        return Ok(());
    }
    for entry in entries(&path)? {
        collect(entry, files)?;
    }
    Ok(())
}

/// The paths of what is needed in a directory.
fn entries(directory: &str) -> io::Result<Vec<String>> {
    let mut paths = Vec::new();
    for entry in Path::new(ROOT).join(directory).read_dir()? {
        let name = entry?.file_name();
        let name = name.to_string_lossy();
        if is_needed(&name) {
            paths.push(format!("{directory}/{name}"));
        }
    }
    Ok(paths)
}

/// Leaves out what editors and package managers leave behind, and the examples and tests of Go and TypeScript.
fn is_needed(name: &str) -> bool {
    const OTHERS: [&str; 5] = [
        "examples",
        "node_modules",
        "package-lock.json",
        "target",
        "test",
    ];
    let is_leftover = name.starts_with(['.', '#']) || name.ends_with('~');
    !is_leftover && !name.ends_with("_test.go") && !OTHERS.contains(&name)
}
