//! `hostctl completion`: prints a completion script for a shell.

use clap::CommandFactory;
use clap_complete::{Shell, generate};

use crate::cli::Arguments;
use crate::exit::Exit;
use crate::output;

pub(crate) fn run(shell: Shell) -> Result<(), Exit> {
    // Into memory first: `generate` panics when its writer fails, as a closed pipe does.
    let mut script = Vec::new();
    generate(shell, &mut Arguments::command(), "hostctl", &mut script);
    Ok(output::write(&script)?)
}
