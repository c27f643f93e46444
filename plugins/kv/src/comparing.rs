//! Compares elements of any size.
//!
//! The standard comparison takes one byte at a time in WebAssembly. For two elements of several megabytes, that is more
//! fuel than a command has.

use core::cmp::Ordering;

/// How many bytes are compared together.
const BLOCK_BYTES: usize = 128;

/// The order of two byte strings.
#[inline]
pub(crate) fn compare(one: &[u8], other: &[u8]) -> Ordering {
    if one.len() < BLOCK_BYTES {
        return one.cmp(other);
    }
    first_difference(one, other).0
}

#[inline]
pub(crate) fn equal(one: &[u8], other: &[u8]) -> bool {
    one.len() == other.len() && compare(one, other).is_eq()
}

/// The order of two byte strings, and the length of their common prefix.
pub(crate) fn first_difference(one: &[u8], other: &[u8]) -> (Ordering, usize) {
    let mut blocks = one.as_chunks().0.iter().zip(other.as_chunks().0);
    let count = blocks.len();
    let same = blocks.position(|(one, other)| differ(one, other));
    let start = same.unwrap_or(count) * BLOCK_BYTES;
    let bytes = one[start..].iter().zip(&other[start..]);
    let common = start + bytes.take_while(|(one, other)| one == other).count();
    (one.get(common).cmp(&other.get(common)), common)
}

fn differ(one: &[u8; BLOCK_BYTES], other: &[u8; BLOCK_BYTES]) -> bool {
    let (one, other) = (one.as_chunks().0, other.as_chunks().0);
    // Written out, because a loop costs more fuel than its body.
    macro_rules! bits {
        ($($word:literal)*) => {
            $((u128::from_le_bytes(one[$word]) ^ u128::from_le_bytes(other[$word])))|*
        };
    }
    bits!(0 1 2 3 4 5 6 7) != 0
}

/// Bytes that are sorted by [`compare`], as keys of maps.
pub(crate) struct Sorted<T>(pub(crate) T);

impl<T: AsRef<[u8]>> Ord for Sorted<T> {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        compare(self.0.as_ref(), other.0.as_ref())
    }
}

impl<T: AsRef<[u8]>> PartialOrd for Sorted<T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T: AsRef<[u8]>> PartialEq for Sorted<T> {
    fn eq(&self, other: &Self) -> bool {
        equal(self.0.as_ref(), other.0.as_ref())
    }
}

impl<T: AsRef<[u8]>> Eq for Sorted<T> {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_is_found_at_every_position() {
        let text = [7; 3 * BLOCK_BYTES + 5];
        for at in 0..text.len() {
            let mut other = text;
            other[at] = 8;
            assert_eq!(first_difference(&text, &other), (Ordering::Less, at));
            assert_eq!(compare(&other, &text), Ordering::Greater);
            assert_eq!(first_difference(&text[..at], &text), (Ordering::Less, at));
            assert!(equal(&text[..at], &other[..at]) && !equal(&text, &other));
        }
    }
}
