//! The state after an entry, for reading, while further entries are applied.
//!
//! | file | what it answers |
//! |---|---|
//! | `mod` | what the cluster is, which commands there are, who may call them |
//! | `query` | a plugin's read command |
//! | `rows` | join tokens, uploads, versions of keys |
//! | `past` | what admins read of an earlier state |
//! | `readers` | nothing: it makes the reader of each feature, which is in that feature's folder, such as `outbox::reads` |
//!
//! It must not know: the machine, and where entries come from.

mod past;
pub(crate) mod plugins;
mod query;
mod readers;
mod rows;
pub(crate) mod zones;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use arc_swap::ArcSwap;
use hostd_protocol::cluster_version::VERSION_PLUGIN_RULES;
use hostd_protocol::{
    Access, Command, CommandDescription, EngineIdentity, Limits, PluginDescription, Policy,
    Rejection, Rule, TimeNs,
};
use hostd_schema::{CommandSpec, Schema};
use hostd_store::{Layers, WriteSet};
use parking_lot::Mutex;
use serde_bytes::ByteBuf;

pub use query::{Answered, Budget, Dependencies, Query, QueryTime};

use crate::access::policy;
use crate::erasure::Rounds;
use crate::features::Features;
use crate::outbox::OutboxVersion;
use crate::{Fault, Position};
use hostd_kernel::apply::Kernel;
use hostd_kernel::data::kept::KeptRows;
use hostd_kernel::data::keyspace::usage::Usages;
use hostd_kernel::plugins::catalogue::Catalogue;
use hostd_kernel::plugins::logs::PluginLogs;
use hostd_kernel::plugins::migrations::Migrations;
use hostd_kernel::plugins::uploads;
use hostd_kernel::sandbox::{Engine, Plugin};
use hostd_kernel::state::backoffs::Backoffs;
use hostd_kernel::state::system::System;
use hostd_kernel::time::dates::Dates;
use hostd_kernel::time::timers::failed::Groups;

/// The state after some entry, frozen.
pub struct View {
    pub(crate) engine: Arc<Engine>,
    pub(crate) position: Option<Position>,
    /// Log index of the last checkpoint, durable or not.
    pub(crate) checkpoint: Option<u64>,
    pub(crate) time: TimeNs,
    pub(crate) dates: Dates,
    pub(crate) first_timer: Option<TimeNs>,
    next_timer: Option<TimeNs>,
    pub(crate) backoffs: Backoffs,
    pub(crate) failed: Groups,
    pub(crate) outbox: OutboxVersion,
    pub(crate) layers: Layers,
    pub(crate) catalogue: Arc<Catalogue>,
    pub(crate) limits: Arc<Limits>,
    pub(crate) policy: Arc<Policy>,
    pub(crate) migrations: Arc<Migrations>,
    pub(crate) kept: Arc<KeptRows>,
    pub(crate) erasure: Arc<Rounds>,
    pub(crate) steady: TimeNs,
    pub(crate) usage: Usages,
    pub(crate) sizes: hostd_store::Sizes,
    /// Whether rows of a removed state or of a dropped index are still to be deleted.
    dropping: bool,
    pub(crate) cluster: Option<String>,
    bootstrapped: Option<TimeNs>,
    /// The engine in force.
    runs: Option<Arc<EngineIdentity>>,
    /// How many queries have begun: each draws other random numbers.
    queries: AtomicU64,
    /// Seeds the cryptographic bytes of its queries. Each view has another.
    entropy: [u8; 16],
    /// Gets the output of queries.
    pub(crate) logs: Option<Arc<PluginLogs>>,
}

/// Access to the newest published view. Cloning is cheap, and all clones see the same view.
#[derive(Clone)]
pub struct Views(Arc<Published>);

struct Published {
    latest: ArcSwap<View>,
    /// What was written since [`Views::follow`] was called last; `None` while nobody follows.
    written: Mutex<Option<WriteSet>>,
}

impl Views {
    pub(crate) fn new(view: View) -> Self {
        Self(Arc::new(Published {
            latest: ArcSwap::from_pointee(view),
            written: Mutex::default(),
        }))
    }

    /// Publishes a view, and takes what was `written` since the one before.
    pub(crate) fn publish(&self, view: View, written: &mut WriteSet) {
        let view = Arc::new(view);
        let mut unread = self.0.written.lock();
        let before = self.0.latest.swap(Arc::clone(&view));
        match &mut *unread {
            Some(unread) => {
                unread.append(std::mem::replace(written, WriteSet::empty()));
                if !view.runs_queries_as(&before) {
                    *unread = WriteSet::All;
                }
            }
            None => *written = WriteSet::All,
        }
        // Freeing the old view can take a while.
        drop(unread);
    }

    /// The newest view.
    pub fn latest(&self) -> Arc<View> {
        self.0.latest.load_full()
    }

    /// The newest view, and what was written since the view that the last call returned. There is one follower: the node's
    /// live queries.
    pub fn follow(&self) -> (Arc<View>, WriteSet) {
        let mut unread = self.0.written.lock();
        let written = unread.replace(WriteSet::empty()).unwrap_or(WriteSet::All);
        (self.latest(), written)
    }

    /// Stops noting what is written, until [`Self::follow`] is called again.
    pub fn unfollow(&self) {
        *self.0.written.lock() = None;
    }
}

impl fmt::Debug for View {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("View")
            .field("position", &self.position)
            .finish_non_exhaustive()
    }
}

impl View {
    /// The state as it is now.
    #[hostd_planted::site("queries-ahead")]
    pub(crate) fn new(kernel: &Kernel, features: &Features) -> Self {
        let Kernel { engine, state, .. } = kernel;
        let System {
            bootstrap,
            running,
            dates,
            ..
        } = &state.system;
        Self {
            engine: Arc::clone(engine),
            position: state.position,
            checkpoint: state.checkpoint,
            time: running.time,
            dates: *dates,
            first_timer: state.first_timer,
            next_timer: state.next_timer,
            backoffs: state.backoffs.clone(),
            failed: state.failed.clone(),
            outbox: features.outbox,
            layers: state.layers.snapshot(),
            catalogue: Arc::clone(&state.catalogue),
            limits: Arc::clone(&state.limits),
            policy: Arc::clone(&features.policy),
            migrations: Arc::clone(&state.migrations),
            kept: Arc::clone(&state.kept),
            erasure: Arc::clone(&features.erasure),
            steady: running.steady,
            sizes: state.sizes.clone(),
            usage: running.usage.clone(),
            dropping: !running.dropping.is_empty() || state.has_sweeps,
            cluster: bootstrap
                .as_ref()
                .map(|bootstrap| bootstrap.cluster.clone()),
            bootstrapped: bootstrap.as_ref().map(|bootstrap| bootstrap.time),
            runs: state.system.engine().cloned(),
            queries: AtomicU64::new(0),
            entropy: engine.next_entropy(),
            logs: None,
        }
    }

    /// Whether a query that finds the same rows has the same outcome in both, for the same clients. The catalogue changes
    /// with every activation, flush and swap.
    #[hostd_planted::site("live-misses-swaps")]
    fn runs_queries_as(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.catalogue, &other.catalogue)
            && Arc::ptr_eq(&self.policy, &other.policy)
            && Arc::ptr_eq(&self.limits, &other.limits)
            && self.dates == other.dates
            && self.cluster_version() == other.cluster_version()
    }

    /// The last entry that this view includes.
    pub fn position(&self) -> Option<Position> {
        self.position
    }

    /// Time of the last command that this view includes.
    pub fn time(&self) -> TimeNs {
        self.time
    }

    /// What turns the cluster's time into dates.
    pub fn dates(&self) -> &Dates {
        &self.dates
    }

    /// The date of a time of the cluster's clock, in nanoseconds since the Unix epoch. It uses the correction of now for
    /// all times, so what happened an hour ago is dated an hour ago even if dates were wrong then.
    pub fn date(&self, time: TimeNs) -> TimeNs {
        self.schema_dates().date(time)
    }

    /// The same correction, for values that have a type.
    pub fn schema_dates(&self) -> hostd_schema::Dates {
        hostd_schema::Dates(self.dates.correction_at(self.time))
    }

    /// The cluster's identity, once it is bootstrapped.
    pub fn cluster(&self) -> Option<&str> {
        self.cluster.as_deref()
    }

    /// Time of the cluster's first command.
    pub fn bootstrapped(&self) -> Option<TimeNs> {
        self.bootstrapped
    }

    /// The engine in force, once the cluster is bootstrapped.
    pub fn runs(&self) -> Option<&EngineIdentity> {
        self.runs.as_deref()
    }

    /// The engines that this node supports, oldest first.
    pub fn honours(&self) -> &[EngineIdentity] {
        self.engine.honours()
    }

    /// Whether a plugin would be refused, because it needs a newer cluster version than the one in force.
    pub fn needs_newer_cluster_version(&self, plugin: &Plugin) -> bool {
        self.runs()
            .is_some_and(|runs| !self.engine.accepts(plugin, runs.rules))
    }

    /// Limits in force.
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Who may do what.
    pub fn policy(&self) -> &Arc<Policy> {
        &self.policy
    }

    /// The cluster version in force; 0 before the cluster is bootstrapped.
    pub fn cluster_version(&self) -> u32 {
        self.runs().map_or(0, |runs| runs.rules)
    }

    /// Checks the access rules for a call. One with a wrong number of arguments passes, because it is not clear which of
    /// these are keys. It is refused for its arity later.
    pub fn authorize(
        &self,
        identity: &str,
        spec: &CommandSpec,
        arguments: &[ByteBuf],
    ) -> Result<(), Rejection> {
        if policy::is_unrestricted(&self.policy, identity)
            || spec.check_arity(arguments.len()).is_err()
        {
            return Ok(());
        }
        policy::judge_call(
            &self.policy,
            self.cluster_version(),
            identity,
            spec,
            arguments,
        )
    }

    /// Refuses a new rule that opens the plugin `secrets` together with another. If `secrets` is new among `plugins`, which are
    /// about to be installed, also refuses such of `rules` that are in force.
    pub fn check_reach(
        &self,
        rules: impl Iterator<Item = Rule>,
        plugins: &[&Schema],
    ) -> Result<(), String> {
        let catalogue = self.catalogue();
        let mut schemas = plugins.to_vec();
        schemas.retain(|it| catalogue.schema(&it.name).is_none());
        let brings_secrets = schemas.iter().any(|it| it.name == policy::SECRETS);
        schemas.extend(catalogue.installed().map(|it| &**it.plugin.schema()));
        rules
            .filter(|_| self.cluster_version() >= VERSION_PLUGIN_RULES)
            .filter(|rule| brings_secrets || !self.policy.has(rule))
            .try_for_each(|rule| policy::check_scope(&rule, &schemas))
    }

    /// The plugins.
    pub fn catalogue(&self) -> &Catalogue {
        &self.catalogue
    }

    /// Every plugin's description, sorted by name.
    pub fn descriptions(&self) -> Vec<PluginDescription> {
        self.catalogue
            .plugins()
            .map(|(description, _)| description.clone())
            .collect()
    }

    /// Whether there is work for [`hostd_protocol::Command::Work`].
    pub fn has_work(&self) -> bool {
        let migrates = self.migrations.values().any(|it| !it.row.awaits_verdict());
        self.dropping || migrates || self.timers().sweeps_timers()
    }

    /// The bytes of a component that is kept or uploaded.
    pub fn component(&self, digest: &[u8; 32]) -> Result<Option<Arc<[u8]>>, Fault> {
        uploads::component(&self.layers, digest)
    }

    /// When the first timer can fire: when it is due, or when its backoff ends.
    pub fn next_timer(&self) -> Option<TimeNs> {
        self.next_timer
    }

    /// Finds a command and checks what can be checked without running it. A write that passes can still be refused
    /// when it is applied, because the plugins may have changed.
    pub fn resolve(
        &self,
        plugin: Option<&str>,
        command: &str,
        arguments: &[ByteBuf],
    ) -> Result<&CommandDescription, Rejection> {
        let target = self.catalogue.resolve(plugin, command)?;
        target.check_arguments(arguments, self.cluster_version())?;
        target.spec.check_body(arguments)?;
        Ok(target.description())
    }

    /// Whether a command is a call that only reads. A call with a session or an idempotency key does not, because its
    /// outcome is remembered.
    pub fn only_reads(&self, command: &Command) -> bool {
        let Command::Call {
            plugin,
            command,
            once: None,
            ..
        } = command
        else {
            return false;
        };
        let target = self.catalogue.resolve(plugin.as_deref(), command);
        target.is_ok_and(|target| target.description().access == Access::Read)
    }

    /// What this node's store holds and has done.
    pub fn store_metrics(&self) -> crate::StoreMetrics {
        self.layers.base.metrics()
    }

    /// Whether a restart would probably read more than so many bytes of the state, to replay the entries since the last
    /// checkpoint.
    pub fn replay_reads_over(&self, bytes: u64) -> bool {
        self.layers.replay_reads_over(bytes)
    }

    /// Size of the changes since the last checkpoint.
    pub fn overlay_bytes(&self) -> u64 {
        self.layers.overlay_bytes()
    }
}
