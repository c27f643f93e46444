//! What nodes do while they count how often each piece of code runs: reads and writes over all protocols, alone
//! and in a cluster, with few and with many at a time.

use std::path::Path;

use anyhow::{Result, ensure};
use cluster_tests::resp::{Resp, command, encode};
use cluster_tests::{Artifacts, Cluster};
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};

use crate::{bench, plugins};

/// The benchmark's loads: small calls over each protocol, replicated batches, a page of rows, and a whole application with its import.
/// The compiler optimises code that has not run for size.
const APPLICATIONS: [&str; 4] = [
    "transfer --nodes=1 --shape=64x1 --operation=transfer,balance --protocol=http,http-get,http2+tls+token,socket+token",
    "transfer --nodes=3 --shape=64x1 --shape=64x40 --protocol=resp",
    "list --language=rust --clients=1,64",
    "conduit --articles=20000",
];

/// The reads of the plugin `loans`, which run the parts of SQL that these applications lack.
const REPORTS: [&str; 5] = ["branches", "debtors", "months", "reminders", "borrowers"];

/// Keys that are read and written.
const KEYS: u64 = 100_000;

/// Clients, requests that each has under way, and requests of each.
const LOADS: [(u64, usize, usize); 3] = [(50, 1, 400), (50, 16, 4_800), (1, 1, 3_000)];

/// A node alone has more time for the command itself.
const ROUNDS: usize = 2;

/// Puts loads on the nodes of these binaries, which write down what they counted when they stop.
pub(super) fn run(binaries: &Path) -> Result<()> {
    for nodes in [1, 3] {
        eprintln!("counting what {nodes} of them do under load");
        let directory = tempfile::Builder::new().prefix("hostd-load-").tempdir()?;
        let artifacts = Artifacts::in_directory(binaries)?;
        let mut cluster = Cluster::in_directory(directory.path(), artifacts, &["kv"])?;
        cluster.grow_to(nodes)?;
        let leader = cluster.wait_leader()?;
        let address = cluster.address(leader)?;
        for _ in 0..ROUNDS {
            for (clients, in_flight, requests) in LOADS {
                for name in ["SET", "GET"] {
                    ask(&address, name, clients, in_flight, requests)?;
                }
            }
            for words in [
                ["set", "key:{rand:100000}", "{data:64}"].as_slice(),
                &["get", "key:{rand:100000}"],
            ] {
                let options = ["--clients", "8", "--in-flight", "16", "--duration", "3s"];
                let words = ["bench"].iter().chain(words).chain(&options);
                cluster.hostctl().ok(words.copied())?;
            }
        }
        cluster.stop()?;
    }
    ask_for_reports(binaries, 400)?;
    let hostd = format!("--hostd={}", binaries.join("hostd").display());
    for application in APPLICATIONS {
        let arguments = application.split(' ');
        let arguments = arguments.chain(["--only=hostd", "--rounds=1", &hostd]);
        bench::run(&bench::Options {
            arguments: arguments.map(str::to_owned).collect(),
        })?;
    }
    Ok(())
}

/// Fills the library of the plugin `loans`, and runs each of its reports `times` times.
pub(crate) fn ask_for_reports(binaries: &Path, times: u32) -> Result<()> {
    plugins::build_named(&["loans"])?;
    let directory = tempfile::Builder::new().prefix("hostd-load-").tempdir()?;
    let artifacts = Artifacts::in_directory(binaries)?;
    let mut cluster = Cluster::in_directory(directory.path(), artifacts, &["loans"])?;
    cluster.grow_to(1)?;
    let mut node = Resp::to(&cluster, cluster.wait_leader()?)?;
    let parts = (0..100).map(|part| ("fill", part));
    let reports = (0..times).flat_map(|seed| REPORTS.map(|name| (name, seed)));
    for (name, number) in parts.chain(reports) {
        node.send(command(&[format!("loans.{name}"), number.to_string()]))?;
        let reply = node.reply()?;
        ensure!(!reply.is_error(), "{name} was refused: {reply}");
        ensure!(
            name == "fill" || !reply.items().is_empty(),
            "{name} has no rows, so it runs too little code"
        );
    }
    cluster.stop()
}

/// Has clients send requests over the Redis protocol, so many at a time.
fn ask(address: &str, name: &str, clients: u64, in_flight: usize, requests: usize) -> Result<()> {
    std::thread::scope(|scope| {
        let client =
            |number| scope.spawn(move || ask_one(address, name, number, in_flight, requests));
        let clients: Vec<_> = (1..=clients).map(client).collect();
        let mut clients = clients.into_iter();
        clients.try_for_each(|client| client.join().expect("a client does not panic"))
    })
}

fn ask_one(address: &str, name: &str, seed: u64, in_flight: usize, requests: usize) -> Result<()> {
    let mut random = SplitMix64::seed_from_u64(seed);
    let value = "v".repeat(64);
    let mut node = Resp::connect(address)?;
    for _ in 0..requests / in_flight {
        let mut pipeline = Vec::new();
        for _ in 0..in_flight {
            let key = format!("key:{:012}", random.next_u64() % KEYS);
            let words = [name, &key, &value];
            let words = if name == "SET" {
                &words[..]
            } else {
                &words[..2]
            };
            encode(words, &mut pipeline);
        }
        node.send(pipeline)?;
        for _ in 0..in_flight {
            let reply = node.reply()?;
            ensure!(!reply.is_error(), "{name} was refused: {reply}");
        }
    }
    Ok(())
}
