//! Lets a command call other commands of its plugin: for scripts, and for commands that do several things at once.

use crate::arguments::Arguments;
use crate::bindings::hostd::plugin::types::Token;
use crate::describe::CommandInfo;
use crate::plugin::{Plugin, Runner, Tokens};
use crate::redis::{Blocking, RedisInfo, ReplyShape};
use crate::{Context, Reply, Result, View};

/// A command of the plugin `P`, which is the type with [`#[plugin]`](macro@crate::plugin).
///
/// A command that is called this way is a part of the one that calls it: it sees the same time, and its changes take
/// effect together with all others. If it returns an error, what it has changed before stays, unless the calling command
/// returns an error too.
///
/// hostd does not see such a call, so it neither checks nor converts the arguments. Give a compound argument (a record,
/// a list, a tuple, a map, an enum with values) as [`Value::to_bytes`](crate::Value::to_bytes) makes it, not as
/// JSON. All others are text, as callers type them.
///
/// ```no_run
/// use hostd_sdk::OwnCommand;
/// use hostd_sdk::prelude::*;
///
/// struct Stock;
///
/// #[plugin]
/// impl Stock {
///     /// Takes one item from the stock.
///     #[write]
///     fn take(ctx: &Context, item: String) -> i64 {
///         ctx.counter(item).add(-1)
///     }
///
///     /// Runs one of the other commands twice.
///     #[write]
///     fn twice(ctx: &Context, command: String, item: Vec<u8>) -> Result<Reply> {
///         let command = OwnCommand::<Stock>::find(&command)
///             .ok_or_else(|| Rejection::invalid_argument("there is no such command"))?;
///         command.write(ctx, vec![item.clone()])?;
///         command.write(ctx, vec![item])
///     }
/// }
/// # fn main() {}
/// ```
#[derive(Debug)]
pub struct OwnCommand<P> {
    info: &'static CommandInfo,
    redis: &'static RedisInfo,
    runner: Runner,
    plugin: core::marker::PhantomData<P>,
}

impl<P: Plugin> OwnCommand<P> {
    /// The command with this name, in any case.
    pub fn find(name: &str) -> Option<Self> {
        Self::find_bytes(name.as_bytes())
    }

    /// As [`find`](Self::find), for a name that may not be text.
    pub fn find_bytes(name: &[u8]) -> Option<Self> {
        let table: &Table = const { &table(P::INFO.commands) };
        let mut slot = hash(name);
        loop {
            let (group, index) = table[slot]?;
            let (group, index) = (usize::from(group), usize::from(index));
            let info = &P::INFO.commands[group][index];
            if info.name.as_bytes().eq_ignore_ascii_case(name) {
                return Some(Self {
                    info,
                    redis: &P::REDIS[group][index],
                    runner: P::RUNNERS[group][index],
                    plugin: core::marker::PhantomData,
                });
            }
            slot = (slot + 1) % SLOTS;
        }
    }

    /// Its name, in lowercase.
    pub fn name(&self) -> &'static str {
        self.info.name
    }

    /// Whether it may write.
    pub fn writes(&self) -> bool {
        self.info.is_write
    }

    /// The shape that its `redis_reply` declares for a call with so many arguments.
    pub fn reply_shape(&self, argument_count: usize) -> ReplyShape {
        self.redis.reply_shape(argument_count)
    }

    /// Which of its calls may block a client. [`write`](Self::write) and [`read`](Self::read) never block.
    pub fn blocking(&self) -> Blocking {
        self.redis.blocking
    }

    /// Whether a call has the option with this keyword. The command's `options` tell keywords from values that look like
    /// them; if it declares none, every argument counts.
    pub fn has_option(&self, arguments: &[Vec<u8>], keyword: &str) -> bool {
        self.redis.has_option(arguments, keyword)
    }

    /// Runs the command, whether it writes or only reads.
    pub fn write(&self, ctx: &Context, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        let Runner::Write(run) = self.runner else {
            return self.read(ctx, arguments);
        };
        let mut arguments = Arguments::new(arguments, P::ERRORS);
        run(&mut Context::new(), &mut arguments).map(reply)
    }

    /// Runs a command that only reads.
    ///
    /// # Panics
    /// When it may write.
    pub fn read(&self, view: &View, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        let Runner::Read(run) = self.runner else {
            panic!("the command writes");
        };
        run(view, &mut Arguments::new(arguments, P::ERRORS)).map(reply)
    }
}

/// More than the commands that hostd allows a plugin.
const SLOTS: usize = 2048;

/// A hash table with the group and the index of each command.
type Table = [Option<(u16, u16)>; SLOTS];

const fn table(groups: &[&[CommandInfo]]) -> Table {
    let mut table: Table = [None; SLOTS];
    let (mut group, mut index, mut count) = (0, 0, 0);
    while group < groups.len() {
        if index == groups[group].len() {
            (group, index) = (group + 1, 0);
            continue;
        }
        count += 1;
        assert!(count < SLOTS, "the plugin has too many commands");
        let mut slot = hash(groups[group][index].name.as_bytes());
        while table[slot].is_some() {
            slot = (slot + 1) % SLOTS;
        }
        table[slot] = Some((group as u16, index as u16));
        index += 1;
    }
    table
}

/// The first slot for a name. It is the same for all cases of its letters.
const fn hash(mut name: &[u8]) -> usize {
    let mut hash = 0_usize;
    while let [first, rest @ ..] = name {
        hash = hash.wrapping_mul(31).wrapping_add((*first | 0x20) as usize);
        name = rest;
    }
    hash % SLOTS
}

fn reply(tokens: Tokens) -> Reply {
    next(&mut tokens.into_iter())
}

/// The next value of a reply in prefix order.
fn next(tokens: &mut impl Iterator<Item = Token>) -> Reply {
    match tokens.next() {
        None | Some(Token::Nil) => Reply::Nil,
        Some(Token::Ok) => Reply::Ok,
        Some(Token::Integer(number)) => Reply::Integer(number),
        Some(Token::Double(number)) => Reply::Double(number),
        Some(Token::Text(text)) => Reply::Text(text),
        Some(Token::Bytes(bytes)) => Reply::Bytes(bytes),
        Some(Token::Array(length)) => Reply::Array((0..length).map(|_| next(tokens)).collect()),
        Some(Token::Map(length)) => {
            let pairs = (0..length).map(|_| (next(tokens), next(tokens)));
            Reply::Map(pairs.collect())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plugin::finish;

    #[test]
    fn replies_come_back_from_their_tokens() {
        let value = Reply::Array(vec![
            Reply::Integer(1),
            Reply::Map(vec![(Reply::Text("a".into()), Reply::Array(Vec::new()))]),
            Reply::Nil,
            Reply::Bytes(vec![0, 255]),
            Reply::Double(1.5),
            Reply::Ok,
        ]);
        assert_eq!(reply(finish(value.clone()).unwrap()), value);
    }
}
