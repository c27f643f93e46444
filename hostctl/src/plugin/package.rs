//! Builds the directory of a plugin into a component.

use std::path::{Path, PathBuf};

use hostd_plugin_build::{Language, Options};
use hostd_project::sdk::{self, VERSION};

use crate::exit::Exit;
use crate::output;

/// A component that was built.
pub(super) struct Built {
    pub(super) component: Vec<u8>,
    /// The file that it belongs in, if its build tool has a place for it.
    pub(super) file: Option<PathBuf>,
}

/// Builds the plugin in a directory. Its compiler writes to standard error meanwhile.
pub(super) fn build(directory: &Path, options: Options) -> Result<Built, Exit> {
    let language = sdk::language(directory)?;
    if options.keep_names && language == Language::TypeScript {
        return Err(Exit::Usage(
            "--names is for Rust and Go: TypeScript is interpreted, so perf cannot see its functions. `hostctl plugin \
             profile` shows what each command uses"
                .into(),
        ));
    }
    if let Some(version) = sdk::other_version(directory, language) {
        output::note(&format!(
            "the plugin has SDK {version}; `hostctl plugin sdk {}` replaces it by {VERSION}",
            directory.display()
        ));
    }
    let failed = |error| Exit::Build(format!("{error:#}").trim().to_owned());
    let mut options = Options {
        verbose: true,
        // As with `cargo build`, a dependency that the author has just added gets into Cargo.lock.
        locked: false,
        ..options
    };
    if language != Language::Rust {
        output::note(&format!("building the plugin in {language}"));
        let component = language.build(directory, &options).map_err(failed)?;
        return Ok(Built {
            component,
            file: None,
        });
    }
    let toolchain = hostd_plugin_build::find(directory).map_err(failed)?;
    output::note(&format!("building with {toolchain}"));
    options.toolchain = Some(toolchain);
    let plugin = hostd_plugin_build::build(directory, &options).map_err(failed)?;
    Ok(Built {
        file: Some(plugin.directory.join(plugin.name).with_extension("wasm")),
        component: plugin.component,
    })
}

/// A path relative to the current directory, if it is below it.
pub(super) fn from_here(path: &Path) -> PathBuf {
    let here = std::env::current_dir().ok();
    here.as_deref()
        .and_then(|here| path.strip_prefix(here).ok())
        .unwrap_or(path)
        .to_owned()
}
