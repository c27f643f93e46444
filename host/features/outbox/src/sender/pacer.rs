//! Keeps an endpoint's attempts within its rate limit, by the generic cell rate algorithm (GCRA).
//!
//! Attempts are spaced evenly. A burst would use up a period's budget, and the next checkout would wait for the rest of the
//! period. It also leaves a new leader only one thing to know: by when its predecessor has stopped.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hostd_protocol::outbox::Rate;
use tokio::time::{Instant, sleep};

use crate::queue::Queue;

/// Lateness that later attempts make up for. Timers have steps of a millisecond, which is too coarse for a high rate.
const CATCH_UP: Duration = Duration::from_millis(10);

/// Added to each period, because attempts take different times to reach the endpoint.
const MARGIN: Duration = Duration::from_millis(10);

/// How long a confirmation of leadership counts. It is less than the time between the end of a lease and an election.
const CONFIRMED_FOR: Duration = Duration::from_millis(100);

pub(super) struct Pacer {
    /// When the last attempt was due. It began at most [`CATCH_UP`] later.
    last: Option<Instant>,
    confirmed_at: Option<Instant>,
    /// Ends when a majority has confirmed that this node leads.
    pub(super) confirming: Option<BoxFuture<'static, ()>>,
}

impl Pacer {
    /// `last` is the latest time at which an earlier leader can have begun an attempt.
    pub(super) fn new(last: Option<Instant>) -> Self {
        Self {
            last,
            confirmed_at: None,
            confirming: None,
        }
    }

    /// When the next attempt may begin.
    pub(super) fn next_turn(&self, rate: Rate, now: Instant) -> Instant {
        let interval = (rate.period + CATCH_UP + MARGIN) / rate.attempts;
        self.last.map_or(now, |last| last + interval)
    }

    /// Called when an attempt begins, also without a limit: one may be set right afterwards.
    pub(super) fn count(&mut self, rate: Option<Rate>, now: Instant) {
        let due = rate.map_or(now, |rate| self.next_turn(rate, now));
        self.last = Some(due + (now - due).saturating_sub(CATCH_UP));
    }

    /// Whether no other node can be sending. A leader that is cut off or was suspended can have a successor before
    /// it steps down. It asks for the next confirmation before the last has expired.
    pub(super) fn is_alone(&mut self, queue: &Arc<dyn Queue>, now: Instant) -> bool {
        let age = self.confirmed_at.map_or(CONFIRMED_FOR, |at| now - at);
        if age >= CONFIRMED_FOR / 2 && self.confirming.is_none() {
            let queue = Arc::clone(queue);
            self.confirming = Some(Box::pin(async move {
                while !queue.is_leader().await {
                    sleep(CONFIRMED_FOR).await;
                }
            }));
        }
        age < CONFIRMED_FOR
    }

    /// Called when [`Pacer::confirming`] has ended.
    pub(super) fn confirmed(&mut self, now: Instant) {
        (self.confirming, self.confirmed_at) = (None, Some(now));
    }
}
