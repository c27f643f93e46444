//! Answers the requests of clients, for all frontends. It must not know protocols.
//!
//! Begin with `core/submit`, which admits, proposes and answers a call. The other modules are
//! features: each has its own state or none, and uses the core. `calls` settles passwords and
//! webhook deliveries in front of the core, `requests` dispatches everything that is not a call,
//! and `frontend` and `authentication` have the traits that the gateway calls.

mod authentication;
mod calls;
pub(crate) mod changes;
mod core;
mod deliveries;
pub(crate) mod deploy;
mod feed;
mod frontend;
mod invariants;
mod key_versions;
mod live;
pub(crate) mod migrations;
mod monitoring;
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

use std::sync::Arc;

use hostd_outbox::Outbox;
use hostd_pki::CurrentCredentials;
use hostd_replica::{MeasureDiskSpace, WriterMode};

use self::authentication::Authentication;
pub(crate) use self::core::gate::Serving;
pub(crate) use self::core::{Core, Read, ReadSink, RefusalSink};
use self::live::LiveQueries;
use self::monitoring::Monitoring;
use crate::certificates;
use crate::config::{NodeConfig, Redirect};
use crate::invariants::regular::RegularAudits;
use crate::memory::Budget;
use crate::passwords::Passwords;
use crate::readiness::Readiness;

/// The core with all features, as the gateway sees them. Cloning is cheap.
#[derive(Clone)]
pub(crate) struct Service {
    pub(crate) core: Arc<Core>,
    pub(crate) authentication: Authentication,
    pub(crate) monitoring: Monitoring,
    pub(crate) sites: sites::Sites,
    passwords: Passwords,
    live: LiveQueries,
    history: History,
    read_snapshots: read_snapshots::ReadSnapshots,
    auditor: invariants::Auditor,
    row_writer: write_rows::RowWriter,
    table_counter: sizes::TableCounter,
    redirect: Option<Redirect>,
}

/// What reads this node's log and checkpoints. Cloning is cheap.
#[derive(Clone)]
struct History {
    past: hostd_replay::NodePast,
    replays: hostd_backup::Replays,
    snapshots: hostd_backup::Snapshots,
    verification: hostd_verify::Verification,
}

impl Service {
    pub(crate) fn new(
        core: Core,
        config: &NodeConfig,
        credentials: CurrentCredentials,
        room: MeasureDiskSpace,
        outbox: Outbox,
        mode: &WriterMode,
    ) -> Self {
        let (replica, budget) = (&core.replica, Budget::of(config));
        let authentication = Authentication::new(replica, config, mode);
        let warner = certificates::warner(
            config,
            credentials.clone(),
            authentication.end_users.clone(),
            authentication.untrusted_proxy.clone(),
        );
        let (shed, id) = (core.tracer.shed.clone(), config.node_id);
        replica.answer_warnings(Arc::new(move || {
            warner().into_iter().chain(shed.warning(id)).collect()
        }));
        let replays = hostd_backup::Replays::new(replica);
        Self {
            monitoring: Monitoring {
                readiness: Readiness::default(),
                regular_audits: RegularAudits::default(),
                credentials,
                end_users: authentication.end_users.clone(),
                room,
                outbox,
                memory_bytes: budget.total,
            },
            authentication,
            sites: sites::Sites::default(),
            passwords: Passwords::new(mode.clone()),
            live: LiveQueries::new(replica.views(), budget.live),
            history: History {
                past: hostd_replay::NodePast::default(),
                snapshots: hostd_backup::Snapshots::new(replica, &replays),
                verification: hostd_verify::Verification::new(replica),
                replays,
            },
            read_snapshots: read_snapshots::ReadSnapshots::default(),
            auditor: invariants::Auditor::default(),
            row_writer: write_rows::RowWriter::default(),
            table_counter: sizes::TableCounter::default(),
            redirect: config.redis.redirect,
            core: Arc::new(core),
        }
    }
}
