//! Whether disk and machine work runs on threads or, in a simulation, as tasks that take simulated time.
//!
//! This module must not know the work.

use std::{fmt, sync::Arc, time::Duration};

/// Where the log writer, the machine and the checkpoints run.
#[derive(Clone, Debug)]
pub enum WriterMode {
    /// On threads of their own.
    Thread,
    /// As tasks of the runtime, which take simulated time. For a simulator that runs everything on one thread. Each
    /// piece of work waits for its simulated time, and is then done at once.
    Task(Pace),
}

impl WriterMode {
    /// Runs blocking work beside everything else. `None` if it did not end: the thread panicked, or the runtime ends.
    pub async fn beside<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        match self {
            Self::Task(_) => Some(work()),
            Self::Thread => match tokio::task::spawn_blocking(work).await {
                Ok(done) => Some(done),
                Err(error) => {
                    if error.is_panic() {
                        tracing::error!("a thread of the replica panicked");
                    }
                    None
                }
            },
        }
    }
}

/// A piece of work whose time a simulator decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Committing queued writes of the log.
    LogCommit,
    /// Applying a group of entries, or another use of the machine.
    Apply,
    /// Writing a checkpoint to disk.
    Checkpoint,
}

/// How long each piece of work takes.
#[derive(Clone)]
pub struct Pace(Arc<dyn Fn(Work) -> Duration + Send + Sync>);

impl Pace {
    /// Asks `duration` before each piece of work.
    pub fn new(duration: impl Fn(Work) -> Duration + Send + Sync + 'static) -> Self {
        Self(Arc::new(duration))
    }

    /// All work takes no time.
    pub fn instant() -> Self {
        Self::new(|_| Duration::ZERO)
    }

    pub(crate) async fn take_time(&self, work: Work) {
        let duration = (self.0)(work);
        if !duration.is_zero() {
            tokio::time::sleep(duration).await;
        }
    }
}

impl fmt::Debug for Pace {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Pace")
    }
}

/// Says when long work should log its progress.
#[derive(Debug)]
pub(crate) struct Periodic(tokio::time::Instant);

impl Periodic {
    const PERIOD: Duration = Duration::from_secs(5);

    pub(crate) fn new() -> Self {
        Self(tokio::time::Instant::now())
    }

    /// True at most once in each period.
    pub(crate) fn is_due(&mut self) -> bool {
        let is_due = self.0.elapsed() >= Self::PERIOD;
        if is_due {
            *self = Self::new();
        }
        is_due
    }
}
