//! A split-block Bloom filter: all bits of a key lie in 32 bytes, so a look-up costs one cache miss. Its bits are part of the
//! format of the state.

use serde::{Deserialize, Serialize};

/// With so many, about one absent key in 150 passes.
const BITS_FOR_EACH_KEY: usize = 12;
const GROUP_BYTES: usize = 32;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Filter(#[serde(with = "serde_bytes")] Vec<u8>);

#[derive(Clone, Copy)]
pub(super) struct KeyHash(u64);

impl KeyHash {
    pub(super) fn of(key: &[u8]) -> Self {
        Self(twox_hash::XxHash3_64::oneshot(key))
    }

    /// Its group among so many, by the upper 24 bits.
    fn group(self, groups: usize) -> usize {
        (((self.0 >> 40) * groups as u64) >> 24) as usize
    }

    /// Its bit in one of a group's eight words.
    fn bit(self, word: usize) -> u32 {
        1 << ((self.0 >> (5 * word)) & 31)
    }
}

impl Filter {
    pub(super) fn of(keys: &[KeyHash]) -> Self {
        let count = keys.len() * BITS_FOR_EACH_KEY / (8 * GROUP_BYTES) + 1;
        let mut groups = vec![[[0; 4]; 8]; count];
        for key in keys {
            for (number, word) in groups[key.group(count)].iter_mut().enumerate() {
                *word = (u32::from_le_bytes(*word) | key.bit(number)).to_le_bytes();
            }
        }
        Self(groups.into_flattened().into_flattened())
    }

    pub(super) fn may_contain(&self, key: KeyHash) -> bool {
        let groups = self.0.as_chunks::<GROUP_BYTES>().0;
        let words = groups[key.group(groups.len())].as_chunks().0.iter();
        let missing = words.enumerate().fold(0, |missing, (number, word)| {
            missing | (key.bit(number) & !u32::from_le_bytes(*word))
        });
        missing == 0
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_keys_pass_and_few_others() {
        let hash = |number: u32| KeyHash::of(&number.to_be_bytes());
        let keys: Vec<_> = (0..10_000).map(hash).collect();
        let filter = Filter::of(&keys);
        assert!(keys.iter().all(|key| filter.may_contain(*key)));
        let others = (10_000..20_000).filter(|number| filter.may_contain(hash(*number)));
        assert!(others.count() < 100);
    }
}
