//! Push messages: those of subscriptions, of MONITOR, and invalidations of keys.

use std::task::{Context, Poll};
use std::time::Duration;

use hostd_protocol::CallError;
use tokio::time::sleep;
use tracing::info;

use super::in_flight::InFlight;
use super::{Connection, Ended, SMALL_BYTES};
use crate::Service;
use crate::resp::clients::Client;
use crate::resp::clients::invalidations::Invalid;
use crate::resp::pubsub::subscriptions;
use crate::resp::wire::encode::{Value, Version};
use crate::resp::wire::errors::line;
use crate::tcp_client::Io;

/// Between two attempts to get memory for a large message.
const RETRY: Duration = Duration::from_millis(50);

impl<S: Service, T: Io> Connection<'_, S, T> {
    /// Queues messages of subscriptions, as many as the client reads.
    pub(super) fn push_messages(
        &mut self,
        context: &mut Context<'_>,
        in_time: &impl Fn() -> bool,
    ) -> bool {
        let Some(subscriptions) = &self.session.subscriptions else {
            return false;
        };
        if let Some(retry) = &mut self.retry {
            if retry.as_mut().poll(context).is_pending() {
                return false;
            }
            self.retry = None;
        }
        let version = self.session.version;
        let mut moved = false;
        while !self.session.ends && self.socket.has_room_for_messages() && (!moved || in_time()) {
            let room = self.session.peer.permit.budget().max(SMALL_BYTES);
            let output = self.socket.output();
            match subscriptions.poll_message(context, version, room, output) {
                Poll::Pending => break,
                Poll::Ready(subscriptions::Next::Told) => moved = true,
                Poll::Ready(subscriptions::Next::TooLarge) => {
                    self.retry = Some(Box::pin(sleep(RETRY)));
                    // The caller polls again. That starts the timer, which then wakes this task.
                    return true;
                }
            }
        }
        moved
    }

    /// Passes on what has become invalid in the client's cache. No read may be under way. Returns whether there was any.
    pub(super) fn push_invalidations(
        &mut self,
        context: &mut Context<'_>,
        in_time: &impl Fn() -> bool,
    ) -> bool {
        let mut moved = false;
        while let Some(tracking) = &mut self.session.tracking
            && self.socket.has_room_for_messages()
            && (!moved || in_time())
        {
            match tracking.poll_next(context, &self.session.client) {
                Poll::Pending => break,
                Poll::Ready(Ok(invalid)) => self.push_invalidation(invalid),
                Poll::Ready(Err(error)) => {
                    self.push_invalidation(Invalid::All);
                    self.session.tracking = None;
                    self.in_flight = InFlight::Nothing;
                    self.end_for(&error);
                }
            }
            moved = true;
        }
        moved
    }

    fn push_invalidation(&mut self, invalid: Invalid) {
        let tracking = self.session.tracking.as_ref();
        let redirect = tracking.and_then(|tracking| tracking.options.redirect.as_ref());
        let message = match redirect.map(|(id, target)| (*id, Client::reachable(target))) {
            None => invalid.message(Version::Three),
            Some((_, Some(target))) => {
                target.redirected.add(invalid);
                return target.wake();
            }
            Some((id, None)) => Value::Push(vec![
                "tracking-redir-broken".into(),
                Value::Integer(id as i64),
            ]),
        };
        if self.session.version == Version::Three {
            self.answer(&message);
        }
    }

    /// Queues the invalidations that other connections have redirected to this one.
    pub(super) fn push_redirected(&mut self) {
        let version = self.session.version;
        if self.socket.has_room_for_messages()
            && let Some(invalid) = self.session.client.redirected.take()
            && (version == Version::Three || self.session.is_subscribed())
        {
            self.answer(&invalid.message(version));
        }
    }

    /// Ends the connection because a subscription has ended. The reason is sent between answers, so that the client
    /// does not take it for the answer to a command.
    pub(super) fn end_for(&mut self, error: &CallError) {
        let reason = line(error, false);
        let (from, id) = (self.session.peer.from, self.session.id);
        info!(%from, id, reason, "RESP client disconnected because a subscription has ended");
        self.answer(&Value::Error(reason));
        self.session.ends = true;
        self.queue.clear();
    }

    /// Queues the messages of MONITOR.
    pub(super) fn push_monitor_lines(&mut self, context: &mut Context<'_>) -> Result<bool, Ended> {
        const UNREAD: Ended = Ended::Cut("it reads the output of MONITOR too slowly");
        const REVOKED: Ended = Ended::Cut("it has lost the right to use MONITOR");
        let Some(mailbox) = &self.session.mailbox else {
            return Ok(false);
        };
        let mut moved = false;
        while self.socket.has_room_for_messages() {
            match mailbox.poll_next(context) {
                Poll::Pending => return Ok(moved),
                Poll::Ready(Ok(message)) => {
                    let caller = self.session.caller.as_ref();
                    if caller.is_none_or(|caller| self.shared.service.may_monitor(caller).is_err())
                    {
                        return Err(REVOKED);
                    }
                    self.socket.output().extend_from_slice(&message);
                }
                Poll::Ready(Err(_)) => return Err(UNREAD),
            }
            moved = true;
        }
        match mailbox.poll_overflowed(context) {
            Poll::Ready(_) => Err(UNREAD),
            Poll::Pending => Ok(moved),
        }
    }
}
