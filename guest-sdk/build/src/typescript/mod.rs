//! Builds a plugin in TypeScript.
//!
//! A plugin is the JavaScript engine QuickJS, the SDK's glue between it and the plugin world, and a snapshot of the engine's
//! memory after the author's module has loaded. The SDK's `build/main.mjs` makes the snapshot, and [`link`] joins the three.

pub(crate) mod inputs;
mod link;
mod node;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use serde_json::{Map, Value};
use wit_component::{ComponentEncoder, StringEncoding};

use crate::steps::{self, StepFiles};
use crate::{Options, sdk_copy, wit};
pub use node::npm_workspace;

pub(crate) fn build(directory: &Path, steps: &[StepFiles], options: &Options) -> Result<Vec<u8>> {
    let directory = &directory.canonicalize()?;
    node::check_version()?;
    node::install(directory, options.verbose)?;

    // In a workspace, npm installs packages at the root.
    let mut places = directory
        .ancestors()
        .map(|above| above.join("node_modules/@hostd/sdk"));
    let sdk = places.find(|sdk| sdk.is_dir()).context(
        "cannot find the SDK; package.json must have the dependency `@hostd/sdk`, as `hostctl plugin new` writes it",
    )?;
    sdk_copy::check(&sdk)?;
    let glue = glue(&sdk.join("glue")).context("cannot read the SDK; run `hostctl plugin sdk`")?;
    // Each build has a directory of its own, so that `hostd dev` and `hostctl plugin test` can run at the same time.
    let target = directory.join("target");
    fs::create_dir_all(&target).with_context(|| format!("cannot make {}", target.display()))?;
    let work = tempfile::tempdir_in(target)?;
    let work = work.path();
    fs::write(work.join("glue.wasm"), &glue)?;
    let code = steps::code_of(steps).map(|(step, file)| Ok((step, file.canonicalize()?)));
    let code: Vec<_> = code.collect::<Result<_>>()?;
    fs::write(work.join("steps.json"), serde_json::to_vec(&code)?)?;
    node::run(&sdk.join("build/main.mjs"), directory, work)?;

    let snapshot = link::Snapshot {
        memory: fs::read(work.join("memory.bin"))?,
        globals: serde_json::from_slice(&fs::read(work.join("globals.json"))?)?,
        unused: serde_json::from_slice(&fs::read(work.join("unused.json"))?)?,
    };
    let engine = fs::read(work.join("engine.wasm"))?;
    link::link(&engine, &glue, &snapshot)
        .and_then(componentize)
        .context("the SDK does not fit this hostctl; run `hostctl plugin sdk` to update it")
}

/// Assembles the files of the glue into one module.
fn glue(directory: &Path) -> Result<Vec<u8>> {
    let entries = fs::read_dir(directory)?.map(|entry| Ok(entry?.path()));
    let mut files = entries.collect::<Result<Vec<PathBuf>>>()?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "wat"));
    // A module's imports come before its definitions.
    files.sort_by_key(|file| (!file.ends_with("imports.wat"), file.clone()));
    let text = files.iter().map(fs::read_to_string);
    let mut text = text.collect::<Result<String, _>>()?;
    for (name, number) in layout(directory)? {
        text = text.replace(&format!("{{{name}}}"), &number.to_string());
    }
    Ok(wat::parse_str(text)?)
}

/// The offsets and tags of the engine, by the names that the glue writes in braces, such as `object.shape`.
fn layout(directory: &Path) -> Result<Vec<(String, i64)>> {
    let groups: Map<String, Value> =
        serde_json::from_slice(&fs::read(directory.join("layout.json"))?)?;
    let numbers = groups.iter().flat_map(|(group, fields)| {
        let fields = fields.as_object().into_iter().flatten();
        fields.filter_map(move |(field, value)| Some((format!("{group}.{field}"), value.as_i64()?)))
    });
    Ok(numbers.collect())
}

fn componentize(mut module: Vec<u8>) -> Result<Vec<u8>> {
    let (mut resolve, plugin) = wit::parsed(wit::FULL);
    let package = resolve.push_str("wasi.wit", include_str!("wasi.wit"))?;
    let wasi = resolve.select_world(&[package], None)?;
    for world in [plugin, wasi] {
        wit_component::embed_component_metadata(
            &mut module,
            &resolve,
            world,
            StringEncoding::UTF8,
            false,
        )?;
    }
    ComponentEncoder::default().module(&module)?.encode()
}
