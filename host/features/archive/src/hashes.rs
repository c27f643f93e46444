//! Tells the histories of one cluster apart. It must not know how a hash is computed.
//!
//! Two copies of one node have the same cluster, terms and indexes, and different entries. So each state has a hash, which
//! is equal only if the entries that lead to it are.

/// The hashes of consecutive states, of which an object's own is the last. A segment also has the state that it continues.
/// 0 stands for a hash that the uploader did not know, and an object of format 1 has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hashes(pub Vec<u64>);

impl Hashes {
    /// The known hashes with the ends of their states, the newest first. `end` is that of the object.
    pub fn up_to(&self, end: u64) -> impl Iterator<Item = (u64, u64)> {
        let all = (0..=end).rev().zip(self.0.iter().rev().copied());
        all.filter(|(_, hash)| *hash != 0)
    }

    /// The hash of the state with the end `at`, if it is known. `end` is that of the object.
    pub fn at(&self, at: u64, end: u64) -> Option<u64> {
        let back = usize::try_from(end.checked_sub(at)?).ok()?;
        let hash = self.0.iter().nth_back(back).copied();
        hash.filter(|hash| *hash != 0)
    }
}
