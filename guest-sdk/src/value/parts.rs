//! Writes and reads the parts of a compound value. The expansion of `#[derive(Record)]` calls these functions.

use super::Value;

/// Appends a value with its length in front.
pub fn write_child<T: Value>(value: &T, out: &mut Vec<u8>) {
    // Most lengths take one byte, so the value is encoded in its place and seldom moved.
    out.push(0);
    write_after_length(value, out);
}

/// Appends a field of a record.
pub(super) fn write_field<T: Value>(tag: u32, value: &T, out: &mut Vec<u8>) {
    // The fourth byte is the room for the length.
    out.extend_from_slice(&tag.to_le_bytes());
    write_after_length(value, out);
}

#[inline]
fn write_after_length<T: Value>(value: &T, out: &mut Vec<u8>) {
    let start = out.len();
    value.encode(out);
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

/// Whether all bytes are ASCII and none is zero. It takes eight at a time, because each round of a loop costs fuel.
#[inline]
pub(crate) fn is_plain(bytes: &[u8]) -> bool {
    let Some(last) = bytes.last_chunk() else {
        return bytes.iter().all(|byte| byte.cast_signed() > 0);
    };
    let marks = |word: &[u8; 8]| {
        let word = u64::from_le_bytes(*word);
        word | word.wrapping_sub(0x0101_0101_0101_0101)
    };
    let words = bytes.as_chunks().0.iter();
    words.fold(marks(last), |all, word| all | marks(word)) & 0x8080_8080_8080_8080 == 0
}

/// The text in these bytes, if they are UTF-8.
#[expect(
    unsafe_code,
    reason = "the standard check costs several times the fuel"
)]
pub(crate) fn text(bytes: Vec<u8>) -> Option<String> {
    if is_plain(&bytes) {
        // SAFETY: ASCII is UTF-8.
        return Some(unsafe { String::from_utf8_unchecked(bytes) });
    }
    String::from_utf8(bytes).ok()
}

/// FNV-1a with 32 bits.
pub(crate) fn fnv(bytes: &[u8]) -> u32 {
    let mix = |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
    bytes.iter().fold(0x811c_9dc5, mix)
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

/// Finds the fields with these tags in a record, and skips the others.
pub fn read_fields<'bytes>(
    mut record: &'bytes [u8],
    tags: &[u32],
    found: &mut [Option<&'bytes [u8]>],
) -> Option<()> {
    let mut next = 0;
    // Most fields are short, so that tag and length are one word.
    for (tag, place) in tags.iter().zip(&mut *found) {
        let Some((head, rest)) = record.split_first_chunk() else {
            break;
        };
        let head = u32::from_le_bytes(*head);
        if head & 0x80ff_ffff != *tag {
            break;
        }
        let value;
        (value, record) = rest.split_at_checked((head >> 24) as usize)?;
        *place = Some(value);
        next += 1;
    }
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
    use super::{is_plain, text};

    #[test]
    fn one_odd_byte_is_found_in_every_place() {
        for length in 1..26 {
            for (place, byte) in
                (0..length).flat_map(|place| [0, 1, 0x7f, 0x80, 0xff].map(|byte| (place, byte)))
            {
                let mut bytes = vec![1; length];
                bytes[place] = byte;
                assert_eq!(is_plain(&bytes), matches!(byte, 1 | 0x7f));
                assert_eq!(text(bytes).is_some(), byte < 0x80);
            }
        }
    }
}
