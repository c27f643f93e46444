//! What a record holds of a collection besides its elements, or of a large string besides its pieces.

/// The types of values, numbered as the state has them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Kind {
    String = 0,
    Hash = 1,
    List = 2,
    Set = 3,
    SortedSet = 4,
    Stream = 5,
}

impl Kind {
    /// The name that `TYPE` answers.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Kind::String => "string",
            Kind::Hash => "hash",
            Kind::List => "list",
            Kind::Set => "set",
            Kind::SortedSet => "zset",
            Kind::Stream => "stream",
        }
    }

    fn of(code: u8) -> Self {
        [
            Kind::String,
            Kind::Hash,
            Kind::List,
            Kind::Set,
            Kind::SortedSet,
            Kind::Stream,
        ][usize::from(code)]
    }
}

/// Facts about a collection as a whole. Its encoding has at most 255 bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) kind: Kind,
    /// The number in the keys of the elements. It stays when the key is renamed, and is never reused.
    pub(super) id: u64,
    /// Whether Redis would have left its encoding for small collections. It does not go back, also if the collection gets
    /// smaller. `OBJECT ENCODING` tells.
    pub(crate) is_large: bool,
    /// Whether this command has changed a part of a string. Watchers are then not sent the value, which would cost as much
    /// as all of it. It is stored for the host, and not read back.
    pub(super) is_edited: bool,
    /// Whether a hash has had a value whose length is in a row of its own, as `fields` says.
    pub(super) has_lengths: bool,
    /// How many elements or bytes there are. A collection without any does not exist, unless it is a stream.
    pub(crate) count: u64,
    /// Whatever else the type needs, such as the position where a list begins.
    pub(crate) rest: Vec<u8>,
}

impl Head {
    pub(super) fn new(kind: Kind, id: u64) -> Self {
        Self {
            kind,
            id,
            is_large: false,
            is_edited: false,
            has_lengths: false,
            count: 0,
            rest: Vec::new(),
        }
    }

    /// What `OBJECT ENCODING` answers.
    pub(crate) fn encoding(&self) -> &'static str {
        match (self.kind, self.is_large) {
            (Kind::String, _) => "raw",
            (Kind::List, _) => "quicklist",
            (Kind::Stream, _) => "stream",
            (Kind::Set, false) => "intset",
            (Kind::Hash | Kind::SortedSet, false) => "listpack",
            (Kind::Hash | Kind::Set, true) => "hashtable",
            (Kind::SortedSet, true) => "skiplist",
        }
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(18 + self.rest.len());
        let flags = u8::from(self.is_large)
            | u8::from(self.is_edited) << 1
            | u8::from(self.has_lengths) << 2;
        bytes.extend_from_slice(&[self.kind as u8, flags]);
        bytes.extend_from_slice(&self.id.to_le_bytes());
        bytes.extend_from_slice(&self.count.to_le_bytes());
        bytes.extend_from_slice(&self.rest);
        bytes
    }

    /// The ID in an encoded head.
    pub(super) fn id_in(bytes: &[u8]) -> u64 {
        u64::from_le_bytes(*bytes[2..].first_chunk().expect("a head has an ID"))
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Self {
        let ([kind, flags], bytes) = bytes.split_first_chunk().expect("a head has a type");
        let (id, bytes) = bytes.split_first_chunk().expect("a head has an ID");
        let (count, rest) = bytes.split_first_chunk().expect("a head has a count");
        Self {
            kind: Kind::of(*kind),
            id: u64::from_le_bytes(*id),
            is_large: flags & 1 != 0,
            is_edited: false,
            has_lengths: flags & 4 != 0,
            count: u64::from_le_bytes(*count),
            rest: rest.to_vec(),
        }
    }
}
