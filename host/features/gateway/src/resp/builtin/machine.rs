//! MACHINE and TIME show the cluster's clock. BARRIER waits for the log, and WAIT says on how many nodes writes are.

use std::time::{Duration, UNIX_EPOCH};

use hostd_protocol::{ClockInfo, Request, Response};

use super::{Invocation, Step, TIMEOUT_MS, subcommand, unknown_subcommand};
use crate::Service;
use crate::resp::wire::encode::Value;

/// Logs an entry, and waits until this node has applied it and all earlier ones.
pub(super) fn barrier<'a, S: Service>(invocation: &Invocation<'_, 'a, S>) -> Step<'a> {
    let request = Request::Barrier {
        timeout_ms: TIMEOUT_MS,
    };
    invocation.ask(request, |response| match response {
        Response::Done => Some(Value::OK),
        _ => None,
    })
}

/// The number of nodes that certainly have every answered write, besides the leader: a write is answered once most voters
/// have it. So there is nothing to wait for, however many nodes the client asks for.
pub(super) fn wait<'a, S: Service>(
    invocation: &Invocation<'_, 'a, S>,
    arguments: &[Vec<u8>],
) -> Step<'a> {
    let is_number = |word: &Vec<u8>| str::from_utf8(word).is_ok_and(|n| n.parse::<u64>().is_ok());
    if !arguments.iter().all(is_number) {
        return Step::Now(Value::error("value is not an integer or out of range"));
    }
    invocation.ask(Request::Members, |response| match response {
        Response::Members(members) => {
            let voters = members.iter().filter(|member| member.voter).count();
            Some(Value::Integer(voters as i64 / 2))
        }
        _ => None,
    })
}

pub(super) fn machine<'a, S: Service>(
    invocation: &Invocation<'_, 'a, S>,
    arguments: &[Vec<u8>],
) -> Step<'a> {
    let (wanted, rest) = subcommand(arguments);
    let human = match (wanted.as_str(), rest) {
        ("", []) => false,
        ("human", []) => true,
        (wanted, _) => return Step::Now(unknown_subcommand("machine", wanted)),
    };
    invocation.ask(Request::Clock, move |response| match response {
        Response::Clock(clock) => Some(clock_of(&clock, human)),
        _ => None,
    })
}

/// As in Redis: seconds since the Unix epoch, and microseconds within the second.
pub(super) fn time<'a, S: Service>(invocation: &Invocation<'_, 'a, S>) -> Step<'a> {
    invocation.ask(Request::Clock, |response| match response {
        Response::Clock(clock) => {
            let now = Duration::from_nanos(now(&clock));
            let parts = [now.as_secs(), now.subsec_micros().into()];
            let parts = parts.map(|part| Value::from(part.to_string()));
            Some(Value::Array(parts.into()))
        }
        _ => None,
    })
}

/// The present time. On a node that does not know it yet, the time of the last command.
fn now(clock: &ClockInfo) -> u64 {
    clock.last.max(clock.wall)
}

/// The clock as numbers of nanoseconds, or as text for people.
fn clock_of(clock: &ClockInfo, human: bool) -> Value {
    let now = now(clock);
    let born = clock.founded.unwrap_or(now);
    let uptime = now.saturating_sub(born);
    let time = |nanoseconds| {
        let time = UNIX_EPOCH + Duration::from_nanos(nanoseconds);
        humantime::format_rfc3339_nanos(time).to_string()
    };
    Value::sorted(if human {
        let uptime = Duration::from_nanos(uptime);
        [
            ("boottime", time(born)),
            ("now", time(now)),
            ("uptime", humantime::format_duration(uptime).to_string()),
        ]
    } else {
        [
            ("boottime", born.to_string()),
            ("now", now.to_string()),
            ("uptime", uptime.to_string()),
        ]
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_is_shown_in_nanoseconds_or_as_text() {
        let clock = ClockInfo {
            founded: Some(1_000_000_000),
            last: 5_000_000_001,
            wall: 4_000_000_000,
        };
        let told = |human| match clock_of(&clock, human) {
            Value::Map(pairs) => pairs
                .into_iter()
                .map(|(_, value)| value)
                .collect::<Vec<_>>(),
            other => panic!("{other:?}"),
        };
        assert_eq!(
            told(false),
            ["1000000000", "5000000001", "4000000001"].map(Value::from)
        );
        let words = [
            "1970-01-01T00:00:01.000000000Z",
            "1970-01-01T00:00:05.000000001Z",
            "4s 1ns",
        ];
        assert_eq!(told(true), words.map(Value::from));
    }
}
