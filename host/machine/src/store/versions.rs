//! The versions of one row. Views read the one that was current when they were made.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use super::Row;

/// The new row, or `None` if it was removed.
pub(crate) type Change = Option<Row>;

fn value_bytes(change: Option<&Change>) -> usize {
    let row = change.and_then(Option::as_ref);
    row.map_or(0, |row| row.value.len())
}

/// A version that a view reads.
#[derive(Clone, Debug)]
pub(super) struct VersionGuard {
    pub(super) number: u64,
    /// [`Readers`] has a weak reference to it.
    _alive: Arc<()>,
}

/// The versions that views may still read, in order.
#[derive(Debug, Default)]
pub(super) struct Readers {
    held: VecDeque<(u64, Weak<()>)>,
    /// When there are this many, all of them are checked: a pipeline can hold thousands.
    tidy_at: usize,
    /// How many versions have been dropped since `gone_at`.
    gone: usize,
    /// The version that was being written when so many had been dropped that it is worth tidying rows. A row that
    /// changed last before it is tidied at its next change.
    gone_at: u64,
    /// Size of the replaced values that are kept for views.
    kept_bytes: AtomicUsize,
}

impl Readers {
    /// Adds a version, which must be the newest.
    pub(super) fn hold(&mut self, number: u64) -> VersionGuard {
        let alive = Arc::default();
        self.held.push_back((number, Arc::downgrade(&alive)));
        VersionGuard {
            number,
            _alive: alive,
        }
    }

    /// Drops versions that nobody reads any more. `number` is the version that is being written.
    pub(super) fn tidy(&mut self, number: u64) {
        let is_read = |(_, alive): &(u64, Weak<()>)| alive.strong_count() > 0;
        let before = self.held.len();
        while self.held.pop_front_if(|held| !is_read(held)).is_some() {}
        if self.held.len() >= self.tidy_at {
            self.held.retain(is_read);
            self.tidy_at = 2 * self.held.len() + 16;
        }
        self.gone += before - self.held.len();
        if self.gone > self.held.len() {
            (self.gone, self.gone_at) = (0, number);
        }
    }

    /// Size of the replaced values that a view may still read.
    pub(super) fn kept_bytes(&self) -> usize {
        self.kept_bytes.load(Ordering::Relaxed)
    }

    /// The oldest version that may be read.
    pub(super) fn oldest(&self) -> Option<u64> {
        self.held.front().map(|(number, _)| *number)
    }

    /// Whether a view reads a version from `since` to before `until`.
    fn read(&self, since: u64, until: u64) -> bool {
        let first = self.held.partition_point(|(number, _)| *number < since);
        let between = self.held.range(first..);
        let mut between = between.take_while(|(number, _)| *number < until);
        between.any(|(_, alive)| alive.strong_count() > 0)
    }
}

/// The versions of one key: the newest, and earlier ones that a view may still read.
#[derive(Debug)]
pub(super) struct Versions {
    /// The first version with this change.
    since: u64,
    /// `None` if the key has no change in this version: the layers below decide.
    pub(super) change: Option<Change>,
    pub(super) before: Option<Box<Versions>>,
}

impl Versions {
    pub(super) fn new(since: u64, change: Option<Change>) -> Self {
        Self {
            since,
            change,
            before: None,
        }
    }

    /// The change of this key in a version, if it has one.
    pub(super) fn at(&self, number: u64) -> Option<&Change> {
        let mut version = self;
        while version.since > number {
            version = version.before.as_deref()?;
        }
        version.change.as_ref()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.change.is_none() && self.before.is_none()
    }

    /// Sets the change in version `number`, and returns the one before it.
    pub(super) fn put(
        &mut self,
        number: u64,
        change: Option<Change>,
        readers: &Readers,
    ) -> Option<Change> {
        let old = std::mem::replace(&mut self.change, change);
        let since = std::mem::replace(&mut self.since, number);
        if readers.read(since, number) {
            readers
                .kept_bytes
                .fetch_add(value_bytes(old.as_ref()), Ordering::Relaxed);
            self.before = Some(Box::new(Self {
                since,
                change: old.clone(),
                before: self.before.take(),
            }));
        }
        if readers.gone_at >= since {
            self.forget(readers);
        }
        old
    }

    /// Drops older versions that nobody reads any more.
    pub(super) fn forget(&mut self, readers: &Readers) {
        let mut until = self.since;
        let mut place = &mut self.before;
        while let Some(mut version) = place.take() {
            let since = version.since;
            if readers.read(since, until) {
                place = &mut place.insert(version).before;
            } else {
                readers
                    .kept_bytes
                    .fetch_sub(value_bytes(version.change.as_ref()), Ordering::Relaxed);
                *place = version.before.take();
            }
            until = since;
        }
    }
}

/// A loop, because a pipeline can hold so many versions of a row that a recursive drop would overflow the stack.
impl Drop for Versions {
    fn drop(&mut self) {
        let mut next = self.before.take();
        while let Some(mut version) = next {
            next = version.before.take();
        }
    }
}
