//! Targets for the outbox, calls between plugins, and live queries.

use super::Check;
use crate::report::format::{exact_times, micros};
use crate::scenario::live::{FEW, Live};
use crate::scenario::outbox::{Holding, Outbox};
use crate::turns::{Rounds, cpu_us};

/// Requests per second, over plain writes.
const REQUESTS_OVER_WRITES: f64 = 0.5;
/// From a commit to its request's first attempt.
const FIRST_ATTEMPT_US: f64 = 5_000.0;
/// From a commit to a subscriber.
const SUBSCRIBER_US: f64 = 50_000.0;
/// The writes' p99 with subscribers, over that without.
const WRITES_SLOWER: f64 = 2.0;
/// Memory for an idle subscriber.
const SUBSCRIBER_KIB: f64 = 32.0;
/// Two figures count as the same within this factor, because rounds differ by as much.
const SAME: f64 = 1.25;

/// Targets for the scenario `outbox`.
pub(crate) fn of_outbox(outbox: &Outbox) -> Vec<Check> {
    let over = |own: &Rounds, other| own.ratio(other, |it| it.per_second);
    let (mut checks, empty) = (Vec::new(), &outbox.speeds[0]);
    for speed in &outbox.speeds {
        match (speed.holding, speed.protocol) {
            (Holding::Nothing, protocol) => {
                let name = protocol.name();
                let what = format!("outbox 64×1, {name}: requests over plain writes");
                let ratio = over(&speed.requests, &speed.writes);
                checks.push(at_least(&what, ratio, REQUESTS_OVER_WRITES));
            }
            (Holding::Backlog, _) => {
                let what = "plain writes with a backlog, over those without";
                checks.push(at_least(
                    what,
                    over(&speed.writes, &empty.writes),
                    1.0 / SAME,
                ));
                let what = "another endpoint's requests with a backlog, over those without";
                let ratio = over(&speed.requests, &empty.requests);
                checks.push(at_least(what, ratio, 1.0 / SAME));
            }
            (Holding::Rows, _) => {}
        }
    }
    for (shape, delay) in &outbox.first_attempts {
        let what = format!("outbox {shape}: reply to first attempt, p99");
        checks.push(within(&what, delay.from_reply.p99_us, FIRST_ATTEMPT_US));
    }
    let names = ["an idle outbox", "a backlog whose endpoint is down"];
    for (name, entries) in names.into_iter().zip(outbox.idle_entries) {
        checks.push(Check {
            what: format!("log entries of {name} in {} s", outbox.idle_seconds),
            target: "0".to_owned(),
            measured: entries.to_string(),
            ok: entries == 0,
        });
    }
    for command in &outbox.nested.commands[1..] {
        let what = format!(
            "CPU of a nested call, {} a command, over a client's",
            command.0
        );
        checks.push(at_most(&what, outbox.nested.cost(command, cpu_us).1, 1.0));
    }
    checks
}

/// Targets for the scenario `live`. Times count from a write's sending, which is before its commit.
pub(crate) fn of_live(live: &Live) -> Vec<Check> {
    let kib = live.idle_kib[0].max(live.idle_kib[1]);
    vec![
        within(
            "live: sending to subscriber, p99",
            live.subscribed.delay.from_sending.p99_us,
            SUBSCRIBER_US,
        ),
        within(
            "the same beside an expensive query",
            live.with_expensive.delay.from_sending.p99_us,
            SUBSCRIBER_US,
        ),
        at_most(
            "the writes' p99 with subscribers, over that without",
            live.subscribed.writes.p99_us / live.alone.writes.p99_us,
            WRITES_SLOWER,
        ),
        Check {
            what: "memory for an idle subscriber: the first half, the second".to_owned(),
            target: format!("< {SUBSCRIBER_KIB} KiB"),
            measured: format!("{:.1}, {:.1} KiB", live.idle_kib[0], live.idle_kib[1]),
            ok: kib < SUBSCRIBER_KIB,
        },
        at_most(
            &format!("CPU of a write that touches no query, over that with {FEW} subscribers"),
            live.missing_many.ratio(&live.missing_few, cpu_us),
            SAME,
        ),
    ]
}

fn at_least(what: &str, ratio: f64, target: f64) -> Check {
    Check {
        what: what.to_owned(),
        target: format!("≥ {target}×"),
        measured: exact_times(ratio),
        ok: ratio >= target,
    }
}

fn at_most(what: &str, ratio: f64, target: f64) -> Check {
    Check {
        what: what.to_owned(),
        target: format!("≤ {target}×"),
        measured: exact_times(ratio),
        ok: ratio <= target,
    }
}

fn within(what: &str, measured_us: f64, target_us: f64) -> Check {
    Check {
        what: what.to_owned(),
        target: format!("< {}", micros(target_us)),
        measured: micros(measured_us),
        ok: measured_us < target_us,
    }
}
