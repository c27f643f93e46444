//! What programs for older releases use: thin wrappers of [`NodeConfig`](crate::NodeConfig), [`Node::builder`] and
//! [`CommandLine`](crate::command_line::CommandLine). It must not know how a node starts.

mod config;
pub mod options;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use hostd_gateway::{Listeners, TcpFrontend};
use hostd_outbox::Transport;
use hostd_replica::Backup;

pub use self::config::{Config, ExtendedConfig};
use crate::environment::Environment;
use crate::node::Node;
use crate::plugins::PluginFile;
use crate::start_error::StartError;

/// The released name of [`Environment`].
pub type Ground = Environment;

/// The released name of [`Listeners`].
pub type Doors = Listeners;

/// The released name of [`TcpFrontend`].
pub type TcpDoor = TcpFrontend;

/// Each of these is [`Node::builder`] with some of its options.
impl Node {
    /// Starts a node.
    pub fn start(config: Config) -> BoxFuture<'static, Result<Self, StartError>> {
        Self::builder(config.into()).start()
    }

    /// Starts a node with more settings.
    pub fn start_extended(config: ExtendedConfig) -> BoxFuture<'static, Result<Self, StartError>> {
        Self::builder(config.into()).start()
    }

    /// Starts a node that reports its progress.
    pub fn start_with_progress(
        config: ExtendedConfig,
        advanced: impl Fn(&str) + Send + 'static,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Self::builder(config.into()).on_progress(advanced).start()
    }

    /// Starts a node in an environment.
    pub fn start_on(
        config: &Config,
        files: Vec<PluginFile>,
        environment: Environment,
    ) -> BoxFuture<'_, Result<Self, StartError>> {
        Self::builder(config.clone().into())
            .environment(environment, files)
            .start()
    }

    /// As [`Node::start_on`], with a transport.
    pub fn start_with_transport(
        config: &Config,
        files: Vec<PluginFile>,
        environment: Environment,
        transport: Arc<dyn Transport>,
    ) -> BoxFuture<'_, Result<Self, StartError>> {
        Self::start_with_backup(config, files, environment, transport, None)
    }

    /// As [`Node::start_with_transport`], with a backup.
    pub fn start_with_backup(
        config: &Config,
        files: Vec<PluginFile>,
        environment: Environment,
        transport: Arc<dyn Transport>,
        backup: Option<Backup>,
    ) -> BoxFuture<'_, Result<Self, StartError>> {
        Self::start_extended_on(config.clone().into(), files, environment, transport, backup)
    }

    /// As [`Node::start_with_backup`], with more settings.
    pub fn start_extended_on(
        config: ExtendedConfig,
        files: Vec<PluginFile>,
        environment: Environment,
        transport: Arc<dyn Transport>,
        backup: Option<Backup>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        let builder = Self::builder(config.into()).environment(environment, files);
        builder.transport(transport).backup(backup).start()
    }
}
