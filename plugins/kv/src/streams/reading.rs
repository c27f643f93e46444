//! The arguments of `XREAD` and `XREADGROUP`.

use hostd_sdk::prelude::*;

use super::ids::Id;
use super::{errors, integer, limit};
use crate::errors::syntax;

/// How many entries a reply has at most, and how large they may be together. A client that has not read for long gets
/// the rest with its next calls. Otherwise the command could need more fuel or memory than it has, again and again.
const ENTRIES_MAX: u32 = 5_000;
const BYTES_MAX: usize = 4 << 20;

/// The budget that is left for a reply.
pub(super) struct ReplyBudget {
    entries: u32,
    bytes: usize,
    /// The most entries of one stream.
    of_stream: u32,
}

impl ReplyBudget {
    /// The most entries that the next stream can have.
    pub(super) fn limit(&self) -> u32 {
        self.entries.min(self.of_stream)
    }

    /// Takes the budget for some entries. Returns whether there is some left.
    pub(super) fn take(&mut self, entries: usize, bytes: usize) -> bool {
        self.entries = self.entries.saturating_sub(entries as u32);
        self.bytes = self.bytes.saturating_sub(bytes);
        if self.bytes == 0 {
            self.entries = 0;
        }
        self.entries > 0
    }
}

/// What to read.
pub(super) struct Reading {
    /// The most entries of each stream.
    limit: Option<u32>,
    /// The names of the group and of its consumer.
    pub(super) group: Option<(Vec<u8>, Vec<u8>)>,
    /// `NOACK`: entries count as processed at once.
    pub(super) needs_no_ack: bool,
    /// Keys, each with where to start.
    pub(super) streams: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Reading {
    pub(super) fn parse(arguments: Vec<Vec<u8>>, with_group: bool) -> Result<Self> {
        let mut reading = Self {
            limit: None,
            group: None,
            needs_no_ack: false,
            streams: Vec::new(),
        };
        let mut words = arguments.into_iter();
        while let Some(word) = words.next() {
            let is = |option: &str| word.eq_ignore_ascii_case(option.as_bytes());
            let values = words.len();
            if is("BLOCK") && values > 0 {
                check_timeout(words.next())?;
            } else if is("COUNT") && values > 0 {
                let count = integer(words.next())?;
                reading.limit = (count > 0).then(|| limit(count));
            } else if is("STREAMS") && values > 0 {
                if !values.is_multiple_of(2) {
                    return Err(errors::unbalanced_streams());
                }
                let keys: Vec<_> = words.by_ref().take(values / 2).collect();
                reading.streams = keys.into_iter().zip(words.by_ref()).collect();
            } else if is("GROUP") && values > 1 {
                if !with_group {
                    return Err(errors::only_for_groups("GROUP"));
                }
                reading.group = words.next().zip(words.next());
            } else if is("NOACK") {
                if !with_group {
                    return Err(errors::only_for_groups("NOACK"));
                }
                reading.needs_no_ack = true;
            } else {
                return Err(syntax());
            }
        }
        if reading.streams.is_empty() {
            return Err(syntax());
        }
        Ok(reading)
    }

    /// The budget of the reply.
    pub(super) fn budget(&self) -> ReplyBudget {
        ReplyBudget {
            entries: ENTRIES_MAX,
            bytes: BYTES_MAX,
            of_stream: self.limit.unwrap_or(u32::MAX),
        }
    }
}

/// Checks the time to wait, in milliseconds. The Redis protocol's server waits, and calls the command again.
fn check_timeout(text: Option<Vec<u8>>) -> Result<()> {
    let timeout = integer(text).map_err(|_| errors::timeout_is_no_integer())?;
    if timeout < 0 {
        return Err(errors::negative_timeout());
    }
    Ok(())
}

/// Where to start in a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    After(Id),
    /// `$`: after the last entry.
    Last,
    /// `>`: after the last entry that the group has read.
    New,
}

impl Start {
    pub(super) fn parse(text: &[u8]) -> Result<Self> {
        match text {
            b"$" => Ok(Self::Last),
            b">" => Ok(Self::New),
            id => Id::parse(id).map(Self::After),
        }
    }
}
