//! Live queries on one node: the time from a write to its subscribers, and what subscribers cost the writers.
//!
//! Three nodes, each a cluster of its own, take turns: one without subscribers, one with few, and one with many.

mod node;
mod subscribers;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde::Serialize;

use self::node::Node;
use self::subscribers::Audience;
use crate::options::{Options, Timing};
use crate::paths::sub;
use crate::progress::say;
use crate::system::hostd::Binaries;
use crate::turns::{Delay, Latencies, Percentiles, Rounds};

/// Of one load in one round, unless the options say otherwise.
const TIMING: Timing = Timing {
    warmup: Duration::from_millis(300),
    duration: Duration::from_secs(3),
};

/// The fixed rate of the writes that touch a query.
const WRITES_PER_SECOND: u32 = 1_000;

/// Subscribers of each query.
pub(crate) const SHARING: usize = 10;

/// Subscribers of the node that has few.
pub(crate) const FEW: usize = 100;

/// The results.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Live {
    pub(crate) subscribers: usize,
    pub(crate) queries: usize,
    /// Writes at the fixed rate: without subscribers, with them, and with an expensive query beside them.
    pub(crate) alone: Touching,
    pub(crate) subscribed: Touching,
    pub(crate) with_expensive: Touching,
    /// From the expensive query's connecting to its first reply.
    pub(crate) expensive_first: Percentiles,
    /// Writes that touch no query, with [`FEW`] subscribers and with all.
    pub(crate) missing_few: Rounds,
    pub(crate) missing_many: Rounds,
    /// The node's memory for each subscriber of the first half, and of the second. The first may use memory that the node
    /// has freed before.
    pub(crate) idle_kib: [f64; 2],
}

/// Writes that touch one query each, of all rounds together.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Touching<T = Percentiles> {
    pub(crate) seconds: f64,
    pub(crate) node_cpu_seconds: f64,
    /// From sending to reply.
    pub(crate) writes: T,
    /// To each subscriber of the cheap queries.
    pub(crate) delay: Delay<T>,
    pub(crate) expensive_replies: usize,
}

impl Touching<Latencies> {
    /// Fails unless each write has reached so many subscribers.
    fn finish(self, subscribers: usize) -> Result<Touching> {
        let (writes, delay) = (self.writes.percentiles(), self.delay.percentiles());
        let (written, reached) = (writes.count, delay.from_reply.count);
        ensure!(
            reached == written * subscribers,
            "{written} writes with {subscribers} subscribers each have reached {reached}"
        );
        Ok(Touching {
            seconds: self.seconds,
            node_cpu_seconds: self.node_cpu_seconds,
            writes,
            delay,
            expensive_replies: self.expensive_replies,
        })
    }
}

/// Starts the nodes in `dir`, and measures them in turns.
pub(crate) async fn run(options: &Options, binaries: &Binaries, dir: &Path) -> Result<Live> {
    let (rounds, timing) = options.short_rounds(TIMING);
    let queries = options.subscribers().div_ceil(SHARING);
    let subscribers = queries * SHARING;
    let mut audience = Audience::new(subscribers + FEW)?;
    let mut none = Node::start(binaries, &sub(dir, "none")?, queries).await?;
    let mut few = Node::start(binaries, &sub(dir, "few")?, FEW / SHARING).await?;
    let mut many = Node::start(binaries, &sub(dir, "many")?, queries).await?;

    say(&format!("{subscribers} subscribers of {queries} queries"));
    subscribe(&mut few, &mut audience, FEW).await?;
    let idle_kib = [
        subscribe(&mut many, &mut audience, subscribers / 2).await?,
        subscribe(&mut many, &mut audience, subscribers / 2).await?,
    ];

    let [mut alone, mut subscribed, mut with_expensive] = <[Touching<Latencies>; 3]>::default();
    let (mut missing_few, mut missing_many) = (Rounds::default(), Rounds::default());
    let mut expensive_first = Latencies::default();
    for round in 1..=rounds {
        say(&format!("round {round} of {rounds}: live queries"));
        none.touch(timing, None, &mut alone).await?;
        many.touch(timing, None, &mut subscribed).await?;
        let begun = Instant::now();
        let expensive = audience.subscribe(many.address, [many.expensive_query()]);
        let expensive = expensive.await?;
        expensive_first.add(begun.elapsed());
        many.touch(timing, expensive.first(), &mut with_expensive)
            .await?;
        drop(expensive);
        few.miss(timing, &mut missing_few).await?;
        many.miss(timing, &mut missing_many).await?;
    }
    Ok(Live {
        subscribers,
        queries,
        alone: alone.finish(0)?,
        subscribed: subscribed.finish(SHARING)?,
        with_expensive: with_expensive.finish(SHARING)?,
        expensive_first: expensive_first.percentiles(),
        missing_few,
        missing_many,
        idle_kib,
    })
}

/// Adds so many subscribers of cheap queries. Returns the node's memory for each, in KiB.
async fn subscribe(node: &mut Node, audience: &mut Audience, count: usize) -> Result<f64> {
    let before = node.resident_kib().await?;
    let numbers = (node.subscribers.len()..).take(count);
    let queries: Vec<_> = numbers.map(|number| node.cheap_query(number)).collect();
    let added = audience.subscribe(node.address, queries).await?;
    node.subscribers.extend(added);
    Ok((node.resident_kib().await? - before) / count as f64)
}
