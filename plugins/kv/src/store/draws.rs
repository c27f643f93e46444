//! Draws members at random.

use std::collections::BTreeSet;

use hostd_sdk::prelude::*;
use hostd_sdk::state::KeyRange;

use super::members::{HASHES, Member, Members};

/// How many members are in a range of hashes on average.
const RANGE_MEMBERS: u64 = 32;

/// How many members a range can have. It practically never has more.
const RANGE_POSITIONS: u64 = 80;

/// How often a member is drawn before equal chances are given up.
const TRIES_MAX: u32 = 100;

/// Drawing a member costs about as much as passing this many.
const DRAW_COST: u64 = 32;

impl Members {
    /// A member drawn at random, of `count` members in all; each has the same chance.
    pub(crate) fn draw(&self, view: &View, count: u64) -> Option<Member> {
        if count == 0 {
            return None;
        }
        let member = self.draw_one(view, count);
        let value = self.get(view, &member)?;
        Some((member, value))
    }

    /// Several different members drawn at random, of `count` members in all.
    pub(crate) fn draw_many(&self, view: &View, count: u64, wanted: u64) -> Vec<Member> {
        let members = self.draw_different(view, count, wanted);
        let values = self.get_many(view, &members).into_iter().flatten();
        members.into_iter().zip(values).collect()
    }

    /// As [`Members::draw_many`], without the values.
    pub(crate) fn draw_different(&self, view: &View, count: u64, wanted: u64) -> Vec<Vec<u8>> {
        if wanted >= count {
            return self.all(view);
        }
        if (1..count / DRAW_COST).contains(&wanted) {
            let mut drawn = BTreeSet::new();
            // More are needed only if somebody has chosen members with similar hashes.
            for _ in 0..2 * wanted {
                drawn.insert(self.draw_one(view, count));
                if drawn.len() as u64 == wanted {
                    return drawn.into_iter().collect();
                }
            }
        }
        // Floyd's algorithm: each set of positions has the same chance (Bentley, "A sample of brilliance", 1987).
        let mut positions = BTreeSet::new();
        for (last, random) in (count - wanted..count).zip(numbers(view, wanted)) {
            let position = below(last + 1, random);
            if !positions.insert(position) {
                positions.insert(last);
            }
        }
        let mut scan = view.state().scan(self.hashed(0, HASHES).keys_only());
        let mut passed = 0;
        let members = positions.into_iter().map(|position| {
            while passed < position {
                scan.next_pair();
                passed += 1;
            }
            passed += 1;
            let (row, _) = scan.next_pair().expect("there are as many as were counted");
            self.member_in(view, row).into_owned()
        });
        members.collect()
    }

    /// So many members drawn at random, of `count` members in all. The same can be drawn again.
    pub(crate) fn draw_repeatedly(&self, view: &View, count: u64, wanted: u64) -> Vec<Vec<u8>> {
        if wanted < count / DRAW_COST {
            return (0..wanted).map(|_| self.draw_one(view, count)).collect();
        }
        // Of long members, only those that are drawn are read.
        let mut scan = view.state().scan(self.hashed(0, HASHES).keys_only());
        let mut rows = Vec::new();
        while let Some((row, _)) = scan.next_pair() {
            rows.push(row.to_vec());
        }
        let positions = numbers(view, wanted).map(|random| below(count, random) as usize);
        let members = positions.map(|position| self.member_in(view, &rows[position]).into_owned());
        members.collect()
    }

    fn draw_one(&self, view: &View, count: u64) -> Vec<u8> {
        self.draw_from(view, 0, count)
    }

    /// One of the `count` members whose hashes are not below `first`.
    pub(super) fn draw_from(&self, view: &View, first: u64, count: u64) -> Vec<u8> {
        let random = view.random();
        if count <= 2 * RANGE_POSITIONS {
            let position = random.below(count) as u32;
            let member = self.member_at(view, self.hashed(first, HASHES), position);
            return member.expect("there are as many as were counted");
        }
        let ranges = count / RANGE_MEMBERS;
        let width = u128::from(HASHES - first);
        let start = |range| first + (u128::from(range) * width / u128::from(ranges)) as u64;
        for _ in 0..TRIES_MAX {
            // All positions have the same chance. If there is no member, another position is drawn.
            let position = random.below(ranges * RANGE_POSITIONS);
            let range = position / RANGE_POSITIONS;
            let range = self.hashed(start(range), start(range + 1));
            if let Some(member) = self.member_at(view, range, (position % RANGE_POSITIONS) as u32) {
                return member;
            }
        }
        // Somebody has chosen members with similar hashes.
        let from = self.hashed(random.range(first..HASHES), HASHES);
        let member = self.member_at(view, from, 0);
        let lowest = || self.member_at(view, self.hashed(first, HASHES), 0);
        member.or_else(lowest).expect("there is a member")
    }

    /// The member that has a position in a range, if the range has so many.
    pub(super) fn member_at(&self, view: &View, range: KeyRange, position: u32) -> Option<Vec<u8>> {
        let mut scan = view.state().scan(range.keys_only().limit(position + 1));
        for _ in 0..position {
            scan.next_pair()?;
        }
        let (row, _) = scan.next_pair()?;
        Some(self.member_in(view, row).into_owned())
    }
}

/// Random numbers, in as few calls to the host as possible.
fn numbers(view: &View, count: u64) -> impl Iterator<Item = u64> {
    let bytes = view.random().bytes(8 * count as usize);
    let numbers = (0..count as usize).map(move |index| bytes[8 * index..].first_chunk().copied());
    numbers.map(|number| u64::from_le_bytes(number.expect("there are as many bytes")))
}

/// A number below a bound, which is so small that all have practically the same chance.
fn below(bound: u64, random: u64) -> u64 {
    ((u128::from(bound) * u128::from(random)) >> 64) as u64
}
