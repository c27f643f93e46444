//! The one way to start a node.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use hostd_outbox::Transport;
use hostd_replica::Backup;

use super::assemble::{Extras, assemble};
use super::{Node, boot};
use crate::config::NodeConfig;
use crate::environment::Environment;
use crate::plugins::PluginFile;
use crate::start_error::StartError;
use crate::starting::Progress;

/// A node that is not started yet. [`Node::builder`] makes one.
#[must_use]
pub struct NodeBuilder {
    pub(crate) config: NodeConfig,
    pub(crate) advanced: Box<dyn Fn(&str) + Send>,
    pub(crate) environment: Option<(Environment, Vec<PluginFile>)>,
    pub(crate) extras: Extras,
}

impl NodeBuilder {
    /// While long work on the node's own files advances, `advanced` gets a line about it every few seconds.
    pub fn on_progress(mut self, advanced: impl Fn(&str) + Send + 'static) -> Self {
        self.advanced = Box::new(advanced);
        self
    }

    /// Runs the node on this disk, network and clocks, with these plugins, as a simulator does. The settings that name files or
    /// ports have no effect then. The environment's directory must have a directory `incoming`.
    pub fn environment(mut self, environment: Environment, plugins: Vec<PluginFile>) -> Self {
        self.environment = Some((environment, plugins));
        self
    }

    /// Sends the requests of the outbox through this transport instead of HTTP. Without one, a node that has no threads of its own
    /// ([`WriterMode::Task`](hostd_replica::WriterMode::Task)) sends none.
    pub fn transport(mut self, transport: Arc<dyn Transport>) -> Self {
        self.extras.transport = Some(transport);
        self
    }

    /// Backs up to this store, if there is one, instead of that in the configuration.
    pub fn backup(mut self, backup: Option<Backup>) -> Self {
        self.extras.backup = backup;
        self
    }

    /// Starts the node, and returns once it belongs to a cluster that has its plugins. A node that joins waits for a member to
    /// answer, and says so in the log.
    ///
    /// Work on files blocks the thread that polls the future. Reports and health checks need another thread of the runtime.
    // All async functions of a node are boxed, so that they are compiled once, and not again with each program and test.
    #[inline(never)]
    pub fn start(self) -> BoxFuture<'static, Result<Node, StartError>> {
        let Self {
            config,
            advanced,
            environment,
            mut extras,
        } = self;
        match environment {
            Some((environment, files)) => Box::pin(assemble(config, files, environment, extras)),
            None => Box::pin(async move {
                extras.progress = Progress::report(advanced);
                boot::start(config, extras).await
            }),
        }
    }
}
