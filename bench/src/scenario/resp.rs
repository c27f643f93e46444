//! SET and GET from redis-benchmark, on the plugin kv and on Redis.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::Result;

use crate::comparison::{self, Case};
use crate::options::{Options, System, Timing, given_or};
use crate::paths::sub;
use crate::report::Report;
use crate::sample::Sample;
use crate::shape::Shape;
use crate::system::hostd::{Binaries, Hostd};
use crate::system::redis::Redis;
use crate::system::redis_benchmark::Benchmark;
use crate::system::{Rows, resp};

/// redis-benchmark's own number of clients, which wait or pipeline.
const SHAPES: [Shape; 2] = [Shape::new(50, 1), Shape::new(50, 16)];

/// Starts all systems in `dir`, and lets them take turns.
pub(crate) async fn run(
    options: &Options,
    binaries: Option<&Binaries>,
    dir: &Path,
    report: &mut Report,
) -> Result<()> {
    let (mut clusters, mut servers, mut redis) = (Vec::new(), Vec::new(), None);
    for &nodes in &options.nodes {
        if let Some(binaries) = binaries {
            let hostd = Hostd::start(
                &binaries.with_only("kv")?,
                &sub(dir, &format!("hostd-{nodes}"))?,
                nodes,
            )
            .await?;
            servers.push((Hostd::name(nodes), hostd.leader_first().await?));
            clusters.push(hostd);
        }
    }
    if options.includes(System::Redis) {
        redis = report.kept(Redis::start(&sub(dir, "redis")?).await, Redis::NAME);
    }
    if let Some(redis) = &redis {
        report.note(redis.note());
        servers.push((Redis::NAME, (redis.address, redis.pids())));
    }
    let (mut cases, mut all) = (Vec::new(), Vec::new());
    for (_, (address, pids)) in &servers {
        resp::fill(*address, Rows::USUAL).await?;
        all.extend(pids);
    }
    for &shape in given_or(&options.shapes, &SHAPES) {
        for test in ["set", "get"] {
            for (name, (address, pids)) in &servers {
                let benchmark = Benchmark::find(test, shape)?;
                cases.push(Load {
                    benchmark,
                    name,
                    address: *address,
                    pids,
                });
            }
        }
    }
    report.comparison(
        "SET and GET",
        &comparison::run(&cases, &all, options).await?,
    );
    Ok(())
}

struct Load<'a> {
    benchmark: Benchmark,
    name: &'a str,
    address: SocketAddr,
    pids: &'a [u32],
}

impl Case for Load<'_> {
    fn load(&self) -> String {
        format!("{} {}", self.benchmark.test, self.benchmark.shape)
    }

    fn system(&self) -> String {
        self.name.to_owned()
    }

    fn is_compared_with(&self, other: &Self) -> bool {
        other.name == Redis::NAME
    }

    async fn sample(&self, timing: Timing) -> Result<Sample> {
        comparison::measure(self.pids, self.benchmark.run(self.address, timing)).await
    }
}
