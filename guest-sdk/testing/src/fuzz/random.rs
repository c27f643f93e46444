//! The fuzzer's choices, which all follow from its seed.

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64;

pub(super) struct Random(Pcg64);

impl Random {
    pub(super) fn new(seed: u64) -> Self {
        Self(Pcg64::seed_from_u64(seed))
    }

    /// 0 if `end` is.
    pub(super) fn below(&mut self, end: usize) -> usize {
        (self.0.next_u64() % end.max(1) as u64) as usize
    }

    pub(super) fn percent(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    pub(super) fn one_of<T: Copy, const N: usize>(&mut self, items: [T; N]) -> T {
        items[self.below(N)]
    }

    pub(super) fn pick<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        items.get(self.below(items.len()))
    }

    /// A position, with a probability in proportion to its weight. `None` if no weight is positive.
    pub(super) fn weighted(&mut self, weights: impl Iterator<Item = f64>) -> Option<usize> {
        let weights: Vec<_> = weights.collect();
        let fraction = f64::from(self.0.next_u32()) / 2f64.powi(32);
        let mut left = weights.iter().sum::<f64>() * fraction;
        weights.iter().position(|weight| {
            left -= weight;
            left < 0.0
        })
    }
}
