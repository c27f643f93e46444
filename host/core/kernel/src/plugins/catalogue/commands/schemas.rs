//! What a plugin's schema means for an upgrade: a version that would misread rows is refused, some versions need a migration,
//! and the entries of indexes that a version lacks are deleted afterwards.

use hostd_protocol::cluster_version::{
    VERSION_ACCOUNTING, VERSION_CHANGES, VERSION_SCHEMA, VERSION_STEPS,
};
use hostd_schema::steps::{Chain, Direction};
use hostd_schema::{Leftover, Report, Severity, Transition, table_prefix};
use hostd_store::Writes;

use super::Plugins;
use crate::Fault;
use crate::data::tables::indexes::{self, Indexes, Prefix};
use crate::plugins::catalogue::{Installed, Record};
use crate::plugins::history::{self, History, Review, Way};
use crate::plugins::migrations::{self, Accounting, Moving, Stepping, patch};
use crate::plugins::writers::{self, Takeover};
use crate::sandbox::Plugin;

/// Findings that a refusal names. `hostctl plugin upgrade` lists all.
const NAMED_MAX: usize = 3;

/// Why a version with these findings is refused, if it is.
pub(super) fn refusal(next: &Plugin, report: &Report) -> Option<String> {
    let found = report.of(Severity::Misreads).take(NAMED_MAX);
    let found: Vec<_> = found.map(ToString::to_string).collect();
    let version = &next.description().version;
    (!found.is_empty()).then(|| {
        format!(
            "version {version} would misread stored data: {}",
            found.join(". Also ")
        )
    })
}

impl Plugins<'_> {
    /// Why a version would misread stored rows, if it would.
    #[hostd_planted::site("accept-misread")]
    pub(crate) fn misreads(&self, takeover: Takeover<'_>) -> Result<Option<String>, Fault> {
        if self.cx.cluster_version < VERSION_SCHEMA {
            return Ok(None);
        }
        let report = writers::check(
            self.engine,
            self.cx.layers,
            self.catalogue,
            takeover,
            self.cx.cluster_version,
        )?;
        Ok(refusal(takeover.next, &report))
    }

    /// What the history of a plugin means for a version that takes over its data.
    pub(super) fn review(
        &self,
        record: &Record,
        next: (&Plugin, bool),
        way: Way,
    ) -> Result<Review, Fault> {
        if self.cx.cluster_version < VERSION_STEPS || record.usage(self.cx.usage()).keys == 0 {
            return Ok(Review::default());
        }
        History::review(self.cx.layers, self.catalogue, record, next, way)
    }

    /// What a rollback could lose on a way that no guard checks.
    pub(super) fn unguarded_loss(
        &self,
        record: &Record,
        next: &Plugin,
        chain: Option<&Chain>,
    ) -> Result<Option<String>, Fault> {
        // `--to` can name a later version, whose steps run forward.
        let forward = chain.filter(|it| it.direction == Direction::Up);
        if let Some(place) = forward.and_then(Chain::first_drop) {
            return Ok(Some(format!(
                "the rollback would run steps again that delete values of {place}, also those written since. Save them with \
                 `hostctl snapshot save` and roll back with --allow-data-loss"
            )));
        }
        let last = writers::last_schema(self.cx.layers, self.catalogue, record)?;
        let is_unchecked = record.active.is_none() && next.schema().lacks_fields_of(&last);
        Ok(is_unchecked.then(|| {
            "this version lacks fields of the one that ran last, and only a plugin that runs can count their values. Start it with \
             `hostctl plugin rollback` without --to, and then go further back"
                .into()
        }))
    }

    /// How a migration would run a chain, unless the stored rows need none.
    pub(super) fn plan_steps(
        &self,
        record: &Record,
        next: &Plugin,
        chain: &Chain,
        accounting: Option<&Accounting>,
    ) -> Result<Option<Stepping>, Fault> {
        let writers = writers::in_use(self.cx.layers, record, None)?;
        let is_needed = !chain.is_idle() || writers.iter().any(|it| chain.must_check(it));
        Ok(is_needed.then(|| Stepping {
            patches: patch::is_possible(chain, next)
                && accounting.is_some_and(|it| it.rewritten.is_empty()),
            is_guarded: chain.is_guarded(),
            ..Stepping::default()
        }))
    }

    /// How a migration to this version would account for the data; `None` in a cluster version that has no accounting. The
    /// inner error says why the version cannot take over.
    pub(super) fn plan_accounting(
        &self,
        record: &Record,
        takeover: Takeover<'_>,
    ) -> Result<Result<Option<Accounting>, String>, Fault> {
        if self.cx.cluster_version < VERSION_ACCOUNTING {
            return Ok(Ok(None));
        }
        let (layers, Takeover { next, chain, .. }) = (&self.cx.layers, takeover);
        let mut options = takeover.options.unwrap_or_default();
        let old = writers::last_schema(layers, self.catalogue, record)?;
        let transition = Transition {
            old: &old,
            new: takeover.schema(),
            from: (takeover.migrates || chain.is_some()).then_some(record.state_version),
        };
        let writers = writers::in_use(layers, record, None)?;
        if let Some(place) = transition
            .unread_leftover(&writers)
            .filter(|_| !options.allow_data_loss)
        {
            return Ok(Err(format!(
                "{place} may have values from before it was removed, and the conversion's old type lacks it. Add it there and \
                 take them over with --keep-old-values, or erase them with --allow-data-loss"
            )));
        }
        let leftovers = transition.leftovers(&writers);
        // A rollback is the way to undo a removal.
        options.keep_old_values |= record.keeps(&next.digest()) && !options.allow_data_loss;
        let knows_changes = self.cx.cluster_version >= VERSION_CHANGES;
        if knows_changes {
            // Its consent to a loss is about the new values, and not about those that it brings back.
            let runs_steps =
                chain.is_some_and(|it| it.direction == Direction::Up && !it.steps.is_empty());
            let set_aside = History::of(layers, record.id)?.set_aside;
            let are_set_aside =
                !leftovers.is_empty() && leftovers.iter().all(|it| set_aside.contains(&it.path));
            options.keep_old_values |=
                (options.reverts && !runs_steps) || (are_set_aside && !options.allow_data_loss);
        }
        let all: Vec<_> = leftovers.iter().map(|it| &*it.path).collect();
        let erased = if knows_changes && all.len() > 1 {
            format!(
                ". --allow-data-loss erases all of these: {}",
                all.join(", ")
            )
        } else {
            String::new()
        };
        let would_miss_steps =
            |it: &&Leftover| chain.is_some_and(|chain| chain.begins_empty.contains(&it.table));
        if let Some(Leftover { table, .. }) = leftovers.iter().find(would_miss_steps)
            && (options.keep_old_values || !options.allow_data_loss)
        {
            let keep = if knows_changes {
                ". To keep the rows, first deploy a commit that has the table, and no pending step that fills or changes it"
            } else {
                ""
            };
            return Ok(Err(format!(
                "the table {table} still has rows from before it was removed or rolled back, and steps make its rows anew. \
                 Erase the old ones with --allow-data-loss and without --keep-old-values, or choose another name{keep}{erased}"
            )));
        }
        let tables = old.tables.iter().map(|table| table.name.clone());
        let mut rewritten: Vec<_> = tables
            .filter(|name| transition.converts_times(name))
            .collect();
        if !options.keep_old_values {
            if let Some(Leftover { place, version, .. }) =
                leftovers.first().filter(|_| !options.allow_data_loss)
            {
                return Ok(Err(format!(
                    "{place} was removed, and what version {version} has stored in it would come back, even if it was secret. \
                     Choose another name, or erase the old values with --allow-data-loss, or take them over with --keep-old-values{erased}"
                )));
            }
            rewritten.extend(leftovers.into_iter().map(|leftover| leftover.table));
        }
        Ok(Ok(Some(Accounting::new(
            &self.cx.moment,
            self.cx.dates(),
            options,
            rewritten,
        ))))
    }

    /// Whether a version adds a reference to a table with rows.
    pub(super) fn adds_references(&self, record: &Record, next: &Plugin) -> Result<bool, Fault> {
        let layers = &self.cx.layers;
        let old = writers::last_schema(layers, self.catalogue, record)?;
        for link in next.layouts().links() {
            let table = link.child_name();
            if !old.ensures(next.schema(), table, &link.declared)
                && record.has_rows(layers, &table_prefix(table))?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The indexes that are complete.
    fn maintained(&self, record: &Record) -> Result<Vec<Prefix>, Fault> {
        match self.catalogue.by_id(record.id) {
            Some(running) => Ok(Indexes::of(running.plugin.schema()).prefixes()),
            None => indexes::kept(self.cx.layers, record.id),
        }
    }

    /// Whether a version has indexes that must be filled before it takes over.
    pub(super) fn lacks_indexes(&self, record: &Record, next: &Plugin) -> Result<bool, Fault> {
        let layers = &self.cx.layers;
        let new = Indexes::of(next.schema()).without(&self.maintained(record)?);
        for table in new.tables() {
            if record.has_rows(layers, &table)? {
                return Ok(true);
            }
        }
        indexes::is_swept(layers, record.spaces(), &new.prefixes())
    }

    /// Changes the machine's own rows for a version that takes over. Call it while the catalogue has the version before.
    pub(crate) fn switch_schema(
        &mut self,
        record: &Record,
        next: &Plugin,
        migration: Option<(&Installed, &Moving)>,
    ) -> Result<(), Fault> {
        if self.cx.cluster_version < VERSION_SCHEMA {
            return Ok(());
        }
        let layers = &self.cx.layers;
        let mut writes = writers::take_over(layers, record, next, migration)?;
        writers::keep_tables(layers, record.id, None, &mut writes)?;
        let (mut dropped, kept) = (
            self.maintained(record)?,
            Indexes::of(next.schema()).prefixes(),
        );
        dropped.retain(|prefix| !kept.contains(prefix));
        indexes::sweep(layers, record.spaces(), &dropped, &mut writes)?;
        indexes::keep(layers, record.id, &[], &mut writes)?;
        self.cx.put_schema_rows(writes)
    }

    /// Adds the changes of the machine's own rows for a plugin that is removed.
    pub(super) fn remove_schema(
        &self,
        record: &Record,
        purge: bool,
        writes: &mut Writes,
    ) -> Result<(), Fault> {
        let layers = &self.cx.layers;
        if purge {
            writers::forget(layers, record.id, writes)?;
            writers::keep_tables(layers, record.id, None, writes)?;
            migrations::set_report(layers, record.id, None, writes)?;
            history::forget(layers, record.id, writes)?;
            return indexes::keep(layers, record.id, &[], writes);
        }
        if self.cx.cluster_version >= VERSION_ACCOUNTING {
            let last = writers::last_schema(layers, self.catalogue, record)?;
            let kept = writers::kept_schema(&last, self.cx.cluster_version);
            writers::keep_tables(layers, record.id, Some(&kept), writes)?;
        }
        indexes::keep(layers, record.id, &self.maintained(record)?, writes)
    }
}
