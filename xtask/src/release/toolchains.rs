//! Tests that the files of the repository agree on the version of each toolchain.

use std::fs;
use std::path::{Path, PathBuf};

use cluster_tests::workspace_root;

/// For each toolchain, the file that decides its version, and the texts after which any file names that version, without
/// a constant first number. The deciding file has the first of these texts.
const TOOLCHAINS: [(&str, &[&str]); 5] = [
    (
        "Cargo.toml",
        &[
            "rust-version = \"1.",
            "Rust 1.",
            "rust:1.",
            "RUSTUP_TOOLCHAIN: \"1.",
        ],
    ),
    (
        "guest-sdk/go/go.mod",
        &[
            "\ngo 1.",
            "Go 1.",
            "const MINOR: u32 = ",
            "NEWEST_TESTED: &str = \"go1.",
        ],
    ),
    (
        "guest-sdk/typescript/package.json",
        &[
            "\"node\": \">=",
            "Node.js ",
            "node-version: ",
            "process.versions.node) < ",
            "const MAJOR_VERSION_MIN: u32 = ",
        ],
    ),
    (
        "client/python/pyproject.toml",
        &[
            "requires-python = \">=3.",
            "Python 3.",
            "python-version: \"3.",
            "version_info < (3, ",
        ],
    ),
    (
        "tests/conformance/clients/libraries/java/pom.xml",
        &[
            "<maven.compiler.release>",
            "Java ",
            "java-version: ",
            "javac --release ",
        ],
    ),
];

/// The ends of the paths of the files that are compared.
const COMPARED: [&str; 13] = [
    ".ci/run",
    ".in",
    ".md",
    ".toml",
    ".yml",
    "Containerfile.source",
    "go.mod",
    "guest-sdk/build/src/go/toolchain.rs",
    "guest-sdk/build/src/typescript/node.rs",
    "package.json",
    "pom.xml",
    "tests/cluster/src/tools.rs",
    "xtask/src/example.rs",
];

/// What tools fill, and the pages that tell of earlier releases and measurements.
const LEFT_OUT: [&str; 6] = [
    ".git",
    "CHANGELOG.md",
    "RESULTS.md",
    "node_modules",
    "target",
    "upgrading.md",
];

fn compared_files(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in directory.read_dir().unwrap() {
        let entry = entry.unwrap();
        let path = entry.path();
        if LEFT_OUT.iter().any(|name| path.ends_with(name)) || path.join("pyvenv.cfg").exists() {
            continue;
        }
        if entry.file_type().unwrap().is_dir() {
            compared_files(&path, found);
        } else if COMPARED
            .iter()
            .any(|end| path.to_string_lossy().ends_with(end))
        {
            found.push(path);
        }
    }
}

/// The numbers that follow `before` in a file, without the unit tests at its end.
fn numbers_after<'a>(text: &'a str, before: &'a str) -> impl Iterator<Item = u32> + 'a {
    let text = text.split_once("\nmod tests {").map_or(text, |it| it.0);
    let rests = text.split(before).skip(1);
    rests.filter_map(|rest| {
        rest.split(|c: char| !c.is_ascii_digit())
            .next()?
            .parse()
            .ok()
    })
}

#[test]
fn all_files_name_the_same_version_of_each_toolchain() {
    let mut files = Vec::new();
    compared_files(workspace_root(), &mut files);
    let texts: Vec<_> = files
        .iter()
        .map(|file| fs::read_to_string(file).unwrap())
        .collect();
    let mut problems = Vec::new();
    for (deciding, all_before) in TOOLCHAINS {
        let text = fs::read_to_string(workspace_root().join(deciding)).unwrap();
        let wanted = numbers_after(&text, all_before[0]).next().unwrap();
        for before in all_before {
            let named: Vec<_> = (files.iter().zip(&texts))
                .flat_map(|(file, text)| numbers_after(text, before).map(move |it| (file, it)))
                .collect();
            assert!(!named.is_empty(), "no file has a version after {before:?}");
            for (file, found) in named.into_iter().filter(|it| it.1 != wanted) {
                let (file, before) = (file.display(), before.trim_start());
                problems.push(format!(
                    "{file} has `{before}{found}`, but {deciding} has {wanted}"
                ));
            }
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}
