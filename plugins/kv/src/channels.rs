//! Publishes messages on channels. A message reaches the clients that are subscribed at that moment, and is not stored.

use hostd_sdk::prelude::*;

use crate::{errors, notifications};

pub(crate) struct Channels;

#[commands]
impl Channels {
    /// Publishes a message on a channel.
    ///
    /// All present subscribers get it, on every node. It is not stored. The name of a channel is text. Over the
    /// Redis protocol the reply is the number of subscribers on the node that was asked, as in a Redis cluster.
    ///
    /// Cost grows with the length of the message, not with the number of subscribers.
    #[write(example = "publish news hello")]
    fn publish(ctx: &Context, channel: Key, message: Vec<u8>) -> Result<()> {
        let Ok(topic) = std::str::from_utf8(&channel) else {
            return Err(errors::channel_is_no_text());
        };
        // Subscribers would take it for a change of a key.
        if !topic.starts_with(notifications::TOPIC) {
            ctx.publish(topic, message);
        }
        Ok(())
    }
}
