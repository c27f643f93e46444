//! Decodes log entries into the buffers of earlier ones, so that a small call needs no allocation.
//!
//! It must not know: what a command means.

use postcard::de_flavors::Slice;
use serde::Deserialize;
use serde_bytes::ByteBuf;

use crate::caller::{Form, Principal};
use crate::codec::{self, DecodeError, PostcardError};
use crate::encoded::BATCH;
use crate::entry::{Batch, Command, Entry};

/// The first byte of a [`Command::Call`].
const CALL: u8 = 2;

/// Limits for the buffers that are kept: the number of calls, and the capacity of each.
const SPARE_CALLS_MAX: usize = 2_048;
const SPARE_CALL_BYTES_MAX: usize = 1 << 10;

type Input<'a> = postcard::Deserializer<'a, Slice<'a>>;

/// Decodes entries with the same results as [`codec::decode`].
#[derive(Debug, Default)]
pub struct EntryDecoder {
    spare: Vec<Buffers>,
}

/// The allocations of a call.
#[derive(Debug, Default)]
struct Buffers {
    /// The text of the caller.
    principal: String,
    plugin: Option<String>,
    command: String,
    arguments: Vec<ByteBuf>,
}

impl EntryDecoder {
    /// Decodes an entry that must fill `bytes` exactly.
    pub fn decode(&mut self, bytes: &[u8]) -> Result<Entry, DecodeError> {
        let Ok(((BATCH, time, seed, count), mut rest)) = postcard::take_from_bytes(bytes) else {
            return codec::decode(bytes);
        };
        // The count may be damaged.
        let mut commands = Vec::with_capacity(SPARE_CALLS_MAX.min(count));
        for _ in 0..count {
            let (command, after) = match rest {
                [CALL, fields @ ..] => self.spare.pop().unwrap_or_default().decode(fields)?,
                _ => postcard::take_from_bytes(rest)?,
            };
            commands.push(command);
            rest = after;
        }
        if !rest.is_empty() {
            return Err(DecodeError::Trailing(rest.len()));
        }
        Ok(Entry::Batch(Batch {
            time,
            seed,
            commands,
        }))
    }

    /// Keeps the buffers of a batch for later entries.
    pub fn recycle(&mut self, batch: Batch) {
        // Reversed, so that each batch walks through memory in the same order.
        let buffers = batch.commands.into_iter().rev().filter_map(Buffers::of);
        let small = buffers.filter(|it| it.capacity_bytes() <= SPARE_CALL_BYTES_MAX);
        let free = SPARE_CALLS_MAX - self.spare.len();
        self.spare.extend(small.take(free));
    }
}

impl Buffers {
    fn of(command: Command) -> Option<Self> {
        match command {
            Command::Call {
                principal,
                plugin,
                command,
                arguments,
                ..
            } => Some(Self {
                principal: match principal.0 {
                    Form::Text(text) => text,
                    Form::Typed(_) => String::new(),
                },
                plugin,
                command,
                arguments,
            }),
            _ => None,
        }
    }

    fn capacity_bytes(&self) -> usize {
        self.principal.capacity()
            + self.plugin.as_ref().map_or(0, String::capacity)
            + self.command.capacity()
            + self.arguments.capacity() * size_of::<ByteBuf>()
            + self.arguments.iter().map(|it| it.capacity()).sum::<usize>()
    }

    /// Decodes the fields of a call. Returns it, and the bytes after it.
    fn decode(mut self, fields: &[u8]) -> Result<(Command, &[u8]), PostcardError> {
        let mut input = Input::from_bytes(fields);
        let caller = next(&mut input)?;
        let principal = match set_text(&mut self.principal, caller) {
            Ok(()) => Principal(Form::Text(self.principal)),
            Err(_) => Principal::decode(caller.to_vec())?,
        };
        match next(&mut input)? {
            Some(name) => set_text(self.plugin.get_or_insert_default(), name)?,
            None => self.plugin = None,
        }
        set_text(&mut self.command, next(&mut input)?)?;
        let count: usize = next(&mut input)?;
        self.arguments.truncate(count);
        for position in 0..count {
            let bytes: &[u8] = next(&mut input)?;
            match self.arguments.get_mut(position) {
                Some(argument) => bytes.clone_into(argument),
                None => self.arguments.push(ByteBuf::from(bytes)),
            }
        }
        let call = Command::Call {
            principal,
            plugin: self.plugin,
            command: self.command,
            arguments: self.arguments,
            once: next(&mut input)?,
        };
        Ok((call, input.finalize()?))
    }
}

fn next<'a, T: Deserialize<'a>>(input: &mut Input<'a>) -> Result<T, PostcardError> {
    T::deserialize(input)
}

/// Most names repeat, and then need no validation.
fn set_text(text: &mut String, bytes: &[u8]) -> Result<(), PostcardError> {
    if text.as_bytes() != bytes {
        let valid = str::from_utf8(bytes).map_err(|_| postcard::DecodeError::BadUtf8)?;
        valid.clone_into(text);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Once;

    fn call(plugin: Option<&str>, arguments: &[&str]) -> Command {
        Command::Call {
            principal: Principal::from(&*"é".repeat(arguments.len()))
                .with_passwords(plugin.filter(|it| *it == "bank").unwrap_or("")),
            plugin: plugin.map(String::from),
            command: plugin.unwrap_or("set").to_uppercase(),
            arguments: arguments.iter().map(|it| ByteBuf::from(*it)).collect(),
            once: plugin.map(|key| Once::Key(key.into())),
        }
    }

    fn batch(commands: Vec<Command>) -> Batch {
        Batch {
            time: 300,
            seed: [7; 16],
            commands,
        }
    }

    #[test]
    fn whole_and_damaged_entries_decode_as_with_the_codec() {
        let mut commands = vec![
            call(Some("kv"), &["a", "", "long value"]),
            Command::Wake,
            call(None, &[]),
            call(Some("bank"), &["other"]),
        ];
        let mut decoder = EntryDecoder::default();
        let mut compare = |bytes: &[u8]| {
            let entry = decoder.decode(bytes);
            assert_eq!(entry, codec::decode::<Entry>(bytes), "{bytes:?}");
            if let Ok(Entry::Batch(batch)) = entry {
                decoder.recycle(batch);
            }
        };
        let (time, previous) = (5, None);
        compare(&codec::encode(&Entry::Checkpoint { time, previous }));
        for _ in 0..commands.len() {
            commands.rotate_left(1);
            let bytes = codec::encode(&Entry::Batch(batch(commands.clone())));
            compare(&bytes);
            for position in 0..bytes.len() {
                compare(&bytes[..position]);
                for byte in [0, 1, 2, 0x82, 0xff] {
                    let mut damaged = bytes.clone();
                    damaged[position] = byte;
                    compare(&damaged);
                    compare(&bytes);
                }
            }
        }
    }

    #[test]
    fn a_limited_number_of_small_buffers_is_used_again() {
        let mut decoder = EntryDecoder::default();
        let large = "x".repeat(SPARE_CALL_BYTES_MAX);
        decoder.recycle(batch(vec![call(None, &[large.as_str()])]));
        assert!(decoder.spare.is_empty());
        decoder.recycle(batch(vec![call(None, &["a"]); SPARE_CALLS_MAX + 1]));
        assert_eq!(decoder.spare.len(), SPARE_CALLS_MAX);
        let entry = Entry::Batch(batch(vec![call(None, &["b"])]));
        assert_eq!(decoder.decode(&codec::encode(&entry)), Ok(entry));
        assert_eq!(decoder.spare.len(), SPARE_CALLS_MAX - 1);
    }
}
