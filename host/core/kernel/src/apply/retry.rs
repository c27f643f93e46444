//! Lets a request take effect once, however often its client sends it. `sessions` has what is
//! remembered.

use hostd_protocol::cluster_version::{VERSION_REQUEST_SCOPE, VERSION_SKIPPED_SESSIONS};
use hostd_protocol::{Once, Outcome, Rejection, RejectionCode, Reply};

use super::Kernel;
use crate::Position;
use crate::sessions::{Admission, CallIdentity};
use crate::time::Moment;

/// A command with a request id.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// The id: a session with a sequence number, or an idempotency key.
    pub once: &'a Once,
    /// Whose id it is. Clients cannot see each other's outcomes.
    pub principal: &'a str,
    /// The call that an idempotency key stands for. Another call with the same key is refused.
    pub call: Option<CallIdentity>,
}

impl Kernel {
    /// Opens a session. The reply is its number.
    pub fn open_session(&mut self, moment: &Moment<'_>, principal: &str) -> Reply {
        let mut last = self.state.system.running.next_session;
        if self.cluster_version() >= VERSION_SKIPPED_SESSIONS {
            // After a restore, clients still have sessions that were opened after the snapshot. If a new session had the
            // same number, they would get its replies, and their writes would not run.
            let index = moment.revision.index;
            last = last.max(index - index % Position::SKIPPED_BY_RESTORE);
        }
        let number = last + 1;
        self.state.system.running.next_session = number;
        let steady = self.state.system.running.steady;
        self.state
            .sessions
            .open(number, principal, steady, &self.state.limits);
        Reply::Integer(number as i64)
    }

    /// The outcome of a request that must not run: that of its first attempt, or why its id is of
    /// no use. For `None`, run it and call [`Self::remember`].
    #[inline]
    pub fn recall(&mut self, request: &Request<'_>) -> Option<Outcome> {
        let Request {
            once,
            principal,
            call,
        } = *request;
        let state = &mut self.state;
        let steady = state.system.running.steady;
        match (state.sessions).admit(once, call, principal, steady, &state.limits) {
            Ok(Admission::Run) => None,
            Ok(Admission::Replay(outcome)) => Some(outcome),
            Err(rejection) => Some(Err(rejection)),
        }
    }

    /// Keeps the outcome of a call for its retries, unless a retry is to run again. Retries get
    /// `withheld` instead, if there is one. Returns the outcome for this attempt. Call it once,
    /// after [`Self::recall`] has returned `None`.
    #[inline]
    #[hostd_planted::site("forget-attempt")]
    pub fn remember(
        &mut self,
        request: &Request<'_>,
        outcome: Outcome,
        withheld: Option<Rejection>,
    ) -> Outcome {
        let Request {
            once,
            principal,
            call,
        } = *request;
        // A blocking command that has found nothing is tried again under the same id.
        if once.is_attempt() && outcome == Ok(Reply::Nil) {
            return Err(Rejection::would_block());
        }
        // These rejections can pass: rules change, space is freed, a migration ends.
        let may_run_later = match outcome.as_ref().map_err(|rejection| &rejection.code) {
            Ok(_) => false,
            Err(RejectionCode::PermissionDenied) => true,
            // A caller repeats the call with the same key. In a session it gets a new number, so the old one keeps its
            // refusal: otherwise a delayed copy could take effect as well.
            Err(RejectionCode::NoSpace) => {
                call.is_some() && self.cluster_version() >= VERSION_REQUEST_SCOPE
            }
            Err(code) => code.is_for_now(),
        };
        if !may_run_later {
            let (state, withheld) = (&mut self.state, withheld.map(Err));
            let (kept, steady) = (
                withheld.as_ref().unwrap_or(&outcome),
                state.system.running.steady,
            );
            (state.sessions).record(once, call, principal, kept, steady, &state.limits);
        }
        outcome
    }
}
