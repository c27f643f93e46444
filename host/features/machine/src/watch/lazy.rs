//! The changes of commands, encoded one after another in blocks. Most changes have no watcher: they need no memory of
//! their own, and a checkpoint saves them as they are. A block is decoded when the first watcher reads from it.

use std::ops::Range;
use std::sync::Arc;

use hostd_protocol::{Change, Changed, Revision, codec};
use parking_lot::Mutex;
use serde::Serialize;
use serde_bytes::Bytes;

use super::deferred::Deferred;

/// A [`hostd_protocol::ChangeEvent`] that borrows its content. Both have the same encoding.
#[derive(Serialize)]
pub(super) enum Written<'a> {
    Put { key: &'a Bytes, value: &'a Bytes },
    Delete { key: &'a Bytes, expired: bool },
    Published { topic: &'a str, payload: &'a Bytes },
    Renewed,
    Omitted { key: &'a Bytes },
}

impl Written<'_> {
    /// Size of its keys and values.
    pub(super) fn content_bytes(&self) -> usize {
        match self {
            Self::Put { key, value } => key.len() + value.len(),
            Self::Delete { key, .. } | Self::Omitted { key } => key.len(),
            Self::Published { topic, payload } => topic.len() + payload.len(),
            Self::Renewed => 0,
        }
    }
}

/// The changes of one command. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct LazyChanged {
    block: Arc<Mutex<Form>>,
    source: Source,
}

#[derive(Debug)]
enum Form {
    /// The encoding of a list of [`Changed`].
    Encoded(Box<[u8]>),
    Decoded(Box<[Arc<Changed>]>),
}

/// A command in a block. Blocks are far smaller than 4 GiB.
#[derive(Clone, Debug)]
struct Source {
    revision: Revision,
    /// Approximate memory of the decoded changes.
    size_bytes: u32,
    number: u32,
    encoded: Range<u32>,
    /// Values that are empty in the block.
    deferred: Option<Arc<Deferred>>,
}

/// A block that is being written.
#[derive(Default)]
pub(super) struct Block {
    encoded: Vec<u8>,
    sources: Vec<Source>,
}

/// Size from which no command is added to a block. It stays in memory until its last command is dropped.
pub(super) const BLOCK_BYTES: usize = 32 << 10;

impl Block {
    /// Adds a command with `count` encoded changes.
    pub(super) fn push(
        &mut self,
        revision: Revision,
        count: usize,
        changes: &[u8],
        size_bytes: usize,
        deferred: Option<Arc<Deferred>>,
    ) {
        let start = self.encoded.len() as u32;
        self.encoded = codec::append(&(revision, count), std::mem::take(&mut self.encoded));
        self.encoded.extend_from_slice(changes);
        self.sources.push(Source {
            revision,
            size_bytes: size_bytes as u32,
            number: self.sources.len() as u32,
            encoded: start..self.encoded.len() as u32,
            deferred,
        });
    }

    pub(super) fn is_full(&self) -> bool {
        self.encoded.len() >= BLOCK_BYTES
    }

    /// Moves its commands to `changed`, and begins the next block.
    pub(super) fn close(&mut self, changed: &mut Vec<LazyChanged>) {
        if self.sources.is_empty() {
            return;
        }
        let head = codec::encode(&self.sources.len());
        let encoded = [&head[..], &self.encoded].concat().into();
        let block = Arc::new(Mutex::new(Form::Encoded(encoded)));
        let head = head.len() as u32;
        changed.extend(self.sources.drain(..).map(|source| LazyChanged {
            block: Arc::clone(&block),
            source: Source {
                encoded: head + source.encoded.start..head + source.encoded.end,
                ..source
            },
        }));
        self.encoded.clear();
        self.encoded.shrink_to(2 * BLOCK_BYTES);
    }
}

impl LazyChanged {
    /// The revision of the command.
    pub fn revision(&self) -> Revision {
        self.source.revision
    }

    /// Approximate memory of the changes as watchers see them.
    pub fn size_bytes(&self) -> usize {
        self.source.size_bytes as usize
    }

    /// The changes for a watcher. They stay decoded, for the next one.
    pub fn read(&self) -> Arc<Changed> {
        self.read_for(|_| true)
    }

    /// As [`Self::read`] if any change is wanted. Otherwise values in pieces may be empty, and the state is not read.
    pub fn read_for(&self, is_wanted: impl Fn(&Change) -> bool) -> Arc<Changed> {
        let outline = self.decode();
        match &self.source.deferred {
            Some(deferred) if outline.changes.iter().any(is_wanted) => deferred.join(&outline),
            _ => outline,
        }
    }

    fn decode(&self) -> Arc<Changed> {
        let mut form = self.block.lock();
        loop {
            match &*form {
                Form::Decoded(all) => return Arc::clone(&all[self.source.number as usize]),
                Form::Encoded(bytes) => {
                    let all: Vec<Changed> = codec::decode(bytes).expect("`Block` has encoded it");
                    *form = Form::Decoded(all.into_iter().map(Arc::new).collect());
                }
            }
        }
    }

    /// Adds the encoding of the changes to a buffer.
    pub(super) fn encode(&self, mut buffer: Vec<u8>) -> Vec<u8> {
        if self.source.deferred.is_some() {
            return codec::append(&*self.read(), buffer);
        }
        let Source {
            number, encoded, ..
        } = &self.source;
        match &*self.block.lock() {
            Form::Decoded(all) => codec::append(&*all[*number as usize], buffer),
            Form::Encoded(bytes) => {
                buffer.extend_from_slice(&bytes[encoded.start as usize..encoded.end as usize]);
                buffer
            }
        }
    }
}

impl From<Arc<Changed>> for LazyChanged {
    fn from(changed: Arc<Changed>) -> Self {
        Self {
            source: Source {
                revision: changed.revision,
                size_bytes: changed.size_bytes() as u32,
                number: 0,
                encoded: 0..0,
                deferred: None,
            },
            block: Arc::new(Mutex::new(Form::Decoded([changed].into()))),
        }
    }
}
