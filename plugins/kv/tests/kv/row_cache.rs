//! The commands of one script read rows that the SDK has cached. They must reply as if each ran alone.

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
    let (mut together, mut alone) = (host!(), host!());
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
