//! `hostctl plugin build`: builds a plugin's directory into a component.

use std::io::Write as _;
use std::path::PathBuf;

use hostd_plugin_build::Options;

use super::check::Report;
use super::package;
use crate::args::Global;
use crate::exit::Exit;
use crate::files::Destination;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl plugin build
  hostctl plugin build ~/votes --out votes.wasm

The directory has a Cargo.toml, a go.mod or a package.json. Needs Rust with the target wasm32-unknown-unknown, Go, or \
Node.js, and says what to type where that is missing. Checks the component as `hostctl plugin check` does.

Exit codes: 0 built; 1 it does not compile; 3 it compiles, and is not a plugin.")]
pub(crate) struct Build {
    /// Directory of the plugin
    #[arg(value_name = "DIR", default_value = ".")]
    directory: PathBuf,

    /// File to write, or - for standard output [default: target/plugins/NAME.wasm in DIR, or in its Cargo workspace]
    #[arg(long, value_name = "FILE")]
    out: Option<Destination>,

    /// Do not optimise Rust: compiles faster, and makes a large and slow plugin
    #[arg(long)]
    debug: bool,

    /// Keep the names of functions in Rust and Go, for `hostd --perf-map`
    #[arg(long)]
    names: bool,
}

pub(super) fn run(global: &Global, arguments: Build) -> Result<(), Exit> {
    let options = Options {
        release: !arguments.debug,
        keep_names: arguments.names,
        ..Options::default()
    };
    let open = |out: &Destination| out.open_stream(global, "a component");
    let stream = arguments.out.as_ref().map(open).transpose()?.flatten();
    let built = package::build(&arguments.directory, options)?;
    let report = Report::of(&built.component)?.in_sources(&arguments.directory);
    let named = arguments.out.map(|out| out.0);
    let file = named.or(built.file).unwrap_or_else(|| {
        let name = report.name().unwrap_or("plugin");
        let directory = arguments
            .directory
            .strip_prefix(".")
            .unwrap_or(&arguments.directory);
        directory.join(format!("target/plugins/{name}.wasm"))
    });
    match stream {
        Some(mut stream) => stream.write_all(&built.component)?,
        None => hostd_plugin_build::write_component(&file, &built.component)
            .map_err(|error| Exit::Build(format!("{error:#}")))?,
    }
    let file = hostd_plugin_build::from_here(&file);
    report.print(global.output, &file)?;
    if let Some(advice) = &report.strict_advice {
        crate::output::note(advice);
    }
    report.verdict(&file)
}
