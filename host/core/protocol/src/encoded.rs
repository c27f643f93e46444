//! Commands in the form that the log has them in. Each caller encodes its own, and an entry joins them.
//!
//! It must not know: what a command means, and when an entry is made.

use crate::TimeNs;
use crate::codec;
use crate::entry::Command;

/// The number of [`Entry::Batch`](crate::Entry::Batch) among the kinds of entries.
pub(crate) const BATCH: u32 = 0;
/// Room for the kind of an entry, its time, its seed and the number of its commands.
const HEAD_BYTES_MAX: usize = 40;
/// Room that is reserved for each command. Most are smaller.
const COMMAND_BYTES: usize = 128;

/// Commands that follow each other in a batch, encoded.
#[derive(Debug)]
pub struct EncodedCommands {
    count: usize,
    bytes: Vec<u8>,
}

impl EncodedCommands {
    /// Encodes commands.
    pub fn new(commands: &[&Command]) -> Self {
        let mut bytes = Vec::with_capacity(commands.len() * COMMAND_BYTES);
        for command in commands {
            bytes = codec::append(command, bytes);
        }
        let count = commands.len();
        Self { count, bytes }
    }

    /// The number of commands.
    pub fn count(&self) -> usize {
        self.count
    }

    /// What they add to the size of an entry.
    pub fn size_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The encoded [`Entry::Batch`](crate::Entry::Batch) with the commands of all parts, in their order.
    pub fn entry(time: TimeNs, seed: &[u8; 16], parts: &[Self]) -> Vec<u8> {
        let count: usize = parts.iter().map(Self::count).sum();
        let bytes: usize = parts.iter().map(Self::size_bytes).sum();
        let room = Vec::with_capacity(HEAD_BYTES_MAX + bytes);
        let mut entry = codec::append(&(BATCH, time, seed, count), room);
        for part in parts {
            entry.extend_from_slice(&part.bytes);
        }
        entry
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Batch, Entry};

    #[test]
    fn joined_parts_are_the_encoding_of_their_batch() {
        let (time, seed) = (u64::MAX - 5, [7; 16]);
        for count in [1, 127, 128, 300] {
            let commands = (0..count).map(|correction| Command::Dates { correction });
            let commands: Vec<_> = commands.collect();
            let all: Vec<_> = commands.iter().collect();
            let parts: Vec<_> = all.chunks(50).map(EncodedCommands::new).collect();
            let batch = Entry::Batch(Batch {
                time,
                seed,
                commands,
            });
            assert_eq!(
                EncodedCommands::entry(time, &seed, &parts),
                codec::encode(&batch)
            );
        }
    }
}
