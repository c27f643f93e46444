//! What a feature gets of the state while it applies a command: a [`Context`], and those [`Parts`] that its type names.

use std::sync::Arc;

use hostd_protocol::cluster_version::VERSION_TABLE_SPACES;
use hostd_protocol::{Limits, Rejection};
use hostd_store::{REUSED_WRITES_MAX, Sizes, Span, Writes, prefix_end, space_prefix};

use super::backoffs::Backoffs;
use super::system::{Dropping, System};
use super::{Counted, Lendable, State, VersionChange};
use crate::Fault;
use crate::data::kept::KeptRows;
use crate::data::keyspace::databases::Database;
use crate::data::keyspace::usage::{self, Usage, Usages};
use crate::data::tables::indexes;
use crate::observer::{Label, Observer};
use crate::plugins::catalogue::Catalogue;
use crate::plugins::migrations::Migrations;
use crate::sandbox::Message;
use crate::time::Moment;
use crate::time::dates::Dates;
use crate::time::timers::Front;
use crate::time::timers::failed::{Groups, Sweep};

/// Rows that one step deletes of a removed state. Fixed by the cluster version.
const DROP_ROWS: usize = 2_000;

/// The rows, as one command may change them. It writes rows, gives out and drops key spaces, and counts fuel. Its private
/// fields follow from that. It has no plugins, sessions or access rules, and cannot change time, limits or members.
pub struct Context<'a> {
    /// The command's revision, time and seed.
    pub moment: Moment<'a>,
    /// The cluster version in force.
    pub cluster_version: u32,
    pub(crate) observer: &'a mut Observer,
    /// The cluster's limits.
    pub limits: &'a Limits,
    /// Rows of key spaces and timers must be written with [`Self::write`], which counts them.
    pub layers: &'a mut Lendable,
    system: &'a mut System,
    has_sweeps: &'a mut bool,
    sizes: &'a mut Sizes,
    timers: &'a mut Front,
    undelayed: &'a mut Front,
    failed: &'a mut Groups,
    spare: &'a mut Option<Box<Counted>>,
    version_changes: &'a mut Vec<(String, VersionChange)>,
}

/// What features keep in memory beside their rows.
pub struct Parts<'a> {
    /// The plugins.
    pub catalogue: &'a mut Arc<Catalogue>,
    /// The migrations that are going on.
    pub migrations: &'a mut Arc<Migrations>,
    /// The rows that are kept beside tables.
    pub kept: &'a mut Arc<KeptRows>,
    pub(crate) backoffs: &'a mut Backoffs,
}

impl State {
    #[inline]
    pub(crate) fn split<'a>(
        &'a mut self,
        moment: Moment<'a>,
        cluster_version: u32,
        observer: &'a mut Observer,
    ) -> (Context<'a>, Parts<'a>) {
        let context = Context {
            moment,
            cluster_version,
            observer,
            limits: &self.limits,
            layers: &mut self.layers,
            system: &mut self.system,
            has_sweeps: &mut self.has_sweeps,
            sizes: &mut self.sizes,
            timers: &mut self.timers,
            undelayed: &mut self.undelayed.front,
            failed: &mut self.failed,
            spare: &mut self.spare,
            version_changes: &mut self.version_changes,
        };
        let parts = Parts {
            catalogue: &mut self.catalogue,
            migrations: &mut self.migrations,
            kept: &mut self.kept,
            backoffs: &mut self.backoffs,
        };
        (context, parts)
    }
}

impl Context<'_> {
    /// Lends it to another feature.
    pub(crate) fn reborrow(&mut self) -> Context<'_> {
        Context {
            layers: self.layers,
            system: self.system,
            has_sweeps: self.has_sweeps,
            sizes: self.sizes,
            timers: self.timers,
            undelayed: self.undelayed,
            failed: self.failed,
            spare: self.spare,
            version_changes: self.version_changes,
            observer: self.observer,
            ..*self
        }
    }

    pub(crate) fn dates(&self) -> Dates {
        self.system.dates
    }

    /// Keys, bytes and timers of each key space.
    pub fn usage(&self) -> &Usages {
        &self.system.running.usage
    }

    /// Fuel of all commands so far.
    pub(crate) fn fuel(&self) -> u64 {
        self.system.running.fuel
    }

    /// Adds to the fuel of all commands.
    pub fn charge(&mut self, fuel: u64) {
        self.system.running.fuel += fuel;
    }

    pub(crate) fn note_version_change(&mut self, plugin: &str, change: VersionChange) {
        self.version_changes.push((plugin.to_owned(), change));
    }

    /// Keeps the messages of a run in the plugin's logs, and its rejection if that is a failure.
    pub(crate) fn log(
        &self,
        catalogue: &Catalogue,
        label: Label<'_>,
        messages: Vec<Message>,
        rejection: Option<&Rejection>,
    ) {
        (self.observer).log(
            catalogue,
            self.dates(),
            &self.moment,
            label,
            messages,
            rejection,
        );
    }

    pub(crate) fn failed(&self) -> &Groups {
        self.failed
    }

    pub(crate) fn set_sweep(&mut self, number: u32, sweep: Option<Sweep>) {
        self.failed
            .set_sweep(number, sweep, self.layers, self.moment.revision);
    }

    /// The number that [`Self::next_number`] gives out next.
    pub(crate) fn unused_number(&self) -> u32 {
        self.system.running.next_plugin
    }

    /// The next number of a plugin or a key space.
    pub fn next_number(&mut self) -> u32 {
        let number = self.system.running.next_plugin;
        self.system.running.next_plugin += 1;
        number
    }

    /// Makes writes of the machine itself part of the state. No quota applies to them.
    pub fn write(&mut self, writes: Writes) -> Result<(), Fault> {
        (self.observer).merges(self.layers, &writes, self.moment.revision, true)?;
        let counted = self.count(&writes)?;
        self.merge(writes, counted);
        Ok(())
    }

    /// Finds out what writes change.
    #[inline]
    pub(crate) fn count(&mut self, writes: &Writes) -> Result<Box<Counted>, Fault> {
        let mut counted = self.spare.take().unwrap_or_default();
        let usages = &self.system.running.usage;
        self.layers.before(writes, &mut counted.old)?;
        counted.keeps_sizes = usage::keeps_sizes(usages, &counted.old, writes);
        if counted.keeps_sizes {
            counted.usage.clear();
        } else {
            usage::after(usages, &counted.old, writes, &mut counted.usage)?;
        }
        Ok(counted)
    }

    /// Why writes exceed the quota of a plugin, if they do. `databases` has its databases before and after them, and
    /// `host_space` counts with them.
    pub(crate) fn over_quota(
        &self,
        counted: &Counted,
        databases: [&[Database]; 2],
        host_space: Option<u32>,
        limits: &Limits,
    ) -> Option<String> {
        // Rows that a table has left behind would count twice. Until they are gone, moved tables have their own quota.
        let counts_moved = !*self.has_sweeps;
        let shared = databases.map(|all| {
            move |number, usage| {
                if host_space == Some(number) {
                    return Some(usage);
                }
                all.iter().find_map(|one: &Database| {
                    let moved = || (counts_moved && one.has_space(number)).then_some(usage);
                    one.share(number, usage).or_else(moved)
                })
            }
        });
        // A single database has a quota for each of its numbers.
        let is_shared = databases[0].len() > 1
            || host_space.is_some()
            || !databases[0][0].moved.is_empty()
            || databases[0] != databases[1];
        let shared = is_shared.then_some(shared);
        usage::over_quota(&self.system.running.usage, &counted.usage, shared, limits)
    }

    /// Makes writes part of the state.
    #[inline]
    pub(crate) fn merge(&mut self, writes: Writes, counted: Box<Counted>) {
        assert_eq!(counted.old.len(), writes.len(), "other writes were counted");
        if !counted.keeps_sizes {
            self.note(&writes, &counted);
        }
        self.layers
            .merge_over(&counted.old, writes, self.moment.revision);
        if counted.old.capacity() <= REUSED_WRITES_MAX {
            *self.spare = Some(counted);
        }
    }

    /// Updates what follows from the sizes of rows, and from the machine's own rows.
    fn note(&mut self, writes: &Writes, counted: &Counted) {
        let usages = &mut self.system.running.usage;
        usages.extend(counted.usage.iter().copied());
        self.sizes.note(writes, &counted.old);
        self.timers.note(writes);
        self.undelayed.note(writes);
        if self.failed.note(writes, &counted.old) {
            self.failed.save(self.layers, self.moment.revision);
        }
    }

    /// Deletes these key spaces in the background.
    pub(crate) fn drop_spaces(&mut self, spaces: impl IntoIterator<Item = u32>) {
        let dropping = &mut self.system.running.dropping;
        dropping.extend(spaces.into_iter().map(Dropping::new));
    }

    /// Whether a key space is being deleted.
    pub fn is_dropped(&self, space: u32) -> bool {
        let dropping = &self.system.running.dropping;
        dropping.iter().any(|it| it.space == space)
    }

    /// Deletes the keys with these prefixes in the background. Their table must not return to this key space.
    pub(crate) fn drop_table_rows(
        &mut self,
        space: u32,
        prefixes: &[Vec<u8>],
    ) -> Result<(), Fault> {
        let mut writes = Writes::new();
        indexes::sweep(self.layers, [space].into_iter(), prefixes, &mut writes)?;
        self.put_schema_rows(writes)
    }

    /// Deletes some entries of indexes that no version maintains.
    pub(crate) fn sweep_indexes(&mut self) -> Result<(), Fault> {
        if !*self.has_sweeps {
            return Ok(());
        }
        let writes = indexes::sweep_some(self.layers)?;
        self.put_schema_rows(writes)?;
        if !*self.has_sweeps && self.cluster_version >= VERSION_TABLE_SPACES {
            // The last table of a key space may have left it.
            let usages = &mut self.system.running.usage;
            usages.retain(|_, usage| *usage != Usage::default());
        }
        Ok(())
    }

    pub(crate) fn put_schema_rows(&mut self, writes: Writes) -> Result<(), Fault> {
        if !writes.is_empty() {
            self.write(writes)?;
            *self.has_sweeps = indexes::has_sweeps(self.layers)?;
        }
        Ok(())
    }

    /// Deletes some rows of removed states.
    pub(crate) fn drop_some(&mut self) -> Result<(), Fault> {
        let Some(Dropping { space, passed }) = self.system.running.dropping.first().cloned() else {
            return Ok(());
        };
        let prefix = space_prefix(space);
        let start = [&prefix, passed.as_slice()].concat();
        let end = prefix_end(&prefix);
        let span = Span {
            keys_only: true,
            ..Span::new(&start, &end)
        };
        let mut writes = Writes::new();
        for item in self.layers.rows(span)?.take(DROP_ROWS) {
            writes.insert(item?.0, None);
        }
        if writes.is_empty() {
            self.system.running.dropping.remove(0);
            // Timers are counted under the plugin's first key space, even if that was removed.
            if let Some(usage) = self.system.running.usage.get_mut(&space) {
                (usage.keys, usage.bytes) = (0, 0);
            }
            self.system
                .running
                .usage
                .retain(|_, usage| *usage != Usage::default());
            return Ok(());
        }
        if let Some((last, _)) = writes.last_key_value() {
            self.system.running.dropping[0].passed = last[prefix.len()..].to_vec();
        }
        self.layers.merge(writes, self.moment.revision)
    }
}
