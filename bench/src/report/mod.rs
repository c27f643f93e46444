//! Prints the results: tables for a terminal, Markdown, or JSON for programs.

mod beside;
mod budget;
mod chart;
mod clients;
mod columns;
mod commands;
pub(crate) mod format;
mod live;
mod outbox;
mod stories;
mod table;
mod transfers;

use std::fmt::Write;

use anyhow::{Result, bail};
use serde::Serialize;

use crate::accounts::Operation;
use crate::case::{Case, Contender};
use crate::figures::Figures;
use crate::fsync::{Fsync, Latency};
use crate::machine::Machine;
use crate::sample::{Series, find};
use crate::scenario::budget::Budget;
use crate::scenario::commands::Rates;
use crate::scenario::failover::Failover;
use crate::scenario::idle::Idle;
use crate::scenario::live::Live;
use crate::scenario::log::Log;
use crate::scenario::memory::Memory;
use crate::scenario::mixed::Mixed;
use crate::scenario::outbox::Outbox;
use crate::scenario::transfer::Transfers;
use crate::shape::Shape;
use crate::system::{REDIS_CLIENTS, Work};
use crate::targets::Check;
use crate::turns::Rounds;
use format::{count, cpu, micros, seconds, times};
use table::Table;
use transfers::Grid;

/// The headings of [`figures`].
const FIGURES: [&str; 6] = [
    "per second",
    "least to most",
    "median",
    "p99",
    "CPU µs: servers",
    "client",
];

/// The headings of [`rounds_figures`].
const ROUNDS_FIGURES: [&str; 4] = ["a second", "least to most", "CPU µs: servers", "client"];

/// Everything that was measured.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Report {
    /// The command line.
    pub(crate) command: String,
    /// The machine.
    pub(crate) machine: Machine,
    /// Load averages after the run.
    pub(crate) load_after: String,
    /// The disk before the run.
    pub(crate) fsync_before: Fsync,
    /// The disk after the run.
    pub(crate) fsync_after: Fsync,
    /// Targets.
    pub(crate) checks: Vec<Check>,
    /// Transfers between accounts.
    pub(crate) transfers: Option<Transfers>,
    /// Other loads.
    pub(crate) loads: Vec<Series>,
    /// redis-benchmark's default list.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) commands: Vec<Rates>,
    /// TPC-C: the systems, for each size of the clusters.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) tpcc: Vec<Vec<Figures>>,
    /// Counts for each stage of a call.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) budget: Vec<Budget>,
    /// More and larger rows.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) growth: Vec<Figures>,
    /// Import, SQL and export.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) tables: Vec<Figures>,
    /// The wait in `hostd dev`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) edit: Vec<Figures>,
    /// Everything together.
    pub(crate) mixed: Option<Mixed>,
    /// The outbox, and calls between plugins.
    pub(crate) outbox: Option<Outbox>,
    /// Live queries.
    pub(crate) live: Option<Live>,
    /// Streams of records.
    pub(crate) log: Option<Log>,
    /// SIGKILL of the leader.
    pub(crate) failover: Option<Failover>,
    /// An idle cluster.
    pub(crate) idle: Option<Idle>,
    /// Memory.
    pub(crate) memory: Option<Memory>,
    /// How to read the figures, and what was left out.
    pub(crate) notes: Vec<String>,
}

impl Report {
    /// For a terminal.
    pub(crate) fn text(&self) -> String {
        self.render(Table::text, |title| format!("\n{title}\n"))
    }

    /// To copy from into `RESULTS.md`.
    pub(crate) fn markdown(&self) -> String {
        let body = self.render(Table::markdown, |title| format!("\n## {title}\n\n"));
        format!("`{}`\n{body}", self.command)
    }

    /// The chart of the transfers as SVG, if they ran.
    pub(crate) fn chart(&self) -> Option<String> {
        let Machine { cpus, cpu, .. } = &self.machine;
        let machine = format!("All servers and clients share {cpus} CPUs ({cpu}).");
        Some(chart::draw(self.transfers.as_ref()?, &machine))
    }

    /// Fails if a system has lost or made money.
    pub(crate) fn check_sums(&self) -> Result<()> {
        let mut sums = self.transfers.iter().flat_map(|transfers| &transfers.sums);
        match sums.find(|sum| !sum.is_right()) {
            Some(sum) => bail!("the sum of all balances is not confirmed: {}", sum.of),
            None => Ok(()),
        }
    }

    fn render(&self, table: fn(&Table) -> String, title: fn(&str) -> String) -> String {
        let mut text = String::new();
        let mut section = |name: &str, body: Table| {
            if !body.is_empty() {
                let _ = writeln!(text, "{}{}", title(name), table(&body).trim_end());
            }
        };
        if let Some(results) = &self.transfers {
            for (name, operation) in [
                ("Transfers", Operation::Transfer),
                ("Reads of a balance", Operation::Balance),
            ] {
                let grid = Grid::new(results, operation);
                section(name, grid.rates());
                section(&format!("{name}: ratios"), grid.ratios());
                section(&format!("{name}: latency and CPU time"), grid.details());
            }
            section("Transfers: sum of all balances", transfers::sums(results));
        }
        section("Beside others", beside::table(&self.loads));
        section("Clients", clients::table(&self.loads));
        section("Redis's commands", commands::table(&self.commands));
        for systems in &self.tpcc {
            section("TPC-C", columns::table(systems));
        }
        section("Budget", budget::table(&self.budget));
        section("Growth", columns::table(&self.growth));
        section("Data tools", columns::table(&self.tables));
        section("An edit in hostd dev", columns::table(&self.edit));
        if let Some(mixed) = &self.mixed {
            section("Everything together", stories::mixed(mixed));
            section("The same, interval by interval", stories::intervals(mixed));
        }
        if let Some(results) = &self.outbox {
            section("Outbox", outbox::speeds(results));
            section("Outbox: first attempt", outbox::first_attempts(results));
            section("Outbox: memory", outbox::memory(results));
            section("Calls between plugins", outbox::nested(&results.nested));
        }
        if let Some(results) = &self.live {
            section("Live queries", live::touching(results));
            section("Writes that touch no query", live::missing(results));
        }
        section("Targets", self.targets());
        section("Loads", self.loads());
        section("One by one", self.stories());
        section("Machine", self.machine());
        let _ = write!(text, "{}", title("Notes"));
        for note in &self.notes {
            let _ = writeln!(text, "- {note}");
        }
        text
    }

    fn targets(&self) -> Table {
        let mut table = Table::new(1, ["what", "target", "measured", "verdict"]);
        for check in &self.checks {
            table.row(vec![
                check.what.clone(),
                check.target.clone(),
                check.measured.clone(),
                if check.ok { "ok" } else { "missed" }.to_owned(),
            ]);
        }
        table
    }

    fn loads(&self) -> Table {
        let header = ["load", "system"].into_iter().chain(FIGURES);
        let mut table = Table::new(2, header.chain(["hostd is"]));
        for series in &self.loads {
            let system = match series.connections {
                Some(connections) if series.case.shape.clients > 1 => {
                    let plural = if connections == 1 { "" } else { "s" };
                    let name = series.case.contender.name();
                    format!("{name}, {connections} connection{plural}")
                }
                _ => series.case.contender.name(),
            };
            let load = format!("{} {}", series.case.work.name(), series.case.shape);
            let mut cells = vec![load, system];
            cells.extend(figures(series));
            cells.push(self.hostd_is(series).map_or_else(String::new, times));
            table.row(cells);
        }
        table
    }

    /// hostd's requests per second, divided by another system's under the same load.
    fn hostd_is(&self, other: &Series) -> Option<f64> {
        let Case {
            work,
            shape,
            contender,
        } = other.case;
        let like = match (contender, work) {
            (
                Contender::Hostd
                | Contender::HostdResp
                | Contender::HostdRespAlone
                | Contender::Client(_),
                _,
            )
            | (_, Work::Incr) => return None,
            (Contender::Redis, _) if shape.clients == REDIS_CLIENTS => {
                Shape::new(Shape::MANY.clients, shape.in_flight)
            }
            _ => shape,
        };
        let own = match contender {
            Contender::EtcdApart => Contender::HostdApart,
            _ => Contender::Hostd,
        };
        Some(find(&self.loads, work, like, own)?.ratio(other))
    }

    fn stories(&self) -> Table {
        let mut table = Table::new(1, ["what", "measured"]);
        let mut row = |what: &str, measured: String| table.row(vec![what.to_owned(), measured]);
        if let Some(log) = &self.log {
            let records = count(log.records as f64);
            row(
                &format!("{records} records of 200 bytes appended to one stream, one a call"),
                format!("{}/s", count(log.appended_per_second)),
            );
            row(
                "the same read back, in order, by one reader",
                format!("{}/s", count(log.read_per_second)),
            );
        }
        if let Some(failover) = &self.failover {
            row(
                "SIGKILL of the leader to the next acknowledged write, median",
                format!(
                    "{} of {}",
                    seconds(failover.median()),
                    list(&failover.seconds, seconds)
                ),
            );
            row(
                "the same until each of 16 clients has one",
                list(&failover.everybody_seconds, seconds),
            );
        }
        if let Some(idle) = &self.idle {
            let percent = |percent: f64| format!("{percent:.2} %");
            row(
                "idle, CPU of each node",
                format!(
                    "{} over {}",
                    list(&idle.cpu_percent_each, percent),
                    seconds(idle.seconds)
                ),
            );
        }
        if let Some(memory) = &self.memory {
            let mib = |mib: f64| format!("{mib:.0}");
            row(
                "memory after each tenth of the writes",
                format!("{} MiB", list(&memory.series_mib, mib)),
            );
            row(
                "memory at rest after them, and its peak",
                format!("{:.0} MiB, {:.0} MiB", memory.after_mib, memory.peak_mib),
            );
        }
        table
    }

    fn machine(&self) -> Table {
        let machine = &self.machine;
        let mut table = Table::new(2, ["", ""]);
        let mut row = |what: &str, is: String| table.row(vec![what.to_owned(), is]);
        row(
            "machine",
            format!(
                "{} CPUs ({}), {:.0} GiB, Linux {}, {}",
                machine.cpus, machine.cpu, machine.memory_gib, machine.kernel, machine.filesystem
            ),
        );
        row(
            "load average before, after",
            format!("{}, {}", machine.load_before, self.load_after),
        );
        let latency = |latency: Latency| {
            let Latency { p50_us, p99_us } = latency;
            format!("{} (p99 {})", micros(p50_us), micros(p99_us))
        };
        let both = |get: fn(&Fsync) -> Latency| {
            let (before, after) = (get(&self.fsync_before), get(&self.fsync_after));
            format!("{}, {}", latency(before), latency(after))
        };
        row(
            "the disk's own fsync: 4 KiB into a pre-sized file, before, after",
            both(|fsync| fsync.presized),
        );
        row(
            "4 KiB at the end of a growing file, before, after",
            both(|fsync| fsync.growing),
        );
        table
    }
}

/// What every table of loads shows of one.
fn figures(series: &Series) -> [String; FIGURES.len()] {
    let (least, most) = series.range();
    [
        count(series.median(|sample| sample.per_second)),
        format!("{} – {}", count(least), count(most)),
        micros(series.median(|sample| sample.p50_us)),
        micros(series.median(|sample| sample.p99_us)),
        cpu(&series.servers_cpu_us()),
        format!("{:.1}", series.median(|sample| sample.client_cpu_us)),
    ]
}

/// What a table shows of a load on hostd alone.
fn rounds_figures(rounds: &Rounds) -> [String; ROUNDS_FIGURES.len()] {
    let rates = || rounds.0.iter().map(|sample| sample.per_second);
    let (least, most) = (
        rates().fold(f64::INFINITY, f64::min),
        rates().fold(0.0, f64::max),
    );
    let servers = rounds.0.first().map_or(0, |it| it.servers_cpu_us.len());
    let servers = (0..servers).map(|server| rounds.median(|it| it.servers_cpu_us[server]));
    [
        count(rounds.median(|sample| sample.per_second)),
        format!("{} – {}", count(least), count(most)),
        cpu(&servers.collect::<Vec<_>>()),
        format!("{:.1}", rounds.median(|sample| sample.client_cpu_us)),
    ]
}

fn list(values: &[f64], format: fn(f64) -> String) -> String {
    let values: Vec<String> = values.iter().map(|value| format(*value)).collect();
    values.join(", ")
}
