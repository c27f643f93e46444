//! A migration accounts for the data: its report, and at the end the verdict on that and the sequences of its tables.

use hostd_protocol::cluster_version::VERSION_WIPES;
use hostd_protocol::migration::MigrationReport;
use hostd_schema::steps::{Work, is_collection};
use hostd_schema::{Ledger, Obstacles, Wipes, table_prefix};
use hostd_store::{Key, Span, Value, Writes, prefix_end, space_prefix};

use super::Migrator;
use super::convert::Converter;
use crate::Fault;
use crate::data::keyspace::databases::Database;
use crate::plugins::catalogue::Installed;
use crate::plugins::migrations::halt::Halt;
use crate::plugins::migrations::{self, Moving, Phase, in_space};

impl Migrator<'_> {
    /// Replaces the report of the plugin's last migration by that of one that begins.
    pub(super) fn begin_report(&mut self, id: u32, moving: &Moving) -> Result<(), Fault> {
        let (Some(accounting), Some(installed)) =
            (&moving.row.accounting, self.catalogue.by_id(id))
        else {
            return Ok(());
        };
        let transition = moving.transition(installed);
        let mut report = transition.report();
        let work = |name: &str| moving.chain.as_ref().map(|it| it.work_of(name));
        report.tables.retain(|name, _| {
            if is_collection(name) {
                return work(name) == Some(Work::Copy);
            }
            moving.row.replaces(&table_prefix(name)) || work(name) == Some(Work::Patch)
        });
        if accounting
            .rewritten
            .iter()
            .any(|table| transition.converts_times(table))
        {
            report.time_correction_ns = Some(accounting.correction().0);
        }
        let can_wipe = self.cx.cluster_version >= VERSION_WIPES && transition.from.is_some();
        let wipes = can_wipe.then(Wipes::default);
        let ledger = Ledger {
            report,
            wipes,
            ..Ledger::default()
        };
        self.put_report(
            id,
            Some(&ledger).filter(|_| moving.row.phase != Phase::Indexes),
        )
    }

    fn put_report(&mut self, id: u32, ledger: Option<&Ledger>) -> Result<(), Fault> {
        let mut writes = Writes::new();
        migrations::set_report(self.cx.layers, id, ledger, &mut writes)?;
        self.cx.write(writes)
    }

    /// Keeps duplicates for the end of the migration.
    pub(super) fn note_duplicates(&mut self, id: u32, found: Vec<String>) -> Result<(), Fault> {
        if found.is_empty() {
            return Ok(());
        }
        let mut ledger = migrations::report(self.cx.layers, id)?.unwrap_or_default();
        ledger.obstacles.duplicates.extend(found);
        self.put_report(id, Some(&ledger))
    }

    /// What a plugin's migration has met so far.
    pub(super) fn obstacles(&self, id: u32) -> Result<Obstacles, Fault> {
        let ledger = migrations::report(self.cx.layers, id)?;
        Ok(ledger.map(|it| it.obstacles).unwrap_or_default())
    }

    /// Completes the report of a migration that has converted all rows. It fails if it would lose data without consent.
    #[hostd_planted::site("accept-loss")]
    pub(super) fn settle(&mut self, installed: &Installed, moving: &Moving) -> Result<(), Halt> {
        let ledger = migrations::report(self.cx.layers, installed.id)?;
        let (Some(accounting), Some(mut ledger)) = (&moving.row.accounting, ledger) else {
            return Ok(());
        };
        let transition = moving.transition(installed);
        transition.complete(&mut ledger, moving.row.phase == Phase::Steps);
        self.put_report(installed.id, Some(&ledger))?;
        let declaration = &|places: &[String]| match &moving.chain {
            Some(_) => step_declaration(places),
            None => moving.plugin.language().drops(places),
        };
        // A rollback has checked each value already, by making it again.
        let is_checked = moving.chain.as_ref().is_some_and(|it| it.is_guarded())
            || (moving.is_reverse() && ledger.report.tables.values().all(|it| it.rows.lost == 0));
        let rename = || {
            transition
                .incomplete_rename(&ledger, declaration)
                .filter(|_| accounting.options.check_renames)
        };
        let refusal = || transition.refusal(&ledger, declaration).or_else(rename);
        if !accounting.options.allow_data_loss
            && let Some(reason) = if is_checked {
                ledger.obstacles.list_losses()
            } else {
                refusal()
            }
        {
            return Err(reason.into());
        }
        self.convert_sequences(installed, moving, &ledger.report)
    }

    /// Writes the sequences of all new key spaces.
    pub fn convert_sequences(
        &mut self,
        installed: &Installed,
        moving: &Moving,
        report: &MigrationReport,
    ) -> Result<(), Halt> {
        for (old, new) in installed.databases.iter().zip(moving.row.spaces()) {
            let writes = match &moving.chain {
                Some(chain) => self.sequences_after_steps(chain, moving, old, new)?,
                None => self.sequences(installed, moving, report, old, new)?,
            };
            self.write_new(installed, moving, writes)?;
        }
        Ok(())
    }

    /// The sequences of a new key space. None gives out an id that a row of its table has, or had in an old table.
    fn sequences(
        &mut self,
        installed: &Installed,
        moving: &Moving,
        report: &MigrationReport,
        old: &Database,
        space: u32,
    ) -> Result<Writes, Halt> {
        let transition = moving.transition(installed);
        let mut candidates = Vec::new();
        for table in transition
            .old
            .tables
            .iter()
            .filter(|it| moving.row.phase == Phase::Keys && moving.row.replaces(&it.prefix()))
        {
            let key = Key::from(table.sequence_key());
            let Some(row) = self.cx.layers.get(&in_space(old.space_of(&key), &key))? else {
                continue;
            };
            let targets = report
                .tables
                .get(&table.name)
                .into_iter()
                .flat_map(|counts| &counts.into);
            let targets = targets.filter_map(|name| transition.new.table(name));
            candidates
                .extend(targets.map(|target| (target.sequence_key().into(), row.value.clone())));
            candidates
                .extend(Converter::new(self, installed, moving)?.translate(0, &(key, row.value))?);
        }
        let layers = &self.cx.layers;
        for table in &transition.new.tables {
            let start = in_space(space, &table.prefix());
            let end = prefix_end(&start);
            let backwards = Span {
                reverse: true,
                ..Span::new(&start, &end)
            };
            if let Some((last, _)) = layers.rows(backwards)?.next().transpose()?
                && let Some(id) = transition.last_id(report, &last[space_prefix(space).len()..])
            {
                candidates.push((table.sequence_key().into(), id.to_le_bytes()[..].into()));
            }
        }
        let number = |value: &Value| value.first_chunk().copied().map(i64::from_le_bytes);
        let mut writes = Writes::new();
        for (key, value) in candidates {
            let key = in_space(space, &key);
            if layers
                .get_with(&writes, &key)?
                .is_none_or(|known| number(&known) < number(&value))
            {
                writes.insert(key, Some(value));
            }
        }
        Ok(writes)
    }
}

/// How a step declares the loss of these tables' rows or fields' values.
fn step_declaration(places: &[String]) -> String {
    let parts = places.iter().map(|place| match place.split_once('.') {
        Some((table, path)) => format!("\"drops\": [\"{path}\"] for {table}"),
        None => format!("\"deletes_rows\": true for {place}"),
    });
    format!(
        "{} in the step's JSON file",
        parts.collect::<Vec<_>>().join(" and ")
    )
}
