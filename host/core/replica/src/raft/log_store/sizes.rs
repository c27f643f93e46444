//! Estimates the size of a range of entries without reading them.

use std::{collections::VecDeque, ops::Range};

/// Bytes of entries between two samples. A log of 100 GB has samples of 6 MB.
const STEP_BYTES: u64 = 256 << 10;

/// Samples of an index and the bytes of all entries before it. The last one is at the end of the log.
#[derive(Debug, Default)]
pub(super) struct Sizes(VecDeque<(u64, u64)>);

impl Sizes {
    /// Adds entries of `bytes` together. They replace those from their first index on.
    pub(super) fn add(&mut self, indexes: Range<u64>, bytes: u64) {
        if self.0.back().is_none_or(|last| last.0 != indexes.start) {
            let before = self.before(indexes.start);
            self.0.retain(|sample| sample.0 < indexes.start);
            self.0.push_back((indexes.start, before));
        }
        let count = self.0.len();
        let before = self.0[count - 1].1;
        if count > 1 && before + bytes - self.0[count - 2].1 < STEP_BYTES {
            self.0.pop_back();
        }
        self.0.push_back((indexes.end, before + bytes));
    }

    /// Forgets the entries up to `index`.
    pub(super) fn purge(&mut self, index: u64) {
        while self.0.get(1).is_some_and(|second| second.0 <= index) {
            self.0.pop_front();
        }
    }

    pub(super) fn of(&self, indexes: Range<u64>) -> u64 {
        self.before(indexes.end)
            .saturating_sub(self.before(indexes.start))
    }

    fn before(&self, index: u64) -> u64 {
        let next = self.0.partition_point(|sample| sample.0 <= index);
        match (next.checked_sub(1).map(|at| &self.0[at]), self.0.get(next)) {
            (Some(low), Some(high)) => {
                low.1 + (high.1 - low.1) / (high.0 - low.0) * (index - low.0)
            }
            (low, high) => low.or(high).map_or(0, |sample| sample.1),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_samples_measure_a_log_that_is_cut_at_both_ends() {
        let mut sizes = Sizes::default();
        for index in 0..10_000 {
            sizes.add(index..index + 1, 1000);
        }
        assert!(sizes.0.len() < 50);
        sizes.purge(999);
        sizes.add(5000..5001, 1_000_000);
        assert_eq!(sizes.of(1000..2000), 1_000_000);
        assert_eq!(sizes.of(4000..9000), 2_000_000);
    }
}
