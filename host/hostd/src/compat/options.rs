//! The released types for the options of `hostd`. Programs can name all their fields, so they get no new ones:
//! [`CommandLine`] has all flags.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::{Arg, ArgMatches, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use hostd_install::InstallFiles;
use serde::Deserialize;

use super::config::{Config, ExtendedConfig};
use crate::command_line::flags::Flags;
pub use crate::command_line::other_systems::OtherSwitches;
use crate::command_line::{CommandLine, EXAMPLES, Task, file, sources};
pub use crate::config::tls::RequireOption;
use crate::config::{ConfigError, address};
pub use crate::config::{LogFormat, LogLevel};
use crate::dev::DevOptions;
pub use crate::plugins::read_plugin;
use crate::recover_cluster::RecoverClusterOptions;
use crate::recover_entry::RecoverEntryOptions;
use crate::values;

/// Makes [`Options`] of its fields, each after the subject that declares that flag today.
macro_rules! released {
    ($($(#[$attribute:meta])? $subject:ident.$flag:ident: $type:ty,)*) => {
        /// Runs WebAssembly components as a replicated state machine.
        ///
        /// `hostd --plugin ticket` starts a cluster of one node. Then: `hostctl call ticket`.
        #[derive(Debug, Default, Parser, Deserialize)]
        #[command(name = "hostd", version, after_help = EXAMPLES, max_term_width = 100)]
        #[command(args_conflicts_with_subcommands = true, mut_args = as_declared())]
        #[serde(deny_unknown_fields, rename_all = "kebab-case")]
        pub struct Options {
            /// Another task than to run a node.
            #[command(subcommand)]
            #[serde(skip)]
            pub command: Option<Command>,
            $(
                /// The flag of this name.
                #[serde(default)]
                $(#[$attribute])?
                pub $flag: $type,
            )*
            /// Hidden switches of the systems that hostd replaces.
            #[command(flatten)]
            #[serde(skip)]
            pub other_systems: OtherSwitches,
        }

        const RELEASED: &[&str] = &[$(stringify!($flag)),*];

        fn swap(options: &mut Options, flags: &mut Flags) {
            $(std::mem::swap(&mut options.$flag, &mut flags.$subject.$flag);)*
            std::mem::swap(&mut options.other_systems, &mut flags.other_systems);
        }
    };
}

released! {
    #[serde(deserialize_with = "values::de::list")] plugins.plugin: Vec<PathBuf>,
    node.node_id: Option<u64>,
    #[serde(deserialize_with = "address::deserialize")] node.listen: Option<SocketAddr>,
    node.advertise: Option<String>,
    node.data: Option<PathBuf>,
    #[serde(deserialize_with = "values::de::list")] cluster.join: Vec<String>,
    cluster.bootstrap_expect: Option<usize>,
    tls.pki: Option<PathBuf>,
    tls.ca: Option<PathBuf>,
    tls.cert: Option<PathBuf>,
    tls.key: Option<PathBuf>,
    tls.tls_cert: Option<PathBuf>,
    tls.tls_key: Option<PathBuf>,
    cluster.token: Option<String>,
    #[serde(alias = "nosync")] node.no_sync: bool,
    #[serde(alias = "openreads")] node.open_reads: bool,
    #[serde(skip)] node.config: Option<PathBuf>,
    #[serde(deserialize_with = "values::de::choice")] log.log_level: Option<LogLevel>,
    #[serde(deserialize_with = "values::de::choice")] log.log_format: Option<LogFormat>,
    access.auth: Option<String>,
    cluster.restore: Option<PathBuf>,
    #[serde(deserialize_with = "values::de::choice")] tls.require: Option<RequireOption>,
    #[serde(deserialize_with = "values::de::list")] web.cors: Vec<String>,
    access.jwt_issuer: Option<String>,
    #[serde(deserialize_with = "values::de::text")] access.jwt_audience: Option<String>,
    access.jwt_keys: Option<String>,
    #[serde(deserialize_with = "values::de::list")] access.jwt_claim: Vec<String>,
    access.policy: Option<PathBuf>,
    redis.redirect: bool,
    redis.try_errors: bool,
    redis.redis_plugin: Option<String>,
    plugins.endpoint_secrets: Option<PathBuf>,
    #[serde(deserialize_with = "values::de::text")] memory.watch_history: Option<String>,
    #[serde(deserialize_with = "values::de::text")] cluster.election_timeout: Option<String>,
    cluster.recover: bool,
    cluster.rules_max: Option<u32>,
}

/// Gives each field of [`Options`] today's declaration. The flags of a program that flattens them into its own stay as they are.
fn as_declared() -> impl FnMut(Arg) -> Arg {
    let today = CommandLine::command();
    move |own| {
        let mut released = today
            .get_arguments()
            .filter(|it| RELEASED.contains(&it.get_id().as_str()));
        let declared = released.find(|it| it.get_id() == own.get_id());
        declared.map_or(own, Clone::clone)
    }
}

impl From<Options> for Flags {
    fn from(mut options: Options) -> Self {
        let mut flags = Self::default();
        swap(&mut options, &mut flags);
        flags
    }
}

impl From<Flags> for Options {
    fn from(flags: Flags) -> Self {
        ExtendedOptions::new(flags).base
    }
}

/// Another task than to run a node.
#[derive(Debug, Subcommand)]
#[expect(clippy::large_enum_variant, reason = "a process has one")]
pub enum Command {
    /// Run a plugin while you write it: build it after each change, upgrade it live, print each call
    Dev(DevOptions),
    /// If most members are lost permanently: start a new cluster with the data of one that is left
    RecoverCluster(RecoverClusterOptions),
    /// Write man pages and shell completion, for a package
    #[command(hide = true)]
    InstallFiles(InstallFiles),
}

impl Options {
    /// Reads the command line and the environment. Ends the process if it is wrong, or asks for help.
    pub fn from_command_line() -> Self {
        Self::from_command_line_with_version(env!("CARGO_PKG_VERSION"))
    }

    /// As [`Options::from_command_line`], with the text that `--version` prints.
    pub fn from_command_line_with_version(version: &'static str) -> Self {
        sources::read_command_line(Self::command().version(version), Self::from_arg_matches)
    }

    /// See [`CommandLine::with_file`].
    pub fn with_file(mut self) -> Result<Self, ConfigError> {
        let command = self.command.take().filter(|_| self.config.is_none());
        let flags =
            Flags::from(self).with_file(|text| file::parse::<Self>(text).map(Flags::from))?;
        Ok(Self {
            command,
            ..flags.into()
        })
    }

    /// See [`CommandLine::into_config`].
    pub fn into_config(self) -> Result<Config, ConfigError> {
        Ok(ExtendedConfig::from(Flags::from(self).into_config()?).base)
    }
}

/// All options of `hostd`.
#[derive(Debug)]
pub struct ExtendedOptions {
    /// Those that make a [`Config`].
    pub base: Options,
    /// The command `recover-entry`, for which [`Command`] has no variant.
    pub recover_entry: Option<RecoverEntryOptions>,
    /// Those that `base` lacks.
    rest: Flags,
}

impl ExtendedOptions {
    fn new(mut rest: Flags) -> Self {
        let mut base = Options::default();
        swap(&mut base, &mut rest);
        Self {
            base,
            recover_entry: None,
            rest,
        }
    }

    fn into_flags(mut self) -> Flags {
        swap(&mut self.base, &mut self.rest);
        self.rest
    }

    /// The command line of `hostd`.
    pub fn command() -> clap::Command {
        CommandLine::command()
    }

    /// The options of a command line that [`ExtendedOptions::command`] has parsed.
    pub fn from_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let CommandLine { task, flags } = CommandLine::from_arg_matches(matches)?;
        let mut options = Self::new(flags);
        match task {
            None => {}
            Some(Task::Dev(it)) => options.base.command = Some(Command::Dev(it)),
            Some(Task::RecoverCluster(it)) => {
                options.base.command = Some(Command::RecoverCluster(it));
            }
            Some(Task::InstallFiles(it)) => options.base.command = Some(Command::InstallFiles(it)),
            Some(Task::RecoverEntry(it)) => options.recover_entry = Some(it),
            // A program that does not know the task would start a node.
            Some(Task::ConfirmMove(_)) => {
                return Err(clap::Error::raw(
                    ErrorKind::InvalidSubcommand,
                    "this program lacks that command; run it with hostd",
                ));
            }
        }
        Ok(options)
    }

    /// See [`CommandLine::read`].
    pub fn from_command_line(version: &'static str) -> Self {
        sources::read_command_line(Self::command().version(version), Self::from_matches)
    }

    /// Reads the text of a configuration file.
    pub fn from_toml(text: &str) -> Result<Self, String> {
        Flags::from_toml(text).map(Self::new)
    }

    /// See [`CommandLine::with_file`].
    pub fn with_file(mut self) -> Result<Self, ConfigError> {
        if self.base.config.is_none() {
            return Ok(self);
        }
        let recover_entry = self.recover_entry.take();
        let flags = self.into_flags().with_file(Flags::from_toml)?;
        Ok(Self {
            recover_entry,
            ..Self::new(flags)
        })
    }

    /// See [`CommandLine::into_config`].
    pub fn into_config(self) -> Result<ExtendedConfig, ConfigError> {
        self.into_flags().into_config().map(ExtendedConfig::from)
    }
}
