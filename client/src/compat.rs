//! Methods that newer ones supersede, and what those ask of an older node.

use std::collections::BTreeMap;

use hostd_protocol::cluster_version::{VERSION_CERTIFICATES, VERSION_DATES};
use hostd_protocol::compat::{CertificateWarning, Trial};
use hostd_protocol::migration::{MigrationDryRun, MigrationRequest, UpgradeOptions};
use hostd_protocol::timers::{
    ListedTimer, PendingTimerPage, TimerPage, TimerQuery, TimerStatus, is_named,
};
use hostd_protocol::{
    CallError, ClockComparison, ClusterStatus, DryRun, FailedTimerPage, NodeId, NodeStatus,
    Request, Response,
};
use serde_bytes::ByteBuf;

use crate::client::{Client, check_component_size, migration_request};
use crate::failure;

/// Superseded by [`Client::cluster_status`], [`Client::dry_run_report`] and [`Client::timers`].
impl Client {
    /// The status is also useful if a node cannot tell its clocks or its certificates.
    pub(crate) async fn status_of_older_node(&self) -> Result<ClusterStatus, CallError> {
        let nodes = self.status().await?;
        let engines = nodes.iter().filter_map(|node| node.engine.as_ref());
        let version = engines.map(|engine| engine.rules).max().unwrap_or(0);
        let (mut clocks, mut warnings) = (ClockComparison::default(), BTreeMap::new());
        if version >= VERSION_DATES {
            clocks = self.clocks().await.unwrap_or_default();
        }
        if version >= VERSION_CERTIFICATES {
            let reachable = nodes.iter().filter(|it| it.reachable).map(|it| it.id);
            warnings = self
                .certificate_warnings(reachable.collect())
                .await
                .unwrap_or_default();
        }
        let member = |node: NodeStatus| {
            CertificateWarning::added_to(&warnings.remove(&node.id).unwrap_or_default(), node)
        };
        Ok(ClusterStatus::new(
            nodes.into_iter().map(member).collect(),
            &clocks,
        ))
    }

    /// [`Client::dry_run_report`], with omissions and breaches of ownership among the invariants.
    pub async fn trial(
        &self,
        component: Vec<u8>,
        last: u32,
        options: UpgradeOptions,
    ) -> Result<Trial, CallError> {
        Ok(self.dry_run_report(component, last, options).await?.into())
    }

    /// The certificates of these members that need an operator, because they expire soon or could not be renewed. Only nodes
    /// with cluster version 10 or later can answer; [`Client::status`] shows the version.
    pub async fn certificate_warnings(
        &self,
        nodes: Vec<NodeId>,
    ) -> Result<BTreeMap<NodeId, Vec<CertificateWarning>>, CallError> {
        let request = Request::Certificates { nodes };
        match self.ask(request).await? {
            Response::Certificates(warnings) => Ok(warnings),
            _ => Err(failure::unexpected()),
        }
    }

    /// Repeats the last logged calls of a plugin on a new version of it, on one node and without any effect. Waits
    /// for the compilation as [`Client::activate`] does.
    pub async fn dry_run(&self, component: Vec<u8>, last: u32) -> Result<DryRun, CallError> {
        check_component_size(&component)?;
        match self
            .ask_compiling(Request::DryRun { component, last }, |_| {})
            .await?
        {
            Response::DryRun(run) => Ok(*run),
            _ => Err(failure::unexpected()),
        }
    }

    /// [`Client::dry_run`] with options, and with the report of the migration.
    pub async fn dry_run_with(
        &self,
        component: Vec<u8>,
        last: u32,
        options: UpgradeOptions,
    ) -> Result<MigrationDryRun, CallError> {
        if options.skip_invariants {
            return Ok(self.trial(component, last, options).await?.run);
        }
        check_component_size(&component)?;
        let request = migration_request(MigrationRequest::DryRun {
            component,
            last,
            options,
        });
        match self.ask_compiling(request, |_| {}).await? {
            Response::MigrationDryRun(run) => Ok(*run),
            _ => Err(failure::unexpected()),
        }
    }

    /// At most `count` failed timers, of one plugin or of all. `from` is [`FailedTimerPage::next`] of the page before. A page
    /// has 1 000 timers at most.
    pub async fn failed_timers(
        &self,
        plugin: Option<&str>,
        from: Option<ByteBuf>,
        count: u32,
    ) -> Result<FailedTimerPage, CallError> {
        let request = Request::FailedTimers {
            plugin: plugin.map(str::to_owned),
            from: from.unwrap_or_default(),
            count,
        };
        match self.ask(request).await? {
            Response::FailedTimers(page) => Ok(page),
            _ => Err(failure::unexpected()),
        }
    }

    /// At most `count` timers, jobs and schedules in the order in which they are due, of one plugin or of all. `from` is
    /// [`PendingTimerPage::next`] of the page before. It needs cluster version 13.
    pub async fn pending_timers(
        &self,
        plugin: Option<&str>,
        from: Option<ByteBuf>,
        count: u32,
    ) -> Result<PendingTimerPage, CallError> {
        let request = Request::PendingTimers {
            plugin: plugin.map(str::to_owned),
            from: from.unwrap_or_default(),
            count,
        };
        match self.ask(request).await? {
            Response::PendingTimers(page) => Ok(page),
            _ => Err(failure::unexpected()),
        }
    }

    pub(crate) async fn timers_without_jobs(
        &self,
        query: &TimerQuery,
    ) -> Result<TimerPage, CallError> {
        let (plugin, from) = (query.plugin.as_deref(), Some(query.from.clone()));
        let listed = |name, id, status| ListedTimer {
            name,
            id,
            status,
            job: None,
            backoff_until: None,
        };
        let (mut timers, next): (Vec<_>, _) = if query.failed {
            let page = self.failed_timers(plugin, from, query.count).await?;
            let timers = page.timers.into_iter();
            let timers = timers.map(|it| listed(it.name(), it.id.clone(), TimerStatus::Failed(it)));
            (timers.collect(), page.next)
        } else {
            let page = self.pending_timers(plugin, from, query.count).await?;
            let timers = page.timers.into_iter();
            let timers =
                timers.map(|it| listed(it.name.clone(), ByteBuf::new(), TimerStatus::Pending(it)));
            (timers.collect(), page.next)
        };
        if !query.names.is_empty() {
            timers.retain(|it| {
                query
                    .names
                    .iter()
                    .any(|name| is_named(name, &it.name, &it.id))
            });
        }
        Ok(TimerPage { timers, next })
    }
}
