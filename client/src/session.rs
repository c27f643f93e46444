//! Sessions, by which the cluster recognises repeated writes.
//!
//! The writes of a session are numbered from 1. Each also says up to which number the client has all replies, so that the
//! cluster can forget these.
//!
//! It must not know how requests are sent.

use std::collections::VecDeque;
use std::future::Future;
use std::sync::Arc;

use hostd_protocol::{CallError, Once};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Writes of a session that may be unanswered at the same time, counted from the oldest. This is half of the cluster's
/// default limit. If an admin sets a lower one, writes are refused and wait: see [`Ticket::move_up`].
const WINDOW: u64 = 2_048;

/// The session of a client: opened when needed, replaced when it has expired.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    current: Mutex<Option<Arc<Session>>>,
    /// Held while a session is being opened.
    opening: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
struct Session {
    number: u64,
    window: Mutex<Window>,
    /// Notified when the oldest unanswered write gets its answer.
    advanced: Notify,
}

/// The answered writes of the window.
#[derive(Debug)]
struct Window {
    /// The oldest write that is not answered, or the next one.
    oldest: u64,
    /// From `oldest` on: whether each is answered.
    answered: VecDeque<bool>,
}

impl Sessions {
    /// A number for one more write, if the session is open and its window has room.
    pub(crate) fn try_ticket(&self) -> Option<Ticket> {
        self.current.lock().as_ref()?.begin()
    }

    /// Numbers for so many writes, if the session is open and its window has room for all of them.
    pub(crate) fn try_tickets(&self, count: usize) -> Option<Vec<Ticket>> {
        let mut tickets = Vec::with_capacity(count);
        if count > 0 {
            let current = self.current.lock();
            let session = current.as_ref()?;
            if (session.window.lock().answered.len() + count) as u64 > WINDOW {
                return None;
            }
            for _ in 0..count {
                tickets.push(session.begin()?);
            }
        }
        Some(tickets)
    }

    /// A number for one more write. `open` opens a session and gives its number.
    pub(crate) async fn ticket<F>(&self, open: impl Fn() -> F) -> Result<Ticket, CallError>
    where
        F: Future<Output = Result<u64, CallError>>,
    {
        loop {
            let session = match self.current() {
                Some(session) => session,
                None => self.open(&open).await?,
            };
            let advanced = session.advanced.notified();
            tokio::pin!(advanced);
            advanced.as_mut().enable();
            if let Some(ticket) = session.begin() {
                return Ok(ticket);
            }
            // The window is full, so wait. The session may also expire meanwhile.
            advanced.await;
        }
    }

    /// Drops a session that the cluster does not know any more.
    pub(crate) fn expire(&self, number: u64) {
        let expired = self.current.lock().take_if(|it| it.number == number);
        if let Some(session) = expired {
            session.advanced.notify_waiters();
        }
    }

    /// Removes the session, so that it can be closed.
    pub(crate) fn take(&self) -> Option<u64> {
        self.current.lock().take().map(|session| session.number)
    }

    fn current(&self) -> Option<Arc<Session>> {
        self.current.lock().clone()
    }

    async fn open<F>(&self, open: impl Fn() -> F) -> Result<Arc<Session>, CallError>
    where
        F: Future<Output = Result<u64, CallError>>,
    {
        let _one = self.opening.lock().await;
        if let Some(session) = self.current() {
            return Ok(session);
        }
        let session = Arc::new(Session {
            number: open().await?,
            window: Mutex::new(Window {
                oldest: 1,
                answered: VecDeque::new(),
            }),
            advanced: Notify::new(),
        });
        *self.current.lock() = Some(session.clone());
        Ok(session)
    }
}

/// The session of one blocking call. It returns to its pool when the call ends or is cancelled.
pub(crate) struct SpareSessions<'a> {
    pool: &'a Mutex<Vec<Sessions>>,
    sessions: Sessions,
}

impl<'a> SpareSessions<'a> {
    pub(crate) fn take(pool: &'a Mutex<Vec<Sessions>>) -> Self {
        let sessions = pool.lock().pop().unwrap_or_default();
        Self { pool, sessions }
    }
}

impl std::ops::Deref for SpareSessions<'_> {
    type Target = Sessions;

    fn deref(&self) -> &Sessions {
        &self.sessions
    }
}

impl Drop for SpareSessions<'_> {
    fn drop(&mut self) {
        self.pool.lock().push(std::mem::take(&mut self.sessions));
    }
}

impl Session {
    #[hostd_planted::site("reuse-sequence")]
    fn begin(self: &Arc<Self>) -> Option<Ticket> {
        let mut window = self.window.lock();
        let length = window.answered.len() as u64;
        if length >= WINDOW {
            return None;
        }
        window.answered.push_back(false);
        Some(Ticket {
            session: self.clone(),
            sequence: window.oldest + length,
            acknowledged: window.oldest - 1,
        })
    }

    #[hostd_planted::site("reuse-sequence")]
    fn end(&self, sequence: u64) {
        let mut window = self.window.lock();
        let position = usize::try_from(sequence - window.oldest).expect("within the window");
        window.answered[position] = true;
        let oldest = window.oldest;
        while window.answered.front() == Some(&true) {
            window.answered.pop_front();
            window.oldest += 1;
        }
        let has_advanced = window.oldest > oldest;
        drop(window);
        if has_advanced {
            self.advanced.notify_waiters();
        }
    }
}

/// The number of one write. While it lives, the write counts as unanswered.
#[derive(Debug)]
pub(crate) struct Ticket {
    session: Arc<Session>,
    sequence: u64,
    acknowledged: u64,
}

impl Ticket {
    /// The value by which the cluster recognises the write.
    pub(crate) fn once(&self) -> Once {
        Once::Session {
            session: self.session.number,
            sequence: self.sequence,
            acknowledged: self.acknowledged,
        }
    }

    /// Waits until at most half of the writes before this one are still unacknowledged, and acknowledges the others. So
    /// a write fits into any window after a few attempts. Returns `false` at once if it was the oldest already.
    pub(crate) async fn move_up(&mut self) -> bool {
        let before = self.sequence - self.acknowledged - 1;
        if before == 0 {
            return false;
        }
        loop {
            let advanced = self.session.advanced.notified();
            let oldest = self.session.window.lock().oldest;
            if self.sequence - oldest <= before / 2 {
                self.acknowledged = oldest - 1;
                return true;
            }
            advanced.await;
        }
    }

    /// The session's number.
    pub(crate) fn session(&self) -> u64 {
        self.session.number
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.session.end(self.sequence);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU64, Ordering};

    fn numbers(ticket: &Ticket) -> (u64, u64) {
        (ticket.sequence, ticket.acknowledged)
    }

    #[tokio::test]
    async fn acknowledged_is_below_the_oldest_unanswered_write() {
        let sessions = Sessions::default();
        let opened = AtomicU64::new(6);
        let open = || async { Ok(opened.fetch_add(1, Ordering::Relaxed) + 1) };
        let first = sessions.ticket(open).await.unwrap();
        let second = sessions.try_ticket().unwrap();
        assert_eq!(numbers(&first), (1, 0));
        assert_eq!(numbers(&second), (2, 0));
        drop(second);
        let third = sessions.ticket(open).await.unwrap();
        assert_eq!(numbers(&third), (3, 0));
        drop(first);
        let fourth = sessions.ticket(open).await.unwrap();
        assert_eq!(numbers(&fourth), (4, 2));
        assert_eq!(fourth.session(), 7);
        drop((third, fourth));
        let fifth = sessions.ticket(open).await.unwrap();
        assert_eq!(numbers(&fifth), (5, 4));
        assert_eq!(opened.load(Ordering::Relaxed), 7);
    }

    #[tokio::test]
    async fn an_expired_session_is_replaced_once_and_numbers_begin_again() {
        let sessions = Sessions::default();
        let opened = AtomicU64::new(0);
        let open = || async { Ok(opened.fetch_add(1, Ordering::Relaxed) + 1) };
        let old = sessions.ticket(open).await.unwrap();
        sessions.expire(old.session());
        let new = sessions.ticket(open).await.unwrap();
        assert_eq!((new.session(), new.sequence), (2, 1));
        // Another call of the old session is refused later.
        sessions.expire(old.session());
        assert_eq!(sessions.ticket(open).await.unwrap().session(), 2);
    }

    #[tokio::test]
    async fn a_full_window_waits_for_its_oldest_write() {
        let sessions = Arc::new(Sessions::default());
        let open = || async { Ok(1) };
        let mut tickets = VecDeque::new();
        for _ in 0..WINDOW {
            tickets.push_back(sessions.ticket(open).await.unwrap());
        }
        let oldest = tickets.pop_front().unwrap();
        // Answers to later writes do not help: the cluster keeps all replies from the oldest unanswered write on.
        drop(tickets);
        assert!(sessions.try_ticket().is_none());
        let waiting = tokio::spawn({
            let sessions = sessions.clone();
            async move { numbers(&sessions.ticket(open).await.unwrap()) }
        });
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished());
        drop(oldest);
        assert_eq!(waiting.await.unwrap(), (WINDOW + 1, WINDOW));
    }
}
