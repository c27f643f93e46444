//! A list of the members of a set, from which `SPOP` draws.
//!
//! Before cluster version 12, a draw among the rows of members pays for those that were removed since the last
//! checkpoint. So it costs more and more while a set is emptied. The *pile* has the hashes of the members without any
//! holes: a member is drawn by its index, and the last hash takes its place.
//!
//! Only `SPOP` makes a pile, a few members with each draw, in the order of their hashes. Other sets pay nothing for it.
//! The hashes are in rows `p` number, except for the last few, which are in the head.

use hostd_sdk::{Argument as _, prelude::*};

use super::collection::Elements;
use super::members::{HASH_BYTES, HASHES, Members, hash_bytes, hash_from};

/// The part of a set's rows that has the pile.
const PILE: u8 = b'p';

/// How many hashes a row has. As many fit into a head.
const ROW_HASHES: u64 = 32;
const ROW_BYTES: usize = ROW_HASHES as usize * HASH_BYTES;

/// How many members are added to the pile for each that is drawn, until it has all, and how many by one command.
const LISTED_PER_DRAW: u64 = 16;
const LISTED_MAX: u64 = 4_000;

/// More members than this are drawn together, without the pile.
const POPPED_MAX: u64 = 1_000;

#[derive(Default)]
struct Pile {
    /// The pile has the members with hashes below this one.
    end: u64,
    /// How many rows it has.
    rows: u64,
    /// The hashes after those in rows.
    top: Vec<u8>,
}

impl Pile {
    fn of(set: &Elements) -> Option<Self> {
        let (end, rest) = set.head.rest.split_first_chunk()?;
        let (rows, top) = rest.split_first_chunk()?;
        Some(Self {
            end: u64::from_le_bytes(*end),
            rows: u64::from_le_bytes(*rows),
            top: top.to_vec(),
        })
    }

    fn to_rest(&self) -> Vec<u8> {
        let (end, rows) = (self.end.to_le_bytes(), self.rows.to_le_bytes());
        [&end[..], &rows, &self.top].concat()
    }

    fn length(&self) -> u64 {
        self.rows * ROW_HASHES + (self.top.len() / HASH_BYTES) as u64
    }

    fn push(&mut self, ctx: &Context, set: &Elements, hash: u64) {
        if self.top.len() == ROW_BYTES {
            ctx.state().put(row_key(set, self.rows), &self.top);
            self.rows += 1;
            self.top.clear();
        }
        self.top.extend_from_slice(&hash_bytes(hash));
    }

    /// Removes the hash at an index below the length.
    fn take(&mut self, ctx: &Context, set: &Elements, index: u64) -> u64 {
        let read = |key: &[u8]| ctx.state().get(key).expect("the pile has this row");
        if self.top.is_empty() {
            self.rows -= 1;
            let key = row_key(set, self.rows);
            self.top = read(&key);
            ctx.state().delete(key);
        }
        let last = self.top.len() - HASH_BYTES;
        let at = (index % ROW_HASHES) as usize * HASH_BYTES;
        let taken;
        if index / ROW_HASHES == self.rows {
            taken = hash_from(&self.top[at..]);
            self.top.copy_within(last.., at);
        } else {
            let key = row_key(set, index / ROW_HASHES);
            let mut row = read(&key);
            taken = hash_from(&row[at..]);
            row[at..at + HASH_BYTES].copy_from_slice(&self.top[last..]);
            ctx.state().put(key, row);
        }
        self.top.truncate(last);
        taken
    }

    /// Adds the next `count` members that the pile does not have, and those with the same hash as the last one.
    fn grow(&mut self, ctx: &Context, set: &Elements, members: &Members, count: u32) {
        let mut hashes = members.hashes(ctx, members.hashed(self.end, HASHES).limit(count));
        self.end = HASHES;
        if let Some(&last) = hashes.get(count as usize - 1) {
            hashes.retain(|hash| *hash < last);
            hashes.extend(members.hashes(ctx, members.hashed(last, last + 1)));
            self.end = last + 1;
        }
        for hash in hashes {
            self.push(ctx, set, hash);
        }
    }

    /// Draws a member and removes it from the pile. Each has the same chance, whether the pile has it or not.
    fn draw(&mut self, ctx: &Context, set: &Elements, members: &Members) -> Vec<u8> {
        let index = ctx.random().below(set.head.count);
        if index >= self.length() {
            return members.draw_from(ctx, self.end, set.head.count - self.length());
        }
        let hash = self.take(ctx, set, index);
        let member = members.member_at(ctx, members.hashed(hash, hash + 1), 0);
        member.expect("the pile has only members")
    }
}

fn row_key(set: &Elements, number: u64) -> Vec<u8> {
    set.row_key(PILE, &number.to_be_bytes())
}

/// The members of a set.
impl Elements {
    /// All members; those of a small set, which are whole numbers, in rising order.
    pub(crate) fn set_members(&self, view: &View) -> Vec<Vec<u8>> {
        let mut members = self.members().all(view);
        if !self.head.is_large {
            members.sort_by_cached_key(|member| i64::parse(member.clone()).ok());
        }
        members
    }

    /// Adds different members. Returns how many of them are new.
    pub(crate) fn add_members(&mut self, ctx: &Context, added: &[Vec<u8>]) -> u64 {
        let members = self.members();
        let mut rows = Vec::with_capacity(added.len());
        for member in added {
            rows.push((members.row_key(ctx, member), &member[..], &[][..]));
        }
        if self.head.count > 0 {
            let keys: Vec<_> = rows.iter().map(|(key, ..)| &key[..]).collect();
            let mut found = ctx.state().get_many(&keys).into_iter();
            rows.retain(|_| found.next().flatten().is_none());
        }
        if rows.is_empty() {
            return 0;
        }
        members.put_rows(ctx, &mut rows);
        self.head.count += rows.len() as u64;
        if let Some(mut pile) = Pile::of(self) {
            for hash in rows.iter().map(|(key, ..)| members.hash_in(key)) {
                if hash < pile.end {
                    pile.push(ctx, self, hash);
                }
            }
            self.head.rest = pile.to_rest();
        }
        rows.len() as u64
    }

    /// Removes different members. Returns how many of them there were.
    pub(crate) fn remove_members(&mut self, ctx: &Context, removed: &[Vec<u8>]) -> u64 {
        let members = self.members();
        let keys = members.present(ctx, removed, usize::MAX);
        if !keys.is_empty() {
            self.remove_rows(ctx, &members, &keys);
        }
        keys.len() as u64
    }

    /// Removes the members that have these rows. If no others are left, the rows stay until the set is saved.
    fn remove_rows(&mut self, ctx: &Context, members: &Members, keys: &[Vec<u8>]) {
        self.head.count -= keys.len() as u64;
        if self.head.count > 0 {
            members.remove_rows(ctx, keys);
        }
        // Their positions in the pile are not known, so the next draw begins a new one, which writes over its rows.
        if Pile::of(self).is_some_and(|pile| keys.iter().any(|key| members.hash_in(key) < pile.end))
        {
            self.head.rest.clear();
        }
    }

    /// Removes so many members, or all if there are fewer. Each has the same chance.
    pub(crate) fn pop_members(&mut self, ctx: &Context, wanted: u64) -> Vec<Vec<u8>> {
        let (members, count) = (self.members(), self.head.count);
        let pile = Pile::of(self).or_else(|| (count > ROW_HASHES).then(Pile::default));
        let Some(mut pile) = pile.filter(|_| wanted < count && (1..=POPPED_MAX).contains(&wanted))
        else {
            let drawn = members.draw_different(ctx, count, wanted);
            if wanted >= count {
                // The rows go with the key.
                self.head.count = 0;
            } else {
                self.remove_rows(ctx, &members, &members.row_keys(ctx, &drawn));
            }
            return drawn;
        };
        if pile.end < HASHES {
            let listed = (wanted * LISTED_PER_DRAW).min(LISTED_MAX);
            pile.grow(ctx, self, &members, listed as u32);
        }
        let mut drawn = Vec::with_capacity(wanted as usize);
        for _ in 0..wanted {
            let member = pile.draw(ctx, self, &members);
            members.remove_rows(ctx, &[members.row_key(ctx, &member)]);
            drawn.push(member);
            self.head.count -= 1;
        }
        self.head.rest = pile.to_rest();
        drawn
    }
}
