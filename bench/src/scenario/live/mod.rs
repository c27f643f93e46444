//! Live queries on one node: the time from a write to its subscribers, and what subscribers cost the node.
//!
//! Two nodes, each a cluster of its own, take turns: one without subscribers, and one with many.

mod node;
mod subscribers;

use std::path::Path;

use anyhow::{Result, ensure};

use self::node::Node;
use self::subscribers::Audience;
use crate::figures::Figures;
use crate::load::quantile;
use crate::options::Options;
use crate::paths::sub;
use crate::progress::say;
use crate::report::Report;
use crate::system::hostd::Binaries;

/// The fixed rate of the writes, which each affect one query.
const WRITES_PER_SECOND: u32 = 1_000;

/// Subscribers of each query.
const SHARING: usize = 10;

/// The writes of all rounds on one node.
#[derive(Default)]
struct Writes {
    seconds: f64,
    node_cpu_seconds: f64,
    /// From sending a write to its reply.
    replies_us: Vec<u32>,
    /// From sending a write to each of its subscribers.
    deliveries_us: Vec<u32>,
}

impl Writes {
    /// Fails unless each write has reached so many subscribers.
    fn figures(self, title: String, subscribers: usize) -> Result<Figures> {
        let (written, reached) = (self.replies_us.len(), self.deliveries_us.len());
        ensure!(
            reached == written * subscribers,
            "{written} writes with {subscribers} subscribers each have reached {reached}"
        );
        let mut figures = Figures::new(title);
        figures.add("writes a second", written as f64 / self.seconds);
        for (name, mut times_us) in [
            ("its reply", self.replies_us),
            ("its subscribers", self.deliveries_us),
        ] {
            times_us.sort_unstable();
            if !times_us.is_empty() {
                figures.add(
                    format!("from a write to {name}: median, µs"),
                    quantile(&times_us, 0.5),
                );
                figures.add(
                    format!("from a write to {name}: p99, µs"),
                    quantile(&times_us, 0.99),
                );
            }
        }
        figures.add(
            "the node's CPU, % of a core",
            100.0 * self.node_cpu_seconds / self.seconds,
        );
        Ok(figures)
    }
}

/// Starts the nodes in `dir`, and measures them in turns.
pub(crate) async fn run(
    options: &Options,
    binaries: &Binaries,
    dir: &Path,
    report: &mut Report,
) -> Result<()> {
    let (rounds, timing) = (options.rounds(), options.timing());
    let queries = options.subscribers().div_ceil(SHARING);
    let subscribers = queries * SHARING;
    let mut audience = Audience::new(subscribers)?;
    let mut none = Node::start(binaries, &sub(dir, "none")?, queries).await?;
    let mut many = Node::start(binaries, &sub(dir, "many")?, queries).await?;

    // The first half may use memory that the node has freed before.
    let first_kib = many.subscribe(&mut audience, subscribers / 2).await?;
    let second_kib = many.subscribe(&mut audience, subscribers / 2).await?;

    let [mut alone, mut subscribed] = <[Writes; 2]>::default();
    for round in 1..=rounds {
        say(&format!("round {round} of {rounds}: live queries"));
        none.measure(timing, &mut alone).await?;
        many.measure(timing, &mut subscribed).await?;
    }
    let alone = alone.figures("no subscribers".to_owned(), 0)?;
    let mut subscribed = subscribed.figures(
        format!("{subscribers} subscribers of {queries} queries"),
        SHARING,
    )?;
    subscribed.add(
        "memory of an idle subscriber, KiB",
        first_kib.max(second_kib),
    );
    report.columns("Live queries", &[alone, subscribed]);
    report.note(
        "Each subscriber has a WebSocket without TLS. Percentiles are over all rounds. Memory is the node's, without the kernel's. After \
         each round, every subscriber had the true value, and none had gone back.",
    );
    Ok(())
}
