//! Restores from an archive, as `hostctl backup` does: each checkpoint, and random moments of those that it claims to have.

use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use hostd_archive::{Identities, MemoryStore};
use hostd_backup::{ArchiveError, ArchiveReader, ArchiveSource, Depth, Recovery};
use hostd_machine::Engine;
use hostd_protocol::backup::Target;
use hostd_protocol::{Command, Revision};

use super::reference::{Log, Logged, State, scratch};
use crate::chance::Chance;
use crate::store::Objects;
use crate::trace::Counters;

/// The named timelines of a store that has these objects.
pub(super) fn source(objects: &Objects, timeline: Option<&str>) -> ArchiveSource {
    ArchiveSource {
        store: Arc::new(MemoryStore(objects.clone().into())),
        identities: Identities::default(),
        timeline: timeline.map(String::from),
        progress: Arc::default(),
    }
}

/// Opens the named timeline, or the only one.
pub(super) fn open(objects: &Objects, timeline: Option<&str>) -> Result<ArchiveReader> {
    Ok(source(objects, timeline).open(Target::Latest)?)
}

/// Fails if `hostctl backup verify` finds a problem.
pub(super) fn verify(reader: ArchiveReader, engine: &Engine) -> Result<()> {
    let verified = Recovery::new(reader, engine, scratch())?.verify(Depth::Restore)?;
    ensure!(
        verified.problems.is_empty(),
        "{}",
        verified.problems.join("; ")
    );
    Ok(())
}

/// The restores of a run.
pub(super) struct Restores<'a> {
    pub(super) log: &'a Log,
    pub(super) engine: &'a Engine,
    pub(super) counters: &'a Counters,
    pub(super) chance: Chance,
    /// Their results.
    pub(super) states: Vec<State>,
}

/// How a moment is named.
#[derive(Clone, Copy)]
enum Kind {
    Transaction,
    Date,
    Command,
    Entry,
}

impl Restores<'_> {
    /// Verifies a complete archive.
    pub(super) fn verify(&self, objects: &Objects) -> Result<()> {
        let reader = open(objects, None)?;
        let gaps = reader.timeline().coverage().gaps.len();
        self.counters.add("gaps in archives", gaps as u64);
        self.counters.add("archives verified", 1);
        verify(reader, self.engine).context("verifying")
    }

    /// Restores the checkpoints that were not restored yet, and so many moments.
    pub(super) fn sample(&mut self, objects: &Objects, moments: usize) -> Result<()> {
        if objects.is_empty() {
            return Ok(());
        }
        let mut recovery = Recovery::new(open(objects, None)?, self.engine, scratch())?;
        let (timeline, log) = (recovery.reader.timeline().clone(), self.log);
        let is_bootstrapped = |end: u64| log.0.get(&(end - 1)).is_some_and(|it| it.version > 0);
        for (end, _) in timeline.checkpoints(1..u64::MAX) {
            let until = Revision::start_of(end);
            if is_bootstrapped(end) && self.states.iter().all(|it| it.until != until) {
                self.restore(&mut recovery, until, "checkpoints restored")?;
            }
        }
        // The states both before and after each of these can be restored.
        let ranges = timeline.coverage().restorable.into_iter();
        let indexes = ranges.flat_map(|it| it.first.index + 1..=it.last.index);
        let entries: Vec<_> = indexes
            .filter(|index| is_bootstrapped(*index))
            .map(|index| &log.0[&index])
            .collect();
        let mut commands = log.0.values().flat_map(Logged::commands);
        let has_corrections = commands.any(|it| matches!(it, Command::Dates { .. }));
        let kinds = [Kind::Transaction, Kind::Date, Kind::Command, Kind::Entry];
        let first = self.chance.below(kinds.len() as u64) as usize;
        for kind in kinds.into_iter().cycle().skip(first).take(moments) {
            let choices: Vec<_> = entries
                .iter()
                .filter_map(|it| self.moment(kind, it))
                .collect();
            let Some(&(mut target, expected)) = self.chance.pick(&choices) else {
                continue;
            };
            let mut reader = open(objects, None)?;
            let may_be_ambiguous = has_corrections && matches!(kind, Kind::Date);
            if let (Target::Date(time), true) = (&mut target, has_corrections) {
                *time = timeline.date(*time);
            }
            let until = match reader.resolve(target) {
                Err(ArchiveError::Unclear(_)) if may_be_ambiguous => continue,
                resolved => resolved.with_context(|| format!("finding {target:?}"))?,
            };
            ensure!(
                until == expected,
                "a restore to {target:?} ends before revision {until} instead of {expected}"
            );
            let what = match kind {
                Kind::Transaction => "restores to a call of a transaction",
                Kind::Date => "restores to a date",
                Kind::Command => "restores to a part of an entry",
                Kind::Entry => "restores to an entry",
            };
            self.restore(
                &mut Recovery::new(reader, self.engine, scratch())?,
                until,
                what,
            )?;
        }
        Ok(())
    }

    fn restore(
        &mut self,
        recovery: &mut Recovery,
        until: Revision,
        what: &'static str,
    ) -> Result<()> {
        let machine = recovery.machine_before(until);
        let mut machine =
            machine.with_context(|| format!("restoring the state before revision {until}"))?;
        machine.save()?;
        let digest = machine.durable().digest;
        self.states.push(State { until, digest });
        self.counters.add(what, 1);
        Ok(())
    }

    /// A random target at an entry, and the first revision that its state must lack. `None` if it is not of this kind.
    fn moment(&mut self, kind: Kind, entry: &Logged) -> Option<(Target, Revision)> {
        let (index, commands) = (entry.position.index, entry.commands());
        let at = |position| Revision { index, position };
        let next = Revision::start_of(index + 1);
        let is_in_transaction = |position: &u32| {
            let mut earlier = commands.iter().zip(0..*position);
            earlier.any(|(it, at)| {
                it.begins_transaction()
                    .is_some_and(|(_, calls)| at + calls >= *position)
            })
        };
        let (calls, cuts): (Vec<u32>, Vec<u32>) =
            (0..commands.len() as u32).partition(is_in_transaction);
        let position = match kind {
            Kind::Entry => return Some((Target::After(at(u32::MAX)), next)),
            Kind::Date => {
                let (earliest, latest) = (self.log.0[&(index - 1)].time_after, entry.time()? - 1);
                let time = *self.chance.pick(&[earliest, latest])?;
                return (earliest <= latest).then_some((Target::Date(time), at(0)));
            }
            Kind::Transaction => *self.chance.pick(&calls)?,
            Kind::Command => *self.chance.pick(&cuts)?,
        };
        let (target, cut) = if self.chance.percent(50) {
            (
                Target::Before(at(position)),
                cuts.iter().rfind(|cut| **cut <= position),
            )
        } else {
            (
                Target::After(at(position)),
                cuts.iter().find(|cut| **cut > position),
            )
        };
        let until = cut.map_or(next, |cut| at(*cut));
        let is_of_kind = match kind {
            // After its last call, a transaction ends anyway.
            Kind::Transaction => {
                matches!(target, Target::Before(_)) || calls.contains(&(position + 1))
            }
            _ => until.position > 0,
        };
        is_of_kind.then_some((target, until))
    }
}
