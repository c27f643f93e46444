//! What the users of the systems that hostd replaces type.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Cluster, Tool, WAIT_TIMEOUT, has, wait_for_value, workspace_root};

use crate::support::{Resp, story_with};

/// The arguments with which uhaha's README starts its ticket service.
const UHAHA: [&str; 3] = [
    "-n 1 -a :11001",
    "-n 2 -a :11002 -j :11001",
    "-n 3 -a :11003 -j :11001",
];

/// Starts a node with its plugin and these arguments alone, in the cluster's directory. Only the ports are replaced.
fn start_as_typed(cluster: &mut Cluster, id: u64, arguments: &str) -> Result<()> {
    let mut launch = cluster.launch(id)?;
    let first = match id {
        1 => launch.listen,
        _ => cluster.node(1)?.launch.listen,
    };
    let words = arguments.split(' ').map(|word| match word {
        ":11001" => format!(":{}", first.port()),
        ":11002" | ":11003" => format!(":{}", launch.listen.port()),
        _ => word.to_owned(),
    });
    let arguments = words.collect::<Vec<_>>().join(" ");
    // The shell gets the directory, the plugin, hostd, and then the flags of `launch`, which it drops.
    let script = format!(r#"cd "$0" && exec "$2" --plugin "$1" {arguments}"#);
    let paths = [cluster.directory(), &cluster.plugins[0]].map(|path| path.display().to_string());
    launch.through = [["sh".into(), "-c".into(), script].as_slice(), &paths].concat();
    cluster.start(launch).map(drop)
}

/// The protocols and local addresses of all IP sockets of a process, as the kernel lists them: see proc_net(5).
fn sockets(process: u32) -> Result<BTreeSet<(&'static str, String)>> {
    let files = fs::read_dir(format!("/proc/{process}/fd"))?;
    let files = files.filter_map(|file| fs::read_link(file.ok()?.path()).ok());
    let files: BTreeSet<String> = files.map(|file| file.display().to_string()).collect();
    let mut found = BTreeSet::new();
    for protocol in ["tcp", "tcp6", "udp", "udp6"] {
        // A kernel without IPv6 has no tables for it.
        let table = fs::read_to_string(format!("/proc/{process}/net/{protocol}"));
        for line in table.unwrap_or_default().lines().skip(1) {
            let columns: Vec<&str> = line.split_whitespace().collect();
            if files.contains(&format!("socket:[{}]", columns[9])) {
                found.insert((protocol, columns[1].to_owned()));
            }
        }
    }
    Ok(found)
}

/// Checks that a process has TCP and UDP sockets at `address`, and none at another IP address.
fn check_sockets(process: u32, address: SocketAddr) -> Result<()> {
    let loopback = format!("{:08X}:", u32::from_ne_bytes([127, 0, 0, 1]));
    let port = format!(":{:04X}", address.port());
    // The kernel can skip a line while other sockets come and go.
    let found = wait_for_value("both listeners are listed", WAIT_TIMEOUT, || {
        let found = sockets(process).ok()?;
        let listens = |wanted| {
            let mut all = found.iter();
            all.any(|(protocol, local)| protocol.starts_with(wanted) && local.ends_with(&port))
        };
        (listens("tcp") && listens("udp")).then_some(found)
    })?;
    let is_local = found.iter().all(|(_, local)| local.starts_with(&loopback));
    ensure!(is_local, "a socket is not on loopback: {found:?}");
    Ok(())
}

/// Takes a ticket at each of these nodes, and tries again while there is no leader.
fn take_tickets(cluster: &Cluster, nodes: &[u64]) -> Result<Vec<u64>> {
    let take = |&id: &u64| {
        let mut client = Resp::to(cluster, id)?;
        wait_for_value(&format!("a ticket of node {id}"), WAIT_TIMEOUT, || {
            let reply = client.ask(&["TICKET"]).ok()?;
            reply.strip_prefix(':')?.parse().ok()
        })
    };
    nodes.iter().map(take).collect()
}

#[test]
fn uhahas_command_lines_start_a_go_ticket_service_on_loopback() {
    if !has(&[Tool::GO]) {
        return;
    }
    story_with(&[], 0, |cluster| {
        let plugin = cluster.directory().join("ticket.wasm");
        let sources = workspace_root().join("guest-sdk/go/examples/ticket");
        let [out, sources] = [&plugin, &sources].map(|path| path.to_string_lossy());
        cluster
            .hostctl()
            .ok(["plugin", "build", &sources, "--out", &out])?;
        cluster.plugins.push(plugin);
        for (id, arguments) in (1..).zip(UHAHA) {
            start_as_typed(cluster, id, arguments)?;
        }
        cluster.wait_voters(3)?;
        let mut tickets = take_tickets(cluster, &[1, 2, 3])?;
        for node in cluster.nodes() {
            let process = node.process_id().context("the node has ended")?;
            check_sockets(process, node.launch.listen)?;
            let log = node.log_since_start();
            assert_eq!(log.matches("from this machine only").count(), 1, "{log}");
        }

        let leader = cluster.wait_leader()?;
        cluster.node(leader)?.kill()?;
        let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
        tickets.extend(take_tickets(cluster, &others)?);
        cluster.restart(leader)?;
        tickets.extend(take_tickets(cluster, &[leader])?);
        assert!(tickets.is_sorted_by(|a, b| a < b), "{tickets:?}");
        Ok(())
    });
}
