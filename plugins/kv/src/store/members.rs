//! The members of a hash, a set or a sorted set, each with a value.
//!
//! Their rows are sorted by a hash of the member. So an iteration can continue at a number, and a member can be drawn at
//! random, without further rows. The members of several sets come in the same order.
//!
//! Keys of rows have a limited size, so a long member has a second row, and its first one has a digest of it.

use std::borrow::Cow;

use hostd_sdk::prelude::*;
use hostd_sdk::state::KeyRange;

use super::collection::Elements;
use super::read::READ_AT_ONCE;

/// The part of a collection's rows that has members.
const MEMBER: u8 = b'm';

/// The part that has long members, by their digests.
const LONG: u8 = b'l';

/// Size of the longest member that is a part of its row's key.
const SHORT_BYTES_MAX: usize = 1024;

/// Size of a digest.
const DIGEST_BYTES: usize = 32;

/// Bytes of a member's hash. A client in JavaScript can read a number of this size as a cursor.
pub(super) const HASH_BYTES: usize = 6;

/// One more than the largest hash.
pub(super) const HASHES: u64 = 1 << (8 * HASH_BYTES);

/// The members of a collection.
pub(crate) struct Members {
    /// What the keys of their rows begin with.
    prefix: Vec<u8>,
    /// How many bytes follow the value in a row, as `fields` says.
    number_bytes: usize,
}

/// A member and its value.
pub(crate) type Member = (Vec<u8>, Vec<u8>);

impl Elements {
    /// The members of a hash, a set or a sorted set.
    pub(crate) fn members(&self) -> Members {
        Members {
            prefix: self.row_key(MEMBER, &[]),
            number_bytes: self.number_bytes(),
        }
    }
}

impl Members {
    pub(crate) fn get(&self, view: &View, member: &[u8]) -> Option<Vec<u8>> {
        let row = view.state().get(self.row_key(member))?;
        Some(self.value_in(row))
    }

    pub(crate) fn contains(&self, view: &View, member: &[u8]) -> bool {
        self.get(view, member).is_some()
    }

    /// The values of several members, in one call to the host.
    pub(crate) fn get_many(&self, view: &View, members: &[Vec<u8>]) -> Vec<Option<Vec<u8>>> {
        let rows = self.rows(view, members.iter()).into_iter();
        rows.map(|row| Some(self.value_in(row?))).collect()
    }

    /// What the rows of several members hold, in one call to the host.
    pub(super) fn rows<'a>(
        &self,
        view: &View,
        members: impl Iterator<Item = &'a Vec<u8>>,
    ) -> Vec<Option<Vec<u8>>> {
        let rows: Vec<_> = members.map(|member| self.row_key(member)).collect();
        let rows: Vec<&[u8]> = rows.iter().map(Vec::as_slice).collect();
        view.state().get_many(&rows)
    }

    /// How many of the members there are. Their values may be large.
    pub(crate) fn count(&self, view: &View, members: &[Vec<u8>]) -> u64 {
        let members = members.chunks(READ_AT_ONCE);
        let values = members.flat_map(|members| self.get_many(view, members));
        values.flatten().count() as u64
    }

    /// Adds several members, or changes their values, in one call to the host. The caller counts.
    pub(super) fn put_many<'a>(
        &self,
        ctx: &Context,
        members: impl IntoIterator<Item = (&'a [u8], &'a [u8])>,
    ) {
        let members = members.into_iter();
        self.write(ctx, members.map(|(member, value)| (member, Some(value))));
    }

    /// Removes several members, in one call to the host. The caller counts.
    pub(crate) fn remove_many(&self, ctx: &Context, members: &[Vec<u8>]) {
        self.write(ctx, members.iter().map(|member| (&member[..], None)));
    }

    fn write<'a>(
        &self,
        ctx: &Context,
        members: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) {
        let mut rows = Vec::with_capacity(members.size_hint().0);
        for (member, value) in members {
            rows.push((self.row_key(member), value));
            if member.len() > SHORT_BYTES_MAX {
                rows.push((self.long_key(&digest(member)), value.map(|_| member)));
            }
        }
        // A single call is faster than a batch of one.
        match &rows[..] {
            [(row, Some(value))] => return ctx.state().put(row, value),
            [(row, None)] => return ctx.state().delete(row),
            _ => {}
        }
        let rows: Vec<_> = rows.iter().map(|(row, value)| (&row[..], *value)).collect();
        ctx.state().write_batch(&rows);
    }

    /// Visits all members with their values.
    pub(crate) fn visit(&self, view: &View, mut visit: impl FnMut(&[u8], &[u8])) {
        let mut scan = view.state().scan(self.hashed(0, HASHES));
        while let Some((row, value)) = scan.next_pair() {
            let value = &value[..value.len() - self.number_bytes];
            visit(&self.member_in(view, row), value);
        }
    }

    /// All members without their values.
    pub(crate) fn all(&self, view: &View) -> Vec<Vec<u8>> {
        let hashed = self.all_hashed(view).into_iter();
        hashed.map(|(_, member)| member).collect()
    }

    /// All members with their hashes, sorted by these.
    pub(crate) fn all_hashed(&self, view: &View) -> Vec<(u64, Vec<u8>)> {
        let mut all = Vec::new();
        let mut scan = view.state().scan(self.hashed(0, HASHES).keys_only());
        while let Some((row, _)) = scan.next_pair() {
            all.push((self.hash_in(row), self.member_in(view, row).into_owned()));
        }
        all
    }

    /// One step of an iteration that begins with the cursor 0. Returns the next cursor, which is 0 after the last step,
    /// and about `count` members. A member that is there during the whole iteration is returned exactly once.
    pub(crate) fn scan(&self, view: &View, cursor: u64, count: u32) -> (u64, Vec<Member>) {
        if cursor >= HASHES {
            return (0, Vec::new());
        }
        let count = count.max(1);
        let range = self.hashed(cursor, HASHES);
        let rows = view.state().scan(range.limit(count.saturating_add(1)));
        let mut rows: Vec<_> = rows.collect();
        let Some((next, _)) = rows.get(count as usize) else {
            return (0, self.members_of(view, rows));
        };
        // Members with the same hash belong to the same step.
        let mut next = self.hash_in(next);
        if self.hash_in(&rows[0].0) == next {
            rows = view.state().scan(self.hashed(next, next + 1)).collect();
            next += 1;
        } else {
            rows.retain(|(row, _)| self.hash_in(row) < next);
        }
        (next % HASHES, self.members_of(view, rows))
    }

    /// The hashes of the members in a range.
    pub(super) fn hashes(&self, view: &View, range: KeyRange) -> Vec<u64> {
        let mut hashes = Vec::new();
        let mut scan = view.state().scan(range.keys_only());
        while let Some((row, _)) = scan.next_pair() {
            hashes.push(self.hash_in(row));
        }
        hashes
    }

    /// The rows of members whose hashes are in a range.
    pub(super) fn hashed(&self, start: u64, end: u64) -> KeyRange {
        let key = |hash| [&self.prefix[..], &hash_bytes(hash)].concat();
        if end < HASHES {
            return KeyRange::within(key(start)..key(end));
        }
        // There is no such hash, so the range ends where the next part of the collection would begin.
        let collection = &self.prefix[..self.prefix.len() - 1];
        KeyRange::within(key(start)..[collection, &[MEMBER + 1]].concat())
    }

    pub(super) fn row_key(&self, member: &[u8]) -> Vec<u8> {
        let short = short(member);
        let mut row = Vec::with_capacity(self.prefix.len() + HASH_BYTES + short.len());
        row.extend_from_slice(&self.prefix);
        row.extend_from_slice(&hash_bytes(hash(member)));
        row.extend_from_slice(&short);
        row
    }

    /// The key of the second row of a long member.
    fn long_key(&self, digest: &[u8]) -> Vec<u8> {
        let collection = &self.prefix[..self.prefix.len() - 1];
        [collection, &[LONG], digest].concat()
    }

    fn hash_in(&self, row: &[u8]) -> u64 {
        hash_from(&row[self.prefix.len()..])
    }

    /// The member that has a row.
    pub(super) fn member_in<'row>(&self, view: &View, row: &'row [u8]) -> Cow<'row, [u8]> {
        self.member_of(view, &row[self.prefix.len() + HASH_BYTES..])
    }

    /// The member for which [`short`] returned this.
    pub(crate) fn member_of<'short>(&self, view: &View, short: &'short [u8]) -> Cow<'short, [u8]> {
        if short.len() <= SHORT_BYTES_MAX {
            return Cow::Borrowed(short);
        }
        let digest = &short[short.len() - DIGEST_BYTES..];
        let member = view.state().get(self.long_key(digest));
        Cow::Owned(member.expect("a long member has a second row"))
    }

    /// The key of the second row of a long member.
    pub(super) fn second_key(&self, member: &[u8]) -> Option<Vec<u8>> {
        (member.len() > SHORT_BYTES_MAX).then(|| self.long_key(&digest(member)))
    }

    fn value_in(&self, mut row: Vec<u8>) -> Vec<u8> {
        row.truncate(row.len() - self.number_bytes);
        row
    }

    fn members_of(&self, view: &View, rows: Vec<Member>) -> Vec<Member> {
        let member = |(row, value): Member| {
            (
                self.member_in(view, &row).into_owned(),
                self.value_in(value),
            )
        };
        rows.into_iter().map(member).collect()
    }
}

/// Removes repeated members. Comparing their hashes first costs a fraction of comparing texts.
pub(crate) fn unique(members: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    let hashed = members.into_iter().map(|member| (hash(&member), member));
    let mut hashed: Vec<_> = hashed.collect();
    hashed.sort_unstable();
    hashed.dedup();
    hashed.into_iter().map(|(_, member)| member).collect()
}

/// What stands for a member in the key of a row: the member itself, or the beginning and a digest of a long one. This is
/// longer than any member that stands for itself.
pub(crate) fn short(member: &[u8]) -> Cow<'_, [u8]> {
    if member.len() <= SHORT_BYTES_MAX {
        return Cow::Borrowed(member);
    }
    let beginning = &member[..=SHORT_BYTES_MAX - DIGEST_BYTES];
    Cow::Owned([beginning, &digest(member)].concat())
}

/// Different members have different digests, also if somebody tries to find two with the same.
fn digest(member: &[u8]) -> [u8; DIGEST_BYTES] {
    *blake3::hash(member).as_bytes()
}

/// The hash with which these bytes begin.
pub(super) fn hash_from(bytes: &[u8]) -> u64 {
    let mut number = [0; 8];
    number[8 - HASH_BYTES..].copy_from_slice(&bytes[..HASH_BYTES]);
    u64::from_be_bytes(number)
}

pub(super) fn hash_bytes(hash: u64) -> [u8; HASH_BYTES] {
    let [_, _, bytes @ ..] = hash.to_be_bytes();
    bytes
}

/// A hash of a member, below [`HASHES`]. It is part of the layout, so it never changes: FNV-1a over eight bytes at a
/// time, then the last step of `SplitMix64`, which spreads similar members over the whole range.
pub(super) fn hash(member: &[u8]) -> u64 {
    let mut hash = 0xcbf2_9ce4_8422_2325 ^ member.len() as u64;
    for chunk in member.chunks(8) {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        hash = (hash ^ u64::from_le_bytes(word)).wrapping_mul(0x0100_0000_01b3);
        hash ^= hash >> 29;
    }
    hash = (hash ^ hash >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    hash = (hash ^ hash >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    (hash ^ hash >> 31) % HASHES
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn hashes_never_change() {
        let hashes = ["", "a", "field", "a member of more than eight bytes"];
        let hashes = hashes.map(|member| hash(member.as_bytes()));
        assert_eq!(
            hashes,
            [
                24_093_318_834_331,
                207_708_166_452_917,
                262_833_692_278_631,
                20_104_477_137_037
            ]
        );
    }

    #[test]
    fn similar_members_have_hashes_all_over_the_range() {
        let members = (0..16_000).map(|number| format!("user:{number}"));
        let hashes: Vec<_> = members.map(|member| hash(member.as_bytes())).collect();
        assert_eq!(hashes.iter().collect::<BTreeSet<_>>().len(), 16_000);
        let mut ranges = [0; 16];
        for hash in hashes {
            ranges[(hash / (HASHES / 16)) as usize] += 1;
        }
        assert!(
            ranges.iter().all(|count| (900..1_100).contains(count)),
            "{ranges:?}"
        );
    }
}
