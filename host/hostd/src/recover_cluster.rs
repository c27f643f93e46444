//! `hostd recover-cluster`: makes a new cluster from the data of one remaining node, if most members are permanently lost.
//!
//! It must not know a running node, or how the files are laid out.

use std::io::{self, IsTerminal as _, Write as _};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use clap::Args;
use hostd_archive::{Access, Identities, Location};
use hostd_backup::{
    ArchiveError, ArchiveReader, ArchiveSource, HistoryError, OUTBOX_PAUSED, Survivor,
    begin_from_survivor,
};
use hostd_machine::Engine;
use hostd_protocol::text::terminal;
use hostd_protocol::{ALPN_PEER, DEFAULT_ADDRESS, NodeId};
use hostd_quic::{Ended, Profile};
use hostd_replica::LOG_FILE;
use quinn::rustls;
use thiserror::Error;
use tokio::net::{TcpStream, lookup_host};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::data_dir::{DataDir, compiled, of_node};
use crate::restore::restoration;
use crate::start_error::StartError;

/// How long another member may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// Where the data of a node are.
#[derive(Debug, Args)]
pub(crate) struct NodeDirectory {
    /// This node's number; needed if DIR has the data of several nodes
    #[arg(short, long, value_name = "N", env = "HOSTD_NODE_ID")]
    node_id: Option<NodeId>,

    /// Data directory; node N lives in DIR/node-N
    #[arg(
        short,
        long,
        value_name = "DIR",
        env = "HOSTD_DATA",
        default_value = "data"
    )]
    pub(crate) data: PathBuf,
}

/// The options.
#[derive(Debug, Args)]
#[command(after_help = "\
Use this only if most members are permanently lost. The others have no majority then, and cannot change anything. If you \
can bring back the lost machines or their disks, do that instead: no data is lost then.

  1. Stop all nodes. Run this command on each machine that is left, and answer no. It shows how far the node's log \
reaches. Choose the node whose log reaches furthest.
  2. Run it there again, and answer yes. Start that node as before. It is a cluster of one node, and serves clients.
  3. Start each other node with --recover --join ADDRESS, with the address of that node.

The new cluster has everything that is in this node's data and log: data, plugins, access rules, sessions and \
idempotency keys. Writes that other members acknowledged after the last entry of this log are lost. The old directory \
is renamed, never deleted.

If the cluster's continuous backup has writes that this node lacks, the command refuses, and says how to restore them.")]
pub struct RecoverClusterOptions {
    #[command(flatten)]
    place: NodeDirectory,

    /// The cluster's archive, to compare the log with [default: where the node last backed up to]
    #[arg(
        long,
        value_name = "PLACE",
        env = "HOSTD_BACKUP_TO",
        hide_env_values = true
    )]
    backup_to: Option<String>,

    /// Do not compare with the archive, and give up the writes that only it has
    #[arg(long)]
    ignore_archive: bool,

    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

/// Why no new cluster was made. Nothing was changed.
#[derive(Debug, Error)]
pub enum RecoverClusterError {
    /// There is no data of a node there, or no terminal to ask on.
    #[error("{0}")]
    Usage(String),
    /// Another member answers, the node is the only member, the archive may have more, or the operator did not say yes.
    #[error("{0}. Nothing was changed")]
    Refused(String),
    /// The files cannot be used.
    #[error(
        "{}: {source}. Nothing was changed. Try it with the data of another node, or restore a snapshot with --restore",
        path.display()
    )]
    Files {
        /// The node's directory.
        path: PathBuf,
        /// What is wrong.
        source: HistoryError,
    },
    /// The data directory is in use, or cannot be opened.
    #[error(transparent)]
    Start(#[from] StartError),
    /// Standard input or output.
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// Shows how far the node's log reaches, asks for confirmation, and makes the new cluster.
///
/// # Errors
/// Another member answers, the operator does not confirm, or the node's files cannot be used.
pub async fn run(options: RecoverClusterOptions) -> Result<(), RecoverClusterError> {
    let (node, data) = open_node(&options.place)?;
    let path = data.path().to_owned();
    let unusable = |source| RecoverClusterError::Files {
        path: path.clone(),
        source,
    };
    let engine = Engine::new(hostd_machine::FEATURES).map_err(StartError::from)?;
    let engine = Arc::new(engine.keep_compiled(compiled(&options.place.data)));
    let survivor = Survivor::examine(&path, node, Arc::clone(&engine)).map_err(unusable)?;
    let others = survivor.members.iter().filter(|(id, ..)| *id != node);
    let others: Vec<_> = others.map(|(id, address, _)| (*id, address)).collect();
    if others.is_empty() {
        return Err(RecoverClusterError::Refused(format!(
            "node {node} is the only member of its cluster, so it needs no other node: start it as before"
        )));
    }
    say(&describe(&survivor, node, &path))?;
    refuse_if_reached(&others).await?;
    if !options.ignore_archive {
        compare_with_archive(&survivor, node, &options).await?;
    }
    if !options.yes {
        confirm(
            "This makes a new cluster from this node's data. The old cluster ends: its other members cannot join the new one \
             with their old data.",
        )?;
    }
    // The node corrects its address when it starts.
    let own = survivor.members.iter().find(|(id, ..)| *id == node);
    let address = own.map_or(DEFAULT_ADDRESS, |(_, address, _)| address);
    let restoration = restoration(node, address.to_owned());
    let mut is_outbox_paused = false;
    let make = |into: &Path| {
        is_outbox_paused = begin_from_survivor(&path, into, Arc::clone(&engine), &restoration)?;
        Ok(())
    };
    let (aside, _) = data.replace(make).map_err(unusable)?;
    say(&format!(
        "\n{} has the first node of the new cluster {}.\nThe old directory is {}. You can delete it once everything \
         works.\n\nNow start node {node} as before. Start each other node with --recover --join {}\n\
         Nodes with --peers need no other flags. Start the others only when node {node} is ready, and one at a time: until \
         then they cannot know of the new cluster.\n",
        path.display(),
        restoration.cluster,
        aside.display(),
        restoration.address,
    ))?;
    if is_outbox_paused {
        say(&format!("\n{OUTBOX_PAUSED}\n"))?;
    }
    Ok(())
}

/// Locks the directory of a stopped node: the given one, or the only one.
pub(crate) fn open_node(place: &NodeDirectory) -> Result<(NodeId, DataDir), RecoverClusterError> {
    let node = find_node(place)?;
    Ok((node, DataDir::open(&place.data, node)?))
}

/// The given node, or the only one, if it has data.
pub(crate) fn find_node(place: &NodeDirectory) -> Result<NodeId, RecoverClusterError> {
    let data = &place.data;
    let node = place.node_id.map_or_else(|| only_node(data), Ok)?;
    if !of_node(data, node).join(LOG_FILE).exists() {
        return Err(RecoverClusterError::Usage(format!(
            "{} has no data of node {node}; choose another directory with --data, or another node with --node-id",
            data.display()
        )));
    }
    Ok(node)
}

/// The only node that has data in a directory.
fn only_node(data: &Path) -> Result<NodeId, RecoverClusterError> {
    let entries = std::fs::read_dir(data)
        .map_err(|error| RecoverClusterError::Usage(format!("{}: {error}", data.display())))?;
    let mut nodes = Vec::new();
    for entry in entries {
        let name = entry?.file_name();
        let number = name.to_str().and_then(|name| name.strip_prefix("node-"));
        nodes.extend(number.and_then(|number| number.parse::<NodeId>().ok()));
    }
    match nodes.as_slice() {
        [node] => Ok(*node),
        [] => Err(RecoverClusterError::Usage(format!(
            "{} has no data of a node; name the directory above node-N with --data",
            data.display()
        ))),
        _ => Err(RecoverClusterError::Usage(format!(
            "{} has the data of several nodes; choose one with --node-id",
            data.display()
        ))),
    }
}

/// What the operator needs to know for the decision.
fn describe(survivor: &Survivor, node: NodeId, path: &Path) -> String {
    let Survivor {
        members,
        committed,
        last,
        time,
        ..
    } = survivor;
    let logged = date(*time);
    let unconfirmed = if committed < last {
        format!(
            "\n  a majority had the entries up to {committed}; the new cluster also gets the later ones"
        )
    } else {
        String::new()
    };
    let members = members.iter().map(|(id, address, votes)| {
        let role = if *votes { "voter" } else { "learner" };
        let own = if *id == node { ", this node" } else { "" };
        format!("  {id}  {address}  {role}{own}\n")
    });
    format!(
        "Node {node} in {}\n  its log ends with entry {last} of {logged}{unconfirmed}\n  writes that other members \
         acknowledged after entry {last} will be lost\n\nMembers of its cluster:\n{}",
        path.display(),
        members.collect::<String>()
    )
}

fn date(date: u64) -> impl std::fmt::Display {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_nanos(date))
}

/// Refuses unless the node has all that the archive has. That needs no key.
async fn compare_with_archive(
    survivor: &Survivor,
    node: NodeId,
    options: &RecoverClusterOptions,
) -> Result<(), RecoverClusterError> {
    let named = options.backup_to.as_ref().filter(|it| !it.is_empty());
    let Some(place) = named.or(survivor.archive.as_ref()) else {
        return Ok(say(
            "This node knows of no archive. If a member had a continuous backup, it may have later writes: compare with \
             --backup-to.\n",
        )?);
    };
    let location = place.parse::<Location>();
    let location =
        location.map_err(|why| RecoverClusterError::Usage(format!("--backup-to: {why}")))?;
    let cluster = survivor.cluster.as_deref().unwrap_or("of this node");
    say(&format!("Comparing with the archive {location}.\n"))?;
    let timelines = list(&location, cluster).await.map_err(|error| {
        RecoverClusterError::Refused(format!(
            "the archive may have writes that this node lacks, and cannot be read: {error}. Name its place with \
             --backup-to, or go on without it with --ignore-archive"
        ))
    })?;
    if timelines[0].is_forked() {
        return Err(RecoverClusterError::Refused(format!(
            "copies of this cluster have uploaded to the archive, so it may have writes that this node lacks. Compare its \
             branches with `hostctl backup status '{location}'`. Then restore one, or go on with --ignore-archive"
        )));
    }
    let Some(newest) = survivor.lacks(timelines[0].timeline()) else {
        return Ok(say("This node has every write that the archive has.\n")?);
    };
    say(&format!(
        "\nThe archive reaches to entry {} of {}. To keep its writes, check what it can restore, and do that \
         instead:\n\n  hostctl backup verify '{location}' --timeline {cluster}\n  mv {} {}\n  hostctl backup \
         restore '{location}' --timeline {cluster} --data {} --node {node}\n\nAdd --backup-identity if it is encrypted. \
         Then start node {node}, and each other node with \
         an empty directory and --join.\n\n",
        newest.index,
        date(newest.date),
        of_node(&options.place.data, node).display(),
        options
            .place
            .data
            .join(format!("old-node-{node}"))
            .display(),
        options.place.data.display(),
    ))?;
    Err(RecoverClusterError::Refused(
        "the archive has acknowledged writes that this node lacks. Get them with `hostctl backup restore`, or give them up \
         with --ignore-archive".into(),
    ))
}

/// The cluster's timeline, or its branches.
pub(crate) async fn list(
    location: &Location,
    cluster: &str,
) -> Result<Vec<ArchiveReader>, ArchiveError> {
    let source = ArchiveSource {
        store: location.open(Access::Read)?,
        identities: Identities::default(),
        timeline: Some(cluster.into()),
        progress: Arc::default(),
    };
    spawn_blocking(move || source.timelines())
        .await
        .map_err(io::Error::other)?
}

async fn refuse_if_reached(others: &[(NodeId, &String)]) -> Result<(), RecoverClusterError> {
    let answers = others.iter().map(|(_, address)| answers(address));
    let answers = futures_util::future::join_all(answers).await;
    match others.iter().zip(answers).find(|(_, answers)| *answers) {
        None => Ok(say("No other member answers.\n")?),
        Some(((id, address), _)) => Err(RecoverClusterError::Refused(format!(
            "node {id} answers at {address}, so it is not lost. If it has its data, start all nodes with data as before: a majority \
             is enough. If it has none, stop it first"
        ))),
    }
}

/// Whether anything answers at an address, by TCP or QUIC. A firewall may drop only one of them.
async fn answers(address: &str) -> bool {
    let Ok(found) = lookup_host(address).await else {
        return false;
    };
    let tried = found.map(|address| async move {
        let tcp = timeout(ANSWER_TIMEOUT, TcpStream::connect(address));
        let quic = timeout(ANSWER_TIMEOUT, answers_quic(address));
        let (tcp, quic) = tokio::join!(tcp, quic);
        matches!(tcp, Ok(Ok(_))) || matches!(quic, Ok(Ok(true)))
    });
    let tried = futures_util::future::join_all(tried).await;
    tried.contains(&true)
}

/// Starts a QUIC handshake. Without certificates it is refused, and that is an answer too.
async fn answers_quic(address: SocketAddr) -> io::Result<bool> {
    let provider = hostd_pki::provider();
    let mut tls = rustls::ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(io::Error::other)?
        .with_root_certificates(rustls::RootCertStore::empty())
        .with_no_client_auth();
    tls.alpn_protocols = vec![ALPN_PEER.to_vec()];
    let any = match address {
        SocketAddr::V4(_) => SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)),
        SocketAddr::V6(_) => SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)),
    };
    let endpoint = hostd_quic::bind(any, None)?;
    let config = hostd_quic::client_config(tls, Profile::Peer);
    let connected = hostd_quic::connect(&endpoint, config, address).await;
    Ok(!matches!(connected, Err(Ended::Lost(_))))
}

pub(crate) fn confirm(warning: &str) -> Result<(), RecoverClusterError> {
    if !io::stdin().is_terminal() {
        return Err(RecoverClusterError::Usage(
            "this command asks for confirmation and has no terminal; add --yes to confirm".into(),
        ));
    }
    say(&format!("\n{warning}\nContinue? Type yes: "))?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    if answer.trim() == "yes" {
        return Ok(());
    }
    Err(RecoverClusterError::Refused("not confirmed".into()))
}

pub(crate) fn say(text: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(terminal(text).as_bytes())?;
    out.flush()
}
