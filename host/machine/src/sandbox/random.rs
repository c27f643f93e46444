//! The random numbers of commands: PCG (O'Neill, "PCG: A Family of Simple Fast Space-Efficient Statistically Good
//! Algorithms for Random Number Generation", 2014), seeded anew for every command.

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64;

/// A command's generator.
pub(crate) struct Generator {
    seed: [u8; 16],
    position: u32,
    step: u32,
    /// The number of the nested call; 0 for the command itself.
    call: u32,
    /// Made with the first number: most commands draw none.
    made: Option<Pcg64>,
}

impl Generator {
    /// The generator of the command at `position` of a batch. Seeds are hashed with the position,
    /// so that numbers drawn by one client tell nothing about those of its neighbours.
    pub(crate) fn new(batch_seed: &[u8; 16], position: u32, step: u32) -> Self {
        Self {
            seed: *batch_seed,
            position,
            step,
            call: 0,
            made: None,
        }
    }

    /// The generator of a nested call of the same command. Calls are numbered from 1.
    pub(crate) fn for_call(&self, call: u32) -> Self {
        Self {
            call,
            ..Self::new(&self.seed, self.position, self.step)
        }
    }

    #[hostd_planted::site("own-random")]
    fn made(&mut self) -> &mut Pcg64 {
        let Self {
            seed,
            position,
            step,
            call,
            made,
        } = self;
        made.get_or_insert_with(|| {
            // Each call of a plugin in Go gets here, and a `Hasher` takes twice as long.
            let mut input = [0; 46];
            input[..18].copy_from_slice(b"hostd command seed");
            input[18..34].copy_from_slice(seed);
            for (bytes, number) in input[34..].chunks_mut(4).zip([*position, *step, *call]) {
                bytes.copy_from_slice(&number.to_le_bytes());
            }
            let length = input.len() - if *call > 0 { 0 } else { 4 };
            Pcg64::from_seed(*blake3::hash(&input[..length]).as_bytes())
        })
    }

    /// A number that is the same for all commands of one log entry, and another for any other entry of any cluster. It
    /// tells nothing about their random numbers.
    pub(crate) fn entry_fingerprint(&self) -> u64 {
        let hash = blake3::derive_key("hostd entry fingerprint", &self.seed);
        u64::from_le_bytes(*hash.first_chunk().expect("a hash has 32 bytes"))
    }

    pub(crate) fn is_used(&self) -> bool {
        self.made.is_some()
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.made().next_u64()
    }

    pub(crate) fn bytes(&mut self, length: usize) -> Vec<u8> {
        let mut bytes = vec![0; length];
        self.made().fill_bytes(&mut bytes);
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_depend_on_the_seed_and_the_position() {
        let draw = |seed, position, step| Generator::new(&seed, position, step).next();
        assert_eq!(draw([7; 16], 3, 0), draw([7; 16], 3, 0));
        assert_ne!(draw([7; 16], 3, 0), draw([7; 16], 4, 0));
        assert_ne!(draw([7; 16], 3, 0), draw([7; 16], 3, 1));
        assert_ne!(draw([7; 16], 3, 0), draw([8; 16], 3, 0));
    }

    /// The sequence is fixed by the cluster version: another generator would diverge from nodes that run
    /// this one.
    #[test]
    fn the_sequence_is_pinned() {
        let mut generator = Generator::new(&[1; 16], 0, 0);
        let drawn = [generator.next(), generator.next()];
        assert_eq!(
            drawn,
            [5_495_500_845_518_136_618, 6_372_514_671_157_941_260]
        );
    }
}
