//! Applies the steps of an admin's [`BulkChange`], and discards kept rows that have expired or no longer fit their plugin.

mod databases;
mod journal;
mod reserve;
mod swap;

use std::collections::BTreeSet;
use std::sync::Arc;

use hostd_kernel::apply::Kernel;
use hostd_kernel::plugins::catalogue::{Catalogue, Installed};
use hostd_kernel::plugins::migrations::Migrations;
use hostd_kernel::state::context::Context;
use hostd_kernel::time::Moment;
use hostd_protocol::cluster_version::VERSION_PROTECTED_ROWS;
use hostd_protocol::rows::bulk::{Action, BulkChange, KEPT_HOURS, KEPT_MAX, Kind, Phase, Stepped};
use hostd_protocol::rows::write::{Step, Write, rejection};
use hostd_protocol::text::shortened;
use hostd_protocol::{Rejection, RejectionCode, Revision, TimeNs, database};
use hostd_schema::Layout;

use super::reads::form_of;
use super::{Entry, Journal, KeptRows, KeptTable};
use crate::Fault;

const KEPT_NS: TimeNs = KEPT_HOURS * 3_600_000_000_000;

/// Tables, each after the id of its plugin and the number of its database.
type Tables<'a> = BTreeSet<(u32, usize, &'a str)>;

/// Why a step has ended early.
enum Halt {
    Refused(Rejection),
    Fault(Fault),
}

impl From<Rejection> for Halt {
    fn from(rejection: Rejection) -> Self {
        Self::Refused(rejection)
    }
}

impl From<Fault> for Halt {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

fn outcome_of<T>(ended: Result<T, Halt>) -> Result<Result<T, Rejection>, Fault> {
    match ended {
        Ok(value) => Ok(Ok(value)),
        Err(Halt::Refused(rejection)) => Ok(Err(rejection)),
        Err(Halt::Fault(fault)) => Err(fault),
    }
}

fn invalid(message: impl Into<String>) -> Halt {
    Rejection::new(RejectionCode::InvalidArgument, message).into()
}

/// What a step of a [`BulkChange`] comes to.
pub(crate) enum Next {
    Reply(Stepped),
    /// The machine commits this write like that of an admin, and then calls [`Bulk::resume`].
    Write(Write, Pending),
}

/// A step that waits for its write.
pub(crate) struct Pending(Waiting);

enum Waiting {
    /// With the last of the ids.
    Reservation(u64),
    /// With the entry as it is if the write fails, and its journal otherwise.
    Revert(Box<Entry>, Journal),
}

/// Changes the kept rows, and the key spaces of tables. It runs no plugin, and does not write to a table that is in use.
pub(crate) struct Bulk<'a> {
    cx: Context<'a>,
    kept: &'a mut Arc<KeptRows>,
    catalogue: &'a mut Arc<Catalogue>,
    migrations: &'a Migrations,
}

impl<'a> Bulk<'a> {
    pub(crate) fn new(kernel: &'a mut Kernel, moment: &Moment<'a>) -> Self {
        let (cx, parts) = kernel.lend(moment);
        Self {
            cx,
            kept: parts.kept,
            catalogue: parts.catalogue,
            migrations: parts.migrations,
        }
    }

    /// Does the next step of a change.
    pub(crate) fn step(&mut self, change: &BulkChange) -> Result<Result<Next, Rejection>, Fault> {
        outcome_of(self.step_bulk(change))
    }

    /// Ends a step whose write was committed or refused.
    pub(crate) fn resume(
        &mut self,
        pending: Pending,
        written: Result<(), Rejection>,
    ) -> Result<Result<Stepped, Rejection>, Fault> {
        match pending.0 {
            Waiting::Reservation(last) => Ok(written.map(|()| self.stepped(Phase::Done, last))),
            Waiting::Revert(mut entry, journal) => {
                if written.is_ok() {
                    entry.journal = journal;
                }
                outcome_of(self.end_revert_step(*entry, written.map_err(Halt::from)))
            }
        }
    }

    fn stepped(&self, phase: Phase, rows: u64) -> Stepped {
        Stepped {
            phase,
            revision: self.cx.moment.revision,
            rows,
            left: 0,
        }
    }

    fn step_bulk(&mut self, BulkChange { action, plugin, .. }: &BulkChange) -> Result<Next, Halt> {
        match *action {
            Action::Begin {
                ref tables,
                content,
                total,
            } => {
                let import = Step {
                    id: content,
                    total,
                    ..Step::default()
                };
                self.begin_staging(plugin, tables, import).map(Next::Reply)
            }
            Action::Swap { id, only_if_empty } => {
                let (installed, entry) = self.entry_of_running(plugin, id)?;
                self.swap_staged(&installed, entry, only_if_empty)
                    .map(Next::Reply)
            }
            Action::Revert { id, later } => {
                let (installed, entry) = self.entry_of_running(plugin, id)?;
                match entry.kind {
                    Kind::Replaced => self.revert_swap(&installed, entry, later).map(Next::Reply),
                    Kind::Imported => self.revert_import(&installed, entry, later),
                    Kind::Staged => Err(invalid(format!(
                        "{id} has only staged rows; `hostctl table discard {plugin} {id}` deletes them"
                    ))),
                }
            }
            Action::Reserve {
                ref table,
                above,
                count,
            } => self.reserve_ids(plugin, table, above, count),
            Action::Discard(id) => {
                let entry = self.entry(plugin, id)?;
                self.discard_entry(&entry)?;
                Ok(Next::Reply(self.stepped(Phase::Done, 0)))
            }
        }
    }

    fn entry_of_running(
        &self,
        plugin: &str,
        id: Revision,
    ) -> Result<(Arc<Installed>, Entry), Rejection> {
        let entry = self.entry(plugin, id)?;
        let installed = self.catalogue.by_id(entry.plugin).ok_or_else(|| {
            let message = format!(
                "{} was removed; install it again first",
                shortened(plugin, 64)
            );
            Rejection::new(RejectionCode::NotFound, message)
        })?;
        Ok((Arc::clone(installed), entry))
    }

    fn entry(&self, plugin: &str, id: Revision) -> Result<Entry, Rejection> {
        let name = database::split(plugin).0.to_ascii_lowercase();
        let owner = self.catalogue.record(&name).map(|it| it.id);
        let found = self.kept.find(|it| it.id == id);
        found.filter(|it| owner == Some(it.plugin)).ok_or_else(|| {
            let message = format!(
                "{} keeps no rows for {id}; `hostctl table kept` lists what is kept. That ends with a revert, after \
                 {KEPT_HOURS} hours, or with an upgrade that changes the table",
                shortened(plugin, 64)
            );
            Rejection::new(RejectionCode::NotFound, message)
        })
    }

    fn put_entry(&mut self, entry: Entry) {
        self.kept.put(&mut self.cx, entry);
    }

    /// Refuses a new entry for these tables if there are too many besides those that it `replaces`, and none can go for it.
    fn check_entry_count(
        &self,
        new: &Tables<'_>,
        replaces: impl Fn(&Entry) -> bool,
    ) -> Result<(), Rejection> {
        let others = self.kept.entries.values().filter(|it| !replaces(it));
        if self.cx.cluster_version < VERSION_PROTECTED_ROWS
            || others.count() < KEPT_MAX
            || self.superseded(new).is_some()
        {
            return Ok(());
        }
        let message = format!(
            "the cluster already keeps the rows of {KEPT_MAX} changes, each for {KEPT_HOURS} hours, and can keep no more; \
             `hostctl table kept` lists them, and `hostctl table discard PLUGIN ID` deletes one that is not needed"
        );
        Err(rejection("kept_rows", message))
    }

    /// The oldest change of one of these tables that can go, because each of its tables has a newer kept change. Stagings may
    /// never be swapped in, so they count as neither. An import stays while it is being reverted.
    fn superseded(&self, tables: &Tables<'_>) -> Option<Entry> {
        let (mut newer, mut oldest) = (BTreeSet::new(), None);
        let changes = self
            .kept
            .entries
            .values()
            .filter(|it| it.kind != Kind::Staged && it.id != self.cx.moment.revision);
        for entry in changes.rev() {
            let own = table_names(entry);
            if entry.journal.passed == 0 && !own.is_disjoint(tables) && own.is_subset(&newer) {
                oldest = Some(entry);
            }
            newer.extend(own);
        }
        oldest.map(|it| Entry::clone(it))
    }

    /// Saves an entry that may be new. If there are too many then, the one goes that [`Self::check_entry_count`] has found.
    fn add_entry(&mut self, entry: &Entry) -> Result<(), Fault> {
        self.put_entry(entry.clone());
        if self.kept.entries.len() > KEPT_MAX
            && let Some(oldest) = self.superseded(&table_names(entry))
        {
            self.discard_entry(&oldest)?;
        }
        Ok(())
    }

    /// An entry without tables. If there are too many before [`VERSION_PROTECTED_ROWS`], the oldest goes: imports first, but
    /// those being reverted last.
    fn new_entry(
        &mut self,
        installed: &Installed,
        plugin: &str,
        kind: Kind,
        import: Step,
    ) -> Result<Entry, Fault> {
        let entries = &self.kept.entries;
        let rank =
            |it: &&Arc<Entry>| (it.journal.passed > 0, it.kind != Kind::Imported, it.expires);
        let oldest = entries.values().min_by_key(rank);
        let evicts = entries.len() >= KEPT_MAX && self.cx.cluster_version < VERSION_PROTECTED_ROWS;
        if let Some(oldest) = oldest.filter(|_| evicts).cloned() {
            self.discard_entry(&oldest)?;
        }
        let database = database::split(plugin).1.unwrap_or(0) as usize;
        Ok(Entry {
            id: self.cx.moment.revision,
            kind,
            plugin: installed.id,
            database,
            origin: origin(installed, database),
            tables: Vec::new(),
            import,
            expires: self.cx.moment.now + KEPT_NS,
            written: None,
            check: None,
            journal: Journal::default(),
        })
    }

    fn remove_entry(&mut self, entry: &Entry) {
        self.kept.delete(&mut self.cx, entry);
    }

    fn discard_entry(&mut self, entry: &Entry) -> Result<(), Fault> {
        self.kept.discard(&mut self.cx, self.catalogue, entry)
    }

    /// Follows a command that has changed the catalogue. A check begins again: references or their tables may be others.
    pub(crate) fn review_kept(&mut self, before: &Catalogue) -> Result<(), Fault> {
        let catalogue = Arc::clone(self.catalogue);
        let basis = |it: &Arc<Installed>| (it.record.active, Arc::clone(&it.databases));
        for entry in Arc::clone(self.kept).entries.values() {
            let installed = catalogue.by_id(entry.plugin);
            let stays = match installed {
                Some(installed) => self.fits(entry, installed),
                // A plugin that is removed without a purge keeps all its rows.
                None => catalogue.records().any(|it| it.1.id == entry.plugin),
            };
            if !stays {
                self.discard_entry(entry)?;
            } else if entry.check.is_some()
                && installed.map(basis) != before.by_id(entry.plugin).map(basis)
            {
                let mut entry = Entry::clone(entry);
                entry.check = None;
                self.put_entry(entry);
            }
        }
        Ok(())
    }

    fn fits(&self, entry: &Entry, installed: &Installed) -> bool {
        let fits = |table: &KeptTable| {
            let layout = installed.plugin.layouts().named(&table.name);
            layout.is_some_and(|it| form_of(&installed.plugin, it) == table.form)
                && !self.cx.is_dropped(table.space)
        };
        origin(installed, entry.database) == entry.origin
            && (installed.plugin.has_host_tables || entry.kind == Kind::Imported)
            && entry.tables.iter().all(fits)
    }
}

fn origin(installed: &Installed, database: usize) -> (u32, u32) {
    let space = installed.databases[database].space;
    (space, installed.record.state_version)
}

fn table_names(entry: &Entry) -> Tables<'_> {
    let names = entry.tables.iter().map(|it| &*it.name);
    names
        .map(|name| (entry.plugin, entry.database, name))
        .collect()
}

fn kept_table(installed: &Installed, layout: &Layout, space: u32) -> KeptTable {
    KeptTable {
        name: layout.table().name.clone(),
        space,
        successor: None,
        form: form_of(&installed.plugin, layout),
        writers: Vec::new(),
        sequence: None,
    }
}
