//! What each end user holds of the sessions, idempotency keys and kept outcomes.
//!
//! An operator makes the other identities, but anybody who can sign up at the issuer is an end user. So one end user gets only
//! a small share, and all of them together count as one principal.

use std::collections::BTreeSet;
use std::sync::Arc;

use hashbrown::HashMap;
use hostd_protocol::principal::JWT_PREFIX;
use hostd_protocol::{Limits, TimeNs};

/// Sessions of one end user. Fixed by the cluster version, as are the other numbers here.
pub(super) const SESSIONS_MAX: usize = 128;

/// One end user may have this part of the idempotency keys that are still free for end users.
const KEYS_PART: u64 = 64;

/// The kept outcomes of one end user may have this part of the size of all.
const KEPT_PART: u64 = 32;

/// It follows from the sessions and keys, so it has no rows. It is also kept up in clusters that have no end users yet.
#[derive(Default)]
pub(super) struct Shares {
    /// Only looked up: its order differs between nodes.
    by_identity: HashMap<Arc<str>, Share>,
    /// The idempotency keys of all end users.
    keys: u64,
}

#[derive(Default)]
struct Share {
    sessions: BTreeSet<u64>,
    /// The times of its kept outcomes.
    kept: BTreeSet<TimeNs>,
    kept_bytes: usize,
}

impl Shares {
    pub(super) fn add_session(&mut self, principal: &str, number: u64) {
        if let Some((_, share)) = self.entry(principal) {
            share.sessions.insert(number);
        }
    }

    pub(super) fn remove_session(&mut self, principal: &str, number: u64) {
        self.shrink(principal, |share| {
            share.sessions.remove(&number);
        });
    }

    /// The sessions of an end user, if it may not have one more.
    pub(super) fn full_sessions(&self, principal: &str) -> Option<&BTreeSet<u64>> {
        let sessions = &self.by_identity.get(principal)?.sessions;
        (sessions.len() >= SESSIONS_MAX).then_some(sessions)
    }

    pub(super) fn add_key(&mut self, principal: &str) {
        self.keys += u64::from(principal.starts_with(JWT_PREFIX));
    }

    pub(super) fn remove_key(&mut self, principal: &str) {
        self.keys -= u64::from(principal.starts_with(JWT_PREFIX));
    }

    /// Whether an end user that has `own` idempotency keys may have one more. The share shrinks as the keys run out, so those
    /// who have many are refused long before those who have few.
    pub(super) fn admits_key(&self, own: u64, limits: &Limits) -> bool {
        own * KEYS_PART < (limits.once_keys_max / 2).saturating_sub(self.keys)
    }

    /// Notes a kept outcome. Returns its owner, if that is an end user.
    pub(super) fn keep(&mut self, principal: &str, time: TimeNs, bytes: usize) -> Option<Arc<str>> {
        let (owner, share) = self.entry(principal)?;
        share.kept.insert(time);
        share.kept_bytes += bytes;
        Some(owner)
    }

    pub(super) fn release(&mut self, owner: &str, time: TimeNs, bytes: usize) {
        self.shrink(owner, |share| {
            share.kept.remove(&time);
            share.kept_bytes -= bytes;
        });
    }

    /// The time of an end user's oldest outcome, if its outcomes are larger than its share.
    pub(super) fn excess(&self, principal: &str, limits: &Limits) -> Option<TimeNs> {
        let share = self.by_identity.get(principal)?;
        let is_over = share.kept_bytes as u64 > limits.session_reply_bytes_max / KEPT_PART;
        share.kept.first().copied().filter(|_| is_over)
    }

    fn entry(&mut self, principal: &str) -> Option<(Arc<str>, &mut Share)> {
        if !principal.starts_with(JWT_PREFIX) {
            return None;
        }
        if !self.by_identity.contains_key(principal) {
            self.by_identity.insert(principal.into(), Share::default());
        }
        let (owner, share) = self.by_identity.get_key_value_mut(principal)?;
        Some((Arc::clone(owner), share))
    }

    fn shrink(&mut self, principal: &str, change: impl FnOnce(&mut Share)) {
        if let Some(share) = self.by_identity.get_mut(principal) {
            change(share);
            if share.sessions.is_empty() && share.kept.is_empty() {
                self.by_identity.remove(principal);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use hostd_protocol::{Once, RejectionCode, Reply};

    use super::*;
    use crate::sessions::{Admission, Sessions};
    use hostd_store::{Layers, Revision, Store};

    /// Sessions of a cluster with end users, and a clock.
    struct Crowd {
        sessions: Sessions,
        limits: Limits,
        now: TimeNs,
    }

    impl Crowd {
        fn new() -> Self {
            let sessions = Sessions {
                has_end_users: true,
                ..Sessions::default()
            };
            let limits = Limits {
                sessions_max: 4_000,
                once_keys_max: 20_000,
                session_reply_bytes_max: 4 << 20,
                ..Limits::default()
            };
            Self {
                sessions,
                limits,
                now: 0,
            }
        }

        fn open(&mut self, principal: &str) -> u64 {
            self.now += 1;
            self.sessions
                .open(self.now, principal, self.now, &self.limits);
            self.now
        }

        /// Runs a command with a reply of this size. Returns whether it was a retry.
        fn run(&mut self, principal: &str, key: &str, bytes: usize) -> Result<bool, RejectionCode> {
            self.now += 1;
            let (once, limits) = (Once::Key(key.into()), &self.limits);
            match self
                .sessions
                .admit(&once, None, principal, self.now, limits)
            {
                Ok(Admission::Replay(_)) => Ok(true),
                Ok(Admission::Run) => {
                    let outcome = Ok(Reply::Bytes(vec![0; bytes]));
                    self.sessions
                        .record(&once, None, principal, &outcome, self.now, limits);
                    Ok(false)
                }
                Err(rejection) => Err(rejection.code),
            }
        }

        /// Uses new keys until one is refused, and returns their number.
        fn take_keys(&mut self, principal: &str) -> usize {
            (0..usize::MAX)
                .take_while(|key| self.run(principal, &key.to_string(), 0).is_ok())
                .count()
        }

        fn restart(&mut self) {
            let store = Store::in_memory();
            let mut layers = Layers::new(store.base());
            self.sessions
                .save(&mut layers, Revision::default())
                .unwrap();
            self.sessions = Sessions::load(&layers).unwrap();
            self.sessions.has_end_users = true;
        }
    }

    #[test]
    fn an_end_user_with_many_sessions_loses_only_its_own() {
        let mut crowd = Crowd::new();
        let others: Vec<_> = (0..3_800)
            .map(|n| crowd.open(&format!("jwt:{n}")))
            .collect();
        for round in 0..5_000 {
            crowd.open("jwt:eve");
            if round == 100 {
                crowd.restart();
            }
        }
        let open = &crowd.sessions.open;
        assert!(others.iter().all(|number| open.contains_key(number)));
        assert_eq!(open.len(), others.len() + SESSIONS_MAX);
    }

    #[test]
    fn thousands_of_end_users_do_not_push_out_the_sessions_of_a_service() {
        let mut crowd = Crowd::new();
        let own: Vec<_> = (0..100).map(|_| crowd.open("service")).collect();
        for number in 0..10_000 {
            crowd.open(&format!("jwt:{number}"));
        }
        let open = &crowd.sessions.open;
        assert!(own.iter().all(|number| open.contains_key(number)));
    }

    #[test]
    fn end_users_with_many_idempotency_keys_leave_room_for_others() {
        let mut crowd = Crowd::new();
        assert_eq!(crowd.take_keys("jwt:eve"), 154);
        crowd.restart();
        assert_eq!(crowd.run("jwt:eve", "0", 0), Ok(true));
        assert_eq!(
            crowd.run("jwt:eve", "new", 0),
            Err(RejectionCode::SessionFull)
        );
        for number in 0..20 {
            crowd.take_keys(&format!("jwt:eve-{number}"));
        }
        for number in 0..5_000 {
            assert_eq!(crowd.run(&format!("jwt:{number}"), "key", 0), Ok(false));
        }
        for number in 0..5_000 {
            crowd.take_keys(&format!("jwt:late-{number}"));
        }
        assert_eq!(crowd.take_keys("service"), 10_000);
        crowd.sessions.sweep(TimeNs::MAX, &crowd.limits);
        assert!(crowd.sessions.shares.by_identity.is_empty() && crowd.sessions.shares.keys == 0);
    }

    #[test]
    fn an_end_user_with_large_replies_loses_only_its_own() {
        let mut crowd = Crowd::new();
        crowd.run("jwt:ada", "key", 100).unwrap();
        for key in 0..100 {
            crowd.run("jwt:eve", &key.to_string(), 100 << 10).unwrap();
        }
        crowd.restart();
        crowd.run("jwt:eve", "last", 100 << 10).unwrap();
        assert_eq!(crowd.run("jwt:ada", "key", 0), Ok(true));
        assert_eq!(crowd.run("jwt:eve", "last", 0), Ok(true));
        assert_eq!(
            crowd.run("jwt:eve", "99", 0),
            Err(RejectionCode::ReplyForgotten)
        );
    }

    #[test]
    fn before_there_are_end_users_their_names_have_no_shares() {
        let mut crowd = Crowd::new();
        crowd.sessions.has_end_users = false;
        assert_eq!(crowd.take_keys("jwt:eve"), 10_000);
        crowd.run("jwt:ada", "key", 1 << 20).unwrap();
        assert_eq!(crowd.run("jwt:ada", "key", 0), Ok(true));
        for _ in 0..200 {
            crowd.open("jwt:eve");
        }
        assert_eq!(crowd.sessions.open.len(), 200);
    }
}
