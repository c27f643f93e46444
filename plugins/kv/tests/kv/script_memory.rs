//! For scripts, kv keeps rows, compiled code and Lua's heap in its memory. No reply may depend on that.

use hostd_testing::{Host, Reply, host};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree;

/// Runs the commands in `ARGV`, each after the number of its database, and returns their replies as JSON.
const SCRIPT: &str = "local replies, selected = {}, '0'
    for at = 1, #ARGV, 2 do
        if ARGV[at] ~= selected then selected = ARGV[at] redis.call('select', selected) end
        local words = {}
        for word in ARGV[at + 1]:gmatch('%S+') do words[#words + 1] = word end
        replies[#replies + 1] = cjson.encode(redis.pcall(unpack(words)))
    end
    return replies";

/// Each way in which rows change, between reads. `K` and `L` stand for keys.
const COMMANDS: &[&str] = &[
    "get K",
    "get K",
    "type K",
    "hget K f",
    "llen K",
    "dbsize",
    "set K 1",
    "incr K",
    "mset K 7 L 8",
    "del K",
    "rename K L",
    "hincrby K f 1",
    "hdel K f",
    "rpush K x",
    "lpop K",
    "move K 1",
    "copy K L db 1 replace",
    "swapdb 0 1",
    "flushdb",
];

/// A database and a command.
fn step() -> impl Strategy<Value = [String; 2]> {
    let key = || select(&["a", "b", "first:1:last", "first:2:last"][..]);
    (prop::bool::weighted(0.1), select(COMMANDS), key(), key()).prop_map(
        |(is_other, command, one, other)| {
            let command = command.replace('K', one).replace('L', other);
            [u8::from(is_other).to_string(), command]
        },
    )
}

/// A host that keeps one instance of the plugin.
fn warm_host() -> Host {
    let mut host = host!();
    host.set_checkpoints(false);
    host
}

fn run(host: &mut Host, steps: &[[String; 2]]) -> Vec<Reply> {
    let mut arguments = vec![SCRIPT, "0"];
    arguments.extend(steps.iter().flatten().map(String::as_str));
    match host.call("eval", &arguments) {
        Ok(Reply::Array(replies)) => replies,
        other => panic!("{other:?}"),
    }
}

#[test]
fn commands_in_one_script_reply_as_in_one_script_each() {
    let mut random = proptest::test_runner::TestRunner::deterministic();
    let (mut together, mut alone) = (warm_host(), warm_host());
    for _ in 0..10 {
        let steps = prop::collection::vec(step(), 100).new_tree(&mut random);
        let steps = steps.unwrap().current();
        for (at, reply) in run(&mut together, &steps).into_iter().enumerate() {
            assert_eq!(
                run(&mut alone, &steps[at..=at]),
                [reply],
                "{:?}",
                &steps[..=at]
            );
        }
    }
}

#[test]
fn a_script_reads_nothing_that_a_failed_one_has_written() {
    let mut host = warm_host();
    let fails = "redis.call('set', 'k', 1) redis.call('get', 'k') error('no')";
    assert!(host.call("eval", &[fails, "0"]).is_err());
    let reads = ["return redis.call('get', 'k')", "0"];
    assert_eq!(host.call("eval", &reads), Ok(Reply::Nil));
}

#[test]
fn a_script_finds_nothing_that_the_one_before_has_done_to_its_input() {
    let mut host = warm_host();
    let changes = "KEYS[2] = 'more' ARGV.name = 1 setmetatable(KEYS, {})";
    let looks = "return #KEYS + (ARGV.name or 0) + (getmetatable(KEYS) and 1 or 0)";
    for _ in 0..2 {
        host.call("eval", &[changes, "1", "key"]).unwrap();
        assert_eq!(host.call("eval", &[looks, "0"]), Ok(Reply::Integer(0)));
    }
}

#[test]
fn a_script_that_has_run_is_gone_after_a_flush() {
    let mut host = warm_host();
    let call = ["e0e1f9fabfc9d4800c877a703b823ac0578ff8db", "0"];
    host.call("script", &["load", "return 1"]).unwrap();
    for _ in 0..2 {
        assert_eq!(host.call("evalsha", &call), Ok(Reply::Integer(1)));
    }
    host.call("script", &["flush"]).unwrap();
    let rejection = host.call("evalsha", &call).unwrap_err();
    assert!(
        rejection.message.contains("No matching script"),
        "{rejection}"
    );
}
