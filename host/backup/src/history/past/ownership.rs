//! Finds all writes that changed or showed a row which their caller may not. It hands them on one by one, and keeps only counts.

use std::{io, sync::Arc};

use hostd_machine::{Breach, OwnershipChecks, Plugin, Replay};
use hostd_protocol::{LogLine, Revision, backup::Target};

use super::{blame::can_check, cursor::Covered, inquiry::Inquiry, source::Result};
use crate::history::{
    HistoryError,
    breaches::{Breaches, is_checked, without_secret_key},
    tally::compile,
};

/// Which ownership checks to run.
pub struct OwnershipQuery {
    /// The plugin's name.
    pub plugin: String,
    /// The only table of interest.
    pub table: Option<String>,
    /// The component that has the checks; `None` for the version that ran at each moment.
    pub with: Option<Vec<u8>>,
    /// `None` for the oldest moment.
    pub since: Option<Target>,
}

impl OwnershipQuery {
    fn concerns(&self, table: &str) -> bool {
        self.table.as_ref().is_none_or(|it| it == table)
    }

    fn is_declared_by(&self, version: &Plugin) -> bool {
        version
            .ownership()
            .iter()
            .any(|it| self.concerns(&it.table))
    }

    /// Refuses wrong names before the long search.
    fn check(&self, version: Option<&Plugin>) -> Result<()> {
        let plugin = &self.plugin;
        let problem = match version.map(|it| (it, it.description())) {
            None => format!(
                "no plugin named '{plugin}' runs at the archive's end; name its file with --with FILE"
            ),
            Some((_, it)) if it.name != *plugin => {
                format!("the file is the plugin '{}', not '{plugin}'", it.name)
            }
            Some((version, _)) if self.is_declared_by(version) => return Ok(()),
            Some((version, described)) => {
                let mut tables: Vec<_> = version.ownership().iter().map(|it| &*it.table).collect();
                tables.sort_unstable();
                tables.dedup();
                let which = match &self.table {
                    Some(table) if !tables.is_empty() => {
                        format!(" for '{table}', only for {}", tables.join(", "))
                    }
                    _ => String::new(),
                };
                format!(
                    "{plugin} {} has no ownership checks{which}; name a file that has them with --with FILE",
                    described.version
                )
            }
        };
        Err(HistoryError::Absent(problem))
    }
}

/// What the search has found.
#[derive(Default)]
pub struct OwnershipBlame {
    /// The counts.
    pub breaches: Breaches,
    /// How many calls of end users and visitors were not checked as asked. The notes say why.
    pub left_out: u64,
    /// What was searched.
    pub covered: Covered,
}

/// The progress of a search. It outlasts an attempt that ends at a damaged object, so that no call is reported twice.
pub(super) struct Search<F> {
    pub(super) blame: OwnershipBlame,
    /// The last call that is counted.
    pub(super) last: Option<Revision>,
    /// Gets each breach with its call.
    pub(super) report: F,
}

impl Inquiry<'_> {
    pub(super) fn blame_ownership(
        &mut self,
        query: &OwnershipQuery,
        search: &mut Search<impl FnMut(&LogLine, &Breach) -> io::Result<()>>,
    ) -> Result<()> {
        let mut covered = Covered::default();
        let (first, intervals) = self.intervals_since(query.since, &mut covered)?;
        let newest = self.newest()?;
        let with = query
            .with
            .as_ref()
            .map(|it| compile(&newest, it))
            .transpose()?;
        query.check(with.as_deref().or(newest.catalogue().plugin(&query.plugin)))?;
        drop(newest);
        for interval in &intervals {
            let mut cursor = self.cursor(interval, first)?;
            let mut lack = begin_checks(&mut cursor.player.replay, query, with.as_ref());
            while let Some(mut unit) = self.advance(&mut cursor)? {
                covered.extend(unit.point);
                self.source.reach(unit.point);
                for run in unit.runs() {
                    if !is_checked(&run, &query.plugin) || Some(run.revision()) <= search.last {
                        continue;
                    }
                    search.last = Some(run.revision());
                    if let Some(note) = &lack {
                        search.blame.left_out += 1;
                        covered.has_holes = true;
                        self.note(note);
                        continue;
                    }
                    let all = run.record.breaches.iter();
                    let breaches: Vec<_> = all.filter(|it| query.concerns(&it.table)).collect();
                    for breach in &breaches {
                        (search.report)(
                            &self.dated(run.shown()),
                            &without_secret_key(&run, breach),
                        )
                        .map_err(|error| {
                            HistoryError::Absent(format!("keeping the findings: {error}"))
                        })?;
                    }
                    search.blame.breaches.add(&run, breaches);
                }
                if unit.applied.is_switch {
                    lack = begin_checks(&mut cursor.player.replay, query, with.as_ref());
                }
            }
        }
        covered.notes = self.take_notes();
        search.blame.covered = covered;
        Ok(())
    }
}

/// Switches on the checks for the version that runs now. Returns why its calls cannot be checked, if so.
fn begin_checks(
    replay: &mut Replay,
    query: &OwnershipQuery,
    with: Option<&Arc<Plugin>>,
) -> Option<String> {
    let (view, plugin) = (replay.view(), &query.plugin);
    let running = view.catalogue().plugin(plugin)?;
    let version = &running.description().version;
    let checks = match with {
        Some(with) => (view.ownership_checks_of(plugin, Arc::clone(with)).ok())
            .filter(|_| can_check(with, running))
            .ok_or_else(|| format!("the file has another state version or more indexes than {plugin} {version}, whose calls are left out")),
        None if query.is_declared_by(running) => Ok(OwnershipChecks::default()),
        None => Err(format!("{plugin} {version} has no such checks; to check the time when it ran, add --with FILE")),
    };
    replay.check_ownership(checks.clone().ok());
    checks.err()
}
