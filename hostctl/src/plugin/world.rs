//! `hostctl plugin world`: writes the interface files from which plugins in other languages than Rust are built.

use std::path::PathBuf;

use hostd_plugin_build::wit;
use hostd_project::write_file;
use serde_json::json;
use wit_bindgen_core::Files;
use wit_bindgen_core::wit_parser::{Resolve, SourceMap};

use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl plugin world build/world

Writes the WIT files, from which most toolchains generate bindings, to DIR/wit, and ready-made bindings for C to \
DIR/c. docs/reference/plugins/other-languages.md shows plugins in C, JavaScript and Python. For a plugin in Rust, use `hostctl plugin new` \
instead.")]
pub(crate) struct World {
    /// Directory to write to; existing files are overwritten
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

pub(super) fn run(global: &Global, arguments: World) -> Result<(), Exit> {
    let directory = &arguments.directory;
    let mut files = Vec::new();
    let mut write = |name: String, content: &[u8]| {
        write_file(&directory.join(&name), content)?;
        files.push(name);
        Ok::<_, Exit>(())
    };
    for &(name, text) in wit::FILES {
        write(format!("wit/{name}"), text.as_bytes())?;
    }
    for world in [wit::MINIMAL, wit::FULL] {
        for (name, content) in for_c(world)?.iter() {
            write(format!("c/{name}"), content)?;
        }
    }
    match global.output {
        Format::Json => output::json(&json!({
            "directory": directory.to_string_lossy(),
            "files": files,
        }))?,
        Format::Text => {
            for name in files {
                output::line(&directory.join(name).display().to_string())?;
            }
        }
    }
    Ok(())
}

fn for_c(world: &str) -> Result<Files, Exit> {
    // The generator has another version of the parser than the rest of hostd.
    let mut sources = SourceMap::new();
    for &(path, text) in wit::FILES {
        sources.push_str(path, text);
    }
    let mut resolve = Resolve::default();
    let group = sources.parse().map_err(|(_, error)| error);
    let group = group.expect("the files of wit/ are valid");
    let package = resolve.push_group(group).expect("wit/ refers to nothing");
    let world = resolve.select_world(&[package], Some(world));
    let world = world.expect("wit/world.wit has the world");
    let mut files = Files::default();
    wit_bindgen_c::Opts::default()
        .build()
        .generate(&mut resolve, world, &mut files)
        .map_err(|error| Exit::Build(format!("{error:#}")))?;
    Ok(files)
}
