//! Finds a command by its name, in a hash table that is built while the plugin is compiled.

use crate::arguments::Arguments;
use crate::bindings::hostd::plugin::types::Token;
use crate::bytes::are_short_and_equal;
use crate::describe::CommandInfo;
use crate::{Context, Result, View};

/// A reply in prefix order.
pub type Tokens = Vec<Token>;

/// The function that runs a command.
#[derive(Clone, Copy, Debug)]
pub enum Runner {
    /// Of a write command.
    Write(fn(&mut Context, &mut Arguments) -> Result<Tokens>),
    /// Of a read command.
    Read(fn(&View, &mut Arguments) -> Result<Tokens>),
}

/// A slot of the hash table.
pub type Slot = Option<Entry>;

/// A command in the hash table.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    pub(crate) name: &'static str,
    pub(crate) runner: Runner,
    /// The position of its group among the plugin's, and its position in that group.
    pub(crate) position: (u16, u16),
}

/// The size of a hash table that these commands fill at most by half.
pub const fn slot_count(mut groups: &[&[CommandInfo]]) -> usize {
    let mut commands = 0;
    while let [group, rest @ ..] = groups {
        commands += group.len();
        groups = rest;
    }
    (2 * commands).next_power_of_two()
}

/// The hash table of commands, whose functions are in the same order. `N` is their [`slot_count`].
pub const fn slots<const N: usize>(groups: &[&[CommandInfo]], runners: &[&[Runner]]) -> [Slot; N] {
    let mut slots = [None; N];
    let (mut group, mut index) = (0, 0);
    while group < groups.len() {
        if index == groups[group].len() {
            (group, index) = (group + 1, 0);
            continue;
        }
        let name = groups[group][index].name;
        let mut slot = hash(name.as_bytes());
        while slots[slot % N].is_some() {
            slot += 1;
        }
        slots[slot % N] = Some(Entry {
            name,
            runner: runners[group][index],
            position: (group as u16, index as u16),
        });
        index += 1;
    }
    slots
}

/// The command with this name, in any case.
#[inline]
pub(crate) fn find(slots: &'static [Slot], name: &[u8]) -> Option<&'static Entry> {
    let mut slot = hash(name);
    loop {
        let entry = slots[slot % slots.len()].as_ref()?;
        let is_same = |(own, given): (u8, &u8)| own == given.to_ascii_lowercase();
        if are_short_and_equal(entry.name.as_bytes(), name)
            || (entry.name.len() == name.len() && entry.name.bytes().zip(name).all(is_same))
        {
            return Some(entry);
        }
        slot += 1;
    }
}

/// A hash of a name's length and of four of its bytes, without their case. A loop over all bytes would cost more fuel
/// than the few collisions do.
#[inline]
const fn hash(name: &[u8]) -> usize {
    let [first, .., last] = *name else {
        return 0;
    };
    let bytes = [first, name[1], name[name.len() / 2], last];
    let word = (u32::from_le_bytes(bytes) | 0x2020_2020).wrapping_add((name.len() as u32) << 5);
    (word.wrapping_mul(0x9e37_79b9) >> 20) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_with_the_same_hash_are_told_apart_in_any_case() {
        const fn named(name: &'static str) -> CommandInfo {
            CommandInfo {
                name,
                ..CommandInfo::unknown()
            }
        }
        const GROUPS: &[&[CommandInfo]] = &[
            &[named("get_a_1x"), named("a")],
            &[],
            &[named("get_a_2x"), named("b")],
        ];
        const RUN: Runner = Runner::Read(|_, _| Ok(Vec::new()));
        const SLOTS: &[Slot] =
            &slots::<{ slot_count(GROUPS) }>(GROUPS, &[&[RUN; 2], &[], &[RUN; 2]]);
        assert_eq!(hash(b"get_a_1x"), hash(b"GET_A_2X"));
        let position = |name: &str| find(SLOTS, name.as_bytes()).map(|entry| entry.position);
        let found = ["get_a_1x", "A", "GET_a_2x", "b"].map(position);
        assert_eq!(found, [(0, 0), (0, 1), (2, 0), (2, 1)].map(Some));
        assert_eq!(["get_a_3x", "get_a_1", "c", ""].map(position), [None; 4]);
        assert!(find(&const { slots::<{ slot_count(&[]) }>(&[], &[]) }, b"a").is_none());
    }
}
