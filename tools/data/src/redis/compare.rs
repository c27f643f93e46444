//! Compares a key that kv has already with Redis's. Each function fails if they differ.

use hostd_protocol::Reply;

use super::kv::Kv;
use super::replies;
use super::report::Trouble;
use super::streams::{self, Group, Stream};
use super::value::{Element, Kind, Life, STRING_PART_BYTES, Weight, pieces};

/// Deadlines count as equal within this time: an imported one is later by as long as its write took.
const DEADLINE_TOLERANCE_MILLIS: u128 = 60_000;

/// A key in kv, and the type that it has in Redis.
#[derive(Clone, Copy)]
pub(super) struct Existing<'a> {
    pub(super) kv: &'a Kv,
    pub(super) name: &'a [u8],
    pub(super) kind: Kind,
}

impl Existing<'_> {
    /// Compares the whole key.
    pub(super) async fn is(self, elements: &[Element], life: Life) -> Result<(), Trouble> {
        self.has(elements, 0).await?;
        self.has_length(elements.len() as i64).await?;
        self.has_life(life).await
    }

    /// Compares some elements. In a list, they begin at the index `start`.
    pub(super) async fn has(self, elements: &[Element], mut start: usize) -> Result<(), Trouble> {
        for piece in pieces(elements.iter().collect(), |element| Weight::of(element)) {
            let firsts: Vec<&[u8]> = piece.iter().map(|element| &element[0][..]).collect();
            let range = [start, start + piece.len() - 1].map(|it| it.to_string().into_bytes());
            let count = piece.len().to_string().into_bytes();
            let reply = match self.kind {
                Kind::String => self.string(firsts[0].len()).await,
                Kind::Hash => self.read("hmget", &firsts).await,
                Kind::Set => self.read("smismember", &firsts).await,
                Kind::SortedSet => self.read("zmscore", &firsts).await,
                Kind::List => self.read("lrange", &[&range[0], &range[1]]).await,
                Kind::Stream => {
                    self.read("xrange", &[firsts[0], b"+", b"COUNT", &count])
                        .await
                }
            };
            same(matches(self.kind, &piece, reply?) == Some(true))?;
            start += piece.len();
        }
        Ok(())
    }

    /// Compares the number of elements.
    pub(super) async fn has_length(self, length: i64) -> Result<(), Trouble> {
        if self.kind == Kind::String {
            return Ok(());
        }
        same(self.read(self.kind.length_command(), &[]).await? == Reply::Integer(length))
    }

    pub(super) async fn has_life(self, life: Life) -> Result<(), Trouble> {
        let own = Life::of(self.kv.number("pttl", &[self.name]).await?);
        // A key that has just expired in kv has no time left.
        let own = own.map_or(Some(0), Life::millis_left);
        same(match (own, life.millis_left()) {
            (Some(own), Some(other)) => own.abs_diff(other) <= DEADLINE_TOLERANCE_MILLIS,
            (own, other) => own == other,
        })
    }

    /// Compares the last ID of a stream, and how far its groups are.
    pub(super) async fn has_groups(self, stream: &Stream) -> Result<(), Trouble> {
        let info = match self.call("xinfo", &[b"STREAM", self.name]).await {
            // The first and the last entry can be too large for one reply. This form has only one of them.
            Err(Trouble::LeftOut(_)) => {
                let full: [&[u8]; 5] = [b"STREAM", self.name, b"FULL", b"COUNT", b"1"];
                self.call("xinfo", &full).await?
            }
            info => info?,
        };
        same(streams::last_id(&info) == Some(&stream.last_id[..]))?;
        let groups = self.call("xinfo", &[b"GROUPS", self.name]).await?;
        same(Group::all(&groups).as_ref() == Some(&stream.groups))
    }

    /// The key's string, if it has this length.
    async fn string(self, length: usize) -> Result<Reply, Trouble> {
        if length <= STRING_PART_BYTES {
            return self.read("get", &[]).await;
        }
        same(self.read("strlen", &[]).await? == Reply::Integer(length as i64))?;
        let mut value = Vec::with_capacity(length);
        for start in (0..length).step_by(STRING_PART_BYTES) {
            let range =
                [start, start + STRING_PART_BYTES - 1].map(|it| it.to_string().into_bytes());
            let part = self.read("getrange", &[&range[0], &range[1]]).await?;
            value.extend_from_slice(replies::bytes(&part).ok_or_else(Trouble::unexpected)?);
        }
        Ok(Reply::Bytes(value))
    }

    async fn read(self, command: &str, arguments: &[&[u8]]) -> Result<Reply, Trouble> {
        self.call(command, &[&[self.name], arguments].concat())
            .await
    }

    /// kv refuses a read if the key has another type, or far larger elements.
    async fn call(self, command: &str, words: &[&[u8]]) -> Result<Reply, Trouble> {
        match self.kv.call(command, words).await {
            Err(Trouble::LeftOut(_)) => Err(Trouble::differs()),
            answer => answer,
        }
    }
}

fn same(is_same: bool) -> Result<(), Trouble> {
    is_same.then_some(()).ok_or_else(Trouble::differs)
}

/// Whether kv's reply has these elements.
fn matches(kind: Kind, elements: &[&Element], reply: Reply) -> Option<bool> {
    let is_equal: fn(&Element, &Reply) -> bool = match kind {
        Kind::String => {
            let found = replies::bytes(&reply)?;
            return Some(lasting(found) == lasting(&elements.first()?[0]));
        }
        Kind::List | Kind::Stream => {
            return Some(kind.elements(reply)?.iter().eq(elements.iter().copied()));
        }
        Kind::Hash => |element, found| replies::bytes(found) == Some(&element[1][..]),
        Kind::Set => |_, found| *found == Reply::Integer(1),
        Kind::SortedSet => |element, found| match found {
            Reply::Double(found) => score(&element[1]) == Some(*found),
            found => replies::bytes(found).and_then(score) == score(&element[1]),
        },
    };
    let found = replies::items(&reply)?;
    let mut pairs = elements.iter().zip(found);
    Some(found.len() == elements.len() && pairs.all(|(element, found)| is_equal(element, found)))
}

/// The parts of a string that reads do not change. Redis's PFCOUNT keeps its result in the bytes 8 to 15 of a HyperLogLog.
fn lasting(value: &[u8]) -> (&[u8], Option<&[u8]>) {
    match value.get(16..) {
        Some(registers) if value.starts_with(b"HYLL") => (&value[..8], Some(registers)),
        _ => (value, None),
    }
}

/// Versions of Redis write the same score with different digits.
fn score(word: &[u8]) -> Option<f64> {
    str::from_utf8(word).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scores_are_compared_as_numbers() {
        let element = vec![b"member".to_vec(), b"0.10000000000000001".to_vec()];
        let has = |found| matches(Kind::SortedSet, &[&element], Reply::Array(vec![found]));
        assert_eq!(has(Reply::Bytes(b"0.1".to_vec())), Some(true));
        assert_eq!(has(Reply::Bytes(b"0.2".to_vec())), Some(false));
        assert_eq!(has(Reply::Nil), Some(false));
    }
}
