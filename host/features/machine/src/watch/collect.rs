//! Collects what commands change while they are applied, in order.

use std::collections::VecDeque;
use std::sync::Arc;

use hostd_kernel::plugins::catalogue::{Catalogue, Installed};
use hostd_kernel::sandbox::Event;
use hostd_protocol::cluster_version::VERSION_OMITTED_VALUES;
use hostd_protocol::{ChangeEvent, Changed, Revision, codec, database};
use hostd_schema::Dates;
use hostd_store::{Layers, Writes};
use serde_bytes::Bytes;

use super::deferred::{Deferred, DeferredValue};
use super::keys::KeyCollector;
use super::lazy::{BLOCK_BYTES, Block, LazyChanged, Written};
use super::pieces::{InPieces, Location, is_omitted};
use crate::Fault;

/// If a command changes more than this, watchers are not sent each change, but are notified that the plugin's whole state
/// is new. With its envelope, this much fits into a frame.
const COMMAND_BYTES_MAX: usize = 40 << 20;

/// No value is deferred while snapshots keep so many bytes of replaced rows in memory.
const KEPT_BYTES_MAX: usize = 8 << 20;

/// Collects the changes of commands for watchers.
#[derive(Default)]
pub(crate) struct Collector {
    running: Running,
    /// Changes of the commands before it in its entry: the last ones, and the others.
    block: Block,
    ended: Vec<LazyChanged>,
    /// Changes that are not on disk yet; `None` if they are not to be saved.
    unsaved: Option<Unsaved>,
    /// `None` if there is no feed.
    pub(super) feed: Option<KeyCollector>,
}

/// The changes of the running command.
#[derive(Default)]
struct Running {
    encoded: Vec<u8>,
    count: usize,
    /// Approximate memory that they take when they are decoded.
    bytes: usize,
    plugins: Vec<Arc<str>>,
    deferred: Vec<DeferredValue>,
}

impl Running {
    fn push(&mut self, plugin: &Arc<str>, written: Written<'_>) {
        if !self.plugins.contains(plugin) {
            self.plugins.push(Arc::clone(plugin));
        }
        self.count += 1;
        self.bytes += ChangeEvent::size_bytes_of(written.content_bytes());
        if self.bytes <= COMMAND_BYTES_MAX {
            self.encoded = codec::append(&(&**plugin, written), std::mem::take(&mut self.encoded));
        }
    }

    /// The value of the next change; empty if it is deferred.
    fn join_or_defer(
        &mut self,
        location: Location,
        layers: &Layers,
        writes: &Writes,
    ) -> Result<Vec<u8>, Fault> {
        if location.is_written(writes) || layers.kept_bytes() > KEPT_BYTES_MAX {
            return location.join(layers, writes);
        }
        self.bytes += location.length;
        self.deferred.push(DeferredValue {
            change: self.count,
            location,
            state: layers.snapshot(),
        });
        Ok(Vec::new())
    }

    fn clear(&mut self) {
        (self.count, self.bytes) = (0, 0);
        self.plugins.clear();
        self.deferred.clear();
        self.encoded.clear();
        self.encoded.shrink_to(BLOCK_BYTES);
    }
}

/// The newest changes, up to a size.
pub(super) struct Unsaved {
    pub(super) bytes_max: usize,
    pub(super) bytes: usize,
    pub(super) changed: VecDeque<LazyChanged>,
    /// All changes since this revision are there.
    pub(super) from: Revision,
}

impl Collector {
    /// From now on, also keeps the changes since `from` so that they can be saved.
    pub(crate) fn keep(&mut self, from: Revision, bytes_max: usize) {
        self.unsaved = Some(Unsaved {
            bytes_max,
            bytes: 0,
            changed: VecDeque::new(),
            from,
        });
    }

    /// Adds the changes that a plugin's command or timer made to its watched state.
    pub(crate) fn note(
        &mut self,
        installed: &Installed,
        layers: &Layers,
        writes: &Writes,
        expired: bool,
        dates: Dates,
        cluster_version: u32,
    ) -> Result<(), Fault> {
        if let Some(feed) = &mut self.feed {
            feed.note(installed, writes);
        }
        let parts = installed.plugin.watched();
        if !parts.is_empty() {
            for (row_key, write) in writes {
                let Some((database, key)) = installed.own_key(row_key) else {
                    continue;
                };
                let shown = parts
                    .of(key)
                    .and_then(|part| Some((part, part.show_key(key)?)));
                let Some((part, key)) = shown else {
                    continue;
                };
                let key = Bytes::new(&key);
                let pieces = write
                    .as_ref()
                    .and_then(|value| InPieces::of(installed, &part.prefix, value));
                let value = match pieces {
                    // Beyond the limit no change is sent, so no more is read.
                    Some(pieces)
                        if !pieces.is_edited() && self.running.bytes <= COMMAND_BYTES_MAX =>
                    {
                        let location = pieces.locate(database);
                        Some(self.running.join_or_defer(location, layers, writes)?.into())
                    }
                    _ => write.as_ref().and_then(|value| {
                        let shown = part.show_value(value, dates);
                        let omits = cluster_version >= VERSION_OMITTED_VALUES
                            && is_omitted(installed, &part.prefix, value, &shown);
                        (!omits).then_some(shown)
                    }),
                };
                let written = match &value {
                    Some(value) => Written::Put {
                        key,
                        value: Bytes::new(value),
                    },
                    None if write.is_some() => Written::Omitted { key },
                    None => Written::Delete { key, expired },
                };
                self.running.push(&installed.names[database], written);
            }
        }
        Ok(())
    }

    /// Adds what a command has published, after its changes.
    pub(crate) fn note_events(&mut self, events: &[Event]) {
        for event in events {
            let (topic, payload) = (&*event.topic, Bytes::new(&event.payload));
            self.running
                .push(&event.plugin, Written::Published { topic, payload });
        }
    }

    /// Adds that all keys of a database were replaced.
    pub(crate) fn note_database(&mut self, installed: &Installed, database: usize) {
        let name = format!("{}@{database}", installed.name);
        self.running.push(&name.into(), Written::Renewed);
    }

    /// Compares the catalogue before and after a command, and adds a change for each plugin or table that now shows another
    /// state. Returns whether there is any.
    pub(crate) fn note_plugins(&mut self, before: &Catalogue, after: &Catalogue) -> bool {
        if let Some(feed) = &mut self.feed {
            feed.note_plugins(before, after);
        }
        let mut renewed = false;
        let shows_the_same = |before: &Installed, now: &Installed| {
            // A database that a command has replaced is noted with that command.
            let (old, new) = (&before.databases[0], &now.databases[0]);
            let is_migrated = old.space != new.space && old.since == new.since;
            before.id == now.id && !is_migrated && before.plugin.watched() == now.plugin.watched()
        };
        for installed in before.installed() {
            let now = after.get(&installed.name);
            let shown = installed.shows() || now.is_some_and(|now| now.shows());
            if shown && !now.is_some_and(|now| shows_the_same(installed, now)) {
                renewed = true;
                self.running.push(&installed.name, Written::Renewed);
            } else if let Some(now) = now {
                for part in now
                    .plugin
                    .watched()
                    .iter()
                    .filter(|it| has_moved(&it.prefix, installed, now))
                {
                    renewed = true;
                    let table = part
                        .rows
                        .as_ref()
                        .and_then(|_| str::from_utf8(&part.shown).ok());
                    let name = format!("{}/{}", now.name, table.unwrap_or_default());
                    self.running.push(&name.into(), Written::Renewed);
                }
            }
        }
        for installed in after.installed().filter(|installed| installed.shows()) {
            // A plugin that is installed again finds the state that it had.
            let comes_back =
                before.get(&installed.name).is_none() && before.record(&installed.name).is_some();
            if comes_back {
                renewed = true;
                self.running.push(&installed.name, Written::Renewed);
            }
        }
        renewed
    }

    /// Ends the running command.
    pub(crate) fn end_command(&mut self, revision: Revision) {
        if let Some(feed) = &mut self.feed {
            feed.index = revision.index;
        }
        let running = &mut self.running;
        if running.count == 0 {
            return;
        }
        if running.bytes > COMMAND_BYTES_MAX {
            for plugin in std::mem::take(running).plugins {
                // Its events are lost too, and they belong to no database.
                running.push(&database::split(&plugin).0.into(), Written::Renewed);
            }
        }
        let bytes = Changed::size_bytes_of(std::iter::once(running.bytes));
        let deferred = Deferred::of(std::mem::take(&mut running.deferred));
        self.block
            .push(revision, running.count, &running.encoded, bytes, deferred);
        running.clear();
        if self.block.is_full() {
            self.block.close(&mut self.ended);
        }
    }

    /// Ends an entry, and returns what its commands have changed.
    pub(crate) fn end_entry(&mut self) -> Vec<LazyChanged> {
        if let Some(feed) = &mut self.feed {
            feed.end_entry();
        }
        self.block.close(&mut self.ended);
        if let Some(unsaved) = &mut self.unsaved {
            for changed in &self.ended {
                unsaved.push(changed.clone());
            }
        }
        std::mem::take(&mut self.ended)
    }

    /// Call this when the state was replaced by that of the checkpoint at `index`.
    pub(crate) fn begin_anew(&mut self, index: u64) {
        drop(self.take_unsaved(index));
        if let Some(feed) = &self.feed {
            feed.keys.begin_anew(index + 1);
        }
    }

    /// Takes the changes that are to be saved with the checkpoint at `index`.
    pub(super) fn take_unsaved(&mut self, index: u64) -> Option<Unsaved> {
        let next = self.unsaved.as_ref().map(|unsaved| Unsaved {
            bytes_max: unsaved.bytes_max,
            bytes: 0,
            changed: VecDeque::new(),
            from: Revision::start_of(index + 1),
        });
        std::mem::replace(&mut self.unsaved, next)
    }
}

/// Whether any keys with the prefix `shown` have got another key space.
fn has_moved(shown: &[u8], before: &Installed, now: &Installed) -> bool {
    let is_shown = |prefix: &[u8]| shown.starts_with(prefix) || prefix.starts_with(shown);
    before
        .databases
        .iter()
        .zip(&*now.databases)
        .any(|(old, new)| {
            let mut moved = new.moved.iter();
            old.space == new.space
                && moved.any(|(prefix, to)| old.moved.get(prefix) != Some(to) && is_shown(prefix))
        })
}

impl Unsaved {
    fn push(&mut self, changed: LazyChanged) {
        self.bytes += changed.size_bytes();
        self.changed.push_back(changed);
        while self.bytes > self.bytes_max {
            let Some(oldest) = self.changed.pop_front() else {
                break;
            };
            self.bytes -= oldest.size_bytes();
            self.from = oldest.revision().next();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(collector: &mut Collector, plugin: &Arc<str>, bytes: usize) {
        let value = vec![0; bytes];
        let (key, value) = (Bytes::new(b"k"), Bytes::new(&value));
        collector.running.push(plugin, Written::Put { key, value });
    }

    fn end(collector: &mut Collector, index: u64) -> Arc<Changed> {
        collector.end_command(Revision::start_of(index));
        collector.end_entry()[0].read()
    }

    #[test]
    fn each_command_of_several_blocks_is_read_and_saved_as_it_was_written() {
        let mut collector = Collector::default();
        for position in 0..1_000 {
            put(&mut collector, &"one".into(), position as usize);
            collector.end_command(Revision { index: 1, position });
        }
        let all = collector.end_entry();
        let saved: Vec<_> = all.iter().map(|one| one.encode(Vec::new())).collect();
        assert_eq!(all.len(), 1_000);
        for (position, (lazy, saved)) in all.iter().zip(saved).enumerate() {
            let read = lazy.read();
            let (key, value) = (b"k"[..].into(), Some(vec![0; position].into()));
            assert_eq!(read.changes[0].event, ChangeEvent::Put { key, value });
            assert_eq!(read.revision.position as usize, position);
            assert_eq!(saved, codec::encode(&*read));
            assert_eq!(saved, lazy.encode(Vec::new()));
        }
    }

    #[test]
    fn too_many_changes_are_reported_as_a_new_state() {
        let mut collector = Collector::default();
        let (one, other): (Arc<str>, Arc<str>) = ("one".into(), "other".into());
        put(&mut collector, &one, 10);
        put(&mut collector, &other, COMMAND_BYTES_MAX);
        put(&mut collector, &one, 10);
        let changed = end(&mut collector, 1);
        let told: Vec<_> = changed
            .changes
            .iter()
            .map(|change| (&*change.plugin, change.event == ChangeEvent::Renewed))
            .collect();
        assert_eq!(told, [("one", true), ("other", true)]);
        put(&mut collector, &one, 10);
        let next = end(&mut collector, 2);
        assert!(matches!(next.changes[0].event, ChangeEvent::Put { .. }));
    }

    #[test]
    fn the_newest_unsaved_changes_are_kept_with_their_first_revision() {
        let mut collector = Collector::default();
        collector.keep(Revision::start_of(5), 1_000);
        let plugin: Arc<str> = "one".into();
        for index in 5..10 {
            put(&mut collector, &plugin, 200);
            end(&mut collector, index);
        }
        let unsaved = collector.take_unsaved(9).unwrap();
        assert_eq!(unsaved.changed.len(), 3);
        assert_eq!(unsaved.from, Revision::start_of(6).next());
        assert_eq!(unsaved.changed[0].revision(), Revision::start_of(7));
        let next = collector.take_unsaved(12).unwrap();
        assert!(next.changed.is_empty());
        assert_eq!(next.from, Revision::start_of(10));
    }
}
