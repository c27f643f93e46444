//! Every test of redis-benchmark's default list, on Redis, on one hostd node and on the leader of three.
//!
//! The tests depend on each other: LPOP takes what LPUSH has added. So they run in redis-benchmark's order, and every system
//! gets the same number of requests, not the same time.

use serde::Serialize;

use crate::case::Contender;
use crate::median::median;
use crate::options::{Options, Timing};
use crate::progress::say;
use crate::report::format::count;
use crate::shape::Shape;
use crate::system::REDIS_CLIENTS;
use crate::systems::Systems;

/// What redis-benchmark 7.0 runs without `-t`, in its order.
const TESTS: [&str; 19] = [
    "PING_INLINE",
    "PING_MBULK",
    "SET",
    "GET",
    "INCR",
    "LPUSH",
    "RPUSH",
    "LPOP",
    "RPOP",
    "SADD",
    "HSET",
    "SPOP",
    "ZADD",
    "ZPOPMIN",
    "LRANGE_100",
    "LRANGE_300",
    "LRANGE_500",
    "LRANGE_600",
    "MSET",
];

/// redis-benchmark's default, and the same with pipelines.
const SHAPES: [Shape; 2] = [Shape::new(REDIS_CLIENTS, 1), Shape::new(REDIS_CLIENTS, 16)];

const CONTENDERS: [Contender; 3] = [
    Contender::Redis,
    Contender::HostdRespAlone,
    Contender::HostdResp,
];

/// All rounds of one test on one system.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Rates {
    /// redis-benchmark's name of the test.
    pub(crate) test: &'static str,
    /// The number of clients, and of requests that each has in flight.
    pub(crate) shape: Shape,
    /// The system under load.
    pub(crate) contender: Contender,
    /// Requests a second in each round; `None` where the test failed.
    pub(crate) per_second: Vec<Option<f64>>,
}

impl Rates {
    /// The median over the rounds; `None` if one of them failed.
    pub(crate) fn median(&self) -> Option<f64> {
        let rates: Option<Vec<f64>> = self.per_second.iter().copied().collect();
        rates.map(median)
    }

    /// These rates, divided by the other's: the median of each round's ratio.
    pub(crate) fn ratio(&self, other: &Rates) -> Option<f64> {
        let rounds = self.per_second.iter().zip(&other.per_second);
        let ratios: Option<Vec<f64>> = rounds
            .map(|(own, other)| Some((*own)? / (*other)?))
            .collect();
        ratios.map(median)
    }
}

/// Runs the rounds. A test that fails gets a note and no figure, and the others go on.
pub(crate) async fn run(
    systems: &Systems,
    options: &Options,
    notes: &mut Vec<String>,
) -> Vec<Rates> {
    let mut all = Vec::new();
    for shape in SHAPES.into_iter().filter(|it| options.wants_shape(*it)) {
        for test in TESTS {
            let running = CONTENDERS.into_iter().filter(|it| systems.has(*it));
            all.extend(running.map(|contender| Rates {
                test,
                shape,
                contender,
                per_second: Vec::new(),
            }));
        }
    }
    let rounds = options.rounds();
    for round in 1..=rounds {
        for rates in &mut all {
            let (test, shape, contender) = (rates.test, rates.shape, rates.contender);
            let name = format!("{test} {shape} on {}", contender.name());
            let requests = requests(test, shape, options.timing());
            let rate = systems.rate(contender, test, shape, requests).await;
            let result = match &rate {
                Ok(rate) => format!("{}/s", count(*rate)),
                Err(error) => {
                    notes.push(format!("{name} failed in round {round}: {error:#}"));
                    format!("{error:#}")
                }
            };
            say(&format!("round {round} of {rounds}: {name}: {result}"));
            rates.per_second.push(rate.ok());
        }
    }
    all
}

/// The number of requests: at most about as many as a system answers in the time of `timing`.
fn requests(test: &str, shape: Shape, timing: Timing) -> u64 {
    let per_second = if test.starts_with("LRANGE") {
        2_000.0
    } else if shape.in_flight > 1 {
        40_000.0
    } else {
        10_000.0
    };
    // Before an LRANGE test, redis-benchmark pushes as many elements as there are requests. The longest range needs 600.
    ((per_second * timing.duration.as_secs_f64()) as u64).max(1_000)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_shortest_run_has_enough_elements_for_each_range_and_each_pop() {
        let timing = Timing {
            warmup: Duration::ZERO,
            duration: Duration::from_millis(1),
        };
        for shape in SHAPES {
            assert!(requests("LRANGE_600", shape, timing) >= 600);
            assert!(requests("LPUSH", shape, timing) >= requests("LPOP", shape, timing));
        }
    }
}
