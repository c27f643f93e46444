//! Blocking commands, such as BLPOP or any command with `WAIT`, as their plugins declare them.
//!
//! A plugin's command cannot block: it replies nil if there is nothing. The client then waits in a
//! [queue](crate::wait_queues), and its call is attempted again when one of its keys was written, until it finds something
//! or the time is over. While nothing is written, a blocked client costs memory and nothing else.

use std::sync::Arc;
use std::time::Duration;

use hostd_protocol::{CallError, Failure, FailureCode, Rejection, RejectionCode, Reply};
use hostd_schema::{Queue, ResolvedCall, Source, Timeout, WaitQueue};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::hold::Hold;
use super::wake::{self, Triggers};
use super::{Client, Replied};
use crate::answer::{overloaded, unexpected};
use crate::expiry::Expiry;
use crate::wait_queues::{Competitors, QueueId, Waiter};
use crate::{Mode, Service};

/// Keys on which a call can block.
const KEYS_MAX: usize = 1_024;

/// Memory of a client in a queue, besides the key.
const QUEUED_BYTES: usize = 4 << 10;

/// A write with a request id is also attempted after this time, and from then on at the longer interval. A copy of it at
/// another node may have taken an element for it, and a write that leaves a key as it was wakes nobody. These attempts also
/// keep its session alive.
const RECHECK_FIRST: Duration = Duration::from_secs(5);
const RECHECK_INTERVAL: Duration = Duration::from_mins(1);

/// What a frontend adds to a blocking call.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Block {
    /// It blocks at most for this time, whatever its arguments say.
    pub(crate) limit: Option<Duration>,
    /// It fails at this time, because the token of its client expires.
    pub(crate) expiry: Option<Expiry>,
    /// The id of its RESP connection, for CLIENT UNBLOCK.
    pub(crate) connection: Option<u64>,
    /// See [`Submission::has_written`](crate::Submission::has_written).
    pub(crate) has_written: bool,
}

/// How one call blocks.
struct Plan {
    timeout: Option<Duration>,
    queues: Vec<QueueId>,
    triggers: Triggers,
    source: Source,
    /// Codes of errors that a blocked client does not get.
    ignores: Vec<String>,
    /// The memory that it uses while it is blocked.
    bytes: usize,
}

impl<S: Service> Client<'_, S> {
    /// The error for a call for which [`Self::block`] has returned `None`.
    pub(super) fn unfinished(&self) -> CallError {
        if self.closed.is_some_and(CancellationToken::is_cancelled) {
            half_closed()
        } else {
            shutting_down()
        }
    }

    /// Attempts a blocking call until it finds something. The reply is nil if the time is over before. `None` if the
    /// node stops while the call is blocked, or if the client closes its side of the connection.
    pub(crate) async fn block(
        &self,
        call: &mut ResolvedCall,
        block: Block,
    ) -> Result<Option<Replied>, CallError> {
        let (service, queues) = (&self.shared.service, &self.shared.wait_queues);
        // A stream has an ID besides its key.
        if call.call.arguments.len() >= 2 * KEYS_MAX + 16 {
            let message = format!("a blocking command can have {KEYS_MAX} keys");
            return Err(Failure::new(FailureCode::TooLarge, message).into());
        }
        let arrival = queues.arrive();
        let plan = Plan::of(call, &self.caller.identity, arrival).ok_or_else(unexpected)?;
        let memory = self.permit.take(plan.bytes);
        let _memory = memory.ok_or_else(overloaded)?;
        let timeout = plan.timeout.into_iter().chain(block.limit).min();
        let until = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        let mut stop = self.shared.stop.clone();
        let mut login = service.logged_out(self.caller);
        self.replace_latest(call, block).await?;
        // The log decides a write with a request id once, so a result may be that of a retry at another node.
        let has_id = !call.is_read() && call.call.once.is_some();
        // The client watches its keys from before its first attempt on, so it misses no change after that.
        let from = service.next_revision();
        let (mut waiter, mut revision) = (None::<Waiter>, 0);
        let mut recheck = has_id.then(|| Instant::now() + RECHECK_FIRST);
        loop {
            // A client that may be gone would lose what it takes. An attempt that has begun is finished, and answered.
            if !call.is_read() && self.closed.is_some_and(CancellationToken::is_cancelled) {
                return Ok(None);
            }
            let hold = Hold::of_attempt(self.shared, call);
            match self.attempt(call, block).await {
                Ok((Reply::Nil, seen)) if !has_id => revision = seen,
                Err(CallError::Rejected(rejection)) if has_id && rejection.is_would_block() => {}
                Ok(found) => {
                    if let Some(waiter) = waiter {
                        waiter.found(plan.source(&found.0).filter(|_| !has_id));
                    }
                    if let Some(hold) = hold {
                        Box::pin(hold.follow(self.shared)).await;
                    }
                    return Ok(Some(found));
                }
                Err(error) if waiter.is_none() || has_id || !plan.ignores(&error) => {
                    return Err(error);
                }
                // The key counts as deleted.
                Err(_) => plan.triggers.if_deleted.clone().map_or(Ok(()), Err)?,
            }
            let waiter = waiter.get_or_insert_with(|| {
                let client = (block.connection, Arc::clone(&self.caller.identity));
                queues.join(client, arrival, &plan.queues, |id| {
                    wake::watch(
                        service.clone(),
                        queues.clone(),
                        id.clone(),
                        plan.triggers.clone(),
                        from,
                    )
                })
            });
            waiter.found_nothing();
            tokio::select! {
                biased;
                () = reached(until) => break,
                _ = stop.wait_for(|stop| *stop) => return Ok(None),
                () = cancelled(self.closed) => return Ok(None),
                () = reached(block.expiry.map(|it| it.deadline)) => return Err(crate::expiry::expired()),
                ended = crate::expiry::logged_out(&mut login) => return Err(ended),
                () = reached(recheck) => recheck = Some(Instant::now() + RECHECK_INTERVAL),
                unblocked = waiter.woken() => {
                    if let Some(unblocked) = unblocked {
                        break unblocked?;
                    }
                }
            }
            block.expiry.map_or(Ok(()), Expiry::check)?;
        }
        if has_id {
            // This uses the id up. A copy of the call that is still blocked elsewhere then takes nothing.
            return self.submit(call, Mode::Pipeline, false).await.map(Some);
        }
        Ok(Some((Reply::Nil, revision)))
    }

    async fn attempt(&self, call: &mut ResolvedCall, block: Block) -> Result<Replied, CallError> {
        // Only an attempt counts as a call, and not the time between two.
        let mut request_permit = self.permit.begin_vital(0);
        request_permit.force_call();
        let mode = if call.is_read() {
            Mode::ReadOnly
        } else {
            Mode::Attempt
        };
        match self.submit(call, mode.clone(), block.has_written).await {
            // It has not run, and finding that out after the loss of a leader may have taken all of its time.
            Err(CallError::Rejected(rejection)) if rejection.code == RejectionCode::Busy => {
                self.submit(call, mode, block.has_written).await
            }
            result => result,
        }
    }

    /// Replaces each ID that means "the latest entry", because a later attempt must not skip what came meanwhile.
    async fn replace_latest(&self, call: &mut ResolvedCall, block: Block) -> Result<(), CallError> {
        let mut ids = Vec::new();
        if let Some(blocked) = call.blocking()
            && let Some(latest) = &blocked.declared.latest
        {
            for (position, key) in blocked.latest {
                let lookup = latest.lookup(key).and_then(|words| call.sibling(words));
                let mut lookup = self.resolve(lookup.ok_or_else(unexpected)?).await?;
                let (entries, _) = self
                    .submit(&mut lookup, Mode::ReadOnly, block.has_written)
                    .await?;
                ids.push((
                    position,
                    first_id(entries).unwrap_or_else(|| latest.if_empty.clone().into()),
                ));
            }
        }
        for (position, id) in ids {
            call.call.arguments[position] = id.into();
        }
        Ok(())
    }
}

impl Plan {
    /// `None` if the call does not block.
    fn of(call: &ResolvedCall, identity: &Arc<str>, arrival: u64) -> Option<Self> {
        let (command, blocked) = (call.command.as_ref().ok()?, call.blocking()?);
        let (name, declared) = (&command.spec.description().name, blocked.declared);
        let mut bytes: usize = blocked
            .keys
            .iter()
            .map(|key| QUEUED_BYTES + 4 * key.len())
            .sum();
        let competitors = Arc::new(match blocked.queue {
            WaitQueue::Shared(queue) => Competitors::Shared(queue.to_owned()),
            WaitQueue::Group(group) => Competitors::Group(name.clone(), group.to_vec()),
            WaitQueue::Client => Competitors::Nobody(arrival),
            WaitQueue::Call(arguments) => {
                bytes += arguments.iter().map(|word| word.len()).sum::<usize>();
                let words = [name.as_bytes()].into_iter().chain(arguments);
                Competitors::Call(Arc::clone(identity), words.map(<[u8]>::to_vec).collect())
            }
        });
        let database: Arc<str> = command.database_name().into();
        let queues = blocked.keys.iter().map(|key| QueueId {
            database: Arc::clone(&database),
            key: key.to_vec(),
            competitors: Arc::clone(&competitors),
        });
        let if_deleted = declared.if_deleted.as_deref().map(|line| {
            let (code, message) = line.split_once(' ').unwrap_or((line, ""));
            Rejection::new(RejectionCode::Rejected(code.to_owned()), message).into()
        });
        Some(Self {
            timeout: blocked.timeout,
            queues: queues.collect(),
            triggers: Triggers {
                any_change: declared.timeout == Timeout::Wait || declared.queue == Queue::Call,
                if_deleted,
            },
            source: declared.source,
            ignores: declared.ignores.clone(),
            bytes,
        })
    }

    /// The key from which a reply was taken; `None` if it may have been several, or if the value is still there.
    fn source<'a>(&'a self, reply: &'a Reply) -> Option<&'a [u8]> {
        match (self.source, reply) {
            (Source::FirstKey, _) => Some(&self.queues.first()?.key),
            (Source::Reply, Reply::Array(items)) => match items.first()? {
                Reply::Bytes(key) => Some(key),
                Reply::Text(key) => Some(key.as_bytes()),
                _ => None,
            },
            _ => None,
        }
    }

    /// A client with several keys gets every error: there may be something in its other keys, for the next client.
    fn ignores(&self, error: &CallError) -> bool {
        let is_listed = matches!(error, CallError::Rejected(Rejection { code: RejectionCode::Rejected(code), .. })
            if self.ignores.contains(code));
        self.queues.len() == 1 && is_listed
    }
}

/// The error for a client that is still blocked when the node stops.
pub(super) fn shutting_down() -> CallError {
    let message = "this node is shutting down; ask another node";
    Failure::new(FailureCode::NoLeader, message).into()
}

/// The ID of the first entry in a reply with entries of a stream.
fn first_id(entries: Reply) -> Option<Vec<u8>> {
    let first = |reply| match reply {
        Reply::Array(items) => items.into_iter().next(),
        _ => None,
    };
    match first(entries).and_then(first)? {
        Reply::Bytes(id) => Some(id),
        Reply::Text(id) => Some(id.into_bytes()),
        _ => None,
    }
}

fn half_closed() -> CallError {
    let message = "the client has closed its side of the connection, so the blocking command has ended without a result; \
                   keep the connection open until the answer arrives";
    Rejection::new(RejectionCode::InvalidArgument, message).into()
}

async fn cancelled(token: Option<&CancellationToken>) {
    match token {
        Some(token) => token.cancelled().await,
        None => std::future::pending().await,
    }
}

async fn reached(until: Option<Instant>) {
    match until {
        Some(until) => sleep_until(until).await,
        None => std::future::pending().await,
    }
}
