//! Compares large sorted sets and sets with plain collections, while they are used as queues.

use std::collections::BTreeSet;

use hostd_testing::{Host, Reply, host};
use proptest::prelude::*;

use super::integer;
use super::members::texts;

fn list(host: &mut Host, command: &str, arguments: &[&str]) -> Vec<String> {
    texts(host.call(command, arguments).unwrap())
}

/// Every fourth name has a beginning that is longer than what a head keeps of it.
fn name(number: u32) -> String {
    let width = if number.is_multiple_of(4) { 70 } else { 1 };
    format!("{number:x>width$}")
}

#[derive(Clone, Debug)]
enum Step {
    Add { score: i64, number: u32 },
    Pop { is_max: bool, count: usize },
    Remove { rank: usize },
    RemoveScore(i64),
}

fn step() -> impl Strategy<Value = Step> {
    let score = || -30..30i64;
    prop_oneof![
        6 => (score(), 0..900u32).prop_map(|(score, number)| Step::Add { score, number }),
        3 => (any::<bool>(), 1..4usize).prop_map(|(is_max, count)| Step::Pop { is_max, count }),
        1 => (0..600usize).prop_map(|rank| Step::Remove { rank }),
        1 => score().prop_map(Step::RemoveScore),
    ]
}

/// Changes both the sorted set `k` and its model.
fn apply(host: &mut Host, model: &mut Vec<(i64, String)>, step: &Step) {
    match *step {
        Step::Add { score, number } => {
            let member = name(number);
            integer(host, "zadd", &["k", &score.to_string(), &member]);
            model.retain(|(_, other)| *other != member);
            model.push((score, member));
            model.sort();
        }
        Step::Pop { is_max, count } => {
            let command = if is_max { "zpopmax" } else { "zpopmin" };
            host.call(command, &["k", &count.to_string()]).unwrap();
            let first = if is_max { model.len() - count } else { 0 };
            model.drain(first..first + count);
        }
        Step::Remove { rank } => {
            let (_, member) = model.remove(rank % model.len());
            assert_eq!(integer(host, "zrem", &["k", &member]), 1);
        }
        Step::RemoveScore(score) => {
            let limit = score.to_string();
            integer(host, "zremrangebyscore", &["k", &limit, &limit]);
            model.retain(|(other, _)| *other != score);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 4, max_shrink_iters: 50, ..ProptestConfig::default() })]

    #[test]
    fn a_large_sorted_set_keeps_its_order_and_ranks(steps in prop::collection::vec(step(), 80)) {
        let mut host = host!();
        host.set_checkpoints(false);
        let entry = |number| (i64::from(number % 41) - 20, name(number));
        let mut model: Vec<_> = (0..700).map(entry).collect();
        model.sort();
        let words: Vec<_> = model.iter().flat_map(|(score, name)| [score.to_string(), name.clone()]).collect();
        let arguments: Vec<_> = ["k"].into_iter().chain(words.iter().map(String::as_str)).collect();
        integer(&mut host, "zadd", &arguments);
        for (index, step) in steps.iter().enumerate() {
            if model.len() < 4 {
                break;
            }
            apply(&mut host, &mut model, step);
            let names: Vec<_> = model.iter().map(|(_, name)| name.as_str()).collect();
            let rank = index * 37 % names.len();
            let at = rank.to_string();
            prop_assert_eq!(integer(&mut host, "zrank", &["k", names[rank]]), rank as i64);
            prop_assert_eq!(list(&mut host, "zrange", &["k", &at, &at]), [names[rank]]);
            prop_assert_eq!(integer(&mut host, "zcount", &["k", "-inf", "inf"]), names.len() as i64);
            let lowest = list(&mut host, "zrangebyscore", &["k", "-inf", "inf", "limit", "0", "3"]);
            prop_assert!(lowest.iter().eq(names.iter().take(3)));
            let highest = list(&mut host, "zrevrange", &["k", "0", "2"]);
            prop_assert!(highest.iter().eq(names.iter().rev().take(3)));
        }
        let all = list(&mut host, "zrange", &["k", "0", "-1"]);
        prop_assert!(all.iter().eq(model.iter().map(|(_, name)| name)));
    }
}

fn add_all(host: &mut Host, members: &BTreeSet<String>) {
    let members = members.iter().map(String::as_str);
    integer(
        host,
        "sadd",
        &["k"].into_iter().chain(members).collect::<Vec<_>>(),
    );
}

#[test]
fn spop_returns_each_member_once_while_others_come_and_go() {
    let mut host = host!();
    let mut model: BTreeSet<_> = (0..600).map(name).collect();
    add_all(&mut host, &model);
    for round in 0.. {
        let count = 1 + round % 7;
        for member in list(&mut host, "spop", &["k", &count.to_string()]) {
            assert!(model.remove(&member), "{member}");
        }
        if model.is_empty() {
            break;
        }
        if round % 50 == 3 {
            let member = model.pop_first().unwrap();
            assert_eq!(integer(&mut host, "srem", &["k", &member, "none"]), 1);
        }
        let new = BTreeSet::from([name(1_000 + round)]);
        add_all(&mut host, &new);
        model.extend(new);
        assert_eq!(integer(&mut host, "scard", &["k"]), model.len() as i64);
    }
    assert_eq!(host.call("spop", &["k"]), Ok(Reply::Nil));
}

#[test]
fn every_member_has_the_same_chance_to_be_popped() {
    const MEMBERS: u32 = 100;
    const DRAWS: u32 = 1_500;
    // A member comes back at once. After `SREM` of the first member, only a part of the set is in its pile.
    for also in ["", "r('srem', 'k', first) r('sadd', 'k', first)"] {
        let mut host = host!();
        let members: BTreeSet<_> = (0..MEMBERS).map(|number| format!("m{number}")).collect();
        add_all(&mut host, &members);
        let script = format!(
            "local r, drawn = redis.call, {{}} local first = r('smembers', 'k')[1] \
             for i = 1, 100 do drawn[i] = r('spop', 'k') r('sadd', 'k', drawn[i]) {also} end return drawn"
        );
        let drawn: Vec<_> = (0..DRAWS / 100)
            .flat_map(|_| list(&mut host, "eval", &[&script, "0"]))
            .collect();
        // Pearson's test, as for `SRANDMEMBER`.
        let expected = f64::from(DRAWS) / f64::from(MEMBERS);
        let squares = members.iter().map(|member| {
            let times = drawn.iter().filter(|drawn| *drawn == member).count() as u32;
            (f64::from(times) - expected).powi(2) / expected
        });
        let sum: f64 = squares.sum();
        let limit = f64::from(MEMBERS) + 5.0 * f64::from(2 * MEMBERS).sqrt();
        assert!(sum < limit, "{sum} is over {limit}");
    }
}
