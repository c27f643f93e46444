//! The members of a hash, a set or a sorted set, each with a value.
//!
//! Their rows are sorted by a hash of the member. So an iteration can continue at a number, and a member can be drawn at
//! random, without further rows. The members of several sets come in the same order.
//!
//! Keys of rows have a limited size, so the row of a long member has a stand-in, as `long` says.

use std::borrow::Cow;

use hostd_sdk::prelude::*;
use hostd_sdk::state::KeyRange;

use super::collection::Elements;
use super::long::{self, LongTexts, SHORT_BYTES_MAX, is_long};
use super::read::rows_at;

/// The part of a collection's rows that has members.
const MEMBER: u8 = b'm';

/// The part that has the texts of long members.
const LONG: u8 = b'l';

/// A step of an iteration ends once it has so many bytes, so that its reply has room for the largest member.
const STEP_BYTES_MAX: usize = 4 << 20;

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
        let row = view.state().get(self.row_key(view, member))?;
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
        let keys: Vec<_> = members.map(|member| self.row_key(view, member)).collect();
        rows_at(view, &keys)
    }

    /// The keys of the rows of those members that there are. So many are read at once: their values may be large.
    pub(super) fn present(&self, view: &View, members: &[Vec<u8>], at_once: usize) -> Vec<Vec<u8>> {
        let mut keys = self.row_keys(view, members);
        let mut found = Vec::with_capacity(keys.len());
        for keys in keys.chunks(at_once) {
            found.extend(rows_at(view, keys).iter().map(Option::is_some));
        }
        let mut found = found.into_iter();
        keys.retain(|_| found.next() == Some(true));
        keys
    }

    /// Adds several members, or changes their values, in one call to the host. Each comes with the key of its row and its
    /// value. The caller counts.
    pub(super) fn put_rows(&self, ctx: &Context, rows: &mut [(Vec<u8>, &[u8], &[u8])]) {
        for (key, member, _) in &mut *rows {
            if is_long(member) {
                self.keep(ctx, key, member);
            }
        }
        // A single call is faster than a batch of one.
        if let [(key, _, value)] = &*rows {
            return ctx.state().put(key, value);
        }
        let rows = rows.iter().map(|(key, _, value)| (&key[..], Some(*value)));
        ctx.state().write_batch(&rows.collect::<Vec<_>>());
    }

    /// Removes the members that have these rows, in one call to the host. The caller counts.
    pub(super) fn remove_rows(&self, ctx: &Context, keys: &[Vec<u8>]) {
        for key in keys {
            self.remove_text(ctx, key);
        }
        if let [key] = keys {
            return ctx.state().delete(key);
        }
        let rows = keys.iter().map(|key| (&key[..], None));
        ctx.state().write_batch(&rows.collect::<Vec<_>>());
    }

    /// Visits all members with their values.
    pub(crate) fn visit(&self, view: &View, mut visit: impl FnMut(Cow<'_, [u8]>, &[u8])) {
        let mut scan = view.state().scan(self.hashed(0, HASHES));
        while let Some((row, value)) = scan.next_pair() {
            let value = &value[..value.len() - self.number_bytes];
            visit(self.member_in(view, row), value);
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
            let member = self.member_in(view, row).into_owned();
            all.push((self.hash_in(row), member));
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
        let mut scan = view.state().scan(range.limit(count.saturating_add(1)));
        let (mut found, mut bytes) = (Vec::new(), 0);
        // Members with the same hash belong to the same step. Those with the last hash begin here.
        let (mut last, mut last_from) = (HASHES, 0);
        loop {
            let Some((row, value)) = scan.next_pair() else {
                return (0, found);
            };
            let hash = self.hash_in(row);
            if hash != last {
                (last, last_from) = (hash, found.len());
            }
            if found.len() == count as usize || bytes >= STEP_BYTES_MAX {
                break;
            }
            let member = self.with_value(view, row, value);
            bytes += member.0.len() + member.1.len();
            found.push(member);
        }
        found.truncate(last_from);
        if !found.is_empty() {
            return (last, found);
        }
        let rows = view.state().scan(self.hashed(last, last + 1));
        found.extend(rows.map(|(row, value)| self.with_value(view, &row, &value)));
        ((last + 1) % HASHES, found)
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

    /// The key of a member's row. If the member is long and new, it needs [`Members::keep`] before the row is written.
    pub(super) fn row_key(&self, view: &View, member: &[u8]) -> Vec<u8> {
        if is_long(member) {
            return self.texts().find(view, &self.prefix, member);
        }
        let mut row = Vec::with_capacity(self.prefix.len() + HASH_BYTES + member.len());
        row.extend_from_slice(&self.prefix);
        row.extend_from_slice(&hash_bytes(hash(member)));
        row.extend_from_slice(member);
        row
    }

    pub(super) fn row_keys(&self, view: &View, members: &[Vec<u8>]) -> Vec<Vec<u8>> {
        let keys = members.iter().map(|member| self.row_key(view, member));
        keys.collect()
    }

    /// The key of a long member's row, from its [`long::reference`] and a prefix of it.
    pub(super) fn referenced_key(&self, reference: &[u8], prefix: &[u8]) -> Vec<u8> {
        long::key_from(&self.prefix, reference, prefix)
    }

    /// Stores the text of a long member that is new, and completes the key of its row.
    pub(super) fn keep(&self, ctx: &Context, key: &mut [u8], member: &[u8]) {
        self.texts().keep(ctx, key, member);
    }

    /// Removes the text of a long member.
    pub(super) fn remove_text(&self, ctx: &Context, key: &[u8]) {
        if self.has_stand_in(key) {
            self.texts().remove(ctx, key);
        }
    }

    pub(super) fn texts(&self) -> LongTexts {
        let collection = &self.prefix[..self.prefix.len() - 1];
        let prefix = [collection, &[LONG]].concat();
        LongTexts { prefix }
    }

    fn has_stand_in(&self, key: &[u8]) -> bool {
        key.len() > self.prefix.len() + HASH_BYTES + SHORT_BYTES_MAX
    }

    pub(super) fn hash_in(&self, row: &[u8]) -> u64 {
        hash_from(&row[self.prefix.len()..])
    }

    /// The member that has a row.
    pub(super) fn member_in<'row>(&self, view: &View, row: &'row [u8]) -> Cow<'row, [u8]> {
        if self.has_stand_in(row) {
            return Cow::Owned(self.texts().read(view, row));
        }
        Cow::Borrowed(&row[self.prefix.len() + HASH_BYTES..])
    }

    fn value_in(&self, mut row: Vec<u8>) -> Vec<u8> {
        row.truncate(row.len() - self.number_bytes);
        row
    }

    fn with_value(&self, view: &View, row: &[u8], value: &[u8]) -> Member {
        let value = &value[..value.len() - self.number_bytes];
        (self.member_in(view, row).into_owned(), value.to_vec())
    }
}

/// Removes repeated members. Comparing their hashes first costs a fraction of comparing texts.
pub(crate) fn unique(members: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    if members.len() == 1 {
        return members;
    }
    let hashed = members.into_iter().map(|member| (hash(&member), member));
    let mut hashed: Vec<_> = hashed.collect();
    hashed.sort_unstable();
    hashed.dedup();
    hashed.into_iter().map(|(_, member)| member).collect()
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
    let mut add = |word: &[u8; 8]| {
        hash = (hash ^ u64::from_le_bytes(*word)).wrapping_mul(0x0100_0000_01b3);
        hash ^= hash >> 29;
    };
    let (words, rest) = member.as_chunks();
    let (blocks, words) = words.as_chunks::<16>();
    for block in blocks {
        // Written out, because a loop costs as much fuel as its body.
        macro_rules! add {
            ($($word:literal)*) => { $(add(&block[$word]);)* };
        }
        add!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);
    }
    words.iter().for_each(&mut add);
    if !rest.is_empty() {
        let mut word = [0; 8];
        word[..rest.len()].copy_from_slice(rest);
        add(&word);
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
        let long: Vec<u8> = (0..=250).cycle().take(300).collect();
        assert_eq!(hash(&long), 8_288_968_698_535);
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
