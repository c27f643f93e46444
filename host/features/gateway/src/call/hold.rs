//! Holds the reply to a write until the clients that it has woken at this node are served, as Redis does. The writer's next
//! command then sees what they have taken or moved.
//!
//! The write waits in rounds, each for the [wake-ups](crate::wait_queues) that are under way at its start. If a client was
//! served, its attempt may have woken the next one, and another round follows. A write waits for all wake-ups of the node, also
//! for those of other writes, because an attempt may write keys that the write has not named.

use std::sync::atomic::Ordering;
use std::time::Duration;

use hostd_schema::ResolvedCall;
use tokio::time::{Instant, timeout_at};

use crate::context::Shared;
use crate::{Mode, Service, Submission, Submitted};

/// Rounds of a write that is held alone. Writes that are held at the same time share them, and each has at least one:
/// clients of a queue are served one after another, and many writers must not each wait for the elements of all.
const ROUNDS_MAX: usize = 16;

/// A write that may wake clients. It is made before the write is submitted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hold {
    /// See [`Wakeups::changes`](crate::wait_queues::Wakeups::changes).
    changes: u64,
    /// When half of the call's time is over. The reply must come before its client gives up.
    deadline: Instant,
}

/// Counts a write as held.
struct Held<'a, S>(&'a Shared<S>);

impl<S: Service> Shared<S> {
    /// As [`Service::submit`], and then waits for the clients that the calls have woken.
    #[hostd_planted::site("answer-before-serving")]
    pub(crate) async fn submit(
        &self,
        calls: &mut [ResolvedCall],
        submission: Submission<'_>,
    ) -> Submitted {
        let hold = match submission.mode {
            Mode::Pipeline | Mode::Transaction(_) => Hold::of(self, calls),
            // Nobody may wait within an attempt, because others wait for its end.
            Mode::ReadOnly | Mode::Attempt => None,
        };
        let submitted = self.service.submit(calls, submission).await;
        if let Some(hold) = hold
            && submitted.results.iter().any(Result::is_ok)
        {
            // Boxed because it is large, and few calls are held.
            Box::pin(hold.until_served(self)).await;
        }
        submitted
    }
}

impl Hold {
    /// `None` unless a client is blocked on a key that one of the calls may write.
    fn of<S>(shared: &Shared<S>, calls: &[ResolvedCall]) -> Option<Self> {
        if shared.wait_queues.count() == 0 {
            return None;
        }
        let mut writes = calls.iter().filter(|call| !call.is_read());
        let waking = writes.find(|call| {
            call.spec().is_some_and(|spec| {
                let keys = spec.keys(&call.call.arguments);
                keys.any || keys.named.is_empty() || shared.wait_queues.has_any(&keys.named)
            })
        });
        waking.map(|call| Self::new(shared, call))
    }

    /// For an attempt of a blocking call: `None` unless a client is blocked on a key to which it moves something. A call that
    /// only takes is never held.
    pub(super) fn of_attempt<S>(shared: &Shared<S>, call: &ResolvedCall) -> Option<Self> {
        if shared.wait_queues.count() == 0 || call.is_read() {
            return None;
        }
        let sources = call.blocking()?.keys;
        let mut keys = call.spec()?.keys(&call.call.arguments).named;
        if keys.len() == sources.len() {
            return None;
        }
        keys.retain(|key| !sources.contains(key));
        let is_waking = shared.wait_queues.has_any(&keys);
        is_waking.then(|| Self::new(shared, call))
    }

    fn new<S>(shared: &Shared<S>, call: &ResolvedCall) -> Self {
        Self {
            changes: shared.wait_queues.wakeups().changes(),
            deadline: Instant::now() + Duration::from_millis(call.call.timeout_ms.into()) / 2,
        }
    }

    async fn until_served<S: Service>(self, shared: &Shared<S>) {
        shared.held.fetch_add(1, Ordering::Relaxed);
        let _held = Held(shared);
        self.follow(shared).await;
    }

    /// Waits after the write, without taking rounds from other writes: the write of a woken client is a link in their chain.
    pub(super) async fn follow<S: Service>(self, shared: &Shared<S>) {
        let (wakeups, timeout) = (shared.wait_queues.wakeups(), shared.limits.hold_timeout);
        let rounds = async {
            for round in 1.. {
                let served = wakeups.served();
                // A follower answers a write before it has applied it.
                if shared.wait_queues.count() == 0
                    || shared.service.apply_answered().await.is_err()
                    || wakeups.changes() == self.changes
                {
                    return;
                }
                wakeups.until_ended(timeout).await;
                let held = shared.held.load(Ordering::Relaxed).max(1);
                if wakeups.served() == served || round >= ROUNDS_MAX / held {
                    return;
                }
            }
        };
        // The write has taken effect, whatever becomes of the others.
        let _ = timeout_at(self.deadline.min(Instant::now() + timeout), rounds).await;
    }
}

impl<S> Drop for Held<'_, S> {
    fn drop(&mut self) {
        self.0.held.fetch_sub(1, Ordering::Relaxed);
    }
}
