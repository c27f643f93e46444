//! Finds where two elements of any size begin to differ.

use core::cmp::Ordering;

/// How many bytes are compared together.
const BLOCK_BYTES: usize = 128;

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
            assert_eq!(first_difference(&text[..at], &text), (Ordering::Less, at));
        }
    }
}
