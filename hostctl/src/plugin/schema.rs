//! `hostctl plugin schema`: prints the schema of a running plugin, or of a file.

use std::error::Error;
use std::path::{Path, PathBuf};

use hostd_protocol::{Consistency, text};

use super::check::Report;
use crate::args::{Format, Global};
use crate::connect;
use crate::exit::Exit;
use crate::files::STANDARD_INPUT;
use crate::{output, run_here};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl plugin schema votes          of the version that runs
  hostctl plugin schema votes.wasm     of a file; needs no server

Prints a JSON document with the types of the plugin's commands, tables, topics and jobs: see docs/reference/schema.md. With \
-o json it is on one line.")]
pub(crate) struct Schema {
    /// Name of a plugin of the cluster, or a file; write ./FILE if it looks like a name
    #[arg(value_name = "NAME|FILE")]
    plugin: PathBuf,
}

pub(super) fn run(global: &Global, schema: Schema) -> Result<(), Exit> {
    let schema = load(global, &schema.plugin)?;
    Ok(match global.output {
        Format::Text => output::indented_json(&schema),
        Format::Json => output::json(&schema),
    }?)
}

/// The schema that a `NAME|FILE` stands for. Only a name needs a server.
pub(crate) fn load(global: &Global, plugin: &Path) -> Result<hostd_schema::Schema, Exit> {
    match plugin.to_str().filter(|text| !text.contains(['/', '.'])) {
        Some(name) => run_here(connect::with(global, async |client| {
            Ok(client.schema(name, Consistency::Linearizable).await?)
        })),
        None => of_file(plugin),
    }
}

/// The file is a plugin, or what this command has printed.
fn of_file(file: &Path) -> Result<hostd_schema::Schema, Exit> {
    let (content, shown) = (super::read(file)?, file.display());
    let extension = file.extension().unwrap_or_default();
    let is_piped_text = file == Path::new(STANDARD_INPUT) && !content.starts_with(b"\0asm");
    if extension.eq_ignore_ascii_case("json") || is_piped_text {
        return of_json(&content).map_err(|why| {
            Exit::invalid(format!(
                "{shown} is not the output of `hostctl plugin schema`: {why}"
            ))
        });
    }
    Report::of(&content)?.into_schema().ok_or_else(|| {
        Exit::invalid(format!(
            "{shown} is not a plugin; `hostctl plugin check {shown}` says why"
        ))
    })
}

fn of_json(content: &[u8]) -> Result<hostd_schema::Schema, Box<dyn Error>> {
    // PowerShell's `>` writes UTF-16.
    let json = text::decode(content)?;
    let schema: hostd_schema::Schema = serde_json::from_str(&json)?;
    // Every property has a default, so any object would pass, such as a package.json.
    let document: serde_json::Value = serde_json::from_str(&json)?;
    if schema.name.is_empty() || document.get("commands").is_none() {
        return Err("it needs a `name` and `commands`".into());
    }
    Ok(schema)
}
