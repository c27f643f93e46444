//! Compares the ranks of sorted sets with a `BTreeSet` while the tree that counts their members grows and shrinks.

use std::collections::{BTreeMap, BTreeSet};

use hostd_testing::{Host, component, host, plugin};

use super::integer;
use super::members::texts;

/// The sorted set `z`, and the members that it must have.
struct Set {
    host: Host,
    scores: BTreeMap<String, usize>,
    order: BTreeSet<(usize, String)>,
    random: u64,
}

impl Set {
    fn on(mut host: Host) -> Self {
        host.set_checkpoints(false);
        Self {
            host,
            scores: BTreeMap::new(),
            order: BTreeSet::new(),
            random: 1,
        }
    }

    fn draw(&mut self, bound: usize) -> usize {
        self.random = (self.random.wrapping_mul(6_364_136_223_846_793_005)).wrapping_add(1);
        (self.random >> 33) as usize % bound
    }

    fn add(&mut self, members: Vec<(usize, String)>) {
        let mut words = vec!["z".to_owned()];
        for (score, member) in members {
            words.extend([score.to_string(), member.clone()]);
            if let Some(old) = self.scores.insert(member.clone(), score) {
                self.order.remove(&(old, member.clone()));
            }
            self.order.insert((score, member));
        }
        self.host.measure("zadd", &words).0.unwrap();
    }

    fn remove_ranks(&mut self, first: usize, count: usize) {
        let removed: Vec<_> = self.order.iter().skip(first).take(count).cloned().collect();
        let range = [first, first + count - 1].map(|rank| rank.to_string());
        let replied = integer(
            &mut self.host,
            "zremrangebyrank",
            &["z", &range[0], &range[1]],
        );
        assert_eq!(replied as usize, removed.len());
        for entry in &removed {
            self.order.remove(entry);
            self.scores.remove(&entry.1);
        }
    }

    /// Checks some ranks in both directions.
    fn check(&mut self) {
        for _ in 0..3 {
            let rank = self.draw(self.order.len());
            let (score, member) = self.order.iter().nth(rank).unwrap().clone();
            let at = rank.to_string();
            let found = self.host.call("zrange", &["z", &at, &at]).unwrap();
            assert_eq!(texts(found), [member.as_str()]);
            let below = self.order.range(..(score, String::new())).count();
            let counted = integer(
                &mut self.host,
                "zcount",
                &["z", "-inf", &format!("({score}")],
            );
            assert_eq!(counted as usize, below);
            if self.scores.contains_key(&member) {
                assert_eq!(
                    integer(&mut self.host, "zrank", &["z", &member]) as usize,
                    rank
                );
            }
        }
    }

    /// Adds members or changes their scores in 20 steps, and then removes nearly all.
    fn grow_and_shrink(&mut self, members: usize, scores: usize, prefix: &str) {
        for _ in 0..20 {
            let mut draw = |_| {
                (
                    self.draw(scores),
                    format!("{prefix}{}", self.draw(2 * members)),
                )
            };
            let added = (0..members / 20).map(&mut draw).collect();
            self.add(added);
            self.check();
        }
        while self.order.len() > 3 {
            let first = self.draw(self.order.len());
            let count = 1 + self.draw(self.order.len() / 2);
            self.remove_ranks(first, count);
            self.check();
        }
    }
}

#[test]
fn ranks_hold_while_short_members_come_and_go() {
    let mut set = Set::on(host!());
    set.grow_and_shrink(8_000, 1_000_000, "member ");
    set.grow_and_shrink(600, 3, "again ");
}

/// Few of their sort keys fit into a node, so the tree has three levels.
#[test]
fn ranks_hold_for_members_with_a_long_common_prefix() {
    Set::on(host!()).grow_and_shrink(3_000, 1, &"x".repeat(1_000));
    Set::on(host!()).grow_and_shrink(600, 2, &"x".repeat(1_100));
}

/// Only the order and the counts of the old members are written, so they are not looked up by name.
#[test]
fn the_skip_list_of_state_version_4_is_read_and_then_replaced() {
    const COUNT: usize = 3_000;
    let row = |part: &[u8], rest: &[u8]| [b"e", &1u64.to_be_bytes()[..], part, rest].concat();
    let sort_key = |score: usize| {
        [
            &((score as f64).to_bits() | 1 << 63).to_be_bytes()[..],
            b"old",
        ]
        .concat()
    };
    let numbers = |numbers: &[u64]| {
        numbers
            .iter()
            .flat_map(|it| it.to_le_bytes())
            .collect::<Vec<_>>()
    };
    let head = [&[4, 1], &numbers(&[1, COUNT as u64])[..], &[2]].concat();
    let mut words = vec![
        b"rz".to_vec(),
        [&head[..], &[19], &numbers(&[2]), &[6]].concat(),
        b"t".to_vec(),
        numbers(&[1, 2, 0]),
        row(b"k\x01", b""),
        numbers(&[0]),
        row(b"k\x02", b""),
        numbers(&[COUNT as u64]),
    ];
    for score in 0..COUNT {
        words.extend([row(b"o", &sort_key(score)), Vec::new()]);
    }
    // One bucket is larger than the tree would let it be.
    for first in (0..=2_700).step_by(50) {
        let count = if first == 2_700 { 300 } else { 50 };
        words.extend([row(b"k\x01", &sort_key(first)), numbers(&[count])]);
    }
    let mut host = Host::new(&plugin("../../tests/fixtures/kv-rows"));
    host.measure("put", &words).0.unwrap();
    host.upgrade(&component(env!("CARGO_MANIFEST_DIR")))
        .unwrap();
    let mut set = Set::on(host);
    set.order
        .extend((0..COUNT).map(|score| (score, "old".into())));
    let middle = ["z", "-inf", "1520"];
    let (_, before) = set.host.measure("zcount", &middle);
    set.check();
    set.add(vec![(2_800, "new".into())]);
    let (_, after) = set.host.measure("zcount", &middle);
    assert!(after < before / 2, "{before}, {after}");
    set.grow_and_shrink(1_000, COUNT, "new ");
}
