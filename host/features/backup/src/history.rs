//! A node's log with the checkpoints from which it can be replayed. A copy of the machine does that, so the node's own state is
//! not touched.
//!
//! This module must not know how entries are committed, or what a replay is for.

use std::{io, sync::Arc};

use hostd_machine::{Engine, Fault, Machine, OpenError, Position, Replay, ReplaySource, View};
use hostd_protocol::{CallError, Failure, FailureCode, NodeId, Rejection};
use hostd_replica::{
    LogDisk, OpenLogError, Replica,
    inspect::{Inspector, LogReader, read_log},
    types::{LogEntry, position},
};
use redb::StorageBackend;
use thiserror::Error;

use crate::{archive::ArchiveError, entry::content};

/// Bytes of entries that are read at once.
pub const READ_BYTES: usize = 1 << 20;

/// How often reading the log is tried. An attempt fails if a checkpoint removes the entries meanwhile.
const ATTEMPTS: u32 = 3;

/// A log, and checkpoints from which it can be replayed.
pub struct History {
    /// Its checkpoints.
    pub replay_source: ReplaySource,
    /// Its entries.
    pub reader: LogReader,
    /// Index of the last entry that counts.
    last: u64,
    /// The machine of a stopped node.
    machine: Option<Machine>,
}

/// Why the log could not be shown or replayed.
#[derive(Debug, Error)]
pub enum HistoryError {
    /// The machine's copy failed.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// The log could not be read.
    #[error("reading the log: {0}")]
    Log(#[from] io::Error),
    /// The log's file could not be opened.
    #[error(transparent)]
    OpenLog(#[from] OpenLogError),
    /// The state's file could not be opened.
    #[error("the state: {0}")]
    OpenState(#[from] OpenError),
    /// A new checkpoint has removed the entries that were to be read.
    #[error("a checkpoint was made meanwhile; try again")]
    Moved,
    /// What the request asks for does not exist.
    #[error("{0}")]
    Absent(String),
    /// The state of that time refuses the query.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// The archive could not be read, or lacks the moment.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
}

impl From<HistoryError> for CallError {
    fn from(error: HistoryError) -> Self {
        match error {
            HistoryError::Rejected(rejection) => rejection.into(),
            HistoryError::Absent(_) | HistoryError::Moved => Failure::from(error).into(),
            // Clients repeat after `overloaded`, which would not help.
            error => Failure::new(FailureCode::Fault, error.to_string()).into(),
        }
    }
}

impl From<HistoryError> for Failure {
    fn from(error: HistoryError) -> Self {
        match error {
            HistoryError::Absent(reason) => Self::new(FailureCode::InvalidArgument, reason),
            error => Self::new(FailureCode::Overloaded, error.to_string()),
        }
    }
}

impl History {
    /// Opens the files of a stopped node. The methods do not change them. But opening repairs a file that was not
    /// closed properly, and converts a state of format 1, unless it is read through [`Untouched`](hostd_replica::Untouched).
    pub fn open(
        state: impl StorageBackend,
        log: LogDisk,
        node: NodeId,
    ) -> Result<Self, HistoryError> {
        Self::open_on(
            Arc::new(Engine::new(hostd_machine::FEATURES)?.with_user_cache()),
            state,
            log,
            node,
        )
    }

    /// As [`History::open`], with an engine that exists already.
    pub(crate) fn open_on(
        engine: Arc<Engine>,
        state: impl StorageBackend,
        log: LogDisk,
        node: NodeId,
    ) -> Result<Self, HistoryError> {
        let machine = Machine::open(engine, state)?;
        let reader = read_log::<HistoryError>(log, node, READ_BYTES)?;
        Ok(Self {
            replay_source: machine.replay_source(),
            last: reader.last_index(),
            reader,
            machine: Some(machine),
        })
    }

    /// Index of the last entry that counts.
    pub fn last(&self) -> u64 {
        self.last
    }

    /// Index of the last entry that the node knows to be committed.
    pub(crate) fn committed(&self) -> u64 {
        self.reader.committed_index()
    }

    /// The open machine, if this was made from files.
    pub(crate) fn machine(&self) -> Result<&Machine, HistoryError> {
        self.machine.as_ref().ok_or_else(no_files)
    }

    /// The open machine, for changing it.
    pub(crate) fn take_machine(&mut self) -> Result<Machine, HistoryError> {
        self.machine.take().ok_or_else(no_files)
    }

    /// Visits all entries after a position.
    pub(crate) fn walk_behind(
        &self,
        position: Option<Position>,
        mut visit: impl FnMut(&LogEntry) -> Result<(), HistoryError>,
    ) -> Result<(), HistoryError> {
        let first = self.reader.first().unwrap_or(0);
        let start = position.map_or(0, |position| position.index + 1);
        if first > start {
            return Err(HistoryError::Absent(format!(
                "the state ends with entry {} and the log begins with entry {first}: the entries between are lost",
                start.saturating_sub(1)
            )));
        }
        self.walk(start, self.last, |entry| visit(entry).map(|()| true))
    }

    /// Visits the entries from `start` on that the log still has.
    pub(crate) fn walk_from(
        &self,
        start: u64,
        mut visit: impl FnMut(&LogEntry) -> Result<(), HistoryError>,
    ) -> Result<(), HistoryError> {
        let start = start.max(self.reader.first().unwrap_or(0));
        self.walk(start, self.last, |entry| visit(entry).map(|()| true))
    }

    /// The state after the entry at `until`. `progress` is called with each index.
    pub fn replay(
        &self,
        until: u64,
        mut progress: impl FnMut(u64),
    ) -> Result<Arc<View>, HistoryError> {
        let mut replay = self.replay_source.begin(until)?;
        let first = replay.position().map_or(0, |position| position.index);
        if until < first || until > self.last {
            return Err(HistoryError::Absent(format!(
                "these files reach from entry {first}, their last checkpoint, to entry {}; entry {until} is not \
                 among them. For what is older, take an older copy",
                self.last
            )));
        }
        self.play(&mut replay, until, |entry, replay| {
            progress(entry.log_id.index());
            apply(replay, entry)?;
            Ok(true)
        })?;
        Ok(replay.view())
    }

    /// Visits the entries that the replay has not applied, up to `until`. Ends early if `visit` returns `false`.
    pub fn play(
        &self,
        replay: &mut Replay,
        until: u64,
        mut visit: impl FnMut(&LogEntry, &mut Replay) -> Result<bool, HistoryError>,
    ) -> Result<(), HistoryError> {
        let start = match replay.position() {
            Some(position) => position.index + 1,
            None => self.reader.first().unwrap_or(0),
        };
        self.walk(start, until, |entry| visit(entry, replay))
    }

    /// Visits the entries from `start` to `until`. Ends early if `visit` returns `false`.
    pub fn walk(
        &self,
        start: u64,
        until: u64,
        mut visit: impl FnMut(&LogEntry) -> Result<bool, HistoryError>,
    ) -> Result<(), HistoryError> {
        let mut next = start;
        while next <= until {
            let entries = self.reader.read(next..until + 1, READ_BYTES)?;
            if entries
                .first()
                .is_none_or(|entry| entry.log_id.index() != next)
            {
                return Err(HistoryError::Moved);
            }
            for entry in entries {
                next = entry.log_id.index() + 1;
                if !visit(&entry)? {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

fn no_files() -> HistoryError {
    HistoryError::Absent("these are not the files of a stopped node".into())
}

/// Applies an entry to a copy of the machine.
pub fn apply(
    replay: &mut Replay,
    entry: &LogEntry,
) -> Result<(hostd_machine::Applied, Vec<hostd_machine::CallRecord>), HistoryError> {
    let position: Position = position(&entry.log_id);
    Ok(replay.apply(position, content(entry)?.input())?)
}

/// Replays the log of a running node, for one request at a time. Clones share their turn.
#[derive(Clone)]
pub struct Replays {
    /// The node.
    pub replica: Inspector,
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl Replays {
    /// A node must have only one.
    pub fn new(replica: &Replica) -> Self {
        Self {
            replica: Inspector(replica.clone()),
            turn: Arc::default(),
        }
    }

    /// Runs `query` on this node's own log, in a thread of its own. Only one runs at a time.
    ///
    /// # Errors
    /// `overloaded` when it could not be done now.
    pub async fn with_history<T: Send + 'static>(
        &self,
        mut query: impl FnMut(&History) -> Result<T, HistoryError> + Send + 'static,
    ) -> Result<T, Failure> {
        let Ok(_turn) = self.turn.try_lock() else {
            return Err(Failure::new(
                FailureCode::Overloaded,
                "this node already replays its log for another request; try again in a moment",
            ));
        };
        let history = History {
            replay_source: self.replica.replay_source().clone(),
            reader: self.replica.log(),
            last: self.replica.applied_index(),
            machine: None,
        };
        let query = move || {
            let mut result = query(&history);
            for _ in 1..ATTEMPTS {
                if !matches!(result, Err(HistoryError::Moved)) {
                    break;
                }
                result = query(&history);
            }
            result
        };
        match self.replica.config().mode.beside(query).await {
            Some(result) => result.map_err(Failure::from),
            None => Err(Failure::new(
                FailureCode::Fault,
                "the thread that replayed the log has panicked",
            )),
        }
    }
}
