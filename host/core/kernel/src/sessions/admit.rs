//! Decides whether a command runs, or is a retry whose first outcome is returned.

use hostd_protocol::{Limits, ONCE_KEY_BYTES_MAX, Once, Rejection, RejectionCode, TimeNs};

use super::{Admission, CallIdentity, OnceKey, Ran, RequestId, Sessions};

impl Sessions {
    /// Decides whether a command runs.
    pub fn admit(
        &mut self,
        once: &Once,
        of: Option<CallIdentity>,
        principal: &str,
        now: TimeNs,
        limits: &Limits,
    ) -> Result<Admission, Rejection> {
        match once {
            Once::Session {
                session,
                sequence,
                acknowledged,
            }
            | Once::SessionAttempt {
                session,
                sequence,
                acknowledged,
            } => {
                if acknowledged >= sequence {
                    let message = "a command cannot acknowledge its own reply";
                    return Err(Rejection::new(RejectionCode::InvalidArgument, message));
                }
                self.admit_session((*session, *sequence), *acknowledged, principal, now, limits)
            }
            Once::Key(key) | Once::KeyAttempt(key) => {
                self.admit_key(key, of, principal, now, limits)
            }
        }
    }

    fn admit_session(
        &mut self,
        (number, sequence): RequestId,
        acknowledged: u64,
        principal: &str,
        now: TimeNs,
        limits: &Limits,
    ) -> Result<Admission, Rejection> {
        let expired = || {
            Rejection::new(
                RejectionCode::SessionExpired,
                format!(
                    "session {number} is unknown or was idle for too long; it is not known \
                     whether this command ran. Open a new session"
                ),
            )
        };
        let mut session = self
            .open
            .get_mut(&number)
            .filter(|session| session.principal == principal)
            .ok_or_else(expired)?;
        if now.saturating_sub(session.last_used) > limits.session_idle_ns_max {
            self.remove_session(number);
            return Err(expired());
        }
        session.last_used = now;
        if !std::mem::replace(&mut session.is_dirty, true) {
            self.dirty.insert(number);
        }
        if acknowledged > session.acknowledged {
            session.acknowledged = acknowledged;
            let mut ran = std::mem::take(&mut session.ran);
            self.forget_up_to((number, acknowledged), &mut ran);
            session = self.open.get_mut(&number).ok_or_else(expired)?;
            session.ran = ran;
        }
        if let Some(ran) = session.ran.get(sequence) {
            return ran.replay();
        }
        if sequence <= session.acknowledged {
            return Err(forgotten());
        }
        if !fits(
            session.ran.len() as u64,
            sequence - session.acknowledged,
            limits,
        ) {
            return Err(Rejection::new(
                RejectionCode::SessionFull,
                format!(
                    "more than {} commands of session {number} are not acknowledged",
                    limits.session_window
                ),
            ));
        }
        Ok(Admission::Run)
    }

    /// Whether [`Sessions::admit`] would let only some of these commands run. Their numbers rise, and each has the same
    /// session and acknowledgement, as those of a transaction do.
    pub fn admits_only_some<'a>(
        &self,
        commands: impl Iterator<Item = &'a Once>,
        limits: &Limits,
    ) -> bool {
        let (mut admitted, mut refused) = (0, 0);
        let mut kept = None;
        for once in commands {
            let Once::Session {
                session,
                sequence,
                acknowledged,
            } = once
            else {
                continue;
            };
            let Some(session) = self.open.get(session) else {
                continue;
            };
            let acknowledged = session.acknowledged.max(*acknowledged);
            let kept = *kept.get_or_insert_with(|| {
                session
                    .ran
                    .keys()
                    .filter(|ran| **ran > acknowledged)
                    .count() as u64
            });
            let is_new = *sequence > acknowledged && session.ran.get(*sequence).is_none();
            if is_new && fits(kept + admitted, sequence - acknowledged, limits) {
                admitted += 1;
            } else {
                refused += 1;
            }
        }
        admitted > 0 && refused > 0
    }

    fn admit_key(
        &mut self,
        key: &str,
        of: Option<CallIdentity>,
        principal: &str,
        now: TimeNs,
        limits: &Limits,
    ) -> Result<Admission, Rejection> {
        if key.len() > ONCE_KEY_BYTES_MAX {
            let message = format!("an idempotency key has at most {ONCE_KEY_BYTES_MAX} bytes");
            return Err(Rejection::new(RejectionCode::InvalidArgument, message));
        }
        self.expire_keys(now, limits);
        let key = OnceKey {
            principal: principal.to_owned(),
            key: key.to_owned(),
        };
        if let Some(ran) = self.keys.get(&key) {
            if ran
                .of
                .is_some_and(|before| !of.is_some_and(|call| call.matches(before)))
            {
                let message = format!(
                    "the idempotency key '{}' was used for another command; \
                     use a new key for each command",
                    key.key
                );
                return Err(Rejection::new(RejectionCode::InvalidArgument, message));
            }
            return ran.replay();
        }
        let own = self.keys_of.get(principal).copied().unwrap_or(0);
        if self.keys.len() as u64 >= limits.once_keys_max
            || own >= limits.once_keys_max.div_ceil(2)
            || (self.is_end_user(principal) && !self.shares.admits_key(own, limits))
        {
            return Err(Rejection::new(
                RejectionCode::SessionFull,
                format!(
                    "there are too many idempotency keys; each is kept for {} seconds. Try again \
                     later, or use a session",
                    limits.key_age_ns_max / 1_000_000_000
                ),
            ));
        }
        Ok(Admission::Run)
    }
}

impl Ran {
    fn replay(&self) -> Result<Admission, Rejection> {
        self.outcome
            .clone()
            .map(Admission::Replay)
            .ok_or_else(forgotten)
    }
}

/// Whether a session that has `kept` outcomes takes a command that is so far `ahead` of the acknowledged ones.
fn fits(kept: u64, ahead: u64, limits: &Limits) -> bool {
    kept < limits.session_window && ahead <= limits.session_window
}

fn forgotten() -> Rejection {
    Rejection::new(
        RejectionCode::ReplyForgotten,
        "this command ran before, but its reply is no longer kept",
    )
}
