//! Serves a connection after `hello`.
//!
//! A single task does all of it, as for a stream of QUIC. It begins the requests that have arrived, polls those that can
//! continue, and writes all answers that are ready as one message.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use hostd_protocol::{CallError, Failure};
use tokio::time::{Instant, Interval, MissedTickBehavior, Sleep, interval_at, sleep};

use super::answer::Answer;
use super::answer::Barrier;
use super::drain::Drain;
use super::frames::{Close, CloseCode};
use super::hello::Identity;
use super::message::{Incoming, Message};
use super::request::Op;
use super::requests::Requests;
use super::wire::{Ended, Wire};
use crate::admission::BusyGuard;
use crate::burst;
use crate::call::live::stopping;
use crate::call::{Client, SLICE};
use crate::expiry;
use crate::refused::Refused;
use crate::seldom::Seldom;
use crate::{Caller, Service};

/// A silent client gets a ping after this many ticks, which are the `stall_timeout`, and has as many again to answer.
const PING_TICKS: u32 = 3;

pub(super) struct Connection<'a, 'w, S> {
    client: &'a Client<'a, S>,
    identity: &'a Identity,
    wire: &'a mut Wire<'w>,
    /// The message whose requests are being begun.
    message: Option<Message>,
    requests: Requests<'a, S>,
    /// No further message is read, and the connection closes when all requests are answered.
    closing: Option<Close>,
    /// Why the client is not accepted any more. It answers the requests that have arrived.
    revoked: Option<Refused>,
    /// Of the client's newest token.
    expiry: Option<Pin<Box<Sleep>>>,
    /// Ready when the client's login has ended.
    login: Option<BoxFuture<'static, Failure>>,
    drain: Drain,
    /// The client with its newest token, if it has sent `renew`.
    renewed: Option<Caller>,
    busy: Option<BusyGuard>,
    ticks: Interval,
    silent_ticks: u32,
    /// When it last had a request.
    used: Instant,
}

impl<'a, 'w, S: Service> Connection<'a, 'w, S> {
    /// `message` has the accepted `hello` with this `id`.
    pub(super) fn new(
        client: &'a Client<'a, S>,
        identity: &'a Identity,
        barrier: &'a Barrier,
        wire: &'a mut Wire<'w>,
        (id, message): (u64, Message),
    ) -> Self {
        let (now, tick) = (
            Instant::now(),
            client.shared.limits.stall_timeout / PING_TICKS,
        );
        let mut ticks = interval_at(now + tick, tick);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut requests = Requests::new(client, barrier);
        requests.greet(id);
        Self {
            client,
            identity,
            wire,
            message: Some(message),
            requests,
            closing: None,
            revoked: None,
            renewed: None,
            expiry: expiry::time_left(client.caller).map(|left| Box::pin(sleep(left))),
            login: client.shared.service.logged_out(client.caller),
            drain: Drain::new(),
            busy: None,
            ticks,
            silent_ticks: 0,
            used: now,
        }
    }

    /// Answers requests until the connection ends. Those that are left then are cancelled.
    pub(super) async fn run(&mut self) -> Ended {
        let mut stop = self.client.shared.stop.clone();
        let mut stopped = Seldom::new(async move { drop(stop.wait_for(|stop| *stop).await) });
        poll_fn(|context| {
            if self.closing.is_none() && Pin::new(&mut stopped).poll(context).is_ready() {
                // Watches and blocked calls end by themselves, with an error that sends the client to another node.
                self.closing = Some(super::shutting_down());
                self.wire.discard_input();
                self.requests.end_live(&stopping(), self.wire);
            }
            match self.poll(context) {
                Ok(()) => Poll::Pending,
                Err(ended) => Poll::Ready(ended),
            }
        })
        .await
    }

    /// Does all that can be done now.
    fn poll(&mut self, context: &mut Context<'_>) -> Result<(), Ended> {
        let has_waited = !self.wire.is_flushed();
        if has_waited {
            self.wire.poll_flush(context)?;
        }
        let started = Instant::now();
        let has_time = || started.elapsed() < SLICE;
        while self.ticks.poll_tick(context).is_ready() {
            self.tick()?;
        }
        self.poll_expiry(context);
        if let Some(Poll::Ready(ended)) = self.login.as_mut().map(|it| it.as_mut().poll(context)) {
            self.login = None;
            self.revoke(CallError::from(ended).into());
        }
        loop {
            let has_received = match self.receive(context, has_time) {
                Ok(has_received) => has_received,
                Err(Ended::Closing(close)) => {
                    self.message = None;
                    self.close(close);
                    true
                }
                Err(ended) => return Err(ended),
            };
            let mut moved = has_received;
            self.requests.start_waiting();
            // Live queries, calls and watches take turns, so that none can keep the others waiting.
            while self.wire.has_room() {
                let updated = self.requests.poll_live(context, self.wire);
                let answered = self.requests.poll_running(context, self.wire) || updated;
                let is_any = self.requests.poll_lasting(context, self.wire) || answered;
                moved |= is_any;
                if !is_any || !has_time() {
                    break;
                }
            }
            if self.closing.is_none() && self.message.is_none() {
                let service = &self.client.shared.service;
                self.drain.poll(context, service, &mut self.requests)?;
            }
            if has_received && !has_waited && burst::defers(self.wire.pending_bytes(), context) {
                self.client.permit.keep_while(&mut self.busy, true);
                return Ok(());
            }
            let was_full = !self.wire.has_room();
            self.wire.poll_flush(context)?;
            // What waited for room can go on, and nothing else would wake it.
            moved |= was_full && self.wire.has_room();
            let is_quiet = self.is_quiet();
            if let Some(close) = self.closing.take_if(|_| is_quiet) {
                return Err(close.into());
            }
            self.client.permit.keep_while(&mut self.busy, !is_quiet);
            if !moved {
                // Most subscribers are idle most of the time.
                if !self.requests.is_running() {
                    self.wire.free_buffers();
                }
                return Ok(());
            }
            if !has_time() {
                context.waker().wake_by_ref();
                return Ok(());
            }
        }
    }

    /// Begins the requests that have arrived, and reads at most once. Returns whether there may be more to do.
    fn receive(
        &mut self,
        context: &mut Context<'_>,
        has_time: impl Fn() -> bool,
    ) -> Result<bool, Ended> {
        let mut has_read = false;
        while self.wire.has_room() {
            if let Some(message) = &mut self.message {
                let Some(mut incoming) = message.next()? else {
                    self.message = None;
                    continue;
                };
                if let Some(revoked) = &self.revoked {
                    incoming.fields = Err(revoked.clone());
                }
                match incoming {
                    Incoming {
                        id,
                        fields: Ok(fields),
                        ..
                    } if fields.op == Op::Renew => {
                        let secret = fields.secret;
                        self.renew(id, secret.as_deref())?;
                        // It may have replaced the timer.
                        self.poll_expiry(context);
                    }
                    incoming => self.requests.begin(incoming, self.wire)?,
                }
                if !has_time() {
                    return Ok(true);
                }
            } else if self.closing.is_some() {
                break;
            } else if let Some(message) = self
                .wire
                .next(self.client.shared.limits.request_bytes_max)?
            {
                self.message = Some(message);
                self.used = Instant::now();
                self.verify();
            } else if has_read || self.wire.poll_fill(context)?.is_pending() {
                break;
            } else {
                has_read = true;
            }
        }
        Ok(has_read)
    }

    /// Finds clients that are revoked, gone or idle.
    fn tick(&mut self) -> Result<(), Ended> {
        if self.closing.is_some() {
            return Ok(());
        }
        if !self.is_quiet() {
            self.used = Instant::now();
        } else if self.used.elapsed() >= self.client.shared.limits.idle_timeout {
            return Err(
                Close::new(CloseCode::Normal, "the client sent no request for too long").into(),
            );
        }
        // While answers are unread, so is a ping. The reaper looks after such a client.
        let is_heard = self.wire.take_heard() || !self.wire.is_flushed();
        self.silent_ticks = if is_heard { 0 } else { self.silent_ticks + 1 };
        if self.silent_ticks == PING_TICKS {
            self.wire.ping();
        } else if self.silent_ticks == 2 * PING_TICKS {
            return Err(Close::new(CloseCode::Policy, "the client did not answer a ping").into());
        }
        self.verify();
        Ok(())
    }

    #[hostd_planted::site("expiry-only-by-timer")]
    fn verify(&mut self) {
        // The timer misses a suspension of this computer, and a correction of its clock.
        let caller = self.renewed.as_ref().unwrap_or(self.client.caller);
        if expiry::time_left(caller).is_some_and(|left| left.is_zero()) {
            self.revoke(expiry::expired().into());
        } else if let Err(revoked) = self.identity.verify(&self.client.shared.service) {
            self.revoke(revoked);
        }
    }

    /// Lets the connection last as long as the token `secret`.
    #[hostd_planted::site("renewal-keeps-timer")]
    fn renew(&mut self, id: u64, secret: Option<&str>) -> Result<(), Close> {
        self.requests.check_unused(id)?;
        let answer = match self.identity.renewed(&self.client.shared.service, secret) {
            Ok(caller) => {
                let left = expiry::time_left(&caller).unwrap_or_default();
                self.expiry = Some(Box::pin(sleep(left)));
                self.renewed = Some(caller);
                Answer::renewed(id, left)
            }
            Err(refused) => Answer::error(id, refused),
        };
        self.wire.push(&answer);
        Ok(())
    }

    fn poll_expiry(&mut self, context: &mut Context<'_>) {
        let expired = self
            .expiry
            .take_if(|timer| timer.as_mut().poll(context).is_ready());
        if expired.is_some() {
            self.revoke(expiry::expired().into());
        }
    }

    fn revoke(&mut self, revoked: Refused) {
        let revoked = self.client.audience().adapt(revoked);
        self.close(Close::new(CloseCode::Policy, &revoked.message));
        self.revoked = Some(revoked);
    }

    /// Closes the connection once the running calls are answered, so that the client knows their outcomes.
    fn close(&mut self, close: Close) {
        self.closing = Some(close);
        self.wire.discard_input();
        self.requests.cancel_lasting();
    }

    /// Whether the connection can end without losing a request or an answer.
    fn is_quiet(&self) -> bool {
        self.message.is_none()
            && self.requests.is_empty()
            && self.wire.is_flushed()
            && !self.wire.is_receiving()
    }
}
