//! Builds a plugin in typescript.

use std::path::Path;

use anyhow::{Result, bail};

use crate::Options;

pub(crate) fn build(_directory: &Path, _options: &Options) -> Result<Vec<u8>> {
    bail!("not written yet")
}
