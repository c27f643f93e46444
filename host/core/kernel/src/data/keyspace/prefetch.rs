//! Predicts which rows a call needs, so that those of many calls can be fetched from memory at once.
//!
//! Most keys are an argument between fixed bytes. Now and then a call's keys are compared with its arguments, and later
//! calls of the same command are expected to make theirs in the same way. So this works for any plugin in any language.
//! A wrong prediction costs time and nothing else, so each node makes its own.
//!
//! It must not know: how a plugin encodes its keys.

use std::sync::Arc;

use arc_swap::ArcSwap;
use hostd_store::{Key, KeyHashes, data_key};
use serde_bytes::ByteBuf;

use super::databases::Database;

/// The most keys that are predicted for a call.
pub(crate) const KEYS_MAX: usize = 8;

/// Only the first arguments are looked for in keys, and only short keys are predicted.
const ARGUMENTS_MAX: usize = 8;
pub(crate) const KEY_BYTES_MAX: usize = 256;

/// How a command makes keys of its arguments.
#[derive(Default)]
pub struct KeyPatterns(ArcSwap<Vec<Pattern>>);

#[derive(Debug, PartialEq, Eq)]
struct Pattern {
    prefix: Vec<u8>,
    argument: usize,
    /// Whether the argument is a decimal number that the key has in binary.
    is_binary: bool,
    /// Length of that number in the sampled key, in bytes.
    digits: usize,
    suffix: Vec<u8>,
}

impl KeyPatterns {
    /// Learns from a call that has used these keys of its plugin.
    pub(crate) fn learn(&self, arguments: &[ByteBuf], keys: &[Key]) {
        let patterns = keys.iter().filter_map(|key| Pattern::of(key, arguments));
        let patterns: Vec<_> = patterns.collect();
        if **self.0.load() != patterns {
            self.0.store(Arc::new(patterns));
        }
    }

    /// Adds the rows that calls with these arguments probably need in a database.
    pub(crate) fn predict<'a>(
        &self,
        database: &Database,
        calls: impl Iterator<Item = &'a [ByteBuf]>,
        rows: &mut KeyHashes,
    ) {
        let (patterns, mut key) = (self.0.load(), Vec::with_capacity(64));
        for arguments in calls {
            for pattern in patterns.iter() {
                let number = &mut [0; 8];
                let argument = arguments.get(pattern.argument);
                if let Some(part) = argument.and_then(|it| in_key(it, pattern.is_binary, number)) {
                    data_key(
                        &mut key,
                        database.space_of(&pattern.prefix),
                        &pattern.prefix,
                    );
                    pattern.fit_prefix(&mut key, part.len());
                    key.extend_from_slice(part);
                    key.extend_from_slice(&pattern.suffix);
                    rows.push(&key);
                }
            }
        }
    }
}

impl Pattern {
    /// Adapts the prefix in `key` to a number of another length than the sampled one. Ordered encodings of integers begin
    /// with leading zeros or with a byte that counts the digits.
    fn fit_prefix(&self, key: &mut Vec<u8>, digits: usize) {
        if self.is_binary {
            match key.last_mut() {
                Some(0) | None => key.resize((key.len() + self.digits).saturating_sub(digits), 0),
                Some(count) => *count = count.wrapping_add(digits.wrapping_sub(self.digits) as u8),
            }
        }
    }

    /// The pattern with the longest argument that is part of a key.
    fn of(key: &[u8], arguments: &[ByteBuf]) -> Option<Self> {
        let forms =
            (0..arguments.len().min(ARGUMENTS_MAX)).flat_map(|at| [(at, false), (at, true)]);
        let found = forms.filter_map(|(argument, is_binary)| {
            let number = &mut [0; 8];
            let part = in_key(&arguments[argument], is_binary, number)?;
            let start = key.windows(part.len()).rposition(|bytes| bytes == part)?;
            Some((part.len(), start, argument, is_binary))
        });
        let (length, start, argument, is_binary) = found.max()?;
        Some(Self {
            prefix: key[..start].to_vec(),
            argument,
            is_binary,
            digits: if is_binary { length } else { 0 },
            suffix: key[start + length..].to_vec(),
        })
    }
}

/// The bytes that an argument may have in a key. Ordered encodings of integers are big-endian; a length or leading zeros
/// become part of the prefix.
fn in_key<'a>(argument: &'a [u8], is_binary: bool, buffer: &'a mut [u8; 8]) -> Option<&'a [u8]> {
    let bytes = if is_binary {
        let number: u64 = str::from_utf8(argument.get(..20).unwrap_or(argument))
            .ok()?
            .parse()
            .ok()?;
        *buffer = number.to_be_bytes();
        &buffer[number.leading_zeros() as usize / 8..]
    } else {
        argument
    };
    Some(bytes).filter(|bytes| (1..=KEY_BYTES_MAX).contains(&bytes.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<ByteBuf> {
        text.split(' ').map(ByteBuf::from).collect()
    }

    /// Checks what is predicted for the second call after the first one has used its keys.
    fn assert_predicts(call: &str, keys: &[&[u8]], next: &str, expected: &[&[u8]]) {
        let patterns = KeyPatterns::default();
        let keys: Vec<Key> = keys.iter().copied().map(Key::from).collect();
        patterns.learn(&words(call), &keys);
        let [mut predicted, mut rows] = [0; 2].map(KeyHashes::with_capacity);
        patterns.predict(
            &Database::new(3),
            [&words(next)[..]].into_iter(),
            &mut predicted,
        );
        for key in expected {
            let mut row = Vec::new();
            data_key(&mut row, 3, key);
            rows.push(&row);
        }
        assert_eq!(predicted, rows, "{call}, then {next}");
    }

    #[test]
    fn keys_are_predicted_from_text_and_numbers_among_the_arguments() {
        assert_predicts(
            "ada1 bob 1",
            &[b"a/ada1\0", b"total", b"a/bob\0"],
            "cy dorothy 7",
            &[b"a/cy\0", b"a/dorothy\0"],
        );
        assert_predicts("x 258", &[b"t\x16\x01\x02"], "y 772", &[b"t\x16\x03\x04"]);
        assert_predicts("x 258", &[b"t\x16\x01\x02"], "y z", &[]);
        assert_predicts("258", &[b"t\x16\x01\x02"], "7", &[b"t\x15\x07"]);
        assert_predicts("7", &[b"t\0\0\0\x07"], "258", &[b"t\0\0\x01\x02"]);
        assert_predicts("a b", &[b"/b"], "a", &[]);
        assert_predicts(" 0", &[b"\0"], " 0", &[]);
    }
}
