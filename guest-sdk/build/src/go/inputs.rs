//! Asks Go which files a plugin is built from.

use std::path::Path;

use anyhow::Result;
use serde_json::Value;

use super::toolchain::Go;
use crate::{Inputs, steps};

/// The fields of `go list` with names of files. An edit can turn an ignored or invalid file into a source.
const FILES: &str = "GoFiles,SFiles,EmbedFiles,IgnoredGoFiles,InvalidGoFiles";

pub(crate) fn add(inputs: &mut Inputs, directory: &Path) -> Result<()> {
    let mut list = Go::find(directory, false)?.for_plugins("list");
    // With `-e`, packages are listed although they have errors.
    list.args(["-e", "-deps", &format!("-json=Dir,Module,{FILES}")]);
    if directory.join(steps::DIRECTORY).is_dir() {
        list.args([&format!("./{}", steps::DIRECTORY), "."]);
    }
    let listed = Go::output(&mut list)?;
    for package in serde_json::Deserializer::from_slice(&listed).into_iter() {
        let package: Value = package?;
        let module = &package["Module"];
        let module = module.get("Replace").unwrap_or(module);
        // The standard library has no module, and a module from a registry has a version.
        let is_local = module.is_object() && module["Version"].is_null();
        let Some(directory) = package["Dir"].as_str().filter(|_| is_local) else {
            continue;
        };
        inputs.directories.insert(directory.into());
        let names = FILES
            .split(',')
            .filter_map(|field| package[field].as_array());
        for name in names.flatten().filter_map(Value::as_str) {
            inputs.add_with_pattern(Path::new(directory).join(name));
        }
    }
    Ok(())
}
