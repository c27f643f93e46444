//! Builds the directory of a plugin into a component.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hostd_machine::Plugin;
use hostd_plugin_build::{Language, Options};
use hostd_project::sdk::{self, VERSION};
use tracing_subscriber::EnvFilter;

use super::check::Report;
use crate::args::{Format, Global};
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
    let options = Options {
        verbose: true,
        // As with `cargo build`, a dependency that the author has just added gets into Cargo.lock.
        locked: false,
        ..options
    };
    output::note(&format!("building the plugin in {language}"));
    if language != Language::Rust {
        let component = language.build(directory, &options).map_err(failed)?;
        return Ok(Built {
            component,
            file: None,
        });
    }
    let plugin = hostd_plugin_build::build(directory, &options).map_err(failed)?;
    Ok(Built {
        file: Some(plugin.directory.join(plugin.name).with_extension("wasm")),
        component: plugin.component,
    })
}

/// Builds the plugin in a directory for its schema. Its steps are left out, since they need not fit its tables yet.
pub(crate) fn schema(directory: &Path) -> Result<hostd_schema::Schema, Exit> {
    let built = build(directory, Options::default())?;
    let report =
        Report::of(hostd_plugin_build::steps::without(&built.component))?.in_sources(directory);
    if let Err(exit) = report.verdict(directory) {
        report.print(Format::Text, directory)?;
        return Err(exit);
    }
    let schema = report.into_schema();
    schema.ok_or_else(|| Exit::invalid("the plugin has no schema"))
}

/// Builds and compiles the plugin in a directory.
pub(crate) fn compiled(directory: &Path) -> Result<std::sync::Arc<hostd_machine::Plugin>, Exit> {
    let built = build(directory, Options::default())?;
    let engine = hostd_testing::new_engine().map_err(|fault| Exit::Failed(fault.to_string()))?;
    (engine.try_compile(&built.component)).map_err(|error| Exit::invalid(error.to_string()))
}

/// A plugin that is ready to be tested in this process.
pub(crate) struct Tested {
    pub(crate) component: Vec<u8>,
    /// Kept, so that it is compiled only once.
    pub(crate) plugin: Arc<Plugin>,
}

/// Reads this file, or else builds the directory. It prints all that is wrong with the component.
pub(crate) fn for_tests(
    global: &Global,
    directory: &Path,
    file: Option<&Path>,
) -> Result<Tested, Exit> {
    let component = match file {
        Some(file) => super::read(file)?,
        None => build(directory, Options::default())?.component,
    };
    let (engine, file) = (hostd_testing::engine(), file.unwrap_or(directory));
    let compiled = engine.try_compile(&component);
    let report = Report::by(&engine, &component)?.in_sources(file);
    if let Err(exit) = report.verdict(file) {
        report.print(global.output, file)?;
        return Err(exit);
    }
    let plugin = compiled.map_err(|error| Exit::Failed(error.to_string()))?;
    for warning in plugin.start_warnings() {
        output::warn(warning);
    }
    show_plugins_log();
    Ok(Tested { component, plugin })
}

/// Shows on standard error what the plugin logs and why it panics. `RUST_LOG` sets the level.
#[expect(
    clippy::disallowed_methods,
    reason = "tracing-subscriber itself escapes what would control a terminal"
)]
fn show_plugins_log() {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("info"));
    // Fails only if a logger is set already.
    let _ = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(io::stderr)
        .with_ansi(output::notes_are_seen())
        .without_time()
        .try_init();
}
