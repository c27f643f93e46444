//! `hostctl bench`: measures throughput and latency of a command in a closed loop. Each connection has a fixed number of
//! calls under way, and sends the next one when an answer comes.

mod template;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use hostd_client::{CallOptions, Client};
use hostd_protocol::CallError;
use serde::Serialize;
use tokio::task::JoinSet;

use self::template::{Random, Template};
use crate::args::{Format, Global, Read, time};
use crate::connect;
use crate::exit::Exit;
use crate::output::{self, Page};

/// Latencies above this count as this one.
const LATENCY_US_MAX: u64 = 120_000_000;

/// Interval between updates of the progress bar.
const TICK: Duration = Duration::from_millis(200);

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Placeholders in arguments:
  {i}         number of the call, from 0
  {rand}      a random number; {rand:N} is below N
  {data:N}    N random letters and digits

Examples:
  hostctl bench ticket --clients 64
  hostctl bench set key:{rand:1000} {data:64} --in-flight 16 --duration 30s
  hostctl bench get key:{rand:1000} --read stale --count 100000 -o json

Each client has its own connection and session, as in a program that uses the client library. Throughput and latency \
count only calls that succeed; errors are counted by code.")]
pub(crate) struct Bench {
    /// Name of the command
    command: String,

    /// Arguments of the command, with placeholders
    #[arg(value_name = "ARG", allow_negative_numbers = true)]
    arguments: Vec<OsString>,

    /// Number of clients, each with its own connection
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    clients: u32,

    /// Calls that each client has under way at the same time
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    in_flight: u32,

    /// How long to measure
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = time)]
    duration: Duration,

    /// Stop after N calls instead of after --duration
    #[arg(long, value_name = "N", conflicts_with = "duration")]
    count: Option<u64>,

    /// The plugin that has the command, where several have one of this name
    #[arg(long, value_name = "NAME")]
    plugin: Option<String>,

    /// How fresh a read must be
    #[arg(long, value_enum, value_name = "HOW", default_value = "linearizable")]
    read: Read,
}

/// Settings and counters that all loops share.
struct Load {
    command: String,
    templates: Vec<Template>,
    options: CallOptions,
    /// Number of the next call.
    next: AtomicU64,
    /// Number of calls in all.
    count: u64,
    /// When to stop.
    until: Instant,
    done: AtomicU64,
}

/// What one connection measured.
struct Measured {
    latency_us: Histogram<u64>,
    errors: BTreeMap<String, u64>,
    first_error: Option<CallError>,
}

pub(crate) fn run(global: &Global, arguments: Bench) -> Result<(), Exit> {
    let report = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?
        .block_on(measure(global, arguments))?;
    match global.output {
        Format::Json => output::json(&report)?,
        Format::Text => report.page().print()?,
    }
    Ok(())
}

async fn measure(global: &Global, arguments: Bench) -> Result<Report, Exit> {
    let clients = connect_all(global, arguments.clients).await?;
    let begun = Instant::now();
    let load = Arc::new(Load {
        command: arguments.command.clone(),
        templates: arguments
            .arguments
            .iter()
            .map(|argument| Template::parse(&argument.clone().into_vec()))
            .collect(),
        options: CallOptions {
            plugin: arguments.plugin.clone(),
            consistency: arguments.read.into(),
            ..CallOptions::default()
        },
        next: AtomicU64::new(0),
        count: arguments.count.unwrap_or(u64::MAX),
        until: match arguments.count {
            // With `--count` there is no time limit.
            Some(_) => begun + Duration::from_hours(24 * 365),
            None => begun + arguments.duration,
        },
        done: AtomicU64::new(0),
    });

    let mut loops = JoinSet::new();
    let mut seed = getrandom::u64().map_err(std::io::Error::other)?;
    let mut measured = Vec::new();
    for client in &clients {
        let of_client = Arc::new(Mutex::new(Measured::new()));
        measured.push(of_client.clone());
        for _ in 0..arguments.in_flight {
            seed = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
            loops.spawn(work(
                client.clone(),
                load.clone(),
                of_client.clone(),
                Random::new(seed),
            ));
        }
    }
    show_progress(&load, &mut loops, begun, arguments.duration).await;
    let seconds = begun.elapsed().as_secs_f64();

    let mut all = Measured::new();
    for of_client in measured {
        all.add(&mut lock(&of_client));
    }
    let leaving: JoinSet<_> = clients.into_iter().map(Client::close).collect();
    leaving.join_all().await;
    match all.first_error {
        // No call succeeded, so there is nothing to report but the error.
        Some(error) if all.latency_us.is_empty() => Err(error.into()),
        _ => Ok(Report::new(&arguments, seconds, &all)),
    }
}

/// Connects all clients and opens their sessions before the measurement begins.
async fn connect_all(global: &Global, count: u32) -> Result<Vec<Client>, Exit> {
    let mut connecting = JoinSet::new();
    for _ in 0..count {
        let builder = connect::builder(global)?;
        connecting.spawn(async move {
            let client = builder.connect().await?;
            client.prepare().await?;
            Ok::<_, CallError>(client)
        });
    }
    let connected = connecting.join_all().await.into_iter();
    Ok(connected.collect::<Result<_, _>>()?)
}

/// Makes one call after another.
async fn work(client: Client, load: Arc<Load>, measured: Arc<Mutex<Measured>>, mut random: Random) {
    loop {
        let number = load.next.fetch_add(1, Ordering::Relaxed);
        let begun = Instant::now();
        if number >= load.count || begun >= load.until {
            return;
        }
        let arguments = load
            .templates
            .iter()
            .map(|template| template.fill(number, &mut random));
        let answer = client
            .call_with(&load.command, arguments, &load.options)
            .await;
        let latency = begun.elapsed();
        let mut measured = lock(&measured);
        match answer {
            Ok(_) => measured.record(latency),
            Err(error) => {
                *measured.errors.entry(error.code().to_owned()).or_default() += 1;
                measured.first_error.get_or_insert(error);
            }
        }
        drop(measured);
        load.done.fetch_add(1, Ordering::Relaxed);
    }
}

/// Waits for all loops and shows their progress on a terminal.
async fn show_progress(load: &Load, loops: &mut JoinSet<()>, begun: Instant, duration: Duration) {
    let all_done = async { while loops.join_next().await.is_some() {} };
    if !output::notes_are_seen() {
        return all_done.await;
    }
    let bar = output::progress::bar(100, "{bar:40} {percent:>3} %  {msg}");
    let ticks = async {
        let mut ticker = tokio::time::interval(TICK);
        loop {
            ticker.tick().await;
            let done = load.done.load(Ordering::Relaxed);
            let elapsed = begun.elapsed().as_secs_f64();
            let share = match load.count {
                u64::MAX => elapsed / duration.as_secs_f64(),
                count => done as f64 / count as f64,
            };
            bar.set_position((share * 100.0).min(100.0) as u64);
            bar.set_message(format!("{:.0} calls/s", done as f64 / elapsed.max(0.001)));
        }
    };
    tokio::select! {
        () = all_done => {}
        () = ticks => {}
    }
    bar.finish_and_clear();
}

impl Measured {
    fn new() -> Self {
        Self {
            latency_us: Histogram::new_with_max(LATENCY_US_MAX, 3)
                .expect("three digits up to two minutes are within the histogram's bounds"),
            errors: BTreeMap::new(),
            first_error: None,
        }
    }

    fn record(&mut self, latency: Duration) {
        let us = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        self.latency_us.saturating_record(us.max(1));
    }

    fn add(&mut self, other: &mut Self) {
        self.latency_us
            .add(&other.latency_us)
            .expect("all histograms have the same bounds");
        for (code, count) in &other.errors {
            *self.errors.entry(code.clone()).or_default() += count;
        }
        self.first_error = self.first_error.take().or(other.first_error.take());
    }
}

/// The result that is printed.
#[derive(Debug, Serialize)]
struct Report {
    command: String,
    clients: u32,
    in_flight: u32,
    seconds: f64,
    /// Calls that succeeded.
    calls: u64,
    calls_per_second: f64,
    latency_us: Latency,
    /// By code.
    errors: BTreeMap<String, u64>,
    /// The first error.
    first_error: Option<String>,
}

#[derive(Debug, Serialize)]
struct Latency {
    min: u64,
    mean: f64,
    p50: u64,
    p90: u64,
    p99: u64,
    #[serde(rename = "p99.9")]
    p99_9: u64,
    max: u64,
}

impl Report {
    fn new(arguments: &Bench, seconds: f64, measured: &Measured) -> Self {
        let latency = &measured.latency_us;
        let calls = latency.len();
        let mut command = arguments.command.clone();
        for argument in &arguments.arguments {
            command.push(' ');
            command.push_str(&argument.to_string_lossy());
        }
        Self {
            command,
            clients: arguments.clients,
            in_flight: arguments.in_flight,
            seconds,
            calls,
            calls_per_second: calls as f64 / seconds,
            latency_us: Latency {
                min: latency.min(),
                mean: latency.mean(),
                p50: latency.value_at_quantile(0.5),
                p90: latency.value_at_quantile(0.9),
                p99: latency.value_at_quantile(0.99),
                p99_9: latency.value_at_quantile(0.999),
                max: latency.max(),
            },
            errors: measured.errors.clone(),
            first_error: measured
                .first_error
                .as_ref()
                .map(|error| format!("{}: {}", error.code(), error.message())),
        }
    }

    fn page(&self) -> Page {
        let mut page = Page::default();
        let ms = |us: u64| us as f64 / 1_000.0;
        let latency = &self.latency_us;
        page.line(&self.command);
        page.line(&format!(
            "{} clients, {} in flight each, {:.2} s",
            self.clients, self.in_flight, self.seconds
        ));
        page.line("");
        page.line(&format!("{:<12}{}", "calls", self.calls));
        page.line(&format!("{:<12}{:.0}", "calls/s", self.calls_per_second));
        for (name, us) in [
            ("p50", latency.p50),
            ("p90", latency.p90),
            ("p99", latency.p99),
            ("p99.9", latency.p99_9),
            ("max", latency.max),
        ] {
            page.line(&format!("{name:<12}{:.3} ms", ms(us)));
        }
        if self.errors.is_empty() {
            page.line("errors      none");
        }
        for (code, count) in &self.errors {
            page.line(&format!("errors      {count} {code}"));
        }
        if let Some(error) = &self.first_error {
            page.line(&format!("the first   {error}"));
        }
        page
    }
}

fn lock(measured: &Mutex<Measured>) -> MutexGuard<'_, Measured> {
    measured
        .lock()
        .expect("nothing panics while it holds the lock")
}
