//! Decides whether two replies agree. They must have the same types and bytes, except for what this file lists: what
//! Redis leaves unspecified, and the differences in plugins/kv/README.md.

use crate::resp::{Command, Reply};

/// The two servers run a command at different moments. The times in the table are further apart than this.
const CLOCKS_APART_MS: u64 = 900_000;

/// The table's absolute expiry times are later than this, and its relative ones end earlier.
const ABSOLUTE_FROM_MS: i64 = 8_000_000_000_000;

/// Commands with arguments that Redis checks only after it has found the key.
const KEY_FIRST: &[&str] = &[
    "bitcount",
    "bitpos",
    "getex",
    "hscan",
    "sscan",
    "zscan",
    "geosearch",
    "geosearchstore",
    "georadius",
    "georadius_ro",
    "georadiusbymember",
    "georadiusbymember_ro",
];

/// Replies that do not agree.
pub(crate) struct Difference {
    /// The position of the command. For one in a transaction, that of `EXEC`.
    pub(crate) index: usize,
    pub(crate) command: Command,
    pub(crate) redis: Reply,
    pub(crate) kv: Reply,
}

impl Difference {
    /// The name of the command, and how its errors begin. Differences of one kind probably have one cause.
    pub(crate) fn kind(&self) -> [String; 3] {
        let error = |reply: &Reply| {
            let length = if reply.is_error() { 20 } else { 0 };
            reply.to_string().chars().take(length).collect()
        };
        let name = unwrapped(&self.command).name();
        [name, error(&self.redis), error(&self.kv)]
    }
}

pub(crate) fn first_difference(
    commands: &[Command],
    redis: Vec<Reply>,
    kv: Vec<Reply>,
) -> Option<Difference> {
    let mut queued = Vec::new();
    let mut replies = commands.iter().zip(redis).zip(kv).enumerate();
    replies.find_map(|(index, ((command, mut redis), mut kv))| {
        let compare = |command: &Command, redis: &mut Reply, kv: &mut Reply| {
            if redis != kv {
                normalise(command, redis, kv);
            }
            (redis != kv).then(|| Difference {
                index,
                command: command.clone(),
                redis: redis.clone(),
                kv: kv.clone(),
            })
        };
        if matches!(&redis, Reply::Line(b'+', line) if line == b"QUEUED") {
            queued.push(command);
        } else if command.name() == "multi" && !redis.is_error() {
            queued.clear();
        } else if command.name() == "exec" {
            let replies = redis.items_mut().iter_mut().zip(kv.items_mut());
            let mut replies = queued.iter().zip(replies);
            let inner = replies.find_map(|(command, (redis, kv))| compare(command, redis, kv));
            if inner.is_some() {
                return inner;
            }
        }
        compare(command, &mut redis, &mut kv)
    })
}

/// The command that a script of the table's `wrapped` calls, or else the command itself.
fn unwrapped(command: &Command) -> Command {
    let is_wrapper = command.name() == "eval" && command.word(1).contains("call(unpack(argv))");
    let start = if is_wrapper { 3 } else { 0 };
    Command {
        words: command.words.iter().skip(start).cloned().collect(),
        ..*command
    }
}

/// Makes the replies equal where they may differ.
fn normalise(command: &Command, redis: &mut Reply, kv: &mut Reply) {
    let returns_doubles = command.name() == "eval" && command.word(1).contains("setresp(3)");
    let command = unwrapped(command);
    if kv.is_error() {
        if may_be_refused_so(&command, redis, kv) {
            *kv = redis.clone();
        }
        return;
    }
    let name = command.name();
    // Only keys with such names ever get so many or so long elements that Redis forgets their order.
    let is_large = command.word(1).starts_with("big") || command.word(1) == "junk";
    match &*name {
        // Order.
        "keys" | "sunion" | "sinter" | "sdiff" => sort(1, [redis, kv]),
        "smembers" if command.word(1) != "integers" => sort(1, [redis, kv]),
        "hkeys" | "hvals" if is_large => sort(1, [redis, kv]),
        "hgetall" if is_large => sort(2, [redis, kv]),
        "function" if command.word(1) == "list" => {
            sort(1, [redis, kv]);
            each(redis, kv, &function_flags);
        }
        "geosearch"
        | "georadius"
        | "georadius_ro"
        | "georadiusbymember"
        | "georadiusbymember_ro"
            if !command.has("asc") && !command.has("desc") =>
        {
            sort(1, [redis, kv]);
        }
        // Cursors, and where a step ends. Scripts of the table check whole iterations.
        "scan" | "sscan" | "hscan" | "zscan" => {
            if let ([cursor, found], [kv_cursor, kv_found]) = (redis.items_mut(), kv.items_mut()) {
                if cursor.bytes() == b"0" && kv_cursor.bytes() == b"0" {
                    let has_pairs = name == "hscan" || name == "zscan";
                    sort(1 + usize::from(has_pairs), [found, kv_found]);
                } else {
                    *kv = redis.clone();
                }
            }
        }
        // Random draws. Scripts of the table check that they are elements.
        "randomkey" | "spop" | "srandmember" | "hrandfield" | "zrandmember" => {
            each(redis, kv, &any_value);
        }
        // Times.
        "ttl" => about(redis, kv, 1000),
        "pttl" => about(redis, kv, 1),
        "expiretime" if redis.number() < Some(ABSOLUTE_FROM_MS / 1000) => about(redis, kv, 1000),
        "pexpiretime" if redis.number() < Some(ABSOLUTE_FROM_MS) => about(redis, kv, 1),
        "xadd" if command.has("*") => any_value(redis, kv),
        "xpending" | "xinfo" => each(redis, kv, &stream_details),
        // How a key is stored.
        "memory" => any_value(redis, kv),
        "get" => cached_count(redis, kv),
        _ => {}
    }
    if name.starts_with('z') || name.starts_with("bz") {
        each(redis, kv, &one_zero);
    }
    if returns_doubles {
        each(redis, kv, &same_double);
    }
}

/// Whether kv may reply this error in place of Redis's reply: the row "invalid arguments" in plugins/kv/README.md.
fn may_be_refused_so(command: &Command, redis: &Reply, kv: &Reply) -> bool {
    let begins = |reply: &Reply, text: &str| reply.bytes().starts_with(text.as_bytes());
    let code = |reply: &Reply| {
        reply
            .bytes()
            .split(|byte| *byte == b' ')
            .next()
            .map(<[u8]>::to_vec)
    };
    let is_binary = |word: &Vec<u8>| word.contains(&0) || str::from_utf8(word).is_err();
    let repeats_binary = kv.bytes().contains(&b'\'') && command.words.iter().any(is_binary);
    if redis.is_error() && repeats_binary && code(redis) == code(kv) {
        return true;
    }
    if begins(redis, "ERR unknown command") {
        return begins(kv, "ERR unknown command");
    }
    if redis.is_error() && command.mistakes > 1 {
        let is_of_subcommand = redis.bytes().contains(&b'|');
        return is_of_subcommand || !begins(redis, "ERR wrong number of arguments");
    }
    let says_no_key = match redis {
        Reply::Line(b'-', _) => begins(redis, "WRONGTYPE") || begins(redis, "ERR could not decode"),
        Reply::Line(_, line) => matches!(&line[..], b"" | b"0" | b"-1"),
        Reply::Items(_, items) => items
            .last()
            .is_none_or(|last| *last == Reply::Items(b'*', vec![])),
        Reply::Bulk(..) => false,
    };
    says_no_key && begins(kv, "ERR ") && KEY_FIRST.contains(&&*command.name())
}

/// kv lists the flags of a function as an array of strings. Only they are sets and simple strings in Redis's list.
fn function_flags(redis: &mut Reply, _: &mut Reply) {
    match redis {
        Reply::Line(b'+', flag) => *redis = Reply::Bulk(b'$', std::mem::take(flag)),
        Reply::Items(kind @ b'~', _) => *kind = b'*',
        _ => {}
    }
}

/// kv has no score -0.
fn one_zero(redis: &mut Reply, kv: &mut Reply) {
    if redis.bytes() == b"-0" && kv.bytes() == b"0" {
        any_value(redis, kv);
    }
}

/// A double that a script returns has no more digits than it needs.
fn same_double(redis: &mut Reply, kv: &mut Reply) {
    let double = |reply: &Reply| str::from_utf8(reply.bytes()).ok()?.parse::<f64>().ok();
    if double(redis).is_some() && double(redis) == double(kv) {
        any_value(redis, kv);
    }
}

/// Redis's `PFCOUNT` stores its result in the header of a HyperLogLog.
fn cached_count(redis: &mut Reply, kv: &mut Reply) {
    for reply in [redis, kv] {
        if let Reply::Bulk(_, bytes) = reply
            && bytes.starts_with(b"HYLL")
            && let Some(count) = bytes.get_mut(8..16)
        {
            count.fill(0);
        }
    }
}

/// Sorts elements of `width` items each.
fn sort(width: usize, replies: [&mut Reply; 2]) {
    for reply in replies {
        if let Reply::Items(_, items) = reply {
            let mut elements: Vec<_> = items.chunks(width).collect();
            elements.sort();
            *items = elements.concat();
        }
    }
}

/// Visits the parts that are at the same place in both replies, the innermost first.
fn each(redis: &mut Reply, kv: &mut Reply, visit: &dyn Fn(&mut Reply, &mut Reply)) {
    for (redis, kv) in redis.items_mut().iter_mut().zip(kv.items_mut()) {
        each(redis, kv, visit);
    }
    visit(redis, kv);
}

/// Accepts any string for a string, and any number for a number.
fn any_value(redis: &mut Reply, kv: &mut Reply) {
    if let (Reply::Bulk(b'$', _), Reply::Bulk(b'$', _))
    | (Reply::Line(b':', _), Reply::Line(b':', _))
    | (Reply::Line(b',', _), Reply::Line(b',', _)) = (&*redis, &*kv)
    {
        *kv = redis.clone();
    }
}

/// Accepts a time that is near Redis's. Negative numbers are no times.
fn about(redis: &mut Reply, kv: &mut Reply, unit_ms: u64) {
    if let (Some(one @ 0..), Some(other @ 0..)) = (redis.number(), kv.number())
        && one.abs_diff(other) <= CLOCKS_APART_MS / unit_ms
    {
        any_value(redis, kv);
    }
}

/// The times of consumers and pending entries, and the sizes of Redis's tree.
fn stream_details(redis: &mut Reply, kv: &mut Reply) {
    let (redis, kv) = (redis.items_mut(), kv.items_mut());
    if redis.len() != kv.len() {
        return;
    }
    // A pending entry ends with a time and the number of its deliveries.
    if let [
        Reply::Bulk(..),
        ..,
        time @ Reply::Line(b':', _),
        Reply::Line(b':', _),
    ] = redis
    {
        about(time, &mut kv[kv.len() - 2], 1);
    }
    for index in 1..redis.len() {
        match redis[index - 1].bytes() {
            b"idle" | b"seen-time" => about(&mut redis[index], &mut kv[index], 1),
            b"radix-tree-keys" | b"radix-tree-nodes" => {
                any_value(&mut redis[index], &mut kv[index]);
            }
            _ => {}
        }
    }
}
