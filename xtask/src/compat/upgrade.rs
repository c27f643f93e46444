//! A rolling upgrade from a release's programs to today's, under load from its clients on its plugins.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Adapter, Artifacts, Cluster, Hostctl, Signal, WAIT_TIMEOUT, wait_for};

use super::clients;
use super::libraries::list;
use super::load::{Caller, Load, Round};
use super::release::{Release, TEMPLATE_LANGUAGES};
use super::rows;
use super::tree::empty_directory;

/// Plugins of the release, each with a write.
const PLUGINS: [(&str, &str); 7] = [
    ("plugins/ticket", "ticket.ticket"),
    ("plugins/kv", "kv.set expiring:NAME value PX 100"),
    ("plugins/log", "log.append NAME record"),
    ("plugins/orset", "orset.add NAME value"),
    ("plugins/secrets", "secrets.store /NAME secret"),
    ("plugins/timeseries", "timeseries.write NAME now value=1"),
    ("tests/fixtures/orders", "orders.place NAME 5"),
];

/// The version of `orders` to which old and new nodes migrate together.
const MIGRATED: &str = "tests/fixtures/orders-migrated";

/// Time limit of a call or an operation, with unoptimised nodes on a busy machine.
const TIMEOUT: &str = "2m";

/// Upgrades three nodes, each after it has got this signal.
pub(super) fn check(release: &Release, today: &Artifacts, signal: Signal) -> Result<()> {
    let directory = release
        .directory
        .join(format!("sig{signal:?}").to_lowercase());
    empty_directory(&directory)?;
    let mut cluster = Cluster::in_directory(&directory, today.clone(), &[])?;
    upgrade(&mut cluster, release, today, signal)
        .with_context(|| format!("the nodes' logs and data are in {}", directory.display()))?;
    Ok(std::fs::remove_dir_all(directory)?)
}

fn upgrade(
    cluster: &mut Cluster,
    release: &Release,
    today: &Artifacts,
    signal: Signal,
) -> Result<()> {
    let migrated = release.plugin(MIGRATED)?;
    let round = start_nodes(cluster, release)?;
    rows::write(cluster)?;
    let mut load = start_clients(cluster, release, today, &round)?;
    let old_version = versions(cluster)?[0];
    let old = cluster.artifacts.clone();

    // A new node follows an old leader. It restarts once more, so that it also gets the signal there.
    lead(cluster, 3)?;
    copy_state(cluster, 4, today)?;
    save_snapshot(cluster, 3, today, &old)?;
    restart(cluster, &mut load, 1, signal, today)?;
    // Until the cluster version rises, a node can go back.
    restart(cluster, &mut load, 1, signal, &old)?;
    restart(cluster, &mut load, 1, signal, today)?;
    // Old nodes follow a new leader.
    lead(cluster, 1)?;
    copy_state(cluster, 5, &old)?;
    save_snapshot(cluster, 1, today, &old)?;
    upgrade_plugin(cluster, &migrated, &["--allow-breaking"])?;
    restart(cluster, &mut load, 2, signal, today)?;
    let mixed = versions(cluster)?;
    ensure!(
        mixed == [old_version; 3],
        "beside an old node, the cluster versions are {mixed:?}"
    );
    // The last old node gets the signal while it leads.
    lead(cluster, 3)?;
    restart(cluster, &mut load, 3, signal, today)?;

    let status = cluster.hostctl().timeout(TIMEOUT).json(&["status"])?;
    let supported = list(&status[0]["honours"]).iter();
    let newest = supported
        .filter_map(|engine| engine["rules"].as_u64())
        .max();
    let newest = newest.context("the status has no supported versions")?;
    wait_for("the cluster version rises", WAIT_TIMEOUT, || {
        versions(cluster).is_ok_and(|versions| versions == [newest; 3])
    })?;
    restart(cluster, &mut load, 1, signal, today)?;
    // This node then has the rows only in its file, and in no cache.
    restart(cluster, &mut load, 2, signal, today)?;
    rows::check(cluster)?;
    save_snapshot(cluster, 2, &old, today)?;
    upgrade_plugin(cluster, &today.plugin("kv")?, &[])?;
    load.wait_for_round()?;
    let rounds = load.finish()?;

    let hostctl = cluster.hostctl().timeout(TIMEOUT);
    let tickets = hostctl.call(&["ticket.ticket"])?.parse::<u64>()? - 1;
    ensure!(
        tickets == rounds,
        "{rounds} calls have taken {tickets} tickets"
    );
    let orders = hostctl.call(&["orders.check-indexes"])?;
    ensure!(
        orders == format!("2.0.0\n{rounds}"),
        "after {rounds} orders, version and rows are {orders:?}"
    );
    hostctl.ok(["verify"])?;
    let writes = rounds as usize * (round.counting.len() + round.others.len());
    eprintln!("cluster version {old_version} to {newest}: {writes} writes, and none has failed");
    cluster.stop()
}

/// Starts three nodes of the release, and returns calls for their plugins.
fn start_nodes(cluster: &mut Cluster, release: &Release) -> Result<Round> {
    cluster.artifacts.hostd = release.program("hostd")?;
    cluster.artifacts.hostctl = release.program("hostctl")?;
    let mut round = Round {
        counting: vec![
            "kv.incr NAME".into(),
            "kv.eval return(redis.call('rpush',KEYS[1],'x')) 1 list:NAME".into(),
        ],
        others: Vec::new(),
    };
    for (path, call) in PLUGINS {
        cluster.plugins.push(release.plugin(path)?);
        round.others.push(call.into());
    }
    for language in TEMPLATE_LANGUAGES {
        cluster.plugins.push(release.template(language)?);
        round.counting.push(format!("visits-{language}.visit NAME"));
    }
    cluster.grow_to(3)?;
    Ok(round)
}

/// Starts all clients of the release, and today's hostctl. Each hostctl stands for its client library in Rust.
fn start_clients(
    cluster: &Cluster,
    release: &Release,
    today: &Artifacts,
    round: &Round,
) -> Result<Load> {
    for client in clients::ALL {
        release.once(client.language, || client.install(&release.tree))?;
    }
    let mut load = Load::default();
    for client in clients::ALL {
        let adapter = Adapter::start(&mut client.command(client.adapter, &release.tree, cluster))?;
        load.add(client.language, Caller::Library(adapter), round.clone());
    }
    let new = Hostctl::new(&today.hostctl, cluster.addresses(), &cluster.pki());
    for (name, hostctl) in [
        ("old-hostctl", cluster.hostctl()),
        ("new-hostctl", new.rotated(2)),
    ] {
        load.add(
            name,
            Caller::Hostctl(hostctl.timeout(TIMEOUT)),
            round.clone(),
        );
    }
    Ok(load)
}

/// Ends a node, starts the hostd of `programs` on its data, and compares the states.
fn restart(
    cluster: &mut Cluster,
    load: &mut Load,
    id: u64,
    signal: Signal,
    programs: &Artifacts,
) -> Result<()> {
    // So the log has entries after the last checkpoint.
    load.wait_for_round()?;
    let node = cluster.node(id)?;
    match signal {
        Signal::Kill => node.kill()?,
        _ => node.stop(WAIT_TIMEOUT)?,
    }
    let launch = node.launch.clone();
    load.wait_for_round()?;
    cluster.artifacts.hostd.clone_from(&programs.hostd);
    cluster.start(launch)?;
    cluster.wait_voters(3)?;
    load.wait_for_round()?;
    let (index, _) = cluster.compare_digests()?;
    let hostd = programs.hostd.display();
    eprintln!("node {id} has started with {hostd}; all digests agree at entry {index}");
    Ok(())
}

/// Lets a fourth node join by a snapshot from the leader, compares the states, and removes it.
fn copy_state(cluster: &mut Cluster, id: u64, programs: &Artifacts) -> Result<()> {
    cluster.artifacts.hostd.clone_from(&programs.hostd);
    let launch = cluster.launch_joining(id)?;
    cluster.start(launch)?;
    cluster.wait_voters(4)?;
    cluster.compare_digests()?;
    let log = cluster.node(id)?.log_since_start();
    ensure!(
        log.contains("receiving a snapshot"),
        "node {id} has joined without a snapshot"
    );
    cluster.forget(id);
    let hostctl = cluster.hostctl().timeout(TIMEOUT);
    hostctl.ok(["member", "remove", &id.to_string()])?;
    cluster.wait_voters(3).map(drop)
}

/// One version's hostctl verifies the cluster and saves a snapshot at a node, and the other's checks the file.
fn save_snapshot(cluster: &Cluster, id: u64, saver: &Artifacts, checker: &Artifacts) -> Result<()> {
    let address = cluster.address(id)?;
    let hostctl = |programs: &Artifacts| {
        Hostctl::new(&programs.hostctl, vec![address.clone()], &cluster.pki()).timeout(TIMEOUT)
    };
    let file = format!("{}/{id}.snapshot", cluster.directory().display());
    hostctl(saver).ok(["verify"])?;
    hostctl(saver).ok(["snapshot", "save", file.as_str()])?;
    hostctl(checker).ok(["snapshot", "check", file.as_str()])?;
    Ok(())
}

fn lead(cluster: &Cluster, id: u64) -> Result<()> {
    let hostctl = cluster.hostctl().timeout(TIMEOUT);
    hostctl
        .ok(["member", "transfer", &id.to_string()])
        .map(drop)
}

fn upgrade_plugin(cluster: &Cluster, file: &Path, flags: &[&str]) -> Result<()> {
    let words = ["plugin", "upgrade", &file.display().to_string()];
    eprintln!(
        "{}",
        cluster
            .hostctl()
            .timeout(TIMEOUT)
            .ok(words.iter().chain(flags))?
    );
    Ok(())
}

/// The cluster version at each node; 0 where it does not answer.
fn versions(cluster: &Cluster) -> Result<[u64; 3]> {
    let status = cluster.hostctl().timeout(TIMEOUT).json(&["status"])?;
    Ok([0, 1, 2].map(|row| status[row]["engine"]["rules"].as_u64().unwrap_or(0)))
}
