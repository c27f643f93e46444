//! Runs random commands on points and on a sorted set, and compares the replies.

use std::collections::BTreeSet;
use std::time::Duration;

use hostd_testing::{Reply, host};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

/// Seconds since the beginning of the test.
type Seconds = u64;

/// Points are written at full minutes. They become too old half a minute before a step checks them.
const MINUTE: Seconds = 60;

#[derive(Clone, Debug)]
enum Step {
    /// To one of two measurements.
    Write(bool, Seconds, i8),
    Query(bool, Seconds, Seconds, Option<u8>),
    Summarize(bool, Seconds, Seconds, Seconds),
    /// Keeps points for so many minutes and half a minute.
    Retain(u64),
    /// Waits so many minutes. Points that are too old then are removed before the next step.
    Wait(u64),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let time = || (0..10u64).prop_map(|minutes| minutes * MINUTE);
    let step = prop_oneof![
        10 => (any::<bool>(), time(), any::<i8>()).prop_map(|(m, t, v)| Step::Write(m, t, v)),
        4 => (any::<bool>(), time(), time(), any::<Option<u8>>())
            .prop_map(|(m, from, to, limit)| Step::Query(m, from, to, limit)),
        4 => (any::<bool>(), time(), time(), 1..300u64)
            .prop_map(|(m, from, to, interval)| Step::Summarize(m, from, to, interval)),
        1 => (0..10u64).prop_map(Step::Retain),
        2 => (1..4u64).prop_map(Step::Wait),
    ];
    vec(step, 1..60)
}

const NAMES: [&str; 2] = ["cpu", "cpu0"];

/// The expected summary of the values in each interval.
fn summarize(points: &[(u64, i8)], interval: u64) -> Vec<String> {
    let mut lines = Vec::new();
    for points in points.chunk_by(|one, next| one.0 / interval == next.0 / interval) {
        let start = points[0].0 / interval * interval;
        let values = || points.iter().map(|(_, value)| f64::from(*value));
        let mean = values().sum::<f64>() / points.len() as f64;
        lines.push(format!(
            "{start}000000000 count={},min={},max={},mean={mean}",
            points.len(),
            values().fold(f64::INFINITY, f64::min),
            values().fold(f64::NEG_INFINITY, f64::max),
        ));
    }
    lines
}

proptest! {
    // Uses the same random values in every run, so a failure comes from the code.
    #![proptest_config(ProptestConfig {
        cases: 256,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn answers_are_those_of_a_sorted_set(steps in steps()) {
        let mut host = host!();
        let start = host.now() / 1_000_000_000;
        // Sorted by measurement, time, and value as text, because fields are sorted as text.
        let mut points: BTreeSet<(usize, u64, String)> = BTreeSet::new();
        let mut now = start;
        let mut retain = 168 * 3600;
        let text = |seconds: u64| format!("{}000000000", start + seconds);
        for step in steps {
            let lines = |reply: Vec<String>| Ok(Reply::Array(reply.into_iter().map(Reply::Text).collect()));
            let between = |points: &BTreeSet<(usize, u64, String)>, m: bool, from: u64, to: u64| {
                let within = (start + from)..(start + to);
                let points = points.iter().filter(|point| point.0 == usize::from(m) && within.contains(&point.1));
                points.cloned().collect::<Vec<_>>()
            };
            match step {
                Step::Write(m, time, value) => {
                    // Another field with a similar name, which must not be counted.
                    let fields = format!("vv=0,v={value}");
                    let written = host.call("write", &[NAMES[usize::from(m)], &text(time), &fields]);
                    prop_assert_eq!(written.is_ok(), start + time + retain > now);
                    points.extend(written.ok().map(|_| (usize::from(m), start + time, fields)));
                }
                Step::Query(m, from, to, limit) => {
                    let name = NAMES[usize::from(m)];
                    let count = limit.map_or("all".to_owned(), |limit| limit.to_string());
                    let expected = between(&points, m, from, to).into_iter();
                    let expected = expected.take(limit.map_or(usize::MAX, usize::from));
                    let expected = expected.map(|(_, time, fields)| format!("{name} {time}000000000 {fields}"));
                    prop_assert_eq!(host.call("query", &[name, &text(from), &text(to), &count]), lines(expected.collect()));
                }
                Step::Summarize(m, from, to, interval) => {
                    let name = NAMES[usize::from(m)];
                    let values: Vec<_> = between(&points, m, from, to)
                        .into_iter()
                        .map(|(_, time, fields)| (time, fields[7..].parse().unwrap()))
                        .collect();
                    let expected = summarize(&values, interval);
                    let expected = expected.into_iter().map(|line| format!("{name} {line}"));
                    let interval = format!("{interval}s");
                    let got = host.call("summarize", &[name, "v", &text(from), &text(to), &interval]);
                    prop_assert_eq!(got, lines(expected.collect()));
                }
                Step::Retain(minutes) => {
                    retain = 60 * minutes + 30;
                    host.call("retain", &[&format!("{retain}s")]).unwrap();
                }
                Step::Wait(minutes) => {
                    now += 60 * minutes;
                    let target = now * 1_000_000_000;
                    host.advance(Duration::from_nanos(target - host.now()));
                    points.retain(|point| point.1 + retain > now);
                }
            }
            let named = points.iter().map(|point| point.0).collect::<BTreeSet<_>>().into_iter();
            let named = named.map(|place| NAMES[place].to_owned()).collect();
            prop_assert_eq!(host.call("measurements", &[]), lines(named));
        }
    }
}
