//! The traits through which frontends use a node.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt};
use hostd_gateway::{
    Caller, Catalogue, Check, ClusterInfo, CommandStats, Live, Redirection, Submission, Submitted,
    Trace,
};
use hostd_protocol::cluster_version::VERSION_WATCH_IDS;
use hostd_protocol::database::EVERY_DATABASE;
use hostd_protocol::site::{Digest, Site};
use hostd_protocol::{
    Access, CallError, Failure, NodeId, Rejection, Request, Response, Revision, SeenKey, Start,
    Subject, Watch, WatchItem,
};
use hostd_schema::{ResolvedCall, ResolvedCommand, Schema};
use tokio::time::Instant;

use super::core::advice::or_slow_command;
use super::core::{TIMEOUT, timeout_of};
use super::{Service, calls, key_versions, sites};
use crate::audit;
use crate::config::Redirect;
use crate::watch::Watching;

impl hostd_gateway::Service for Service {
    type Watching = Watching;

    fn submit(
        &self,
        calls: &mut [ResolvedCall],
        submission: Submission<'_>,
    ) -> impl Future<Output = Submitted> + Send {
        calls::submit(&self.core, &self.passwords, calls, submission)
    }

    fn handle(
        &self,
        caller: &Caller,
        request: Request,
    ) -> impl Future<Output = Result<Response, CallError>> + Send {
        // Boxed because it shares its future with calls, of which thousands are under way at once.
        Box::pin(Self::handle(self, caller, request))
    }

    async fn key_versions(
        &self,
        caller: &Caller,
        database: u32,
        keys: Vec<Vec<u8>>,
    ) -> Result<Vec<SeenKey>, CallError> {
        let versions = key_versions::key_versions(&self.core, caller, database, keys).await;
        or_slow_command(&self.core, Some(caller), versions)
    }

    async fn catch_up(&self, timeout_ms: u32) -> Result<(), CallError> {
        self.core.gate.until_open().await?;
        self.core.gate.until_installed(None).await?;
        let barrier = self
            .core
            .replica
            .read_barrier(Instant::now() + timeout_of(timeout_ms));
        or_slow_command(&self.core, None, barrier.await)
    }

    async fn apply_answered(&self) -> Result<(), CallError> {
        if self.core.replica.is_leader() {
            return Ok(());
        }
        let barrier = self.core.replica.read_barrier(Instant::now() + TIMEOUT);
        or_slow_command(&self.core, None, barrier.await)
    }

    fn redirection(&self, access: Access) -> Option<Redirection> {
        let redirect = self.redirect?;
        if access == Access::Read && self.core.open_reads {
            return None;
        }
        if self.core.replica.leadership().borrow().here {
            return None;
        }
        Some(match (self.core.replica.heard_leader(), redirect) {
            (None, _) => Redirection::Nowhere,
            (Some((_, address)), Redirect::Moved) => Redirection::Moved(address),
            (Some((_, address)), Redirect::Try) => Redirection::Try(address),
        })
    }

    async fn watch(&self, caller: &Caller, watch: Watch) -> Result<Watching, CallError> {
        self.core.gate.until_open().await?;
        if let Some(plugin) = watch.scope().0 {
            self.core.gate.until_installed(Some(plugin)).await?;
        }
        let watching = Watching::begin(&self.core.replica, caller, watch).await;
        if let Err(error) = &watching
            && audit::is_refusal(error)
        {
            self.core.audit.note(caller, "watch", Err(error));
        }
        or_slow_command(&self.core, Some(caller), watching)
    }

    fn live(&self, caller: &Caller) -> Result<Live, CallError> {
        Ok(self.live.connect(&self.core, caller))
    }

    fn trace_failure(&self, trace: &Trace, caller: &Caller, command: &str, outcome: &str) {
        self.core
            .tracer
            .trace_failure(trace, caller, command, outcome);
    }

    fn node(&self) -> NodeId {
        self.core.replica.id()
    }

    fn cluster_id(&self) -> Option<String> {
        self.core.replica.cluster()
    }

    fn cluster_in_watch_ids(&self) -> Option<String> {
        let version = self.core.replica.views().latest().cluster_version();
        self.core
            .replica
            .cluster()
            .filter(|_| version >= VERSION_WATCH_IDS)
    }

    fn next_revision(&self) -> Revision {
        Revision::start_of(self.core.replica.applied_index() + 1)
    }

    fn changes(
        &self,
        subject: Subject,
        from: Revision,
    ) -> Result<BoxStream<'static, Result<WatchItem, CallError>>, CallError> {
        let watch = Watch {
            plugin: Some(EVERY_DATABASE.into()),
            subject,
            start: Start::From(from),
            progress_ms: 0,
            cluster: None,
        };
        Ok(self
            .core
            .replica
            .watch(watch)?
            .map_err(CallError::from)
            .boxed())
    }

    fn command_stats(&self) -> BTreeMap<String, CommandStats> {
        self.core.calls.by_name()
    }

    fn outage(&self) -> Option<Failure> {
        let without_leader = self.core.replica.indecision();
        without_leader.or_else(|| self.core.replica.check_following().err())
    }

    fn checks(&self) -> Vec<Check> {
        self.monitoring.checks(&self.core)
    }
}

impl Catalogue for Service {
    fn resolve(&self, plugin: Option<&str>, command: &str) -> Result<ResolvedCommand, Rejection> {
        self.core
            .views
            .latest()
            .catalogue()
            .command(plugin, command)
    }

    fn schema(&self, plugin: &str) -> Option<Arc<Schema>> {
        self.core.views.latest().catalogue().schema(plugin).cloned()
    }

    fn site(&self, plugin: Option<&str>) -> Result<Option<(String, Arc<Site>)>, CallError> {
        self.sites.site(&self.core, plugin)
    }

    fn site_deploy(&self, plugin: &str) -> Option<String> {
        sites::site_deploy(&self.core, plugin)
    }

    fn site_piece(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        sites::site_piece(&self.core, digest)
    }

    fn cluster_info(&self) -> ClusterInfo {
        let view = self.core.views.latest();
        ClusterInfo {
            database_count: view.catalogue().database_count(),
            dates: view.schema_dates(),
        }
    }
}
