//! Makes what a command wrote part of the state: its own plugin's part and those of the plugins that it called, all with
//! one revision, or none of them.

use std::sync::Arc;

use hostd_protocol::cluster_version::VERSION_SCHEMA;
use hostd_protocol::{Outcome, Rejection, RejectionCode};
use hostd_schema::Dates;
use hostd_store::{Table, Writes, space_prefix, writes_bytes};

use super::{Kernel, Ran, Run};
use crate::Fault;
use crate::data::keyspace::databases::{Database, Selection};
use crate::observer::Cause;
use crate::plugins::catalogue::{Catalogue, Installed};
use crate::plugins::migrations::halt::Halt;
use crate::plugins::writers;
use crate::sandbox::Event;
use crate::state::Counted;
use crate::state::context::Parts;
use crate::state::system::Dropping;
use crate::time::Moment;

/// Gets the changes of a commit when nothing can reject them any more, and while the state still
/// has the rows before them.
type BeforeMerge<'f> = &'f mut dyn FnMut(&mut Kernel, &Changes<'_>) -> Result<(), Fault>;

/// What a commit is about to merge.
pub struct Changes<'a> {
    /// The plugins that took part, the command's own first.
    pub parts: &'a [Part<'a>],
    /// Their rows, with those that follow from them.
    pub writes: &'a Writes,
}

impl Ran {
    /// The sandbox discards all effects of a run that fails, however it fails.
    fn assert_atomic(&self) {
        let has_effect =
            !self.writes.is_empty() || !self.events.is_empty() || self.databases.is_some();
        assert!(
            self.outcome.is_ok() || !has_effect,
            "a rejected command has an effect"
        );
    }
}

/// A plugin to which a command may have written.
pub struct Part<'a> {
    /// As it was before the command.
    pub installed: &'a Installed,
    /// `None` unless the command has replaced one of its databases.
    databases: Option<Selection>,
    /// The plugin with these databases, once it has them.
    pub replaced: Option<Arc<Installed>>,
    /// Why its migration cannot go on.
    halted: Option<Halt>,
}

impl<'a> Part<'a> {
    fn new(installed: &'a Installed, databases: Option<Selection>) -> Self {
        Self {
            installed,
            databases: databases.filter(|databases| databases.is_changed),
            replaced: None,
            halted: None,
        }
    }

    /// Its databases after the command.
    pub fn databases(&self) -> &[Database] {
        let new = self.databases.as_ref().map(|new| &new.all);
        new.unwrap_or(&self.installed.databases)
    }

    fn host_space(&self) -> Option<u32> {
        self.installed.record.host_space
    }

    /// The plugin as it is after the command.
    pub fn after(&self) -> &Installed {
        self.replaced.as_deref().unwrap_or(self.installed)
    }
}

impl Kernel {
    /// Commits the write set of a run, and adds its events to `events`. If the writes exceed a
    /// limit, nothing takes effect and the outcome is a rejection.
    #[hostd_planted::site("keep-trapped-writes")]
    pub fn commit(
        &mut self,
        moment: &Moment<'_>,
        run: &Run<'_>,
        mut ran: Ran,
        events: &mut Vec<Event>,
        before_merge: BeforeMerge<'_>,
    ) -> Result<Outcome, Fault> {
        ran.assert_atomic();
        assert_eq!(
            ran.fuel_at_end,
            self.fuel(),
            "a run must be committed before the next one, or it could undo that one's writes"
        );
        let (cx, lent) = self.lend(moment);
        ran.report(&cx, lent.catalogue, run);
        let own = Part::new(run.installed, ran.databases);
        let committed = if ran.callees.is_empty() {
            self.commit_parts(moment, run.cause, &mut [own], ran.writes, before_merge)?
        } else {
            let catalogue = Arc::clone(&self.state.catalogue);
            let callees = ran.callees.into_iter().map(|callee| {
                let installed = catalogue.get(&callee.name).expect("it has just run");
                Part::new(installed, Some(callee.databases))
            });
            let mut parts: Vec<_> = std::iter::once(own).chain(callees).collect();
            drop_cleared(&parts, &mut ran.writes);
            self.commit_parts(moment, run.cause, &mut parts, ran.writes, before_merge)?
        };
        match &committed {
            Err(rejection) => self.log_failure(moment, run.label(), rejection),
            Ok(()) if ran.events.is_empty() => {}
            Ok(()) => {
                decode_payloads(
                    &self.state.catalogue,
                    &mut ran.events,
                    self.schema_dates(moment),
                );
                events.append(&mut ran.events);
            }
        }
        let outcome = committed.and(ran.outcome);
        run.counters.end_sample(ran.sample);
        run.counters.add_call(outcome.is_err());
        Ok(outcome)
    }

    /// Commits what an admin writes to the tables of these plugins.
    pub fn commit_rows(
        &mut self,
        moment: &Moment<'_>,
        plugins: &[&Installed],
        writes: Writes,
        before_merge: BeforeMerge<'_>,
    ) -> Result<Result<(), Rejection>, Fault> {
        let mut parts: Vec<_> = plugins.iter().map(|it| Part::new(it, None)).collect();
        self.commit_parts(
            moment,
            Cause::Command("table"),
            &mut parts,
            writes,
            before_merge,
        )
    }

    /// The first part is that of the command's own plugin.
    #[hostd_planted::site("ignore-quota")]
    fn commit_parts(
        &mut self,
        moment: &Moment<'_>,
        cause: Cause<'_>,
        parts: &mut [Part<'_>],
        mut writes: Writes,
        before_merge: BeforeMerge<'_>,
    ) -> Result<Result<(), Rejection>, Fault> {
        if writes.is_empty() && parts.iter().all(|part| part.databases.is_none()) {
            return Ok(Ok(()));
        }
        assert_own_rows(parts, &writes);
        for part in &*parts {
            if let Some(new) = &part.databases
                && let (cx, Parts { kept, .. }) = self.lend(moment)
                && let Err(rejection) = kept.check_clearing(&cx, part.installed, &new.all)?
            {
                return Ok(Err(rejection));
            }
        }
        for part in &mut *parts {
            self.add_derived_rows(moment, part, &mut writes)?;
        }
        let overlay_bytes = self.state.layers.overlay_bytes() + writes_bytes(&writes);
        // A timer's handler, which no client would repeat, is let through; `wake` stops behind it.
        let is_woken = matches!(cause, Cause::Timer(_) | Cause::Schedule(_));
        if !is_woken && overlay_bytes > self.state.limits.overlay_bytes_max {
            return Ok(Err(overlay_is_full()));
        }
        let counted = self.lend(moment).0.count(&writes)?;
        if !counted.keeps_sizes
            && let Some(reason) = self.over_any_quota(moment, parts, &counted)
        {
            return Ok(Err(Rejection::new(RejectionCode::NoSpace, reason)));
        }

        // Nothing rejects the command from here on.
        for part in &mut *parts {
            if let Some(new) = &part.databases {
                part.replaced = Some(self.replace_databases(moment, part.installed, new));
            }
        }
        before_merge(
            self,
            &Changes {
                parts,
                writes: &writes,
            },
        )?;
        (self.observer).merges(&self.state.layers, &writes, moment.revision, false)?;
        self.lend(moment).0.merge(writes, counted);
        for part in parts {
            if let Some(replaced) = &part.replaced {
                self.migrator(moment).restart_migration(replaced)?;
            }
            if let Some(halt) = part.halted.take() {
                self.migrator(moment).halt(part.installed.id, halt)?;
            }
        }
        Ok(Ok(()))
    }

    /// Adds the rows that follow from a plugin's writes: the shapes that they have, and their copies for a migration.
    fn add_derived_rows(
        &mut self,
        moment: &Moment<'_>,
        part: &mut Part<'_>,
        writes: &mut Writes,
    ) -> Result<(), Fault> {
        let installed = part.installed;
        let shapes = installed.plugin.shapes();
        if !shapes.is_empty() && self.cluster_version() >= VERSION_SCHEMA {
            let (layers, noted) = (&mut *self.state.layers, &mut self.state.noted_shapes);
            writers::note(
                layers,
                noted,
                installed.id,
                part.databases(),
                shapes,
                writes,
            )?;
        }
        // A command that replaces a database restarts the migration instead.
        if part.databases.is_none() && !self.state.migrations.is_empty() {
            let mut migrator = self.migrator(moment);
            match migrator.mirrored(installed, writes)? {
                Ok(mirrored) => {
                    writes.extend(mirrored);
                    part.halted = migrator
                        .breaks_references(installed, writes)?
                        .map(Halt::Failed);
                }
                Err(halt) => part.halted = Some(halt),
            }
        }
        Ok(())
    }

    /// Why the writes exceed the quota of one of the plugins, if they do.
    fn over_any_quota(
        &mut self,
        moment: &Moment<'_>,
        parts: &[Part<'_>],
        counted: &Counted,
    ) -> Option<String> {
        let (cx, Parts { migrations, .. }) = self.lend(moment);
        let over = |part: &Part<'_>, counted: &Counted| {
            let databases = [&part.installed.databases, part.databases()];
            cx.over_quota(
                counted,
                databases,
                part.host_space(),
                &part.installed.limits,
            )
        };
        if let [only] = parts {
            return over(only, counted);
        }
        parts.iter().find_map(|part| {
            let databases = part.installed.databases.iter().chain(part.databases());
            let moving = migrations.get(&part.installed.id);
            let counted = counted.usage_of(|number| {
                (databases.clone()).any(|one| one.has_space(number) || one.timers == number)
                    || part.host_space() == Some(number)
                    || moving.is_some_and(|moving| moving.row.spaces().any(|one| one == number))
            });
            Some(format!(
                "{}: {}",
                part.installed.name,
                over(part, &counted)?
            ))
        })
    }

    /// Gives a plugin the databases that its command has left, and returns the plugin as it is then.
    #[hostd_planted::site("forget-swap")]
    fn replace_databases(
        &mut self,
        moment: &Moment<'_>,
        installed: &Installed,
        new: &Selection,
    ) -> Arc<Installed> {
        let mut databases = new.all.to_vec();
        let running = &mut self.state.system.running;
        running.next_plugin = running.next_plugin.max(new.next_number);
        for (number, old) in installed.databases.iter().enumerate() {
            if databases[number].space != old.space {
                databases[number].since = moment.revision;
                databases[number].before = (old.space, old.since);
            }
            if !new.all.iter().any(|kept| kept.space == old.space) {
                running.dropping.extend(old.spaces().map(Dropping::new));
            }
        }
        self.instances.remove(&installed.record.space);
        let (mut cx, Parts { catalogue, .. }) = self.lend(moment);
        catalogue.set_databases(&mut cx, installed, databases);
        let replaced = self.state.catalogue.get(&installed.name);
        Arc::clone(replaced.expect("the record was just set"))
    }
}

/// A command writes only to key spaces of the plugins that took part. The host puts the key space before each key, so neither a
/// plugin nor a client chooses it. Keys are sorted, so most commands need one look-up.
fn assert_own_rows(parts: &[Part<'_>], writes: &Writes) {
    let mut last = None;
    for key in writes.keys() {
        if let Some(&[table, number @ ..]) = key.first_chunk::<5>()
            && table == Table::Data as u8
            && last.replace(number) != Some(number)
        {
            let space = u32::from_be_bytes(number);
            let mut databases = parts
                .iter()
                .flat_map(|it| it.databases().iter().chain(&*it.installed.databases));
            assert!(
                databases.any(|it| it.has_space(space))
                    || parts.iter().any(|it| it.host_space() == Some(space)),
                "a command of '{}' writes to the foreign key space {space}",
                parts[0].installed.name
            );
        }
    }
}

/// Drops the rows that one call wrote to a database that a later call replaced by an empty one.
fn drop_cleared(parts: &[Part<'_>], writes: &mut Writes) {
    if parts.iter().any(|part| part.databases.is_some()) {
        let databases = parts.iter().flat_map(Part::databases);
        let prefixes: Vec<_> = databases
            .flat_map(Database::spaces)
            .chain(parts.iter().filter_map(Part::host_space))
            .map(space_prefix)
            .collect();
        writes.retain(|key, _| {
            key[0] != Table::Data as u8 || prefixes.iter().any(|prefix| key.starts_with(prefix))
        });
    }
}

/// Subscribers get the payloads of typed topics as JSON. One that does not have its type is `null`, as a row is.
fn decode_payloads(catalogue: &Catalogue, events: &mut [Event], dates: Dates) {
    for event in events {
        let schema = catalogue.get(&event.plugin).map(|one| one.plugin.schema());
        if let Some(schema) = schema
            && let Some(topic) = schema.topic_of(&event.topic)
        {
            let json = schema.value_json(&topic.payload, &event.payload, dates);
            event.payload = json.unwrap_or_default().to_string().into_bytes().into();
        }
    }
}

/// The rejection of a write that has to wait for the next checkpoint.
pub fn overlay_is_full() -> Rejection {
    Rejection::new(
        RejectionCode::NoSpace,
        "too much was changed since the last checkpoint; try again after the next one",
    )
}
