//! INFO: describes the node in sections of `name:value` lines, as Redis does.

use std::fmt::Write as _;
use std::time::UNIX_EPOCH;

use hostd_files::system;
use hostd_protocol::text::one_line;
use hostd_protocol::{Consistency, PluginDescription, RaftInfo, Reply, Request, Response, Role};
use tokio::time::Instant;

use super::{Invocation, Node, Step, unexpected};
use crate::context::Shared;
use crate::resp::Frontend;
use crate::resp::call::known;
use crate::resp::clients::Facts;
use crate::resp::clients::statistics::Statistics;
use crate::resp::wire::encode::Value;
use crate::{Check, CommandStats, Mode, Service};

/// The version of Redis whose commands and replies hostd follows. Some libraries check it.
const REDIS_VERSION: &str = "7.0.0";

/// The sections, in Redis's order.
const SECTIONS: [&str; 13] = [
    "Server",
    "Clients",
    "Memory",
    "Persistence",
    "Stats",
    "Replication",
    "CPU",
    "Modules",
    "Commandstats",
    "Errorstats",
    "Cluster",
    "Plugins",
    "Keyspace",
];

pub(super) fn info<'a, S: Service>(
    invocation: &Invocation<'_, 'a, S>,
    arguments: &[Vec<u8>],
) -> Step<'a> {
    let Some(node) = invocation.node() else {
        return super::not_logged_in();
    };
    let wanted = wanted(arguments);
    let (shared, frontend) = (invocation.shared, invocation.frontend);
    let is_visitor = invocation.session.is_visitor(&shared.service);
    Step::Later(Box::pin(async move {
        // This also refuses a client that no access rule names.
        let plugins = match node.ask(Request::Commands).await {
            Ok(Response::Commands(plugins)) => plugins,
            Ok(_) => return unexpected(),
            Err(error) => return error,
        };
        // A client without the right to observe the node still gets the rest, which libraries need.
        let mut raft = None;
        if !is_visitor
            && wanted
                .iter()
                .any(|name| matches!(*name, "Replication" | "Commandstats"))
            && let Ok(Response::Raft(found)) = node.ask(Request::Raft).await
        {
            raft = Some(found);
        }
        let mut sections = Vec::with_capacity(wanted.len());
        for name in wanted {
            let lines = match name {
                _ if is_visitor => for_visitors(name),
                "Server" => server(shared.port, &frontend.statistics),
                "Clients" => clients(shared, frontend),
                "Memory" => memory(shared.load.memory_bytes()),
                "Persistence" => persistence(&shared.service),
                "Stats" => stats(frontend),
                "Replication" => replication(&cluster_id(&node).await, raft.as_deref()),
                "CPU" => processor(),
                "Commandstats" if raft.is_some() => commands(&shared.service, frontend),
                "Errorstats" => errors(frontend),
                "Cluster" => "cluster_enabled:1\r\n".to_owned(),
                "Plugins" => plugins.iter().map(plugin).collect(),
                "Keyspace" => keyspace(&node).await,
                _ => String::new(),
            };
            sections.push(format!("# {name}\r\n{lines}"));
        }
        Value::from(sections.join("\r\n"))
    }))
}

/// The sections that the arguments of INFO select. As in Redis, `default` has all but the long one.
fn wanted(arguments: &[Vec<u8>]) -> Vec<&'static str> {
    let has = |name: &str| {
        arguments
            .iter()
            .any(|word| word.eq_ignore_ascii_case(name.as_bytes()))
    };
    let (all, default) = (
        has("all") || has("everything"),
        arguments.is_empty() || has("default"),
    );
    let is_wanted = |name: &&str| all || (default && *name != "Commandstats") || has(name);
    SECTIONS.into_iter().filter(is_wanted).collect()
}

/// The lines of a section that libraries need to connect. They are the same in every cluster.
fn for_visitors(section: &str) -> String {
    match section {
        "Server" => format!("redis_version:{REDIS_VERSION}\r\nredis_mode:standalone\r\n"),
        "Memory" => "maxmemory_policy:noeviction\r\n".to_owned(),
        "Persistence" => "loading:0\r\n".to_owned(),
        "Replication" => replication("", None),
        _ => String::new(),
    }
}

fn plugin(plugin: &PluginDescription) -> String {
    let (name, version) = (one_line(&plugin.name), one_line(&plugin.version));
    format!("{name}:version={version}\r\n")
}

/// Some libraries wait for `loading:0` before they send commands. Every write is logged at once, so nothing is unsaved, and
/// nothing is saved in the background. Alerts look at the status, which says whether the disk has room.
fn persistence(service: &impl Service) -> String {
    let is_full = |check: &Check| check.name == "disk" && check.problem.is_some();
    let status = if service.checks().iter().any(is_full) {
        "err"
    } else {
        "ok"
    };
    format!(
        "loading:0\r\nasync_loading:0\r\nrdb_changes_since_last_save:0\r\nrdb_bgsave_in_progress:0\r\n\
         rdb_last_bgsave_status:ok\r\nrdb_last_bgsave_time_sec:-1\r\nrdb_current_bgsave_time_sec:-1\r\naof_enabled:1\r\n\
         aof_rewrite_in_progress:0\r\naof_rewrite_scheduled:0\r\naof_last_rewrite_time_sec:-1\r\n\
         aof_current_rewrite_time_sec:-1\r\naof_last_bgrewrite_status:ok\r\naof_last_write_status:{status}\r\n"
    )
}

fn server(port: Option<u16>, statistics: &Statistics) -> String {
    let port = port.map_or_else(String::new, |port| format!("tcp_port:{port}\r\n"));
    let seconds = statistics.uptime().as_secs();
    format!(
        "redis_version:{REDIS_VERSION}\r\nredis_mode:standalone\r\nhostd_version:{}\r\nos:{}\r\narch_bits:{}\r\n\
         process_id:{}\r\nrun_id:{}\r\n{port}server_time_usec:{}\r\nuptime_in_seconds:{seconds}\r\nuptime_in_days:{}\r\n",
        env!("CARGO_PKG_VERSION"),
        std::env::consts::OS,
        usize::BITS,
        std::process::id(),
        statistics.run_id(),
        UNIX_EPOCH.elapsed().unwrap_or_default().as_micros(),
        seconds / 86_400,
    )
}

fn clients<S>(shared: &Shared<S>, frontend: &Frontend) -> String {
    let all = frontend.clients.all();
    let count = |has: fn(&Facts) -> bool| {
        all.iter()
            .filter(|client| has(&client.facts.lock()))
            .count()
    };
    format!(
        "connected_clients:{}\r\nmaxclients:{}\r\nblocked_clients:{}\r\ntracking_clients:{}\r\npubsub_clients:{}\r\n",
        shared.load.connections(),
        shared.limits.connections_max,
        shared.wait_queues.count(),
        count(|facts| facts.redirect.is_some()),
        count(Facts::is_subscribed),
    )
}

/// The memory of the whole process and of the machine, where the system tells it.
fn memory(clients_bytes: usize) -> String {
    let memory = system::memory();
    let mut lines = String::new();
    for (names, bytes) in [
        (&["used_memory", "used_memory_rss"][..], memory.resident),
        (&["used_memory_peak"][..], memory.resident_peak),
        (&["total_system_memory"][..], memory.total),
    ] {
        let Some(bytes) = bytes else {
            continue;
        };
        for name in names {
            // Writing to memory does not fail.
            let _ = write!(lines, "{name}:{bytes}\r\n{name}_human:{}\r\n", human(bytes));
        }
    }
    format!(
        "{lines}maxmemory:0\r\nmaxmemory_human:0B\r\nmaxmemory_policy:noeviction\r\nmem_clients_normal:{clients_bytes}\r\n\
         mem_allocator:libc\r\nactive_defrag_running:0\r\n"
    )
}

/// A size as Redis shows it, such as `1.50M`.
fn human(bytes: u64) -> String {
    let units = [("G", 30), ("M", 20), ("K", 10)];
    let unit = units.into_iter().find(|(_, shift)| bytes >> shift > 0);
    match unit {
        Some((unit, shift)) => format!("{:.2}{unit}", bytes as f64 / f64::from(1_u32 << shift)),
        None => format!("{bytes}B"),
    }
}

/// Hits, misses and expired keys are not counted, so they are left out. No key is evicted, and no process is forked.
fn stats(frontend: &Frontend) -> String {
    let (statistics, subscribers) = (&frontend.statistics, &frontend.subscribers);
    let [commands, input, output] = statistics.totals();
    let [command_rate, input_rate, output_rate] = statistics.rates(Instant::now());
    format!(
        "total_connections_received:{}\r\ntotal_commands_processed:{commands}\r\n\
         instantaneous_ops_per_sec:{command_rate:.0}\r\ntotal_net_input_bytes:{input}\r\ntotal_net_output_bytes:{output}\r\n\
         instantaneous_input_kbps:{:.2}\r\ninstantaneous_output_kbps:{:.2}\r\nrejected_connections:{}\r\n\
         sync_full:0\r\nsync_partial_ok:0\r\nsync_partial_err:0\r\nevicted_keys:0\r\npubsub_channels:{}\r\n\
         pubsub_patterns:{}\r\npubsubshard_channels:0\r\nlatest_fork_usec:0\r\ntotal_forks:0\r\ntracking_total_keys:{}\r\n\
         total_error_replies:{}\r\n",
        statistics.connections(),
        input_rate / 1024.0,
        output_rate / 1024.0,
        statistics.rejected(),
        subscribers.channels(),
        subscribers.patterns(),
        frontend.tracked.count(),
        statistics.errors().all,
    )
}

/// The commands of plugins. As in Redis, a rejected call does not count as a call.
fn commands(service: &impl Service, frontend: &Frontend) -> String {
    let mut lines = String::new();
    for (name, stats) in frontend.statistics.since_reset(service.command_stats()) {
        let CommandStats {
            calls,
            duration_us,
            rejected,
            failed,
        } = stats;
        let calls = calls.saturating_sub(rejected);
        // Writing to memory does not fail.
        let _ = write!(
            lines,
            "cmdstat_{}:calls={calls},usec={duration_us},usec_per_call={:.2},rejected_calls={rejected},failed_calls={failed}\r\n",
            one_line(&name),
            duration_us as f64 / calls.max(1) as f64,
        );
    }
    lines
}

fn errors(frontend: &Frontend) -> String {
    let mut lines = String::new();
    for (code, count) in frontend.statistics.errors().by_code {
        // Writing to memory does not fail.
        let _ = write!(lines, "errorstat_{code}:count={count}\r\n");
    }
    lines
}

/// The processor time of the whole process, where the system tells it.
fn processor() -> String {
    system::cpu_seconds().map_or_else(String::new, |[user, system]| {
        format!(
            "used_cpu_sys:{system:.6}\r\nused_cpu_user:{user:.6}\r\nused_cpu_sys_children:0.000000\r\n\
             used_cpu_user_children:0.000000\r\n"
        )
    })
}

/// The number of keys in each database, if a plugin has Redis's DBSIZE, and of those with a TTL, if it has COUNTEXPIRING. In
/// Redis too, `avg_ttl=0` means that the average is not known.
async fn keyspace<S: Service>(node: &Node<'_, S>) -> String {
    let mut lines = String::new();
    for database in 0..node.shared.service.cluster_info().database_count {
        let keys = match count(node, database, b"dbsize").await {
            Some(0) => continue,
            Some(keys) => keys,
            // The audit log gets one refusal, not one for each database.
            None => break,
        };
        // Keys may have been written between the two reads.
        let expires = count(node, database, b"countexpiring").await;
        let expires =
            expires.map_or_else(String::new, |count| format!("expires={},", count.min(keys)));
        // Writing to memory does not fail.
        let _ = write!(lines, "db{database}:keys={keys},{expires}avg_ttl=0\r\n");
    }
    lines
}

/// The number that a command replies; `None` if it is unknown or refused.
async fn count<S: Service>(node: &Node<'_, S>, database: u32, command: &[u8]) -> Option<i64> {
    let mut call = known(node.shared, database, &[command])?;
    // This node's own state, so that INFO is answered without a leader too.
    call.call.consistency = Consistency::Stale;
    match node.submit(call, Mode::ReadOnly, false).await {
        Ok(Reply::Integer(count)) => Some(count),
        _ => None,
    }
}

async fn cluster_id<S: Service>(node: &Node<'_, S>) -> String {
    match node.ask(Request::Cluster).await {
        Ok(Response::Reply(Reply::Text(cluster))) => cluster,
        _ => String::new(),
    }
}

/// Every node says `role:master`, because every node accepts writes. `raft_role` has its role in Raft, and the
/// offset is a log index.
fn replication(cluster: &str, raft: Option<&RaftInfo>) -> String {
    // In Redis too, a server that begins with the data of another one gets a new id.
    let id = match cluster {
        "" => String::new(),
        cluster => format!("master_replid:{cluster:0>40}\r\n"),
    };
    let lines = format!("role:master\r\nconnected_slaves:0\r\n{id}");
    let Some(raft) = raft else { return lines };
    let role = match raft.role {
        Role::Leader => "leader",
        Role::Follower => "follower",
        Role::Candidate => "candidate",
        Role::Learner => "learner",
        Role::Unknown => "unknown",
    };
    let leader = raft.leader.as_ref();
    lines
        + &format!(
            "master_repl_offset:{applied}\r\nraft_role:{role}\r\nraft_term:{}\r\nraft_leader:{}\r\n\
             raft_applied_index:{applied}\r\n",
            raft.term,
            leader.map_or("".into(), |(_, address)| one_line(address)),
            applied = raft.applied,
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sections_are_selected_as_in_redis() {
        let of = |words: &[&str]| {
            wanted(
                &words
                    .iter()
                    .map(|word| word.as_bytes().to_vec())
                    .collect::<Vec<_>>(),
            )
        };
        assert_eq!(
            of(&["keyspace", "nothing", "cpu", "CPU"]),
            ["CPU", "Keyspace"]
        );
        assert_eq!(of(&[]), of(&["default"]));
        assert!(!of(&[]).contains(&"Commandstats"));
        for all in [&["ALL"][..], &["everything"], &["default", "commandstats"]] {
            assert_eq!(of(all), SECTIONS);
        }
    }

    #[test]
    fn memory_is_shown_for_people() {
        let shown = [1_023, 1_536, 1_572_864, 5 << 30].map(human);
        assert_eq!(shown, ["1023B", "1.50K", "1.50M", "5.00G"]);
    }
}
