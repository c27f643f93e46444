//! Applies entries to the machine, and publishes what changed.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use hostd_machine::{
    Durable, Flushed, Frozen, Input, InstallError, LazyChanged, Machine, OutboxVersion, Position,
    SnapshotReader, View, Views, WorkItem,
};
use hostd_protocol::{
    Batch, EntryDecoder, Failure, FailureCode, Policy, Revision, entry::CheckpointDigest,
};
use openraft::{EntryPayload, storage::ApplyResponder};
use tokio::{sync::watch, time::Instant};

use super::{
    attempts::{Attempt, Attempts, describe, guarded},
    fault::ApplyFault,
    flusher::Flusher,
};
use crate::{
    measure::Measures,
    observe,
    raft::mid_batch::MidBatchSnapshots,
    types::{Applied, LogEntry, Overlay, StoredMembership, TypeConfig, position, wire},
    watch::Hub,
};

/// Commands after which what was applied is published and answered, even in the middle of a
/// group of entries.
const PUBLISH_COMMANDS: usize = 1024;

/// The same for fewer commands that take long. Their clients then call again while the next entry is applied.
const PUBLISH_AFTER: std::time::Duration = std::time::Duration::from_millis(1);

/// An entry to apply, and who waits for its outcome.
pub(crate) type Item = (LogEntry, Option<ApplyResponder<TypeConfig>>);

/// Owns the machine.
pub(crate) struct Applier {
    pub(super) machine: Machine,
    pub(super) decoder: EntryDecoder,
    pub(super) membership: watch::Sender<Arc<StoredMembership>>,
    pub(super) flusher: Flusher,
    pub(super) stopped: bool,
    pub(super) applied_next: watch::Sender<u64>,
    pub(super) time: Arc<AtomicU64>,
    pub(super) views: Views,
    pub(super) outbox: watch::Sender<OutboxVersion>,
    pub(super) durable: watch::Sender<Durable>,
    pub(super) dirty: Arc<AtomicBool>,
    pub(super) checkpoint: watch::Sender<u64>,
    pub(super) diverged: watch::Sender<bool>,
    pub(super) fault: watch::Sender<Option<ApplyFault>>,
    pub(super) hub: Arc<Hub>,
    pub(super) measures: Arc<Measures>,
    /// What was changed and is not published yet.
    pub(super) changed: Vec<LazyChanged>,
    /// As watchers know it.
    pub(super) policy: Arc<Policy>,
    pub(super) mid_batch: MidBatchSnapshots,
    /// What is on disk by now, while the last view may still have it.
    pub(super) frozen: Option<Frozen>,
    pub(super) attempts: Arc<Attempts>,
    /// Index of the last entry that was in the log when the node started.
    pub(super) replayed_last: u64,
}

impl Applier {
    /// The last entry applied, and the members then.
    pub(crate) fn applied(&self) -> (Option<Position>, StoredMembership) {
        (
            self.machine.position(),
            (**self.membership.borrow()).clone(),
        )
    }

    /// What is on disk, and the members then.
    pub(crate) fn durable(&self) -> io::Result<(Option<Position>, StoredMembership)> {
        let durable = self.machine.durable();
        Ok((durable.position, durable_membership(durable)?))
    }

    /// The last durable checkpoint as chunks, with the members then.
    pub(crate) fn snapshot(&self) -> Result<Option<(SnapshotReader, StoredMembership)>, io::Error> {
        let reader = self.machine.snapshot().map_err(ApplyFault::from)?;
        let (position, membership) = self.durable()?;
        assert_eq!(
            reader.as_ref().map(SnapshotReader::position),
            position,
            "a snapshot and its members must be of the same checkpoint"
        );
        Ok(reader.map(|reader| (reader, membership)))
    }

    /// Applies entries in order, answering those who wait.
    pub(crate) fn apply(&mut self, items: Vec<Item>) -> Result<(), ApplyFault> {
        if let Some(fault) = &*self.fault.borrow() {
            return Err(fault.clone());
        }
        let mut answers = Vec::new();
        let (mut commands, mut published) = (0, Instant::now());
        for (entry, responder) in items {
            let is_late = !answers.is_empty() && published.elapsed() >= PUBLISH_AFTER;
            if is_late || commands >= PUBLISH_COMMANDS {
                (commands, published) = (0, Instant::now());
                self.publish(&mut answers);
            }
            let applied = self.attempt(&entry).inspect_err(|fault| {
                // A fault ends the process. A gap is noted on disk first.
                if !matches!(fault, ApplyFault::Gap) {
                    self.stop(fault);
                }
            })?;
            commands += applied.outcomes.len();
            if let Some(responder) = responder {
                answers.push((responder, applied));
            }
        }
        self.publish(&mut answers);
        Ok(())
    }

    /// Applies an entry. If that fails, the fault names the command.
    fn attempt(&mut self, entry: &LogEntry) -> Result<Applied, ApplyFault> {
        let index = entry.log_id.index();
        let is_replayed = (1..=self.replayed_last).contains(&index);
        let observer = is_replayed.then(|| self.attempts.observer());
        self.machine.observe_work(observer);
        let result = guarded(|| {
            let applied = self.apply_one(entry)?;
            if is_replayed && matches!(self.flusher, Flusher::Thread { .. }) {
                // Otherwise a later entry would be blamed for a checkpoint that fails.
                self.await_flush()?;
            }
            Ok(applied)
        });
        let reason = match result.unwrap_or_else(|panic| Err(panic.into())) {
            Err(ApplyFault::Failed(reason)) => reason,
            // The disk's faults have their own advice.
            other => {
                if is_replayed {
                    self.attempts.write(Attempt::default());
                }
                return other;
            }
        };
        let mut place = self.machine.work_item();
        if place.revision.index != index {
            let revision = Revision::start_of(index);
            place = WorkItem { revision, timer: 0 };
        }
        let attempt = self.attempts.at(place, true);
        self.attempts.write(attempt);
        Err(ApplyFault::Command {
            what: describe(entry, place, &self.machine).into(),
            reason,
            is_repeated: attempt.count > 1,
        })
    }

    /// First the new state is published, then the waiting callers get their answers.
    fn publish(&mut self, answers: &mut Vec<(ApplyResponder<TypeConfig>, Applied)>) {
        self.publish_state();
        self.time.store(self.machine.time(), Ordering::Relaxed);
        let next = next_index(self.machine.position());
        self.hub
            .publish(self.changed.drain(..), Revision::start_of(next));
        if !Arc::ptr_eq(&self.policy, self.machine.policy()) {
            self.policy = Arc::clone(self.machine.policy());
            self.hub.wake_all();
        }
        let before = self.applied_next.send_replace(next);
        assert!(
            before <= next,
            "the applied index must not fall, because read barriers rely on it"
        );
        self.publish_outbox();
        for (responder, applied) in answers.drain(..) {
            responder.send(applied);
        }
    }

    fn publish_outbox(&self) {
        let version = self.views.latest().outbox().version();
        self.outbox
            .send_if_modified(|known| std::mem::replace(known, version) != version);
    }

    fn publish_state(&mut self) {
        self.machine.publish();
        if let Some(frozen) = self.frozen.take() {
            self.flusher.free(frozen);
        }
    }

    fn apply_one(&mut self, entry: &LogEntry) -> Result<Applied, ApplyFault> {
        observe::applying(entry);
        if matches!(self.flusher, Flusher::Task { .. }) {
            observe::payload(entry);
        }
        let position = position(&entry.log_id);
        if position.index > next_index(self.machine.position()) {
            return Err(ApplyFault::Gap);
        }
        let input = match &entry.payload {
            EntryPayload::Blank => return self.apply_input(position, Input::Blank),
            EntryPayload::Membership(membership) => {
                observe::membership(position.index, membership);
                let membership = StoredMembership::new(Some(entry.log_id), membership.clone());
                let bytes = wire::encode_membership(&membership);
                self.membership.send_replace(Arc::new(membership));
                self.dirty.store(true, Ordering::Relaxed);
                return self.apply_input(position, Input::Membership(&bytes));
            }
            EntryPayload::Normal(payload) => {
                self.decoder.decode(payload.bytes()).map_err(|error| {
                    ApplyFault::failed(format!("log entry {}: {error}", position.index))
                })?
            }
        };
        let checkpoint = matches!(input, hostd_protocol::Entry::Checkpoint { .. });
        if checkpoint {
            self.await_flush()?;
        }
        let applied = match input {
            hostd_protocol::Entry::Batch(batch) => self.apply_batch(position, batch)?,
            checkpoint @ hostd_protocol::Entry::Checkpoint { .. } => {
                self.apply_input(position, Input::Entry(checkpoint))?
            }
        };
        self.dirty.store(!checkpoint, Ordering::Relaxed);
        if checkpoint {
            self.checkpoint.send_replace(position.index);
        }
        Ok(applied)
    }

    /// Applies a batch, and keeps the mid-batch snapshots that this node has asked for.
    fn apply_batch(&mut self, position: Position, batch: Batch) -> Result<Applied, ApplyFault> {
        let seed = batch.seed;
        let after = self.mid_batch.wanted(&seed);
        let (applied, views) =
            self.apply_with_snapshots(position, Input::WithSnapshots(&batch, &after))?;
        assert!(
            applied.outcomes.len() == batch.commands.len()
                && applied.fuel.len() == batch.commands.len(),
            "each command must have one outcome and its fuel, or clients would get those of others"
        );
        assert!(
            views.len() <= after.len(),
            "the machine must take only the mid-batch snapshots that were asked for"
        );
        self.decoder.recycle(batch);
        if !views.is_empty() {
            self.mid_batch.keep(&seed, views);
        }
        Ok(applied)
    }

    fn apply_input(&mut self, position: Position, input: Input<'_>) -> Result<Applied, ApplyFault> {
        let (applied, _) = self.apply_with_snapshots(position, input)?;
        Ok(applied)
    }

    fn apply_with_snapshots(
        &mut self,
        position: Position,
        input: Input<'_>,
    ) -> Result<(Applied, Vec<Arc<View>>), ApplyFault> {
        let begun = Instant::now();
        let overlay_before = self.machine.overlay_bytes();
        let mut applied = self.machine.apply(position, input)?;
        assert_eq!(
            self.machine.position(),
            Some(position),
            "the machine must be at the entry that it has applied"
        );
        self.changed.append(&mut applied.changed);
        observe::applied(
            position,
            self.machine.time(),
            self.machine.cluster_version(),
        );
        if applied.diverged {
            tracing::error!(
                index = position.index,
                "this node's state differs from the majority's at the previous checkpoint"
            );
            self.quarantine();
        }
        if let Some(job) = applied.flush {
            *self.measures.checkpoint_begun.lock() = Some(begun);
            self.flusher.start(job)?;
        }
        let bytes = self.machine.overlay_bytes();
        let answer = Applied {
            outcomes: applied.outcomes,
            fuel: applied.fuel,
            during: Some(begun..Instant::now()),
            overlay: Overlay {
                bytes,
                added_bytes: bytes.saturating_sub(overlay_before),
            },
        };
        Ok((answer, applied.views))
    }

    /// Waits for the flush that is under way, if one is.
    fn await_flush(&mut self) -> Result<(), ApplyFault> {
        if let Some(flushed) = self.flusher.wait()? {
            self.take_flushed(flushed);
        }
        Ok(())
    }

    pub(super) fn take_finished_flush(&mut self) {
        // It may have been taken already, by a checkpoint that waited for it.
        match self.flusher.finished() {
            Some(Ok(flushed)) => {
                self.take_flushed(flushed);
                // An idle node would otherwise keep the changes in memory as well.
                self.publish_state();
            }
            Some(Err(fault)) => self.stop(&fault.into()),
            None => {}
        }
    }

    /// Takes a step of the store's maintenance. Returns whether there may be more.
    pub(super) fn maintain(&mut self) -> bool {
        if self.fault.borrow().is_some() {
            return false;
        }
        self.flusher.maintain().unwrap_or_else(|fault| {
            self.stop(&fault.into());
            false
        })
    }

    fn take_flushed(&mut self, flushed: Flushed) {
        let written = next_index(Some(flushed.position()));
        assert!(
            written >= next_index(self.machine.durable().position),
            "a checkpoint must not be older than the last one, up to which the log may be purged"
        );
        assert!(
            written <= next_index(self.machine.position()),
            "a checkpoint must be of an entry that was applied"
        );
        self.frozen = Some(self.machine.flushed(flushed));
        let durable = self.machine.durable().clone();
        if let Some(position) = durable.position {
            observe::checkpoint(position.index, &durable.digest);
        }
        *self.measures.checkpoint_begun.lock() = None;
        self.durable.send_replace(durable);
    }

    /// Replaces the whole state by the snapshot in a spool file.
    pub(crate) fn install(
        &mut self,
        wanted: Position,
        chunks: io::Result<impl Iterator<Item = io::Result<Vec<u8>>>>,
    ) -> Result<(), ApplyFault> {
        let installed = self.install_spool(wanted, chunks);
        if let Err(fault) = &installed {
            self.stop(fault);
        }
        installed
    }

    fn install_spool(
        &mut self,
        wanted: Position,
        chunks: io::Result<impl Iterator<Item = io::Result<Vec<u8>>>>,
    ) -> Result<(), ApplyFault> {
        self.await_flush()?;
        let chunks = chunks.map_err(InstallError::from);
        chunks
            .and_then(|chunks| self.machine.install(wanted, chunks))
            .map_err(|error| ApplyFault::failed(format!("snapshot: {error}")))?;
        let durable = self.machine.durable().clone();
        assert_eq!(
            (self.machine.position(), durable.position),
            (Some(wanted), Some(wanted)),
            "an installed snapshot must be the state both in memory and on disk"
        );
        let membership = durable_membership(&durable).map_err(ApplyFault::failed)?;
        self.membership.send_replace(Arc::new(membership));
        self.checkpoint
            .send_replace(durable.position.map_or(0, |position| position.index));
        self.dirty.store(false, Ordering::Relaxed);
        self.diverged.send_replace(false);
        if let Some(position) = durable.position {
            observe::installed(position.index, &durable.digest);
        }
        self.durable.send_replace(durable);
        self.time.store(self.machine.time(), Ordering::Relaxed);
        let next = next_index(self.machine.position());
        self.hub.begin_anew(Revision::start_of(next));
        self.applied_next.send_replace(next);
        self.publish_outbox();
        Ok(())
    }

    /// Takes in that the majority has another digest at this checkpoint, unless a snapshot has replaced the state since.
    pub(crate) fn quarantine_at(&self, wrong: CheckpointDigest) {
        if self.machine.durable().digest == wrong.digest {
            tracing::error!(
                index = wrong.index,
                "this node's state differs from the majority's at the last checkpoint"
            );
            self.quarantine();
        }
    }

    /// Takes in that the state is wrong.
    #[hostd_planted::site("ignore-divergence")]
    fn quarantine(&self) {
        observe::quarantined();
        self.diverged.send_replace(true);
        self.hub.cut_all(quarantined());
    }

    pub(crate) fn stop(&self, fault: &ApplyFault) {
        tracing::error!(%fault, "this node cannot apply the log any more");
        self.fault.send_replace(Some(fault.clone()));
        self.hub.cut_all(Failure::new(
            FailureCode::Fault,
            "this node cannot apply the log any more; watch another node",
        ));
    }
}

pub(super) fn next_index(position: Option<Position>) -> u64 {
    position.map_or(0, |position| position.index + 1)
}

pub(super) fn durable_membership(durable: &Durable) -> io::Result<StoredMembership> {
    match &durable.membership {
        None => Ok(StoredMembership::default()),
        Some(bytes) => wire::decode_membership(bytes).map_err(|error| {
            io::Error::new(
                io::ErrorKind::InvalidData,
                format!("the state's membership: {error}"),
            )
        }),
    }
}

/// The error of a node whose state differs from the majority's.
pub fn quarantined() -> Failure {
    Failure::new(
        FailureCode::Fault,
        "this node's state differs from the majority's; it serves no reads. Ask another node. To mend \
         this one: stop it, and start it again with --recover",
    )
}
