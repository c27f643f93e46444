//! All strings of a script, each stored once, so that comparing two of them compares numbers.

use std::ops::Deref;
use std::rc::Rc;

use crate::value::StringId;

/// The end of a chain.
const NONE: u32 = u32::MAX;

/// Bytes of the longest string that costs less to copy than to share.
const SHORT_MAX: usize = 64;

/// The bytes of a string. A clone costs little however long it is, so a function can keep one while it makes other strings.
#[derive(Clone)]
pub(crate) enum Bytes {
    Short(Box<[u8]>),
    /// With a vector, because `Rc<[u8]>` would copy it.
    Long(Rc<Vec<u8>>),
}

impl Default for Bytes {
    fn default() -> Self {
        Self::Short(Box::default())
    }
}

impl From<Vec<u8>> for Bytes {
    fn from(mut bytes: Vec<u8>) -> Self {
        if bytes.len() <= SHORT_MAX {
            return Self::Short(bytes.into());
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
}

impl Strings {
    pub(crate) fn new() -> Self {
        Self {
            texts: Vec::with_capacity(64),
            free: Vec::new(),
            buckets: vec![NONE; 128],
        }
    }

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

    fn find(&self, bytes: &[u8], hash: u32) -> Option<StringId> {
        let mut id = self.buckets[hash as usize & (self.buckets.len() - 1)];
        while let Some(text) = self.texts.get(id as usize) {
            if text.hash == hash && *text.bytes == *bytes {
                return Some(StringId(id));
            }
            id = text.next;
        }
        None
    }

    fn add(&mut self, bytes: Bytes, hash: u32) -> StringId {
        if self.texts.len() - self.free.len() >= self.buckets.len() {
            self.buckets = vec![NONE; self.buckets.len() * 2];
            self.link();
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
        StringId(id)
    }

    /// How many ids there are, whether they are in use or not.
    pub(crate) fn len(&self) -> usize {
        self.texts.len()
    }

    /// Frees the strings that are not marked. Returns how many bytes are left.
    pub(crate) fn sweep(&mut self, marked: &[bool]) -> usize {
        self.free.clear();
        let mut bytes = 0;
        for (id, text) in self.texts.iter_mut().enumerate() {
            if marked[id] || text.pinned {
                bytes += text.bytes.len();
            } else {
                text.bytes = Bytes::default();
                self.free.push(id as u32);
            }
        }
        self.buckets.fill(NONE);
        self.link();
        bytes
    }

    /// Puts every string that is in use into its empty bucket.
    fn link(&mut self) {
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

/// Looks at 32 bytes of a long string, so that long strings cost little. Without a seed: the same on every node.
fn hash(bytes: &[u8]) -> u32 {
    let add = |hash: u32, byte: &u8| {
        let mixed = (hash << 5).wrapping_add(hash >> 2);
        hash ^ mixed.wrapping_add(u32::from(*byte))
    };
    let start = bytes.len() as u32 ^ 0x9e37_79b9;
    if bytes.len() <= 32 {
        return bytes.iter().fold(start, add);
    }
    let step = bytes.len() / 32;
    bytes.iter().rev().step_by(step).fold(start, add)
}
