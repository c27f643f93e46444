//! A queue of push messages for one connection, such as the lines of MONITOR. Its size is limited, and senders never
//! wait for a slow client.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use parking_lot::Mutex;

/// Bytes that may wait in one mailbox. If there are more, the client does not keep up.
pub(crate) const WAITING_BYTES_MAX: usize = 1 << 20;

/// Memory of a message besides its bytes.
const MESSAGE_BYTES: usize = 64;

/// The receiving end. Senders notice when it is dropped.
#[derive(Debug, Default)]
pub(crate) struct Mailbox(Arc<Mutex<Waiting>>);

/// The sending end.
#[derive(Clone, Debug)]
pub(crate) struct Sender(Arc<Mutex<Waiting>>);

#[derive(Debug, Default)]
struct Waiting {
    messages: VecDeque<Bytes>,
    bytes: usize,
    waker: Option<Waker>,
    /// The connection can take a message, so each one wakes it. Otherwise only an overflow does.
    has_room: bool,
    /// Too many messages waited. No more are accepted.
    overflowed: bool,
    closed: bool,
}

/// Too many messages waited, so there will be no more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Overflowed;

impl Mailbox {
    pub(crate) fn sender(&self) -> Sender {
        Sender(Arc::clone(&self.0))
    }

    /// The next message.
    pub(crate) fn poll_next(&self, context: &mut Context<'_>) -> Poll<Result<Bytes, Overflowed>> {
        let mut waiting = self.0.lock();
        if waiting.overflowed {
            return Poll::Ready(Err(Overflowed));
        }
        if let Some(message) = waiting.messages.pop_front() {
            waiting.bytes -= message.len() + MESSAGE_BYTES;
            return Poll::Ready(Ok(message));
        }
        waiting.waker = Some(context.waker().clone());
        waiting.has_room = true;
        Poll::Pending
    }

    /// Waits for an overflow, on a connection that cannot take a message now.
    pub(crate) fn poll_overflowed(&self, context: &mut Context<'_>) -> Poll<Overflowed> {
        let mut waiting = self.0.lock();
        if waiting.overflowed {
            return Poll::Ready(Overflowed);
        }
        waiting.waker = Some(context.waker().clone());
        waiting.has_room = false;
        Poll::Pending
    }
}

impl Drop for Mailbox {
    fn drop(&mut self) {
        let mut waiting = self.0.lock();
        waiting.closed = true;
        waiting.messages = VecDeque::new();
    }
}

impl Sender {
    /// Queues an encoded message. Returns `false` if the mailbox accepts no more.
    pub(crate) fn send(&self, message: Bytes) -> bool {
        let mut waiting = self.0.lock();
        if waiting.closed || waiting.overflowed {
            return false;
        }
        waiting.bytes += message.len() + MESSAGE_BYTES;
        waiting.overflowed = waiting.bytes > WAITING_BYTES_MAX;
        if waiting.overflowed {
            waiting.messages = VecDeque::new();
        } else {
            waiting.messages.push_back(message);
        }
        let wakes = waiting.has_room || waiting.overflowed;
        let waker = waiting.waker.take_if(|_| wakes);
        let goes_on = !waiting.overflowed;
        drop(waiting);
        if let Some(waker) = waker {
            waker.wake();
        }
        goes_on
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next(mailbox: &Mailbox) -> Poll<Result<Bytes, Overflowed>> {
        mailbox.poll_next(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn messages_arrive_in_order_until_too_many_wait() {
        let mailbox = Mailbox::default();
        let sender = mailbox.sender();
        assert!(sender.send("a".into()) && sender.send("b".into()));
        assert_eq!(next(&mailbox), Poll::Ready(Ok("a".into())));
        assert_eq!(next(&mailbox), Poll::Ready(Ok("b".into())));
        assert_eq!(next(&mailbox), Poll::Pending);
        let large = Bytes::from(vec![0; WAITING_BYTES_MAX / 2]);
        assert!(sender.send(large.clone()));
        assert!(!sender.send(large));
        assert_eq!(next(&mailbox), Poll::Ready(Err(Overflowed)));
        assert!(mailbox.0.lock().messages.is_empty(), "memory is given back");
    }

    #[test]
    fn a_connection_that_can_take_no_message_notices_an_overflow() {
        let mailbox = Mailbox::default();
        let sender = mailbox.sender();
        let mut context = Context::from_waker(Waker::noop());
        assert!(mailbox.poll_overflowed(&mut context).is_pending());
        assert!(!sender.send(Bytes::from(vec![0; WAITING_BYTES_MAX])));
        assert!(mailbox.0.lock().waker.is_none(), "it was woken");
        assert!(mailbox.poll_overflowed(&mut context).is_ready());
    }

    #[test]
    fn a_closed_mailbox_accepts_no_messages() {
        let mailbox = Mailbox::default();
        let sender = mailbox.sender();
        drop(mailbox);
        assert!(!sender.send("a".into()));
    }
}
