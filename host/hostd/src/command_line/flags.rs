//! The flags of all subjects, and the checks that concern several of them.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use clap::Args;

use super::other_systems::OtherSwitches;
use super::{file, peers};
use crate::config::access::AccessFlags;
use crate::config::backup::BackupFlags;
use crate::config::cluster::ClusterFlags;
use crate::config::logging::LogFlags;
use crate::config::memory::MemoryFlags;
use crate::config::plugins::PluginsFlags;
use crate::config::redis::RedisFlags;
use crate::config::tls::TlsFlags;
use crate::config::web::WebFlags;
use crate::config::{ConfigError, NodeConfig, NodeFlags};
use crate::{endpoint_secrets, webhook_secrets};

// A doc comment here would replace the description of `hostd` in its help.
#[derive(Debug, Default, Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    pub(crate) node: NodeFlags,
    #[command(flatten)]
    pub(crate) cluster: ClusterFlags,
    #[command(flatten)]
    pub(crate) tls: TlsFlags,
    #[command(flatten)]
    pub(crate) access: AccessFlags,
    #[command(flatten)]
    pub(crate) web: WebFlags,
    #[command(flatten)]
    pub(crate) plugins: PluginsFlags,
    #[command(flatten)]
    pub(crate) redis: RedisFlags,
    #[command(flatten)]
    pub(crate) memory: MemoryFlags,
    #[command(flatten)]
    pub(crate) backup: BackupFlags,
    #[command(flatten)]
    pub(crate) log: LogFlags,
    #[command(flatten)]
    pub(crate) other_systems: OtherSwitches,
}

impl Flags {
    /// Reads the text of a configuration file.
    pub(crate) fn from_toml(text: &str) -> Result<Self, String> {
        file::check_keys(text, &Self::augment_args(clap::Command::new("hostd")))?;
        Ok(Self {
            node: file::parse(text)?,
            cluster: file::parse(text)?,
            tls: file::parse(text)?,
            access: file::parse(text)?,
            web: file::parse(text)?,
            plugins: file::parse(text)?,
            redis: file::parse(text)?,
            memory: file::parse(text)?,
            backup: file::parse(text)?,
            log: file::parse(text)?,
            other_systems: OtherSwitches::default(),
        })
    }

    /// Takes the flags from the configuration file that are not set yet.
    pub(crate) fn with_file(self) -> Result<Self, ConfigError> {
        match &self.node.config {
            Some(path) => file::read(path, Self::from_toml)
                .map(|file| self.or(file, &|it| std::env::var_os(it))),
            None => Ok(self),
        }
    }

    /// `variable` reads the environment, in which a switch can be turned off.
    pub(crate) fn or(self, file: Self, variable: &dyn Fn(&OsStr) -> Option<OsString>) -> Self {
        let command = Self::augment_args(clap::Command::new("hostd"));
        let is_given = &|field: &str| {
            let mut flags = command.get_arguments();
            let switch = flags.find(|it| it.get_id() == field && !it.get_action().takes_values());
            let value = switch.and_then(|it| variable(it.get_env()?));
            value.is_some_and(|it| !it.to_string_lossy().trim().is_empty())
        };
        Self {
            node: self.node.or(file.node, is_given),
            cluster: self.cluster.or(file.cluster, is_given),
            tls: self.tls.or(file.tls, is_given),
            access: self.access.or(file.access, is_given),
            web: self.web.or(file.web, is_given),
            plugins: self.plugins.or(file.plugins, is_given),
            redis: self.redis.or(file.redis, is_given),
            memory: self.memory.or(file.memory, is_given),
            backup: self.backup.or(file.backup, is_given),
            log: self.log.or(file.log, is_given),
            other_systems: self.other_systems,
        }
    }

    pub(crate) fn into_config(mut self) -> Result<NodeConfig, ConfigError> {
        self.node.no_sync &= !self.other_systems.sync;
        self.node.open_reads &= !self.other_systems.noopenreads;
        let plugins = self.plugins.into_config()?;
        // Administrators can have any file in these directories sent, or used as a key.
        let secrets = [
            ("--config", self.node.config.as_deref()),
            ("--auth", file_of(self.access.auth.as_deref())),
            (
                "--cluster-secret",
                file_of(self.cluster.cluster_secret.as_deref()),
            ),
        ];
        if let Some(directory) = &plugins.endpoint_secrets {
            endpoint_secrets::check_apart(directory, secrets)?;
        }
        if let Some(directory) = &plugins.webhook_secrets {
            webhook_secrets::check_without(directory, secrets)?;
        }
        let secret = peers::secret(&self.cluster, &self.tls)?;
        let peers = peers::resolve(&mut self.cluster, &mut self.node, &peers::host_name())?;
        let node = self.node.into_config()?;
        let tls = self.tls.into_config(&node.data)?;
        Ok(NodeConfig {
            cluster: self.cluster.into_config(peers, secret)?,
            access: self.access.into_config(tls.require)?,
            tls,
            web: self.web.into_config()?,
            plugins,
            redis: self.redis.into_config()?,
            memory: self.memory.into_config()?,
            backup: self.backup.into_config()?,
            ..node
        })
    }
}

/// The file in a secret that is given as `@FILE`.
fn file_of(secret: Option<&str>) -> Option<&Path> {
    secret?.strip_prefix('@').map(Path::new)
}
