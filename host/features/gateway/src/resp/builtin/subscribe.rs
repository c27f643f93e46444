//! SUBSCRIBE, PSUBSCRIBE, UNSUBSCRIBE and PUNSUBSCRIBE.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::try_join_all;
use futures_util::{FutureExt, StreamExt};
use hostd_protocol::{CallError, Failure, FailureCode, Revision, WatchItem};

use super::{Invocation, Step, not_logged_in};
use crate::admission::ConnectionPermit;
use crate::context::Shared;
use crate::resp::pubsub::channel::{Covering, NAME_BYTES_MAX, Subscription};
use crate::resp::pubsub::subscriptions::{Begun, SUBSCRIPTIONS_MAX, Source, Subscribers};
use crate::resp::wire::encode::Value;
use crate::resp::wire::errors::line;
use crate::shown::word;
use crate::{Caller, Service};

/// Subscribes to all names or, if one is refused, to none. Answers when all watches have begun, so the client gets
/// every change that is made after the answer.
pub(super) fn subscribe<'a, S: Service>(
    invocation: &mut Invocation<'_, 'a, S>,
    names: &[Vec<u8>],
    is_pattern: bool,
) -> Step<'a> {
    let Some(caller) = invocation.session.caller.clone() else {
        return not_logged_in();
    };
    if let Err(refusal) = check_lengths(names) {
        return Step::Now(refusal);
    }
    let wanted: Vec<_> = names
        .iter()
        .map(|name| Subscription::new(name, is_pattern))
        .collect();
    let held = invocation
        .session
        .subscriptions
        .get_or_insert_default()
        .clone();
    let mut new: Vec<_> = wanted
        .iter()
        .filter(|one| !held.has(one))
        .cloned()
        .collect();
    new.sort();
    new.dedup();
    let together = held.count() + new.len();
    if together > SUBSCRIPTIONS_MAX {
        return Step::Now(Value::error(format!(
            "too_large the limit of a connection is {SUBSCRIPTIONS_MAX} subscriptions, and these would be {together}"
        )));
    }
    let (shared, subscribers) = (invocation.shared, &invocation.frontend.subscribers);
    let permit = Arc::clone(&invocation.session.peer.permit);
    Step::Later(Box::pin(async move {
        let begun = new
            .into_iter()
            .map(|one| begin(shared, subscribers, &caller, &permit, one));
        let begun = match try_join_all(begun).await {
            Ok(begun) => begun,
            Err(error) => {
                return Value::Error(line(&error, false));
            }
        };
        let what = if is_pattern {
            "psubscribe"
        } else {
            "subscribe"
        };
        let begun = begun.into_iter();
        let mut begun: BTreeMap<_, _> = begun
            .map(|begun| (begun.subscription.clone(), begun))
            .collect();
        let answers = wanted.into_iter().map(|one| {
            if let Some(begun) = begun.remove(&one) {
                held.add(begun);
            }
            confirmed(what, Value::Bulk(one.name().to_vec()), held.count())
        });
        Value::Several(answers.collect())
    }))
}

/// Refuses names and patterns that are too long.
pub(super) fn check_lengths(names: &[Vec<u8>]) -> Result<(), Value> {
    match names.iter().find(|name| name.len() > NAME_BYTES_MAX) {
        Some(long) => Err(Value::error(format!(
            "too_large the limit of a channel's name is {NAME_BYTES_MAX} bytes, and this one has {}",
            long.len()
        ))),
        None => Ok(()),
    }
}

/// Ends the named subscriptions or, without names, all of this kind. There is an answer for each.
pub(super) fn unsubscribe<S: Service>(
    invocation: &mut Invocation<'_, '_, S>,
    names: &[Vec<u8>],
    is_pattern: bool,
) -> Value {
    let what = if is_pattern {
        "punsubscribe"
    } else {
        "unsubscribe"
    };
    let held = invocation.session.subscriptions.get_or_insert_default();
    let unwanted = if names.is_empty() {
        held.of_kind(is_pattern)
    } else {
        let names = names.iter();
        names
            .map(|name| Subscription::new(name, is_pattern))
            .collect()
    };
    if unwanted.is_empty() {
        return confirmed(what, Value::Nil, held.count());
    }
    let answers = unwanted.into_iter().map(|one| {
        held.remove(&one);
        confirmed(what, Value::Bulk(one.name().to_vec()), held.count())
    });
    Value::Several(answers.collect())
}

/// Answer to a command that a client with subscriptions may not use, in the words of Redis.
pub(in crate::resp) fn out_of_context(command: &[u8]) -> Value {
    let command = word(command).to_lowercase();
    Value::error(format!(
        "Can't execute '{command}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are \
         allowed in this context"
    ))
}

async fn begin<S: Service>(
    shared: &Arc<Shared<S>>,
    subscribers: &Subscribers,
    caller: &Arc<Caller>,
    permit: &Arc<ConnectionPermit>,
    subscription: Subscription,
) -> Result<Begun, CallError> {
    let watches = subscription.watches().map_err(|reason| {
        let message = format!("invalid channel: {reason}");
        Failure::new(FailureCode::InvalidArgument, message)
    })?;
    let mut covering = subscription.covering();
    let checked = covering.check();
    checked.map_err(|reason| Failure::new(FailureCode::TooLarge, reason))?;
    let bytes = subscription.name().len() + covering.size_bytes();
    let Some(counted) = permit.watch(bytes) else {
        let message = "the node has no memory for another subscription; subscribe at another node";
        return Err(Failure::new(FailureCode::Overloaded, message).into());
    };
    let mut sources = Vec::with_capacity(watches.len());
    for watch in watches {
        let shared_as = subscription
            .shares_watches()
            .then(|| Arc::new((Arc::clone(caller), watch.subject.clone())));
        let mut told = Box::pin(shared.service.watch(caller, watch).await?.peekable());
        let from = match told.as_mut().peek().now_or_never() {
            Some(Some(Ok(WatchItem::Begin(from)))) => *from,
            _ => Revision::default(),
        };
        sources.push(Source {
            shared_as,
            from,
            told,
        });
    }
    if let Covering::Events { cluster } = &mut covering {
        *cluster = shared.service.cluster_in_watch_ids();
    }
    Ok(Begun {
        listed: subscribers.list(subscription.clone(), &covering),
        subscription,
        covering,
        sources,
        counted,
    })
}

fn confirmed(what: &str, name: Value, count: usize) -> Value {
    Value::Push(vec![what.into(), name, Value::Integer(count as i64)])
}
