//! `hostctl status`: one row for each member of the cluster, and what is wrong with it.

use std::collections::BTreeMap;
use std::time::Duration;

use hostd_client::Client;
use hostd_protocol::json::of_status;
use hostd_protocol::{
    ClusterStatus, EngineIdentity, Failure, FailureCode, Health, MemberStatus, NodeStatus, Role,
    show_apart,
};
use tokio::time::timeout;

use crate::args::{Format, Global};
use crate::cluster::{erasure, timer};
use crate::exit::Exit;
use crate::output::{self, Page, Table};
use crate::{backup, outbox};

/// Digits of a digest that people compare.
const DIGEST_DIGITS: usize = 8;

/// How long to wait for the outbox or the backups. The status must be quick when the leader has lost its majority.
const WARNINGS_TIMEOUT: Duration = Duration::from_secs(2);

/// All columns. Scripts rely on their order.
const COLUMNS: [&str; 13] = [
    ">ID",
    "ADDRESS",
    "VERSION",
    "ROLE",
    "LEADER",
    ">TERM",
    ">LAST",
    ">APPLIED",
    ">CHECKPOINT",
    "DIGEST",
    ">DATA",
    "PLUGINS",
    "HEALTH",
];

/// The columns that a narrower terminal shows, the most important one first.
const BY_IMPORTANCE: [&str; 12] = [
    ">ID",
    "HEALTH",
    "ROLE",
    "ADDRESS",
    ">LAST",
    ">APPLIED",
    ">CHECKPOINT",
    "DIGEST",
    ">DATA",
    "VERSION",
    ">TERM",
    "PLUGINS",
];

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl status
  hostctl status --wide
  hostctl status -o json

A terminal shows the most important columns that it has room for; a pipe gets all of them.

HEALTH is `ok`, or says what is wrong: `lagging`, the node is behind or knows no leader; `no_space`, its disk \
is almost full; `quarantined`, its state differs from that of most members, so it serves nothing; `removed`, it is no \
member any more; `unreachable`, it does not answer.
With `held`, it may be a copy, or have writes that the others lack; with `disk_hung`, its disk does not finish a write.
With `no_keys`, it lacks an issuer's keys, so those end users cannot log in there.
With `jwt_conflict`, its issuers contradict those of another member.
With `slow_command`, one command holds up all writes. A line below the table names it.

Exit codes: 0 the cluster has a leader; 7 it has none, so it takes no writes.

The JSON is an array, one object per member: id address version role leader term first_log \
last_log applied checkpoint digest data_bytes health reachable plugins. A removed node is reachable and has the \
role unknown. Only if something is wrong, there are also clock_ahead_ms, dates_ahead_ms, and warnings with \
kind message expires. Those about certificates and issuers are also in certificates, with certificate expires problem.
A slow command adds slow_command with plugin command seconds runs. With --erase-after, each member has the cluster's erasure with \
bound_ms erased_before holds.")]
pub(crate) struct Status {
    /// Show all columns, however narrow the terminal is
    #[arg(long)]
    wide: bool,
}

pub(crate) async fn run(global: &Global, client: &Client, status: Status) -> Result<(), Exit> {
    let cluster = client.cluster_status().await?;
    let rows: Vec<_> = cluster.members.iter().map(|it| it.node.clone()).collect();
    // The status is also useful if the other requests fail.
    let failed = client.failed_timer_counts().await.unwrap_or_default();
    let mut warnings = Vec::from_iter(timer::warnings(&failed));
    let backoffs = client.backoffs().await.unwrap_or_default();
    warnings.extend(backoffs.iter().map(timer::backoff_warning));
    // These requests need the newest state, so they would wait for a slow command.
    let is_held_up = cluster.members.iter().any(|it| it.slow_command.is_some());
    if global.output == Format::Text && !is_held_up && rows.iter().any(|row| row.leader) {
        if let Ok(Ok(endpoints)) = timeout(WARNINGS_TIMEOUT, client.endpoints()).await {
            warnings.extend(outbox::warnings(&endpoints));
        }
        if let Ok(Ok(members)) = timeout(WARNINGS_TIMEOUT, client.backup_status()).await {
            warnings.extend(backup::warning(&members));
        }
    }
    let erased = client.erasure_status().await.unwrap_or_default();
    warnings.extend(erased.iter().flat_map(erasure::lines));
    match global.output {
        Format::Json => {
            let shown = of_status(&cluster);
            match &erased {
                Some(erased) => output::json(&erasure::added_to(&shown, erased))?,
                None => output::json(&shown)?,
            }
        }
        Format::Text => text(&cluster, &rows, warnings, status.wide)?,
    }
    conclude(&rows)
}

fn text(
    cluster: &ClusterStatus,
    rows: &[NodeStatus],
    warnings: Vec<String>,
    wide: bool,
) -> std::io::Result<()> {
    let mut page = Page::default();
    let table = Table::new(&COLUMNS, cluster.members.iter().map(row).collect());
    if wide {
        page.whole_table(&table);
    } else {
        page.table(&table.by_importance(&BY_IMPORTANCE));
    }
    let notes = wrong_clocks(cluster)
        .into_iter()
        .chain(problems(cluster))
        .chain(warnings)
        .chain(removed(rows))
        .chain(mixed_versions(rows))
        .chain(pending_upgrade(rows));
    for line in notes {
        page.wrapped("", &line);
    }
    page.print()
}

/// A line for each thing that needs an operator. All nodes name the same CA.
fn problems(cluster: &ClusterStatus) -> Vec<String> {
    let mut lines = Vec::new();
    for line in cluster.members.iter().flat_map(MemberStatus::problems) {
        if !lines.contains(&line) {
            lines.push(line);
        }
    }
    lines
}

/// Whether a node that answers is no member of the cluster any more.
pub(crate) fn is_removed(node: &NodeStatus) -> bool {
    node.reachable && node.role == Role::Unknown
}

/// What to do with a node that was removed. Only that node itself still has a row for it.
fn removed(rows: &[NodeStatus]) -> Option<String> {
    let removed = rows.iter().find(|row| is_removed(row))?;
    Some(format!(
        "{} was removed from the cluster: stop hostd there; to bring it back, start it with --recover, or again with --peers",
        nodes(&[removed])
    ))
}

/// An error when no node leads: the cluster takes no writes then, however well each node is.
fn conclude(rows: &[NodeStatus]) -> Result<(), Exit> {
    if rows.iter().any(|row| row.leader) {
        return Ok(());
    }
    let removed: Vec<_> = rows.iter().filter(|row| is_removed(row)).collect();
    let silent: Vec<_> = rows.iter().filter(|row| !row.reachable).collect();
    let (code, message) = if !removed.is_empty() {
        let message = format!(
            "{} was removed from the cluster and knows no leader; ask another node (-s)",
            nodes(&removed)
        );
        (FailureCode::NoLeader, message)
    } else if silent.is_empty() {
        let message = "the cluster has no leader, so it takes no writes at present; an election takes a second or two";
        (FailureCode::NoLeader, message.to_owned())
    } else {
        let (verb, them) = match silent.len() {
            1 => ("does", "it"),
            _ => ("do", "them"),
        };
        let message = format!(
            "the cluster has no leader, so it takes no writes: {} {verb} not answer, and a majority of the members must. \
             Start {them} again; if most members are permanently lost, see `hostd recover-cluster --help`",
            nodes(&silent)
        );
        (FailureCode::NoQuorum, message)
    };
    Err(Exit::Call(Failure::new(code, message).into()))
}

/// A line for each clock that is wrong, and one if the cluster's dates are.
fn wrong_clocks(cluster: &ClusterStatus) -> Vec<String> {
    let apart = |ms: i64| show_apart(ms.saturating_mul(1_000_000));
    let clocks = cluster.members.iter().filter_map(|member| {
        let (node, apart) = (member.node.id, apart(member.clock_ahead_ms?));
        Some(format!(
            "the clock of node {node} is {apart}: set it right, best with NTP"
        ))
    });
    let dates = cluster.dates_ahead_ms.map(apart).map(|apart| {
        format!("the cluster's dates are {apart}. They are corrected within two minutes; deadlines are not affected")
    });
    clocks.chain(dates).collect()
}

/// Which nodes run which version, if they differ. A narrow terminal has no room for that column.
fn mixed_versions(rows: &[NodeStatus]) -> Option<String> {
    let mut versions = BTreeMap::<_, Vec<_>>::new();
    for row in rows.iter().filter(|row| row.reachable) {
        versions.entry(&row.version).or_default().push(row);
    }
    let versions: Vec<_> = versions
        .iter()
        .map(|(version, rows)| format!("{version} on {}", nodes(rows)))
        .collect();
    (versions.len() > 1).then(|| format!("the versions of hostd differ: {}", versions.join("; ")))
}

/// The nodes that still run an older hostd during an upgrade. The cluster version rises once all members support it.
fn pending_upgrade(rows: &[NodeStatus]) -> Option<String> {
    let cluster_version = |engine: &EngineIdentity| engine.rules;
    let in_force = rows
        .iter()
        .filter_map(|row| row.engine.as_ref().map(cluster_version))
        .max()?;
    let newest = rows
        .iter()
        .flat_map(|row| row.honours.iter().map(cluster_version))
        .max()?;
    if newest <= in_force {
        return None;
    }
    let lacks = |row: &&NodeStatus| !row.honours.iter().any(|engine| engine.rules == newest);
    let (old, silent): (Vec<_>, Vec<_>) = rows.iter().filter(lacks).partition(|row| row.reachable);
    let mut awaited = Vec::new();
    match old.as_slice() {
        [] => {}
        [_] => awaited.push(format!("{} runs a newer hostd", nodes(&old))),
        _ => awaited.push(format!("{} run a newer hostd", nodes(&old))),
    }
    match silent.as_slice() {
        [] => {}
        [_] => awaited.push(format!("{} answers", nodes(&silent))),
        _ => awaited.push(format!("{} answer", nodes(&silent))),
    }
    let when = match awaited.as_slice() {
        [] => "in a moment".to_owned(),
        awaited => format!("once {}", awaited.join(" and ")),
    };
    Some(format!(
        "the cluster version is {in_force}; it rises to {newest} by itself {when}"
    ))
}

fn nodes(rows: &[&NodeStatus]) -> String {
    let ids: Vec<String> = rows.iter().map(|row| row.id.to_string()).collect();
    match ids.as_slice() {
        [one] => format!("node {one}"),
        several => format!("nodes {}", several.join(", ")),
    }
}

fn row(shown: &MemberStatus) -> Vec<String> {
    let node = &shown.node;
    if !node.reachable {
        let mut row = vec![node.id.to_string(), node.address.clone()];
        row.extend(std::iter::repeat_n("-".to_owned(), COLUMNS.len() - 3));
        row.push(health(shown).to_owned());
        return row;
    }
    let plugins: Vec<_> = node
        .plugins
        .iter()
        .map(|plugin| format!("{} {}", plugin.name, plugin.version))
        .collect();
    vec![
        node.id.to_string(),
        node.address.clone(),
        node.version.clone(),
        role(node.role).to_owned(),
        if node.leader { "yes" } else { "no" }.to_owned(),
        node.term.to_string(),
        node.last_log.to_string(),
        node.applied.to_string(),
        node.checkpoint.to_string(),
        node.digest.get(..DIGEST_DIGITS).unwrap_or("-").to_owned(),
        output::size(node.data_bytes),
        plugins.join(", "),
        health(shown).to_owned(),
    ]
}

fn role(role: Role) -> &'static str {
    match role {
        Role::Leader => "leader",
        Role::Follower => "follower",
        Role::Candidate => "candidate",
        Role::Learner => "learner",
        Role::Unknown => "-",
    }
}

fn health(shown: &MemberStatus) -> &'static str {
    let node = &shown.node;
    match node.health {
        _ if is_removed(node) => "removed",
        Health::Ok => shown.degraded().unwrap_or("ok"),
        Health::Lagging => shown.degraded().unwrap_or("lagging"),
        Health::NoSpace => "no_space",
        Health::Quarantined => "quarantined",
        Health::Unreachable => "unreachable",
    }
}
