//! Lets a command call other commands of its plugin: for scripts, and for commands that do several things at once.

use crate::arguments::Arguments;
use crate::dispatch::{self, Entry, Runner, Tokens};
use crate::encoded_reply::with_tokens;
use crate::plugin::Plugin;
use crate::redis::{Blocking, RedisInfo, ReplyShape};
use crate::state::read_cache;
use crate::{Context, Reply, Result, View};

/// A command of the plugin `P`, which is the type with [`#[plugin]`](macro@crate::plugin).
///
/// A command that is called this way is a part of the one that calls it: it sees the same time, and its changes take
/// effect together with all others. If it returns an error, what it has changed before stays, unless the calling command
/// returns an error too.
///
/// Small rows that such calls have read are cached until the command ends.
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
    entry: &'static Entry,
    redis: &'static RedisInfo,
    plugin: core::marker::PhantomData<P>,
}

impl<P: Plugin> OwnCommand<P> {
    /// The command with this name, in any case.
    pub fn find(name: &str) -> Option<Self> {
        Self::find_bytes(name.as_bytes())
    }

    /// As [`find`](Self::find), for a name that may not be text.
    #[inline]
    pub fn find_bytes(name: &[u8]) -> Option<Self> {
        let entry = dispatch::find(P::SLOTS, name)?;
        let (group, index) = entry.position;
        Some(Self {
            entry,
            redis: &P::REDIS[usize::from(group)][usize::from(index)],
            plugin: core::marker::PhantomData,
        })
    }

    /// Its name, in lowercase.
    pub fn name(&self) -> &'static str {
        self.entry.name
    }

    /// Whether it may write.
    pub fn writes(&self) -> bool {
        matches!(self.entry.runner, Runner::Write(_))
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
    #[expect(
        clippy::inline_always,
        reason = "a reply that is matched at once is never made"
    )]
    #[inline(always)]
    pub fn write(&self, ctx: &Context, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        read_cache::turn_on();
        let arguments = &mut Arguments::new(arguments, P::ERRORS);
        let tokens = with_tokens(|| match self.entry.runner {
            Runner::Write(run) => run(&mut Context::new(), arguments),
            Runner::Read(run) => run(ctx, arguments),
        });
        tokens.map(reply)
    }

    /// Runs a command that only reads.
    ///
    /// # Panics
    /// When it may write.
    pub fn read(&self, view: &View, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        let Runner::Read(run) = self.entry.runner else {
            panic!("the command writes");
        };
        read_cache::turn_on();
        with_tokens(|| run(view, &mut Arguments::new(arguments, P::ERRORS))).map(reply)
    }
}

#[expect(
    clippy::inline_always,
    reason = "a reply that is matched at once is never made"
)]
#[inline(always)]
fn reply(tokens: Tokens) -> Reply {
    Reply::take(&mut tokens.into_iter())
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
