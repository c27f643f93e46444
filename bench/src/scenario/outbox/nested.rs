//! The CPU time of `ticket.ticket` when a plugin calls it, and when a client does.
//!
//! The client's call is as cheap as it can be: in pipelines, without TLS, and on one node. The calling plugin is the
//! fixture `caller`, whose command makes as many calls as its arguments say.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::Serialize;

use crate::cpu::{self, Meter};
use crate::load::{self, Measured};
use crate::median::median;
use crate::options::Timing;
use crate::sample::Sample;
use crate::shape::Shape;
use crate::system::hostd::{Binaries, Hostd};
use crate::system::resp::{self, Connection};
use crate::turns::Rounds;

/// The shape of all loads.
pub(crate) const SHAPE: Shape = Shape::PIPELINED;

/// Nested calls in one command.
const CALLS: [u64; 3] = [0, 1, 20];

/// The results.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Nested {
    /// Clients call `ticket`.
    pub(crate) direct: Rounds,
    /// Clients call a command that calls it so many times. The first makes no call.
    pub(crate) commands: [(u64, Rounds); CALLS.len()],
}

impl Nested {
    /// What each call adds to a command of [`Nested::commands`], in each round.
    fn added<'a>(
        &'a self,
        (calls, rounds): &'a (u64, Rounds),
        get: fn(&Sample) -> f64,
    ) -> impl Iterator<Item = f64> + 'a {
        let both = rounds.0.iter().zip(&self.commands[0].1.0);
        both.map(move |(with, without)| (get(with) - get(without)) / *calls as f64)
    }

    /// What each call adds to a command: the median, and that of its ratios to a client's call.
    pub(crate) fn cost(&self, command: &(u64, Rounds), get: fn(&Sample) -> f64) -> (f64, f64) {
        let beside = self.added(command, get).zip(&self.direct.0);
        let ratios = beside.map(|(added, direct)| added / get(direct));
        (median(self.added(command, get)), median(ratios))
    }
}

/// Starts a node in `dir`, and measures the loads in turns.
pub(super) async fn run(
    binaries: &Binaries,
    dir: &Path,
    rounds: usize,
    timing: Timing,
) -> Result<Nested> {
    let node = Hostd::start(&binaries.with(&["ticket", "caller"])?, dir, 1).await?;
    let (address, pids) = node.leader_first().await?;
    let mut nested = Nested {
        direct: Rounds::default(),
        commands: CALLS.map(|calls| (calls, Rounds::default())),
    };
    let mut tickets = 0;
    let mut measure = async |command: &str, calls: u64, rounds: &mut Rounds| {
        let mut load = async |timing| {
            let clients = resp::repeaters(address, command, SHAPE.clients).await?;
            let measured: Measured = load::run_pipelines(clients, SHAPE.in_flight, timing).await?;
            tickets += calls * measured.total;
            anyhow::Ok(measured)
        };
        cpu::settle(&pids).await?;
        load(timing.only_warmup()).await?;
        let meter = Meter::start(&pids)?;
        let measured = load(timing.without_warmup()).await?;
        rounds.add(&measured, &meter.stop()?)
    };
    for _ in 0..rounds {
        measure("ticket", 1, &mut nested.direct).await?;
        for (calls, rounds) in &mut nested.commands {
            let command = format!("relay-x.run repeat {calls} [ call ticket.ticket [ ] ]");
            measure(&command, *calls, rounds).await?;
        }
    }
    let next = Connection::open(address).await?.ask(&[b"ticket"]).await?;
    let taken = next.number().context("ticket answered no number")? - 1;
    ensure!(
        u64::try_from(taken) == Ok(tickets),
        "{taken} tickets were taken by {tickets} calls"
    );
    Ok(nested)
}
