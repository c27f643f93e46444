//! The licence notices of all that the programs and the shipped plugins link, from the files of crates and toolchains.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use cluster_tests::workspace_root;
use hostd_plugin_build::TARGET;
use serde_json::Value;

use super::PLUGINS;
use crate::run;

/// How the names of licence files begin, in any case.
const LICENCES: [&str; 4] = ["LICENSE", "LICENCE", "UNLICENSE", "COPYING"];
/// The same for files that must accompany a licence.
const ATTRIBUTIONS: [&str; 3] = ["NOTICE", "COPYRIGHT", "AUTHORS"];

/// Crates that may be published without a licence file, by the start of their names. Each has a crate of the same
/// repository and licence that has the file.
const SIBLINGS: [(&str, &str); 5] = [
    ("alloc-stdlib", "alloc-no-stdlib"),
    ("cranelift-", "wasmtime"),
    ("pulley-", "wasmtime"),
    ("wasmtime-", "wasmtime"),
    ("mimalloc", "libmimalloc-sys"),
];

/// The standard library's notices in a toolchain's `share/doc/rust`, and the licences that they name without a text.
const STD_FILES: [&str; 5] = [
    "COPYRIGHT-library.html",
    "licenses/Apache-2.0.txt",
    "licenses/LLVM-exception.txt",
    "licenses/MIT.txt",
    "licenses/Unicode-3.0.txt",
];

/// Writes `crates.txt` and `rust-std` to a directory. Fails if a licence is missing.
pub(super) fn write(directory: &Path) -> Result<()> {
    let library = directory.join("rust-std");
    fs::create_dir_all(&library)?;
    fs::write(directory.join("crates.txt"), render(&linked_crates()?)?)?;
    for file in std_files()? {
        fs::copy(&file, library.join(file.file_name().unwrap_or_default())).with_context(|| {
            format!(
                "cannot copy {}; a toolchain of rustup has the notices",
                file.display()
            )
        })?;
    }
    Ok(())
}

fn std_files() -> Result<Vec<PathBuf>> {
    let sysroot = run::output(Command::new("rustc").args(["--print", "sysroot"]))?;
    let documents = Path::new(sysroot.trim()).join("share/doc/rust");
    Ok(STD_FILES.map(|file| documents.join(file)).to_vec())
}

/// Cargo's metadata of each crate. Macros and build scripts are not linked.
fn linked_crates() -> Result<Vec<Value>> {
    let programs = ["host/hostd", "hostctl"].map(|path| (path.to_owned(), "host-tuple"));
    let plugins = PLUGINS.map(|name| (format!("plugins/{name}"), TARGET));
    let mut linked = BTreeSet::new();
    for (path, target) in programs.into_iter().chain(plugins) {
        let mut tree = run::cargo(&["tree", "--locked", "--prefix=none", "--target", target]);
        tree.args(["--edges=normal,no-proc-macro", "--color=never"]);
        let lines = run::output(tree.arg(format!("--manifest-path={path}/Cargo.toml")))?;
        let titles = lines.lines().filter_map(|line| line.split(" (").next());
        linked.extend(titles.map(str::to_owned));
    }
    let mut metadata = run::cargo(&["metadata", "--locked", "--format-version=1"]);
    metadata.args(["--filter-platform=host-tuple", "--filter-platform", TARGET]);
    let mut metadata: Value = serde_json::from_str(&run::output(&mut metadata)?)?;
    let mut crates: Vec<Value> = serde_json::from_value(metadata["packages"].take())?;
    crates.retain(|package| linked.remove(&title(package)));
    ensure!(linked.is_empty(), "cargo has no metadata of {linked:?}");
    Ok(crates)
}

/// Each text once, below the crates that have it.
fn render(crates: &[Value]) -> Result<String> {
    let mut texts = BTreeMap::<String, BTreeSet<String>>::new();
    for package in crates {
        let (title, licence) = (title(package), field(package, "license"));
        for file in notices_of(package, crates)? {
            let mut heading = format!("{title} ({licence})");
            if let Ok(path) = file.strip_prefix(root(package)) {
                write!(heading, ": {}", path.display())?;
            }
            let text = String::from_utf8_lossy(&fs::read(file)?).into_owned();
            texts.entry(text).or_default().insert(heading);
        }
    }
    let mut sections: Vec<_> = texts.iter().map(|(text, of)| (of, text)).collect();
    sections.sort();
    let mut all = "hostd, hostctl and the plugins contain these crates. Those of others are on https://crates.io.\n".to_owned();
    let rule = "=".repeat(80);
    for (headings, text) in sections {
        let headings: Vec<_> = headings.iter().map(String::as_str).collect();
        write!(all, "\n{rule}\n{}\n{rule}\n\n{text}", headings.join("\n"))?;
    }
    Ok(all)
}

fn notices_of(package: &Value, crates: &[Value]) -> Result<Vec<PathBuf>> {
    // hostd's licences are beside the notices. Below its crates are tests' downloads.
    let is_own = package["source"].is_null();
    let mut files = find(root(package), !is_own)?;
    let has_licence = |files: &[PathBuf]| files.iter().any(|file| is_named(file, &LICENCES));
    if is_own || has_licence(&files) {
        return Ok(files);
    }
    let (name, licence) = (field(package, "name"), field(package, "license"));
    if let Some((_, sibling)) = SIBLINGS.iter().find(|(start, _)| name.starts_with(start))
        && let Some(sibling) = crates.iter().find(|it| it["name"] == *sibling)
        && sibling["license"] == licence
    {
        files.extend(find(root(sibling), true)?);
    } else if offers_apache(licence) {
        // Unlike MIT's text, it names no copyright holder, so it is the same for all crates.
        files.push(workspace_root().join("LICENSE-APACHE"));
    }
    if !has_licence(&files) {
        bail!(
            "{} ({licence}) has no licence file; use a version that has one, or add it to SIBLINGS in {}",
            title(package),
            file!()
        );
    }
    Ok(files)
}

fn offers_apache(licence: &str) -> bool {
    let mut choices = licence.split(" OR ").flat_map(|part| part.split('/'));
    !licence.contains(" AND ") && choices.any(|choice| choice == "Apache-2.0")
}

/// The notices in a directory. Those in subdirectories belong to bundled code, such as a C library.
fn find(directory: &Path, is_recursive: bool) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in directory.read_dir()? {
        let path = entry?.path();
        if path.is_dir() {
            if is_recursive {
                files.extend(find(&path, true)?);
            }
        } else if is_named(&path, &LICENCES) || is_named(&path, &ATTRIBUTIONS) {
            files.push(path);
        }
    }
    Ok(files)
}

/// Whether the name of a file, or of its directory as in `LICENSES/MIT.txt`, has one of these starts.
fn is_named(file: &Path, starts: &[&str]) -> bool {
    let names = file.iter().rev().take(2);
    let mut names = names.map(|name| name.to_string_lossy().to_uppercase());
    file.extension().is_none_or(|extension| extension != "rs")
        && names.any(|name| starts.iter().any(|start| name.starts_with(start)))
}

/// A crate as `cargo tree` names it.
fn title(package: &Value) -> String {
    format!("{} v{}", field(package, "name"), field(package, "version"))
}

fn root(package: &Value) -> &Path {
    let manifest = Path::new(field(package, "manifest_path"));
    manifest.parent().unwrap_or(manifest)
}

fn field<'a>(package: &'a Value, name: &str) -> &'a str {
    package[name].as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crate_without_its_licence_text_is_not_packed() {
        let root = tempfile::tempdir().unwrap();
        let notices = |licence: &str| {
            render(&[serde_json::json!({
                "name": "some", "version": "1.0.0", "source": "registry", "license": licence,
                "manifest_path": root.path().join("Cargo.toml"),
            })])
        };
        for name in ["NOTICE", "copying.rs"] {
            fs::write(root.path().join(name), "made by somebody").unwrap();
        }
        for licence in ["MIT", "Apache-2.0 AND ISC", ""] {
            let error = notices(licence).unwrap_err().to_string();
            assert!(error.contains("has no licence file"), "{error}");
        }
        let apache = notices("MIT OR Apache-2.0").unwrap();
        assert!(apache.contains("Apache License") && apache.contains("made by somebody"));
        fs::write(root.path().join("License.md"), "its own terms").unwrap();
        assert!(notices("MIT").unwrap().contains("its own terms"));
    }
}
