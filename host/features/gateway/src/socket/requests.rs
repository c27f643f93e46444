//! The requests that are under way on one connection. Each is a future or a stream, and none has a task.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::{AbortHandle, BoxFuture, FutureExt as _};
use futures_util::stream::{
    Abortable, BoxStream, FuturesUnordered, SelectAll, Stream, StreamExt as _, abortable,
};
use hostd_protocol::CallError;
use serde_json::Value;

use super::answer::{Answer, Barrier, Body, answer};
use super::frames::{Close, CloseCode};
use super::live::LiveQueries;
use super::message::Incoming;
use super::request::{Fields, Op, Request};
use super::watch::{Counted, Credit, events};
use super::wire::Wire;
use crate::Service;
use crate::admission::{ConnectionPermit, RequestPermit};
use crate::answer::no_room;
use crate::boxed;
use crate::call::Client;
use crate::call::live::stopping;
use crate::refused::Refused;

/// Watches and blocked calls of one connection, as over QUIC.
const LASTING_MAX: usize = 4_096;

pub(super) struct Requests<'a, S> {
    client: &'a Client<'a, S>,
    /// Calls that start when others of the connection are answered.
    waiting: VecDeque<(u64, Request, RequestPermit)>,
    running: FuturesUnordered<BoxFuture<'a, Answer>>,
    /// Watches and blocked calls, and how the client reaches them.
    lasting: SelectAll<Abortable<BoxStream<'a, Counted>>>,
    handles: BTreeMap<u64, Handle>,
    /// From the first `subscribe` on.
    live: Option<Box<LiveQueries<'a>>>,
    barrier: &'a Barrier,
    /// Set when a request ends with an error that blames this node.
    pub(super) has_failed: bool,
    /// Writes are refused as long as the node's outage lasts.
    pub(super) is_draining: bool,
}

struct Handle {
    abort: AbortHandle,
    /// Of a watch.
    credit: Option<Credit>,
}

impl<'a, S: Service> Requests<'a, S> {
    pub(super) fn new(client: &'a Client<'a, S>, barrier: &'a Barrier) -> Self {
        Self {
            client,
            waiting: VecDeque::new(),
            running: FuturesUnordered::new(),
            lasting: SelectAll::new(),
            handles: BTreeMap::new(),
            live: None,
            barrier,
            has_failed: false,
            is_draining: false,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
            && self.running.is_empty()
            && self.lasting.is_empty()
            && self.live.as_ref().is_none_or(|live| live.is_empty())
    }

    /// Whether an answer is expected soon.
    pub(super) fn is_running(&self) -> bool {
        !self.running.is_empty()
    }

    /// Answers the `hello` that was accepted.
    pub(super) fn greet(&mut self, id: u64) {
        self.run(id, Request::Hello, self.permit().begin_vital(0));
    }

    /// Begins a request, or queues its error.
    pub(super) fn begin(
        &mut self,
        incoming: Incoming<'_>,
        wire: &mut Wire<'_>,
    ) -> Result<(), Close> {
        let Incoming { id, bytes, fields } = incoming;
        let is_about_open =
            matches!(&fields, Ok(fields) if matches!(fields.op, Op::Credit | Op::Cancel));
        if !is_about_open {
            self.check_unused(id)?;
        }
        if let Err(refused) = fields.and_then(|fields| self.admit(fields, bytes, wire)) {
            wire.push(&Answer::error(id, refused));
        }
        Ok(())
    }

    /// Checks the id of a new request. An error with that of another would seem to end the other.
    pub(super) fn check_unused(&self, id: u64) -> Result<(), Close> {
        if self.handles.contains_key(&id) || self.live.as_ref().is_some_and(|live| live.has(id)) {
            let reason = format!("the id {id} belongs to a watch, a live query or a blocked call");
            return Err(Close::new(CloseCode::Policy, reason));
        }
        Ok(())
    }

    fn admit(
        &mut self,
        mut fields: Fields<'_>,
        bytes: usize,
        wire: &mut Wire<'_>,
    ) -> Result<(), Refused> {
        let (id, client, barrier) = (fields.id, self.client, self.barrier);
        let begin = || client.permit.begin(bytes).ok_or_else(Refused::overloaded);
        if let Some(plugin) = client.site {
            fields.confine(plugin)?;
        }
        if self.is_draining
            && fields.op == Op::Call
            && let Some(outage) = client.shared.service.outage()
        {
            return Err(CallError::from(outage).into());
        }
        match fields.op {
            Op::Call | Op::Read => {
                let mut permit = begin()?;
                let call = fields.into_call(&mut permit)?;
                if call.wait.is_none() {
                    self.waiting.push_back((id, Request::Call(call), permit));
                    return Ok(());
                }
                let blocked = async move {
                    let answer = answer(client, barrier, id, Request::Call(call)).await;
                    drop(permit);
                    (answer, None)
                };
                self.keep(id, blocked.into_stream(), None)?;
            }
            Op::Watch => {
                let permit = self.permit().watch(bytes).ok_or_else(Refused::overloaded)?;
                let (watch, credit) = fields.into_watch()?;
                let credit = Credit::new(credit);
                let events = events(client, id, watch, credit.clone(), permit);
                self.keep(id, events, Some(credit))?;
            }
            Op::Subscribe => {
                if *client.shared.stop.borrow() {
                    return Err(stopping().into());
                }
                let mut permit = begin()?;
                let request = fields.into_call(&mut permit)?;
                let live = match &mut self.live {
                    Some(live) => live,
                    none => none.insert(Box::new(LiveQueries::new(client, barrier)?)),
                };
                live.subscribe(client, id, request, permit)?;
            }
            Op::Credit => {
                let handle = self.handles.get(&id);
                if let Some(credit) = handle.and_then(|handle| handle.credit.as_ref()) {
                    credit.add(fields.count.unwrap_or(0));
                }
            }
            Op::Cancel => {
                if let Some(handle) = self.handles.remove(&id) {
                    handle.abort.abort();
                } else if let Some(live) = &mut self.live {
                    live.cancel(id);
                }
            }
            Op::Split => {
                wire.split_messages();
                let body = Body::Result {
                    result: Value::Null,
                };
                wire.push(&Answer { id, body });
            }
            Op::Members => self.run(id, Request::Members, begin()?),
            Op::OpenSession => self.waiting.push_back((id, Request::OpenSession, begin()?)),
            Op::CloseSession => {
                let request = Request::CloseSession(fields.session()?);
                self.waiting.push_back((id, request, begin()?));
            }
            // The connection itself answers `renew`.
            Op::Renew => return Err(Refused::misunderstood()),
            Op::Hello => {
                return Err(Refused::invalid(
                    "hello is only the first request; open another connection to log in again",
                ));
            }
        }
        Ok(())
    }

    fn permit(&self) -> &'a Arc<ConnectionPermit> {
        self.client.permit
    }

    fn run(&mut self, id: u64, request: Request, permit: RequestPermit) {
        let (client, barrier) = (self.client, self.barrier);
        self.running.push(boxed::in_place(|| async move {
            let answer = answer(client, barrier, id, request).await;
            drop(permit);
            answer
        }));
    }

    fn keep(
        &mut self,
        id: u64,
        answers: impl Stream<Item = Counted> + Send + 'a,
        credit: Option<Credit>,
    ) -> Result<(), Refused> {
        if self.handles.len() == LASTING_MAX {
            let mut refused = Refused::overloaded();
            refused.message = format!(
                "a connection can have {LASTING_MAX} watches and blocked calls; cancel some, or open another connection"
            );
            return Err(refused);
        }
        let (answers, abort) = abortable(answers.boxed());
        self.lasting.push(answers);
        self.handles.insert(id, Handle { abort, credit });
        Ok(())
    }

    /// Ends all watches, live queries and blocked calls without an answer.
    pub(super) fn cancel_lasting(&mut self) {
        self.lasting.clear();
        self.handles.clear();
        drop(self.live.take().map(|live| live.into_ids()));
    }

    /// Ends all live queries with an error.
    pub(super) fn end_live(&mut self, error: &CallError, wire: &mut Wire<'_>) {
        for id in self
            .live
            .take()
            .into_iter()
            .flat_map(|live| live.into_ids())
        {
            let answer = Answer::error(id, error.clone());
            self.has_failed |= answer.blames_node();
            wire.push(&answer);
        }
    }

    /// Queues an update of the live queries, if one is ready.
    pub(super) fn poll_live(&mut self, context: &mut Context<'_>, wire: &mut Wire<'_>) -> bool {
        let Some(live) = &mut self.live else {
            return false;
        };
        let polled = live.poll(context, wire, &mut self.has_failed);
        polled.unwrap_or_else(|error| {
            self.end_live(&error, wire);
            true
        })
    }

    /// Starts as many of the waiting calls as the connection may have under way.
    pub(super) fn start_waiting(&mut self) {
        while let Some((id, request, mut permit)) = self.waiting.pop_front() {
            if !permit.add_call() {
                if !self.running.is_empty() {
                    return self.waiting.push_front((id, request, permit));
                }
                // Nothing else would wake the connection.
                permit.force_call();
            }
            self.run(id, request, permit);
        }
    }

    /// Queues the answer of a running request, if one is ready.
    pub(super) fn poll_running(&mut self, context: &mut Context<'_>, wire: &mut Wire<'_>) -> bool {
        if self.running.is_empty() {
            return false;
        }
        let Poll::Ready(Some(answer)) = self.running.poll_next_unpin(context) else {
            return false;
        };
        self.has_failed |= answer.blames_node();
        if !wire.try_push(&answer) {
            wire.push(&Answer::error(answer.id, no_room()));
        }
        true
    }

    /// Queues an event or the answer of a blocked call, if one is ready.
    pub(super) fn poll_lasting(&mut self, context: &mut Context<'_>, wire: &mut Wire<'_>) -> bool {
        if self.lasting.is_empty() {
            return false;
        }
        let Poll::Ready(Some((answer, _memory))) = self.lasting.poll_next_unpin(context) else {
            return false;
        };
        if answer.is_last() {
            self.handles.remove(&answer.id);
            self.has_failed |= answer.blames_node();
        }
        // An event has its memory already, and what a blocked call has taken would be lost if its answer were refused.
        wire.push(&answer);
        true
    }
}
