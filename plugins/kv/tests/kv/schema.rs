//! What the schema of `kv` says about calls: their keys, the Redis types of their replies, and how they block.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use hostd_schema::{Command, ReplyShape, ScanItems, Schema, Source, WaitQueue};
use hostd_testing::{component, engine};

/// What the schema says about one call.
struct Resolved {
    /// The named keys, and `*` for any key.
    keys: String,
    shape: ReplyShape,
    /// The timeout, the queue and the keys.
    blocks: Option<String>,
}

type Resolve = Box<dyn Fn(&str) -> Resolved + Send + Sync>;

static KV: LazyLock<(Arc<Schema>, Resolve)> = LazyLock::new(|| {
    let component = component(env!("CARGO_MANIFEST_DIR"));
    let plugin = engine().compile(&component).unwrap();
    let schema = Arc::clone(plugin.schema());
    let resolve = move |line: &str| {
        let words: Vec<_> = line.split(' ').collect();
        let (name, arguments) = words.split_first().unwrap();
        let mut commands = plugin.commands().iter();
        let command = commands
            .find(|spec| spec.description().name == *name)
            .unwrap();
        let mut keys = command.keys(arguments);
        keys.named.extend(keys.any.then_some(b"*".as_slice()));
        let blocks = command.blocking(arguments).map(|call| {
            let timeout = call
                .timeout
                .map_or("forever".into(), |timeout| format!("{timeout:?}"));
            let queue = match call.queue {
                WaitQueue::Call(_) => "call".into(),
                WaitQueue::Client => "client".into(),
                WaitQueue::Shared(name) => name.into(),
                WaitQueue::Group(name) => format!("group {}", name.escape_ascii()),
            };
            let latest = call.latest.iter();
            let latest =
                latest.map(|(place, key)| format!("latest of {} at {place}", key.escape_ascii()));
            let parts = [timeout, queue, text(&call.keys)].into_iter().chain(latest);
            parts.collect::<Vec<_>>().join(", ")
        });
        Resolved {
            keys: text(&keys.named),
            shape: command.reply_shape(arguments.len()),
            blocks,
        }
    };
    (schema, Box::new(resolve))
});

fn resolve(line: &str) -> Resolved {
    KV.1(line)
}

fn command(line: &str) -> &'static Command {
    KV.0.command(line.split(' ').next().unwrap()).unwrap()
}

fn text<W: std::borrow::Borrow<[u8]>>(words: &[W]) -> String {
    String::from_utf8(words.join(&b' ')).unwrap()
}

/// Checks that each command with a certain declaration has a sample call.
fn assert_covered<'a>(lines: impl IntoIterator<Item = &'a str>, declares: fn(&Command) -> bool) {
    let sampled: BTreeSet<_> = lines.into_iter().map(|line| &command(line).name).collect();
    for command in KV.0.commands.iter().filter(|command| declares(command)) {
        assert!(sampled.contains(&command.name), "{}", command.name);
    }
}

#[test]
fn keys_are_found_where_redis_has_them() {
    let samples = [
        ("get a", "a"),
        ("mset a 1 b 2", "a b"),
        ("blmove a b LEFT RIGHT 0", "a b"),
        ("lmpop 2 a b LEFT", "a b"),
        ("sintercard 2 a b LIMIT 1", "a b"),
        ("zdiff 2 a b WITHSCORES", "a b"),
        ("zinter 2 a b WEIGHTS 1 2", "a b"),
        ("zintercard 1 a LIMIT 1", "a"),
        ("zmpop 1 a MIN", "a"),
        ("zunion 2 a b WITHSCORES", "a b"),
        ("zunion 3 a b", "*"),
        ("blmpop 0 2 a b LEFT", "a b"),
        ("bzmpop 0 1 a MAX", "a"),
        ("eval script 1 a argument", "a *"),
        ("eval_ro script 0 argument", "*"),
        ("evalsha sha 2 a b", "a b *"),
        ("evalsha_ro sha 1 a b", "a *"),
        ("fcall name 1 a b", "a *"),
        ("fcall_ro name 1 a b", "a *"),
        ("zdiffstore to 2 a b", "to a b"),
        ("zinterstore to 1 a AGGREGATE MIN", "to a"),
        ("zunionstore to 2 a b WEIGHTS 1 2", "to a b"),
        ("blpop a b 0", "a b"),
        ("brpop a 0", "a"),
        ("bzpopmax a 0", "a"),
        ("bzpopmin a b 0", "a b"),
        ("georadius a 1 2 3 km", "a"),
        ("georadius a 1 2 3 km STORE b STOREDIST c", "a c"),
        // The plugin takes STORE out before it reads the other options.
        ("georadius a 1 2 3 km COUNT STORE b 5", "a b"),
        ("georadiusbymember a store 3 km STORE b", "a b"),
        ("sort a STORE b GET store STORE c DESC", "a c"),
        ("sort a BY nosort GET # LIMIT 0 1", "a"),
        ("sort a BY weight_* STORE b", "a b *"),
        ("sort_ro a ALPHA", "a"),
        ("sort_ro a GET name_*", "a *"),
        ("xread COUNT 1 STREAMS a b 0 0", "a b"),
        ("xreadgroup GROUP streams c STREAMS a >", "a"),
        ("xreadgroup COUNT 1 GROUP streams c STREAMS a >", "a"),
    ];
    for (line, keys) in samples {
        assert_eq!(resolve(line).keys, keys, "{line}");
    }
    assert_covered(samples.map(|(line, _)| line), |command| {
        !command.keys.is_empty()
    });
}

#[test]
fn replies_have_the_types_of_redis() {
    let samples = [
        (
            ReplyShape::Plain,
            "get a, lpop a, rpop a, spop a, hrandfield a 1, blmove a, brpoplpush a",
        ),
        (
            ReplyShape::Status,
            "type, eval, eval_ro, evalsha, evalsha_ro, fcall, fcall_ro",
        ),
        (
            ReplyShape::NullableArray,
            "lpop a 1, rpop a 1, blpop, brpop, lmpop, blmpop, xrange, xrevrange, xpending",
        ),
        (ReplyShape::Set, "spop a 1, smembers, sinter, sunion, sdiff"),
        (
            ReplyShape::Doubles,
            "zpopmin a, zpopmax a, zadd, zincrby, zscore, zmscore",
        ),
        (
            ReplyShape::NullableDoubles,
            "zmpop, bzmpop, bzpopmin, bzpopmax",
        ),
        (
            ReplyShape::ScoredMembers,
            "zpopmin a 1, zpopmax a 1, zrange, zrevrange, zrangebyscore, zrevrangebyscore",
        ),
        (
            ReplyShape::ScoredMembers,
            "zrandmember, zunion, zinter, zdiff",
        ),
        (ReplyShape::Pairs, "hrandfield a 1 WITHVALUES"),
        (ReplyShape::NullableMap, "xread, xreadgroup"),
        (
            ReplyShape::Coordinates,
            "geopos, geosearch, georadius, georadius_ro, georadiusbymember, georadiusbymember_ro",
        ),
    ];
    for (shape, lines) in samples {
        for line in lines.split(", ") {
            assert_eq!(resolve(line).shape, shape, "{line}");
        }
    }
    let lines = samples.iter().flat_map(|(_, lines)| lines.split(", "));
    assert_covered(lines, |command| command.redis_reply.is_some());
}

#[test]
fn blocking_commands_have_timeouts_queues_and_keys() {
    use Source::{FirstKey, Reply, Unknown};
    let samples = [
        ("blpop a b a 1.5", "1.5s, list, a b", Reply),
        ("brpop a 0", "forever, list, a", Reply),
        ("blmove a b LEFT RIGHT 2", "2s, list, a", FirstKey),
        ("brpoplpush a b 0.01", "10ms, list, a", FirstKey),
        ("blmpop 3 2 a b LEFT COUNT 10", "3s, list, a b", Reply),
        ("bzmpop 1 1 min MIN", "1s, zset, min", Reply),
        ("bzpopmin a 1", "1s, zset, a", Reply),
        ("bzpopmax a b 1", "1s, zset, a b", Reply),
        (
            "xread COUNT 2 BLOCK 20 STREAMS a b 0 $",
            "20ms, client, a b, latest of b at 8",
            Unknown,
        ),
        (
            "xreadgroup GROUP block streams NOACK BLOCK 0 STREAMS a >",
            "forever, group block, a",
            Unknown,
        ),
        (
            "xreadgroup BLOCK 5 GROUP g c STREAMS a $",
            "5ms, group g, a",
            Unknown,
        ),
    ];
    for (line, expected, source) in samples {
        assert_eq!(resolve(line).blocks.as_deref(), Some(expected), "{line}");
        let blocks = command(line).blocks.as_ref().unwrap();
        assert_eq!(blocks.source, source, "{line}");
        // For a move, the wrong type may be that of the destination.
        assert_eq!(
            blocks.ignores == ["WRONGTYPE"],
            source != FirstKey,
            "{line}"
        );
        let error = line
            .starts_with("xreadgroup")
            .then_some("UNBLOCKED the stream key no longer exists");
        assert_eq!(blocks.if_deleted.as_deref(), error, "{line}");
    }
    assert_covered(samples.map(|(line, ..)| line), |command| {
        command.blocks.is_some()
    });

    let blocks = command("xread").blocks.as_ref().unwrap();
    let latest = blocks.latest.as_ref().unwrap();
    assert_eq!(
        text(&latest.lookup(b"a").unwrap()),
        "xrevrange a + - COUNT 1"
    );
    assert_eq!(latest.if_empty, "0-0");
}

#[test]
fn other_calls_and_invalid_ones_do_not_block() {
    for line in [
        "lpop a",
        "blpop",
        "blpop a x",
        "blpop a -1",
        "blmpop 1 3 a LEFT",
        "blmpop 1",
        "xread STREAMS block 0",
        "xread BLOCK x STREAMS a 0",
        "xread BLOCK STREAMS a 0",
        "xreadgroup GROUP block c STREAMS a >",
        "xreadgroup BLOCK 0 STREAMS a >",
        "xreadgroup BLOCK",
    ] {
        assert_eq!(resolve(line).blocks, None, "{line}");
    }
}

#[test]
fn large_replies_can_be_read_in_steps() {
    let samples = [
        ("hgetall", "hscan a 7 COUNT 10", ScanItems::Map),
        ("hkeys", "hscan a 7 COUNT 10", ScanItems::Fields),
        ("hvals", "hscan a 7 COUNT 10", ScanItems::Values),
        ("keys", "scan 7 MATCH a COUNT 10", ScanItems::All),
        ("smembers", "sscan a 7 COUNT 10", ScanItems::All),
    ];
    for (name, step, items) in samples {
        let scan = command(name).scan.as_ref().unwrap();
        assert_eq!(text(&scan.step(&["a"], b"7", 10).unwrap()), step);
        assert_eq!(scan.items, items, "{name}");
    }
    assert_covered(samples.map(|(name, ..)| name), |command| {
        command.scan.is_some()
    });
}
