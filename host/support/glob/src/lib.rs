//! Matches Redis patterns: `*`, `?`, `[abc]`, `[^a-c]`, and `\` before a literal byte.
//!
//! A pattern is split at its stars once. Matching searches for the parts from left to right and never goes back,
//! because the first match of a part leaves the most text for the others. A part of plain bytes is found in linear
//! time. A part with `?` or a class takes time proportional to its length times the text's, divided by 64.
//!
//! Nodes use it for channels that clients subscribe to, and the plugin kv for its keys.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

use memchr::memmem;

/// A set of bytes that match at one position of a text, one bit for each.
type Set = [u64; 4];

const ANY: Set = [u64::MAX; 4];

/// A compiled pattern.
#[derive(Clone, Debug)]
pub struct Pattern {
    /// The parts between the stars. With one star there are two parts, which may be empty.
    parts: Vec<Part>,
    /// Length of the shortest text that matches.
    shortest: usize,
}

#[derive(Clone, Debug)]
enum Part {
    Plain(Vec<u8>),
    Sets(Vec<Set>),
}

impl Pattern {
    /// Compiles a pattern. Every sequence of bytes is valid.
    pub fn new(pattern: &[u8]) -> Self {
        let mut parts = Vec::new();
        let mut part = Part::Plain(Vec::new());
        let mut rest = pattern;
        while let Some((first, behind)) = rest.split_first() {
            if *first == b'*' {
                // Several stars in a row match the same as one.
                if part.len() > 0 || parts.is_empty() {
                    parts.push(std::mem::replace(&mut part, Part::Plain(Vec::new())));
                }
                rest = behind;
            } else {
                let (set, behind) = place(*first, behind);
                part.push(set);
                rest = behind;
            }
        }
        parts.push(part);
        // Patterns are kept for long, so spare capacity is freed.
        parts.iter_mut().for_each(Part::shrink);
        parts.shrink_to_fit();
        Self {
            shortest: parts.iter().map(Part::len).sum(),
            parts,
        }
    }

    /// Whether a text matches.
    pub fn matches(&self, text: &[u8]) -> bool {
        if text.len() < self.shortest {
            return false;
        }
        let (first, others) = self
            .parts
            .split_first()
            .expect("there is at least one part");
        let Some((last, between)) = others.split_last() else {
            return text.len() == self.shortest && first.begins(text);
        };
        let (begin, end) = (first.len(), text.len() - last.len());
        if !first.begins(text) || !last.begins(&text[end..]) {
            return false;
        }
        let mut rest = &text[begin..end];
        between.iter().all(|part| {
            let found = part.find(rest);
            rest = found.map_or(rest, |end| &rest[end..]);
            found.is_some()
        })
    }

    /// The most steps that matching takes for each byte of a text: more than one only if there are more than 64
    /// characters between two stars, and `?` or a class among them.
    pub fn steps_per_byte(&self) -> usize {
        let between = self.parts.get(1..self.parts.len() - 1).unwrap_or_default();
        let steps = between.iter().map(|part| match part {
            Part::Plain(_) => 1,
            Part::Sets(sets) => sets.len().div_ceil(64),
        });
        steps.max().unwrap_or(1)
    }

    /// Approximate size in memory, in bytes.
    pub fn size_bytes(&self) -> usize {
        let parts = self.parts.iter().map(|part| match part {
            Part::Plain(bytes) => bytes.capacity(),
            Part::Sets(sets) => sets.capacity() * size_of::<Set>(),
        });
        parts.sum::<usize>() + self.parts.len() * 2 * size_of::<Part>()
    }
}

/// The bytes that every match begins with.
pub fn literal_prefix(pattern: &[u8]) -> &[u8] {
    let special = |byte: &u8| matches!(byte, b'*' | b'?' | b'[' | b'\\');
    let end = pattern.iter().position(special).unwrap_or(pattern.len());
    &pattern[..end]
}

/// The set of the next position, which begins with `first`, and the rest of the pattern. `first` is not a star.
fn place(first: u8, behind: &[u8]) -> (Set, &[u8]) {
    match (first, behind) {
        (b'?', _) => (ANY, behind),
        (b'[', _) => class(behind),
        (b'\\', [literal, behind @ ..]) => (range(*literal, *literal), behind),
        (literal, _) => (range(literal, literal), behind),
    }
}

/// The set of a class, and the rest of the pattern. `pattern` begins after the opening bracket. An unclosed class ends
/// with the pattern.
fn class(pattern: &[u8]) -> (Set, &[u8]) {
    let (negated, mut rest) = match pattern {
        [b'^', rest @ ..] => (true, rest),
        rest => (false, rest),
    };
    let mut set = Set::default();
    loop {
        let (low, high);
        (low, high, rest) = match rest {
            [] | [b']', ..] => break,
            [b'\\', one, rest @ ..] => (*one, *one, rest),
            [low, b'-', high, rest @ ..] => (*low.min(high), *low.max(high), rest),
            [one, rest @ ..] => (*one, *one, rest),
        };
        let more = range(low, high);
        set = std::array::from_fn(|word| set[word] | more[word]);
    }
    if negated {
        set = set.map(|word| !word);
    }
    (set, rest.split_first().map_or(rest, |(_, behind)| behind))
}

fn range(low: u8, high: u8) -> Set {
    // The bits below a byte, in one word of the set.
    let below = |byte: usize, word: usize| match byte.saturating_sub(word * 64) {
        0 => 0,
        bits @ 1..64 => (1 << bits) - 1,
        _ => u64::MAX,
    };
    let (low, end) = (usize::from(low), usize::from(high) + 1);
    std::array::from_fn(|word| below(end, word) & !below(low, word))
}

fn has(set: &Set, byte: u8) -> bool {
    set[usize::from(byte / 64)] >> (byte % 64) & 1 == 1
}

/// The byte of a set that has only one.
fn only(set: &Set) -> Option<u8> {
    let word = set.iter().position(|word| *word != 0)?;
    let alone = set[word].is_power_of_two() && set[word + 1..].iter().all(|word| *word == 0);
    alone.then(|| (word * 64) as u8 + set[word].trailing_zeros() as u8)
}

impl Part {
    fn push(&mut self, set: Set) {
        match self {
            Self::Sets(sets) => sets.push(set),
            Self::Plain(bytes) => {
                if let Some(byte) = only(&set) {
                    bytes.push(byte);
                    return;
                }
                let sets = bytes.iter().map(|byte| range(*byte, *byte));
                *self = Self::Sets(sets.chain([set]).collect());
            }
        }
    }

    fn shrink(&mut self) {
        match self {
            Self::Plain(bytes) => bytes.shrink_to_fit(),
            Self::Sets(sets) => sets.shrink_to_fit(),
        }
    }

    fn len(&self) -> usize {
        match self {
            Self::Plain(bytes) => bytes.len(),
            Self::Sets(sets) => sets.len(),
        }
    }

    fn begins(&self, text: &[u8]) -> bool {
        match self {
            Self::Plain(bytes) => text.starts_with(bytes),
            Self::Sets(sets) => {
                sets.len() <= text.len() && sets.iter().zip(text).all(|(set, byte)| has(set, *byte))
            }
        }
    }

    /// The end of the first match.
    fn find(&self, text: &[u8]) -> Option<usize> {
        match self {
            Self::Plain(bytes) => memmem::find(text, bytes).map(|at| at + bytes.len()),
            Self::Sets(sets) => find_sets(sets, text),
        }
    }
}

/// Follows all possible matches at the same time, with one bit for each (the algorithm "shift-and" of Baeza-Yates and
/// Gonnet, "A New Approach to Text Searching", 1992).
fn find_sets(sets: &[Set], text: &[u8]) -> Option<usize> {
    let words = sets.len().div_ceil(64);
    let last = 1 << ((sets.len() - 1) % 64);
    // The positions that match a byte, computed when the byte first occurs.
    let mut rows: [Option<Box<[u64]>>; 256] = [const { None }; 256];
    let mut begun = vec![0u64; words];
    for (at, byte) in text.iter().enumerate() {
        let row = rows[usize::from(*byte)].get_or_insert_with(|| {
            let fits = |places: &[Set]| {
                let places = places.iter().enumerate();
                places.fold(0, |row, (place, set)| {
                    row | u64::from(has(set, *byte)) << place
                })
            };
            sets.chunks(64).map(fits).collect()
        });
        let mut carried = 1;
        for (begun, fits) in begun.iter_mut().zip(row) {
            let next = *begun << 1 | carried;
            carried = *begun >> 63;
            *begun = next & *fits;
        }
        if begun[words - 1] & last != 0 {
            return Some(at + 1);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn check(pattern: &str, matching: &[&str], others: &[&str]) {
        let compiled = Pattern::new(pattern.as_bytes());
        for text in matching {
            assert!(compiled.matches(text.as_bytes()), "{pattern} {text}");
        }
        for text in others {
            assert!(!compiled.matches(text.as_bytes()), "{pattern} {text}");
        }
    }

    #[test]
    fn literals_and_wildcards() {
        check("", &[""], &["a"]);
        check("abc", &["abc"], &["", "ab", "abcd", "abd"]);
        check("a?c", &["abc", "a?c"], &["ac", "abbc"]);
        check("*", &["", "a", "abc"], &[]);
        check("a*", &["a", "abc"], &["", "ba"]);
        check("*c", &["c", "abc", "cc"], &["", "cb"]);
        check("a*b*c", &["abc", "aXbXc", "abbcc"], &["ac", "acb", "ab"]);
        check("**a", &["a", "ba"], &["", "ab"]);
        check("foo*", &["foo", "foobar"], &["fo"]);
        check("ab*ba", &["abba", "abxba"], &["aba"]);
        check("*a?c*", &["abc", "aabc", "xaxcx"], &["ac", "abbc"]);
    }

    #[test]
    fn classes() {
        check("h[ae]llo", &["hello", "hallo"], &["hillo", "hllo"]);
        check("h[^e]llo", &["hallo"], &["hello"]);
        check("[a-c]x", &["ax", "bx", "cx"], &["dx", "-x"]);
        check("[c-a]", &["b"], &["d"]);
        check("[a\\]]", &["a", "]"], &["\\"]);
        check("[abc", &["a"], &["d", "[abc"]);
        check("[]a", &[], &["]a", "a"]);
        check("[^]a", &["xa"], &["a"]);
    }

    #[test]
    fn escapes() {
        check("a\\*", &["a*"], &["ab", "a"]);
        check("\\[a]", &["[a]"], &["a"]);
        check("a\\", &["a\\"], &["a"]);
    }

    #[test]
    fn the_literal_prefix_ends_at_the_first_special_byte() {
        for (pattern, prefix) in [("", ""), ("abc", "abc"), ("user:*", "user:"), ("a\\*", "a")] {
            assert_eq!(literal_prefix(pattern.as_bytes()), prefix.as_bytes());
        }
    }

    /// A matcher that needs time for the product of both lengths would take billions of steps here.
    #[test]
    fn long_patterns_and_long_texts_are_matched_at_once() {
        let text = vec![b'a'; 100_000];
        for pattern in [
            format!("*{}b", "a".repeat(50_000)),
            format!("*{}b*", "a".repeat(50_000)),
            format!("*{}?b*", "a".repeat(50_000)),
            "a*".repeat(40_000) + "b",
            "*a?".repeat(30_000) + "b",
        ] {
            assert!(!Pattern::new(pattern.as_bytes()).matches(&text));
        }
    }

    #[test]
    fn long_parts_with_wildcards_between_stars_take_more_steps() {
        let long = "a".repeat(200);
        for (pattern, steps) in [
            (String::new(), 1),
            (format!("*{long}*"), 1),
            (format!("{long}?*?{long}"), 1),
            (format!("*?{long}*"), 4),
            (format!("*a?*[ab]{long}{long}*"), 7),
        ] {
            let compiled = Pattern::new(pattern.as_bytes());
            assert_eq!(compiled.steps_per_byte(), steps, "{pattern}");
        }
    }

    #[test]
    fn a_compiled_pattern_is_not_much_larger_than_its_text() {
        for pattern in ["*a", "a?", "[ab]", "*", "abc"] {
            let text = pattern.repeat(10_000);
            let size = Pattern::new(text.as_bytes()).size_bytes();
            assert!(size <= 40 * text.len() + 100, "{pattern}: {size}");
        }
    }

    /// The definition, without regard to speed.
    fn naive(pattern: &[u8], text: &[u8]) -> bool {
        match pattern.split_first() {
            None => text.is_empty(),
            Some((b'*', behind)) => (0..=text.len()).any(|from| naive(behind, &text[from..])),
            Some((first, behind)) => {
                let (set, behind) = place(*first, behind);
                let fits = text.first().is_some_and(|byte| has(&set, *byte));
                fits && naive(behind, &text[1..])
            }
        }
    }

    proptest! {
        #[test]
        fn matching_is_as_defined(
            pattern in r"[ab*?\[\]^\\-]{0,12}",
            text in "[ab]{0,12}",
        ) {
            let matches = Pattern::new(pattern.as_bytes()).matches(text.as_bytes());
            prop_assert_eq!(matches, naive(pattern.as_bytes(), text.as_bytes()));
        }

        /// With parts that are longer than a word of the algorithm.
        #[test]
        fn long_parts_are_found_where_they_are(
            before in "[ab]{0,200}",
            part in "[ab]{60,140}",
            after in "[ab]{0,200}",
            wild in 0usize..60,
        ) {
            let mut pattern = part.clone().into_bytes();
            pattern[wild] = b'?';
            let pattern = [b"*".as_slice(), &pattern, b"*"].concat();
            let text = before + &part + &after;
            prop_assert!(Pattern::new(&pattern).matches(text.as_bytes()));
        }
    }
}
