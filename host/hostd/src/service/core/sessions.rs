//! The node's one pool of client sessions. Writes of clients that have no session get their request ids from it.
//!
//! A session has one batch of writes at a time, so each batch acknowledges all before it. Nothing keeps a session alive.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use hostd_protocol::Once;
use hostd_protocol::principal::JWT_PREFIX;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Duration, Instant};

/// How many sessions a node has at most, for all clients together.
const SESSIONS_MAX: usize = 4096;

/// How many of them one end user has at most. Further writes of that user at the same time have no request ids.
const END_USER_SESSIONS_MAX: usize = 32;

/// A session that was unused for so long is given up, long before the cluster forgets it by default.
const IDLE_MAX: Duration = Duration::from_mins(5);

/// The sessions of a node.
pub(super) struct Sessions {
    /// By principal. The last one was used last.
    unused: Mutex<BTreeMap<String, Vec<Session>>>,
    permits: Arc<Semaphore>,
    /// Counts the permits of each end user: each has one strong reference.
    end_users: Mutex<BTreeMap<String, Weak<()>>>,
}

/// The right to have one session.
pub(super) struct Permit {
    _of_node: OwnedSemaphorePermit,
    _of_end_user: Option<Arc<()>>,
}

/// An open session.
pub(super) struct Session {
    number: u64,
    /// The number of its last write.
    sequence: u64,
    used: Instant,
    _permit: Permit,
}

impl Default for Sessions {
    fn default() -> Self {
        Self {
            unused: Mutex::default(),
            permits: Arc::new(Semaphore::new(SESSIONS_MAX)),
            end_users: Mutex::default(),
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

    /// `None` if all sessions of this node are in use, or if an end user has as many as it may.
    pub(super) fn permit(&self, principal: &str) -> Option<Permit> {
        let of_end_user = if principal.starts_with(JWT_PREFIX) {
            Some(self.count_for(principal)?)
        } else {
            None
        };
        if self.permits.available_permits() == 0 {
            self.give_up_oldest();
        }
        Some(Permit {
            _of_node: Arc::clone(&self.permits).try_acquire_owned().ok()?,
            _of_end_user: of_end_user,
        })
    }

    fn count_for(&self, end_user: &str) -> Option<Arc<()>> {
        let mut end_users = self.end_users.lock();
        if end_users.len() >= 2 * SESSIONS_MAX {
            end_users.retain(|_, count| count.strong_count() > 0);
        }
        let count = end_users.entry(end_user.to_owned()).or_default();
        let counted = count.upgrade().unwrap_or_default();
        *count = Arc::downgrade(&counted);
        (count.strong_count() <= END_USER_SESSIONS_MAX).then_some(counted)
    }

    /// Gives up the sixteenth of the unused sessions that was used least recently, so that sorting them is needed only now and
    /// then. There can be far more end users than sessions.
    fn give_up_oldest(&self) {
        let mut unused = self.unused.lock();
        let sessions = unused.values().flatten();
        let mut ages: Vec<_> = sessions.map(|one| (one.used, one.number)).collect();
        ages.sort_unstable();
        let Some(last) = ages.get(ages.len() / 16) else {
            return;
        };
        unused.retain(|_, own| {
            own.retain(|one| one.is_fresh() && (one.used, one.number) > *last);
            !own.is_empty()
        });
    }
}

impl Session {
    /// The session that the cluster has just opened with this number.
    pub(super) fn new(number: u64, permit: Permit) -> Self {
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
        let mut session = Session::new(7, sessions.permit("ada").unwrap());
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
            sessions.put_back("ada", Session::new(number, sessions.permit("ada").unwrap()));
        }
        let in_use: Vec<_> = std::iter::from_fn(|| sessions.take("ada")).collect();
        assert!(sessions.permit("bob").is_none());
        for session in in_use {
            sessions.put_back("ada", session);
        }
        tokio::time::advance(IDLE_MAX).await;
        assert!(sessions.permit("bob").is_some());
        assert!(sessions.take("ada").is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn more_end_users_than_sessions_each_get_one() {
        let sessions = Sessions::default();
        let count = 5 * SESSIONS_MAX as u64;
        for number in 0..count {
            let user = format!("jwt:{number}");
            let permit = sessions.permit(&user).expect("an unused one is given up");
            sessions.put_back(&user, Session::new(number, permit));
        }
        assert!(sessions.take("jwt:0").is_none());
        assert!(sessions.take(&format!("jwt:{}", count - 2_000)).is_some());
        assert!(sessions.end_users.lock().len() <= 2 * SESSIONS_MAX);
    }

    #[test]
    fn one_end_user_cannot_take_the_sessions_of_others() {
        let sessions = Sessions::default();
        let mut own: Vec<_> = std::iter::from_fn(|| sessions.permit("jwt:eve")).collect();
        assert_eq!(own.len(), END_USER_SESSIONS_MAX);
        assert!(sessions.permit("jwt:ada").is_some());
        own.pop();
        assert!(sessions.permit("jwt:eve").is_some());
    }
}
