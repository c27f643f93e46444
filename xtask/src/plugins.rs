//! Plugins and fixtures, from crates to WebAssembly components.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use cluster_tests::{target_directory, workspace_root};
use hostd_plugin_build::{Language, Options as BuildOptions};

/// `cargo xtask plugins`
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Which ones; all of plugins/ when none is named. NAME-go and NAME-typescript are examples of these SDKs, and conduit is that application
    names: Vec<String>,
    /// The fixtures of tests/fixtures too
    #[arg(long)]
    all: bool,
}

/// Builds what was asked for.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut crates = examples()?;
    if options.all || !options.names.is_empty() {
        crates.extend(crates_in("tests/fixtures")?);
    }
    if options.names.is_empty() {
        return build(&crates);
    }
    crates.extend(crates_in("bench/plugins")?);
    let mut chosen = Vec::new();
    for name in &options.names {
        if let Some(path) = crates.iter().find(|path| path.ends_with(name)) {
            chosen.push(path.clone());
        } else if let Some((language, directory)) = twin(name) {
            let component = language.build(&directory, &BuildOptions::default())?;
            let file = target_directory().join(format!("plugins/{name}.wasm"));
            hostd_plugin_build::write_component(&file, &component)?;
            report(&file, &component);
        } else {
            let names = crates.iter().filter_map(|path| path.file_name()?.to_str());
            let names = names.collect::<Vec<_>>().join(", ");
            bail!("there is no plugin `{name}`; there are: {names}");
        }
    }
    build(&chosen)
}

/// The language and the directory of an example such as `bank-go`, of such a plugin of the benchmark, or of an application's plugin.
fn twin(name: &str) -> Option<(Language, PathBuf)> {
    let mut directories = vec![format!("examples/{name}/plugin")];
    if let Some((stem, language)) = name.rsplit_once('-') {
        directories.push(format!("guest-sdk/{language}/examples/{stem}"));
        directories.push(format!("bench/{stem}/{language}"));
    }
    let mut directories = directories.iter().map(|it| workspace_root().join(it));
    directories.find_map(|it| Some((Language::of(&it).ok()?, it)))
}

/// Builds some plugins by name, and prints nothing unless that fails.
pub(crate) fn build_quietly(names: &[&str]) -> Result<()> {
    for name in names {
        let options = BuildOptions {
            package: Some((*name).into()),
            ..BuildOptions::default()
        };
        let plugin = hostd_plugin_build::build(workspace_root(), &options)?;
        plugin.write(target_directory().join("plugins"))?;
    }
    Ok(())
}

/// Builds some plugins by name.
pub(crate) fn build_named(names: &[&str]) -> Result<()> {
    run(&Options {
        names: names.iter().map(ToString::to_string).collect(),
        all: false,
    })
}

fn examples() -> Result<Vec<PathBuf>> {
    let mut crates = crates_in("plugins")?;
    crates.extend(crates_in("plugins/recipes")?);
    Ok(crates)
}

/// Builds all of plugins/ and of tests/fixtures.
pub(crate) fn build_all() -> Result<()> {
    run(&Options {
        names: Vec::new(),
        all: true,
    })
}

fn build(crates: &[PathBuf]) -> Result<()> {
    for directory in crates {
        let options = BuildOptions {
            verbose: true,
            ..BuildOptions::default()
        };
        let plugin = hostd_plugin_build::build(directory, &options)?;
        let file = plugin.write(target_directory().join("plugins"))?;
        report(&file, &plugin.component);
    }
    Ok(())
}

fn report(file: &Path, component: &[u8]) {
    let shown = file.strip_prefix(workspace_root()).unwrap_or(file);
    eprintln!("{} ({} KB)", shown.display(), component.len() / 1000);
}

/// The libraries in a directory of the workspace, sorted.
pub(crate) fn crates_in(directory: &str) -> Result<Vec<PathBuf>> {
    let path = workspace_root().join(directory);
    let entries = path
        .read_dir()
        .with_context(|| format!("cannot list {}", path.display()))?;
    let is_library = |path: &PathBuf| path.join("src/lib.rs").is_file();
    let mut crates: Vec<PathBuf> = entries
        .flatten()
        .map(|entry| entry.path())
        .filter(is_library)
        .collect();
    crates.sort();
    Ok(crates)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_shipped_plugin_has_overflow_checks() {
        let manifest = std::fs::read_to_string(workspace_root().join("Cargo.toml")).unwrap();
        let checked: Vec<_> = (manifest.lines())
            .filter_map(|line| line.split_once(" = { overflow-checks = true"))
            .filter_map(|(spec, _)| spec.trim_matches('"').split('@').next())
            .collect();
        for plugin in examples().unwrap() {
            assert!(
                checked.iter().any(|name| plugin.ends_with(name)),
                "add {} to [profile.release.package]",
                plugin.display()
            );
        }
    }
}
