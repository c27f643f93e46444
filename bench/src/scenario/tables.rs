//! Measures the data tools beside PostgreSQL, in turns: import against `COPY`, `GROUP BY`, and export. The table has two indexes.

use std::fs::{self, File};
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::process::Command;
use tokio::time::{Instant, sleep};

use crate::figures::{Figures, mib};
use crate::median::median;
use crate::options::Options;
use crate::random::Random;
use crate::system::hostd::{Binaries, Hostd};
use crate::system::postgres::Postgres;
use crate::{paths, usage};

/// As in the plugin `sales`.
const TABLE: &str = "CREATE TABLE orders (id text PRIMARY KEY, customer text NOT NULL, product text NOT NULL, \
    placed bigint NOT NULL, cents integer NOT NULL, note bytea NOT NULL); \
    CREATE INDEX ON orders (customer, placed); CREATE INDEX ON orders (product, placed)";
const QUERY: &str =
    "SELECT product, count(*), sum(cents) FROM orders GROUP BY product ORDER BY product";

/// The medians of hostd and of PostgreSQL. Each round has new servers.
pub(crate) async fn run(
    options: &Options,
    binaries: &Binaries,
    dir: &Path,
) -> Result<Vec<Figures>> {
    let file = std::path::absolute(dir.join("orders.csv"))?;
    write_orders(&file, options.table_rows)?;
    let file = file.to_string_lossy();
    let mut rounds = Vec::new();
    for _ in 0..options.few_rounds() {
        let round = std::path::absolute(paths::sub(dir, "round")?)?;
        let (ours, groups) = hostd(binaries, &paths::sub(&round, "hostd")?, &file).await?;
        let (theirs, expected) = postgres(&paths::sub(&round, "postgres")?, &file).await?;
        ensure!(
            groups
                .lines()
                .skip(1)
                .eq(expected.replace('|', ",").lines()),
            "hostd and PostgreSQL have other groups"
        );
        rounds.push([ours, theirs]);
        fs::remove_dir_all(round)?;
    }
    let medians = |system: usize| {
        let first = &rounds[0][system];
        let of = |name: &str| median(rounds.iter().filter_map(|round| round[system].get(name)));
        Figures {
            title: format!("{}, {} rows", first.title, options.table_rows),
            values: first
                .values
                .iter()
                .map(|(name, _)| (name.clone(), of(name)))
                .collect(),
        }
    };
    Ok(vec![medians(0), medians(1)])
}

/// Ascending keys, as an export has them, and random values in both indexes.
fn write_orders(file: &Path, rows: u64) -> Result<()> {
    let (mut out, mut random) = (BufWriter::new(File::create(file)?), Random::new(1));
    writeln!(out, "id,customer,product,placed,cents,note")?;
    for id in 0..rows {
        let [customer, product, cents] =
            [rows.div_ceil(10), 1_000, 100_000].map(|it| random.below(it));
        let (placed, note) = (1_700_000_000 + id, random.text(b'a'..=b'z', 16));
        writeln!(
            out,
            "o{id:09},c{customer},p{product},{placed},{cents},{note}"
        )?;
    }
    Ok(out.flush()?)
}

async fn hostd(binaries: &Binaries, dir: &Path, file: &str) -> Result<(Figures, String)> {
    let hostd = Hostd::start(&binaries.with_only("sales-bench")?, dir, 1).await?;
    let (address, pids) = hostd.leader_first().await?;
    let mut figures = Figures::new("hostd");
    let mut measure = async |name: &str, words: &[&str]| {
        let mut hostctl = Command::new(binaries.hostctl());
        hostctl
            .args(["-s", &address.to_string(), "--pki"])
            .arg(hostd.pki())
            .args(words);
        usage::when_idle(&pids).await?;
        let begun = Instant::now();
        let (printed, peak_bytes) = watch(&mut hostctl).await?;
        figures.add(format!("{name}, ms"), begun.elapsed().as_secs_f64() * 1e3);
        figures.add(
            format!("{name}: peak memory of hostctl, MiB"),
            mib(peak_bytes),
        );
        anyhow::Ok(printed)
    };
    measure("import", &["table", "import", "sales", "orders", file]).await?;
    let groups = measure(
        "GROUP BY",
        &["sql", "-o", "csv", &QUERY.replace("orders", "sales.orders")],
    )
    .await?;
    measure(
        "export",
        &[
            "table",
            "export",
            "sales",
            "orders",
            "--to",
            &dir.join("out.csv").to_string_lossy(),
        ],
    )
    .await?;
    Ok((figures, groups))
}

/// Runs hostctl. Returns its output and its peak memory.
async fn watch(hostctl: &mut Command) -> Result<(String, u64)> {
    let child = hostctl
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .context("run the hostctl beside hostd")?;
    let (pid, mut peak_bytes) = (child.id().unwrap_or_default(), 0);
    let mut ended = std::pin::pin!(child.wait_with_output());
    let output = loop {
        tokio::select! {
            output = &mut ended => break output?,
            () = sleep(Duration::from_millis(20)) => peak_bytes = peak_bytes.max(usage::take_peak_bytes(pid)),
        }
    };
    ensure!(
        output.status.success(),
        "hostctl ended with {}",
        output.status
    );
    Ok((String::from_utf8(output.stdout)?, peak_bytes))
}

async fn postgres(dir: &Path, file: &str) -> Result<(Figures, String)> {
    let postgres = Postgres::start_empty(dir, Vec::new()).await?;
    postgres.sql(TABLE).await?;
    let mut figures = Figures::new("PostgreSQL");
    let mut measure = async |name: &str, sql: &str| {
        let begun = Instant::now();
        let printed = postgres.sql(sql).await?;
        figures.add(format!("{name}, ms"), begun.elapsed().as_secs_f64() * 1e3);
        anyhow::Ok(printed)
    };
    measure("import", &format!("COPY orders FROM $${file}$$ CSV HEADER")).await?;
    postgres.sql("VACUUM ANALYZE orders").await?;
    let groups = measure("GROUP BY", QUERY).await?;
    measure(
        "export",
        &format!("COPY orders TO $${}/out.csv$$ CSV HEADER", dir.display()),
    )
    .await?;
    Ok((figures, groups))
}
