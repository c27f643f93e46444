//! Lists the kept rows, and those that an upgrade would delete.

use hostd_kernel::data::keyspace::placement::prefixes_of;
use hostd_kernel::sandbox::Plugin;
use hostd_protocol::rows::bulk::{Kept, Kind};
use hostd_protocol::{TimeNs, database};
use hostd_schema::steps::{Chain, Work};
use hostd_schema::{Finding, Layout, Severity};

use super::{Form, KeptTable};
use crate::Fault;
use crate::view::View;

pub(super) fn form_of(plugin: &Plugin, layout: &Layout) -> Form {
    let shape = plugin
        .shapes()
        .iter()
        .find(|it| it.prefix == layout.prefix());
    let mut prefixes = prefixes_of(layout);
    prefixes.sort_unstable();
    (shape.map(|it| it.digest), prefixes)
}

/// Reads the rows that are kept beside tables.
pub struct BulkReader<'a> {
    pub(crate) view: &'a View,
}

impl BulkReader<'_> {
    /// The rows that are kept beside tables, the oldest first.
    pub fn kept_rows(&self) -> Vec<Kept> {
        let all = self.view.kept.entries.values().filter_map(|entry| {
            let (name, record) = self
                .view
                .catalogue
                .records()
                .find(|it| it.1.id == entry.plugin)?;
            // Only whole key spaces are counted.
            let sizes = entry.tables.iter().map(|table| {
                let is_shared = record.spaces().any(|it| it == table.space)
                    || self.view.kept.tables_in(table.space) > 1;
                (!is_shared).then(|| self.view.usage.get(&table.space).map_or(0, |it| it.bytes))
            });
            Some(Kept {
                id: entry.id,
                kind: entry.kind,
                plugin: database::name(name, entry.database as u32),
                tables: entry.tables.iter().map(|it| it.name.clone()).collect(),
                import: entry.import,
                bytes: sizes.sum(),
                expires: entry
                    .expires
                    .saturating_add_signed(self.view.dates.correction()),
            })
        });
        all.collect()
    }

    /// The swaps and imports that could not be reverted under this version. Replaced tables may be the only copy of their
    /// rows, so their loss needs the operator's consent.
    pub(crate) fn endangered_by(
        &self,
        next: &Plugin,
        migrates: bool,
        chain: Option<&Chain>,
    ) -> Result<Vec<Finding>, Fault> {
        let (name, mut findings) = (&next.description().name, Vec::new());
        let Some(record) = self.view.catalogue.record(name) else {
            return Ok(findings);
        };
        let is_partial =
            migrates && next.description().migrates_by_key && next.converts_only_listed;
        let is_changed = |table: &KeptTable| {
            let conversions = next
                .schema()
                .conversions
                .iter()
                .filter(|it| it.converts(record.state_version));
            let mut converted =
                conversions.flat_map(|it| it.table.iter().chain(&it.tables).chain(&it.into));
            let is_spared = is_partial && converted.all(|it| *it != table.name);
            (next.layouts().named(&table.name)).is_none_or(|it| form_of(next, it) != table.form)
                || next.description().state_version != record.state_version && !is_spared
                || chain
                    .is_some_and(|it| it.reads_plain_keys() || it.work_of(&table.name) > Work::Read)
        };
        for entry in self.view.kept.entries.values() {
            if entry.plugin != record.id
                || entry.kind == Kind::Staged
                || !entry.tables.iter().any(is_changed)
            {
                continue;
            }
            let id = entry.id;
            let force = entry.written.map_or("", |_| " --force");
            let revert = format!("`hostctl table revert {name} {id}{force}`");
            for table in &entry.tables {
                if entry.kind == Kind::Imported {
                    findings.push(Finding {
                        severity: Severity::Warning,
                        place: format!("table {}", table.name),
                        change: format!("loses the way back from the import {id}"),
                        advice: format!("to take the import back, run {revert} before the upgrade"),
                        callers: Vec::new(),
                    });
                    continue;
                }
                if table.has_rows(&self.view.layers)? {
                    let cost = entry
                        .written
                        .map_or("", |_| " in place of all later writes");
                    findings.push(Finding {
                        severity: Severity::Breaks,
                        place: format!("table {}", table.name),
                        change: format!("loses the rows that are kept from before {id}"),
                        advice: format!(
                            "{revert} brings them back{cost}, and `table discard` deletes them"
                        ),
                        callers: Vec::new(),
                    });
                }
            }
        }
        Ok(findings)
    }

    /// Whether [`hostd_protocol::Command::Work`] would discard kept rows at this time.
    pub fn has_expired_rows(&self, now: TimeNs) -> bool {
        self.view.kept.entries.values().any(|it| it.expires <= now)
    }
}
