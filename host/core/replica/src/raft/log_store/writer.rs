//! Group commit: everything that waits becomes durable in one write and one sync.
//!
//! Writes of all groups queue here in the order in which they were made, and are committed in
//! that order. One thread does it, or, for a simulator that wants no threads, a task.
//!
//! An error is a fault: the write that met it and every later one fail. None is tried again,
//! because after a failed sync it is unknown what is on the disk.

use std::{
    io,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    thread::JoinHandle,
    time::Duration,
};

use openraft::storage::IOFlushed;
use parking_lot::{Condvar, Mutex};
use tokio::{
    sync::{Notify, oneshot, watch},
    task::AbortHandle,
    time::Instant,
};

use super::database::{Change, LogDatabase};
use crate::{
    files::disk_full,
    measure::Measures,
    pace::{Pace, Work, WriterMode},
    types::TypeConfig,
};

/// Bytes of one commit, roughly. A larger queue is committed in several.
const COMMIT_BYTES_MAX: usize = 8 << 20;
/// Purged entries that are removed at once, between two commits that somebody waits for.
const SWEEP_ENTRIES: usize = 512;
/// Commits after which purged entries are removed although writes wait. Under full load, some always do.
const SWEEP_AFTER_COMMITS: u64 = 16;

/// Who waits for a write to complete.
pub(crate) enum Done {
    /// Nobody.
    Nobody,
    /// Raft.
    Raft(IOFlushed<TypeConfig>),
    /// A task.
    Task(oneshot::Sender<io::Result<()>>),
}

impl Done {
    fn complete(self, result: io::Result<()>) {
        match self {
            Done::Nobody => {}
            Done::Raft(flushed) => flushed.io_completed(result),
            // The task may have been cancelled.
            Done::Task(sender) => drop(sender.send(result)),
        }
    }
}

/// One write: all its changes become durable together.
pub(crate) struct Write {
    pub(crate) changes: Vec<Change>,
    /// Bytes that the changes add.
    pub(crate) bytes: usize,
    /// Called once it is durable, before the waiters are notified.
    pub(crate) durable: Option<Box<dyn FnOnce() + Send>>,
    pub(crate) done: Done,
}

impl std::fmt::Debug for Write {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Write")
            .field("changes", &self.changes.len())
            .field("bytes", &self.bytes)
            .finish_non_exhaustive()
    }
}

#[derive(Debug, Default)]
struct Queue {
    writes: Vec<Write>,
    /// A caller has asked for the queue to be committed.
    wanted: bool,
    /// Since when a caller waits for a commit.
    since: Option<Instant>,
    /// There may be purged entries to remove.
    sweep: bool,
    closed: bool,
    fault: Option<String>,
}

impl Queue {
    /// Whether there is something to do; `Some(false)` if the writer is closed.
    fn has_work(&self) -> Option<bool> {
        if self.wanted || (self.sweep && !self.closed) {
            Some(true)
        } else if self.closed || self.fault.is_some() {
            Some(false)
        } else {
            None
        }
    }
}

#[derive(Debug)]
struct Shared {
    database: Arc<LogDatabase>,
    queue: Mutex<Queue>,
    wake: Wake,
    fault: watch::Sender<Option<String>>,
    measures: Arc<Measures>,
    /// The writer is closed, and waits no longer for free space on the disk.
    ends: Arc<AtomicBool>,
}

/// Wakes the thread or task that commits.
#[derive(Debug)]
enum Wake {
    Thread(Condvar),
    Task(Arc<Notify>),
}

impl Wake {
    fn notify(&self) {
        match self {
            Wake::Thread(condition) => {
                condition.notify_one();
            }
            Wake::Task(notify) => notify.notify_one(),
        }
    }
}

/// The thread or task that commits.
#[derive(Debug)]
enum Worker {
    Thread(JoinHandle<()>),
    Task(AbortHandle),
}

/// The one writer of a log database.
#[derive(Debug)]
pub(crate) struct LogWriter {
    shared: Arc<Shared>,
    worker: Mutex<Option<Worker>>,
}

impl LogWriter {
    /// Starts to write. A task needs a tokio runtime around this call.
    pub(crate) fn start(
        database: Arc<LogDatabase>,
        mode: &WriterMode,
        measures: Arc<Measures>,
    ) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            database,
            queue: Mutex::new(Queue {
                // Entries may be left from a sweep that a crash interrupted.
                sweep: true,
                ..Queue::default()
            }),
            wake: match mode {
                WriterMode::Thread => Wake::Thread(Condvar::new()),
                WriterMode::Task(_) => Wake::Task(Arc::default()),
            },
            fault: watch::Sender::new(None),
            measures,
            ends: Arc::default(),
        });
        let worker = if let (Wake::Task(wake), WriterMode::Task(pace)) = (&shared.wake, mode) {
            let task = run_task(Arc::downgrade(&shared), Arc::clone(wake), pace.clone());
            Worker::Task(tokio::spawn(task).abort_handle())
        } else {
            let shared = Arc::clone(&shared);
            let thread = std::thread::Builder::new().name("log-writer".into());
            Worker::Thread(thread.spawn(move || {
                disk_full::wait_for_space_in_this_thread(Arc::clone(&shared.ends));
                shared.run();
            })?)
        };
        Ok(Self {
            shared,
            worker: Mutex::new(Some(worker)),
        })
    }

    /// Queues a write, to be committed when [`LogWriter::commit_soon`] is called the next time. The
    /// order of calls is the order on disk.
    #[hostd_planted::site("ack-before-fsync")]
    pub(crate) fn push(&self, write: Write) {
        let mut queue = self.shared.queue.lock();
        if let Some(reason) = &queue.fault {
            let error = fault_error(reason);
            drop(queue);
            write.done.complete(Err(error));
            return;
        }
        if queue.closed {
            drop(queue);
            write
                .done
                .complete(Err(io::Error::other("the log is closed")));
            return;
        }
        queue.writes.push(write);
    }

    /// Asks for everything in the queue to be committed soon.
    pub(crate) fn commit_soon(&self) {
        let asleep = {
            let mut queue = self.shared.queue.lock();
            queue.since.get_or_insert_with(Instant::now);
            !std::mem::replace(&mut queue.wanted, true)
        };
        if asleep {
            self.shared.wake.notify();
        }
    }

    /// As [`Self::commit_soon`], unless the queue is empty.
    pub(crate) fn commit_waiting(&self) {
        if !self.shared.queue.lock().writes.is_empty() {
            self.commit_soon();
        }
    }

    /// How long a caller has waited for a commit; `None` if none waits.
    pub(crate) fn waits(&self) -> Option<Duration> {
        self.shared.queue.lock().since.map(|since| since.elapsed())
    }

    /// Asks for purged entries to be removed while no write waits.
    pub(crate) fn sweep(&self) {
        self.shared.queue.lock().sweep = true;
        self.shared.wake.notify();
    }

    /// Why the writer stopped; `None` while it works.
    pub(crate) fn fault(&self) -> watch::Receiver<Option<String>> {
        self.shared.fault.subscribe()
    }

    /// The error that a write would meet now, if the writer stopped.
    pub(crate) fn check(&self) -> io::Result<()> {
        match &self.shared.queue.lock().fault {
            Some(reason) => Err(fault_error(reason)),
            None => Ok(()),
        }
    }

    /// Commits what is queued and stops. Blocks until it is done; later writes fail.
    pub(crate) fn close(&self) {
        let mut queue = self.shared.queue.lock();
        queue.closed = true;
        queue.wanted = true;
        drop(queue);
        self.shared.ends.store(true, Ordering::Relaxed);
        self.shared.wake.notify();
        let worker = self.worker.lock().take();
        match worker {
            Some(Worker::Thread(thread)) => thread
                .join()
                .unwrap_or_else(|_| tracing::error!("the log writer panicked")),
            // A task cannot be waited for here, but what it would do can be done.
            Some(Worker::Task(task)) => {
                task.abort();
                self.shared.commit_queue();
            }
            None => {}
        }
    }
}

impl Drop for LogWriter {
    fn drop(&mut self) {
        self.close();
    }
}

/// Commits until the writer is dropped. It keeps the database open only while it works, so that a
/// dropped writer closes its file at once.
async fn run_task(shared: Weak<Shared>, wake: Arc<Notify>, pace: Pace) {
    loop {
        let Some(work) = shared
            .upgrade()
            .map(|shared| shared.queue.lock().has_work())
        else {
            return;
        };
        match work {
            None => wake.notified().await,
            Some(false) => return,
            Some(true) => {
                pace.take_time(Work::LogCommit).await;
                let Some(shared) = shared.upgrade() else {
                    return;
                };
                shared.work();
            }
        }
    }
}

impl Shared {
    fn run(&self) {
        // A panic is a fault like an error. Otherwise callers would wait for ever.
        let finished = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            let mut commits = 0_u64;
            while self.wait_for_work() {
                self.work();
                commits += 1;
                if commits.is_multiple_of(SWEEP_AFTER_COMMITS) {
                    self.sweep_some();
                }
            }
        }));
        if finished.is_err() {
            self.fail("the log writer panicked".into());
        }
    }

    fn work(&self) {
        self.commit_queue();
        // A write that comes meanwhile waits for one small commit.
        while !self.queue.lock().wanted && (self.tidy_some() || self.sweep_some()) {}
    }

    /// Returns false when the writer is to stop.
    fn wait_for_work(&self) -> bool {
        let Wake::Thread(wake) = &self.wake else {
            return false;
        };
        let mut queue = self.queue.lock();
        loop {
            if let Some(more) = queue.has_work() {
                return more;
            }
            wake.wait(&mut queue);
        }
    }

    fn commit_queue(&self) {
        let writes = {
            let mut queue = self.queue.lock();
            queue.wanted = false;
            if queue.fault.is_some() {
                Vec::new()
            } else {
                std::mem::take(&mut queue.writes)
            }
        };
        let mut batch = Vec::new();
        let mut bytes = 0;
        for write in writes {
            if bytes > 0 && bytes + write.bytes > COMMIT_BYTES_MAX {
                self.commit(std::mem::take(&mut batch));
                bytes = 0;
            }
            bytes += write.bytes;
            batch.push(write);
        }
        self.commit(batch);
        let mut queue = self.queue.lock();
        // For writes that came meanwhile, the waiting time begins now.
        queue.since = queue.wanted.then(Instant::now);
    }

    fn commit(&self, mut batch: Vec<Write>) {
        if batch.is_empty() {
            return;
        }
        let failed = self.queue.lock().fault.clone();
        let result = if let Some(reason) = failed {
            Err(fault_error(&reason))
        } else {
            let changes = batch
                .iter_mut()
                .flat_map(|write| std::mem::take(&mut write.changes))
                .collect();
            let begun = Instant::now();
            let committed = self.database.explained(|| self.database.commit(changes));
            self.measures.log_commit.observe(begun.elapsed());
            committed
        };
        match result {
            Ok(()) => {
                for write in &mut batch {
                    if let Some(durable) = write.durable.take() {
                        durable();
                    }
                }
                // Newest first: its completion covers the older writes, so Raft is woken once. Each
                // further message would wake it again, through a timer of a millisecond.
                for write in batch.into_iter().rev() {
                    write.done.complete(Ok(()));
                }
            }
            Err(error) => {
                let reason = error.to_string();
                self.fail(reason.clone());
                for write in batch.into_iter().rev() {
                    write.done.complete(Err(fault_error(&reason)));
                }
            }
        }
    }

    /// Frees space in the journal. Returns whether there is more to do.
    fn tidy_some(&self) -> bool {
        let stopped = {
            let queue = self.queue.lock();
            queue.closed || queue.fault.is_some()
        };
        !stopped && self.unless_failed(self.database.tidy())
    }

    /// Returns whether there is more to remove.
    fn sweep_some(&self) -> bool {
        {
            let queue = self.queue.lock();
            if !queue.sweep || queue.closed || queue.fault.is_some() {
                return false;
            }
        }
        let more = self.unless_failed(self.database.sweep(SWEEP_ENTRIES));
        if !more {
            // A commit that waits may have a purge, which this sweep has not seen.
            let mut queue = self.queue.lock();
            queue.sweep &= queue.wanted;
        }
        more
    }

    fn unless_failed(&self, result: io::Result<bool>) -> bool {
        result.unwrap_or_else(|error| {
            self.fail(error.to_string());
            false
        })
    }

    fn fail(&self, reason: String) {
        tracing::error!(%reason, "this node cannot write its log any more");
        let stranded = {
            let mut queue = self.queue.lock();
            queue.sweep = false;
            queue.fault = Some(reason.clone());
            std::mem::take(&mut queue.writes)
        };
        for write in stranded.into_iter().rev() {
            write.done.complete(Err(fault_error(&reason)));
        }
        self.fault.send_replace(Some(reason));
    }
}

fn fault_error(reason: &str) -> io::Error {
    io::Error::other(format!("the log cannot be written: {reason}"))
}
