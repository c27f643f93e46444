//! Drains and closes a connection that this node cannot serve. Behind a load balancer, only a new connection reaches another
//! node, and a node cannot tell which clients are behind one.
//!
//! A connection that needs no leader is kept, such as one with only stale reads: there may be no better node.

use std::task::Context;
use std::time::Duration;

use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use super::frames::{Close, CloseCode};
use super::requests::Requests;
use crate::Service;

/// Time between two checks of the node. It also limits how often a client connects while no node can serve it.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Checks for which running calls may go on. By default a call waits this long for a leader, and its client then learns that
/// it has not run.
const DRAIN_CHECKS: u32 = 3;

pub(super) struct Drain {
    /// Polled only while requests wait or fail, so that idle subscribers cost nothing.
    checks: Interval,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Serving,
    /// One check has found an outage, which may be only an election.
    Suspect,
    /// Writes are refused, because the outcome of one that runs when the connection closes is unknown.
    Draining {
        checks_left: u32,
    },
}

impl Drain {
    pub(super) fn new() -> Self {
        let mut checks = interval_at(Instant::now() + CHECK_INTERVAL, CHECK_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self {
            checks,
            state: State::Serving,
        }
    }

    /// Fails when the connection must close.
    pub(super) fn poll<S: Service>(
        &mut self,
        context: &mut Context<'_>,
        service: &S,
        requests: &mut Requests<'_, S>,
    ) -> Result<(), Close> {
        while (self.state != State::Serving || requests.is_running() || requests.has_failed)
            && self.checks.poll_tick(context).is_ready()
        {
            self.state = match self.state {
                _ if service.outage().is_none() => State::Serving,
                State::Draining { checks_left } => State::Draining {
                    checks_left: checks_left.saturating_sub(1),
                },
                State::Serving if !requests.has_failed => State::Suspect,
                State::Suspect if !requests.has_failed && !requests.is_running() => State::Serving,
                State::Serving | State::Suspect => State::Draining {
                    checks_left: DRAIN_CHECKS,
                },
            };
            requests.has_failed = false;
            requests.is_draining = matches!(self.state, State::Draining { .. });
        }
        match self.state {
            State::Draining { checks_left }
                if (checks_left == 0 || !requests.is_running()) && service.outage().is_some() =>
            {
                let reason =
                    "this node is cut off from its cluster; connect again to reach another one";
                Err(Close::new(CloseCode::Again, reason))
            }
            _ => Ok(()),
        }
    }
}
