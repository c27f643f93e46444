//! Lists the sources of the SDK, which become part of the program: see `src/plugin/sdk`.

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
const SHARED: [&str; 4] = ["Cargo.lock", "Cargo.toml", "LICENSE-APACHE", "LICENSE-MIT"];

/// The workspace, seen from this package. No path is absolute, so the result stays right if the checkout is moved.
const ROOT: &str = "../";

fn main() -> io::Result<()> {
    let parts = CRATES
        .iter()
        .flat_map(|directory| PARTS.map(|part| format!("{directory}/{part}")))
        .filter(|part| Path::new(ROOT).join(part).exists());
    let mut files = Vec::new();
    for part in parts.chain(SHARED.map(String::from)) {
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

/// Adds a file, or all files below a directory but those that editors leave there.
fn collect(path: String, files: &mut Vec<String>) -> io::Result<()> {
    let place = Path::new(ROOT).join(&path);
    if !place.is_dir() {
        files.push(path);
        return Ok(());
    }
    for entry in place.read_dir()? {
        let name = entry?.file_name();
        let name = name.to_string_lossy();
        if !name.starts_with(['.', '#']) && !name.ends_with('~') {
            collect(format!("{path}/{name}"), files)?;
        }
    }
    Ok(())
}
