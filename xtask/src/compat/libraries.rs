//! Runs rustc and rustdoc on libraries that cargo has compiled. `cargo doc`, or cargo in a user's workspace, would first go
//! through all dependencies again.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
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

    /// A command of rustc or rustdoc that finds these libraries, wherever cargo has put them.
    fn tool(&self, name: &str, source: &Path) -> Command {
        let mut tool = Command::new(name);
        tool.arg(source).arg("--edition=2024");
        let files = self.0.iter().flat_map(files);
        let directories: BTreeSet<_> = files.filter_map(Path::parent).collect();
        for directory in directories {
            tool.arg(format!("-Ldependency={}", directory.display()));
        }
        tool
    }

    /// The command that compiles a program which names these libraries.
    pub(crate) fn rustc(&self, source: &Path, names: &[&str]) -> Result<Command> {
        let mut rustc = self.tool("rustc", source);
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

    /// rustdoc's JSON of a library. `metadata` is cargo's, of the workspace.
    pub(super) fn document(
        &self,
        name: &str,
        metadata: &Value,
        with_hidden: bool,
    ) -> Result<Value> {
        let library = self.named(name)?;
        let mut rustdoc = self.tool("rustdoc", Path::new(text(&library["target"]["src_path"])));
        // The JSON output is unstable.
        rustdoc.env("RUSTC_BOOTSTRAP", "1");
        rustdoc.args(["-Zunstable-options", "--output-format=json", "--output=-"]);
        rustdoc.args([
            "--cap-lints=allow",
            "--extern=proc_macro",
            "--crate-name",
            name,
        ]);
        rustdoc.args(["--crate-type", text(&library["target"]["kind"][0])]);
        rustdoc.args(with_hidden.then_some("--document-hidden-items"));
        let features = list(&library["features"]).iter();
        rustdoc.args(features.map(|feature| format!("--cfg=feature={feature}")));
        let mut packages = list(&metadata["resolve"]["nodes"]).iter();
        let package = packages.find(|package| package["id"] == library["package_id"]);
        for dependency in list(&package.context("cargo does not know the package")?["deps"]) {
            let built = self
                .0
                .iter()
                .find(|it| it["package_id"] == dependency["pkg"]);
            if let Some(built) = built {
                rustdoc.args(extern_flags(text(&dependency["name"]), built));
            }
        }
        rustdoc.envs(variables(library).unwrap_or_default());
        eprintln!("rustdoc {}", text(&library["target"]["src_path"]));
        let output = rustdoc.stderr(Stdio::inherit()).output()?;
        ensure!(output.status.success(), "rustdoc fails on {name}");
        Ok(serde_json::from_slice(&output.stdout)?)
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

/// The variables that a library reads with `env!`. rustc lists them in the file `NAME-HASH.d`.
fn variables(artifact: &Value) -> Option<Vec<(String, String)>> {
    let file = file(artifact)?;
    let stem = file.file_stem()?.to_str()?.strip_prefix("lib")?;
    let listed = fs::read_to_string(file.with_file_name(format!("{stem}.d"))).ok()?;
    let pairs = listed
        .lines()
        .filter_map(|line| line.strip_prefix("# env-dep:")?.split_once('='));
    Some(
        pairs
            .map(|(name, value)| (name.into(), value.into()))
            .collect(),
    )
}

/// The items of an array; none for any other value.
pub(super) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// A string; empty for any other value.
pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
