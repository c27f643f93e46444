//! Submits the commands of plugins, as many of a pipeline at a time as can run together.
//!
//! That is either writes with the reads between them, which share a log entry, or consecutive reads, which share a read
//! barrier. Later commands wait until these are answered.

use std::iter::{repeat_n, successors};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use hostd_protocol::{Access, CallError, RejectionCode, Reply};
use hostd_schema::{ResolvedCall, Timeout};
use tokio::time::Instant;

use super::in_flight::{ANSWERS_BYTES_MAX, COMMANDS_MAX, Finished, InFlight, Progress};
use super::unknown::unknown_command;
use super::{Connection, Kind, Queued};
use crate::admission::{ConnectionPermit, RequestPermit};
use crate::call::{Block, Client};
use crate::context::Shared;
use crate::resp::Later;
use crate::resp::call::{count_subscribers, may_have_written};
use crate::resp::pubsub::subscriptions::Subscribers;
use crate::resp::wire::encode::Value;
use crate::resp::wire::shape;
use crate::tcp_client::Io;
use crate::{Caller, Service, Submission};

/// The error for clients that are still blocked when the node stops, as in Redis.
const SHUTDOWN: &str =
    "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)";

/// What running calls need of their connection.
struct Pipeline<'a, S> {
    shared: &'a Shared<S>,
    subscribers: &'a Subscribers,
    caller: Arc<Caller>,
    permit: Arc<ConnectionPermit>,
    /// The connection has written since its last read.
    written: Arc<AtomicBool>,
}

impl<'a, S: Service, T: Io> Connection<'a, S, T> {
    /// Starts a call, with the queued commands that can run together with it.
    pub(super) fn begin_calls(
        &mut self,
        caller: Arc<Caller>,
        first: ResolvedCall,
        mut request_permit: RequestPermit,
        now: Instant,
    ) {
        let pipeline = Pipeline {
            shared: self.shared,
            subscribers: &self.frontend.subscribers,
            caller,
            permit: Arc::clone(&self.session.peer.permit),
            written: Arc::clone(&self.session.written),
        };
        if first.blocking().is_some() {
            return self.begin_blocking(pipeline, first, request_permit);
        }
        // The first call is started in any case.
        request_permit.add_call();
        let calls = match first.spec() {
            None => vec![first],
            Some(_) if first.is_read() => self.reads_from(first, &mut request_permit),
            Some(_) => self.writes_from(first, &mut request_permit, now),
        };
        if let Some(tracking) = &mut self.session.tracking {
            tracking.begin(&self.shared.service, &calls, 1);
        }
        let answers = pipeline.submit(calls);
        self.in_flight = InFlight::Calls {
            answers,
            request_permit,
        };
    }

    fn begin_blocking(
        &mut self,
        pipeline: Pipeline<'a, S>,
        mut call: ResolvedCall,
        request_permit: RequestPermit,
    ) {
        let closed = self.socket.closed.clone();
        self.session.ends |= closed.is_cancelled();
        let (connection, version) = (Some(self.session.id), self.session.version);
        let answer = Box::pin(async move {
            let Pipeline {
                shared,
                caller,
                permit,
                written,
                ..
            } = &pipeline;
            let (shape, writes) = (call.reply_shape(), !call.is_read());
            let as_in_redis = call
                .blocking()
                .is_some_and(|blocked| blocked.declared.timeout != Timeout::Wait);
            let block = Block {
                limit: None,
                expiry: None,
                connection,
                has_written: written.fetch_or(writes, Ordering::Relaxed),
            };
            let client = Client {
                shared,
                caller,
                permit,
                closed: Some(&closed),
                site: None,
                device: None,
                trace: None,
            };
            Some(match client.block(&mut call, block).await {
                Ok(Some((Reply::Nil, _))) if as_in_redis => Value::NoArray,
                Ok(Some((reply, _))) => shape::value(shape, reply, version),
                // Redis sends nothing. Libraries such as ioredis close a connection in this way, and would report an error.
                Ok(None) if closed.is_cancelled() => return None,
                Ok(None) => Value::Error(SHUTDOWN.into()),
                Err(error) => Value::Error(shape::error(shape, &error, writes)),
            })
        });
        self.in_flight = InFlight::Blocked {
            answer,
            request_permit,
        };
    }

    /// A write with the writes that follow it and the reads between them, as many as may share a log entry. Reads behind the
    /// last write need not see a state in between, and are submitted by themselves.
    fn writes_from(
        &mut self,
        first: ResolvedCall,
        request_permit: &mut RequestPermit,
        now: Instant,
    ) -> Vec<ResolvedCall> {
        let (mut calls, mut writes) = (vec![first], 1);
        // Commands up to the next write.
        let mut ahead = 0;
        while calls.len() < self.batch_size.calls_max() && writes < self.batch_size.writes_max() {
            if ahead == 0 {
                let most = (self.batch_size.calls_max() - calls.len())
                    .min(self.batch_size.writes_max() - writes);
                if let Some(count) = self.take_run(Access::Write, most, &mut calls, request_permit)
                {
                    writes += count;
                    continue;
                }
                ahead = self.up_to_write();
            }
            if ahead == 0 {
                break;
            }
            let Some(next) = self.next_call(|_| true, request_permit) else {
                break;
            };
            writes += usize::from(!next.is_read());
            calls.push(next);
            ahead -= 1;
        }
        self.batch_size.begin(writes, now);
        calls
    }

    /// How many commands in the queue end with its next write, if only reads are before it and they may be; otherwise 0.
    fn up_to_write(&self) -> usize {
        for (index, queued) in self.queue.iter().enumerate() {
            match self.access(queued) {
                Some(Access::Write) => return index + 1,
                Some(Access::Read) if self.batch_size.takes_reads() => {}
                _ => return 0,
            }
        }
        0
    }

    /// A read and the reads that follow it, as many as may be under way together.
    fn reads_from(
        &mut self,
        first: ResolvedCall,
        request_permit: &mut RequestPermit,
    ) -> Vec<ResolvedCall> {
        let mut calls = vec![first];
        while calls.len() < COMMANDS_MAX {
            let most = COMMANDS_MAX - calls.len();
            if self
                .take_run(Access::Read, most, &mut calls, request_permit)
                .is_some()
            {
                continue;
            }
            let Some(next) = self.next_call(|access| access == Access::Read, request_permit) else {
                break;
            };
            calls.push(next);
        }
        calls
    }

    /// Moves up to `most` commands with the same name and this access from the queue to `calls`, with one look-up and one
    /// admission for all. Returns their number, or `None` if the next command must be taken by itself.
    fn take_run(
        &mut self,
        access: Access,
        most: usize,
        calls: &mut Vec<ResolvedCall>,
        request_permit: &mut RequestPermit,
    ) -> Option<usize> {
        let commands = self.queue.iter().map_while(|queued| match queued {
            Queued::Command { words, bytes, .. } => Some((words, *bytes)),
            _ => None,
        });
        let mut names = commands.clone().map(|(words, _)| &words[0]);
        let name = names.next()?;
        if names.next()? != name || self.session.skips() {
            return None;
        }
        let Kind::Plugin(lookup) = self.kind(name) else {
            return None;
        };
        let run = commands
            .clone()
            .take(most)
            .take_while(|(words, _)| words[0] == *name && lookup.access(words) == Some(access));
        // Close to a limit, a part of the run may still fit.
        let mut counts =
            successors(Some(run.count()), |count| Some(count / 2)).take_while(|count| *count > 0);
        let bytes_of = |count| commands.clone().take(count).map(|(_, bytes)| bytes).sum();
        let count = counts.find(|&count| request_permit.add_calls(count, bytes_of(count)))?;
        calls.reserve(count);
        for lookup in repeat_n(lookup, count) {
            if let Some(Queued::Command { words, bytes, .. }) = self.queue.pop_front() {
                self.queued_bytes -= bytes;
                self.show(&lookup, &words);
                calls.push(lookup.into_call(words));
            }
        }
        Some(count)
    }

    /// Whether a queued command reads or writes; `None` unless it can run together with others.
    fn access(&self, queued: &Queued) -> Option<Access> {
        let Queued::Command { words, kind, .. } = queued else {
            return None;
        };
        match kind.get_or_init(|| self.kind(&words[0])) {
            Kind::Plugin(lookup) => lookup.access(words),
            Kind::Builtin(_) => None,
        }
    }

    /// Takes the next command out of the queue if it has an access that it `may` have, and there is memory for it.
    fn next_call(
        &mut self,
        may: impl Fn(Access) -> bool,
        request_permit: &mut RequestPermit,
    ) -> Option<ResolvedCall> {
        let next @ &Queued::Command { bytes, .. } = self.queue.front()? else {
            return None;
        };
        if !may(self.access(next)?)
            || self.session.skips()
            || !request_permit.add(bytes)
            || !request_permit.add_call()
        {
            return None;
        }
        self.queued_bytes -= bytes;
        let Queued::Command { words, kind, .. } = self.queue.pop_front()? else {
            return None;
        };
        let Kind::Plugin(lookup) = kind.into_inner()? else {
            return None;
        };
        self.show(&lookup, &words);
        Some(lookup.into_call(words))
    }
}

impl<'a, S: Service> Pipeline<'a, S> {
    /// Runs calls. Reads run as far as there is room for their replies.
    fn submit(self, mut calls: Vec<ResolvedCall>) -> Later<'a, Progress<'a>> {
        Box::pin(async move {
            let only_reads = calls[0].is_read();
            let has_written = self.written.load(Ordering::Relaxed);
            let submission = Submission {
                has_written,
                reply_bytes_max: if only_reads {
                    ANSWERS_BYTES_MAX
                } else {
                    usize::MAX
                },
                permit: Some(&self.permit),
                ..Submission::new(&self.caller)
            };
            let mut results = self.shared.submit(&mut calls, submission).await.results;
            count_subscribers(&calls, &mut results, self.subscribers).await;
            let mut written = has_written && !(only_reads && results.iter().any(Result::is_ok));
            let mut finished = Vec::with_capacity(results.len());
            for (call, result) in calls.iter().zip(results) {
                let (shape, writes) = (call.reply_shape(), !call.is_read());
                written |= writes && may_have_written(&result);
                let result = match result {
                    Ok(reply) => Ok(reply),
                    Err(CallError::Rejected(unknown))
                        if unknown.code == RejectionCode::UnknownCommand =>
                    {
                        Err(Box::pin(unknown_command(
                            self.shared,
                            &self.caller,
                            &call.call.command,
                        ))
                        .await)
                    }
                    Err(error) => Err(shape::error(shape, &error, writes)),
                };
                finished.push(Finished {
                    result,
                    shape,
                    writes,
                });
            }
            self.written.store(written, Ordering::Relaxed);
            calls.drain(..finished.len());
            let rest = (!calls.is_empty()).then(|| self.submit(calls));
            Progress { finished, rest }
        })
    }
}
