//! Calls of other plugins' commands, inside the running command: see [`View::call`].

mod arguments;

pub use arguments::{CallArguments, Named, Positional};

use crate::bindings::hostd::plugin::calls;
use crate::replies::ReplyBuffer;
use crate::{FromReply, Reply, Result, View, from_reply, plugin};

impl View {
    /// Runs a command of another plugin as a part of this one, and converts its reply to `R`.
    ///
    /// ```no_run
    /// use hostd_sdk::prelude::*;
    ///
    /// struct Desk;
    ///
    /// #[plugin(calls = ["ticket.ticket", "log.append"])]
    /// impl Desk {
    ///     /// Gives a visitor a number, and keeps a record of it.
    ///     #[write]
    ///     fn admit(ctx: &Context, name: String) -> Result<i64> {
    ///         let number: i64 = ctx.call("ticket.ticket", ())?;
    ///         ctx.call::<u64>("log.append", ("audit", format!("{number} {name}")))?;
    ///         Ok(number)
    ///     }
    /// }
    /// # fn main() {}
    /// ```
    ///
    /// `target` is `plugin.command`, or `kv@3.get` for another database. `#[plugin(calls = […])]` must list it, without the
    /// database. [`CallArguments`] says how to write the arguments. A read command can call only read commands.
    ///
    /// # Errors
    /// If the callee rejects the call or panics, nothing that it did takes effect, and this command goes on. It can
    /// pass the rejection on with `?`, or test its [code](crate::Rejection::code).
    ///
    /// The code `bad_reply` means that the reply is not an `R`. The callee has run then, and its writes take effect unless
    /// this command fails too.
    pub fn call<R: FromReply>(&self, target: &str, arguments: impl CallArguments) -> Result<R> {
        let mut out = ReplyBuffer::new();
        arguments.write_arguments(&mut out)?;
        R::from_reply(call(target, out)?)
            .map_err(|error| from_reply::within(error, format_args!("the reply of {target}")))
    }
}

/// Not generic, so that a plugin has this code once.
#[inline(never)]
fn call(target: &str, arguments: ReplyBuffer) -> Result<Reply> {
    plugin::import_typed();
    let tokens = calls::call(target, &arguments.into_tokens())?;
    Ok(Reply::take(&mut tokens.into_iter()))
}
