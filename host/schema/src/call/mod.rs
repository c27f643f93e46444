//! What a command's declarations say about one call: its keys, the Redis type of its reply, and how it blocks.

#[cfg(test)]
mod tests;

use hostd_protocol::CommandDescription;

use crate::document::Command;
use crate::redis::{self, BlockedCall, CallKeys, ReplyShape};

impl Command {
    /// The keys of a call: by [`Command::keys`], or else by the arguments that the description marks as keys.
    pub fn keys_of<'a, A: AsRef<[u8]>>(
        &self,
        description: &CommandDescription,
        arguments: &'a [A],
    ) -> CallKeys<'a> {
        redis::keys_of(&self.keys, self.options.as_ref(), description, arguments)
    }

    /// The Redis type of the reply to a call.
    pub fn reply_shape<A>(&self, arguments: &[A]) -> ReplyShape {
        self.redis_reply
            .map_or(ReplyShape::Plain, |reply| reply.shape(arguments.len()))
    }

    /// How a call blocks while its reply is nil. `None` if it does not ask to, or if its arguments do not fit the
    /// declaration: then it runs once, and the plugin says what is wrong.
    pub fn blocking_of<'a, A: AsRef<[u8]>>(
        &'a self,
        description: &CommandDescription,
        arguments: &'a [A],
    ) -> Option<BlockedCall<'a>> {
        let blocks = self.blocks.as_ref()?;
        blocks.of(&self.keys, self.options.as_ref(), description, arguments)
    }
}
