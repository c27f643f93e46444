//! The entries that the nodes have applied, and the states that follow from them. It must not know the archive.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Result, ensure};
use hostd_machine::{Engine, Input, Machine, Position};
use hostd_protocol::{Command, Entry, Revision, TimeNs, codec};

use crate::disk::{Disk, DiskFile};
use crate::process::Process;
use crate::trace::{Counters, Observation};

/// A committed entry.
pub(super) struct Logged {
    pub(super) position: Position,
    /// Of the two, a blank entry has neither.
    entry: Option<Entry>,
    members: Option<Vec<u8>>,
    /// The cluster's time and version after it.
    pub(super) time_after: TimeNs,
    pub(super) version: u32,
    /// For a checkpoint: the beginnings of the digests that nodes had there, each with its node.
    digests: Vec<(u64, u64)>,
}

impl Logged {
    pub(super) fn commands(&self) -> &[Command] {
        match &self.entry {
            Some(Entry::Batch(batch)) => &batch.commands,
            _ => &[],
        }
    }

    /// The time that the leader gave it.
    pub(super) fn time(&self) -> Option<TimeNs> {
        self.entry.as_ref().map(|entry| match entry {
            Entry::Batch(batch) => batch.time,
            Entry::Checkpoint { time, .. } => *time,
        })
    }

    /// Applies at most so many of its commands.
    fn apply(&self, machine: &mut Machine, commands: u32) -> Result<()> {
        let input = match (self.entry.clone(), &self.members) {
            (Some(Entry::Batch(mut batch)), _) => {
                batch.commands.truncate(commands as usize);
                Input::Entry(Entry::Batch(batch))
            }
            (Some(entry), _) => Input::Entry(entry),
            (None, Some(members)) => Input::Membership(members),
            (None, None) => Input::Blank,
        };
        if let Some(job) = machine.apply(self.position, input)?.flush {
            machine.flushed(job.run()?);
        }
        Ok(())
    }
}

/// A state that was restored.
pub(super) struct State {
    /// The first revision that it lacks.
    pub(super) until: Revision,
    pub(super) digest: [u8; 32],
}

/// Which states were compared.
#[derive(PartialEq, Eq)]
pub(super) enum Compared {
    All,
    /// A leader has sent its wrong state on in a snapshot, so that a majority may have confirmed it.
    UpToWrongMajority,
}

/// All committed entries, by index.
#[derive(Default)]
pub(super) struct Log(pub(super) BTreeMap<u64, Logged>);

/// An empty file in memory.
pub(super) fn scratch() -> DiskFile {
    Disk::new(0, "scratch", 0, Counters::default()).open("scratch", &Process::new())
}

impl Log {
    pub(super) fn last(&self) -> Option<&Logged> {
        self.0.values().next_back()
    }

    /// The check `agreement` makes sure that all nodes report the same entries.
    pub(super) fn observe(&mut self, observation: &Observation) {
        let (term, index) = (observation.number("term"), observation.number("index"));
        match (observation.what.as_str(), self.0.get_mut(&index)) {
            ("applying", None) => {
                let logged = Logged {
                    position: Position { term, index },
                    entry: None,
                    members: None,
                    time_after: 0,
                    version: 0,
                    digests: Vec::new(),
                };
                self.0.insert(index, logged);
            }
            ("payload", Some(it)) if it.entry.is_none() => {
                it.entry = codec::decode(&observation.bytes).ok();
            }
            ("members", Some(it)) => it.members = Some(observation.bytes.clone()),
            ("applied", Some(it)) => {
                it.time_after = observation.number("time");
                it.version = observation.number("rules") as u32;
            }
            ("checkpoint" | "installed", Some(it)) => {
                it.digests
                    .push((observation.number("digest"), observation.node));
            }
            _ => {}
        }
    }

    /// Applies all entries to a machine of its own, which must have the nodes' digests, and compares the states on its way.
    pub(super) fn compare(&self, engine: &Arc<Engine>, states: &[State]) -> Result<Compared> {
        let mut machine = Machine::open(Arc::clone(engine), scratch())?;
        for (index, logged) in &self.0 {
            logged.apply(&mut machine, u32::MAX)?;
            let own = u64::from_le_bytes(std::array::from_fn(|at| machine.durable().digest[at]));
            let wrong: Vec<_> = logged.digests.iter().filter(|it| it.0 != own).collect();
            if wrong.iter().any(|it| it.1 != wrong[0].1) {
                ensure!(
                    hostd_planted::has_wrong_rows(),
                    "the reference has another digest at checkpoint {index} than the nodes"
                );
                return Ok(Compared::UpToWrongMajority);
            }
            for State { until, digest } in states.iter().filter(|it| it.until.index == index + 1) {
                ensure!(
                    self.digest_before(*until, &machine, engine)? == *digest,
                    "the restored state before revision {until} differs from the cluster's"
                );
            }
        }
        Ok(Compared::All)
    }

    /// Only a saved state has a digest, and saving changes it. So this goes on from a copy of the machine's last checkpoint.
    fn digest_before(
        &self,
        until: Revision,
        machine: &Machine,
        engine: &Arc<Engine>,
    ) -> Result<[u8; 32]> {
        let base = machine.durable().position.map_or(0, |it| it.index + 1);
        if until == Revision::start_of(base) {
            return Ok(machine.durable().digest);
        }
        let mut copy = Machine::open(Arc::clone(engine), scratch())?;
        if let Some(snapshot) = machine.snapshot()? {
            let position = snapshot.position();
            copy.install(
                position,
                snapshot.map(|it| it.map_err(std::io::Error::other)),
            )?;
        }
        for (_, logged) in self.0.range(base..until.index) {
            logged.apply(&mut copy, u32::MAX)?;
        }
        if until.position > 0 {
            self.0[&until.index].apply(&mut copy, until.position)?;
        }
        copy.save()?;
        Ok(copy.durable().digest)
    }
}
