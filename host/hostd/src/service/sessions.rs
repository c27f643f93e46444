//! The node's one pool of client sessions. Writes of clients that have no session get their request ids from it.
//!
//! A session has one batch of writes at a time, so each batch acknowledges all before it. Nothing keeps a session alive.

use std::collections::BTreeMap;
use std::sync::Arc;

use hostd_protocol::Once;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Duration, Instant};

/// How many sessions a node has at most, for all clients together.
const SESSIONS_MAX: usize = 4096;

/// A session that was unused for so long is given up, long before the cluster forgets it by default.
const IDLE_MAX: Duration = Duration::from_mins(5);

/// The sessions of a node.
pub(super) struct Sessions {
    /// By principal. The last one was used last.
    unused: Mutex<BTreeMap<String, Vec<Session>>>,
    permits: Arc<Semaphore>,
}

/// An open session.
pub(super) struct Session {
    number: u64,
    /// The number of its last write.
    sequence: u64,
    used: Instant,
    _permit: OwnedSemaphorePermit,
}

impl Default for Sessions {
    fn default() -> Self {
        Self {
            unused: Mutex::default(),
            permits: Arc::new(Semaphore::new(SESSIONS_MAX)),
        }
    }
}

impl Sessions {
    /// Takes a session that nobody uses.
    pub(super) fn take(&self, principal: &str) -> Option<Session> {
        let mut unused = self.unused.lock();
        let own = unused.get_mut(principal)?;
        let session = own.pop().filter(Session::is_fresh);
        if session.is_none() {
            unused.remove(principal);
        }
        session
    }

    /// Returns a session for the next batch.
    pub(super) fn put_back(&self, principal: &str, mut session: Session) {
        session.used = Instant::now();
        let mut unused = self.unused.lock();
        match unused.get_mut(principal) {
            Some(own) => own.push(session),
            None => drop(unused.insert(principal.to_owned(), vec![session])),
        }
    }

    /// `None` if this node has as many sessions as it may.
    pub(super) fn permit(&self) -> Option<OwnedSemaphorePermit> {
        if self.permits.available_permits() == 0 {
            self.unused.lock().retain(|_, own| {
                own.retain(Session::is_fresh);
                !own.is_empty()
            });
        }
        Arc::clone(&self.permits).try_acquire_owned().ok()
    }
}

impl Session {
    /// The session that the cluster has just opened with this number.
    pub(super) fn new(number: u64, permit: OwnedSemaphorePermit) -> Self {
        Self {
            number,
            sequence: 0,
            used: Instant::now(),
            _permit: permit,
        }
    }

    /// Begins a batch. The result returns the number of each of its writes.
    pub(super) fn begin_batch(&mut self) -> impl FnMut() -> Once {
        let acknowledged = self.sequence;
        move || {
            self.sequence += 1;
            Once::Session {
                session: self.number,
                sequence: self.sequence,
                acknowledged,
            }
        }
    }

    fn is_fresh(&self) -> bool {
        self.used.elapsed() < IDLE_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_serves_its_own_principal_and_one_batch_at_a_time() {
        let sessions = Sessions::default();
        let mut session = Session::new(7, sessions.permit().unwrap());
        assert_eq!(
            std::iter::repeat_with(session.begin_batch())
                .take(2)
                .count(),
            2
        );
        sessions.put_back("ada", session);
        assert!(sessions.take("bob").is_none());
        let mut session = sessions.take("ada").unwrap();
        assert!(sessions.take("ada").is_none());
        let third = Once::Session {
            session: 7,
            sequence: 3,
            acknowledged: 2,
        };
        assert_eq!(session.begin_batch()(), third);
    }

    #[tokio::test(start_paused = true)]
    async fn sessions_are_limited_and_idle_ones_are_replaced() {
        let sessions = Sessions::default();
        for number in 0..SESSIONS_MAX as u64 {
            sessions.put_back("ada", Session::new(number, sessions.permit().unwrap()));
        }
        assert!(sessions.permit().is_none());
        tokio::time::advance(IDLE_MAX).await;
        assert!(sessions.permit().is_some());
        assert!(sessions.take("ada").is_none());
    }
}
