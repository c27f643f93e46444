//! hostd nodes on loopback with their defaults: mutual TLS and fsync.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use cluster_tests::{Launch, Node, Process, share_compiled};
use hostd_client::{Client, Credentials, NodeStatus};
use hostd_protocol::{Health, PluginChange, PluginInfo, Role};
use tokio::time::{Instant, sleep};

use super::issuer::Issuer;
use super::site::Site;
use super::{Rows, resp};
use crate::options::Options;
use crate::usage::{self, Usage};

/// Nodes of a cluster, unless a scenario has another number.
pub(crate) const NODES: usize = 3;

/// A node that starts more slowly than this counts as broken. One that copies millions of rows needs a while.
const START_WITHIN: Duration = Duration::from_mins(30);

/// A checkpoint that takes longer counts as stuck.
const CHECKPOINT_WITHIN: Duration = Duration::from_mins(10);

/// The programs and plugins to measure.
#[derive(Clone, Debug)]
pub(crate) struct Binaries {
    pub(crate) hostd: PathBuf,
    /// Where all plugins are.
    dir: PathBuf,
    /// Those that a new cluster gets.
    plugins: Vec<PathBuf>,
    flags: Vec<String>,
}

impl Binaries {
    /// Finds hostd, or says how to build it.
    pub(crate) fn find(options: &Options) -> Result<Self> {
        let target = cluster_tests::target_directory();
        let hostd = options
            .hostd
            .clone()
            .unwrap_or_else(|| target.join("release/hostd"));
        let dir = options
            .plugins
            .clone()
            .unwrap_or_else(|| target.join("plugins"));
        ensure!(
            hostd.is_file(),
            "{} is missing: `cargo xtask bench` builds it first, or name another with --hostd",
            hostd.display()
        );
        let mut flags = options.node_flags.clone();
        if !flags.iter().any(|flag| flag.starts_with("--log-level")) {
            flags.extend(["--log-level".into(), "warn".into()]);
        }
        Ok(Self {
            hostd,
            dir,
            plugins: Vec::new(),
            flags,
        })
    }

    /// The same hostd with this plugin and no other.
    pub(crate) fn with_only(&self, plugin: &str) -> Result<Self> {
        self.with(&[plugin])
    }

    /// The same hostd with these plugins and no others.
    pub(crate) fn with(&self, plugins: &[&str]) -> Result<Self> {
        let files = plugins.iter().map(|name| self.plugin(name));
        Ok(Self {
            plugins: files.collect::<Result<_>>()?,
            ..self.clone()
        })
    }

    /// The same hostd with one more flag.
    pub(crate) fn with_flag(mut self, flag: String) -> Self {
        self.flags.push(flag);
        self
    }

    /// The hostctl beside hostd.
    pub(crate) fn hostctl(&self) -> PathBuf {
        self.hostd.with_file_name("hostctl")
    }

    /// The file of a plugin.
    pub(crate) fn plugin(&self, name: &str) -> Result<PathBuf> {
        let file = self.dir.join(format!("{name}.wasm"));
        ensure!(
            file.is_file(),
            "{} is missing: `cargo xtask plugins {name}` builds it",
            file.display()
        );
        Ok(file)
    }
}

/// A running cluster.
#[derive(Debug)]
pub(crate) struct Hostd {
    dir: PathBuf,
    nodes: Vec<Node>,
    /// `Some` if the cluster admits only end users and its admin.
    pub(super) issuer: Option<Issuer>,
}

impl Hostd {
    /// The name in the tables of a cluster with this many nodes.
    pub(crate) fn name(nodes: usize) -> &'static str {
        if nodes == 1 {
            "hostd, one node"
        } else {
            "hostd, three nodes"
        }
    }

    /// Starts so many nodes in `dir`, and waits until all are voters and in sync.
    pub(crate) async fn start(binaries: &Binaries, dir: &Path, nodes: usize) -> Result<Self> {
        let mut cluster = Self {
            dir: dir.to_owned(),
            nodes: Vec::new(),
            issuer: None,
        };
        for _ in 0..nodes {
            cluster.add_node(binaries).await?;
        }
        cluster.wait_whole().await?;
        Ok(cluster)
    }

    /// Starts one of the many clusters of a run. They share compiled plugins, also with later runs.
    pub(crate) async fn start_sharing(
        mut binaries: Binaries,
        dir: &Path,
        nodes: usize,
        issuer: Option<Issuer>,
    ) -> Result<Self> {
        // Beside a hostd in a read-only directory, each cluster compiles for itself.
        let _ = share_compiled(&dir.join("data"), &binaries.hostd.canonicalize()?);
        if let Some(issuer) = &issuer {
            binaries.flags.extend(issuer.flags(dir)?);
        }
        let cluster = Self::start(&binaries, dir, nodes).await?;
        Ok(Self { issuer, ..cluster })
    }

    /// Starts one more node, waits until it is a voter and in sync, and returns its number.
    pub(crate) async fn join(&mut self, binaries: &Binaries) -> Result<u64> {
        let id = self.add_node(&binaries.with(&[])?).await?;
        self.wait_whole().await?;
        Ok(id)
    }

    async fn add_node(&mut self, binaries: &Binaries) -> Result<u64> {
        let (id, first) = (self.nodes.len() as u64 + 1, self.nodes.iter().take(1));
        let launch = Launch {
            join: first.map(|node| node.launch.address()).collect(),
            plugins: binaries.plugins.clone(),
            flags: binaries.flags.clone(),
            is_test: false,
            ..Launch::new(id, self.dir.join("data"))?
        };
        self.nodes
            .push(Node::new(launch, &binaries.hostd, &self.dir));
        self.start_node(id).await?;
        Ok(id)
    }

    /// The first plugin, with the size of its state.
    pub(crate) async fn plugin(&self) -> Result<PluginInfo> {
        let client = self.client().await?;
        let listed = client.plugins().await;
        client.close().await;
        listed?.0.into_iter().next().context("hostd has no plugin")
    }

    /// Disk space of the first node, without its log and snapshots.
    pub(crate) fn state_bytes(&self) -> u64 {
        usage::disk_bytes(&self.nodes[0].launch.directory(), &["log", "snapshots"])
    }

    /// The last lines of each node's log.
    pub(crate) fn logs(&self) -> String {
        let tail = |node: &Node| format!("the log of node {}:\n{}", node.launch.id, node.tail(10));
        self.nodes.iter().map(tail).collect::<Vec<_>>().join("\n")
    }

    /// The nodes' process ids.
    pub(crate) fn pids(&self) -> Vec<u32> {
        self.nodes.iter().filter_map(Node::process_id).collect()
    }

    /// The nodes' processes.
    pub(crate) fn processes(&self) -> impl Iterator<Item = &Process> {
        self.nodes.iter().filter_map(Node::process)
    }

    /// The nodes as a web application, whose paths begin with `prefix`.
    pub(crate) fn site(&self, prefix: &str) -> Site {
        Site {
            name: Self::name(self.nodes.len()).to_owned(),
            is_hostd: true,
            is_replicated: self.nodes.len() > 1,
            addresses: self.nodes.iter().map(|node| node.launch.listen).collect(),
            pids: self.pids(),
            prefix: prefix.to_owned(),
            tokens: Vec::new(),
        }
    }

    /// The start of a command of hostctl, as the admin of this cluster.
    pub(crate) fn hostctl(&self, binaries: &Binaries) -> tokio::process::Command {
        let mut hostctl = tokio::process::Command::new(binaries.hostctl());
        hostctl.args([
            "--server",
            &self.nodes[0].launch.address(),
            "--identity=admin",
            "--timeout=5m",
            "--pki",
        ]);
        hostctl.arg(self.pki());
        hostctl
    }

    /// A client that connects to the leader.
    pub(crate) async fn client(&self) -> Result<Client> {
        let servers = self.nodes.iter().map(|node| node.launch.address());
        let client = Client::builder()
            .servers(servers)
            .credentials(self.credentials()?)
            .connect()
            .await?;
        Ok(client)
    }

    /// A row per member.
    pub(crate) async fn status(&self) -> Result<Vec<NodeStatus>> {
        let client = self.client().await?;
        let status = client.status().await;
        client.close().await;
        Ok(status?)
    }

    /// The leader's number.
    pub(crate) async fn leader(&self) -> Result<u64> {
        let status = self.status().await?;
        let leader = status.iter().find(|row| row.leader);
        Ok(leader.context("hostd has no leader")?.id)
    }

    /// The leader's address and process id, and the process ids of the others.
    pub(crate) async fn leader_first(&self) -> Result<(SocketAddr, Vec<u32>)> {
        let leader = self.leader().await?;
        let mut nodes: Vec<&Node> = self.nodes.iter().collect();
        nodes.sort_by_key(|node| node.launch.id != leader);
        let first = nodes.first().context("the cluster has no node")?;
        let pids = nodes.iter().filter_map(|node| node.process_id());
        Ok((first.launch.listen, pids.collect()))
    }

    /// Kills a node with SIGKILL.
    pub(crate) fn kill(&mut self, id: u64) -> Result<()> {
        self.node(id)?.kill()
    }

    /// Ends the nodes with SIGTERM, at which a build for profile-guided optimisation writes its profile.
    pub(crate) fn stop(&mut self) -> Result<()> {
        let mut running = self.nodes.iter_mut().filter(|node| node.is_running());
        running.try_for_each(|node| node.stop(CHECKPOINT_WITHIN))
    }

    /// Starts a killed node again, and waits until the cluster is whole.
    pub(crate) async fn restart(&mut self, id: u64) -> Result<()> {
        self.start_node(id).await?;
        self.wait_whole().await
    }

    /// Writes every row once.
    pub(crate) async fn fill(&self, rows: Rows) -> Result<()> {
        let (leader, _) = self.leader_first().await?;
        resp::fill(leader, rows).await
    }

    /// Waits until every node has a durable checkpoint of all writes, for a minute at most. Returns whether they have.
    pub(crate) async fn rest(&self) -> Result<bool> {
        let client = self.client().await?;
        let is_durable = |row: &NodeStatus| row.checkpoint == row.last_log;
        let rested = wait_for_all(&client, Duration::from_mins(1), is_durable).await;
        client.close().await;
        rested
    }

    /// The nodes' counters after a checkpoint of all writes, and after the merges that follow. Nobody may write meanwhile.
    pub(crate) async fn settled_usage(&self) -> Result<Usage> {
        self.checkpoint().await?;
        usage::when_idle(&self.pids()).await
    }

    /// Makes a checkpoint of all writes.
    ///
    /// A snapshot or a verification would read all rows. So this lowers the limit on changes, which makes a checkpoint due.
    /// With hardly any changes, it comes only after its usual 30 s.
    pub(crate) async fn checkpoint(&self) -> Result<()> {
        let limit = |bytes: Option<u64>| PluginChange::Limit {
            plugin: None,
            values: vec![("overlay_bytes_max".to_owned(), bytes)],
        };
        let client = self.client().await?;
        let status = client.status().await?;
        let written = status.iter().map(|row| row.last_log).max().unwrap_or(0);
        client.change_plugins(limit(Some(4 << 10))).await?;
        let is_durable = |row: &NodeStatus| row.checkpoint >= written;
        let is_written = wait_for_all(&client, CHECKPOINT_WITHIN, is_durable).await?;
        ensure!(is_written, "no checkpoint within {CHECKPOINT_WITHIN:?}");
        client.change_plugins(limit(None)).await?;
        client.close().await;
        Ok(())
    }

    /// The directory of the certificates.
    pub(crate) fn pki(&self) -> PathBuf {
        self.dir.join("data/pki")
    }

    fn credentials(&self) -> Result<Credentials> {
        let pki = self.pki();
        Credentials::from_dir_client(&pki, "admin").with_context(|| format!("in {}", pki.display()))
    }

    /// Starts a node and waits until it is ready. `Node::wait_ready` would block the thread that handles Ctrl-C.
    async fn start_node(&mut self, id: u64) -> Result<()> {
        let (node, deadline) = (self.node(id)?, Instant::now() + START_WITHIN);
        node.spawn()?;
        while node.ready_line().is_none() {
            node.check_running()?;
            ensure!(
                Instant::now() < deadline,
                "node {id} is not ready within {START_WITHIN:?}:\n{}",
                node.tail(10)
            );
            sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    fn node(&mut self, id: u64) -> Result<&mut Node> {
        let node = self.nodes.iter_mut().find(|node| node.launch.id == id);
        node.with_context(|| format!("there is no node {id}"))
    }

    /// Waits until all nodes are voters and in sync, and one leads.
    async fn wait_whole(&mut self) -> Result<()> {
        let deadline = Instant::now() + START_WITHIN;
        loop {
            for node in &mut self.nodes {
                node.check_running()?;
            }
            let status = self.status().await;
            let plugins = self.node(1)?.launch.plugins.len();
            if matches!(&status, Ok(rows) if is_whole(rows, self.nodes.len(), plugins)) {
                return Ok(());
            }
            if Instant::now() > deadline {
                bail!("hostd's nodes did not form a whole cluster: {status:#?}");
            }
            sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Whether `holds` becomes true of all nodes in time. It uses one connection: handshakes would count as the nodes' work.
async fn wait_for_all(
    client: &Client,
    within: Duration,
    holds: impl Fn(&NodeStatus) -> bool,
) -> Result<bool> {
    let deadline = Instant::now() + within;
    while Instant::now() < deadline {
        if client.status().await?.iter().all(&holds) {
            return Ok(true);
        }
        sleep(Duration::from_millis(300)).await;
    }
    Ok(false)
}

fn is_whole(rows: &[NodeStatus], nodes: usize, plugins: usize) -> bool {
    let voter = |row: &NodeStatus| matches!(row.role, Role::Leader | Role::Follower);
    rows.len() == nodes
        && rows.iter().filter(|row| row.leader).count() == 1
        && rows
            .iter()
            .all(|row| row.health == Health::Ok && voter(row) && row.plugins.len() >= plugins)
}
