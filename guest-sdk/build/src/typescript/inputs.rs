//! Asks the bundler and the type checker which files a plugin is built from.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::node;
use crate::Inputs;

pub(crate) fn add(inputs: &mut Inputs, directory: &Path) -> Result<()> {
    let mut list = Command::new("node");
    list.args(["--input-type=module", "--eval", include_str!("inputs.mjs")]);
    let listed = node::output(list.current_dir(directory))?;
    // The packages of a workspace are links that lead out of `node_modules`.
    let files = listed
        .lines()
        .filter_map(|file| directory.join(file).canonicalize().ok());
    for file in
        files.filter(|file| file.is_file() && !file.iter().any(|part| part == "node_modules"))
    {
        inputs.directories.extend(file.parent().map(PathBuf::from));
        inputs.files.insert(file);
    }
    Ok(())
}
