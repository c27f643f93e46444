//! The bytes of a key or a value, with the small-string optimisation.

use std::sync::Arc;
use std::{borrow::Borrow, cmp::Ordering, fmt, ops::Deref};

/// Bytes that are cheap to clone. Most keys and many values are short and are stored inline, so that reading one touches
/// no other memory, and writing one allocates none.
#[derive(Clone)]
pub(crate) enum SmallBytes {
    /// The length, and the bytes, padded with zeros.
    Inline(u8, [u8; INLINE_BYTES]),
    /// More than [`INLINE_BYTES`].
    Shared(Arc<[u8]>),
}

/// The most bytes that need no memory of their own. With so many, the type takes 40 bytes.
const INLINE_BYTES: usize = 38;

/// The processor's own prefetcher takes over in longer values.
const TOUCHED_BYTES_MAX: usize = 512;
const CACHE_LINE_BYTES: usize = 64;

impl SmallBytes {
    /// Brings the bytes that are not inline into the processor's cache, with their reference count.
    #[inline]
    pub(super) fn touch(&self) {
        if let Self::Shared(bytes) = self {
            let first = &bytes[..bytes.len().min(TOUCHED_BYTES_MAX)];
            std::hint::black_box((Arc::strong_count(bytes), first.last().copied()));
            for line in first.chunks(CACHE_LINE_BYTES) {
                std::hint::black_box(line[0]);
            }
        }
    }

    /// The first 32 bytes as numbers. Where those of two keys differ, they have the order of the keys.
    pub(super) fn sort_prefix(&self) -> (u128, u128) {
        let padded: &[u8] = match self {
            Self::Inline(_, bytes) => bytes,
            Self::Shared(bytes) => bytes,
        };
        let (words, _) = padded.as_chunks();
        (u128::from_be_bytes(words[0]), u128::from_be_bytes(words[1]))
    }
}

impl Default for SmallBytes {
    fn default() -> Self {
        Self::Inline(0, [0; INLINE_BYTES])
    }
}

impl Deref for SmallBytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Self::Inline(length, bytes) => &bytes[..usize::from(*length)],
            Self::Shared(bytes) => bytes,
        }
    }
}

impl Borrow<[u8]> for SmallBytes {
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
        inline[..bytes.len()].copy_from_slice(bytes);
        Self::Inline(bytes.len() as u8, inline)
    }
}

impl From<Vec<u8>> for SmallBytes {
    fn from(bytes: Vec<u8>) -> Self {
        bytes.as_slice().into()
    }
}

impl From<SmallBytes> for Arc<[u8]> {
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
        match (self, other) {
            // A fixed size needs no call of `memcmp`.
            (Self::Inline(length, bytes), Self::Inline(other_length, other)) => {
                length == other_length && bytes == other
            }
            _ => **self == **other,
        }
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
        let (Self::Inline(length, one), Self::Inline(other_length, other)) = (self, other) else {
            return (**self).cmp(&**other);
        };
        // Three overlapping words need no call of `memcmp`. The padding sorts as the end of a key does.
        for at in [0, 16, INLINE_BYTES - 16] {
            if let (Some(one), Some(other)) = (one[at..].first_chunk(), other[at..].first_chunk())
                && one != other
            {
                return if u128::from_be_bytes(*one) < u128::from_be_bytes(*other) {
                    Ordering::Less
                } else {
                    Ordering::Greater
                };
            }
        }
        length.cmp(other_length)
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
            assert_eq!(*Arc::<[u8]>::from(bytes.clone()), whole[..length]);
        }
        assert!(all.is_sorted() && all.is_sorted_by_key(SmallBytes::sort_prefix));
        for at in 0..INLINE_BYTES {
            let greater = SmallBytes::from([&whole[..at], &[255]].concat());
            assert!(all.iter().all(|bytes| *bytes < greater), "{at}");
        }
        // Zeros at the end count.
        let (short, padded) = (SmallBytes::from(vec![7]), SmallBytes::from(vec![7, 0]));
        assert!(short < padded && short != padded);
        assert_eq!(size_of::<SmallBytes>(), 40);
    }
}
