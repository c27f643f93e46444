//! Multi-version concurrency control with an undo log: the newest version of a row is overwritten in place, and the one
//! that it replaces is appended to a log. Views follow a row's chain into the log. Entries leave the log from its front,
//! without a look at their rows, once no view is old enough to read them.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use crate::Row;

/// The new row, or `None` if it was removed.
pub(crate) type Change = Option<Row>;

pub(crate) fn value_bytes(change: &Change) -> usize {
    change.as_ref().map_or(0, |row| row.value.len())
}

/// A version that a view reads.
#[derive(Clone, Debug)]
pub(crate) struct VersionGuard {
    pub(crate) number: u64,
    /// [`Readers`] has a weak reference to it.
    _alive: Arc<()>,
}

/// The versions that views may still read, in order.
#[derive(Debug, Default)]
pub(crate) struct Readers {
    held: VecDeque<(u64, Weak<()>)>,
    /// When there are this many, all of them are checked: a pipeline can hold thousands.
    prune_at: usize,
}

impl Readers {
    /// Adds a version, which must be the newest.
    pub(crate) fn hold(&mut self, number: u64) -> VersionGuard {
        assert!(
            self.held.back().is_none_or(|(last, _)| *last < number),
            "a version that a view reads must never be written or held again"
        );
        while self.held.pop_front_if(|held| !is_alive(held)).is_some() {}
        if self.held.len() >= self.prune_at {
            self.held.retain(is_alive);
            self.prune_at = 2 * self.held.len() + 16;
        }
        let alive = Arc::default();
        self.held.push_back((number, Arc::downgrade(&alive)));
        VersionGuard {
            number,
            _alive: alive,
        }
    }

    /// The oldest version that is read.
    pub(crate) fn oldest(&self) -> Option<u64> {
        let oldest = self.held.iter().find(|held| is_alive(held));
        oldest.map(|(number, _)| *number)
    }

    /// Whether a view reads a version from `since` to before `until`.
    fn read(&self, since: u64, until: u64) -> bool {
        let first = self.held.partition_point(|(number, _)| *number < since);
        let between = self.held.range(first..);
        between
            .take_while(|(number, _)| *number < until)
            .any(is_alive)
    }
}

fn is_alive((_, alive): &(u64, Weak<()>)) -> bool {
    alive.strong_count() > 0
}

/// What a key has from one version on.
#[derive(Debug)]
pub(crate) struct Version {
    pub(crate) since: u64,
    /// `None` if the key has no change in this version: the layers below decide.
    pub(crate) change: Option<Change>,
    /// The position of the version before it in the undo log.
    older: u64,
}

/// A position that no entry of the undo log has.
const NOWHERE: u64 = u64::MAX;

impl Version {
    /// The first version of a key.
    pub(crate) fn new(since: u64, change: Option<Change>) -> Self {
        Self {
            since,
            change,
            older: NOWHERE,
        }
    }

    fn value_bytes(&self) -> usize {
        self.change.as_ref().map_or(0, value_bytes)
    }
}

/// The versions that were replaced and that views may still read, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct UndoLog {
    entries: VecDeque<Replaced>,
    /// The position of the first entry.
    first: u64,
    /// Size of the values in it.
    value_bytes: usize,
    /// The least memory that it had since it was last compacted.
    memory_min: usize,
}

#[derive(Debug)]
struct Replaced {
    /// Where the row's newest version is.
    slot: usize,
    version: Version,
    /// The version that replaced it.
    until: u64,
}

/// The log is compacted when it has doubled, and grown by this much.
const COMPACT_ABOVE_BYTES: usize = 4 << 20;

/// A write looks at so many versions of its row that are still read. A pipeline can have thousands.
const KEPT_CHECKED_MAX: usize = 8;

impl UndoLog {
    /// Size of the replaced values.
    pub(crate) fn value_bytes(&self) -> usize {
        self.value_bytes
    }

    /// The version before this one, if it is still there.
    pub(crate) fn before(&self, version: &Version) -> Option<&Version> {
        Some(&self.entries[self.index(version.older)?].version)
    }

    fn index(&self, position: u64) -> Option<usize> {
        let index = usize::try_from(position.checked_sub(self.first)?).ok()?;
        (index < self.entries.len()).then_some(index)
    }

    /// What a view of the version `number` reads of a row.
    pub(crate) fn at<'a>(&'a self, mut version: &'a Version, number: u64) -> Option<&'a Version> {
        while version.since > number {
            version = self.before(version)?;
        }
        Some(version)
    }

    /// Changes the row in `slot` in the version `number`, which no view reads yet.
    #[inline]
    pub(crate) fn overwrite(
        &mut self,
        slot: usize,
        newest: &mut Version,
        number: u64,
        change: Option<Change>,
        readers: &Readers,
    ) {
        if newest.since == number {
            newest.change = change;
            return;
        }
        assert!(newest.since < number, "the versions of a row must rise");
        let version = std::mem::replace(newest, Version::new(number, change));
        let has_chain = self.index(version.older).is_some();
        let replaced = Replaced {
            slot,
            version,
            until: number,
        };
        self.push(replaced, newest);
        if has_chain {
            self.unlink_unread(self.entries.len() - 1, readers);
        }
    }

    /// Takes versions that nobody reads out of the chain behind an entry. Otherwise an old view would walk through all
    /// versions of a row that changes all the time.
    fn unlink_unread(&mut self, mut newer: usize, readers: &Readers) {
        let mut kept = 0;
        while kept < KEPT_CHECKED_MAX
            && let Some(index) = self.index(self.entries[newer].version.older)
        {
            let Replaced { version, until, .. } = &self.entries[index];
            if readers.read(version.since, *until) {
                (newer, kept) = (index, kept + 1);
            } else {
                self.entries[newer].version.older = version.older;
            }
        }
    }

    fn push(&mut self, replaced: Replaced, newest: &mut Version) {
        assert!(
            self.entries
                .back()
                .is_none_or(|last| last.until <= replaced.until),
            "the undo log must be in the order of replacement, because it is cut from its front"
        );
        newest.older = self.first + self.entries.len() as u64;
        self.value_bytes += replaced.version.value_bytes();
        self.entries.push_back(replaced);
    }

    /// Drops the entries that only views before the version `oldest` could read.
    pub(crate) fn truncate(&mut self, oldest: u64) {
        while let Some(entry) = self.entries.pop_front_if(|entry| entry.until <= oldest) {
            self.first += 1;
            self.value_bytes -= entry.version.value_bytes();
        }
        self.memory_min = self.memory_min.min(self.memory());
    }

    /// Drops the entries in the middle that no view reads, if the log has grown: one old view must not keep all that
    /// came after it. `newest` finds the newest version in a slot.
    pub(crate) fn compact<S>(
        &mut self,
        readers: &Readers,
        slots: &mut [S],
        newest: impl Fn(&mut S) -> &mut Version,
    ) {
        if self.memory() <= 2 * self.memory_min + COMPACT_ABOVE_BYTES {
            return;
        }
        // The entries that stay get new positions, so all links to the old ones lead nowhere.
        let entries = std::mem::take(&mut self.entries);
        self.first += entries.len() as u64;
        self.value_bytes = 0;
        for mut entry in entries {
            if readers.read(entry.version.since, entry.until) {
                let newest = newest(&mut slots[entry.slot]);
                entry.version.older = newest.older;
                self.push(entry, newest);
            }
        }
        self.memory_min = self.memory();
    }

    fn memory(&self) -> usize {
        self.value_bytes + self.entries.len() * size_of::<Replaced>()
    }
}
