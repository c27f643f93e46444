//! Writes and reads the parts of a compound value. The expansion of `#[derive(Record)]` calls these functions.

use super::Value;

/// Appends a value with its length in front.
pub fn write_child<T: Value>(value: &T, out: &mut Vec<u8>) {
    // Most lengths take one byte, so the value is encoded in its place and seldom moved.
    out.push(0);
    write_after_length(out, |out| value.encode(out));
}

/// Appends a field of a record.
pub(super) fn write_field<T: Value>(tag: u32, value: &T, out: &mut Vec<u8>) {
    // The fourth byte is the room for the length.
    out.extend_from_slice(&tag.to_le_bytes());
    write_after_length(out, |out| value.encode(out));
}

/// Appends a field of text or bytes. Its length is known, so it is never moved.
#[inline(never)]
pub(crate) fn write_bytes_field(tag: u32, bytes: &[u8], out: &mut Vec<u8>) {
    if bytes.len() < 0x80 {
        let head = tag | (bytes.len() as u32) << 24;
        return crate::bytes::append(head.to_le_bytes(), bytes, 0, out);
    }
    let mut length = bytes.len();
    write_tag(tag, out);
    while length >= 0x80 {
        out.push(length as u8 | 0x80);
        length >>= 7;
    }
    out.push(length as u8);
    out.extend_from_slice(bytes);
}

/// Appends what `write` does, and puts its length into the byte before it.
#[inline]
pub(crate) fn write_after_length(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    write(out);
    match out.len() - start {
        length @ ..0x80 => out[start - 1] = length as u8,
        length => insert_long_length(length, start, out),
    }
}

/// Writes a length in LEB128 before `start`, where there is room for its first byte.
#[inline(never)]
fn insert_long_length(length: usize, start: usize, out: &mut Vec<u8>) {
    let more = (length.ilog2() / 7) as usize;
    out.resize(out.len() + more, 0);
    out.copy_within(start..start + length, start + more);
    for (place, byte) in out[start - 1..start + more].iter_mut().enumerate() {
        let continues = if place < more { 0x80 } else { 0 };
        *byte = (length >> (7 * place)) as u8 & 0x7f | continues;
    }
}

/// Takes a value with its length off the front of `input`.
pub fn read_child<T: Value>(input: &mut &[u8]) -> Option<T> {
    T::decode(take_child(input)?)
}

fn take_child<'bytes>(input: &mut &'bytes [u8]) -> Option<&'bytes [u8]> {
    let mut length = 0u64;
    for shift in [0, 7, 14, 21, 28] {
        let byte = *input.split_off_first()?;
        length |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return input.split_off(..usize::try_from(length).ok()?);
        }
    }
    None
}

/// FNV-1a with 32 bits.
pub(crate) const fn fnv(mut bytes: &[u8]) -> u32 {
    let mut hash = 0x811c_9dc5_u32;
    while let [byte, rest @ ..] = bytes {
        hash = (hash ^ *byte as u32).wrapping_mul(0x0100_0193);
        bytes = rest;
    }
    hash
}

/// Appends the tag of a field or a variant.
pub fn write_tag(tag: u32, out: &mut Vec<u8>) {
    out.extend_from_slice(&tag.to_le_bytes()[..3]);
}

/// Takes the tag of a field or a variant off the front of `input`.
pub fn read_tag(input: &mut &[u8]) -> Option<u32> {
    let (&[a, b, c], rest) = input.split_first_chunk()?;
    *input = rest;
    Some(u32::from_le_bytes([a, b, c, 0]))
}

/// Takes the next field off a record, if it has this tag and is so short that tag and length are one word.
///
/// A decoder tries this for each field in the declared order, and gives what is left to [`other_fields`].
#[inline]
pub fn take_field<'bytes>(record: &mut &'bytes [u8], tag: u32) -> Option<&'bytes [u8]> {
    let (head, rest) = record.split_first_chunk()?;
    let head = u32::from_le_bytes(*head);
    if head & 0x80ff_ffff != tag {
        return None;
    }
    let value;
    (value, *record) = rest.split_at_checked((head >> 24) as usize)?;
    Some(value)
}

/// Adds the fields with these tags in the `rest` of a record to those that were `found` before it.
#[expect(clippy::inline_always, reason = "the fields stay in registers")]
#[inline(always)]
pub fn other_fields<'bytes, const N: usize>(
    rest: &'bytes [u8],
    tags: &[u32; N],
    found: [Option<&'bytes [u8]>; N],
) -> Option<[Option<&'bytes [u8]>; N]> {
    if rest.is_empty() {
        return Some(found);
    }
    let mut all = found;
    read_fields(rest, tags, &mut all)?;
    Some(all)
}

/// Finds the fields with these tags in a record, and skips the others.
#[inline(never)]
fn read_fields<'bytes>(
    mut record: &'bytes [u8],
    tags: &[u32],
    found: &mut [Option<&'bytes [u8]>],
) -> Option<()> {
    let mut next = 0;
    while !record.is_empty() {
        let tag = read_tag(&mut record)?;
        let value = take_child(&mut record)?;
        // Fields are usually in the declared order.
        let place = if tags.get(next) == Some(&tag) {
            Some(next)
        } else {
            tags.iter().position(|known| *known == tag)
        };
        if let Some(place) = place {
            found[place] = Some(value);
            next = place + 1;
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(name: &str, value: &impl Value) -> Vec<u8> {
        let tag = fnv(name.as_bytes()) & 0x00ff_ffff;
        let (mut own, mut general) = (Vec::new(), Vec::new());
        value.encode_field(tag, &mut own);
        write_field(tag, value, &mut general);
        assert_eq!(own, general);
        own
    }

    #[test]
    fn a_field_has_the_encoding_of_its_value() {
        for power in (0..64).map(|bits| 1i64 << bits) {
            for number in [power, power.wrapping_sub(1), power.wrapping_neg(), !power] {
                assert_eq!(i64::decode(&field("a", &number)[4..]), Some(number));
                field("a", &(number as u64));
                field("a", &(number as u32));
            }
        }
        for length in [0, 8, 127, 128, 16_383, 16_384] {
            field("a", &"x".repeat(length));
            field("a", &vec![7u8; length]);
        }
    }

    #[derive(crate::Record, Debug, PartialEq)]
    struct Note {
        id: u32,
        due: Option<u32>,
        text: String,
    }

    #[test]
    fn fields_are_found_in_any_order_and_the_last_one_counts() {
        for words in ["x".to_owned(), "x".repeat(200)] {
            let (id, text) = (field("id", &7), field("text", &words));
            let (earlier, unknown) = (field("id", &-1), field("gone", &1));
            let note = Some(Note {
                id: 7,
                due: None,
                text: words,
            });
            let decode = |fields: &[&[u8]]| Note::decode(&fields.concat());
            assert_eq!(decode(&[&id, &text]), note);
            assert_eq!(decode(&[&text, &unknown, &id]), note);
            assert_eq!(decode(&[&earlier, &text, &id]), note);
            assert_eq!(decode(&[&id]), None);
            assert_eq!(decode(&[&id, &text[..text.len() - 1]]), None);
            assert_eq!(decode(&[&id, &text, &[0]]), None);
        }
    }
}
