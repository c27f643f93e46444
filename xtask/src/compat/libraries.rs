//! Runs rustc on libraries that cargo has compiled. Cargo in a user's workspace would first compile all dependencies again.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::run;

/// Cargo's messages about the libraries of one build.
pub(crate) struct Libraries(Vec<Value>);

impl Libraries {
    pub(crate) fn build(cargo: &mut Command) -> Result<Self> {
        let mut artifacts = run::artifacts(cargo)?;
        artifacts.retain(|artifact| file(artifact).is_some());
        // A library can also be compiled for build scripts, with fewer features.
        artifacts.sort_by_key(|artifact| std::cmp::Reverse(list(&artifact["features"]).len()));
        Ok(Self(artifacts))
    }

    fn named(&self, name: &str) -> Result<&Value> {
        let found = self.0.iter().find(|it| it["target"]["name"] == name);
        found.with_context(|| format!("cargo has not built {name}"))
    }

    /// The command that compiles a program which names these libraries.
    pub(crate) fn rustc(&self, source: &Path, names: &[&str]) -> Result<Command> {
        let mut rustc = Command::new("rustc");
        rustc.arg(source).arg("--edition=2024");
        let files = self.0.iter().flat_map(files);
        let directories: BTreeSet<_> = files.filter_map(Path::parent).collect();
        for directory in directories {
            rustc.arg(format!("-Ldependency={}", directory.display()));
        }
        for name in names {
            rustc.args(extern_flags(name, self.named(name)?));
        }
        Ok(rustc)
    }

    /// Checks that a program compiles with these libraries.
    pub(super) fn check_program(&self, source: &Path, names: &[&str]) -> Result<()> {
        let output = tempfile::tempdir()?;
        let mut rustc = self.rustc(source, names)?;
        rustc.args(["--emit=metadata", "--cap-lints=allow", "--out-dir"]);
        run::run(rustc.arg(output.path()))
    }
}

/// The files of a library or of a procedural macro.
fn files(artifact: &Value) -> impl Iterator<Item = &Path> {
    let files = list(&artifact["filenames"]).iter();
    let is_library = |ending| {
        ["rlib", "rmeta", "so", "dylib"]
            .map(OsStr::new)
            .contains(&ending)
    };
    (files.map(|it| Path::new(text(it))))
        .filter(move |file| file.extension().is_some_and(is_library))
}

/// The file with a library's interface, or with a procedural macro.
fn file(artifact: &Value) -> Option<&Path> {
    files(artifact).find(|file| file.extension() != Some(OsStr::new("rlib")))
}

/// It names all files, because rustc may leave the interface out of the file with the code.
fn extern_flags(name: &str, artifact: &Value) -> Vec<String> {
    let flag = |file: &Path| format!("--extern={name}={}", file.display());
    files(artifact).map(flag).collect()
}

/// The items of an array; none for any other value.
pub(super) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// A string; empty for any other value.
fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
