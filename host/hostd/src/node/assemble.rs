//! Connects the parts of a node in its environment, and makes it a member of its cluster.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hostd_gateway::{Gateway, Limits, Listeners, Settings};
use hostd_outbox::{Dispatcher, HttpTransport, Offline, Transport};
use hostd_pki::CurrentCredentials;
use hostd_replica::{Backup, Replica, WriterMode};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::config::{ConfigError, NodeConfig};
use crate::environment::Environment;
use crate::memory::Budget;
use crate::plugins::{Installation, PluginFile};
use crate::readiness::Readiness;
use crate::service::{Core, ReadSink, RefusalSink, Service, Serving};
use crate::start_error::StartError;
use crate::starting::Progress;
use crate::{backup, issuers, plugins, policy, readiness, replication};

use super::{Node, SERVING_LOOK, SERVING_PAUSE, STOP_GRACE};

/// See [`readiness::problem`]. On slow links, the election timeout counts.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(1);

/// What a start can be given beside its [`Environment`].
#[derive(Clone, Default)]
pub(crate) struct Extras {
    /// For the requests of the outbox. `None`: HTTP, unless the node is simulated.
    pub(crate) transport: Option<Arc<dyn Transport>>,
    pub(crate) backup: Option<Backup>,
    pub(crate) reads: Option<ReadSink>,
    pub(crate) refusals: Option<RefusalSink>,
    /// The state is a private copy of another cluster's: see [`policy::take_over`].
    pub(crate) is_copy: bool,
    /// See [`policy::LAST_FILE`]. A simulated node has none.
    pub(crate) last_policy: Option<PathBuf>,
    pub(crate) progress: Progress,
}

pub(super) async fn assemble(
    config: NodeConfig,
    files: Vec<PluginFile>,
    environment: Environment,
    extras: Extras,
) -> Result<Node, StartError> {
    let (config, mode) = (&config, environment.mode.clone());
    let parts = Parts::of(&environment);
    let address = parts.listeners.quic.local_addr()?;
    let replica = replication::open(config, environment, address, extras.backup.clone()).await?;
    extras.progress.wait("waiting for other nodes");
    let (was_empty, was_held) = (!replica.is_initialized(), replica.is_held());
    let may_heal = config.heals() && !was_empty;
    let mut outdated = None;
    if may_heal && !was_held {
        outdated = replication::outdated(config, &replica).await;
    }
    if let Some(outdated) = outdated.take_if(|it| is_decided(it)) {
        replica.shutdown().await;
        return Err(outdated);
    }
    let mut node = parts.serve(config, &replica, address, &files, &extras);
    let examined = async {
        if was_held {
            node.until_released(config, extras.is_copy).await?;
            if may_heal {
                outdated = replication::outdated(config, &replica).await;
            }
        }
        match outdated {
            Some(outdated) if is_decided(&outdated) => Err(outdated),
            outdated => replication::examine(config, &replica, outdated).await,
        }
    };
    let examined = tokio::select! {
        biased;
        examined = examined => examined,
        reason = replica.fault() => return Err(StartError::Fault(reason)),
    };
    if let Err(error) = examined {
        // The port and the files are free for a start with an empty directory.
        node.outbox.shutdown().await;
        node.gateway.shutdown(STOP_GRACE).await;
        replica.shutdown().await;
        return Err(error);
    }
    if may_heal && config.cluster.recover {
        tracing::info!("--recover: this node's data is good, so nothing is set aside");
    }
    node.cluster = tokio::select! {
        cluster = node.join(config, files, &extras) => cluster?,
        reason = replica.fault() => return Err(StartError::Fault(reason)),
    };
    node.start_tasks(config, mode).await;
    Ok(node)
}

/// What the node's other parts need of the environment that the replica takes.
struct Parts {
    listeners: Listeners,
    credentials: CurrentCredentials,
    audit: crate::AuditLog,
    entropy: hostd_replica::Entropy,
    room: hostd_replica::MeasureDiskSpace,
    mode: WriterMode,
}

impl Parts {
    fn of(environment: &Environment) -> Self {
        Self {
            listeners: environment.doors.clone(),
            credentials: environment.credentials.clone(),
            audit: environment.audit.clone(),
            entropy: Arc::clone(&environment.entropy),
            room: Arc::clone(&environment.room),
            mode: environment.mode.clone(),
        }
    }

    /// Starts the outbox, the service and the gateway. The node knows no cluster yet.
    fn serve(
        self,
        config: &NodeConfig,
        replica: &Replica,
        address: SocketAddr,
        files: &[PluginFile],
        extras: &Extras,
    ) -> Node {
        let traces = self.audit.traces.clone();
        replica.keep_traces(Arc::new(move |task| traces.begin(task)));
        if let Some(bound) = config.backup.erase_after {
            replica.erase_after(bound);
        }
        let budget = Budget::of(config);
        budget.log();
        if let Some(backup) = &extras.backup {
            backup::log(backup);
        }
        let transport = extras.transport.clone().unwrap_or_else(|| match self.mode {
            WriterMode::Thread => Arc::new(HttpTransport::from_env()),
            WriterMode::Task(_) => Arc::new(Offline),
        });
        let secrets = config.plugins.endpoint_secrets.clone();
        let outbox = Dispatcher::start(replica.clone(), transport, secrets, self.entropy);
        let settings = Settings {
            cluster: self
                .credentials
                .get()
                .cluster()
                .unwrap_or_default()
                .to_owned(),
            limits: Limits {
                connections_max: crate::open_files::connections_max(),
                memory_bytes_max: budget.clients,
                ..Limits::default()
            },
            host_name: config.advertised_host().map(str::to_owned),
            redis_plugin: config.redis.plugin.clone(),
            cors: config.web.cors.clone(),
            proxies: config.web.proxies(),
            sites: config.web.sites.clone(),
        };
        let mut core = Core::new(replica.clone(), config, self.audit, Installation::of(files));
        (core.read_sink, core.refusal_sink) = (extras.reads.clone(), extras.refusals);
        if extras.is_copy {
            core.gate.serve(Serving::Nobody);
        }
        let service = Service::new(
            core,
            config,
            self.credentials,
            self.room,
            outbox.outbox(),
            &self.mode,
        );
        let (endpoint, peers) = (self.listeners.quic.clone(), replica.clone());
        let peers = Arc::new(move |id, connection| peers.accept_peer(id, connection));
        Node {
            id: config.node_id,
            address,
            site_address: None,
            cluster: String::new(),
            gateway: Gateway::serve(self.listeners, settings, service.clone(), peers),
            service,
            outbox,
            tasks: JoinSet::new(),
            replica: replica.clone(),
            endpoint,
            _reload: None,
            _upkeep: None,
            data: None,
            has_peers: config.cluster.peers.is_some(),
        }
    }
}

impl Node {
    /// Waits until a held node knows that its directory may serve.
    async fn until_released(&self, config: &NodeConfig, is_copy: bool) -> Result<(), StartError> {
        // An admin can list the writes of a node that waits.
        if self.service.core.has_rules() && !is_copy {
            self.service.core.gate.serve(Serving::Everybody);
        }
        replication::examine(config, &self.replica, None).await
    }

    /// Starts a cluster or joins one, and gives it this node's access rules and plugins. Returns its identity.
    async fn join(
        &self,
        config: &NodeConfig,
        files: Vec<PluginFile>,
        extras: &Extras,
    ) -> Result<String, StartError> {
        let (replica, service) = (&self.replica, &self.service);
        let starts_cluster = replication::form(
            config,
            replica,
            self.address,
            (extras.backup.as_ref(), &service.monitoring.readiness),
        )
        .await?;
        service
            .monitoring
            .readiness
            .wait_for("this node is waiting for a majority, or installing its plugins");
        let cluster = replica.bootstrapped().await;
        if extras.is_copy {
            policy::take_over(replica).await.map_err(|error| {
                StartError::Fault(format!("cannot become the copy's admin: {error}"))
            })?;
        }
        issuers::record(replica, &config.access).await?;
        service.authentication.end_users.set_admitted(true);
        policy::bootstrap(&service.core, &config.access.policy, starts_cluster).await?;
        if let Some(last) = &extras.last_policy {
            policy::apply_changes(&service.core, &config.access.policy, last).await?;
        }
        let view = replica.views().latest();
        // A plugin that was removed is not installed again.
        let is_new = |file: &&PluginFile| plugins::find(&view, file.name()).is_none();
        let schemas: Vec<_> = files
            .iter()
            .filter(is_new)
            .map(PluginFile::schema)
            .collect();
        view.check_reach(view.policy().lines(), &schemas)
            .map_err(|reason| {
                ConfigError::flag(
                    "--plugin",
                    format!("{reason}. Until then, start without the plugin secrets"),
                )
            })?;
        drop(view);
        service.core.gate.serve(Serving::Everybody);
        plugins::install(replica, files).await;
        service.core.gate.installation.end();
        Ok(cluster)
    }

    async fn start_tasks(&mut self, config: &NodeConfig, mode: WriterMode) {
        let (tasks, replica, service) = (&mut self.tasks, &self.replica, &self.service);
        let has_origin = config.web.site_listen.is_some() || !config.web.sites.hosts.is_empty();
        tasks.spawn(
            service
                .sites
                .clone()
                .sweep(Arc::clone(&service.core), has_origin),
        );
        if !config.access.all_jwt_providers().is_empty() {
            let (replica, access) = (replica.clone(), config.access.clone());
            let end_users = service.authentication.end_users.clone();
            tasks.spawn(async move {
                // To stop instead could take the cluster's majority.
                if let Err(error) = issuers::record_after_upgrade(&replica, &access).await {
                    tracing::error!("this node accepts no tokens of end users any more: {error}");
                    end_users.set_admitted(false);
                }
            });
        }
        // Nothing asks a simulated node whether it is ready, unless the simulator plays an orchestrator.
        if matches!(mode, WriterMode::Thread) || config.cluster.peers.is_some() {
            tasks.spawn(finish_start(
                config.clone(),
                replica.clone(),
                service.monitoring.readiness.clone(),
            ));
            // A program that embeds a single node may probe it at once.
            if replica.is_leader() {
                drop(
                    timeout(
                        SERVING_LOOK,
                        service.monitoring.readiness.until_finished(|_| {}),
                    )
                    .await,
                );
            }
        } else {
            service.monitoring.readiness.finish();
        }
        if let Some(period) = config.plugins.audit_every {
            let regular = service.monitoring.regular_audits.clone();
            tasks.spawn(regular.run(replica.clone(), mode, period));
        }
    }
}

/// Whether an operator has chosen to give an outdated directory up, by restoring the cluster.
fn is_decided(outdated: &StartError) -> bool {
    matches!(outdated, StartError::Superseded { .. })
}

/// Waits until the cluster can rely on this node.
async fn finish_start(config: NodeConfig, replica: Replica, readiness: Readiness) {
    while let Some(problem) = readiness::problem(
        &replica,
        config.cluster.election_timeout.max(CAUGHT_UP_WITHIN),
    )
    .await
    {
        readiness.wait_for(&problem);
        // The others may have been down when this node started. One that has heard from a leader was removed on purpose.
        if config.cluster.peers.is_some()
            && replica.raft_info().last_contact_ms.is_none()
            && let Some(reason) = replication::outdated(&config, &replica).await
        {
            let reason =
                format!("{reason}. At its next start, it sets its data aside and joins again");
            return replica.give_up(reason).await;
        }
        tokio::time::sleep(SERVING_PAUSE).await;
    }
    policy::compare(replica.views().latest().policy(), &config.access.policy);
    readiness.finish();
}
