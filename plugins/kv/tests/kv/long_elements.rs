//! Tests elements that do not fit into the key of a row, up to the size of a value.

use std::collections::BTreeMap;

use hostd_testing::{Host, Reply, host};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::integer;
use super::members::texts;

/// The most that an element can have by default.
const VALUE_BYTES: usize = (8 << 20) - 9;

fn list(host: &mut Host, command: &str, arguments: &[&str]) -> Vec<String> {
    texts(host.call(command, arguments).unwrap())
}

/// Names share prefixes that end around the limits of a key and of a piece, and many share the same one.
fn name(number: usize) -> String {
    const PREFIXES: [usize; 10] = [3, 992, 1022, 1024, 4077, 5000, 5000, 5000, 5000, 20_000];
    let prefix = match number % 97 {
        0 => (256 << 10) - 2,
        _ => PREFIXES[number % 10],
    };
    let end = match number / 10 {
        0 => String::new(),
        1 => "\0".into(),
        2 => "x".into(),
        3 => "\u{10ffff}".into(),
        other => other.to_string(),
    };
    "x".repeat(prefix) + &end
}

#[derive(Clone, Debug)]
enum Step {
    Add(Vec<(i64, usize)>),
    Remove(usize),
    Pop {
        is_max: bool,
        count: usize,
    },
    RemoveRanks(usize),
    RemoveNames(usize),
    /// Commands that make the key anew, with the same content.
    Rebuild(&'static str),
    Restart,
}

fn step(scores: i64) -> impl Strategy<Value = Step> {
    let number = || 0..600usize;
    let rebuild = select(vec![
        "zunionstore k 1 k",
        "zinterstore k 2 k k WEIGHTS 1 0",
        "zrangestore k k 0 -1",
        "copy k other, del k, rename other k",
        "move k 1, swapdb 0 1",
    ]);
    prop_oneof![
        12 => prop::collection::vec((0..scores, number()), 1..5).prop_map(Step::Add),
        3 => number().prop_map(Step::Remove),
        2 => (any::<bool>(), 1..3usize).prop_map(|(is_max, count)| Step::Pop { is_max, count }),
        1 => number().prop_map(Step::RemoveRanks),
        1 => number().prop_map(Step::RemoveNames),
        1 => rebuild.prop_map(Step::Rebuild),
        1 => Just(Step::Restart),
    ]
}

/// The members of the sorted set `k`, in their order.
type Model = Vec<(i64, String)>;

/// Ranges of names are defined only then.
fn has_one_score(model: &Model) -> bool {
    model.iter().all(|(score, _)| *score == model[0].0)
}

fn apply(host: &mut Host, model: &mut Model, step: &Step) {
    match *step {
        Step::Add(ref members) => {
            let (mut words, before) = (vec!["k".to_owned()], model.len());
            for &(score, number) in members {
                let member = name(number);
                words.extend([score.to_string(), member.clone()]);
                model.retain(|(_, other)| *other != member);
                model.push((score, member));
            }
            model.sort();
            let words: Vec<_> = words.iter().map(String::as_str).collect();
            assert_eq!(integer(host, "zadd", &words), (model.len() - before) as i64);
        }
        Step::Remove(number) => {
            let (member, before) = (name(number), model.len());
            model.retain(|(_, other)| *other != member);
            let removed = integer(host, "zrem", &["k", &member]);
            assert_eq!(removed, (before - model.len()) as i64);
        }
        Step::Pop { is_max, count } => {
            let command = if is_max { "zpopmax" } else { "zpopmin" };
            let Ok(Reply::Array(popped)) = host.call(command, &["k", &count.to_string()]) else {
                panic!("{command} fails");
            };
            for index in 0..count {
                let (_, member) = model.remove(if is_max { model.len() - 1 } else { 0 });
                assert!(popped[2 * index] == Reply::Bytes(member.into()));
            }
        }
        Step::RemoveRanks(number) => {
            let first = number % (model.len() - 2);
            let ranks = [first, first + 2].map(|rank| rank.to_string());
            integer(host, "zremrangebyrank", &["k", &ranks[0], &ranks[1]]);
            model.drain(first..first + 3);
        }
        Step::RemoveNames(number) if has_one_score(model) => {
            let first = number % (model.len() - 2);
            let min = format!("({}", model[first].1);
            let max = format!("[{}", model[first + 2].1);
            assert_eq!(integer(host, "zremrangebylex", &["k", &min, &max]), 2);
            model.drain(first + 1..first + 3);
        }
        Step::RemoveNames(_) => {}
        Step::Rebuild(commands) => {
            for command in commands.split(", ") {
                let words: Vec<_> = command.split(' ').collect();
                host.call(words[0], &words[1..]).unwrap();
            }
        }
        Step::Restart => {
            // A restart keeps what the last checkpoint has.
            host.set_checkpoints(true);
            host.call("persist", &["nothing"]).unwrap();
            host.restart();
            host.set_checkpoints(false);
        }
    }
}

/// Compares what the sorted set says about a name, which it may have or not.
fn check(host: &mut Host, model: &Model, name: &str) {
    let rank = model.iter().position(|(_, other)| other == name);
    let expected = rank.map_or(Reply::Nil, |rank| Reply::Integer(rank as i64));
    assert_eq!(host.call("zrank", &["k", name]), Ok(expected));
    if let Some(rank) = rank.map(|rank| rank.to_string()) {
        assert!(list(host, "zrange", &["k", &rank, &rank]) == [name]);
    }
    if has_one_score(model) {
        let below = model.partition_point(|(_, other)| other.as_str() < name);
        let bound = format!("({name}");
        assert_eq!(
            integer(host, "zlexcount", &["k", "-", &bound]),
            below as i64
        );
        let after = list(host, "zrangebylex", &["k", &bound, "+", "limit", "0", "2"]);
        let expected = model[below + usize::from(rank.is_some())..].iter().take(2);
        assert!(after.iter().eq(expected.map(|(_, name)| name)));
    }
}

/// All items that an iteration over `k` returns.
fn scan_all(host: &mut Host, command: &str) -> Vec<Reply> {
    let (mut cursor, mut all) = (b"0".to_vec(), Vec::new());
    loop {
        let Reply::Array(step) = host.call_bytes(command, &[b"k", &cursor]).unwrap() else {
            panic!("a step is two things");
        };
        let [next, Reply::Array(items)] = <[Reply; 2]>::try_from(step).unwrap() else {
            panic!("the second is the items");
        };
        all.extend(items);
        cursor = match next {
            Reply::Bytes(next) => next,
            Reply::Text(next) => next.into(),
            other => panic!("{other:?}"),
        };
        if cursor == b"0" {
            return all;
        }
    }
}

fn size(host: &mut Host) -> i64 {
    integer(host, "memory", &["usage", "k", "samples", "0"])
}

fn compare_with_model(scores: i64, steps: &[Step]) {
    let mut host = host!();
    host.set_checkpoints(false);
    let mut model = Model::new();
    let first = (0..300).map(|number| (number as i64 / 7 % scores, number * 7 % 600));
    apply(&mut host, &mut model, &Step::Add(first.collect()));
    for (index, step) in steps.iter().enumerate() {
        apply(&mut host, &mut model, step);
        check(&mut host, &model, &name(index * 37 % 600));
    }
    let names = || model.iter().map(|(_, name)| name);
    assert!(
        list(&mut host, "zrange", &["k", "0", "-1"])
            .iter()
            .eq(names())
    );
    let falling = list(&mut host, "zrevrangebyscore", &["k", "inf", "-inf"]);
    assert!(falling.iter().eq(names().rev()));
    let mut by_name: Vec<_> = names().cloned().collect();
    by_name.sort();
    assert!(list(&mut host, "sort", &["k", "alpha"]) == by_name);
    let scanned = scan_all(&mut host, "zscan").into_iter().step_by(2);
    let mut scanned = texts(Reply::Array(scanned.collect()));
    scanned.sort();
    assert!(scanned == by_name);
    // Nothing is left of removed members.
    integer(&mut host, "zadd", &["k", "-1", "last"]);
    integer(&mut host, "zremrangebyscore", &["k", "0", "inf"]);
    assert!(size(&mut host) < 500);
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 2,
        max_shrink_iters: 0,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn long_members_with_one_score_are_sorted_by_name(steps in prop::collection::vec(step(1), 100)) {
        compare_with_model(1, &steps);
    }

    #[test]
    fn long_members_are_sorted_by_score_and_name(steps in prop::collection::vec(step(3), 100)) {
        compare_with_model(3, &steps);
    }

    /// A value of more than 4 KiB has its length in a second row.
    #[test]
    fn lengths_follow_the_values_of_a_hash(
        steps in prop::collection::vec((0..6usize, select(vec![0, 1, 65, 4096, 4097, 9000]), 0..5), 100)
    ) {
        let mut host = host!();
        let mut model = BTreeMap::new();
        integer(&mut host, "hset", &["k", "stays", "0"]);
        for (number, length, command) in steps {
            let (field, value) = (name(number), "v".repeat(length));
            let was_there = i64::from(model.contains_key(&field));
            match command {
                0 => {
                    prop_assert_eq!(integer(&mut host, "hdel", &["k", &field]), was_there);
                    model.remove(&field);
                }
                1 => {
                    let added = integer(&mut host, "hsetnx", &["k", &field, &value]);
                    prop_assert_eq!(added, 1 - was_there);
                    model.entry(field.clone()).or_insert(length as i64);
                }
                2 => {
                    integer(&mut host, "copy", &["k", "other"]);
                    host.call("rename", &["other", "k"]).unwrap();
                }
                _ => {
                    let added = integer(&mut host, "hset", &["k", &field, &value, "stays", "0"]);
                    prop_assert_eq!(added, 1 - was_there);
                    model.insert(field.clone(), length as i64);
                }
            }
            let found = ["hexists", "hstrlen"].map(|read| integer(&mut host, read, &["k", &field]));
            prop_assert_eq!(found, model.get(&field).map_or([0, 0], |length| [1, *length]));
        }
        for field in model.keys() {
            integer(&mut host, "hdel", &["k", field]);
        }
        prop_assert!(size(&mut host) < 250);
    }

    #[test]
    fn sets_and_hashes_tell_long_members_apart(
        steps in prop::collection::vec((any::<bool>(), 0..60usize, 0..60usize), 100)
    ) {
        let (mut set, mut hash) = (host!(), host!());
        set.set_checkpoints(false);
        hash.set_checkpoints(false);
        let mut model = BTreeMap::from([("stays".to_owned(), "0".to_owned())]);
        integer(&mut set, "sadd", &["k", "stays"]);
        integer(&mut hash, "hset", &["k", "stays", "0"]);
        for (index, (adds, one, other)) in steps.into_iter().enumerate() {
            let (one, other, value) = (name(one), name(other), index.to_string());
            let before = model.len();
            let counts = if adds {
                model.extend([&one, &other].map(|name| (name.clone(), value.clone())));
                let fields = ["k", &one, &value, &other, &value];
                [integer(&mut set, "sadd", &["k", &one, &other]), integer(&mut hash, "hset", &fields)]
            } else {
                model.retain(|name, _| *name != one && *name != other);
                let names = ["k", &one, &other];
                [integer(&mut set, "srem", &names), integer(&mut hash, "hdel", &names)]
            };
            prop_assert_eq!(counts, [model.len().abs_diff(before) as i64; 2]);
        }
        let mut members = texts(Reply::Array(scan_all(&mut set, "sscan")));
        members.sort();
        prop_assert!(members.iter().eq(model.keys()));
        let fields = texts(Reply::Array(scan_all(&mut hash, "hscan")));
        let fields = fields.chunks(2).map(|pair| (pair[0].clone(), pair[1].clone()));
        prop_assert!(fields.collect::<BTreeMap<_, _>>() == model);
        for name in model.keys().filter(|name| *name != "stays") {
            integer(&mut set, "srem", &["k", name]);
            integer(&mut hash, "hdel", &["k", name]);
        }
        prop_assert!(size(&mut set) + size(&mut hash) < 500);
    }
}

/// Long members with the same length, beginning and hash: the last word undoes what the one before it did to the hash.
fn colliding(count: u64) -> Vec<Vec<u8>> {
    let add = |hash: u64, word: u64| {
        let hash = (hash ^ word).wrapping_mul(0x0100_0000_01b3);
        hash ^ hash >> 29
    };
    let before = [0; 200]
        .into_iter()
        .fold(0xcbf2_9ce4_8422_2325 ^ 0x650, add);
    let member = |word: u64| {
        [
            &[0; 1600][..],
            &word.to_le_bytes(),
            &add(before, word).to_le_bytes(),
        ]
        .concat()
    };
    (0..count).map(member).collect()
}

#[test]
fn long_members_with_the_same_hash_stay_different() {
    let mut host = host!();
    let [a, b, c] = &colliding(3)[..] else {
        unreachable!()
    };
    let mut call = |command, arguments: &[&[u8]]| host.call_bytes(command, arguments).unwrap();
    let bytes =
        |all: &[&[u8]]| Reply::Array(all.iter().map(|it| Reply::Bytes(it.to_vec())).collect());
    assert_eq!(call("sadd", &[b"s", a, b]), Reply::Integer(2));
    // One step has all members with the same hash.
    let Reply::Array(step) = call("sscan", &[b"s", b"0", b"count", b"1"]) else {
        panic!("a step is two things");
    };
    assert_eq!(step[1], bytes(&[a, b]));
    assert_eq!(call("srem", &[b"s", a, c]), Reply::Integer(1));
    assert_eq!(call("sadd", &[b"s", c, b]), Reply::Integer(1));
    assert_eq!(call("sort", &[b"s", b"alpha"]), bytes(&[b, c]));
    call("zadd", &[b"z", b"0", c, b"0", a]);
    call("zadd", &[b"z", b"0", b]);
    call("zpopmin", &[b"z"]);
    assert_eq!(call("zrange", &[b"z", b"0", b"-1"]), bytes(&[b, c]));
}

/// A reply as words. A text that `names` has is shown as its name, and other long ones by their length.
fn shown(reply: &Reply, names: &[(&str, String)]) -> String {
    let all = |items: Vec<&Reply>| {
        let items: Vec<_> = items.into_iter().map(|it| shown(it, names)).collect();
        items.join(" ")
    };
    match reply {
        Reply::Bytes(bytes) => match names.iter().find(|(_, text)| text.as_bytes() == bytes) {
            Some((name, _)) => (*name).to_owned(),
            None if bytes.len() > 100 => format!("({} bytes)", bytes.len()),
            None => bytes.escape_ascii().to_string(),
        },
        Reply::Text(text) => text.clone(),
        Reply::Integer(number) => number.to_string(),
        Reply::Double(number) => number.to_string(),
        Reply::Array(items) => all(items.iter().collect()),
        Reply::Map(pairs) => all(pairs.iter().flat_map(|(key, value)| [key, value]).collect()),
        other => format!("{other:?}"),
    }
}

/// Runs lines of the form `command -> reply` with the default limits. `A`, `B` and `C` stand for elements of this size that
/// differ in their last byte, also after `[`, and `K` for a key of 4 000 bytes. `..` in a reply stands for any words.
fn run(bytes: usize, lines: &str) {
    let long = |last| "x".repeat(bytes - 1) + last;
    let key = "k".repeat(4_000);
    let names = [
        ("A", long("a")),
        ("B", long("b")),
        ("C", long("c")),
        ("K", key),
    ];
    let mut host = host!();
    host.set_checkpoints(false);
    let mut wrong = Vec::new();
    for line in lines.trim().lines() {
        let (command, expected) = line.trim().split_once(" -> ").unwrap();
        let word = |word: &str| {
            let name = word.trim_start_matches('[');
            match names.iter().find(|(own, _)| *own == name) {
                Some((_, text)) => word.replace(name, text),
                None => word.to_owned(),
            }
        };
        let words: Vec<_> = command.split(' ').map(word).collect();
        let words: Vec<_> = words.iter().map(String::as_str).collect();
        let reply = match host.call(words[0], &words[1..]) {
            Ok(reply) => shown(&reply, &names),
            Err(refused) => format!("{:.60}", refused.message),
        };
        let mut rest = Some(reply.as_str());
        for part in expected.split("..") {
            rest = rest.and_then(|rest| Some(rest.split_once(part)?.1));
        }
        if reply != expected && !(expected.contains("..") && rest.is_some()) {
            wrong.push(format!("{command}: {reply} instead of {expected}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_member_of_a_sorted_set_can_be_as_large_as_a_value() {
    run(
        VALUE_BYTES,
        "
        zadd K 1 C -> 1
        eval return(redis.call('zadd',KEYS[1],1,ARGV[1])) 1 K A -> 1
        eval return(redis.call('zadd',KEYS[1],1,ARGV[1])) 1 K B -> 1
        zadd K 1 B -> 0
        zrank K B -> 1
        zrangebylex K [B + limit 0 1 -> B
        zincrby K 1 B -> 2
        zrange K -1 -1 -> B
        zadd K 1 B -> 0
        zscan K 0 -> .. 1
        zrangestore one K 1 1 -> 1
        copy one two -> 1
        zunionstore d 2 one two -> 1
        zinterstore d 2 one K -> 1
        zscore d B -> 2
        zdiffstore d 2 one K -> 0
        zrandmember one -> B
        sort one alpha store d -> 1
        zremrangebylex K [C + -> 1
        zpopmax K -> B 1
        eval return(redis.call('zrange',KEYS[1],0,0)) 1 K -> A
        zadd K 0 short -> 1
        zrem K A -> 1
        move one 1 -> 1
        geoadd g 13 38 A -> 1
        geosearchstore d g frommember A byradius 1 km -> 1
        georadiusbymember d A 1 km -> A
        ",
    );
}

#[test]
fn a_member_of_a_set_or_a_hash_can_be_as_large_as_a_value() {
    run(
        VALUE_BYTES,
        "
        sadd K A -> 1
        sadd K A -> 0
        eval return(redis.call('sadd',KEYS[1],ARGV[1])) 1 K B -> 1
        sort K alpha desc limit 0 1 -> B
        smismember K C -> 0
        smove K one A -> 1
        copy one two -> 1
        sunionstore d one two -> 1
        sinterstore d one two -> 1
        sdiffstore d one K -> 1
        smove one two A -> 1
        srandmember d -> A
        srandmember d -1 -> A
        sscan d 0 -> 0 A
        spop d -> A
        srem K B -> 1
        hset h small 1 -> 1
        hset h A 1 -> 1
        hincrby h A 1 -> 2
        eval return(redis.call('hset',KEYS[1],ARGV[1],3)) 1 h A -> 0
        hget h A -> 3
        hdel h small A -> 2
        hset h value B -> 1
        hset h other C -> 1
        hget h value -> B
        hscan h 0 match value -> ..
        pfadd p A -> 1
        ",
    );
}

#[test]
fn an_element_of_a_list_or_a_stream_can_be_as_large_as_a_value() {
    run(
        VALUE_BYTES,
        "
        rpush K A -> 1
        linsert K before A first -> 2
        lpush K B -> 3
        lpos K A -> 2
        lrem K 0 A -> 1
        lset K 1 C -> Ok
        lmove K other left left -> B
        lrange K 0 -1 -> C
        lpop other 1 -> B
        xadd s 1-0 f A -> 1-0
        xadd s 2-0 B v -> 2-0
        xadd s 3-0 f C -> 3-0
        xrange s - + count 1 -> 1-0 f A
        xgroup create s g 0 -> Ok
        xreadgroup group g c streams s > -> s 1-0 f A
        xreadgroup group g c streams s > -> s 2-0 B v
        xreadgroup group g c streams s 0 -> s 1-0 f A
        xclaim s g d 0 2-0 -> 2-0 B v
        ",
    );
}

#[test]
fn the_name_of_a_group_or_a_consumer_can_be_as_large_as_a_value() {
    run(
        VALUE_BYTES,
        "
        xadd s 1-0 f v -> 1-0
        xgroup create s A 0 -> Ok
        xreadgroup group A c streams s > -> s 1-0 f v
        xreadgroup group B c streams s > -> No such key 's' or consumer group 'xxx..
        xinfo groups s -> name A consumers 1 pending 1..
        xack s A 1-0 -> 1
        xgroup destroy s A -> 1
        xgroup create s g 0 -> Ok
        xreadgroup group g A streams s > -> s 1-0 f v
        xautoclaim s g B 0 0 justid -> 0-0 1-0..
        xpending s g - + 9 B -> 1-0 B ..
        xgroup delconsumer s g B -> 1
        ",
    );
}

#[test]
fn long_names_of_groups_and_consumers_are_listed_in_their_order() {
    // A stand-in has 1 031 bytes.
    for bytes in [1_024, 1_031, 5_000] {
        run(
            bytes,
            "
            xgroup create K C 0 mkstream -> Ok
            xgroup create K A 0 -> Ok
            xgroup create K y 0 -> Ok
            xgroup create K B 0 -> Ok
            xgroup create K B 0 -> Consumer Group name already exists
            xadd K 1-0 f v -> 1-0
            xadd K 2-0 f w -> 2-0
            xgroup setid K C 1-0 -> Ok
            xreadgroup group C A streams K > -> K 2-0 f w
            xgroup createconsumer K A C -> 1
            xgroup createconsumer K A C -> 0
            xreadgroup group A B streams K > -> K 1-0 f v 2-0 f w
            xclaim K A A 0 2-0 justid -> 2-0
            xpending K A -> 2 1-0 2-0 A 1 B 1
            xpending K A - + 9 -> 1-0 B ..2-0 A ..
            xinfo consumers K A -> name A pending 1..name B pending 1..name C pending 0
            xinfo groups K -> name A consumers 3..name B consumers 0..name C consumers 1..name y
            xinfo stream K full -> name A..1-0 B..2-0 A..name A..2-0..name B..1-0..name C..name B..name C..name y
            xgroup delconsumer K A A -> 1
            xreadgroup group C A streams K 0 -> K 2-0 f w
            copy K k -> 1
            xpending k C -> 1 2-0 2-0 A 1
            xgroup destroy k A -> 1
            xgroup destroy k B -> 1
            xgroup destroy k C -> 1
            eval return(redis.call('memory','usage','k','samples',0)<500) 0 -> 1
            ",
        );
    }
}
