//! `hostctl plugin schema`: prints the schema of a running plugin, or of a file.

use std::path::{Path, PathBuf};

use hostd_protocol::Consistency;

use super::check::Report;
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::{connect, output, run_here, schemas};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl plugin schema votes          of the version that runs
  hostctl plugin schema votes.wasm     of a file; needs no server

Prints a JSON document with the types of the plugin's commands, tables, topics and jobs: see docs/schema.md. With \
-o json it is on one line.")]
pub(crate) struct Schema {
    /// Name of a plugin of the cluster, or a file; write ./FILE if it looks like a name
    #[arg(value_name = "NAME|FILE")]
    plugin: PathBuf,
}

pub(super) fn run(global: &Global, schema: Schema) -> Result<(), Exit> {
    let text = schema.plugin.to_str();
    match text.filter(|text| !text.contains(['/', '.'])) {
        Some(name) => run_here(of_running(global, name)),
        None => print(&of_file(&schema.plugin)?, global.output),
    }
}

async fn of_running(global: &Global, name: &str) -> Result<(), Exit> {
    let client = connect::one_shot(global).await?;
    let schema = schemas::fetch(&client, name, Consistency::Linearizable).await;
    client.close().await;
    print(&schema?, global.output)
}

fn of_file(file: &Path) -> Result<hostd_schema::Schema, Exit> {
    let report = Report::of(&super::read(file)?)?;
    report.into_schema().ok_or_else(|| {
        let file = file.display();
        Exit::invalid(format!(
            "{file} is not a plugin; `hostctl plugin check {file}` says why"
        ))
    })
}

fn print(schema: &hostd_schema::Schema, format: Format) -> Result<(), Exit> {
    Ok(match format {
        Format::Text => output::indented_json(schema),
        Format::Json => output::json(schema),
    }?)
}
