//! The command line of the program `hostd`. It must not know how a node uses its configuration.
//!
//! The flags of each subject are declared in [`config`](crate::config). `sources` and `file` read them, and `flags` makes a
//! [`NodeConfig`] of all.

mod file;
mod flags;
mod other_systems;
mod peers;
mod sources;
#[cfg(test)]
mod tests;

use clap::{CommandFactory as _, Parser, Subcommand};
use hostd_install::InstallFiles;

use self::flags::Flags;
use crate::config::{ConfigError, LogFormat, LogLevel, NodeConfig};
use crate::confirm_move::ConfirmMoveOptions;
use crate::dev::DevOptions;
use crate::recover_cluster::RecoverClusterOptions;
use crate::recover_entry::RecoverEntryOptions;

/// Runs WebAssembly components as a replicated state machine.
///
/// `hostd --plugin ticket` starts a cluster of one node. Then: `hostctl call ticket`.
#[derive(Debug, Parser)]
#[command(name = "hostd", version, after_help = EXAMPLES, max_term_width = 100, args_conflicts_with_subcommands = true)]
pub struct CommandLine {
    /// Another task than to run a node.
    #[command(subcommand)]
    pub task: Option<Task>,
    #[command(flatten)]
    flags: Flags,
}

const EXAMPLES: &str = "\
Examples:
  hostd --plugin kv --plugin ticket                  one node, with its data in ./data
  hostd -n 2 -a 127.0.0.1:11002 -j 127.0.0.1:11001   a second node on the same machine
  hostd dev --plugin ~/votes                         run a plugin while you write it

Sizes: 32MiB is 32 x 1024 x 1024 bytes, 32M and 32MB are 32 million. Each option with an environment variable can also be in \
the file of --config.";

/// Another task than to run a node.
#[derive(Debug, Subcommand)]
#[expect(clippy::large_enum_variant, reason = "a process has one")]
#[expect(
    missing_docs,
    reason = "clap takes the description of some tasks from their options"
)]
pub enum Task {
    /// Run a plugin while you write it: build it after each change, upgrade it live, print each call
    Dev(DevOptions),
    /// If most members are lost permanently: start a new cluster with the data of one that is left
    RecoverCluster(RecoverClusterOptions),
    RecoverEntry(RecoverEntryOptions),
    ConfirmMove(ConfirmMoveOptions),
    /// Write man pages and shell completion, for a package
    #[command(hide = true)]
    InstallFiles(InstallFiles),
}

impl CommandLine {
    /// Reads the command line and the environment. Ends the process if it is wrong, or asks for help or the `version`.
    pub fn read(version: &'static str) -> Self {
        sources::read_command_line(Self::command().version(version))
    }

    /// Takes the flags from the configuration file that neither the command line nor the environment has.
    pub fn with_file(self) -> Result<Self, ConfigError> {
        let flags = self.flags.with_file()?;
        Ok(Self { flags, ..self })
    }

    /// What to log, and how.
    pub fn logging(&self) -> (LogLevel, LogFormat) {
        let log = &self.flags.log;
        (
            log.log_level.unwrap_or_default(),
            log.log_format.unwrap_or_default(),
        )
    }

    /// The node's configuration.
    ///
    /// # Errors
    /// Names the flag and what to do about it.
    pub fn into_config(self) -> Result<NodeConfig, ConfigError> {
        self.flags.into_config()
    }
}
