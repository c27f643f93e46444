//! A running node: starts its parts, connects them, and stops them in order. It must not know how its parts work.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hostd_backup::CLONE_FILE;
use hostd_gateway::{
    Authenticator as _, Caller, Catalogue as _, Gateway, Limits, Listeners, Settings, Submission,
};
use hostd_outbox::{Dispatcher, HttpTransport, Offline, Transport};
use hostd_pki::CurrentCredentials;
use hostd_protocol::migration::{MigrationChange, UpgradeOptions};
use hostd_protocol::{
    Call, CallError, Consistency, Failure, FailureCode, NodeId, PluginChange, Rejection,
    RejectionCode, Reply, UPLOAD_CHUNK_BYTES,
};
use hostd_replica::{Backup, JOURNAL_FILE, WriterMode};
use hostd_schema::ResolvedCall;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::certificates::{self, Upkeep};
use crate::config::{Config, ExtendedConfig};
use crate::data_dir::{self, DataDir};
use crate::environment::{self, Environment};
use crate::memory::{self, Budget};
use crate::plugins::PluginFile;
use crate::readiness::Readiness;
use crate::reload::{Hangup, Reload};
use crate::service::{ReadSink, RefusalSink, Service, Serving};
use crate::start_error::StartError;
use crate::starting::Progress;
use crate::webhook_secrets;
use crate::{
    backup, endpoint_secrets, enroll, peers, plugins, policy, readiness, recover, replication,
    restore,
};

/// How long a node that stops waits for its checkpoint.
const STOP_CHECKPOINT: Duration = Duration::from_secs(2);

/// How long a node that stops waits for its backup, before the handover and again after the last request.
const STOP_BACKUP: Duration = Duration::from_secs(2);

/// How long a node that stops waits for another one to take over leadership, and again for requests under way.
const STOP_GRACE: Duration = Duration::from_secs(5);

/// How long a node that starts tries to reach a majority before it looks again, and the pause between two attempts.
const SERVING_LOOK: Duration = Duration::from_secs(5);
const SERVING_PAUSE: Duration = Duration::from_millis(100);

/// See [`readiness::problem`]. On slow links, the election timeout counts.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(1);

/// How long an embedded call may take.
const CALL_TIMEOUT_MS: u32 = 10_000;

/// What a start can be given beside its [`Environment`].
#[derive(Default)]
pub(crate) struct Extras {
    /// For the requests of the outbox. `None`: HTTP, unless the node is simulated.
    pub(crate) transport: Option<Arc<dyn Transport>>,
    pub(crate) backup: Option<Backup>,
    pub(crate) reads: Option<ReadSink>,
    pub(crate) refusals: Option<RefusalSink>,
    /// The state is a private copy of another cluster's: see [`policy::take_over`].
    pub(crate) is_copy: bool,
    pub(crate) progress: Progress,
}

/// A running node. [`shutdown`](Self::shutdown) stops it in order. Dropping it works like a crash, which loses no data.
pub struct Node {
    id: NodeId,
    address: SocketAddr,
    site_address: Option<SocketAddr>,
    cluster: String,
    pub(crate) service: Service,
    gateway: Gateway,
    outbox: Dispatcher,
    /// The tasks that finish the start and sweep sites, and that of `--audit-every`.
    tasks: JoinSet<()>,
    pub(crate) replica: hostd_replica::Replica,
    endpoint: quinn::Endpoint,
    /// Reads certificates again when they change on disk.
    _reload: Option<Reload>,
    /// Renews certificates.
    _upkeep: Option<Upkeep>,
    /// Locked as long as the node runs.
    data: Option<DataDir>,
    /// It was started with `--peers`.
    has_peers: bool,
}

impl Node {
    /// Starts a node and returns once it belongs to a cluster that has its plugins.
    ///
    /// A node that joins waits for a member to answer, and says so in the log.
    // All async functions of a node are boxed, so that they are compiled once, and not again with each program and test.
    #[inline(never)]
    pub fn start(config: Config) -> BoxFuture<'static, Result<Self, StartError>> {
        Self::start_extended(config.into())
    }

    /// As [`Node::start`], with all settings.
    #[inline(never)]
    pub fn start_extended(config: ExtendedConfig) -> BoxFuture<'static, Result<Self, StartError>> {
        Self::start_with_progress(config, |_| {})
    }

    /// As [`Node::start_extended`]. While long work on the node's own files advances, `advanced` gets a line about it every few
    /// seconds.
    ///
    /// That work blocks the thread that polls the future. Reports and health checks need another thread of the runtime.
    pub fn start_with_progress(
        config: ExtendedConfig,
        advanced: impl Fn(&str) + Send + 'static,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Self::start_boxed(config, Box::new(advanced))
    }

    #[inline(never)]
    fn start_boxed(
        config: ExtendedConfig,
        advanced: Box<dyn Fn(&str) + Send>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async { Self::open(config, Progress::report(advanced)).await })
    }

    async fn open(mut config: ExtendedConfig, progress: Progress) -> Result<Self, StartError> {
        let hangup = Hangup::listen();
        let has_state = crate::data_dir::has_state(&config.data, config.node_id);
        config.check_addresses(has_state)?;
        for error in config.mistaken_secrets() {
            if config.restore.is_some() {
                return Err(error.into());
            }
            tracing::warn!("{error}");
        }
        endpoint_secrets::check(&config)?;
        webhook_secrets::check(&config)?;
        crate::browsers::check_providers(&config)?;
        memory::resolve(&mut config)?;
        let backup = backup::open(&config)?;
        let port = progress.open_port(&config);
        let engine = Arc::new(crate::engine::open(&config, &config.data)?);
        let files =
            plugins::load_with_progress(&engine, &config.plugins, has_state, &progress).await?;
        restore::check(&config, &progress)?;
        progress.wait("waiting for the clock to be set");
        certificates::until_clock_is_set().await;
        progress.wait("getting its certificate");
        enroll::enroll(&config).await?;
        let credentials = environment::credentials(&config)?;
        let data = DataDir::open(&config.data, config.node_id)?;
        let mut doors = match port.or_else(|| progress.open_port(&config)) {
            Some(port) => port.into_listeners(&credentials)?,
            None => Listeners::bind(config.listen, &credentials, config.require).await?,
        };
        let site_address = crate::browsers::open_site_port(&config, &mut doors)?;
        if let Some(address) = site_address {
            tracing::info!(%address, "sites are served on a port of their own");
        }
        let credentials = CurrentCredentials::from(credentials);
        let reload = Reload::start(&config, hangup, credentials.clone(), doors.clone());
        restore::restore(&config, &data, &engine, doors.quic.local_addr()?, &progress)?;
        let credentials_to_keep = credentials.clone();
        let start = async |config: &ExtendedConfig, data: &DataDir| {
            let (engine, credentials) = (Arc::clone(&engine), credentials.clone());
            progress.work("opening the state", &data.file(data_dir::STATE_FILE));
            let environment =
                Environment::of_system(config, engine, credentials, doors.clone(), data).await?;
            progress.work("replaying the log", &data.file(JOURNAL_FILE));
            let node = Box::pin(Self::start_with(
                config.clone(),
                files.clone(),
                environment,
                Extras {
                    backup: backup.clone(),
                    progress: progress.clone(),
                    is_copy: data.file(CLONE_FILE).exists(),
                    ..Extras::default()
                },
            ))
            .await?;
            if data.file(CLONE_FILE).exists() {
                std::fs::remove_file(data.file(CLONE_FILE))?;
            }
            recover::done(data);
            recover::remember_members(&node.replica, data);
            let upkeep = Upkeep::start(
                config.base.clone(),
                credentials_to_keep.clone(),
                node.replica.clone(),
            );
            Ok(Self {
                _upkeep: Some(upkeep),
                ..node
            })
        };
        let (base, data) = recover::leave_duplicate(config.base, data)?;
        config.base = recover::resume(base, &data)?;
        config.is_suspect = config.peers.is_some() && !recover::take_stop_note(&data);
        let mut started = start(&config, &data).await;
        if config.heals()
            && let Err(reason @ (StartError::State { .. } | StartError::Log { .. })) = &started
            && reason.calls_for_recovery()
        {
            // One read can return wrong bytes of a good file.
            tracing::warn!(%reason, "reading the files again, to confirm the damage");
            config.is_suspect = true;
            started = start(&config, &data).await;
        }
        let (started, data) = match started {
            Err(error) if config.heals() && StartError::calls_for_recovery(&error) => {
                let is_damaged = matches!(error, StartError::State { .. } | StartError::Log { .. });
                if is_damaged && !recover::was_only_voter(&data, config.node_id) {
                    let network = (&credentials, &doors.quic);
                    replication::until_replaceable(&config, data.path(), network, &progress)
                        .await?;
                }
                let (base, data) = recover::set_aside(config.base, data, &error)?;
                config.base = base;
                (start(&config, &data).await, data)
            }
            started => (started, data),
        };
        Ok(Self {
            site_address,
            _reload: Some(reload),
            data: Some(data),
            ..started?
        })
    }

    /// As [`Node::start`], with the given disk, network and clocks. It uses only the settings that concern the cluster.
    /// The environment's directory must have a directory `incoming`. A node without threads of its own ([`WriterMode::Task`])
    /// is a simulated one, and sends no requests of the outbox: see [`Node::start_with_transport`].
    #[inline(never)]
    pub fn start_on(
        config: &Config,
        files: Vec<PluginFile>,
        environment: Environment,
    ) -> BoxFuture<'_, Result<Self, StartError>> {
        Box::pin(Self::start_with(
            config.clone().into(),
            files,
            environment,
            Extras::default(),
        ))
    }

    /// As [`Node::start_on`], with the given transport for the requests of the outbox.
    #[inline(never)]
    pub fn start_with_transport(
        config: &Config,
        files: Vec<PluginFile>,
        environment: Environment,
        transport: Arc<dyn Transport>,
    ) -> BoxFuture<'_, Result<Self, StartError>> {
        Self::start_with_backup(config, files, environment, transport, None)
    }

    /// As [`Node::start_with_transport`], with a continuous backup to the given store.
    #[inline(never)]
    pub fn start_with_backup(
        config: &Config,
        files: Vec<PluginFile>,
        environment: Environment,
        transport: Arc<dyn Transport>,
        backup: Option<Backup>,
    ) -> BoxFuture<'_, Result<Self, StartError>> {
        Self::start_extended_on(config.clone().into(), files, environment, transport, backup)
    }

    /// As [`Node::start_with_backup`], with the settings since 0.4.0.
    #[inline(never)]
    pub fn start_extended_on(
        config: ExtendedConfig,
        files: Vec<PluginFile>,
        environment: Environment,
        transport: Arc<dyn Transport>,
        backup: Option<Backup>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(Self::start_with(
            config,
            files,
            environment,
            Extras {
                transport: Some(transport),
                backup,
                ..Extras::default()
            },
        ))
    }

    pub(crate) async fn start_with(
        config: ExtendedConfig,
        files: Vec<PluginFile>,
        environment: Environment,
        extras: Extras,
    ) -> Result<Self, StartError> {
        let config = &config;
        let transport = extras.transport.unwrap_or_else(|| match environment.mode {
            WriterMode::Thread => Arc::new(HttpTransport::from_env()),
            WriterMode::Task(_) => Arc::new(Offline),
        });
        let entropy = Arc::clone(&environment.entropy);
        let mode = environment.mode.clone();
        let (doors, audit) = (environment.doors.clone(), environment.audit.clone());
        let (current, room) = (
            environment.credentials.clone(),
            Arc::clone(&environment.room),
        );
        let endpoint = doors.quic.clone();
        let address = endpoint.local_addr()?;
        let credentials = environment.credentials.get();
        let cluster_name = credentials.cluster().unwrap_or_default().to_owned();
        let replica =
            replication::open(config, environment, address, extras.backup.clone()).await?;
        extras.progress.wait("waiting for other nodes");
        let was_empty = !replica.is_initialized();
        let was_held = replica.is_held();
        let may_heal = config.heals() && !was_empty;
        let mut outdated = None;
        if may_heal && !was_held {
            outdated = replication::outdated(config, &replica).await;
        }
        if let Some(outdated) = outdated.take_if(|it| is_decided(it)) {
            replica.shutdown().await;
            return Err(outdated);
        }
        if let Some(bound) = config.erase_after {
            replica.erase_after(bound);
        }
        let budget = Budget::of(config);
        budget.log();
        if let Some(backup) = &extras.backup {
            backup::log(backup);
        }
        let secrets = config.endpoint_secrets.clone();
        let outbox = Dispatcher::start(replica.clone(), transport, secrets, entropy);
        let mut service = Service::new(
            replica.clone(),
            config,
            audit,
            current,
            room,
            outbox.outbox(),
            &mode,
        );
        if let Some(sink) = extras.reads {
            service = service.with_read_sink(sink);
        }
        service.refusal_sink = extras.refusals;
        if extras.is_copy {
            service.serve(Serving::Nobody);
        }
        let peers = replica.clone();
        let gateway = Gateway::serve(
            doors,
            Settings {
                cluster: cluster_name,
                limits: Limits {
                    connections_max: crate::open_files::connections_max(),
                    memory_bytes_max: budget.clients,
                    ..Limits::default()
                },
                host_name: config.advertised_host().map(str::to_owned),
                redis_plugin: config.redis_plugin.clone(),
                cors: config.cors.clone(),
                proxies: config.proxies(),
                sites: config.sites.clone(),
            },
            service.clone(),
            Arc::new(move |id, connection| peers.accept_peer(id, connection)),
        );
        let examined = async {
            if was_held {
                // An admin can list the writes of a node that waits.
                if service.has_rules() && !extras.is_copy {
                    service.serve(Serving::Everybody);
                }
                replication::examine(config, &replica, None).await?;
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
            outbox.shutdown().await;
            gateway.shutdown(STOP_GRACE).await;
            replica.shutdown().await;
            return Err(error);
        }
        if may_heal && config.recover {
            tracing::info!("--recover: this node's data is good, so nothing is set aside");
        }
        let formed = async {
            let starts_cluster = replication::form(
                config,
                &replica,
                address,
                (extras.backup.as_ref(), &service.readiness),
            )
            .await?;
            service
                .readiness
                .wait_for("this node is waiting for a majority, or installing its plugins");
            // Before that, no rules of the machine apply, and features that need newer ones are refused.
            let cluster = replica.bootstrapped().await;
            if extras.is_copy {
                policy::take_over(&replica).await.map_err(|error| {
                    StartError::Fault(format!("cannot become the copy's admin: {error}"))
                })?;
            }
            policy::bootstrap(&service, &config.policy, starts_cluster).await?;
            let names = files.iter().map(|file| file.name().to_owned()).collect();
            plugins::install(&replica, files).await;
            service.plugin_files.get_or_init(|| names);
            Ok::<_, StartError>(cluster)
        };
        let cluster = tokio::select! {
            formed = formed => formed?,
            reason = replica.fault() => return Err(StartError::Fault(reason)),
        };
        let mut tasks = JoinSet::new();
        let has_origin = config.site_listen.is_some() || !config.sites.hosts.is_empty();
        tasks.spawn(service.clone().sweep_sites(has_origin));
        // Nothing asks a simulated node whether it is ready, unless the simulator plays an orchestrator.
        if matches!(mode, WriterMode::Thread) || config.peers.is_some() {
            tasks.spawn(finish_start(
                config.clone(),
                replica.clone(),
                service.readiness.clone(),
            ));
            // Only the nodes that have bootstrapped a cluster are in its first membership.
            let first = replica
                .membership()
                .borrow()
                .log_id()
                .is_some_and(|it| it.index() == 0);
            if let Some(backup) = extras.backup.filter(|_| was_empty && first) {
                tasks.spawn(peers::warn_of_archive(backup, cluster.clone()));
            }
            // A program that embeds a single node may probe it at once.
            if replica.is_leader() {
                drop(timeout(SERVING_LOOK, service.readiness.until_finished(|_| {})).await);
            }
        } else {
            service.readiness.finish();
        }
        if let Some(period) = config.audit_every {
            let regular = service.regular_audits.clone();
            tasks.spawn(regular.run(replica.clone(), mode, period));
        }
        Ok(Self {
            id: config.node_id,
            address,
            site_address: None,
            cluster,
            service,
            gateway,
            outbox,
            tasks,
            replica,
            endpoint,
            _reload: None,
            _upkeep: None,
            data: None,
            has_peers: config.peers.is_some(),
        })
    }

    /// This node's number.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// The address that this node listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The address of the port of `--site-listen`, if this node has opened one.
    pub fn site_address(&self) -> Option<SocketAddr> {
        self.site_address
    }

    /// The cluster's identity.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Calls a command as the client `principal` of this node. Writes go through the log, reads are linearizable.
    pub async fn call<A: AsRef<[u8]>>(
        &self,
        principal: &str,
        command: &str,
        arguments: impl IntoIterator<Item = A>,
    ) -> Result<Reply, CallError> {
        let arguments = arguments
            .into_iter()
            .map(|argument| argument.as_ref().to_vec().into())
            .collect();
        let call = Call {
            plugin: None,
            command: command.to_owned(),
            arguments,
            consistency: Consistency::Linearizable,
            once: None,
            timeout_ms: CALL_TIMEOUT_MS,
        };
        self.answer(principal, call).await
    }

    #[inline(never)]
    fn answer<'a>(
        &'a self,
        principal: &'a str,
        call: Call,
    ) -> BoxFuture<'a, Result<Reply, CallError>> {
        let nowhere = SocketAddr::from(([0, 0, 0, 0], 0));
        let caller = Caller::new(principal.into(), nowhere);
        Box::pin(async move {
            let command = self.service.resolve(None, &call.command);
            let calls = &mut [ResolvedCall { call, command }];
            let submitted = self.service.submit(calls, Submission::new(&caller)).await;
            match submitted.into_single() {
                // Embedding programs get every denial as a rejection.
                Err(CallError::Failed(denied)) if denied.code == FailureCode::PermissionDenied => {
                    Err(Rejection::new(RejectionCode::PermissionDenied, denied.message).into())
                }
                result => result,
            }
        })
    }

    /// Upgrades a plugin to this component, or installs it. `compiling` is called now and then while that takes long.
    pub(crate) async fn upgrade(
        &self,
        principal: &str,
        component: &[u8],
        options: UpgradeOptions,
        mut compiling: impl FnMut(),
    ) -> Result<Reply, CallError> {
        let digest = *blake3::hash(component).as_bytes();
        let deadline = || Instant::now() + Duration::from_millis(CALL_TIMEOUT_MS.into());
        for (number, piece) in component.chunks(UPLOAD_CHUNK_BYTES).enumerate() {
            let change = PluginChange::Upload {
                digest,
                total: component.len() as u64,
                offset: (number * UPLOAD_CHUNK_BYTES) as u64,
                bytes: piece.to_vec(),
            };
            self.service
                .change_plugins(principal, change, deadline())
                .await?;
        }
        let replace = true;
        loop {
            let result = if self.service.cluster_version(deadline()).await?
                < hostd_protocol::cluster_version::VERSION_ACCOUNTING
            {
                let change = PluginChange::Activate { digest, replace };
                self.service
                    .change_plugins(principal, change, deadline())
                    .await
            } else {
                let change = MigrationChange::activate(digest, replace, options);
                self.service
                    .change_migration(principal, change, deadline())
                    .await
            };
            match result {
                Err(error) if error.is_still_compiling() => compiling(),
                result => return result,
            }
        }
    }

    /// Waits until this node answers reads and writes: a majority follows a leader, and this node has applied all that was
    /// acknowledged before. A node that is meant to vote also waits until it does. `waiting` is told the reason whenever that
    /// changes.
    pub async fn until_serving(&self, mut waiting: impl FnMut(&str)) {
        self.service.readiness.until_finished(&mut waiting).await;
        let mut told = String::new();
        loop {
            let deadline = Instant::now() + SERVING_LOOK;
            let Err(failure) = self.replica.read_barrier(deadline).await else {
                return;
            };
            if failure.message != told {
                waiting(&failure.message);
                told = failure.message;
            }
            tokio::time::sleep(SERVING_PAUSE).await;
        }
    }

    /// Whether this node has finished its start, as `/readyz` requires: it has caught up, and votes if it is meant to.
    pub fn has_started(&self) -> bool {
        self.service.readiness.problem().is_none()
    }

    /// Logs it if RESP and HTTP are closed, or open to everybody who can connect. Call it after [`Node::until_serving`], when
    /// the node knows the access rules.
    pub fn log_access(&self) {
        let anonymous = self.service.anonymous();
        if let Some(reason) = anonymous.closed {
            tracing::info!("{reason}");
        } else if anonymous.is_local_only && anonymous.identity.is_some() {
            tracing::warn!(
                "every client that connects from this machine is an admin without a login, and so are the clients of a proxy \
                 or tunnel here that adds no forwarding header. Before you run one, set --public-url, and --auth or access rules"
            );
        }
    }

    /// Waits until this node has a fault, such as a disk error, and returns the reason. The node serves nothing that needs its disk
    /// from then on.
    pub async fn fault(&self) -> String {
        self.replica.fault().await
    }

    /// As [`Node::fault`], without a borrow of the node.
    pub fn fault_of(&self) -> impl Future<Output = String> + Send + 'static {
        self.replica.fault_of()
    }

    /// Makes a checkpoint on every node of the cluster, and waits until the leader has applied it. Does not borrow the node.
    pub fn checkpoint(&self) -> impl Future<Output = Result<(), Failure>> + Send + 'static {
        let replica = self.replica.clone();
        async move {
            let within = Duration::from_millis(CALL_TIMEOUT_MS.into());
            replica.checkpoint(Instant::now() + within).await.map(drop)
        }
    }

    /// Hands leadership over, finishes what is in flight, and stops.
    #[inline(never)]
    pub fn shutdown(self) -> BoxFuture<'static, ()> {
        Box::pin(self.stop())
    }

    async fn stop(mut self) {
        self.tasks.shutdown().await;
        self.outbox.shutdown().await;
        // Before the handover: if all nodes stop at once, there is no next leader to log it.
        self.replica.checkpoint_before_stop(STOP_CHECKPOINT).await;
        self.replica.archive_before_stop(STOP_BACKUP).await;
        self.replica.hand_over(STOP_GRACE).await;
        self.gateway.shutdown(STOP_GRACE).await;
        self.replica.archive_before_stop(STOP_BACKUP).await;
        self.service.audit.report_omitted();
        self.replica.shutdown().await;
        if let Some(data) = self.data.as_ref().filter(|_| self.has_peers) {
            recover::note_stop(data);
        }
        self.endpoint.close(0u32.into(), b"the node stops");
        let _ = timeout(Duration::from_secs(1), self.endpoint.wait_idle()).await;
    }
}

/// Whether an operator has chosen to give an outdated directory up, by restoring the cluster.
fn is_decided(outdated: &StartError) -> bool {
    matches!(outdated, StartError::Superseded { .. })
}

/// Waits until the cluster can rely on this node.
async fn finish_start(
    config: ExtendedConfig,
    replica: hostd_replica::Replica,
    readiness: Readiness,
) {
    while let Some(problem) =
        readiness::problem(&replica, config.election_timeout.max(CAUGHT_UP_WITHIN)).await
    {
        readiness.wait_for(&problem);
        // The others may have been down when this node started. One that has heard from a leader was removed on purpose.
        if config.peers.is_some()
            && replica.raft_info().last_contact_ms.is_none()
            && let Some(reason) = replication::outdated(&config, &replica).await
        {
            let reason =
                format!("{reason}. At its next start, it sets its data aside and joins again");
            return replica.give_up(reason).await;
        }
        tokio::time::sleep(SERVING_PAUSE).await;
    }
    policy::compare(replica.views().latest().policy(), &config.policy);
    readiness.finish();
}
