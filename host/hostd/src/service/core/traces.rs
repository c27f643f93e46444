//! Makes the line that a failed or slow request leaves. It must not know how lines are kept.

use std::time::Duration;

use hostd_gateway::{CallResult, Caller, Submission, Trace};
use hostd_protocol::cause::Unavailable;
use hostd_protocol::traces::{Line, OK};
use hostd_protocol::{CallError, FailureCode, RejectionCode, Revision};
use hostd_replica::Replica;
use hostd_schema::ResolvedCall;
use tokio::time::{Instant, timeout};

use super::shedding::Shed;
use crate::audit::traces::{TraceLog, date, is_crash};
use crate::config::{NodeConfig, plugins::SLOW_REQUEST};

/// How long the line of a crashed write waits for a follower to apply the write, which tells the place.
const APPLY_WAIT: Duration = Duration::from_secs(1);

/// When a batch of calls has begun and must end, and what it has cost.
pub(crate) struct Timing {
    pub(crate) begun: Instant,
    pub(crate) deadline: Instant,
    pub(crate) queue: Duration,
    pub(super) consensus: Duration,
    pub(super) plugin: Duration,
    /// Of each call that has run on this node, or else of each that was logged.
    pub(crate) fuel: Vec<u64>,
    pub(crate) ran_at: RanAt,
}

impl Timing {
    pub(crate) fn begin(timeout: Duration) -> Self {
        let begun = Instant::now();
        Self {
            begun,
            deadline: begun + timeout,
            queue: Duration::ZERO,
            consensus: Duration::ZERO,
            plugin: Duration::ZERO,
            fuel: Vec::new(),
            ran_at: RanAt::Nowhere,
        }
    }
}

/// Where the calls of a batch have run.
#[derive(Clone, Copy)]
pub(crate) enum RanAt {
    Nowhere,
    /// On the state at this log index.
    View(u64),
    /// In the log, from this revision on.
    Log(Revision),
}

/// Makes the lines of this node's requests.
pub(crate) struct Tracer {
    replica: Replica,
    log: TraceLog,
    /// A request that takes this long leaves a trace.
    slow_request: Duration,
    pub(crate) shed: Shed,
}

impl Tracer {
    pub(super) fn new(replica: Replica, config: &NodeConfig, log: TraceLog) -> Self {
        Self {
            replica,
            log,
            slow_request: config.plugins.slow_request.unwrap_or(SLOW_REQUEST),
            shed: Shed::default(),
        }
    }

    /// Leaves a line for each call of a batch that has failed, or for all if the request was slow.
    pub(crate) fn trace(
        &self,
        submission: &Submission<'_>,
        calls: &[ResolvedCall],
        results: &[CallResult],
        timing: &Timing,
        now: Instant,
    ) {
        let (caller, request, begun) = (submission.caller, submission.trace, timing.begun);
        let is_slow = now - request.map_or(begun, |it| it.begun) >= self.slow_request;
        if !is_slow && results.iter().all(Result::is_ok) {
            return;
        }
        // The reads between writes are not logged, except in a transaction.
        let all_have_fuel = timing.fuel.len() == results.len();
        let writes = calls[..results.len()]
            .iter()
            .filter(|it| !it.is_read())
            .count();
        let mut numbers = (0..).take_while(|_| all_have_fuel || writes == timing.fuel.len());
        for (call, result) in calls.iter().zip(results) {
            let number: Option<u32> = (all_have_fuel || !call.is_read())
                .then(|| numbers.next())
                .flatten();
            let error = result.as_ref().err();
            // Its client has asked to wait.
            let blocks = || call.blocking().is_some();
            match error {
                Some(CallError::Rejected(it)) if it.is_would_block() => continue,
                None if !is_slow || blocks() => continue,
                _ => {}
            }
            let fuel = number.map_or(0, |it| timing.fuel[it as usize]);
            let own = Trace::begin();
            let Some(mut line) = self.begin_line(request.unwrap_or(&own), caller, call, error)
            else {
                continue;
            };
            let write = match (timing.ran_at, number) {
                (RanAt::Log(first), Some(number)) => Some(Revision {
                    position: first.position + number,
                    ..first
                }),
                _ => None,
            };
            line.revision = match timing.ran_at {
                RanAt::View(index) if result.is_ok() || fuel > 0 => Some(index.to_string()),
                _ => write.map(|it| it.to_string()),
            };
            line.fuel = fuel;
            let all_fuel: u64 = timing.fuel.iter().sum();
            let share = if all_fuel == 0 {
                1.0
            } else {
                fuel as f64 / all_fuel as f64
            };
            let plugin = timing.plugin.mul_f64(share);
            let request = request.filter(|_| !blocks());
            line.duration_ms = milliseconds(now - request.map_or(begun, |it| it.begun));
            line.queue_ms = milliseconds(timing.queue + timing.plugin.saturating_sub(plugin));
            line.consensus_ms =
                milliseconds(timing.consensus + request.map_or(Duration::ZERO, Trace::barrier));
            line.plugin_ms = milliseconds(plugin);
            self.end_line(line, write);
        }
    }

    /// Leaves the line of a live query that has failed or crashed.
    pub(crate) fn trace_live(
        &self,
        trace: &Trace,
        caller: &Caller,
        call: &ResolvedCall,
        error: &CallError,
    ) {
        if let Some(mut line) = self.begin_line(trace, caller, call, Some(error)) {
            line.duration_ms = milliseconds(trace.begun.elapsed());
            self.end_line(line, None);
        }
    }

    /// See [`hostd_gateway::Service::trace_failure`].
    pub(crate) fn trace_failure(
        &self,
        trace: &Trace,
        caller: &Caller,
        command: &str,
        outcome: &str,
    ) {
        if trace.end()
            && let Some(mut line) = self.admit_line(trace, caller, command, outcome)
        {
            line.duration_ms = milliseconds(trace.begun.elapsed());
            line.consensus_ms = milliseconds(trace.barrier());
            self.log.write(line);
        }
    }

    /// The line of a call without its costs; `None` if it gets none.
    fn begin_line(
        &self,
        trace: &Trace,
        caller: &Caller,
        call: &ResolvedCall,
        error: Option<&CallError>,
    ) -> Option<Line> {
        trace.end().then_some(())?;
        if let Some(CallError::Failed(failure)) = error
            && Unavailable::of(failure).is_some_and(|it| it != Unavailable::Stopping)
        {
            self.shed.note();
        }
        // The client's own words may be anything, even a password.
        let command = match &call.command {
            Ok(_) => crate::audit::name(call),
            Err(_) => "(unknown command)".to_owned(),
        };
        let mut line =
            self.admit_line(trace, caller, &command, error.map_or(OK, CallError::code))?;
        // Other messages can quote arguments.
        line.reason = error.and_then(|error| match error {
            CallError::Rejected(rejection) => match &rejection.code {
                RejectionCode::Rejected(own) => Some(own.clone()),
                _ => None,
            },
            CallError::Failed(failure) => {
                let is_about_node = error.is_retryable() || failure.code == FailureCode::NoSpace;
                let slow = self.replica.measures().slow_command();
                is_about_node
                    .then(|| slow.map_or_else(|| failure.message.clone(), |it| it.to_string()))
            }
        });
        Some(line)
    }

    fn admit_line(
        &self,
        trace: &Trace,
        caller: &Caller,
        command: &str,
        outcome: &str,
    ) -> Option<Line> {
        let (node, time) = (self.replica.id(), self.replica.date());
        let is_allowed = self
            .log
            .allows(caller.key(), (command, outcome), (node, time));
        is_allowed.then(|| {
            let mut line = Line::default();
            (line.time, line.id, line.node) = (date(time), trace.id().to_owned(), node);
            (line.caller, line.from) = (caller.identity.to_string(), caller.from.ip().to_string());
            (line.command, line.outcome) = (command.to_owned(), outcome.to_owned());
            line
        })
    }

    /// Writes a line. That of a crash first gets its place from the plugin's log, which does not outlast a restart.
    fn end_line(&self, mut line: Line, write: Option<Revision>) {
        if !is_crash(&line.outcome) {
            return self.log.write(line);
        }
        let (traces, views) = (self.log.clone(), self.replica.views());
        let mut applied = self.replica.applied();
        tokio::spawn(async move {
            if let Some(revision) = write {
                drop(timeout(APPLY_WAIT, applied.wait_for(|next| *next > revision.index)).await);
            }
            let (plugin, command) = line.command.split_once('.').unwrap_or_default();
            line.reason = views.latest().place_of_failure(
                hostd_protocol::database::split(plugin).0,
                command,
                &line.caller,
                write,
            );
            traces.write(line);
        });
    }
}

fn milliseconds(time: Duration) -> f64 {
    time.as_micros() as f64 / 1_000.0
}
