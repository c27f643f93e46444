//! Writes checkpoints to disk and maintains the store between them, on another thread than the one that applies.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use hostd_machine::{Fault, FlushJob, Flushed, Frozen, Maintenance};
use tokio::{sync::Notify, time::Instant};

use super::fault::ApplyFault;
use crate::measure::Measures;

const ONE_AT_A_TIME: &str = "a checkpoint must be on disk before the next one is written";

/// Where the writes of checkpoints run, and how they come back.
pub(super) enum Flusher {
    Thread {
        chores: mpsc::Sender<Chore>,
        results: mpsc::Receiver<Result<Flushed, Fault>>,
        /// A job was handed out and not yet taken in.
        pending: bool,
    },
    /// A job is put aside, and done when the task's time has come or when it is waited for.
    Task {
        job: Option<FlushJob>,
        wake: Arc<Notify>,
        measures: Arc<Measures>,
        maintenance: Maintenance,
    },
}

impl Flusher {
    /// Has a checkpoint written.
    pub(super) fn start(&mut self, job: FlushJob) -> Result<(), ApplyFault> {
        match self {
            Flusher::Thread {
                chores, pending, ..
            } => {
                assert!(!*pending, "{ONE_AT_A_TIME}");
                *pending = true;
                chores.send(Chore::Write(job)).map_err(|_| no_flusher())
            }
            Flusher::Task {
                job: slot, wake, ..
            } => {
                assert!(slot.is_none(), "{ONE_AT_A_TIME}");
                *slot = Some(job);
                wake.notify_one();
                Ok(())
            }
        }
    }

    /// Waits for the job that is under way, if one is.
    pub(super) fn wait(&mut self) -> Result<Option<Flushed>, ApplyFault> {
        match self {
            Flusher::Thread {
                results, pending, ..
            } => {
                if !std::mem::take(pending) {
                    return Ok(None);
                }
                let result = results.recv().map_err(|_| no_flusher())?;
                Ok(Some(result?))
            }
            Flusher::Task { job, measures, .. } => {
                let flushed = job.take().map(|job| flush(job, measures));
                Ok(flushed.transpose()?)
            }
        }
    }

    /// Frees what is on disk by now. With many rows that takes as long as applying hundreds of commands.
    pub(super) fn free(&self, frozen: Frozen) {
        if let Flusher::Thread { chores, .. } = self {
            // A thread that has ended drops it just as well.
            drop(chores.send(Chore::Free(frozen)));
        }
    }

    /// Takes a step of maintenance, unless a thread does that. Returns whether there may be more.
    pub(super) fn maintain(&mut self) -> Result<bool, Fault> {
        match self {
            Flusher::Thread { .. } => Ok(false),
            Flusher::Task { maintenance, .. } => maintenance.step(),
        }
    }

    /// A job that has just ended, or whose time has come.
    pub(super) fn finished(&mut self) -> Option<Result<Flushed, Fault>> {
        match self {
            Flusher::Thread {
                results, pending, ..
            } => {
                let result = results.try_recv().ok()?;
                *pending = false;
                Some(result)
            }
            Flusher::Task { job, measures, .. } => job.take().map(|job| flush(job, measures)),
        }
    }
}

/// What the thread does.
pub(super) enum Chore {
    Write(FlushJob),
    Free(Frozen),
}

fn no_flusher() -> ApplyFault {
    ApplyFault::failed("the checkpoint thread has stopped")
}

/// Writes a checkpoint to disk.
fn flush(job: FlushJob, measures: &Measures) -> Result<Flushed, Fault> {
    let begun = Instant::now();
    let flushed = job.run();
    measures.checkpoint.observe(begun.elapsed());
    flushed
}

/// Does the thread's chores, and calls `flushed` after each checkpoint and after a fault.
pub(super) fn run(
    queue: &mpsc::Receiver<Chore>,
    results: &mpsc::Sender<Result<Flushed, Fault>>,
    flushed: impl Fn(),
    measures: &Measures,
    mut maintenance: Maintenance,
) {
    let mut pause = Maintenance::PAUSE;
    loop {
        let result = match queue.recv_timeout(std::mem::replace(&mut pause, Duration::ZERO)) {
            Ok(Chore::Write(job)) => flush(job, measures),
            Ok(Chore::Free(frozen)) => {
                drop(frozen);
                continue;
            }
            Err(mpsc::RecvTimeoutError::Timeout) => match maintenance.step() {
                Ok(true) => continue,
                Ok(false) => {
                    pause = Maintenance::PAUSE;
                    continue;
                }
                Err(fault) => Err(fault),
            },
            Err(mpsc::RecvTimeoutError::Disconnected) => return,
        };
        let has_failed = result.is_err();
        // The apply thread ends before this one.
        if results.send(result).is_err() {
            return;
        }
        flushed();
        if has_failed {
            return;
        }
    }
}
