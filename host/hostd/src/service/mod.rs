//! Answers the requests of clients, for all frontends. Begin with `submit`, which every call passes. `requests` has all other
//! requests, and `frontend` the traits that the gateway calls. It must not know protocols.

mod changes;
mod core;
mod deploy;
mod feed;
mod frontend;
mod invariants;
mod key_versions;
mod live;
mod migrations;
mod outbox;
mod passwords;
mod plugin_logs;
mod read_snapshots;
mod requests;
mod settings;
mod sites;
mod sizes;
mod tables;
mod timers;
mod write_rows;
mod zones;

use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hostd_gateway::Caller;
use hostd_machine::{Fault, View, Views};
use hostd_outbox::Outbox;
use hostd_pki::CurrentCredentials;
use hostd_protocol::{Call, CallError, Command, Failure, FailureCode, Outcome, Reply};
use hostd_replica::{MeasureDiskSpace, Replica, WriterMode};
use tokio::time::{Instant, timeout};

use self::core::{lanes, query, sessions, shedding};
use self::live::LiveQueries;
use crate::access::{Logins, check_caller};
use crate::audit::AuditLog;
use crate::certificates;
use crate::config::{NodeConfig, Redirect};
use crate::end_users::EndUsers;
use crate::enroll::Issuer;
use crate::invariants::regular::RegularAudits;
use crate::memory::Budget;
use crate::metrics::Calls;
use crate::plugin_logins::PluginLogins;
use crate::readiness::Readiness;
use crate::untrusted_proxy::UntrustedProxy;
use crate::visibility::Visibility;
use crate::webhook_secrets::WebhookSecrets;

/// The longest that a client may ask a node to try.
const TIMEOUT_MAX: Duration = Duration::from_mins(1);

/// Time limit of a request that brings none.
const TIMEOUT: Duration = Duration::from_secs(10);

/// How long a request is held while this node is about to become a member.
const JOIN_TIMEOUT: Duration = Duration::from_secs(3);

/// Answers requests. Cloning is cheap.
#[derive(Clone)]
pub(crate) struct Service {
    replica: Replica,
    views: Views,
    open_reads: bool,
    redirect: Option<Redirect>,
    /// This node has caught up with the leader since its start.
    caught_up: Arc<AtomicBool>,
    logins: Logins,
    pub(crate) end_users: EndUsers,
    plugin_logins: PluginLogins,
    webhook_secrets: WebhookSecrets,
    visibility: Visibility,
    untrusted_proxy: UntrustedProxy,
    issuer: Issuer,
    credentials: CurrentCredentials,
    room: MeasureDiskSpace,
    pub(crate) audit: AuditLog,
    pub(crate) readiness: Readiness,
    /// The names of the plugins in `--plugin`, once the node has tried to install them.
    pub(crate) plugin_files: Arc<OnceLock<Vec<String>>>,
    /// A [`Serving`].
    serving: Arc<AtomicU8>,
    lanes: lanes::Lanes,
    shed: shedding::Shed,
    /// A request that takes this long leaves a trace.
    slow_request: Duration,
    past: hostd_replay::NodePast,
    replays: hostd_backup::Replays,
    snapshots: hostd_backup::Snapshots,
    verification: hostd_verify::Verification,
    read_snapshots: read_snapshots::ReadSnapshots,
    /// The batch of an import after the one that this node has last proposed.
    next_batch: tokio::sync::watch::Sender<Option<hostd_protocol::rows::write::Step>>,
    /// Held while the rows of tables are counted.
    counting: Arc<tokio::sync::Mutex<()>>,
    /// Held during a step of a client's audit, so that all of them share one core.
    auditing: Arc<tokio::sync::Mutex<()>>,
    pub(crate) regular_audits: RegularAudits,
    live: LiveQueries,
    /// The budget of `--memory`.
    memory_bytes: usize,
    calls: Calls,
    outbox: Outbox,
    passwords: crate::passwords::Passwords,
    sessions: Arc<sessions::Sessions>,
    sites: sites::Cache,
    /// Is told of each read, for `hostd dev`.
    read_sink: Option<ReadSink>,
    pub(crate) refusal_sink: Option<RefusalSink>,
}

/// The clients that a node serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Serving {
    /// None: the cluster gets the access rules of `--policy` in a moment.
    Nobody,
    /// Only one that makes the cluster's first access rule.
    WhoMakesRules,
    Everybody,
}

/// Is called for each read, and for each subscriber whenever its live query has a result.
pub(crate) type ReadSink = Arc<dyn Fn(&Read<'_>) + Send + Sync>;

/// A read that has run.
pub(crate) struct Read<'a> {
    pub(crate) caller: &'a hostd_gateway::Caller,
    pub(crate) call: &'a Call,
    pub(crate) outcome: &'a Outcome,
    pub(crate) fuel: u64,
    /// The state and the time that it has seen, or slightly later ones.
    pub(crate) view: &'a View,
    pub(crate) time: hostd_protocol::TimeNs,
    pub(crate) is_live: bool,
}

/// Gets each call that is refused before it runs, with the identity of its caller.
pub(crate) type RefusalSink = fn(&str, &hostd_schema::ResolvedCall, &View);

impl Service {
    pub(crate) fn new(
        replica: Replica,
        config: &NodeConfig,
        audit: AuditLog,
        credentials: CurrentCredentials,
        room: MeasureDiskSpace,
        outbox: Outbox,
        mode: &WriterMode,
    ) -> Self {
        let webhook_secrets = WebhookSecrets::new(config, mode.clone());
        let passwords = crate::passwords::Passwords::new(mode.clone());
        let budget = Budget::of(config);
        let views = replica.views();
        let issuer = Issuer::open(&replica, config);
        let lanes = lanes::Lanes::new();
        replica.answer_reads(query::pipelined_reader(lanes.clone(), budget.pipelines));
        let end_users = EndUsers::start(config.access.all_jwt_providers(), &replica);
        let untrusted_proxy = UntrustedProxy::default();
        let warner = certificates::warner(
            config,
            credentials.clone(),
            end_users.clone(),
            untrusted_proxy.clone(),
        );
        let shed = shedding::Shed::default();
        let (counted, id) = (shed.clone(), config.node_id);
        replica.answer_warnings(Arc::new(move || {
            warner().into_iter().chain(counted.warning(id)).collect()
        }));
        let replays = hostd_backup::Replays::new(&replica);
        let snapshots = hostd_backup::Snapshots::new(&replica, &replays);
        let verification = hostd_verify::Verification::new(&replica);
        Self {
            plugin_logins: PluginLogins::new(config, &replica),
            replica,
            live: LiveQueries::new(views.clone(), budget.live),
            memory_bytes: budget.total,
            views,
            open_reads: config.open_reads,
            caught_up: Arc::default(),
            logins: Logins::new(config),
            end_users,
            webhook_secrets,
            sites: sites::Cache::default(),
            visibility: Visibility::new(config),
            untrusted_proxy,
            issuer,
            credentials,
            room,
            audit,
            readiness: Readiness::default(),
            plugin_files: Arc::default(),
            serving: Arc::new(AtomicU8::new(if config.access.policy.is_empty() {
                Serving::Everybody as u8
            } else {
                Serving::Nobody as u8
            })),
            redirect: config.redis.redirect,
            lanes,
            shed,
            slow_request: config
                .plugins
                .slow_request
                .unwrap_or(crate::config::plugins::SLOW_REQUEST),
            past: hostd_replay::NodePast::default(),
            replays,
            snapshots,
            verification,
            read_snapshots: read_snapshots::ReadSnapshots::default(),
            next_batch: tokio::sync::watch::Sender::new(None),
            counting: Arc::default(),
            auditing: Arc::default(),
            regular_audits: RegularAudits::default(),
            calls: Calls::default(),
            outbox,
            passwords,
            sessions: Arc::default(),
            read_sink: None,
            refusal_sink: None,
        }
    }

    /// Sets which clients this node serves from now on. Returns whether that changes anything.
    pub(crate) fn serve(&self, serving: Serving) -> bool {
        self.serving.swap(serving as u8, Ordering::AcqRel) != serving as u8
    }

    /// Passes each read to `sink`, too.
    pub(crate) fn with_read_sink(self, sink: ReadSink) -> Self {
        Self {
            read_sink: Some(sink),
            ..self
        }
    }

    /// The state with every write that was answered before now.
    async fn current_view(&self) -> Result<Arc<View>, Failure> {
        self.replica.read_barrier(Instant::now() + TIMEOUT).await?;
        Ok(self.views.latest())
    }

    /// Runs a command through the log, within the default time limit.
    async fn run_command(&self, command: Command) -> Result<Reply, CallError> {
        let deadline = Instant::now() + TIMEOUT;
        Ok(self.replica.write(command, deadline).await??)
    }

    fn refuse_while_quarantined(&self) -> Result<(), Failure> {
        if self.replica.quarantined() {
            return Err(hostd_replica::quarantined());
        }
        Ok(())
    }

    fn serving(&self) -> Serving {
        match self.serving.load(Ordering::Acquire) {
            0 => Serving::Nobody,
            1 => Serving::WhoMakesRules,
            _ => Serving::Everybody,
        }
    }

    /// Waits up to three seconds until this node answers reads and writes, because a node that starts or joins becomes a member
    /// soon, or learns that it is none any more.
    pub(crate) async fn until_open(&self) -> Result<(), CallError> {
        if !self.replica.has_joined()
            || self.replica.check_served().is_err()
            || !self.replica.has_asked_for_removal()
        {
            let open = async {
                self.replica.until_asked_for_removal().await;
                if self.replica.has_joined() || self.replica.until_joined().await.is_ok() {
                    self.replica.until_served().await;
                }
            };
            // If this fails, the error below says why.
            drop(Box::pin(timeout(JOIN_TIMEOUT, open)).await);
        }
        self.refuse_while_closed()
    }

    /// A node that starts may be about to install a plugin that it lacks. Its client must try
    /// again then, and not end because there is no such plugin.
    fn refuse_while_installing(&self, plugin: &str) -> Result<(), CallError> {
        let is_unknown = || {
            let (view, plugin) = (self.replica.views().latest(), plugin.to_ascii_lowercase());
            view.watches().database_count(&plugin).is_none()
        };
        if self.plugin_files.get().is_none() && is_unknown() {
            let message = "this node is still installing its plugins: try again";
            return Err(failure(FailureCode::NoLeader, message));
        }
        Ok(())
    }

    /// Refuses reads and writes while this node is not a member, so that it has old data or none, while it has a cluster version
    /// that it does not serve, and while access rules are missing that the cluster must have.
    #[hostd_planted::site("serve-old-version", "serve-removed")]
    pub(crate) fn refuse_while_closed(&self) -> Result<(), CallError> {
        if !self.replica.has_joined() {
            return Err(failure(
                FailureCode::NoLeader,
                "this node is not a member of the cluster yet, so it answers no reads or writes: ask another \
                 node. The log of this node says what it waits for",
            ));
        }
        self.replica.check_not_removed()?;
        self.replica.check_served()?;
        self.refuse_while_unguarded()
    }

    /// Refuses everything while access rules are missing that the cluster must have.
    fn refuse_while_unguarded(&self) -> Result<(), CallError> {
        if self.serving() == Serving::Everybody {
            return Ok(());
        }
        if self.serving() == Serving::WhoMakesRules {
            return Err(failure(
                FailureCode::PermissionDenied,
                "this node was started with --policy, and the cluster has no access rules: make them with \
                 `hostctl policy allow --file FILE`",
            ));
        }
        Err(failure(
            FailureCode::NoLeader,
            "the cluster is being set up; try again in a moment",
        ))
    }

    /// Checks on the present state that a client's certificate or secret is still valid, and has rights.
    pub(crate) fn check_credential(&self, caller: &Caller) -> Result<(), Failure> {
        if caller.credential.is_none() {
            return Ok(());
        }
        check_caller(&self.views.latest(), caller)
    }
}

/// How long this node tries, if the client asks for so many milliseconds.
fn timeout_of(timeout_ms: u32) -> Duration {
    Duration::from_millis(timeout_ms.into()).min(TIMEOUT_MAX)
}

fn failure(code: FailureCode, message: &str) -> CallError {
    Failure::new(code, message).into()
}

/// Logs a fault of the state, and returns the error for the client.
fn unreadable(fault: Fault, what: &str) -> CallError {
    tracing::error!(%fault, "{what}");
    failure(
        FailureCode::Fault,
        "this node cannot read its data; ask another one",
    )
}
