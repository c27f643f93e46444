//! The bytes of a key or a value, with the small-string optimisation.

use std::sync::Arc;
use std::{borrow::Borrow, cmp::Ordering, fmt, ops::Deref};

/// Bytes that are cheap to clone. Most keys and many values are short and are stored inline, so that reading one touches
/// no other memory, and writing one allocates none.
#[derive(Clone)]
pub enum SmallBytes {
    /// Up to 36 bytes.
    Inline(Inline),
    /// More than that.
    Shared(Arc<[u8]>),
}

/// The fields are aligned and the tag is last, so a move takes whole words that do not overlap. After a tag of one byte, each
/// move would load across the stores of the move before it, which stalls store forwarding.
#[derive(Clone, Copy)]
#[repr(C, align(8))]
pub struct Inline {
    /// Padded with zeros.
    bytes: [u8; INLINE_BYTES],
    /// Unlike `u32`, a `char` has a niche for the tags of [`SmallBytes`] and of the options around it.
    length: char,
}

/// The most bytes that need no memory of their own. With so many, the type takes 40 bytes.
const INLINE_BYTES: usize = 36;

const _: () = assert!(size_of::<Option<Option<SmallBytes>>>() == 40);

/// The processor's own prefetcher takes over in longer values.
const TOUCHED_BYTES_MAX: usize = 512;
const CACHE_LINE_BYTES: usize = 64;

impl SmallBytes {
    pub(crate) const EMPTY: Self = Self::inline([0; INLINE_BYTES], 0);

    #[inline]
    const fn inline(bytes: [u8; INLINE_BYTES], length: usize) -> Self {
        let length = length as u8 as char;
        Self::Inline(Inline { bytes, length })
    }

    /// Copies a buffer, and leaves its contents as they are. Padding the bytes there gives the copy a fixed size.
    #[inline]
    pub fn from_buffer(buffer: &mut Vec<u8>) -> Self {
        let length = buffer.len();
        if length > INLINE_BYTES {
            return Self::Shared(buffer[..].into());
        }
        buffer.extend_from_slice(&[0; INLINE_BYTES]);
        let bytes = *buffer.first_chunk().expect("it was just padded");
        buffer.truncate(length);
        Self::inline(bytes, length)
    }

    /// Copies other bytes into it.
    #[inline]
    pub(crate) fn assign(&mut self, bytes: &[u8]) {
        match self {
            _ if bytes.len() > INLINE_BYTES => *self = Self::Shared(bytes.into()),
            Self::Inline(inline) => {
                copy_words(bytes, &mut inline.bytes);
                inline.length = char::from(bytes.len() as u8);
            }
            Self::Shared(_) => *self = bytes.into(),
        }
    }

    /// Out of line, so that the comparison of short keys is small enough to be inlined.
    #[inline(never)]
    fn cmp_slices(&self, other: &Self) -> Ordering {
        (**self).cmp(&**other)
    }

    /// Brings the bytes that are not inline into the processor's cache, with their reference count.
    #[inline]
    pub(crate) fn touch(&self) {
        if let Self::Shared(bytes) = self {
            let first = &bytes[..bytes.len().min(TOUCHED_BYTES_MAX)];
            std::hint::black_box((Arc::strong_count(bytes), first.last().copied()));
            for line in first.chunks(CACHE_LINE_BYTES) {
                std::hint::black_box(line[0]);
            }
        }
    }

    /// The first 32 bytes as numbers. Where those of two keys differ, they have the order of the keys.
    pub(crate) fn sort_prefix(&self) -> (u128, u128) {
        let padded: &[u8] = match self {
            Self::Inline(inline) => &inline.bytes,
            Self::Shared(bytes) => bytes,
        };
        let (words, _) = padded.as_chunks();
        (u128::from_be_bytes(words[0]), u128::from_be_bytes(words[1]))
    }
}

impl Default for SmallBytes {
    #[inline]
    fn default() -> Self {
        Self::EMPTY
    }
}

impl Deref for SmallBytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Self::Inline(inline) => &inline.bytes[..inline.length as usize],
            Self::Shared(bytes) => bytes,
        }
    }
}

impl Borrow<[u8]> for SmallBytes {
    #[inline]
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl From<&[u8]> for SmallBytes {
    #[inline]
    fn from(bytes: &[u8]) -> Self {
        if bytes.len() > INLINE_BYTES {
            return Self::Shared(bytes.into());
        }
        let mut inline = [0; INLINE_BYTES];
        copy_words(bytes, &mut inline);
        Self::inline(inline, bytes.len())
    }
}

/// Whole words, as in a move: reading the result of `memcpy` would stall store forwarding.
#[inline]
fn copy_words(bytes: &[u8], inline: &mut [u8; INLINE_BYTES]) {
    for (number, part) in inline.chunks_mut(8).enumerate() {
        part.copy_from_slice(&word_at(bytes, 8 * number).to_le_bytes()[..part.len()]);
    }
}

/// Eight bytes from a position on, with zeros behind the end.
#[inline]
fn word_at(bytes: &[u8], at: usize) -> u64 {
    let rest = bytes.get(at..).unwrap_or_default();
    match (rest.first_chunk(), bytes.last_chunk()) {
        (Some(word), _) => u64::from_le_bytes(*word),
        _ if rest.is_empty() => 0,
        (None, Some(last)) => u64::from_le_bytes(*last) >> (8 * (8 - rest.len())),
        (None, None) => rest
            .iter()
            .rev()
            .fold(0, |word, byte| word << 8 | u64::from(*byte)),
    }
}

impl From<Vec<u8>> for SmallBytes {
    #[inline]
    fn from(bytes: Vec<u8>) -> Self {
        bytes.as_slice().into()
    }
}

impl From<SmallBytes> for Arc<[u8]> {
    #[inline]
    fn from(bytes: SmallBytes) -> Self {
        match bytes {
            SmallBytes::Inline(..) => (*bytes).into(),
            SmallBytes::Shared(bytes) => bytes,
        }
    }
}

impl PartialEq for SmallBytes {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        let (Self::Inline(one), Self::Inline(other)) = (self, other) else {
            return self.cmp_slices(other).is_eq();
        };
        // The compiler calls `memcmp` for more than 32 bytes.
        one.bytes.first_chunk::<32>() == other.bytes.first_chunk::<32>()
            && one.bytes.last_chunk::<4>() == other.bytes.last_chunk::<4>()
            && one.length == other.length
    }
}

impl Eq for SmallBytes {}

impl PartialOrd for SmallBytes {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for SmallBytes {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let (Self::Inline(one), Self::Inline(other)) = (self, other) else {
            return self.cmp_slices(other);
        };
        // Words need no call of `memcmp`. The padding sorts as the end of a key does.
        let (words, other_words) = (one.bytes.as_chunks().0, other.bytes.as_chunks().0);
        for (word, other_word) in words.iter().zip(other_words) {
            let (word, other_word) = (u64::from_be_bytes(*word), u64::from_be_bytes(*other_word));
            if word != other_word {
                return word.cmp(&other_word);
            }
        }
        let end = |it: &Inline| {
            (
                it.bytes.last_chunk().copied().map(u32::from_be_bytes),
                it.length,
            )
        };
        end(one).cmp(&end(other))
    }
}

impl fmt::Debug for SmallBytes {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(formatter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_of_any_length_are_what_they_are_made_of_and_in_order() {
        let whole: Vec<u8> = (1..=2 * INLINE_BYTES as u8).collect();
        let all: Vec<SmallBytes> = (0..=whole.len()).map(|end| whole[..end].into()).collect();
        for (length, bytes) in all.iter().enumerate() {
            assert_eq!(**bytes, whole[..length]);
            let mut buffer = whole.clone();
            buffer.truncate(length);
            assert_eq!(SmallBytes::from_buffer(&mut buffer), *bytes);
            assert_eq!(buffer, whole[..length]);
            assert_eq!(*Arc::<[u8]>::from(bytes.clone()), whole[..length]);
        }
        assert!(all.is_sorted() && all.is_sorted_by_key(SmallBytes::sort_prefix));
        for at in 0..INLINE_BYTES {
            let greater = SmallBytes::from([&whole[..at], &[255]].concat());
            assert!(all.iter().all(|bytes| *bytes < greater), "{at}");
            assert_ne!(all[at + 1], greater);
        }
        // Zeros at the end count.
        let (short, padded) = (SmallBytes::from(vec![7]), SmallBytes::from(vec![7, 0]));
        assert!(short < padded && short != padded);
    }
}
