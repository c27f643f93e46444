//! Everything that a node takes from the machine it runs on: disk, network, clocks, entropy. A simulator passes its
//! own. It must not know the cluster.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use hostd_gateway::Listeners;
use hostd_machine::{Engine, Fault, Machine, OpenError, set_row_cache_bytes};
use hostd_pki::{Credentials, CurrentCredentials, Identity, PkiError};
use hostd_protocol::TimeNs;
use hostd_replica::{
    CheckpointPolicy, Clock, Entropy, LogDisk, MeasureDiskSpace, Uptime, WriterMode, advice,
    once_free, open_database,
};

use crate::audit::AuditLog;
use crate::config::{NodeConfig, Pki};
use crate::data_dir::{DataDir, STATE_FILE};
use crate::memory::Budget;
use crate::start_error::StartError;
use crate::state_file::{self, STATE_GROWTH_BYTES};
use crate::write_buffer::WriteBuffer;
use crate::{recover, uptime};

/// Disk, network, clock, entropy and threads of a node.
pub struct Environment {
    /// The node's present certificate and key.
    pub credentials: CurrentCredentials,
    /// The port for clients and peers, from which peers are dialled too.
    pub doors: Listeners,
    /// The machine, open.
    pub machine: Machine,
    /// The log's files.
    pub log: LogDisk,
    /// The wall clock.
    pub clock: Clock,
    /// The clock that measures durations.
    pub uptime: Uptime,
    /// Unpredictable bytes.
    pub entropy: Entropy,
    /// Measures the free space of the disk.
    pub room: MeasureDiskSpace,
    /// Whether the log and the machine have threads of their own.
    pub mode: WriterMode,
    /// When checkpoints are made.
    pub checkpoint: CheckpointPolicy,
    /// Where administrators' actions and refused requests are recorded.
    pub audit: AuditLog,
    /// The node's directory: files are named after it, and snapshots are received in it.
    pub directory: PathBuf,
}

impl Environment {
    /// The operating system's files, clock and entropy.
    pub(crate) async fn of_system(
        config: &NodeConfig,
        engine: Arc<Engine>,
        credentials: CurrentCredentials,
        doors: Listeners,
        data: &DataDir,
    ) -> Result<Self, StartError> {
        if !config.sync {
            tracing::warn!(
                "--no-sync: this node acknowledges writes before they are on disk, so a power failure can lose them"
            );
        }
        let state_file = data.file(STATE_FILE);
        let unusable = |error| state_error(&state_file, &error, config.verifies());
        let backend = once_free(|| open_database(&state_file, config.sync, STATE_GROWTH_BYTES))
            .await
            .map_err(|error| unusable(OpenError::Storage(error.to_string())))?;
        let budget = Budget::of(config);
        set_row_cache_bytes(budget.state());
        let backend = WriteBuffer::new(backend, budget.write_buffer());
        let options = state_file::options(config, &state_file, budget.write_buffer());
        let machine = Machine::open_with(engine, backend, options).map_err(unusable)?;
        let log = once_free(|| LogDisk::open(data.path(), config.sync))
            .await
            .map_err(|error| StartError::Log {
                detail: error.to_string(),
                damage: false,
            })?;
        Ok(Self {
            credentials,
            doors,
            machine,
            log,
            clock: Arc::new(wall_clock),
            uptime: uptime::of_system(data.path()),
            entropy: system_entropy(),
            room: measure_room(data.path()),
            mode: WriterMode::Thread,
            checkpoint: budget.checkpoint,
            audit: AuditLog::open(data.path())?,
            directory: data.path().to_owned(),
        })
    }
}

/// Why the state cannot be opened. `is_verified` says that all of the file was verified before its rows were loaded.
fn state_error(path: &Path, error: &OpenError, is_verified: bool) -> StartError {
    let (detail, damage) = match error {
        OpenError::Fault(Fault::Corrupt(_)) if is_verified => {
            (format!("{error}. {}", advice::UNCONFIRMED), false)
        }
        OpenError::Corrupt(_) | OpenError::Fault(Fault::Corrupt(_)) => (error.to_string(), true),
        OpenError::Storage(_) | OpenError::Fault(Fault::Storage(_)) => {
            (format!("{error}. {}", advice::IO_ERROR), false)
        }
        // `StartError::State` would say that nothing was changed.
        OpenError::Conversion(_) => {
            let (path, detail) = (path.parent().unwrap_or(path).to_owned(), error.to_string());
            return StartError::DataDir { path, detail };
        }
        _ => (error.to_string(), false),
    };
    StartError::State {
        path: path.to_owned(),
        detail,
        damage,
    }
}

/// Makes or renews the certificates that hostd issues for this node.
pub(crate) fn provision(config: &NodeConfig) -> Result<(), PkiError> {
    let Pki::Directory(directory) = &config.tls.pki else {
        return Ok(());
    };
    if let Some(secret) = &config.cluster.secret {
        let is_unused = recover::former_member(&config.data).is_none();
        secret.provide_authority(directory, Some(config.node_id), is_unused)?;
    }
    hostd_pki::provision(directory, config.node_id, &config.server_names()).map(drop)
}

/// Loads the node's own certificate, and makes or renews it first if hostd issues it.
pub(crate) fn credentials(config: &NodeConfig) -> Result<Credentials, StartError> {
    provision(config)?;
    let credentials = config.certificate_files().load()?;
    for warning in credentials.warnings() {
        tracing::warn!("{warning}");
    }
    match credentials.identity() {
        Identity::Node { id, .. } if *id == config.node_id => Ok(credentials),
        found => Err(StartError::WrongCertificate {
            found: found.clone(),
            node: config.node_id,
        }),
    }
}

/// Unpredictable bytes of the operating system.
pub(crate) fn system_entropy() -> Entropy {
    Arc::new(|bytes: &mut [u8]| {
        getrandom::fill(bytes).expect("the operating system has entropy");
    })
}

/// Measures the free space of a directory's file system.
fn measure_room(directory: &Path) -> MeasureDiskSpace {
    let directory = directory.to_owned();
    Arc::new(move || state_file::disk_space(&directory))
}

/// The operating system's wall clock. Before 1970 it reads 0.
fn wall_clock() -> TimeNs {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_nanos() as TimeNs)
}
