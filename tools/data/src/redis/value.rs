//! Types of keys, their elements, and the commands that write them. It knows no connection.

use std::time::{Duration, Instant};

use hostd_protocol::Reply;

use super::replies;

/// A string, as a part of a command.
pub(super) type Word = Vec<u8>;

/// A string's value, a list's element, a set's member; a field and its value; a member and its score; an entry's ID, fields
/// and values.
pub(super) type Element = Vec<Word>;

/// kv compares a longer member of a sorted set with others that begin alike, which can cost as much as so many words.
const SHORT_MEMBER_BYTES_MAX: usize = 1024;
const LONG_MEMBER_WORDS: usize = 30;

/// A longer string is written and compared in parts of this length, because kv's can be longer than a call or a reply.
pub(super) const STRING_PART_BYTES: usize = 4 << 20;

/// The types that kv has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    String,
    Hash,
    List,
    Set,
    SortedSet,
    Stream,
}

impl Kind {
    /// The kind that TYPE calls so.
    pub(super) fn named(name: &str) -> Option<Self> {
        use Kind::{Hash, List, Set, SortedSet, Stream, String};
        let all = [String, Hash, List, Set, SortedSet, Stream];
        all.into_iter().find(|kind| kind.name() == name)
    }

    /// What TYPE calls it.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Hash => "hash",
            Self::List => "list",
            Self::Set => "set",
            Self::SortedSet => "zset",
            Self::Stream => "stream",
        }
    }

    /// The command that counts the elements, or a string's bytes.
    pub(super) fn length_command(self) -> &'static str {
        match self {
            Self::String => "strlen",
            Self::Hash => "hlen",
            Self::List => "llen",
            Self::Set => "scard",
            Self::SortedSet => "zcard",
            Self::Stream => "xlen",
        }
    }

    /// The elements in the reply of a command that reads this kind.
    pub(super) fn elements(self, reply: Reply) -> Option<Vec<Element>> {
        let width = match self {
            _ if reply == Reply::Nil => return Some(Vec::new()),
            Self::String => return Some(vec![vec![replies::into_bytes(reply)?]]),
            Self::Stream => return replies::into_items(reply)?.into_iter().map(entry).collect(),
            Self::List | Self::Set => 1,
            Self::Hash | Self::SortedSet => 2,
        };
        let mut words = replies::words(reply)?.into_iter();
        let count = words
            .len()
            .is_multiple_of(width)
            .then_some(words.len() / width)?;
        Some(
            (0..count)
                .map(|_| words.by_ref().take(width).collect())
                .collect(),
        )
    }

    /// The commands that add elements to a key. Each fits into a write, unless one element alone does not.
    pub(super) fn commands(self, elements: Vec<Element>) -> Vec<Command> {
        let name: &[&str] = match self {
            Self::String => {
                let values = elements.iter().flatten();
                return values.flat_map(|value| string_commands(value)).collect();
            }
            Self::Hash => &["hset"],
            Self::List => &["rpush"],
            Self::Set => &["sadd"],
            Self::SortedSet => &["zadd"],
            Self::Stream => {
                let add = |entry| Command::new(&["xadd"], entry);
                return elements.into_iter().map(add).collect();
            }
        };
        let words = |mut element: Element| {
            if self == Self::SortedSet {
                element.reverse();
            }
            element
        };
        let extra = |element: &Element| match self {
            Self::SortedSet if element[0].len() > SHORT_MEMBER_BYTES_MAX => LONG_MEMBER_WORDS,
            _ => 0,
        };
        let weight = |element: &Element| Weight::of(element).with_words(extra(element));
        let command = |piece: Vec<Element>| Command {
            extra_words: piece.iter().map(extra).sum(),
            ..Command::new(name, piece.into_iter().flat_map(words).collect())
        };
        pieces(elements, weight).into_iter().map(command).collect()
    }
}

fn string_commands(value: &[u8]) -> Vec<Command> {
    let mut parts = value.chunks(STRING_PART_BYTES).map(<[u8]>::to_vec);
    let set = Command::new(&["set"], vec![parts.next().unwrap_or_default()]);
    let appends = parts.map(|part| Command::new(&["append"], vec![part]));
    std::iter::once(set).chain(appends).collect()
}

fn entry(reply: Reply) -> Option<Element> {
    let [id, fields] = replies::into_items(reply)?.try_into().ok()?;
    let mut words = replies::words(fields)?;
    words.insert(0, replies::into_bytes(id)?);
    Some(words)
}

/// The ID of an entry of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Id(u128);

impl Id {
    pub(super) fn parse(word: &[u8]) -> Option<Self> {
        let (millis, sequence) = str::from_utf8(word).ok()?.split_once('-')?;
        let half = |digits: &str| digits.parse::<u64>().ok().map(u128::from);
        Some(Self((half(millis)? << 64) | half(sequence)?))
    }

    /// `None` after the largest ID.
    pub(super) fn next(self) -> Option<Self> {
        self.0.checked_add(1).map(Self)
    }

    pub(super) fn word(self) -> Word {
        format!("{}-{}", self.0 >> 64, self.0 as u64).into_bytes()
    }
}

/// A command without its key, which stands between name and arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Command {
    pub(super) name: &'static [&'static str],
    pub(super) arguments: Vec<Word>,
    /// Work that its arguments do not show, counted in words.
    extra_words: usize,
}

impl Command {
    pub(super) fn new(name: &'static [&'static str], arguments: Vec<Word>) -> Self {
        Self {
            name,
            arguments,
            extra_words: 0,
        }
    }

    /// Says that the command removes so many elements, which is work too.
    pub(super) fn removing(self, removed: usize) -> Self {
        Self {
            extra_words: removed,
            ..self
        }
    }

    pub(super) fn weight(&self) -> Weight {
        // A command costs kv about as much as four words of it.
        Weight::of(&self.arguments).with_words(4 + self.extra_words)
    }
}

/// How much work something is for kv.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Weight {
    pub(super) words: usize,
    pub(super) bytes: usize,
}

impl Weight {
    /// The most for one write: a fraction of the fuel that a command has by default, since other clients wait for it.
    pub(super) const MAX: Self = Self {
        words: 1_000,
        bytes: 256 << 10,
    };

    pub(super) fn of(words: &[Word]) -> Self {
        Self {
            words: words.len(),
            bytes: words.iter().map(Vec::len).sum(),
        }
    }

    fn with_words(self, words: usize) -> Self {
        self.and(Self { words, bytes: 0 })
    }

    pub(super) fn and(self, other: Self) -> Self {
        Self {
            words: self.words.saturating_add(other.words),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }

    pub(super) fn fits(self, max: Self) -> bool {
        self.words <= max.words && self.bytes <= max.bytes
    }
}

/// Splits items into pieces for one write each. An item that is too heavy for that is alone.
pub(super) fn pieces<T>(items: Vec<T>, weight: impl Fn(&T) -> Weight) -> Vec<Vec<T>> {
    pieces_up_to(Weight::MAX, items, weight)
}

/// As [`pieces`], with another limit.
pub(super) fn pieces_up_to<T>(
    max: Weight,
    items: Vec<T>,
    weight: impl Fn(&T) -> Weight,
) -> Vec<Vec<T>> {
    let mut pieces: Vec<Vec<T>> = Vec::new();
    let mut sum = Weight::default();
    for item in items {
        let own = weight(&item);
        sum = sum.and(own);
        match pieces.last_mut() {
            Some(piece) if sum.fits(max) => piece.push(item),
            _ => {
                pieces.push(vec![item]);
                sum = own;
            }
        }
    }
    pieces
}

/// How long a key has left. It is kept as a duration, so that it does not matter whether the clocks of Redis, hostctl and
/// the cluster agree.
#[derive(Clone, Copy, Debug)]
pub(super) struct Life {
    /// `None` if the key has no deadline.
    left: Option<Duration>,
    at: Instant,
}

impl Life {
    /// From a reply of PTTL that has just come; `None` if the key does not exist.
    pub(super) fn of(millis: i64) -> Option<Self> {
        (millis >= -1).then(|| Self {
            left: u64::try_from(millis).ok().map(Duration::from_millis),
            at: Instant::now(),
        })
    }

    /// Milliseconds from now, rounded up; `None` if the key has no deadline.
    pub(super) fn millis_left(self) -> Option<u128> {
        let left = self.left?.saturating_sub(self.at.elapsed());
        Some(left.as_nanos().div_ceil(1_000_000))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn array(words: &[&str]) -> Reply {
        Reply::Array(words.iter().map(|it| Reply::Text((*it).into())).collect())
    }

    #[test]
    fn a_score_is_written_before_its_member() {
        let read = Kind::SortedSet.elements(array(&["a", "1", "b", "inf"]));
        let words = ["1", "a", "inf", "b"].map(Word::from).to_vec();
        let commands = Kind::SortedSet.commands(read.unwrap());
        assert_eq!(commands, [Command::new(&["zadd"], words)]);
        assert_eq!(Kind::Hash.elements(array(&["field"])), None);
    }

    #[test]
    fn pieces_keep_the_order_and_a_heavy_element_is_alone() {
        let mut elements = vec![vec![b"x".to_vec()]; Weight::MAX.words + 3];
        elements[Weight::MAX.words + 1] = vec![vec![0; Weight::MAX.bytes + 1]];
        let commands = Kind::List.commands(elements.clone());
        let sizes: Vec<_> = commands.iter().map(|it| it.arguments.len()).collect();
        assert_eq!(sizes, [Weight::MAX.words, 1, 1, 1]);
        let sent = commands.into_iter().flat_map(|it| it.arguments);
        assert!(sent.eq(elements.into_iter().flatten()));
    }

    #[test]
    fn the_next_id_may_be_in_the_next_millisecond() {
        let next = |id: String| Id::parse(id.as_bytes()).unwrap().next().map(Id::word);
        assert_eq!(next(format!("5-{}", u64::MAX)).unwrap(), b"6-0");
        assert_eq!(next(format!("{0}-{0}", u64::MAX)), None);
    }

    #[test]
    fn the_time_since_a_key_was_read_is_taken_from_its_life() {
        assert!(Life::of(-2).is_none());
        assert_eq!(Life::of(-1).unwrap().millis_left(), None);
        let life = Life::of(5).unwrap();
        std::thread::sleep(Duration::from_millis(6));
        assert_eq!(life.millis_left(), Some(0));
    }
}
