//! The thread that owns the machine.
//!
//! Raft's entries are applied here in order, and everything else that needs the machine itself is
//! done here in between. The thread's stack is far larger than what guest code may use, so that
//! a guest which recurses meets its own limit first, alike on every node.
//!
//! A checkpoint's write to disk runs beside it, on another thread, and is taken in when it is
//! done, at the latest before the next checkpoint is applied. For a simulator both threads are
//! tasks.

mod applier;
pub(crate) mod attempts;
mod fault;
mod flusher;

use std::{
    io,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
        mpsc,
    },
    thread::JoinHandle,
};

use hostd_machine::{Durable, Machine, Maintenance, OutboxVersion};
use hostd_protocol::EntryDecoder;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot, watch};

pub use self::applier::quarantined;
pub(crate) use self::{applier::Item, fault::ApplyFault};
use self::{
    applier::{Applier, durable_membership, next_index},
    attempts::Attempts,
    flusher::{Chore, Flusher},
};
use crate::{
    files::{disk_full, reading},
    measure::Measures,
    pace::{Pace, Work, WriterMode},
    raft::mid_batch::MidBatchSnapshots,
    types::StoredMembership,
    watch::Hub,
};

/// Stack of the thread that applies; guest code may use half a megabyte.
const STACK_BYTES: usize = 32 << 20;

/// What others may watch of the apply thread.
#[derive(Clone)]
pub(crate) struct Progress {
    /// Log index of the last entry that was applied and published, plus one.
    pub(crate) applied_next: watch::Receiver<u64>,
    /// Time of the last command that was applied and published.
    pub(crate) time: Arc<AtomicU64>,
    /// The version of the outbox that was published last.
    pub(crate) outbox: watch::Receiver<OutboxVersion>,
    /// The last durable checkpoint.
    pub(crate) durable: watch::Receiver<Durable>,
    /// Entries that changed the state were applied since the last checkpoint.
    pub(crate) dirty: Arc<AtomicBool>,
    /// Log index of the last checkpoint that was applied, durable or not; 0 for none.
    pub(crate) checkpoint: watch::Receiver<u64>,
    /// The members as of the last entry applied. Shared, so that readers take it along rather than
    /// keep the channel locked: one that reads again meanwhile would wait for the apply thread, and
    /// that for the reader.
    pub(crate) membership: watch::Receiver<Arc<StoredMembership>>,
    /// This node's state differs from the majority's.
    pub(crate) diverged: watch::Receiver<bool>,
    /// Why apply stopped; `None` while it goes on.
    pub(crate) fault: watch::Receiver<Option<ApplyFault>>,
    /// In the middle of which batches the state is wanted.
    pub(crate) mid_batch: MidBatchSnapshots,
}

impl Progress {
    /// Waits until the checkpoint at this log index is on disk, or a newer one. Returns `None` if apply has stopped.
    pub(crate) async fn durable_at(&self, index: u64) -> Option<Durable> {
        let mut durable = self.durable.clone();
        let reached = |now: &Durable| now.position.map_or(0, |position| position.index) >= index;
        let durable = durable.wait_for(reached).await.ok()?;
        Some(durable.clone())
    }
}

type Job = Box<dyn FnOnce(&mut Applier) + Send>;

fn stopped() -> ApplyFault {
    ApplyFault::failed("the apply thread has stopped")
}

/// Gives work to the apply thread.
pub(crate) struct ApplyHandle {
    runner: Runner,
    threads: Mutex<Vec<JoinHandle<()>>>,
    /// The threads are to end, and wait no longer for free space on the disk.
    ends: Arc<AtomicBool>,
}

enum Runner {
    Thread(mpsc::Sender<Job>),
    Task {
        // First come, first served.
        applier: Box<tokio::sync::Mutex<Applier>>,
        pace: Pace,
    },
}

impl ApplyHandle {
    /// Takes over the machine. `replayed_last` is the index of the last entry that the log has now.
    pub(crate) fn start(
        machine: Machine,
        mode: &WriterMode,
        diverged: bool,
        measures: &Arc<Measures>,
        hub: Arc<Hub>,
        attempts: Arc<Attempts>,
        replayed_last: u64,
    ) -> io::Result<(Arc<Self>, Progress)> {
        let membership = watch::Sender::new(Arc::new(durable_membership(machine.durable())?));
        let applied_next = watch::Sender::new(next_index(machine.position()));
        let views = machine.views();
        let outbox = watch::Sender::new(views.latest().outbox().version());
        let durable = watch::Sender::new(machine.durable().clone());
        let checkpoint = watch::Sender::new(
            machine
                .durable()
                .position
                .map_or(0, |position| position.index),
        );
        let diverged = watch::Sender::new(diverged);
        let fault = watch::Sender::new(None);
        let dirty = Arc::new(AtomicBool::new(false));
        let time = Arc::new(AtomicU64::new(machine.time()));
        let progress = Progress {
            applied_next: applied_next.subscribe(),
            time: Arc::clone(&time),
            outbox: outbox.subscribe(),
            durable: durable.subscribe(),
            dirty: Arc::clone(&dirty),
            checkpoint: checkpoint.subscribe(),
            membership: membership.subscribe(),
            diverged: diverged.subscribe(),
            fault: fault.subscribe(),
            mid_batch: MidBatchSnapshots::default(),
        };
        let mid_batch = progress.mid_batch.clone();
        let policy = Arc::clone(machine.policy());
        let maintenance = machine.maintenance();
        let applier = |flusher| Applier {
            machine,
            decoder: EntryDecoder::default(),
            membership,
            flusher,
            stopped: false,
            applied_next,
            time,
            views,
            outbox,
            durable,
            dirty,
            checkpoint,
            diverged,
            fault,
            policy,
            hub,
            measures: Arc::clone(measures),
            changed: Vec::new(),
            mid_batch,
            frozen: None,
            attempts,
            replayed_last,
        };
        let handle = match mode {
            WriterMode::Thread => Self::start_threads(applier, measures, maintenance)?,
            WriterMode::Task(pace) => Self::start_task(applier, pace, measures, maintenance),
        };
        Ok((handle, progress))
    }

    fn start_threads(
        applier: impl FnOnce(Flusher) -> Applier,
        measures: &Arc<Measures>,
        maintenance: Maintenance,
    ) -> io::Result<Arc<Self>> {
        let is_reading = Arc::clone(&measures.apply_reads_disk);
        let measures = Arc::clone(measures);
        let (jobs, queue) = mpsc::channel::<Job>();
        let (flush_sender, flush_queue) = mpsc::channel::<Chore>();
        let (result_sender, results) = mpsc::channel();
        let nudge = jobs.clone();
        // The apply thread ends before the flusher.
        let flushed = move || drop(nudge.send(Box::new(Applier::take_finished_flush)));
        let ends = Arc::<AtomicBool>::default();
        let flusher_ends = Arc::clone(&ends);
        let flusher = std::thread::Builder::new()
            .name("checkpoint".into())
            .spawn(move || {
                disk_full::wait_for_space_in_this_thread(flusher_ends);
                flusher::run(
                    &flush_queue,
                    &result_sender,
                    flushed,
                    &measures,
                    maintenance,
                );
            })?;
        let mut applier = applier(Flusher::Thread {
            chores: flush_sender,
            results,
            pending: false,
        });
        let apply = std::thread::Builder::new()
            .name("apply".into())
            .stack_size(STACK_BYTES)
            .spawn(move || {
                reading::show_in_this_thread(is_reading);
                while let Ok(job) = queue.recv() {
                    job(&mut applier);
                    if applier.stopped {
                        break;
                    }
                }
            })?;
        Ok(Arc::new(Self {
            runner: Runner::Thread(jobs),
            threads: Mutex::new(vec![apply, flusher]),
            ends,
        }))
    }

    fn start_task(
        applier: impl FnOnce(Flusher) -> Applier,
        pace: &Pace,
        measures: &Arc<Measures>,
        maintenance: Maintenance,
    ) -> Arc<Self> {
        let wake = Arc::new(Notify::new());
        let applier = applier(Flusher::Task {
            job: None,
            maintenance,
            wake: Arc::clone(&wake),
            measures: Arc::clone(measures),
        });
        let handle = Arc::new(Self {
            runner: Runner::Task {
                applier: Box::new(tokio::sync::Mutex::new(applier)),
                pace: pace.clone(),
            },
            threads: Mutex::default(),
            ends: Arc::default(),
        });
        // It ends with its handle: a task that is never woken again costs nothing.
        let (weak, pace) = (Arc::downgrade(&handle), pace.clone());
        tokio::spawn(async move {
            loop {
                wake.notified().await;
                pace.take_time(Work::Checkpoint).await;
                let Some(handle) = weak.upgrade() else { return };
                drop(handle.run(Applier::take_finished_flush).await);
            }
        });
        tokio::spawn(Self::maintain_in_task(Arc::downgrade(&handle)));
        handle
    }

    /// Takes steps of maintenance, with time for other work between them.
    async fn maintain_in_task(handle: Weak<Self>) {
        let mut has_more = false;
        loop {
            tokio::time::sleep(Maintenance::PAUSE / if has_more { 50 } else { 1 }).await;
            let running = handle
                .upgrade()
                .filter(|it| !it.ends.load(Ordering::Relaxed));
            let Some(handle) = running else { return };
            has_more = handle.run(Applier::maintain).await.unwrap_or(false);
        }
    }

    /// Has entries applied, and waits for that unless they are this node's own proposals. Of those only a few are under way,
    /// and the apply thread answers them. So it finds the next one in its queue, however busy the threads that serve are.
    ///
    /// Raft's applied index can therefore be ahead: use [`Progress`].
    pub(crate) async fn apply(&self, items: Vec<Item>) -> Result<(), ApplyFault> {
        let is_proposal = |(entry, responder): &Item| {
            responder.is_some() && matches!(entry.payload, openraft::EntryPayload::Normal(_))
        };
        match &self.runner {
            Runner::Thread(jobs) if items.iter().all(is_proposal) => {
                let job = Box::new(|applier: &mut Applier| {
                    // The applier reports all other faults itself.
                    if let Err(gap @ ApplyFault::Gap) = applier.apply(items) {
                        applier.stop(&gap);
                    }
                });
                jobs.send(job).map_err(|_| stopped())
            }
            _ => self.run(|applier| applier.apply(items)).await?,
        }
    }

    /// Runs a function on the machine's thread, after everything that was asked before.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        function: impl FnOnce(&mut Applier) -> T + Send + 'static,
    ) -> Result<T, ApplyFault> {
        match &self.runner {
            Runner::Task { applier, pace } => {
                let mut applier = applier.lock().await;
                pace.take_time(Work::Apply).await;
                Ok(function(&mut applier))
            }
            Runner::Thread(jobs) => {
                let (sender, receiver) = oneshot::channel();
                let job = Box::new(move |applier: &mut Applier| {
                    // The caller may have gone away.
                    drop(sender.send(function(applier)));
                });
                jobs.send(job).map_err(|_| stopped())?;
                receiver.await.map_err(|_| stopped())
            }
        }
    }

    /// Ends the threads and waits until they have ended. Earlier requests are still completed, and
    /// later ones fail.
    pub(crate) fn stop(&self) {
        self.ends.store(true, Ordering::Relaxed);
        if let Runner::Thread(jobs) = &self.runner {
            drop(jobs.send(Box::new(|applier| applier.stopped = true)));
        }
        let threads = std::mem::take(&mut *self.threads.lock());
        for thread in threads {
            if thread.join().is_err() {
                tracing::error!("the apply thread panicked");
            }
        }
    }
}
