//! Blame and a dry run, on the archive of the workload `invariants`. Only one of its calls makes a debt, and the migration
//! changes no reply. It takes a fee that the new version's `open` does not take, so only new accounts differ.

use anyhow::{Result, bail, ensure};
use hostd_backup::Recovery;
use hostd_protocol::backup::Target;
use hostd_protocol::migration::UpgradeOptions;
use hostd_protocol::{Logged, Revision};
use hostd_replay::{ArchivedPast, BlameQuery, Cause};

use super::moments::open;
use super::reference::scratch;
use crate::store::Objects;
use crate::workloads::invariants::{DEBT, PLUGIN};
use crate::world::World;

/// Blame begins at so many revisions, which are spread over the archive.
const SEARCHES: u64 = 8;

pub(super) fn check(world: &World, objects: &Objects) -> Result<()> {
    let [_, next] = &world.fixtures.audited[..] else {
        return Ok(());
    };
    let reader = open(objects, None)?;
    let (start, end) = (reader.timeline().start(), reader.timeline().end());
    let recovery = Recovery::new(reader, &world.fixtures.engine, scratch())?;
    let mut past = ArchivedPast::new(recovery, None);
    if past
        .state(Target::Latest)?
        .1
        .plugins()
        .invariants(PLUGIN)
        .is_empty()
    {
        return Ok(());
    }
    let before = |index| Target::Before(Revision::start_of(index));
    for number in 0..SEARCHES {
        let is_named = blame(&mut past, before(start + (end - start) * number / SEARCHES))?;
        world.counters.add("calls blamed", is_named.into());
    }
    let mut options = UpgradeOptions::default();
    options.skip_invariants = true;
    let tried = past.dry_run(next, before(start), options)?;
    // The archive may end in the middle of another migration.
    if tried.report.refusal.is_none() {
        let report = &tried.report.calls;
        let mut groups = tried.report.groups.iter();
        let mut differences = report.differences.iter();
        ensure!(
            groups.all(|it| it.differing == 0 || it.name.starts_with("open"))
                && differences.all(|it| it.line.outcome == it.outcome),
            "a dry run finds {:?}",
            report.differences
        );
        let notes = tried.covered.notes.join("; ");
        ensure!(
            !notes.contains("accounts/") && !notes.contains("as a whole"),
            "a dry run cannot convert a row: {notes}"
        );
        world
            .counters
            .add("calls replayed with a migration", report.calls);
    }
    Ok(())
}

/// Returns whether a call is named.
fn blame(past: &mut ArchivedPast, since: Target) -> Result<bool> {
    let found = past.blame(&BlameQuery {
        plugin: PLUGIN.into(),
        invariant: "solvent".into(),
        row: None,
        with: None,
        since: Some(since),
        is_exhaustive: true,
        now: None,
    })?;
    let Some((_, Cause::Commands(commands))) = found.failure else {
        return Ok(false);
    };
    match &commands[0].lines[0].logged {
        Logged::Call { arguments, .. }
            if arguments.last() == Some(&Some(DEBT.to_string().into_bytes().into())) =>
        {
            Ok(true)
        }
        other => bail!("blame names {other:?}"),
    }
}
