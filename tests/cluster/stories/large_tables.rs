//! Queries and a new index on a large table. `HOSTD_STORY_ROWS` sets the number of rows.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hostd_client::{Client, Reply};

use crate::live_plugins::fixture;
use crate::support::http::get;
use crate::support::{connect, runtime, story_with};

/// Enough that a tenth of them has a full page for each of the hundred customers.
const ROWS: u64 = 20_000;

/// Rows that one command places.
const BATCH: u64 = 2_000;

const QUERIES: u64 = 200;

fn fuel(address: &str) -> Result<u64> {
    let metrics = get(address, "/metrics")?.text();
    let mut lines = metrics.lines();
    let fuel =
        lines.find_map(|line| line.strip_prefix("hostd_plugin_fuel_total{plugin=\"orders\"} "));
    Ok(fuel.context("there is no metric of fuel")?.parse()?)
}

/// The fuel and the median time of a query for the newest 20 orders of a customer.
async fn query_cost(client: &Client, address: &str) -> Result<(u64, Duration)> {
    let (before, mut times) = (fuel(address)?, Vec::new());
    for number in 0..QUERIES {
        let began = Instant::now();
        let orders = client
            .call("orders-of", [format!("c{}", number % 100)])
            .await?;
        times.push(began.elapsed());
        ensure!(
            matches!(&orders, Reply::Array(all) if all.len() == 20),
            "{orders:?}"
        );
    }
    times.sort_unstable();
    Ok(((fuel(address)? - before) / QUERIES, times[times.len() / 2]))
}

#[test]
fn a_query_costs_what_it_returns_and_writes_go_on_while_indexes_are_filled() {
    story_with(&["orders"], 1, |cluster| {
        let rows = std::env::var("HOSTD_STORY_ROWS").map_or(Ok(ROWS), |rows| rows.parse())?;
        let (address, runtime) = (cluster.address(1)?, runtime()?);
        let client = runtime.block_on(connect(cluster))?;
        let (mut placed, mut fuels) = (0, Vec::new());
        for size in [rows / 10, rows] {
            while placed < size {
                runtime.block_on(client.call("place-many", [BATCH.to_string()]))?;
                placed += BATCH;
            }
            let (fuel, time) = runtime.block_on(query_cost(&client, &address))?;
            println!("{placed} rows: a query of 20 takes {fuel} fuel and {time:?}");
            fuels.push(fuel);
        }
        // Larger ids are a byte longer.
        ensure!(fuels[1] < fuels[0] + fuels[0] / 10, "{fuels:?}");

        let began = Instant::now();
        let next = fixture("orders-next")?;
        let upgrade = ["plugin", "upgrade", "--no-wait", &next.to_string_lossy()];
        cluster.hostctl().timeout("2m").ok(upgrade)?;
        let (mut writes, mut longest) = (0, Duration::ZERO);
        runtime.block_on(async {
            while client.plugins().await?.0[0].migration.is_some() {
                let began = Instant::now();
                writes += 1;
                client
                    .call("pay", [(1 + writes * 7_919 % placed).to_string()])
                    .await?;
                longest = longest.max(began.elapsed());
            }
            anyhow::Ok(())
        })?;
        println!(
            "two indexes were filled in {:?}, beside {writes} writes of at most {longest:?}; most memory {} MiB",
            began.elapsed(),
            cluster
                .nodes()
                .next()
                .context("no node")?
                .peak_memory_kib()?
                >> 10
        );
        let plugin = runtime.block_on(client.plugins())?.0.remove(0);
        // Each row has three entries, and one key holds the last id.
        ensure!(
            plugin.failed.is_none() && plugin.keys == 4 * placed + 1,
            "{plugin:?}"
        );
        Ok(())
    });
}
