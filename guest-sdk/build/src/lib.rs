//! Builds a Rust crate into a hostd plugin: adds the target for WebAssembly, runs
//! cargo, and turns the module into a component. [`Language`] builds plugins in Go and TypeScript too.
//!
//! ```no_run
//! # fn main() -> anyhow::Result<()> {
//! let plugin = hostd_plugin_build::build("plugins/ticket", &Default::default())?;
//! let file = plugin.write("target/plugins")?; // target/plugins/ticket.wasm
//! # Ok(())
//! # }
//! ```
//!
//! For Rust, only cargo and a linker are started; `wit-component` makes the component in this process.
//! Several processes may build at the same time. They wait for cargo's lock, and a finished file
//! replaces the old one in one step.

#![forbid(unsafe_code)]

mod cargo;
mod collections;
mod component;
pub mod conversions;
mod environment;
mod getrandom;
mod go;
mod inputs;
mod language;
mod place;
mod sdk_copy;
mod source_lines;
mod sources;
pub mod steps;
mod toolchain;
mod typescript;
pub mod wit;

use std::ffi::OsStr;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use cargo::advice::{self, Failure};
pub use component::componentize;
pub use inputs::Inputs;
pub use language::{Language, NoManifest};
pub use place::{from_here, place_of_sql};
pub use toolchain::ensure_target;
pub use typescript::npm_workspace;

/// The Rust target that plugins are built for.
pub const TARGET: &str = "wasm32-unknown-unknown";

/// How to build a plugin. The default is an optimised build of the crate in the given directory.
#[derive(Clone, Debug)]
pub struct Options {
    /// Where cargo keeps what it compiles. By default `guest` inside the target directory of the
    /// crate's workspace: apart from native builds, whose lock and flags differ.
    pub target_dir: Option<PathBuf>,
    /// The package, when it is not the one in the given directory but another of its workspace.
    pub package: Option<String>,
    /// Optimise. Unoptimised plugins are large and slow, and use more fuel.
    pub release: bool,
    /// Keep the names of functions, for profilers. The component gets larger. It applies to Rust and Go.
    pub keep_names: bool,
    /// Show cargo's output while it works, instead of only when it fails.
    pub verbose: bool,
    /// Use exactly the versions of `Cargo.lock`, if there is one, and fail if the file would have
    /// to change. Without this, dependencies that were added since are accepted.
    pub locked: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            target_dir: None,
            package: None,
            release: true,
            keep_names: false,
            verbose: false,
            locked: true,
        }
    }
}

/// A built plugin.
#[derive(Clone, Debug)]
pub struct Plugin {
    /// The package's name.
    pub name: String,
    /// The component.
    pub component: Vec<u8>,
    /// The default directory for the workspace's plugins: `plugins` in its target directory.
    pub directory: PathBuf,
}

/// Builds the crate at `manifest_dir` (the directory of its `Cargo.toml`) into a component.
///
/// The crate is an ordinary library that uses `#[hostd_sdk::plugin]`; it needs no
/// `crate-type`. With a `Cargo.lock`, exactly the locked versions are used. The `rustflags` of the crate's
/// `.cargo/config.toml` apply; `RUSTFLAGS` does not.
pub fn build(manifest_dir: impl AsRef<Path>, options: &Options) -> Result<Plugin> {
    let manifest_dir = manifest_dir.as_ref();
    ensure_target(manifest_dir)?;
    let package = cargo::locate(manifest_dir, options)?;
    let steps = steps::read(package.directory(), Language::Rust)?;
    let (module, lines) = cargo::compile(&package, &steps, options)
        .map_err(|error| advice::add(error, Failure::Compiler, &package))
        .map_err(|error| conversions::advise(error, package.directory(), Language::Rust))?;
    let mut component = componentize(&module)
        .map_err(|error| {
            if error.is::<component::NeedsJavaScript>() {
                advice::add(error, Failure::JavaScript, &package)
            } else {
                error
            }
        })
        .with_context(|| format!("package `{}` does not make a plugin", package.name))?;
    lines.append_to(&mut component);
    collections::append(package.directory(), &mut component)?;
    steps::append(&steps, &mut component)?;
    Ok(Plugin {
        name: package.name,
        component,
        directory: package.plugins_dir,
    })
}

/// The [`Plugin::directory`] of a crate, without building it or adding the target.
pub fn plugins_directory(manifest_dir: &Path) -> Result<PathBuf> {
    Ok(cargo::locate(manifest_dir, &Options::default())?.plugins_dir)
}

impl Plugin {
    /// Writes the component to `NAME.wasm` in `directory`, which is made when missing, and
    /// returns the file's path. Readers see the old file or the new one, never a part.
    pub fn write(&self, directory: impl AsRef<Path>) -> Result<PathBuf> {
        let path = directory.as_ref().join(&self.name).with_extension("wasm");
        self.write_to(&path)?;
        Ok(path)
    }

    /// Writes the component to this file, as [`Plugin::write`] does.
    pub fn write_to(&self, path: impl AsRef<Path>) -> Result<()> {
        write_component(path.as_ref(), &self.component)
    }
}

/// Writes a component to a file, as [`Plugin::write`] does.
pub fn write_component(path: &Path, component: &[u8]) -> Result<()> {
    replace_file(path, component).with_context(|| format!("cannot write {}", path.display()))
}

/// Replaces a file's content in one step. If the content is the same, the file is not touched. So
/// its modification time shows when the plugin last changed.
fn replace_file(path: &Path, content: &[u8]) -> std::io::Result<()> {
    if std::fs::read(path).is_ok_and(|old| old == content) {
        return Ok(());
    }
    let directory = match path.parent() {
        Some(directory) if directory != Path::new("") => directory,
        _ => Path::new("."),
    };
    std::fs::create_dir_all(directory)?;
    let mut file = tempfile::Builder::new()
        .prefix(path.file_name().unwrap_or(OsStr::new("plugin")))
        .permissions_like_new_file()
        .tempfile_in(directory)?;
    file.write_all(content)?;
    file.persist(path).map_err(|error| error.error)?;
    Ok(())
}

/// Temporary files are private by default. This gives them the permissions of ordinary new files.
trait PermissionsLikeNewFile {
    fn permissions_like_new_file(&mut self) -> &mut Self;
}

impl PermissionsLikeNewFile for tempfile::Builder<'_, '_> {
    #[cfg(unix)]
    fn permissions_like_new_file(&mut self) -> &mut Self {
        use std::os::unix::fs::PermissionsExt as _;
        // The process's umask still applies.
        self.permissions(std::fs::Permissions::from_mode(0o666))
    }

    #[cfg(not(unix))]
    fn permissions_like_new_file(&mut self) -> &mut Self {
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_replaced_whole_and_only_when_it_changed() {
        let directory = tempfile::tempdir().unwrap();
        let plugin = |component: &[u8]| Plugin {
            name: "ticket".into(),
            component: component.to_vec(),
            directory: PathBuf::new(),
        };
        let target = directory.path().join("plugins");
        let path = plugin(b"one").write(&target).unwrap();
        assert_eq!(path, target.join("ticket.wasm"));
        let first = std::fs::metadata(&path).unwrap().modified().unwrap();
        plugin(b"one").write(&target).unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().modified().unwrap(), first);
        plugin(b"two").write(&target).unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"two");
        assert_eq!(std::fs::read_dir(&target).unwrap().count(), 1);
    }
}
