//! Tests that a collection costs the same while it is emptied, with no checkpoint that would drop the removed rows.

use hostd_testing::{Host, host};

/// How many elements a collection has at first, and how many a command adds or removes together.
const ELEMENTS: usize = 10_000;
const AT_ONCE: usize = 500;

/// So many rounds come before the first measurement. The first calls of `SPOP` cost more, because they make its pile.
const FIRST_ROUNDS: usize = 3;

/// Calls a command whose words are separated by spaces.
fn call(host: &mut Host, command: &str) {
    let words: Vec<_> = command.split(' ').collect();
    host.call(words[0], &words[1..]).unwrap();
}

/// Runs a piece of Lua so often, with `i` counting from `first`. `r` calls a command. Returns the fuel of one round.
fn repeat(host: &mut Host, body: &str, first: usize, rounds: usize) -> u64 {
    let last = first + rounds - 1;
    let script = format!("local r = redis.call for i = {first}, {last} do {body} end");
    host.call("eval", &[&script, "0"]).unwrap();
    host.fuel() / rounds as u64
}

/// A host on which `command` was called with the words of all elements.
fn filled(command: &str, words: impl Fn(usize) -> String) -> Host {
    let mut host = host!();
    for first in (0..ELEMENTS).step_by(AT_ONCE) {
        let words: Vec<_> = (first..first + AT_ONCE).map(&words).collect();
        call(&mut host, &format!("{command} {}", words.join(" ")));
    }
    host
}

/// Compares the fuel of each of `steps` before and after `consume` has removed nearly all elements, [`AT_ONCE`] in a
/// round. There is no checkpoint meanwhile.
fn assert_even_cost(mut host: Host, consume: &str, steps: &[&str]) {
    host.set_checkpoints(false);
    let measure = |host: &mut Host| -> Vec<_> {
        let fuel = steps.iter().map(|step| repeat(host, step, 0, 30));
        fuel.collect()
    };
    for round in 0..FIRST_ROUNDS {
        repeat(&mut host, consume, round, 1);
    }
    let early = measure(&mut host);
    for round in FIRST_ROUNDS..ELEMENTS / AT_ONCE - 1 {
        repeat(&mut host, consume, round, 1);
    }
    let late = measure(&mut host);
    for ((step, early), late) in steps.iter().zip(early).zip(late) {
        assert!(late < early * 3 / 2, "{step}: from {early} to {late}");
    }
}

fn sorted_set() -> Host {
    filled("zadd k", |index| format!("{index} job:{index}"))
}

#[test]
fn a_sorted_set_is_emptied_from_its_low_end() {
    let steps = [
        "r('zpopmin', 'k')",
        "r('zmpop', 1, 'k', 'min')",
        "r('zrem', 'k', r('zrangebyscore', 'k', '-inf', 1e6, 'limit', 0, 1)[1])",
        "r('zremrangebyrank', 'k', 0, 0)",
        // A sliding window.
        "r('zremrangebyscore', 'k', 0, r('zrange', 'k', 0, 0, 'withscores')[2]) r('zadd', 'k', 1e6, i)",
        // A lease is renewed.
        "r('zincrby', 'k', 1e6, r('zrange', 'k', 0, 0)[1])",
        // Nothing is due.
        "r('zrangebyscore', 'k', '-inf', 100) r('zcount', 'k', '-inf', 100)",
        // Urgent jobs come in between.
        "r('zadd', 'k', -2, 'a', -1, 'b') r('zpopmin', 'k') r('zpopmin', 'k', 2)",
    ];
    assert_even_cost(sorted_set(), "r('zpopmin', 'k', 500)", &steps);
}

#[test]
fn a_sorted_set_is_emptied_from_its_high_end() {
    let steps = [
        "r('zpopmax', 'k')",
        "r('zrem', 'k', r('zrevrange', 'k', 0, 0)[1])",
        "r('zadd', 'k', 1e6, 'a', 2e6, 'b') r('zpopmax', 'k') r('zpopmax', 'k', 2)",
    ];
    let consume = "r('zremrangebyrank', 'k', -500, -1)";
    assert_even_cost(sorted_set(), consume, &steps);
}

#[test]
fn a_set_is_emptied_at_random() {
    let host = filled("sadd k", |index| format!("job:{index}"));
    let steps = ["r('spop', 'k')", "r('sadd', 'k', i) r('spop', 'k', 5)"];
    assert_even_cost(host, "r('spop', 'k', 500)", &steps);
}

#[test]
fn a_list_is_emptied_from_both_ends() {
    let host = filled("rpush k", |index| format!("job:{index}"));
    let steps = [
        "r('lpop', 'k') r('rpop', 'k', 2)",
        "r('lrange', 'k', 0, 1) r('ltrim', 'k', 2, -1)",
    ];
    assert_even_cost(host, "r('lpop', 'k', 250) r('rpop', 'k', 250)", &steps);
}

#[test]
fn a_stream_is_acknowledged_and_trimmed() {
    let mut host = host!();
    call(&mut host, "xgroup create k g 0 mkstream");
    for first in (1..=ELEMENTS).step_by(AT_ONCE) {
        repeat(&mut host, "r('xadd', 'k', i, 'f', 'v')", first, AT_ONCE);
        call(&mut host, "xreadgroup group g c streams k >");
    }
    let consume = "local ids = {} \
        for n, entry in ipairs(r('xpending', 'k', 'g', '-', '+', 500)) do ids[n] = entry[1] end \
        r('xack', 'k', 'g', unpack(ids)) r('xtrim', 'k', 'minid', ids[500])";
    let steps = [
        "r('xack', 'k', 'g', r('xreadgroup', 'group', 'g', 'c', 'count', 1, 'streams', 'k', 0)[1][2][1][1])",
        "r('xpending', 'k', 'g')",
        "r('xautoclaim', 'k', 'g', 'other', 1e6, 0, 'count', 1)",
        "local id = r('xadd', 'k', 'maxlen', r('xlen', 'k'), '*', 'f', 'v') \
         r('xreadgroup', 'group', 'g', 'c', 'streams', 'k', '>') r('xack', 'k', 'g', id)",
        "r('xdel', 'k', r('xrange', 'k', '-', '+', 'count', 1)[1][1])",
    ];
    assert_even_cost(host, consume, &steps);
}
