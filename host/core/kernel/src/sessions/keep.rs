//! Keeps the outcomes of commands for retries, and forgets the oldest first.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hostd_protocol::principal::JWT_PREFIX;
use hostd_protocol::{Limits, Once, Outcome, RejectionCode, TimeNs};

use super::{CallIdentity, Holder, Kept, OnceKey, Ran, RequestId, Session, Sessions, Window};

impl Sessions {
    /// Keeps the outcome of an admitted command.
    pub fn record(
        &mut self,
        once: &Once,
        of: Option<CallIdentity>,
        principal: &str,
        outcome: &Outcome,
        now: TimeNs,
        limits: &Limits,
    ) {
        let mut ran = Ran {
            time: now,
            outcome: Some(outcome.clone()),
            of: of.map(CallIdentity::fingerprint),
            saved: false,
            unindexed_bytes: None,
        };
        match once {
            Once::Session {
                session, sequence, ..
            }
            | Once::SessionAttempt {
                session, sequence, ..
            } => {
                if !self.indexes_all
                    && !principal.starts_with(JWT_PREFIX)
                    && let Some(session) = self.open.get_mut(session)
                {
                    debug_assert!(session.is_dirty, "the command was admitted");
                    let bytes = outcome_bytes(outcome);
                    self.kept_bytes += bytes;
                    ran.unindexed_bytes = Some(bytes);
                    session.ran.insert(*sequence, ran);
                } else {
                    self.keep(Holder::Session((*session, *sequence)), principal, &ran);
                    if let Some(session) = self.open.get_mut(session) {
                        session.ran.insert(*sequence, ran);
                    }
                }
            }
            Once::Key(key) | Once::KeyAttempt(key) => {
                let key = Arc::new(OnceKey {
                    principal: principal.to_owned(),
                    key: key.clone(),
                });
                self.keep(Holder::Key(Arc::clone(&key)), principal, &ran);
                self.keys_by_age.push_back((now, Arc::clone(&key)));
                *self.keys_of.entry(principal.to_owned()).or_default() += 1;
                self.shares.add_key(principal);
                // If the key was used before, the last checkpoint may have a row for that use.
                ran.saved = !self.dirty_keys.insert(Arc::clone(&key));
                self.keys.insert(key, ran);
            }
        }
        self.forget_oldest(principal, limits);
    }

    pub(super) fn keep(&mut self, holder: Holder, principal: &str, ran: &Ran) {
        if let Some(outcome) = &ran.outcome {
            let bytes = outcome_bytes(outcome);
            let kept = Kept {
                holder,
                bytes,
                owner: self.shares.keep(principal, ran.time, bytes),
            };
            self.kept.insert(ran.time, kept);
            self.kept_bytes += bytes;
        }
    }

    /// Adds the outcomes that [`Sessions::kept`] lacks. All are in sessions that were used since the last checkpoint.
    pub(super) fn index_outcomes(&mut self) {
        for number in &self.dirty {
            let Some(session) = self.open.get_mut(number) else {
                continue;
            };
            for (sequence, ran) in session.ran.iter_mut() {
                if let Some(bytes) = ran.unindexed_bytes.take() {
                    let kept = Kept {
                        holder: Holder::Session((*number, sequence)),
                        bytes,
                        owner: None,
                    };
                    self.kept.insert(ran.time, kept);
                }
            }
        }
    }

    /// Stops counting the outcome of the command that ran at this time. Returns what it was kept for.
    fn release(&mut self, time: TimeNs) -> Option<Holder> {
        let kept = self.kept.remove(&time)?;
        self.kept_bytes -= kept.bytes;
        if let Some(owner) = &kept.owner {
            self.shares.release(owner, time, kept.bytes);
        }
        Some(kept.holder)
    }

    /// Drops the oldest outcomes above the size limits: first those of this principal, if it is an end user above its share.
    /// It stays known that their commands ran.
    fn forget_oldest(&mut self, principal: &str, limits: &Limits) {
        while let Some(time) = self.next_to_forget(principal, limits)
            && let Some(holder) = self.release(time)
        {
            self.drop_outcome(holder);
        }
    }

    /// Drops the outcomes of the commands up to the time `until`, which was at least `waited_ns` ago. The steady clock stands
    /// still on an idle cluster, so the sessions and keys of that time expire here too.
    pub fn erase(&mut self, until: TimeNs, waited_ns: TimeNs, limits: &Limits) {
        self.index_outcomes();
        while let Some(time) = self.kept.keys().next().copied().filter(|it| *it <= until)
            && let Some(holder) = self.release(time)
        {
            self.drop_outcome(holder);
        }
        let now = |age_max: TimeNs| until.saturating_add(waited_ns.min(age_max + 1));
        self.expire_sessions(now(limits.session_idle_ns_max), limits);
        self.expire_keys(now(limits.key_age_ns_max), limits);
    }

    fn drop_outcome(&mut self, holder: Holder) {
        match holder {
            Holder::Session(request_id) => {
                let (number, sequence) = request_id;
                let session = self.open.get_mut(&number);
                if let Some(ran) = session.and_then(|held| held.ran.get_mut(sequence)) {
                    ran.outcome = None;
                    self.dirty_ran.insert(request_id);
                }
            }
            Holder::Key(key) => {
                if let Some(ran) = self.keys.get_mut(&key) {
                    ran.outcome = None;
                    self.dirty_keys.insert(key);
                }
            }
        }
    }

    fn next_to_forget(&mut self, principal: &str, limits: &Limits) -> Option<TimeNs> {
        if self.is_end_user(principal)
            && let Some(own) = self.shares.excess(principal, limits)
        {
            return Some(own);
        }
        if self.kept_bytes as u64 <= limits.session_reply_bytes_max {
            return None;
        }
        if !std::mem::replace(&mut self.indexes_all, true) {
            self.index_outcomes();
        }
        self.kept.keys().next().copied()
    }

    /// Removes the least recently used session of an end user that has as many as it may.
    pub(super) fn evict_own(&mut self, principal: &str) {
        let own = self.shares.full_sessions(principal);
        let own = own.filter(|_| self.has_end_users).into_iter().flatten();
        if let Some(number) = own
            .copied()
            .min_by_key(|number| self.open[number].last_used)
        {
            self.remove_session(number);
        }
    }

    /// The principal as which a session counts when there are too many.
    fn group<'a>(&self, session: &'a Session) -> &'a str {
        if self.is_end_user(&session.principal) {
            JWT_PREFIX
        } else {
            &session.principal
        }
    }

    /// If there are too many sessions, removes a sixteenth of them, so that sorting them is needed only now and then.
    /// The principal with the most sessions loses its own first, so that no client can push out the sessions of
    /// others; of these, the least recently used go first. All end users count as one principal.
    pub(super) fn evict_if_full(&mut self, limits: &Limits) {
        let count = self.open.len();
        if (count as u64) < limits.sessions_max {
            return;
        }
        let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
        for session in self.open.values() {
            *counts.entry(self.group(session)).or_default() += 1;
        }
        let most = counts.into_iter().max_by_key(|(_, count)| *count);
        let is_spared =
            |session: &Session| most.is_some_and(|(most, _)| self.group(session) != most);
        let mut by_use: Vec<(bool, TimeNs, u64)> = self
            .open
            .iter()
            .map(|(number, session)| (is_spared(session), session.last_used, *number))
            .collect();
        by_use.sort_unstable();
        for (_, _, number) in by_use.into_iter().take(count / 16 + 1) {
            self.remove_session(number);
        }
    }

    /// Drops idle sessions and old idempotency keys.
    pub(crate) fn sweep(&mut self, now: TimeNs, limits: &Limits) {
        self.expire_sessions(now, limits);
        self.expire_keys(now, limits);
    }

    fn expire_sessions(&mut self, now: TimeNs, limits: &Limits) {
        let idle: Vec<u64> = self
            .open
            .iter()
            .filter(|(_, session)| {
                now.saturating_sub(session.last_used) > limits.session_idle_ns_max
            })
            .map(|(number, _)| *number)
            .collect();
        for number in idle {
            self.remove_session(number);
        }
    }

    pub(super) fn expire_keys(&mut self, now: TimeNs, limits: &Limits) {
        while let Some((time, _)) = self.keys_by_age.front()
            && now.saturating_sub(*time) > limits.key_age_ns_max
            && let Some((_, key)) = self.keys_by_age.pop_front()
        {
            self.remove_key(&key);
        }
    }

    fn remove_key(&mut self, key: &Arc<OnceKey>) {
        let Some(ran) = self.keys.remove(key) else {
            return;
        };
        self.release(ran.time);
        self.shares.remove_key(&key.principal);
        mark_removed(&mut self.dirty_keys, Arc::clone(key), &ran);
        if let Some(own) = self.keys_of.get_mut(&key.principal) {
            *own -= 1;
            if *own == 0 {
                self.keys_of.remove(&key.principal);
            }
        }
    }

    pub(super) fn remove_session(&mut self, number: u64) {
        if let Some(mut session) = self.open.remove(&number) {
            self.shares.remove_session(&session.principal, number);
            self.forget_up_to((number, u64::MAX), &mut session.ran);
            self.dirty.insert(number);
        }
    }

    /// Forgets the commands in a session's window, up to and including this one.
    pub(super) fn forget_up_to(&mut self, (number, last): RequestId, window: &mut Window<Ran>) {
        window.remove_up_to(last, |sequence, ran| {
            if let Some(bytes) = ran.unindexed_bytes {
                self.kept_bytes -= bytes;
            } else {
                self.release(ran.time);
            }
            mark_removed(&mut self.dirty_ran, (number, sequence), ran);
        });
    }
}

/// Marks the row of a forgotten command for removal. If no checkpoint has a row for it, there is nothing to remove. So
/// a client that acknowledges its replies costs a checkpoint almost nothing.
fn mark_removed<T: Ord>(dirty: &mut BTreeSet<T>, request_id: T, ran: &Ran) {
    if ran.saved {
        dirty.insert(request_id);
    } else if !dirty.is_empty() {
        dirty.remove(&request_id);
    }
}

fn outcome_bytes(outcome: &Outcome) -> usize {
    match outcome {
        Ok(reply) => reply.size_bytes(),
        Err(rejection) => {
            let own_code = match &rejection.code {
                RejectionCode::Rejected(code) => code.len(),
                _ => 0,
            };
            32 + own_code + rejection.message.len()
        }
    }
}
