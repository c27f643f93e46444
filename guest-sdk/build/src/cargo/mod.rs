//! Runs cargo: where a package is, and its compilation to a WebAssembly module.

pub(crate) mod advice;
mod defaults;
mod dwarf;
mod flags;
pub(crate) mod inputs;
mod overflow;
mod silent;
mod turn;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, anyhow, bail};
use serde_json::Value;

use crate::environment::clean_command;
use crate::source_lines::SourceLines;
use crate::steps::{self, StepFiles};
use crate::{Options, TARGET};

/// A package that can be built.
pub(crate) struct Package {
    /// Its name.
    pub(crate) name: String,
    /// Cargo's id of the package, because a dependency can have the same name.
    id: String,
    /// Its `Cargo.toml`.
    manifest: PathBuf,
    /// The directory with the workspace's `Cargo.toml`, and `Cargo.lock` if there is one.
    workspace: PathBuf,
    /// The packages of the workspace: names with ids.
    members: Vec<(String, String)>,
    /// Directory for cargo's build of plugins.
    target_dir: PathBuf,
    /// Directory for finished plugins.
    pub(crate) plugins_dir: PathBuf,
    /// What to tell the author, if its log messages would be lost.
    logging_warning: Option<&'static str>,
}

/// How plugins are compiled. The crate's workspace cannot change this. Plugins are small, because every node compiles
/// the component and keeps it in the log. They have no debug information but the author's lines, because it would put paths
/// of this machine into the cluster's state.
const PROFILE: [(&str, &str); 8] = [
    ("OPT_LEVEL", "3"),
    ("LTO", "fat"),
    ("CODEGEN_UNITS", "1"),
    ("DEBUG", "false"),
    ("INCREMENTAL", "false"),
    ("PANIC", "abort"),
    // It has no effect here, but with another value cargo compiles everything anew.
    ("SPLIT_DEBUGINFO", "off"),
    ("STRIP", "symbols"),
];

impl Package {
    /// The directory of its `Cargo.toml`.
    pub(crate) fn directory(&self) -> &Path {
        self.manifest.parent().unwrap_or(&self.workspace)
    }

    /// Whether cargo must not change the lock file. Without this, a newer cargo may write the file again in another
    /// form.
    fn is_locked(&self, options: &Options) -> bool {
        options.locked && self.workspace.join("Cargo.lock").exists()
    }

    /// A cargo command that works on the results in [`Package::target_dir`].
    fn cargo(&self, subcommand: &str) -> Command {
        let mut command = clean_command("cargo", &self.workspace);
        command
            .args([subcommand, "--target", TARGET])
            .arg("--target-dir")
            .arg(&self.target_dir)
            // The user's own build directory may be locked by the cargo whose build script has started this one.
            .env("CARGO_BUILD_BUILD_DIR", &self.target_dir);
        command
    }
}

/// Asks cargo for the package and its directories.
pub(crate) fn locate(manifest_dir: &Path, options: &Options) -> Result<Package> {
    let mut command = clean_command("cargo", manifest_dir);
    command.args(["metadata", "--no-deps", "--format-version", "1"]);
    let output = command.output().context("cargo does not start")?;
    if !output.status.success() {
        bail!(
            "{} is not a cargo package:\n{}",
            manifest_dir.display(),
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }
    let metadata: Value =
        serde_json::from_slice(&output.stdout).context("cargo metadata printed no JSON")?;
    let text = |value: &Value, field: &str| {
        value[field]
            .as_str()
            .map(str::to_owned)
            .ok_or_else(|| anyhow!("cargo metadata has no `{field}`"))
    };

    let here = manifest_dir
        .join("Cargo.toml")
        .canonicalize()
        .with_context(|| format!("{} has no Cargo.toml", manifest_dir.display()))?;
    let packages = metadata["packages"].as_array().into_iter().flatten();
    let mut members = Vec::new();
    let mut found = None;
    for package in packages {
        let name = text(package, "name")?;
        members.push((name.clone(), text(package, "id")?));
        let manifest = PathBuf::from(text(package, "manifest_path")?);
        let wanted = match &options.package {
            Some(wanted) => *wanted == name,
            None => manifest.canonicalize().is_ok_and(|path| path == here),
        };
        if wanted {
            let warning = silent::of_package(package);
            found = Some((name, text(package, "id")?, manifest, warning));
        }
    }
    let (name, id, manifest, logging_warning) = found.ok_or_else(|| match &options.package {
        Some(package) => anyhow!(
            "the workspace of {} has no package `{package}`",
            manifest_dir.display()
        ),
        None => anyhow!(
            "{} is a workspace; name one of its packages",
            manifest_dir.display()
        ),
    })?;

    let workspace = PathBuf::from(text(&metadata, "workspace_root")?);
    let native_target_dir = match std::env::var_os("CARGO_TARGET_DIR") {
        // A target directory that was set for the outer cargo is used for plugins too.
        Some(directory) => workspace.join(directory),
        None => PathBuf::from(text(&metadata, "target_directory")?),
    };
    let target_dir = match &options.target_dir {
        Some(directory) => std::path::absolute(directory)?,
        None => native_target_dir.join("guest"),
    };
    Ok(Package {
        name,
        id,
        manifest,
        workspace,
        members,
        target_dir,
        plugins_dir: native_target_dir.join("plugins"),
        logging_warning,
    })
}

/// Compiles the package. Returns the module, and the lines of its code.
pub(crate) fn compile(
    package: &Package,
    steps: &[StepFiles],
    options: &Options,
) -> Result<(Vec<u8>, SourceLines)> {
    // Held until the module is read, because another build may write a module to the same path.
    let _turn = turn::take(package, options)?;
    let file = rustc(package, steps, options)?;
    let directory = package.directory();
    if let Some(warning) = overflow::warning(package)? {
        eprintln!("warning: {warning}");
    }
    if let Some(warning) = package.logging_warning {
        eprintln!("warning: {warning}");
    }
    let keeps_names = options.keep_names || !options.release;
    let read = || dwarf::split(&std::fs::read(&file)?, directory, keeps_names);
    read().with_context(|| format!("cannot read {}", file.display()))
}

/// Runs `cargo rustc` and returns the module's file.
fn rustc(package: &Package, steps: &[StepFiles], options: &Options) -> Result<PathBuf> {
    let code: Vec<_> = steps::code_of(steps).map(|it| it.0).collect();
    let sources = package.manifest.with_file_name("src");
    defaults::compile(&sources, options.verbose, |flags, verbose| {
        let mut command = rustc_command(package, options)?;
        // These flags are for the plugin's crate alone, so plugins still share their dependencies.
        command.args(["--", "-Cdebuginfo=line-tables-only", "-Cstrip=none"]);
        command.args(flags);
        // `#[plugin]` lists the steps' files itself. It mentions this variable, so that cargo notices a new one.
        if !code.is_empty() {
            command.env("HOSTD_MIGRATIONS", code.join(","));
            // It names them by absolute paths, which panic messages would put into the component.
            let absolute = package.directory().join(steps::DIRECTORY);
            let relative = absolute
                .strip_prefix(&package.workspace)
                .unwrap_or(&absolute);
            let [from, to] = [&*absolute, relative].map(Path::display);
            command.arg(format!("--remap-path-prefix={from}={to}"));
        }
        run(command, package, verbose)
    })
}

fn rustc_command(package: &Package, options: &Options) -> Result<Command> {
    let flags = flags::of(package.directory())?;
    let mut command = package.cargo("rustc");
    command
        .arg("--manifest-path")
        .arg(&package.manifest)
        .args(["--package", &package.id])
        // Overrides the manifest. Otherwise plugins are ordinary libraries, and link-time optimisation does not work
        // for a crate that is also an `rlib`.
        .args(["--lib", "--crate-type", "cdylib"])
        .args(["--message-format", "json-render-diagnostics"])
        .env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f"));
    let profile = if options.release {
        // Any override for dependencies implies this, and it changes no library. With it, workspaces with and without
        // an override share what is compiled in one target directory.
        let strip = r#"profile.release.package."*".strip="debuginfo""#;
        command.args(["--release", "--config", strip]);
        "RELEASE"
    } else {
        "DEV"
    };
    for (setting, value) in PROFILE {
        if options.release || matches!(setting, "DEBUG" | "INCREMENTAL" | "PANIC") {
            command.env(format!("CARGO_PROFILE_{profile}_{setting}"), value);
        }
    }
    if package.is_locked(options) {
        command.arg("--locked");
    }
    Ok(command)
}

/// Runs the build, and finds the module's path in its messages.
fn run(mut command: Command, package: &Package, verbose: bool) -> Result<PathBuf> {
    command.stdin(Stdio::null()).stdout(Stdio::piped());
    command.stderr(if verbose {
        Stdio::inherit()
    } else {
        Stdio::piped()
    });
    let output = command
        .spawn()
        .and_then(std::process::Child::wait_with_output)
        .context("cargo does not start")?;
    if !output.status.success() {
        bail!(
            "package `{}` does not compile to WebAssembly\n{}",
            package.name,
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }
    let manifest = package.manifest.to_string_lossy();
    let messages: Vec<Value> = String::from_utf8_lossy(&output.stdout)
        .lines()
        .filter_map(|line| serde_json::from_str(line).ok())
        .collect();
    let is_in_plugin = |message: &Value| message["filenames"].to_string().contains(TARGET);
    if (messages.iter()).any(|it| it["target"]["name"] == "fastrand" && is_in_plugin(it)) {
        eprintln!(
            "warning: the crate fastrand has a fixed seed here, so it gives the same numbers in each call; begin a command \
             that uses it with `fastrand::seed(ctx.random().next())`"
        );
    }
    messages
        .into_iter()
        .filter(|message| {
            message["reason"] == "compiler-artifact" && message["manifest_path"] == *manifest
        })
        .flat_map(|message| message["filenames"].as_array().cloned().unwrap_or_default())
        .filter_map(|file| file.as_str().map(PathBuf::from))
        .rfind(|file| {
            file.extension()
                .is_some_and(|extension| extension == "wasm")
        })
        .ok_or_else(|| anyhow!("package `{}` has no library", package.name))
}
