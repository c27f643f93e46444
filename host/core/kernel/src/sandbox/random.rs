//! The random numbers of commands: PCG (O'Neill, "PCG: A Family of Simple Fast Space-Efficient Statistically Good
//! Algorithms for Random Number Generation", 2014), seeded anew for every command.
//!
//! PCG's state can be computed from its output. So cryptographic bytes and tokens are BLAKE3 of the same seed, each under
//! a context of its own. No output of one of the three tells anything about another.

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64;

/// A command's generator.
pub struct Generator {
    seed: [u8; 16],
    position: u32,
    step: u32,
    /// The number of the nested call; 0 for the command itself.
    call: u32,
    /// Made with the first number: most commands draw none.
    made: Option<Pcg64>,
    /// Of the node, for a read, whose `seed` anybody can guess. Zero for a command of the log.
    entropy: [u8; 16],
    /// How often it has drawn cryptographic bytes, and tokens.
    draws: u64,
    tokens: u64,
    /// Whether it or a callee has drawn cryptographic bytes.
    pub(crate) has_secrets: bool,
}

impl Generator {
    /// The generator of the command at `position` of a batch. Seeds are hashed with the position,
    /// so that numbers drawn by one client tell nothing about those of its neighbours.
    pub fn new(batch_seed: &[u8; 16], position: u32, step: u32) -> Self {
        Self {
            seed: *batch_seed,
            position,
            step,
            call: 0,
            made: None,
            entropy: [0; 16],
            draws: 0,
            tokens: 0,
            has_secrets: false,
        }
    }

    /// Seeds its cryptographic bytes with a secret of this node. Only queries may do that.
    pub fn with_entropy(self, entropy: [u8; 16]) -> Self {
        Self { entropy, ..self }
    }

    /// The generator of a nested call of the same command. Calls are numbered from 1.
    pub(crate) fn for_call(&self, call: u32) -> Self {
        Self {
            call,
            entropy: self.entropy,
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
            ..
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
    pub fn entry_fingerprint(&self) -> u64 {
        let hash = blake3::derive_key("hostd entry fingerprint", &self.seed);
        u64::from_le_bytes(*hash.first_chunk().expect("a hash has 32 bytes"))
    }

    pub(crate) fn is_used(&self) -> bool {
        self.made.is_some() || self.has_secrets
    }

    /// Fills a buffer with cryptographic bytes.
    pub(crate) fn fill_secret(&mut self, buffer: &mut [u8]) {
        self.draws += 1;
        self.has_secrets = true;
        self.derive("hostd cryptographic bytes", self.draws, buffer);
    }

    /// The bytes of a token. They do not depend on other draws, so a dry run of another version makes the same token.
    pub fn token(&mut self) -> [u8; 32] {
        let mut token = [0; 32];
        self.tokens += 1;
        self.derive("hostd login token", self.tokens, &mut token);
        token
    }

    fn derive(&self, context: &str, number: u64, buffer: &mut [u8]) {
        let mut hasher = blake3::Hasher::new_derive_key(context);
        hasher.update(&self.seed).update(&self.entropy);
        for part in [self.position, self.step, self.call] {
            hasher.update(&part.to_le_bytes());
        }
        hasher
            .update(&number.to_le_bytes())
            .finalize_xof()
            .fill(buffer);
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
