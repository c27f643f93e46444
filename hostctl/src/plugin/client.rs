//! `hostctl plugin client`: writes a typed client to a file.

use std::path::{Path, PathBuf};
use std::{fs, io};

use hostd_codegen::{Caller, GenerateError, Language};
use serde_json::json;

use crate::args::{Choice, Format, Global};
use crate::exit::Exit;
use crate::output;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl plugin client votes --lang go --out votes         the running version
  hostctl plugin client votes.wasm --lang python --out src  needs no server
  hostctl plugin client kv --lang rust --in-plugin --out src

Writes one file, such as votes_client.go, with a function for each command and the plugin's types and rejections. It \
replaces that file only if it was generated. docs/reference/generated-clients.md shows how to use it.")]
pub(crate) struct Client {
    /// Name of a plugin of the cluster, a plugin's file, or the output of `hostctl plugin schema` in FILE.json
    #[arg(value_name = "NAME|FILE")]
    plugin: PathBuf,

    /// The client's language
    #[arg(long, value_parser = languages())]
    lang: Language,

    /// Directory to write to; it is made if it is missing
    #[arg(long, value_name = "DIR")]
    out: PathBuf,

    /// Write calls for use inside another plugin, in Rust, Go or TypeScript
    #[arg(long)]
    in_plugin: bool,

    /// With --in-plugin: write only this command; may be repeated
    #[arg(long = "command", value_name = "NAME", requires = "in_plugin")]
    commands: Vec<String>,
}

fn languages() -> Choice<Language> {
    Choice::of([
        ("rust", Language::Rust),
        ("go", Language::Go),
        ("python", Language::Python),
        ("typescript", Language::Typescript),
    ])
}

pub(super) fn run(global: &Global, client: Client) -> Result<(), Exit> {
    let schema = &super::schema::load(global, &client.plugin)?;
    let caller = if client.in_plugin {
        Caller::Plugin(&client.commands)
    } else {
        Caller::Program
    };
    let made =
        hostd_codegen::generate(schema, client.lang, caller).map_err(|error| match error {
            GenerateError::TooLarge => Exit::too_large(error.to_string()),
            _ => Exit::Usage(error.to_string()),
        })?;
    let file = client.out.join(&made.file_name);
    check_replaceable(&file)?;
    hostd_project::write_file(&file, made.source.as_bytes())?;
    Ok(match global.output {
        Format::Json => output::json(&json!({
            "plugin": made.plugin,
            "language": client.lang,
            "files": [file.to_string_lossy()],
            "commands": made.commands,
            "watches": made.watches,
            "install": made.install,
        })),
        Format::Text if client.in_plugin => output::lines(&format!(
            "wrote {}\n\n{}",
            file.display(),
            match client.lang {
                Language::Go =>
                    "A plugin that imports it declares all of its calls; choose them with --command.",
                _ => "List the commands that you use in the plugin's `calls`.",
            },
        )),
        Format::Text => output::lines(&format!(
            "wrote {}\n\nIt needs the client library. With HOSTD as the path of hostd's source:\n  {}\n\nThen use it:\n  {}",
            file.display(),
            made.install.join("\n  "),
            made.usage,
        )),
    }?)
}

/// Refuses to replace what this command did not write.
fn check_replaceable(file: &Path) -> Result<(), Exit> {
    let is_generated = match fs::symlink_metadata(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => {
            return Err(Exit::Usage(format!(
                "cannot write {}: {error}",
                file.display()
            )));
        }
        Ok(found) if found.is_file() => {
            fs::read_to_string(file).is_ok_and(|old| hostd_codegen::is_generated(&old))
        }
        Ok(_) => false,
    };
    if is_generated {
        return Ok(());
    }
    Err(Exit::Usage(format!(
        "{} exists, and is not a file that `hostctl plugin client` wrote; move it, or choose another --out",
        file.display()
    )))
}
