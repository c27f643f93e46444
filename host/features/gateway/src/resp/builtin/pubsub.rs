//! PUBSUB: the subscriptions of all Redis clients of this node.

use std::sync::Arc;

use super::subscribe::check_lengths;
use super::{Invocation, Step, help, not_logged_in, subcommand, unknown_subcommand};
use crate::Service;
use crate::admission::BUSY;
use crate::resp::pubsub::channel::Subscription;
use crate::resp::wire::encode::Value;

/// Channels of one PUBSUB NUMSUB.
const CHANNELS_MAX: usize = 1_024;

const HELP: &[&str] = &[
    "PUBSUB CHANNELS [pattern]: the channels that clients of this node subscribe to",
    "PUBSUB HELP: this text",
    "PUBSUB NUMPAT: the number of patterns that clients of this node subscribe to",
    "PUBSUB NUMSUB [channel ...]: the number of clients of this node that subscribe to each channel",
    "PUBSUB SHARDCHANNELS [pattern]: nothing, because there are no sharded channels",
    "PUBSUB SHARDNUMSUB [channel ...]: 0 for each channel",
];

pub(super) fn pubsub<'a, S: Service>(
    invocation: &Invocation<'_, 'a, S>,
    arguments: &[Vec<u8>],
) -> Step<'a> {
    let subscribers = &invocation.frontend.subscribers;
    let (wanted, arguments) = subcommand(arguments);
    let counts = |count: &dyn Fn(&[u8]) -> usize| {
        let counts = arguments.iter().flat_map(|channel| {
            let count = count(channel);
            [Value::Bulk(channel.clone()), Value::Integer(count as i64)]
        });
        Value::Array(counts.collect())
    };
    Step::Now(match (wanted.as_str(), arguments) {
        ("channels", []) => return channels(invocation, b"*"),
        ("channels", [pattern]) => return channels(invocation, pattern),
        ("numsub" | "shardnumsub", channels) if channels.len() > CHANNELS_MAX => {
            Value::error(format!(
                "too_large the limit is {CHANNELS_MAX} channels, and these are {}",
                channels.len()
            ))
        }
        ("numsub", _) => counts(&|channel| subscribers.count(channel)),
        ("shardnumsub", _) => counts(&|_| 0),
        ("numpat", []) => Value::Integer(subscribers.patterns() as i64),
        ("shardchannels", [] | [_]) => Value::Array(Vec::new()),
        ("help", []) => help(HELP),
        (wanted, _) => unknown_subcommand("pubsub", wanted),
    })
}

/// Names of channels may be names of keys, so only those who may use MONITOR see them.
fn channels<'a, S: Service>(invocation: &Invocation<'_, 'a, S>, pattern: &[u8]) -> Step<'a> {
    let Some(caller) = &invocation.session.caller else {
        return not_logged_in();
    };
    if invocation.shared.service.may_monitor(caller).is_err() {
        let refusal = "NOPERM only administrators see which channels others subscribe to";
        return Step::Now(Value::Error(refusal.into()));
    }
    if let Err(refusal) = check_lengths(&[pattern.to_vec()]) {
        return Step::Now(refusal);
    }
    let pattern = Subscription::new(pattern, true).covering();
    if let Err(reason) = pattern.check() {
        return Step::Now(Value::error(format!("too_large {reason}")));
    }
    let subscribers = &invocation.frontend.subscribers;
    let permit = Arc::clone(&invocation.session.peer.permit);
    Step::Later(Box::pin(async move {
        let found = subscribers.matching(&pattern).await;
        let bytes: usize = found.iter().map(|channel| channel.name().len()).sum();
        if bytes > permit.budget() {
            return Value::Error(format!("BUSY {BUSY}"));
        }
        let names = found
            .iter()
            .map(|channel| Value::Bulk(channel.name().to_vec()));
        Value::Array(names.collect())
    }))
}
