//! Commands that wait, such as BLPOP.
//!
//! A plugin's command cannot wait: it answers nil if there is nothing. This module keeps the client, and makes the call
//! again when one of its keys was written, until there is something or the time is over. `commands` has Redis's
//! commands, and `declared` those of other plugins. `lines` has the clients that wait, in their order, and `changes` learns from the node which keys were written.
//!
//! A call that takes something away takes effect once, also if the leader is lost meanwhile (`once`).
//!
//! While nothing is written, a waiting client costs memory and nothing else.

mod changes;
mod commands;
mod declared;
mod lines;
mod once;
mod unblocking;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use hostd_protocol::{Access, Call, CallError, Reply};
use tokio::time::{Instant, sleep_until};

pub(crate) use self::commands::{Wait, waits};
pub(crate) use self::declared::may_wait;
use self::lines::{Lines, Standing};
use self::once::Sessions;
pub(crate) use self::unblocking::unblock;
use super::call::{call, may_have_written};
use super::encode::{Value, Version};
use super::failure::line;
use super::run::read;
use super::shape::Shape;
use crate::answer::unexpected;
use crate::context::Shared;
use crate::share::Seat;
use crate::{Caller, Service};

/// The answer to those that still wait when the node stops, as in Redis.
const STOPPING: &str =
    "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)";

/// What all waiting clients of a node share.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    lines: Lines,
    sessions: Sessions,
}

impl Waiters {
    /// The number of clients that wait.
    pub(crate) fn count(&self) -> usize {
        self.lines.count()
    }

    /// Whether the client of a connection waits.
    pub(crate) fn has(&self, client: u64) -> bool {
        self.lines.has(client)
    }
}

/// A call of a client that waits.
pub(crate) struct Waiting<'a, S> {
    pub(crate) shared: &'a Arc<Shared<S>>,
    pub(crate) waiters: &'a Waiters,
    pub(crate) seat: Arc<Seat>,
    /// The number of the connection.
    pub(crate) client: u64,
    pub(crate) version: Version,
    pub(crate) database: u32,
    pub(crate) caller: Arc<Caller>,
    /// The connection has written since its last read.
    pub(crate) written: Arc<AtomicBool>,
    pub(crate) access: Access,
    pub(crate) call: Call,
    pub(crate) wait: Wait,
}

impl<S: Service> Waiting<'_, S> {
    /// Calls the command until it has an answer, or the time is over.
    pub(crate) async fn answer(mut self) -> Value {
        let service = &self.shared.service;
        let lines = &self.waiters.lines;
        let arrival = lines.arrive();
        let timeout = Some(self.wait.timeout).filter(|timeout| !timeout.is_zero());
        let until = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        let mut stop = self.shared.stop.clone();
        if let Err(error) = self.fix_newest().await {
            return Value::Error(line(&error, false));
        }
        // The client watches its keys from before its first attempt on, so it misses no change after that.
        let from = service.next_revision();
        let mut standing: Option<Standing> = None;
        loop {
            match self.attempt().await {
                Ok(Reply::Nil) => {}
                Ok(reply) => {
                    if let Some(standing) = standing {
                        standing.found(self.wait.source(&reply));
                    }
                    return Shape::of(&self.call).answer(reply, self.version);
                }
                Err(error) => {
                    let error = line(&error, self.access == Access::Write);
                    if standing.is_none() {
                        return Value::Error(error);
                    }
                    if let Some(refusal) = self.wait.refusal(error) {
                        return Value::Error(refusal);
                    }
                }
            }
            let standing = standing.get_or_insert_with(|| {
                let client = (self.client, Arc::clone(&self.caller.identity));
                lines.stand(client, arrival, &self.wait.places, |place| {
                    let task = changes::watch(service.clone(), lines.clone(), place.clone(), from);
                    tokio::spawn(task).abort_handle()
                })
            });
            standing.found_nothing();
            tokio::select! {
                biased;
                () = reached(until) => return self.wait.nothing(),
                _ = stop.wait_for(|stop| *stop) => return Value::Error(STOPPING.into()),
                dismissed = standing.called() => {
                    if let Some(answer) = dismissed {
                        return answer;
                    }
                }
            }
        }
    }

    /// Calls the command once.
    async fn attempt(&self) -> Result<Reply, CallError> {
        // Only a call counts as such, and not the time between two.
        let mut underway = self.seat.begin_vital(0);
        underway.force_call();
        let service = &self.shared.service;
        if self.access == Access::Read {
            let written = Arc::clone(&self.written);
            let answers = read(
                service,
                (Arc::clone(&self.caller), Arc::clone(&self.seat)),
                vec![self.call.clone()],
                written,
            );
            let answer = answers.await.come.pop();
            return answer.map_or_else(|| Err(unexpected()), |answer| answer.ended);
        }
        let sessions = &self.waiters.sessions;
        let ended = sessions.call(service, &self.caller, &self.call).await;
        if may_have_written(&ended) {
            self.written.store(true, Ordering::Relaxed);
        }
        ended
    }

    /// Replaces each `$` by the ID of the newest entry, because a later attempt must not skip what came meanwhile.
    async fn fix_newest(&mut self) -> Result<(), CallError> {
        for (place, stream) in std::mem::take(&mut self.wait.newest) {
            let words: [&[u8]; 6] = [b"xrevrange", &stream, b"+", b"-", b"count", b"1"];
            let words = words.map(<[u8]>::to_vec).into();
            let Some(newest) = call(&self.shared.service, self.database, words) else {
                continue;
            };
            let written = Arc::clone(&self.written);
            let caller = (Arc::clone(&self.caller), Arc::clone(&self.seat));
            let answers = read(&self.shared.service, caller, vec![newest], written);
            let Some(answer) = answers.await.come.pop() else {
                return Err(unexpected());
            };
            self.call.arguments[place] = first_id(answer.ended?).into();
        }
        Ok(())
    }
}

/// The ID of the first entry in a reply with entries of a stream.
fn first_id(reply: Reply) -> Vec<u8> {
    let first = |reply| match reply {
        Reply::Array(items) => items.into_iter().next(),
        _ => None,
    };
    match first(reply).and_then(first) {
        Some(Reply::Bytes(id)) => id,
        Some(Reply::Text(id)) => id.into_bytes(),
        _ => b"0-0".to_vec(),
    }
}

async fn reached(until: Option<Instant>) {
    match until {
        Some(until) => sleep_until(until).await,
        None => std::future::pending().await,
    }
}
