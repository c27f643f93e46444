//! Calls of commands that take something away. They take effect once, also if the leader is lost meanwhile.
//!
//! The cluster recognises a repeated call by its number in a session ([`Once`]). Here, a session has one call at a time,
//! so each call acknowledges all before it. There are as many sessions of a client's identity as it has such calls under way.
//!
//! This module must not know which commands these are.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use hostd_protocol::{
    Call, CallError, Failure, FailureCode, Once, RejectionCode, Reply, Request, Response,
};
use parking_lot::Mutex;
use tokio::time::{Duration, Instant, sleep};

use crate::{Caller, Service, answer};

/// For how long a call is repeated while its outcome is unknown.
const KNOWN_WITHIN: Duration = Duration::from_mins(1);

/// Between two attempts.
const PAUSE: Duration = Duration::from_millis(50);

/// A session that was not used for so long is not used again. The cluster may have forgotten it.
const IDLE_MAX: Duration = Duration::from_mins(5);

/// The sessions that no call uses at present, by identity. The last is the one that was used last.
#[derive(Debug, Default)]
pub(crate) struct Sessions(Mutex<HashMap<Arc<str>, VecDeque<Session>>>);

#[derive(Debug)]
struct Session {
    number: u64,
    /// Number of the last call.
    sequence: u64,
    used: Instant,
}

/// A session while a call uses it.
struct Taken<'a> {
    sessions: &'a Sessions,
    identity: Arc<str>,
    /// `None` if it must not be used again.
    session: Option<Session>,
    once: Once,
}

impl Sessions {
    /// Makes a call, and repeats it until its outcome is known.
    ///
    /// # Errors
    /// `timeout` if the outcome is unknown.
    pub(crate) async fn call<S: Service>(
        &self,
        service: &S,
        caller: &Caller,
        call: &Call,
    ) -> Result<Reply, CallError> {
        loop {
            let mut taken = self.take(service, caller).await?;
            let call = Call {
                once: Some(taken.once.clone()),
                ..call.clone()
            };
            let ended = repeat(service, caller, &call, Instant::now() + KNOWN_WITHIN).await;
            let has_expired = matches!(&ended, Err(CallError::Rejected(rejection))
                if rejection.code == RejectionCode::SessionExpired);
            if !has_expired {
                return ended;
            }
            let session = taken.session.take();
            let is_new = session.is_none_or(|session| session.sequence == 1);
            if is_new {
                return ended;
            }
            // No attempt has an unknown outcome, so the call has not run.
        }
    }

    async fn take<S: Service>(&self, service: &S, caller: &Caller) -> Result<Taken<'_>, CallError> {
        let identity = Arc::clone(&caller.identity);
        let mut session = match self.unused(&identity) {
            Some(session) => session,
            None => Session {
                number: open(service, caller).await?,
                sequence: 0,
                used: Instant::now(),
            },
        };
        session.sequence += 1;
        let once = Once::Session {
            session: session.number,
            sequence: session.sequence,
            acknowledged: session.sequence - 1,
        };
        Ok(Taken {
            sessions: self,
            identity,
            session: Some(session),
            once,
        })
    }

    fn unused(&self, identity: &Arc<str>) -> Option<Session> {
        let mut all = self.0.lock();
        let session = all.get_mut(identity)?.pop_back();
        if session.is_none() {
            all.remove(identity);
        }
        session.filter(|session| session.used.elapsed() < IDLE_MAX)
    }
}

impl Drop for Taken<'_> {
    fn drop(&mut self) {
        let Some(mut session) = self.session.take() else {
            return;
        };
        session.used = Instant::now();
        let mut all = self.sessions.0.lock();
        let unused = all.entry(Arc::clone(&self.identity)).or_default();
        unused.push_back(session);
        while unused
            .front()
            .is_some_and(|oldest| oldest.used.elapsed() >= IDLE_MAX)
        {
            unused.pop_front();
        }
    }
}

/// Makes a call again and again while it is unknown whether it took effect.
async fn repeat<S: Service>(
    service: &S,
    caller: &Caller,
    call: &Call,
    until: Instant,
) -> Result<Reply, CallError> {
    // A later attempt that had no effect says nothing about an earlier one.
    let mut unknown: Option<Failure> = None;
    loop {
        let ended = service.handle(caller, Request::Call(call.clone())).await;
        let failure = match ended {
            Err(CallError::Failed(failure)) => failure,
            // The cluster may forget a session at any time, to make room for others.
            Err(CallError::Rejected(rejection))
                if rejection.code == RejectionCode::SessionExpired =>
            {
                return Err(unknown.map_or(rejection.into(), CallError::from));
            }
            ended => return ended.and_then(answer::reply),
        };
        if failure.code == FailureCode::Timeout {
            unknown = Some(failure.clone());
        }
        if unknown.is_none() || Instant::now() > until {
            return Err(unknown.unwrap_or(failure).into());
        }
        sleep(PAUSE).await;
    }
}

/// Opens a session. If it is unknown whether that succeeded, nothing else has happened, so the client may try again.
async fn open<S: Service>(service: &S, caller: &Caller) -> Result<u64, CallError> {
    match service.handle(caller, Request::OpenSession).await {
        Ok(Response::Session(number)) => Ok(number),
        Ok(_) => Err(answer::unexpected()),
        Err(CallError::Failed(failure)) if failure.code == FailureCode::Timeout => {
            Err(Failure::new(FailureCode::NoLeader, failure.message).into())
        }
        Err(error) => Err(error),
    }
}
