//! The parts of two long values that show how they differ.

use std::ops::Range;

/// For each of two values, a range of at most `bytes_max` bytes around the first place where they differ. Both ranges
/// have the same start. They do not split characters of UTF-8.
pub fn excerpts(values: [&[u8]; 2], bytes_max: usize) -> [Range<usize>; 2] {
    let [one, other] = values;
    let common = one.iter().zip(other).take_while(|(a, b)| a == b).count();
    let fit = one.len().max(other.len()) <= bytes_max;
    let start = if fit || common <= bytes_max / 2 || one == other {
        0
    } else {
        boundary(one, common - bytes_max / 3)
    };
    values.map(|value| start..boundary(value, start + bytes_max).max(start))
}

/// The start of the character at `position`, or the end of the value.
fn boundary(value: &[u8], position: usize) -> usize {
    if position >= value.len() {
        return value.len();
    }
    let mut candidates = (position.saturating_sub(3)..=position).rev();
    let start = candidates.find(|at| value[*at] & 0xc0 != 0x80);
    start.unwrap_or(position)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown<'a>(one: &'a str, other: &'a str) -> [&'a str; 2] {
        let [first, second] = excerpts([one.as_bytes(), other.as_bytes()], 12);
        [&one[first], &other[second]]
    }

    #[test]
    fn excerpts_contain_the_first_difference() {
        assert_eq!(
            shown("0123456789a", "0123456789b"),
            ["0123456789a", "0123456789b"]
        );
        assert_eq!(shown("a123456789abcdef", "b"), ["a123456789ab", "b"]);
        assert_eq!(
            shown("0123456789abcdefX123456789", "0123456789abcdefY"),
            ["cdefX1234567", "cdefY"]
        );
        assert_eq!(
            shown("0123456789abcdef", "0123456789abcdefg"),
            ["cdef", "cdefg"]
        );
    }

    #[test]
    fn excerpts_do_not_split_characters() {
        assert_eq!(shown("€€€€€€a€€€", "€€€€€€b"), ["€€a€", "€€b"]);
    }
}
