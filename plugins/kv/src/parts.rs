//! Commands for parts of a string.

use core::ops::Range;

use hostd_sdk::prelude::*;

use crate::errors;
use crate::notifications::Event;
use crate::store::{self, Editor, Record};

pub(crate) struct Parts;

/// The longest string, as in Redis.
pub(crate) const STRING_BYTES_MAX: u64 = 512 << 20;

#[commands]
impl Parts {
    /// A part of a key's value.
    ///
    /// The bytes at START and at END belong to it. Negative ones count from the end: -1 is the last byte.
    ///
    /// Cost grows with the length of the part.
    #[read(example = "getrange greeting 0 4", example = "getrange greeting -5 -1")]
    fn getrange(view: &View, key: Key, start: i64, end: i64) -> Result<Vec<u8>> {
        let Some(string) = store::get(view, &key)? else {
            return Ok(Vec::new());
        };
        if start < 0 && end < start {
            return Ok(Vec::new());
        }
        string.read(view, range_of(start, end, string.length()))
    }

    /// A part of a key's value, as GETRANGE.
    #[read(example = "substr greeting 0 4")]
    fn substr(view: &View, key: Key, start: i64, end: i64) -> Result<Vec<u8>> {
        Self::getrange(view, key, start, end)
    }

    /// Overwrites a part of a key's value, and replies with the new length.
    ///
    /// A value that is too short is filled up with zero bytes. The key keeps its deadline.
    ///
    /// Cost grows with the length of the part.
    #[write(example = "setrange greeting 6 Redis")]
    fn setrange(ctx: &Context, key: Key, offset: i64, value: Vec<u8>) -> Result<usize> {
        let offset = u64::try_from(offset).map_err(|_| errors::offset_out_of_range())?;
        let mut string = Editor::open(ctx, key)?;
        if value.is_empty() {
            return Ok(string.length() as usize);
        }
        let length = check_length(offset + value.len() as u64)?.max(string.length() as usize);
        string.write(offset, &value);
        string.save(Event::string("setrange"));
        Ok(length)
    }

    /// The longest common subsequence of two keys' values: what is left of both if bytes are removed.
    ///
    /// With LEN the reply is its length. With IDX the reply says where its parts are in both values, the last one first;
    /// MINMATCHLEN leaves out shorter parts, and WITHMATCHLEN adds their lengths.
    ///
    /// Cost grows with the product of the lengths of both values.
    #[read(
        example = "lcs greeting farewell",
        example = "lcs greeting farewell IDX MINMATCHLEN 4 WITHMATCHLEN"
    )]
    fn lcs(
        view: &View,
        key1: Key,
        key2: Key,
        #[keyword("MINMATCHLEN")] length_min: Option<i64>,
        #[flag("LEN")] only_length: bool,
        #[flag("IDX")] places: bool,
        #[flag("WITHMATCHLEN")] with_lengths: bool,
    ) -> Result<Reply> {
        let string = |record: Option<Record>| match record.map(Record::string) {
            Some(string) => string.map_err(|_| errors::lcs_needs_strings()),
            None => Ok(Record::new(Vec::new(), None)),
        };
        let (one, other) = (
            string(store::find(view, &key1))?,
            string(store::find(view, &key2))?,
        );
        if only_length && places {
            return Err(errors::lcs_len_excludes_idx());
        }
        let pairs = (one.length() + 1) * (other.length() + 1);
        if 4 * pairs > STRING_BYTES_MAX {
            return Err(errors::too_long_for_lcs());
        }
        let (one, other) = (one.into_value(view)?, other.into_value(view)?);
        let matches = common_parts(&one, &other);
        let length = matches.iter().map(|part| part.length).sum::<usize>();
        if only_length {
            return Ok(Reply::Integer(length as i64));
        }
        if !places {
            let parts = matches.iter().rev();
            let parts = parts.map(|part| &one[part.one..][..part.length]);
            return Ok(Reply::Bytes(parts.collect::<Vec<_>>().concat()));
        }
        let length_min = length_min.unwrap_or(0);
        let shown = matches
            .iter()
            .filter(|part| part.length as i64 >= length_min);
        let shown = shown.map(|part| part.to_reply(with_lengths)).collect();
        Ok(Reply::Map(vec![
            (Reply::Bytes(b"matches".to_vec()), Reply::Array(shown)),
            (Reply::Bytes(b"len".to_vec()), Reply::Integer(length as i64)),
        ]))
    }
}

/// The length, if a string can have it.
pub(crate) fn check_length(length: u64) -> Result<usize> {
    if length > STRING_BYTES_MAX {
        return Err(errors::string_too_long());
    }
    Ok(length as usize)
}

/// The positions from `start` to `end`, as callers give them: both belong to the range, and negative ones count from
/// the end.
pub(crate) fn range_of(start: i64, end: i64, length: u64) -> Range<u64> {
    let length = length as i64;
    let position = |given: i64| {
        if given < 0 {
            (length + given).max(0)
        } else {
            given
        }
    };
    let (start, end) = (position(start), position(end).min(length - 1));
    if start > end {
        return 0..0;
    }
    start as u64..end as u64 + 1
}

/// Bytes that two strings have in common.
#[derive(Debug, PartialEq, Eq)]
struct CommonPart {
    /// Where it begins in the one and in the other string.
    one: usize,
    other: usize,
    length: usize,
}

impl CommonPart {
    fn to_reply(&self, with_length: bool) -> Reply {
        let position = |start: usize| {
            let end = start + self.length - 1;
            Reply::Array(vec![
                Reply::Integer(start as i64),
                Reply::Integer(end as i64),
            ])
        };
        let mut items = vec![position(self.one), position(self.other)];
        if with_length {
            items.push(Reply::Integer(self.length as i64));
        }
        Reply::Array(items)
    }
}

/// The parts of the longest common subsequence, the last one first. If there are several subsequences of this length,
/// it is the one that Redis chooses.
fn common_parts(one: &[u8], other: &[u8]) -> Vec<CommonPart> {
    // `lengths[j]` is the length for the first `i` bytes of `one` and the first `j` of `other`. The way back needs to know
    // only which of two lengths was larger, so a bit for each pair of positions is enough.
    let mut lengths = vec![0u32; other.len() + 1];
    let mut is_longer_without_one = Bitmap::new(one.len() * other.len());
    for (i, byte) in one.iter().enumerate() {
        let mut diagonal = 0;
        for (j, other_byte) in other.iter().enumerate() {
            let (without_one, without_other) = (lengths[j + 1], lengths[j]);
            lengths[j + 1] = if byte == other_byte {
                diagonal + 1
            } else if without_one > without_other {
                is_longer_without_one.set(i * other.len() + j);
                without_one
            } else {
                without_other
            };
            diagonal = without_one;
        }
    }

    let mut parts: Vec<CommonPart> = Vec::new();
    let (mut i, mut j) = (one.len(), other.len());
    while i > 0 && j > 0 {
        if one[i - 1] == other[j - 1] {
            match parts.last_mut() {
                Some(part) if (part.one, part.other) == (i, j) => {
                    part.one -= 1;
                    part.other -= 1;
                    part.length += 1;
                }
                _ => parts.push(CommonPart {
                    one: i - 1,
                    other: j - 1,
                    length: 1,
                }),
            }
            i -= 1;
            j -= 1;
        } else if is_longer_without_one.contains((i - 1) * other.len() + j - 1) {
            i -= 1;
        } else {
            j -= 1;
        }
    }
    parts
}

struct Bitmap(Vec<u8>);

impl Bitmap {
    fn new(length: usize) -> Self {
        Self(vec![0; length.div_ceil(8)])
    }

    fn set(&mut self, position: usize) {
        self.0[position / 8] |= 1 << (position % 8);
    }

    fn contains(&self, position: usize) -> bool {
        self.0[position / 8] >> (position % 8) & 1 == 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_parts_come_from_the_last_to_the_first() {
        let part = |one, other, length| CommonPart { one, other, length };
        assert_eq!(
            common_parts(b"ohmytext", b"mynewtext"),
            [part(4, 5, 4), part(2, 0, 2)]
        );
        assert_eq!(common_parts(b"abc", b"xyz"), []);
        assert_eq!(common_parts(b"", b"xyz"), []);
    }

    #[test]
    fn ranges_end_with_the_string() {
        for (start, end, range) in [
            (0, -1, 0..5),
            (1, 2, 1..3),
            (-2, 9, 3..5),
            (-9, 0, 0..1),
            (3, 2, 0..0),
            (5, 9, 0..0),
            (i64::MIN, i64::MAX, 0..5),
        ] {
            assert_eq!(range_of(start, end, 5), range, "{start} {end}");
        }
        assert_eq!(range_of(0, -1, 0), 0..0);
    }
}
