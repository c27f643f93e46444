//! A digest of the whole state that is updated from changed rows alone.

use crate::Revision;

/// The sum, modulo 2^256, of the hashes of all rows: AdHash (Bellare and Micciancio, "A New
/// Paradigm for Collision-free Hashing", EUROCRYPT 1997). Adding and removing rows in any order
/// gives the same sum for the same set. It guards against faults, not against an attacker who
/// can choose the state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StateDigest([u64; 4]);

impl StateDigest {
    /// Adds the hash of a row.
    pub fn add(&mut self, hash: &[u8; 32]) {
        let mut carry = false;
        for (limb, word) in self.0.iter_mut().zip(words(hash)) {
            (*limb, carry) = limb.carrying_add(word, carry);
        }
    }

    /// Subtracts the hash of a row.
    pub fn remove(&mut self, hash: &[u8; 32]) {
        let mut borrow = false;
        for (limb, word) in self.0.iter_mut().zip(words(hash)) {
            (*limb, borrow) = limb.borrowing_sub(word, borrow);
        }
    }

    /// The sum, little-endian.
    pub fn to_bytes(self) -> [u8; 32] {
        let mut bytes = [0; 32];
        for (chunk, limb) in bytes.chunks_exact_mut(8).zip(self.0) {
            chunk.copy_from_slice(&limb.to_le_bytes());
        }
        bytes
    }

    /// The inverse of [`Self::to_bytes`].
    pub fn from_bytes(bytes: &[u8; 32]) -> Self {
        Self(words(bytes))
    }
}

fn words(hash: &[u8; 32]) -> [u64; 4] {
    std::array::from_fn(|word| {
        u64::from_le_bytes(std::array::from_fn(|byte| hash[word * 8 + byte]))
    })
}

/// A row's part of the digest.
pub(crate) type RowHash = [u8; 32];

/// Input up to this size is copied and hashed in one piece, which costs less than an incremental hasher.
const SHORT_BYTES_MAX: usize = 192;

/// BLAKE3 of one row. The key's length is part of it, so that no two rows have the same input.
#[hostd_planted::site("digest-skips-sessions")]
pub(crate) fn row_hash(key: &[u8], revision: Revision, value: &[u8]) -> [u8; 32] {
    let parts: [&[u8]; 5] = [
        &(key.len() as u32).to_le_bytes(),
        key,
        &revision.index.to_le_bytes(),
        &revision.position.to_le_bytes(),
        value,
    ];
    if parts.iter().map(|part| part.len()).sum::<usize>() <= SHORT_BYTES_MAX {
        let (mut input, mut length) = ([0; SHORT_BYTES_MAX], 0);
        for part in parts {
            input[length..length + part.len()].copy_from_slice(part);
            length += part.len();
        }
        return *blake3::hash(&input[..length]).as_bytes();
    }
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(part);
    }
    *hasher.finalize().as_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_and_long_rows_are_hashed_alike() {
        let revision = Revision {
            index: 2,
            position: 3,
        };
        for bytes in 0..2 * SHORT_BYTES_MAX {
            let value = vec![9; bytes];
            let mut input = vec![1, 0, 0, 0, 7, 2, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0];
            input.extend_from_slice(&value);
            assert_eq!(
                row_hash(&[7], revision, &value),
                *blake3::hash(&input).as_bytes()
            );
        }
    }

    #[test]
    fn order_does_not_matter_and_removal_undoes() {
        let hashes: Vec<[u8; 32]> = (0..50u8)
            .map(|n| row_hash(&[n], Revision::default(), &[n, n]))
            .collect();
        let mut forward = StateDigest::default();
        for hash in &hashes {
            forward.add(hash);
        }
        let mut backward = StateDigest::default();
        backward.add(&[0xFF; 32]);
        for hash in hashes.iter().rev() {
            backward.add(hash);
        }
        assert_ne!(forward, backward);
        backward.remove(&[0xFF; 32]);
        assert_eq!(forward, backward);
        assert_eq!(StateDigest::from_bytes(&forward.to_bytes()), forward);
    }
}
