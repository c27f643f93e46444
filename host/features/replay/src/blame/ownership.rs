//! Finds all writes that changed or showed a row which their caller may not. It hands them on one by one, and keeps only counts.

use std::{io, sync::Arc};

use hostd_machine::{Breach, OwnershipChecks, Plugin, Replay};
use hostd_protocol::dry_run::Breaches;
use hostd_protocol::{LogLine, Revision, backup::Target};
use hostd_schema::{Ownership, Schema};

use super::invariants::can_check;
use crate::dry_run::breaches::{count, is_checked, without_secret_values};
use crate::dry_run::tally::compile;
use crate::past::cursor::Covered;
use crate::past::inquiry::Inquiry;
use crate::past::source::Result;
use hostd_backup::HistoryError;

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

    /// A call that could not be checked at all has a breach that names no table of the schema. It concerns every table.
    fn concerns_breach(&self, table: &str, schema: &Schema) -> bool {
        self.concerns(table) || schema.table(table).is_none()
    }

    fn is_declared_by(&self, version: &Plugin) -> bool {
        hostd_machine::ownership_of(version)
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
                let mut tables: Vec<_> = hostd_machine::ownership_of(version)
                    .iter()
                    .map(|it| &*it.table)
                    .collect();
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
pub(crate) struct Search<F> {
    pub(crate) blame: OwnershipBlame,
    /// The last call that is counted.
    pub(crate) last: Option<Revision>,
    /// Gets each call with its breaches.
    pub(crate) report: F,
}

impl Inquiry<'_> {
    pub(crate) fn blame_ownership(
        &mut self,
        query: &OwnershipQuery,
        search: &mut Search<impl FnMut(&LogLine, &[Breach]) -> io::Result<()>>,
    ) -> Result<()> {
        let mut covered = Covered::default();
        let (first, intervals) = self.intervals_since(query.since, &mut covered)?;
        let newest = self.newest()?;
        let with = query
            .with
            .as_ref()
            .map(|it| compile(&newest, it))
            .transpose()?;
        let plugins = newest.catalogue();
        let version = with.as_deref().or(plugins.plugin(&query.plugin));
        query.check(version)?;
        let wanted = version.into_iter().flat_map(hostd_machine::ownership_of);
        let wanted: Vec<_> = wanted
            .filter(|it| query.concerns(&it.table))
            .cloned()
            .collect();
        drop((newest, plugins));
        let begin = |replay: &mut Replay| begin_checks(replay, query, with.as_ref(), &wanted);
        for interval in &intervals {
            let mut cursor = self.cursor(interval, first)?;
            let mut lack = begin(&mut cursor.player.replay);
            while let Some(mut unit) = self.advance(&mut cursor)? {
                covered.extend(unit.point);
                self.source.reach(unit.point);
                for run in unit.runs() {
                    if !is_checked(&run, &query.plugin) || Some(run.revision()) <= search.last {
                        continue;
                    }
                    search.last = Some(run.revision());
                    if let Some((note, has_other_checks)) = &lack {
                        search.blame.left_out += 1;
                        covered.has_holes = true;
                        self.note(note);
                        if !has_other_checks {
                            continue;
                        }
                    }
                    let all = run.record.breaches.iter();
                    let schema = run.plugins.schema(&query.plugin);
                    let breaches = all.filter(|it| {
                        schema.is_none_or(|schema| query.concerns_breach(&it.table, schema))
                    });
                    let breaches: Vec<_> = breaches.collect();
                    if !breaches.is_empty() {
                        let shown: Vec<_> = breaches
                            .iter()
                            .map(|it| without_secret_values(&run, it))
                            .collect();
                        (search.report)(&self.dated(run.shown()), &shown).map_err(|error| {
                            HistoryError::Absent(format!("keeping the findings: {error}"))
                        })?;
                    }
                    count(&mut search.blame.breaches, &run, breaches, false);
                }
                if unit.applied.is_switch {
                    lack = begin(&mut cursor.player.replay);
                }
            }
        }
        covered.notes = self.take_notes();
        search.blame.covered = covered;
        Ok(())
    }
}

/// Switches on the checks for the version that runs now. If it lacks some of the `wanted` ones, this returns a note,
/// and whether any run.
fn begin_checks(
    replay: &mut Replay,
    query: &OwnershipQuery,
    with: Option<&Arc<Plugin>>,
    wanted: &[Ownership],
) -> Option<(String, bool)> {
    let (view, plugin) = (replay.view(), &query.plugin);
    let running = view.catalogue().plugin(plugin)?;
    let version = &running.description().version;
    let checks = match with {
        Some(with) => (view.ownership().checks_of(plugin, Arc::clone(with)).ok())
            .filter(|_| can_check(with, running))
            .ok_or_else(|| format!("the file has another state version or more indexes than {plugin} {version}, whose calls are left out")),
        None if query.is_declared_by(running) => Ok(OwnershipChecks::default()),
        None => Err(format!("{plugin} {version} has no such checks; to check the time when it ran, add --with FILE")),
    };
    replay.check_ownership(checks.clone().ok());
    if let Err(note) = checks {
        return Some((note, false));
    }
    let table = lacking(hostd_machine::ownership_of(running), wanted).filter(|_| with.is_none())?;
    Some((
        format!(
            "{plugin} {version} lacks a check of {table}; to check the time when it ran, add --with FILE"
        ),
        true,
    ))
}

/// The table of the first wanted check that a version does not have.
fn lacking<'a>(own: &[Ownership], wanted: &'a [Ownership]) -> Option<&'a str> {
    let has = |check: &&Ownership| {
        own.iter()
            .any(|it| (&it.table, it.action) == (&check.table, check.action))
    };
    wanted.iter().find(|it| !has(it)).map(|it| &*it.table)
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn calls_that_were_not_checked_for_a_table_do_not_pass() {
        let query = OwnershipQuery {
            plugin: "shop".into(),
            table: Some("bills".into()),
            with: None,
            since: None,
        };
        let tables = ["bills", "teams"].map(|name| json!({"name": name, "row": "unit"}));
        let schema = from_value(json!({"tables": tables})).unwrap();
        let concerned =
            ["bills", "teams", "all tables"].map(|it| query.concerns_breach(it, &schema));
        assert_eq!(concerned, [true, false, true]);

        let checks: [Ownership; 2] = ["teams", "bills"]
            .map(|table| from_value(json!({"table": table, "action": "see"})).unwrap());
        assert_eq!(lacking(&checks[..1], &checks), Some("bills"));
        assert_eq!(lacking(&checks, &checks[..1]), None);
    }
}
