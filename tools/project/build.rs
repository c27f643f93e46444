//! Collects the sources of the SDKs without their tests. They become part of the program: see `src/sdk`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io;
use std::path::{Path, PathBuf};

/// `hostd-sdk`, `hostd-testing`, and all crates of this workspace that they depend on.
const CRATES: [&str; 15] = [
    "guest-sdk",
    "guest-sdk/build",
    "guest-sdk/macros",
    "guest-sdk/testing",
    "host/features/app",
    "host/support/files",
    "host/core/kernel",
    "host/features/machine",
    "host/support/planted",
    "host/support/planted/macros",
    "host/core/protocol",
    "host/core/query",
    "host/core/schema",
    "host/core/store",
    "host/support/subprocess",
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

/// The SDKs of other languages and the client for pages, which are taken whole but for [`is_needed`].
const OTHER_SDKS: [&str; 3] = [
    "client/typescript/src",
    "guest-sdk/go",
    "guest-sdk/typescript",
];

/// The workspace, seen from this package. No path is absolute, so the result stays right if the checkout is moved.
const ROOT: &str = "../../";

/// Begins the unit tests of a file. Clippy allows no items after them.
const UNIT_TESTS: &str = "\n#[cfg(test)]\nmod tests {\n";

fn main() -> io::Result<()> {
    let parts = CRATES
        .iter()
        .flat_map(|directory| PARTS.map(|part| format!("{directory}/{part}")))
        .filter(|part| Path::new(ROOT).join(part).exists());
    let mut files = BTreeMap::new();
    for part in parts.chain(SHARED.into_iter().chain(OTHER_SDKS).map(String::from)) {
        collect(part, &mut files)?;
    }
    check_dependencies(&files);
    // Its links lead into the manual, which a project does not get.
    files.remove("wit/README.md");
    let tests: Vec<_> = (files.iter())
        .flat_map(|(file, text)| test_modules(Path::new(file), text))
        .collect();
    files.retain(|file, _| {
        let module = Path::new(file).with_extension("");
        !tests.iter().any(|test| module.starts_with(test))
    });

    let mut list = String::new();
    for (file, text) in &files {
        // No directories, because tools install into them. A new file is found once another one is changed to use it.
        println!("cargo::rerun-if-changed={ROOT}{file}");
        writeln!(list, "({file:?}, {text:?}),").expect("a string takes all");
    }
    let out = PathBuf::from(std::env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    std::fs::write(out.join("sdk.rs"), format!("&[\n{list}]\n"))
}

/// Fails the build if one of the [`CRATES`] depends on a crate of this workspace that a copy would lack.
fn check_dependencies(files: &BTreeMap<String, String>) {
    let others = files["Cargo.toml"].lines().filter_map(|line| {
        let (name, rest) = line.split_once(" = { path = \"")?;
        let (directory, _) = rest.split_once('"')?;
        (!CRATES.contains(&directory)).then_some((name, directory))
    });
    for (name, directory) in others {
        for user in CRATES {
            let sections = files[&format!("{user}/Cargo.toml")].split("\n[");
            let mut lines = sections
                .filter(|section| !section.contains("dev-dependencies]"))
                .flat_map(str::lines);
            let is_used = lines.any(|line| line.split([' ', '.']).next() == Some(name));
            assert!(!is_used, "{user} needs {directory}; add that to CRATES");
        }
    }
}

/// Reads a file, or all needed files below a directory.
fn collect(path: String, files: &mut BTreeMap<String, String>) -> io::Result<()> {
    let place = Path::new(ROOT).join(&path);
    if !place.is_dir() {
        let mut text = std::fs::read_to_string(place)?;
        text.truncate(text.find(UNIT_TESTS).unwrap_or(text.len()));
        files.insert(path, text);
        return Ok(());
    }
    for entry in place.read_dir()? {
        let name = entry?.file_name();
        let name = name.to_string_lossy();
        if is_needed(&name) {
            collect(format!("{path}/{name}"), files)?;
        }
    }
    Ok(())
}

/// The modules that a file of Rust declares only for tests, as paths without an extension.
fn test_modules(file: &Path, text: &str) -> Vec<PathBuf> {
    let mut directory = file.with_extension("");
    if directory.ends_with("mod") || directory.ends_with("lib") {
        directory.pop();
    }
    let declarations = text.split("#[cfg(test)]\nmod ").skip(1);
    declarations
        .filter_map(|rest| rest.lines().next()?.strip_suffix(';'))
        .map(|name| directory.join(name))
        .collect()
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
