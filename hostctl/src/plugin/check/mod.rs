//! `hostctl plugin check`: finds everything that is wrong with a plugin file. A node reports only the first problem.

mod advice;
mod report;

use std::path::PathBuf;

use crate::args::Global;
use crate::exit::Exit;

pub(super) use report::Report;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl plugin check target/plugins/votes.wasm
  hostctl plugin check votes.wasm -o json

Compiles the file and asks it for its description, as a node does, and needs no server. Warns of calls of \
Rust's standard library that fail when a plugin makes them.

Exit codes: 0 the file is a plugin; 2 it cannot be read; 3 it is not a plugin.

The JSON is {\"ok\", \"file\", \"problems\": [{\"code\", \"message\", \"advice\"}], \"warnings\", \"plugin\"}; plugin \
is null where the file has no usable description. Codes: empty, not_webassembly, invalid, core_module, \
too_large, unknown_import, missing_export, wrong_type, description, schema, query, resources.")]
pub(crate) struct Check {
    /// A component, or a core module that was built with hostd-sdk
    file: PathBuf,
}

pub(super) fn run(global: &Global, check: Check) -> Result<(), Exit> {
    let bytes = super::read(&check.file)?;
    let report = Report::of(&bytes)?;
    report.print(global.output, &check.file)?;
    report.verdict(&check.file)
}
