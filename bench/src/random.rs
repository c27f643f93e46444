//! Random numbers to choose keys, by a generator that takes hardly any time.

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU64, Ordering};

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};

#[derive(Clone, Debug)]
pub(crate) struct Random(SplitMix64);

impl Random {
    /// A generator of its own for each seed.
    pub(crate) fn new(seed: u64) -> Self {
        Self(SplitMix64::seed_from_u64(
            seed.wrapping_mul(0xd134_2543_de82_ef95),
        ))
    }

    /// A generator that differs from all earlier ones of this function.
    pub(crate) fn fresh() -> Self {
        static SEED: AtomicU64 = AtomicU64::new(0);
        Self::new(SEED.fetch_add(1, Ordering::Relaxed))
    }

    /// A number from 0 to below 1.
    pub(crate) fn fraction(&mut self) -> f64 {
        const STEPS: u64 = 1 << f64::MANTISSA_DIGITS;
        self.below(STEPS) as f64 / STEPS as f64
    }

    /// A number from `least` to `most`, both included.
    pub(crate) fn between(&mut self, least: u64, most: u64) -> u64 {
        least + self.below(most - least + 1)
    }

    /// Text of so many of these ASCII characters.
    pub(crate) fn text(&mut self, alphabet: RangeInclusive<u8>, length: usize) -> String {
        let (first, size) = (*alphabet.start(), alphabet.len() as u64);
        (0..length)
            .map(|_| char::from(first + self.below(size) as u8))
            .collect()
    }

    /// A number below `bound`, which is not 0. The bias of the multiplication is far below what a
    /// load could notice.
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        ((u128::from(self.0.next_u64()) * u128::from(bound)) >> 64) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_keys_come_up_about_equally() {
        let mut random = Random::new(7);
        let mut seen = [0u32; 10];
        for _ in 0..10_000 {
            seen[usize::try_from(random.below(10)).unwrap()] += 1;
        }
        assert!(
            seen.iter().all(|count| (800..1_200).contains(count)),
            "{seen:?}"
        );
    }

    #[test]
    fn lanes_do_not_walk_in_step() {
        let (mut a, mut b) = (Random::new(0), Random::new(1));
        let same = (0..1_000)
            .filter(|_| a.below(1_000) == b.below(1_000))
            .count();
        assert!(same < 20);
    }
}
