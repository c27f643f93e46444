//! What every dry run does, on a node or from an archive: it tries the upgrade on the newest state, and counts the replayed
//! calls. It must not know how they are replayed.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    sync::Arc,
};

use hostd_machine::{
    Audit, CallRecord, Called, Changed, ChangedKind, Invariant, OwnershipChecks, Plugin, Replay,
    View,
};
use hostd_protocol::{
    Access, Difference, DryRun, Rejection, Revision,
    cause::MigrationFailure,
    dry_run::{Breaches, CallGroup, DryRunReport, TriedInvariant},
    invariants::{Checked, Verdict},
    migration::UpgradeOptions,
};
use hostd_schema::{Schema, Secrets};

use super::breaches;
use super::breaches::is_checked;
use super::comparison::Comparison;
use crate::log::inner;
use crate::log::run::{Keys, Run};
use hostd_backup::HistoryError;

/// A dry run that is under way.
pub(crate) struct Tally {
    /// Without its groups and the commands that were never replayed.
    pub(crate) report: DryRunReport,
    /// The new version.
    pub(crate) candidate: Arc<Plugin>,
    groups: BTreeMap<String, CallGroup>,
    never_replayed: BTreeSet<String>,
}

impl Tally {
    /// Lets the candidate take over the newest state, as an upgrade would, and checks the invariants of `audit` there.
    pub(crate) fn begin(
        mut newest: Replay,
        (candidate, component): (&Arc<Plugin>, &[u8]),
        options: UpgradeOptions,
        audit: fn(&Replay, &str) -> Result<Audit, Rejection>,
    ) -> Result<Self, HistoryError> {
        let (described, before) = (candidate.description(), newest.view());
        let name = &described.name;
        let Some((present, layout)) = before.catalogue().version(name) else {
            return Err(HistoryError::Absent(format!(
                "no plugin named '{name}' runs; add it with `hostctl plugin install`"
            )));
        };
        let taken = newest.take_over(component, options)?;
        let mut report = DryRunReport::default();
        report.calls = DryRun {
            plugin: name.clone(),
            present,
            candidate: described.version.clone(),
            same_layout: described.state_version == layout
                && (before.catalogue().plugin(name)).is_some_and(|it| candidate.reads_rows_of(it)),
            takes_over: taken.clone().unwrap_or_default(),
            ..DryRun::default()
        };
        report.migration = newest.report.take();
        report.ownership =
            (!hostd_machine::ownership_of(candidate).is_empty()).then(Breaches::default);
        let mut tally = Self {
            report,
            candidate: Arc::clone(candidate),
            groups: BTreeMap::new(),
            never_replayed: entry_points(candidate),
        };
        if let Err(mut rejection) = taken {
            let reason = rejection.message.clone();
            let failed = match MigrationFailure::of(&reason) {
                Some(MigrationFailure::Invariants(lines)) => lines,
                _ => Vec::new(),
            };
            for Invariant { name: own, .. } in candidate.invariants() {
                if failed
                    .iter()
                    .any(|line| Checked::name_in(line) == Some(own))
                    && is_broken(&before, name, own)?
                {
                    let _ = write!(
                        rejection.message,
                        ". {own} is broken already before the upgrade"
                    );
                }
            }
            tally.report.refusal = Some(tally.refused(&rejection).into());
        } else if !options.skip_invariants {
            for checked in audit(&newest, name)?.finish()? {
                let was_broken = checked.verdict() == Verdict::Broken
                    && (newest.shares_rows(&before, name)
                        || is_broken(&before, name, &checked.name)?);
                tally.report.invariants.push(TriedInvariant {
                    checked,
                    was_broken,
                    replayed: None,
                });
            }
        }
        Ok(tally)
    }

    fn refused(&self, rejection: &Rejection) -> HistoryError {
        let (name, version) = (&self.report.calls.plugin, &self.report.calls.candidate);
        let reason = &rejection.message;
        HistoryError::Absent(format!("{name} {version} cannot take over: {reason}"))
    }

    /// Lets the replay that runs the new version run its ownership checks.
    pub(crate) fn check_ownership(&self, replay: &mut Replay) {
        let is_declared = self.report.ownership.is_some();
        replay.check_ownership(is_declared.then(OwnershipChecks::default));
    }

    /// Gives the keys that the running version has written the form of the new one, which `replay` runs.
    pub(crate) fn convert(&self, replay: &mut Replay, run: &mut Run) -> Result<(), HistoryError> {
        let plugin = self.report.calls.plugin.clone();
        run.keys = match replay.convert(&mut run.record, &run.plugins, &self.candidate)? {
            Ok(false) => Keys::AsWritten,
            Ok(true) => {
                // The rows are real, so what was secret stays hidden if the new version omits the mark.
                let mut schema = Schema::clone(self.candidate.schema());
                if let Some((secrets, old)) = run
                    .plugins
                    .secrets(&plugin)
                    .zip(run.plugins.schema(&plugin))
                {
                    Secrets::default().add(&mut schema, &secrets.names(old));
                }
                Keys::Converted(plugin, Arc::new(schema))
            }
            Err(reason) => Keys::Unconverted(plugin, reason),
        };
        Ok(())
    }

    /// Counts a call as both versions ran it. Returns its difference, and how many of its group differ by now.
    pub(crate) fn add(
        &mut self,
        comparison: Comparison,
        runs: [Option<&Run>; 2],
    ) -> Option<(Difference, u64)> {
        let record = &runs[0].or(runs[1])?.record;
        let plugin = self.candidate.description().name.as_str();
        let ran = runs[1].and_then(|run| run.plugins.plugin(plugin));
        if ran.is_some_and(|it| it.digest() != self.candidate.digest()) {
            let reason = "an upgrade in the log has replaced the new version";
            self.report.omit("calls", runs[0].is_some().into(), reason);
            return None;
        }
        let difference = comparison.difference(runs);
        let mut is_shared = difference.is_none();
        if let Some(Keys::Unconverted(_, reason)) = runs[0].map(|run| &run.keys) {
            let is_own = |it: &Changed| it.kind == ChangedKind::Key && *it.plugin == *plugin;
            let mut changes = runs
                .iter()
                .flatten()
                .flat_map(|it| &it.record.effects.changes);
            let has_written =
                changes.any(|(place, [before, after])| is_own(place) && before != after);
            self.report.omit("rows", has_written.into(), reason);
            is_shared &= !has_written;
        }
        if let Some((run, ownership)) = runs[1].zip(self.report.ownership.as_mut())
            && is_checked(run, plugin)
        {
            breaches::count(
                ownership,
                run,
                run.record.breaches.iter().collect(),
                is_shared,
            );
        }
        let [present, candidate] = runs.map(|run| run.map_or(0, |run| run.fuel_of(plugin)));
        let report = &mut self.report.calls;
        report.calls += u64::from(runs[0].is_some());
        report.fuel_present += present;
        report.fuel_candidate += candidate;
        let name = name_of(record, plugin);
        // A call that the host has refused says nothing about the code.
        if let Some(run) = runs[1].filter(|_| candidate > 0) {
            self.never_replayed.remove(&name);
            for call in &run.record.nested {
                if inner::callee(call) == plugin {
                    self.never_replayed.remove(&call.command);
                }
            }
        }
        let group = self.groups.entry(name).or_default();
        group.calls += 1;
        let difference = difference?;
        let revision = Revision {
            index: record.index,
            position: record.offset,
        };
        report.differing += 1;
        group.differing += 1;
        group.first = group.first.into_iter().chain([revision]).min();
        Some((difference, group.differing))
    }

    /// Checks the invariants on what the candidate has written up to a call. Those that are broken in
    /// the state of the `present` version do not count.
    pub(crate) fn audit(
        &mut self,
        last: Revision,
        candidate: &Arc<View>,
        present: Option<&Arc<View>>,
    ) -> Result<(), HistoryError> {
        let plugin = &self.report.calls.plugin;
        for tried in &mut self.report.invariants {
            let audit = candidate.audits().audit(plugin);
            // The log may have replaced or removed the candidate.
            if tried.replayed.is_none()
                && tried.checked.verdict() == Verdict::Holds
                && let Ok(audit) = audit.and_then(|it| it.only(&tried.checked.name))
                && let Some(checked) = audit.finish()?.pop()
                && checked.verdict() != Verdict::Holds
                && !present.map_or(Ok(false), |it| is_broken(it, plugin, &checked.name))?
            {
                tried.replayed = Some((last, checked));
            }
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> DryRunReport {
        let named = |(name, group)| CallGroup { name, ..group };
        self.report.groups = self.groups.into_iter().map(named).collect();
        self.report.never_replayed = self.never_replayed.into_iter().collect();
        self.report
    }
}

/// Compiles a version that is to be tried.
pub(crate) fn compile(replay: &Replay, component: &[u8]) -> Result<Arc<Plugin>, HistoryError> {
    let compiled = replay.compile(component)?;
    compiled.map_err(|rejection| HistoryError::Absent(rejection.message))
}

/// Lets a version take over a state of the past. What it would have lost or broken then says nothing about the upgrade.
pub(crate) fn take_over_past(
    replay: &mut Replay,
    component: &[u8],
    mut options: UpgradeOptions,
) -> Result<Result<String, Rejection>, HistoryError> {
    options.keep_old_values |= !options.allow_data_loss;
    options.allow_data_loss = true;
    options.skip_invariants = true;
    replay.reset_misread_settings(component)?;
    Ok(replay.take_over(component, options)?)
}

/// Whether the version that runs in a view has an invariant of this name, which is broken.
fn is_broken(view: &Arc<View>, plugin: &str, invariant: &str) -> Result<bool, HistoryError> {
    let Ok(audit) = view
        .audits()
        .audit(plugin)
        .and_then(|it| it.only(invariant))
    else {
        return Ok(false);
    };
    Ok(audit.finish()?.iter().any(|it| it.broken > 0))
}

/// All that the log can run of a version, named as by [`name_of`].
fn entry_points(plugin: &Plugin) -> BTreeSet<String> {
    let (schema, commands) = (plugin.schema(), plugin.description().commands.iter());
    let writes = commands.filter(|it| it.access == Access::Write);
    let writes = writes.map(|it| it.name.clone());
    writes.chain(Called::handler_labels(schema)).collect()
}

/// The [name of a call's group](CallGroup::name).
fn name_of(record: &CallRecord, plugin: &str) -> String {
    let name = record.called.label();
    match record.plugin.as_deref() {
        Some(caller) if caller != plugin => format!("{caller}.{name}"),
        _ => name,
    }
}
