//! The outbox: its requests beside plain writes, the time until the first attempt, and what a backlog costs. Also the
//! cost of a call between plugins.

mod cluster;
pub(crate) mod nested;

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use serde::Serialize;

use self::cluster::Cluster;
use self::nested::Nested;
use crate::channel::Protocol;
use crate::options::{Options, Timing};
use crate::paths::sub;
use crate::progress::say;
use crate::shape::Shape;
use crate::system::hostd::Binaries;
use crate::turns::{Delay, Latencies, Rounds};

/// Of one load in one round, unless the options say otherwise.
const TIMING: Timing = Timing {
    warmup: Duration::from_millis(200),
    duration: Duration::from_secs(1),
};

/// How long the idle clusters are watched.
const IDLE: Duration = Duration::from_secs(3);

/// What a cluster holds while it is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Holding {
    Nothing,
    /// Requests for an endpoint that answers 503.
    Backlog,
    /// As many rows of kv, of about the same size.
    Rows,
}

/// The results.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Outbox {
    /// Requests of the backlog, and rows of its control.
    pub(crate) backlog: u64,
    /// The cluster that holds nothing comes first.
    pub(crate) speeds: Vec<Speed>,
    pub(crate) memory: Vec<Resident>,
    /// From writes to the arrival of their requests, with one client and with many.
    pub(crate) first_attempts: [(Shape, Delay); 2],
    /// Requests that the quick endpoint got, and whose handlers ran.
    pub(crate) delivered: u64,
    /// Attempts that repeated one of these.
    pub(crate) repeated: u64,
    pub(crate) idle_seconds: f64,
    /// Log entries in that time, without a backlog and with one.
    pub(crate) idle_entries: [u64; 2],
    pub(crate) nested: Nested,
}

/// Plain writes and requests for the quick endpoint, of one cluster.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Speed {
    pub(crate) holding: Holding,
    pub(crate) protocol: Protocol,
    pub(crate) writes: Rounds,
    pub(crate) requests: Rounds,
}

/// The memory of a cluster's nodes, the leader first.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Resident {
    pub(crate) holding: Holding,
    pub(crate) empty_mib: Vec<f64>,
    pub(crate) filled_mib: Vec<f64>,
}

/// Starts the clusters in `dir`, and measures them in turns.
pub(crate) async fn run(options: &Options, binaries: &Binaries, dir: &Path) -> Result<Outbox> {
    let (rounds, timing) = options.short_rounds(TIMING);
    say("calls between plugins");
    let nested = nested::run(binaries, &sub(dir, "nested")?, rounds, timing).await?;

    let backlog = options.backlog();
    say(&format!("a backlog of {backlog}, and as many rows"));
    let start = async |name, holding| {
        let cluster = Cluster::start(binaries, &sub(dir, name)?).await?;
        let memory = cluster.fill(holding, backlog).await?;
        anyhow::Ok((cluster, memory))
    };
    let (mut empty, _) = start("empty", Holding::Nothing).await?;
    let ((mut behind, behind_memory), (mut control, control_memory)) = tokio::try_join!(
        start("backlog", Holding::Backlog),
        start("rows", Holding::Rows)
    )?;

    let mut speeds = [
        (Holding::Nothing, Protocol::Resp),
        (Holding::Backlog, Protocol::Resp),
        (Holding::Rows, Protocol::Resp),
        (Holding::Nothing, Protocol::Quic),
    ]
    .map(|(holding, protocol)| Speed {
        holding,
        protocol,
        writes: Rounds::default(),
        requests: Rounds::default(),
    });
    let [mut alone, mut loaded] = <[Delay<Latencies>; 2]>::default();
    for round in 1..=rounds {
        say(&format!("round {round} of {rounds}: writes and requests"));
        for speed in &mut speeds {
            let cluster = match speed.holding {
                Holding::Nothing => &mut empty,
                Holding::Backlog => &mut behind,
                Holding::Rows => &mut control,
            };
            let (clients, mut unused) = ((speed.protocol, Shape::MANY.clients), Delay::default());
            let (measured, used) = cluster.writes(clients, timing).await?;
            speed.writes.add(&measured, &used)?;
            let delay = match (speed.holding, speed.protocol) {
                (Holding::Nothing, Protocol::Resp) => &mut loaded,
                _ => &mut unused,
            };
            let (measured, used) = cluster.requests(clients, timing, delay).await?;
            speed.requests.add(&measured, &used)?;
        }
        let single = (Protocol::Resp, 1);
        empty.requests(single, timing, &mut alone).await?;
    }
    behind.check_backlog(backlog).await?;

    say("idle outboxes");
    let idle_entries = tokio::try_join!(empty.idle_entries(IDLE), behind.idle_entries(IDLE))?;
    let clusters = [&empty, &behind, &control];
    Ok(Outbox {
        backlog,
        speeds: speeds.into(),
        memory: vec![behind_memory, control_memory],
        first_attempts: [
            (Shape::SINGLE, alone.percentiles()),
            (Shape::MANY, loaded.percentiles()),
        ],
        delivered: clusters.iter().map(|cluster| cluster.delivered).sum(),
        repeated: clusters.iter().map(|cluster| cluster.repeated).sum(),
        idle_seconds: IDLE.as_secs_f64(),
        idle_entries: idle_entries.into(),
        nested,
    })
}
