//! Keeps the number and the bytes of the rows under some prefixes, at the cost of one scan for each.
//!
//! The writer adds up by how much each range has grown since it was first tracked. A reader scans the range in any view,
//! and subtracts that view's growth. This gives the initial size, from which every view knows its own. All of it is in one
//! node's memory, and no part of the replicated state.

use std::sync::{Arc, OnceLock};

use hostd_protocol::rows::sizes::Size;

use crate::{Fault, Key, Layers, Old, Writes, prefix_end};

/// The prefix of a key space, which quotas do not count.
const SPACE_BYTES: usize = 5;

/// One step of a count ends after this many rows or bytes.
const STEP: Size = Size {
    count: 1 << 16,
    bytes: 16 << 20,
};

/// Each view has a clone.
#[derive(Clone, Default)]
pub struct Sizes {
    /// Sorted. No prefix begins with another.
    ranges: Arc<[Range]>,
    /// For each range, modulo 2^64.
    growth: Arc<[Size]>,
}

struct Range {
    prefix: Key,
    initial: Arc<OnceLock<Size>>,
}

/// How far the count of a range has come in one view.
#[derive(Debug)]
pub struct RangeCount {
    range: usize,
    next: Vec<u8>,
    found: Size,
}

impl Sizes {
    /// Tracks these prefixes from now on, and forgets all others.
    pub fn track(&mut self, mut prefixes: Vec<Key>) {
        prefixes.sort_unstable();
        prefixes.dedup();
        let tracked = prefixes.into_iter().map(|prefix| {
            let known = self.range_of(&prefix);
            let known = known.map(|at| (Arc::clone(&self.ranges[at].initial), self.growth[at]));
            let (initial, growth) = known.unwrap_or_default();
            (Range { prefix, initial }, growth)
        });
        let (ranges, growth): (Vec<_>, Vec<_>) = tracked.unzip();
        (self.ranges, self.growth) = (ranges.into(), growth.into());
    }

    fn range_of(&self, key: &[u8]) -> Option<usize> {
        let after = self.ranges.partition_point(|it| &it.prefix[..] <= key);
        let at = after.checked_sub(1)?;
        key.starts_with(&self.ranges[at].prefix).then_some(at)
    }

    /// Adds a command's writes. `old` has the rows from before them.
    #[inline]
    pub fn note(&mut self, writes: &Writes, old: &[Old]) {
        if self.ranges.is_empty() {
            return;
        }
        for ((key, write), old) in writes.iter().zip(old) {
            let (old, new) = (old.value_bytes, write.as_ref().map(|value| value.len()));
            if old != new
                && let Some(at) = self.range_of(key)
            {
                let growth = &mut Arc::make_mut(&mut self.growth)[at];
                *growth = minus(plus(*growth, row_size(key, new)), row_size(key, old));
            }
        }
    }

    /// The size of a range, once it has been counted in any view.
    pub fn get(&self, prefix: &[u8]) -> Option<Size> {
        let at = self.range_of(prefix)?;
        Some(plus(*self.ranges[at].initial.get()?, self.growth[at]))
    }

    /// Begins to count one of the ranges under this prefix whose size is unknown.
    pub fn uncounted(&self, prefix: &[u8]) -> Option<RangeCount> {
        let is_wanted = |it: &Range| it.prefix.starts_with(prefix) && it.initial.get().is_none();
        let range = self.ranges.iter().position(is_wanted)?;
        Some(RangeCount {
            range,
            next: self.ranges[range].prefix.to_vec(),
            found: Size::default(),
        })
    }

    /// Counts further rows of the same view. Returns the count unless it is complete.
    pub fn count(
        &self,
        layers: &Layers,
        mut count: RangeCount,
    ) -> Result<Option<RangeCount>, Fault> {
        let Range { prefix, initial } = &self.ranges[count.range];
        let (start, end) = (std::mem::take(&mut count.next), prefix_end(prefix));
        let limit = plus(count.found, STEP);
        layers.visit([&start, &end], false, true, |key, _, value| {
            if count.found.count >= limit.count || count.found.bytes >= limit.bytes {
                count.next = key.to_vec();
                return false;
            }
            count.found = plus(count.found, row_size(key, Some(value.len())));
            true
        })?;
        if !count.next.is_empty() {
            return Ok(Some(count));
        }
        initial.get_or_init(|| minus(count.found, self.growth[count.range]));
        Ok(None)
    }
}

fn row_size(key: &[u8], value_bytes: Option<usize>) -> Size {
    value_bytes.map_or_else(Size::default, |value_bytes| Size {
        count: 1,
        bytes: (key.len() - SPACE_BYTES + value_bytes) as u64,
    })
}

fn plus(a: Size, b: Size) -> Size {
    Size {
        count: a.count.wrapping_add(b.count),
        bytes: a.bytes.wrapping_add(b.bytes),
    }
}

fn minus(a: Size, b: Size) -> Size {
    Size {
        count: a.count.wrapping_sub(b.count),
        bytes: a.bytes.wrapping_sub(b.bytes),
    }
}
