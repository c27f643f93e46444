//! All strings of a script, each stored once, so that comparing two of them compares numbers.

use std::ops::Deref;
use std::rc::Rc;

use crate::value::StringId;

/// The end of a chain.
const NONE: u32 = u32::MAX;

/// For how many strings there is room at first, and after a reset.
const SPARE: usize = 512;

/// Bytes of the longest string that costs less to copy than to share.
const SHORT_MAX: usize = 64;

/// The bytes of a string. A clone costs little however long it is, so a function can keep one while it makes other strings.
#[derive(Clone)]
pub(crate) enum Bytes {
    Short(Vec<u8>),
    /// With a vector, because `Rc<[u8]>` would copy it.
    Long(Rc<Vec<u8>>),
}

impl Default for Bytes {
    fn default() -> Self {
        Self::Short(Vec::new())
    }
}

impl From<Vec<u8>> for Bytes {
    #[inline]
    fn from(mut bytes: Vec<u8>) -> Self {
        if bytes.capacity() <= SHORT_MAX {
            return Self::Short(bytes);
        }
        bytes.shrink_to_fit();
        Self::Long(Rc::new(bytes))
    }
}

impl Deref for Bytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Short(bytes) => bytes,
            Self::Long(bytes) => bytes,
        }
    }
}

struct Text {
    bytes: Bytes,
    hash: u32,
    /// The next string of the same bucket.
    next: u32,
    /// Whether compiled code refers to it, so that it stays.
    pinned: bool,
}

pub(crate) struct Strings {
    texts: Vec<Text>,
    free: Vec<u32>,
    /// The first string of each chain. The length is a power of two.
    buckets: Vec<u32>,
    /// How many strings stay at a [reset](Strings::reset). They have the first ids.
    permanent: usize,
    /// Whether ids may have been used again, so that chains are not in the order of their ids.
    is_swept: bool,
}

impl Strings {
    pub(crate) fn new() -> Self {
        Self {
            texts: Vec::with_capacity(SPARE),
            free: Vec::new(),
            buckets: vec![NONE; SPARE],
            permanent: 0,
            is_swept: false,
        }
    }

    /// All present strings stay at a reset.
    pub(crate) fn make_permanent(&mut self) {
        self.permanent = self.texts.len();
    }

    /// Removes all strings that are not permanent.
    pub(crate) fn reset(&mut self) {
        if self.is_swept || self.texts.len() > 2 * self.permanent + SPARE {
            self.texts.truncate(self.permanent);
            self.texts.shrink_to(self.permanent + SPARE);
            (self.free, self.is_swept) = (Vec::new(), false);
            self.rehash((self.permanent + SPARE).next_power_of_two());
        }
        // The newest string is the first of its chain.
        while self.texts.len() > self.permanent
            && let Some(text) = self.texts.pop()
        {
            let bucket = text.hash as usize & (self.buckets.len() - 1);
            self.buckets[bucket] = text.next;
        }
    }

    #[inline(always)]
    pub(crate) fn get(&self, id: StringId) -> &[u8] {
        &self.texts[id.0 as usize].bytes
    }

    /// As [`Strings::get`], without borrowing.
    pub(crate) fn share(&self, id: StringId) -> Bytes {
        self.texts[id.0 as usize].bytes.clone()
    }

    pub(crate) fn intern(&mut self, bytes: &[u8]) -> StringId {
        let hash = hash(bytes);
        self.find(bytes, hash)
            .unwrap_or_else(|| self.add(bytes.to_vec().into(), hash))
    }

    /// As [`Strings::intern`], without a copy if the string is new.
    pub(crate) fn intern_owned(&mut self, bytes: Vec<u8>) -> StringId {
        let hash = hash(&bytes);
        self.find(&bytes, hash)
            .unwrap_or_else(|| self.add(bytes.into(), hash))
    }

    /// A string that stays until the end.
    pub(crate) fn pin(&mut self, bytes: &[u8]) -> StringId {
        let id = self.intern(bytes);
        self.texts[id.0 as usize].pinned = true;
        id
    }

    #[inline(always)]
    fn find(&self, bytes: &[u8], hash: u32) -> Option<StringId> {
        let mut id = self.buckets[hash as usize & (self.buckets.len() - 1)];
        while let Some(text) = self.texts.get(id as usize) {
            if text.hash == hash && *text.bytes == *bytes {
                return Some(StringId(id.into()));
            }
            id = text.next;
        }
        None
    }

    #[inline(always)]
    fn add(&mut self, bytes: Bytes, hash: u32) -> StringId {
        if self.texts.len() - self.free.len() >= self.buckets.len() {
            self.rehash(self.buckets.len() * 4);
        }
        let bucket = hash as usize & (self.buckets.len() - 1);
        let text = Text {
            bytes,
            hash,
            next: self.buckets[bucket],
            pinned: false,
        };
        let id = if let Some(id) = self.free.pop() {
            self.texts[id as usize] = text;
            id
        } else {
            self.texts.push(text);
            self.texts.len() as u32 - 1
        };
        self.buckets[bucket] = id;
        StringId(id.into())
    }

    /// How many ids there are, whether they are in use or not.
    pub(crate) fn len(&self) -> usize {
        self.texts.len()
    }

    /// Frees the strings that are not marked. Returns how many bytes are left.
    pub(crate) fn sweep(&mut self, marked: &[bool]) -> usize {
        self.free.clear();
        self.is_swept = true;
        let mut bytes = 0;
        for (id, text) in self.texts.iter_mut().enumerate().skip(self.permanent) {
            if marked[id] || text.pinned {
                bytes += text.bytes.len();
            } else {
                text.bytes = Bytes::default();
                self.free.push(id as u32);
            }
        }
        self.rehash(self.buckets.len());
        bytes
    }

    /// Puts the strings that are in use into so many new buckets.
    #[cold]
    fn rehash(&mut self, buckets: usize) {
        self.buckets = vec![NONE; buckets];
        let mut free = vec![false; self.texts.len()];
        for id in &self.free {
            free[*id as usize] = true;
        }
        for (id, text) in self.texts.iter_mut().enumerate() {
            if !free[id] {
                let bucket = text.hash as usize & (self.buckets.len() - 1);
                text.next = std::mem::replace(&mut self.buckets[bucket], id as u32);
            }
        }
    }
}

/// A hash of all bytes, because strings such as jobs in JSON often differ in only a few. Without a seed, so that fuel is the
/// same on every node.
#[inline(always)]
fn hash(bytes: &[u8]) -> u32 {
    const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;
    let add = |hash: u64, word: &[u8; 8]| {
        (hash ^ u64::from_le_bytes(*word))
            .wrapping_mul(FACTOR)
            .rotate_left(29)
    };
    let mut hash = bytes.len() as u64;
    if let Some(last) = bytes.last_chunk() {
        let (blocks, words) = bytes.as_chunks().0.as_chunks::<8>();
        for block in blocks {
            // Written out, because a loop costs as much fuel as its body.
            macro_rules! add {
                ($($word:literal)*) => { $(hash = add(hash, &block[$word]);)* };
            }
            add!(0 1 2 3 4 5 6 7);
        }
        hash = add(words.iter().fold(hash, add), last);
    } else if let (Some(first), Some(last)) = (bytes.first_chunk(), bytes.last_chunk()) {
        let [first, last] = [*first, *last].map(|half| u64::from(u32::from_le_bytes(half)));
        hash = add(hash, &(first << 32 | last).to_le_bytes());
    } else {
        hash = (bytes.iter()).fold(hash, |hash, byte| hash << 8 | u64::from(*byte));
    }
    ((hash ^ hash >> 32).wrapping_mul(FACTOR) >> 32) as u32
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn strings_that_differ_at_any_position_spread_over_the_buckets() {
        for length in [4, 7, 8, 13, 64, 200] {
            for at in 0..=length - 4 {
                let bucket = |number: u32| {
                    let mut text = vec![b'x'; length];
                    text[at..at + 4].copy_from_slice(format!("{number:04}").as_bytes());
                    hash(&text) % 1024
                };
                // Random numbers fill about 640.
                let used: BTreeSet<_> = (0..1_000).map(bucket).collect();
                assert!(used.len() > 500, "{} at {at} of {length}", used.len());
            }
        }
    }

    #[test]
    fn a_reset_keeps_only_permanent_strings() {
        for (added, is_swept) in [(10, false), (600, false), (5_000, false), (10, true)] {
            let mut strings = Strings::new();
            let name = |number: u32| number.to_string().into_bytes();
            let kept: Vec<_> = (0..300).map(|n| strings.intern(&name(n))).collect();
            strings.make_permanent();
            for number in 300..300 + added {
                strings.intern(&name(number));
                if is_swept {
                    strings.sweep(&vec![false; strings.len()]);
                }
            }
            strings.reset();
            let again: Vec<_> = (0..300).map(|n| strings.intern(&name(n))).collect();
            assert_eq!((again, strings.len()), (kept, 300));
            assert_eq!(strings.intern(&name(305)), StringId(300));
        }
    }
}
