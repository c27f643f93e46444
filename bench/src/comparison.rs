//! Lets systems take turns under the same loads, so that other load on the machine disturbs all of them equally.

use anyhow::{Context, Result, ensure};

use crate::cpu::{self, Meter};
use crate::load::Measured;
use crate::options::{Options, Timing};
use crate::progress::say;
use crate::report::format::count;
use crate::sample::{Rounds, Sample};

/// One load on one system, which is repeated in each round.
pub(crate) trait Case {
    /// The name of the load in the tables.
    fn load(&self) -> String;

    /// The name of the system in the tables.
    fn system(&self) -> String;

    /// Whether the tables show its ratio to another system under the same load.
    fn is_compared_with(&self, other: &Self) -> bool;

    /// Connects the clients, and [measures](measure) one round.
    async fn sample(&self, timing: Timing) -> Result<Sample>;
}

/// All rounds of one [`Case`].
#[derive(Clone, Debug)]
pub(crate) struct Series {
    pub(crate) load: String,
    pub(crate) system: String,
    pub(crate) rounds: Rounds,
}

/// The results of all cases.
#[derive(Clone, Debug)]
pub(crate) struct Comparison {
    pub(crate) series: Vec<Series>,
    /// The ratios to show, as two indexes of `series`.
    pub(crate) pairs: Vec<(usize, usize)>,
}

impl Comparison {
    /// A comparison without rounds.
    fn of<C: Case>(cases: &[C]) -> Self {
        let (mut series, mut pairs) = (Vec::new(), Vec::new());
        for (index, case) in cases.iter().enumerate() {
            let load = case.load();
            let is_pair = |other: &usize| {
                *other != index
                    && cases[*other].load() == load
                    && case.is_compared_with(&cases[*other])
            };
            pairs.extend((0..cases.len()).filter(is_pair).map(|other| (index, other)));
            series.push(Series {
                load,
                system: case.system(),
                rounds: Rounds::default(),
            });
        }
        Self { series, pairs }
    }
}

/// Runs the rounds. Each load waits until the processes `pids` of all systems have finished their work from the one before.
pub(crate) async fn run<C: Case>(
    cases: &[C],
    pids: &[u32],
    options: &Options,
) -> Result<Comparison> {
    ensure!(
        !cases.is_empty(),
        "no system of this scenario is selected and has started"
    );
    let (rounds, timing) = (options.rounds(), options.timing());
    let mut comparison = Comparison::of(cases);
    for round in 1..=rounds {
        for (case, series) in cases.iter().zip(&mut comparison.series) {
            cpu::settle(pids).await?;
            let name = format!("{} on {}", series.load, series.system);
            let sample = case.sample(timing).await.with_context(|| name.clone())?;
            let rate = count(sample.per_second);
            say(&format!("round {round} of {rounds}: {name}: {rate}/s"));
            series.rounds.0.push(sample);
        }
    }
    Ok(comparison)
}

/// Runs a load, and measures the CPU time of the processes `servers` meanwhile.
pub(crate) async fn measure(
    servers: &[u32],
    load: impl Future<Output = Result<Measured>>,
) -> Result<Sample> {
    let meter = Meter::start(servers)?;
    let measured = load.await?;
    let used = meter.stop()?;
    let each_us = |seconds: f64| seconds * 1e6 / measured.total.max(1) as f64;
    Ok(Sample {
        per_second: measured.per_second(),
        p50_us: measured.p50_us,
        p99_us: measured.p99_us,
        errors: measured.errors,
        servers_cpu_us: each_us(used.servers),
        client_cpu_us: each_us(used.own),
        // If a peer's processes are unknown, their CPU time counts as that of other processes.
        foreign_share: if servers.is_empty() {
            0.0
        } else {
            used.foreign_share
        },
        first_error: measured.first_error,
    })
}
