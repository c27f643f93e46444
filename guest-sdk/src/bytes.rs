//! Copies, compares and checks byte strings, most of which are short.
//!
//! Each round of a loop costs fuel, and a copy of unknown size is a call into the runtime. So a short string is handled
//! as two pieces of a fixed size, which may overlap.

#![expect(
    clippy::inline_always,
    reason = "the caller knows the range of the length, which removes most checks"
)]

/// The most bytes that are copied without a call.
const SHORT_BYTES: usize = 32;

/// The first and the last `N` of at least `N` bytes.
#[inline]
pub(crate) fn ends<const N: usize>(bytes: &[u8]) -> [[u8; N]; 2] {
    let mut ends = [[0; N]; 2];
    ends[0].copy_from_slice(&bytes[..N]);
    ends[1].copy_from_slice(&bytes[bytes.len() - N..]);
    ends
}

/// Copies bytes to the start of `out`.
#[inline(always)]
pub(crate) fn write(bytes: &[u8], out: &mut [u8]) {
    #[inline(always)]
    fn write_ends<const N: usize>(bytes: &[u8], out: &mut [u8]) {
        let last = bytes.len() - N;
        out[..N].copy_from_slice(&bytes[..N]);
        out[last..][..N].copy_from_slice(&bytes[last..]);
    }
    let out = &mut out[..bytes.len()];
    match bytes.len() {
        length if length > SHORT_BYTES => out.copy_from_slice(bytes),
        17.. => write_ends::<16>(bytes, out),
        8.. => write_ends::<8>(bytes, out),
        4.. => write_ends::<4>(bytes, out),
        2.. => write_ends::<2>(bytes, out),
        1 => out[0] = bytes[0],
        0 => {}
    }
}

/// Appends a head, bytes, and `zeros` zeros. Head and zeros have at most eight bytes together.
#[inline(always)]
pub(crate) fn append<const N: usize>(head: [u8; N], bytes: &[u8], zeros: usize, out: &mut Vec<u8>) {
    const ROOM: usize = SHORT_BYTES + 8;
    if bytes.len() <= SHORT_BYTES {
        out.extend_from_slice(&[0; ROOM]);
        let start = out.len() - ROOM;
        let room = &mut out[start..];
        room[..N].copy_from_slice(&head);
        write(bytes, &mut room[N..]);
        out.truncate(start + N + bytes.len() + zeros);
    } else {
        out.extend_from_slice(&head);
        out.extend_from_slice(bytes);
        out.extend_from_slice(&[0; 8][..zeros]);
    }
}

/// As `to_vec`.
#[inline(never)]
pub(crate) fn copy(bytes: &[u8]) -> Vec<u8> {
    match bytes.len() {
        4..8 => copy_ends::<4>(bytes),
        8..=16 => copy_ends::<8>(bytes),
        17..=SHORT_BYTES => copy_ends::<16>(bytes),
        _ => bytes.to_vec(),
    }
}

/// Copies `N` to `2 * N` bytes.
#[inline(always)]
fn copy_ends<const N: usize>(bytes: &[u8]) -> Vec<u8> {
    let last = bytes.len() - N;
    let mut out = Vec::with_capacity(bytes.len());
    out.extend_from_slice(&bytes[..N]);
    out.truncate(last);
    out.extend_from_slice(&bytes[last..]);
    out
}

/// Whether two strings are equal, and have 2 to 16 bytes.
#[inline]
pub(crate) fn are_short_and_equal(one: &[u8], other: &[u8]) -> bool {
    one.len() == other.len()
        && match one.len() {
            2..4 => ends::<2>(one) == ends(other),
            4..8 => ends::<4>(one) == ends(other),
            8..=16 => ends::<8>(one) == ends(other),
            _ => false,
        }
}

/// Whether `marks`, which takes eight bytes at a time, leaves the top bit of each byte clear.
#[inline(always)]
fn is_unmarked(bytes: &[u8], marks: impl Fn(u64) -> u64) -> bool {
    let pair = |pair: &[u8]| {
        let [first, last] = ends(pair);
        marks(u64::from_le_bytes(first)) | marks(u64::from_le_bytes(last))
    };
    let last = || pair(&bytes[bytes.len() - 16..]);
    let all = match bytes.len() {
        8..=16 => pair(bytes),
        17..=SHORT_BYTES => pair(&bytes[..16]) | last(),
        0..8 => return bytes.iter().all(|byte| marks(u64::from(*byte)) & 0x80 == 0),
        _ => bytes
            .chunks_exact(16)
            .fold(last(), |all, next| all | pair(next)),
    };
    all & 0x8080_8080_8080_8080 == 0
}

/// Whether all bytes are ASCII and none is zero.
#[inline]
pub(crate) fn is_plain(bytes: &[u8]) -> bool {
    is_unmarked(bytes, |word| {
        word | word.wrapping_sub(0x0101_0101_0101_0101)
    })
}

/// The text in these bytes, if they are UTF-8.
pub(crate) fn text(bytes: Vec<u8>) -> Option<String> {
    checked_text(bytes)
}

#[expect(
    unsafe_code,
    reason = "the standard check costs several times the fuel"
)]
#[inline(always)]
fn checked_text(bytes: Vec<u8>) -> Option<String> {
    let is_utf8 = is_unmarked(&bytes, |word| word) || is_utf8(&bytes);
    // SAFETY: the bytes are ASCII, or have passed the standard check.
    is_utf8.then(|| unsafe { String::from_utf8_unchecked(bytes) })
}

/// Not inlined, so that the caller needs no stack frame for the result.
#[inline(never)]
fn is_utf8(bytes: &[u8]) -> bool {
    str::from_utf8(bytes).is_ok()
}

/// A copy of the text in these bytes, if they are UTF-8.
#[inline(never)]
pub(crate) fn copy_text(bytes: &[u8]) -> Option<String> {
    match bytes.len() {
        8..=16 => checked_text(copy_ends::<8>(bytes)),
        17..=SHORT_BYTES => checked_text(copy_ends::<16>(bytes)),
        _ => checked_text(bytes.to_vec()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_odd_byte_is_found_in_every_place() {
        for length in 1..70 {
            for (place, byte) in
                (0..length).flat_map(|place| [0, 1, 0x7f, 0x80, 0xff].map(|byte| (place, byte)))
            {
                let mut bytes = vec![1; length];
                bytes[place] = byte;
                assert_eq!(is_plain(&bytes), matches!(byte, 1 | 0x7f));
                let is_equal = byte == 1 && (2..=16).contains(&length);
                assert_eq!(are_short_and_equal(&bytes, &vec![1; length]), is_equal);
                assert_eq!(copy_text(&bytes).is_some(), byte < 0x80);
                assert_eq!(text(bytes).is_some(), byte < 0x80);
            }
        }
    }

    #[test]
    fn strings_of_every_length_are_copied() {
        for length in 0..70 {
            let bytes: Vec<u8> = (0..length).collect();
            let mut out = copy(&bytes);
            append([200], &bytes, 1, &mut out);
            assert_eq!(out, [&bytes[..], &[200], &bytes, &[0]].concat());
            assert_eq!(copy_text(&bytes).unwrap().as_bytes(), bytes);
        }
    }
}
