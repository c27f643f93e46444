//! `hostctl migration`: the named steps that change a plugin's data.

mod adopt;
mod new;
mod squash;
mod status;

use crate::args::Global;
use crate::exit::Exit;

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  hostctl migration new cents      write the step for the changed tables
  hostctl migration status         show which steps the cluster has run
  hostctl migration squash cents   merge the steps up to this one")]
pub(crate) enum Command {
    /// Write the step that leads to the plugin's current tables and collections
    New(new::New),
    /// Show which steps the cluster has run, and which are pending
    Status(status::Status),
    /// Replace old steps by one that creates their tables
    Squash(squash::Squash),
    /// Move a project from conversions to steps
    Adopt(adopt::Adopt),
}

pub(crate) fn run(global: &Global, command: Command) -> Result<(), Exit> {
    match command {
        Command::New(new) => new::run(global, &new),
        Command::Status(status) => status::run(global, &status),
        Command::Squash(squash) => squash::run(global, &squash),
        Command::Adopt(adopt) => adopt::run(global, &adopt),
    }
}
