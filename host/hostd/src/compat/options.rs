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

/// Runs WebAssembly components as a replicated state machine.
///
/// `hostd --plugin ticket` starts a cluster of one node. Then: `hostctl call ticket`.
#[derive(Debug, Default, Parser, Deserialize)]
#[command(name = "hostd", version, after_help = EXAMPLES, max_term_width = 100, args_conflicts_with_subcommands = true, mut_args = as_declared())]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Options {
    /// Another task than to run a node.
    #[command(subcommand)]
    #[serde(skip)]
    pub command: Option<Command>,
    /// `--plugin`
    #[serde(deserialize_with = "values::de::list")]
    pub plugin: Vec<PathBuf>,
    /// `--node-id`
    pub node_id: Option<u64>,
    /// `--listen`
    #[serde(deserialize_with = "address::deserialize")]
    pub listen: Option<SocketAddr>,
    /// `--advertise`
    pub advertise: Option<String>,
    /// `--data`
    pub data: Option<PathBuf>,
    /// `--join`
    #[serde(deserialize_with = "values::de::list")]
    pub join: Vec<String>,
    /// `--bootstrap-expect`
    pub bootstrap_expect: Option<usize>,
    /// `--pki`
    pub pki: Option<PathBuf>,
    /// `--ca`
    pub ca: Option<PathBuf>,
    /// `--cert`
    pub cert: Option<PathBuf>,
    /// `--key`
    pub key: Option<PathBuf>,
    /// `--tls-cert`
    pub tls_cert: Option<PathBuf>,
    /// `--tls-key`
    pub tls_key: Option<PathBuf>,
    /// `--token`
    pub token: Option<String>,
    /// `--no-sync`
    #[serde(alias = "nosync")]
    pub no_sync: bool,
    /// `--open-reads`
    #[serde(alias = "openreads")]
    pub open_reads: bool,
    /// `--config`
    #[serde(skip)]
    pub config: Option<PathBuf>,
    /// `--log-level`
    #[serde(deserialize_with = "values::de::choice")]
    pub log_level: Option<LogLevel>,
    /// `--log-format`
    #[serde(deserialize_with = "values::de::choice")]
    pub log_format: Option<LogFormat>,
    /// `--auth`
    pub auth: Option<String>,
    /// `--restore`
    pub restore: Option<PathBuf>,
    /// `--require`
    #[serde(deserialize_with = "values::de::choice")]
    pub require: Option<RequireOption>,
    /// `--cors`
    #[serde(deserialize_with = "values::de::list")]
    pub cors: Vec<String>,
    /// `--jwt-issuer`
    pub jwt_issuer: Option<String>,
    /// `--jwt-audience`
    #[serde(deserialize_with = "values::de::text")]
    pub jwt_audience: Option<String>,
    /// `--jwt-keys`
    pub jwt_keys: Option<String>,
    /// `--jwt-claim`
    #[serde(deserialize_with = "values::de::list")]
    pub jwt_claim: Vec<String>,
    /// `--policy`
    pub policy: Option<PathBuf>,
    /// `--redirect`
    pub redirect: bool,
    /// `--try-errors`
    pub try_errors: bool,
    /// `--redis-plugin`
    pub redis_plugin: Option<String>,
    /// `--endpoint-secrets`
    pub endpoint_secrets: Option<PathBuf>,
    /// `--watch-history`
    #[serde(deserialize_with = "values::de::text")]
    pub watch_history: Option<String>,
    /// `--election-timeout`
    #[serde(deserialize_with = "values::de::text")]
    pub election_timeout: Option<String>,
    /// `--recover`
    pub recover: bool,
    /// `--rules-max`
    pub rules_max: Option<u32>,
    /// Hidden switches of the systems that hostd replaces.
    #[command(flatten)]
    #[serde(skip)]
    pub other_systems: OtherSwitches,
}

/// Lists the fields of [`Options`] by the subject that has them today.
macro_rules! released {
    ($($subject:ident: $($flag:ident),*;)*) => {
        const RELEASED: &[&str] = &[$($(stringify!($flag),)*)*];

        fn swap(options: &mut Options, flags: &mut Flags) {
            $($(std::mem::swap(&mut options.$flag, &mut flags.$subject.$flag);)*)*
            std::mem::swap(&mut options.other_systems, &mut flags.other_systems);
        }
    };
}

released! {
    node: node_id, listen, advertise, data, no_sync, open_reads, config;
    cluster: join, bootstrap_expect, token, restore, election_timeout, recover, rules_max;
    tls: pki, ca, cert, key, tls_cert, tls_key, require;
    access: auth, jwt_issuer, jwt_audience, jwt_keys, jwt_claim, policy;
    web: cors;
    plugins: plugin, endpoint_secrets;
    redis: redirect, try_errors, redis_plugin;
    memory: watch_history;
    log: log_level, log_format;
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
