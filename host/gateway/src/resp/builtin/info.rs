//! INFO: describes the node in sections of `name:value` lines, as Redis does.

use std::fmt::Write as _;
use std::time::Duration;

use hostd_protocol::text::one_line;
use hostd_protocol::{Consistency, RaftInfo, Reply, Request, Response, Role};

use super::{Invocation, Node, Step, unexpected};
use crate::context::Shared;
use crate::resp::Frontend;
use crate::resp::call::known;
use crate::resp::clients::Facts;
use crate::resp::wire::encode::Value;
use crate::{Mode, Service};

/// The version of Redis whose commands and replies hostd follows. Some libraries check it.
const REDIS_VERSION: &str = "7.0.0";

pub(super) fn info<'a, S: Service>(
    invocation: &Invocation<'_, 'a, S>,
    arguments: &[Vec<u8>],
) -> Step<'a> {
    let Some(node) = invocation.node() else {
        return super::not_logged_in();
    };
    let wanted: Vec<String> = arguments
        .iter()
        .map(|section| String::from_utf8_lossy(section).to_ascii_lowercase())
        .collect();
    let all = ["default", "all", "everything"];
    let all = wanted.is_empty() || wanted.iter().any(|wanted| all.contains(&&**wanted));
    let (shared, frontend) = (invocation.shared, invocation.frontend);
    Step::Later(Box::pin(async move {
        // A client without the right to observe the node still gets the other sections, which libraries need.
        let raft = match node.ask(Request::Raft).await {
            Ok(Response::Raft(raft)) => Some(raft),
            _ => None,
        };
        let cluster = match node.ask(Request::Cluster).await {
            Ok(Response::Reply(Reply::Text(cluster))) => cluster,
            _ => String::new(),
        };
        let plugins = match node.ask(Request::Commands).await {
            Ok(Response::Commands(plugins)) => plugins,
            Ok(_) => return unexpected(),
            Err(error) => return error,
        };
        let plugins: Vec<String> = plugins
            .iter()
            .map(|plugin| {
                let (name, version) = (one_line(&plugin.name), one_line(&plugin.version));
                format!("{name}:version={version}\r\n")
            })
            .collect();
        let sections = [
            ("server", server(shared.port, frontend.statistics.uptime())),
            ("clients", clients(shared, frontend)),
            ("memory", memory()),
            ("persistence", PERSISTENCE.to_owned()),
            ("stats", stats(frontend)),
            ("replication", replication(&cluster, raft.as_deref())),
            ("cpu", processor()),
            ("errorstats", errors(frontend)),
            ("cluster", "cluster_enabled:1\r\n".to_owned()),
            ("plugins", plugins.concat()),
            ("keyspace", keyspace(&node).await),
        ];
        let text: Vec<String> = sections
            .iter()
            .filter(|(name, _)| all || wanted.iter().any(|wanted| wanted == name))
            .map(|(name, lines)| format!("# {}\r\n{lines}", capitalised(name)))
            .collect();
        Value::from(text.join("\r\n"))
    }))
}

/// Some libraries wait for `loading:0` before they send commands. Nothing is ever saved in the background, because every
/// write is logged at once.
const PERSISTENCE: &str =
    "loading:0\r\nrdb_bgsave_in_progress:0\r\naof_enabled:1\r\naof_rewrite_in_progress:0\r\n";

fn server(port: Option<u16>, uptime: Duration) -> String {
    let port = port.map_or_else(String::new, |port| format!("tcp_port:{port}\r\n"));
    let seconds = uptime.as_secs();
    format!(
        "redis_version:{REDIS_VERSION}\r\nredis_mode:standalone\r\nhostd_version:{}\r\nos:{}\r\narch_bits:{}\r\n\
         process_id:{}\r\n{port}uptime_in_seconds:{seconds}\r\nuptime_in_days:{}\r\n",
        env!("CARGO_PKG_VERSION"),
        std::env::consts::OS,
        usize::BITS,
        std::process::id(),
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

/// The memory of the whole process, where the system tells it.
fn memory() -> String {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mut lines = String::new();
    for (names, field) in [
        (&["used_memory", "used_memory_rss"][..], "VmRSS:"),
        (&["used_memory_peak"][..], "VmHWM:"),
    ] {
        let Some(bytes) = bytes(&status, field) else {
            continue;
        };
        for name in names {
            // Writing to memory does not fail.
            let _ = write!(lines, "{name}:{bytes}\r\n{name}_human:{}\r\n", human(bytes));
        }
    }
    lines
        + "maxmemory:0\r\nmaxmemory_human:0B\r\nmaxmemory_policy:noeviction\r\nmem_allocator:libc\r\n"
}

/// A field of `/proc/self/status`, which is in kibibytes.
fn bytes(status: &str, field: &str) -> Option<u64> {
    let mut lines = status.lines();
    let value = lines.find_map(|line| line.strip_prefix(field))?;
    let kibibytes: u64 = value.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kibibytes << 10)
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

fn stats(frontend: &Frontend) -> String {
    let (statistics, subscribers) = (&frontend.statistics, &frontend.subscribers);
    format!(
        "total_connections_received:{}\r\ntotal_commands_processed:{}\r\nevicted_keys:0\r\npubsub_channels:{}\r\n\
         pubsub_patterns:{}\r\ntracking_total_keys:{}\r\ntotal_error_replies:{}\r\n",
        statistics.connections(),
        statistics.commands(),
        subscribers.channels(),
        subscribers.patterns(),
        frontend.tracked.count(),
        statistics.errors().all,
    )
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
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    seconds(&stat).map_or_else(String::new, |[user, system]| {
        format!("used_cpu_sys:{system:.6}\r\nused_cpu_user:{user:.6}\r\n")
    })
}

/// The times in user and in kernel mode: the fields 14 and 15 of `/proc/self/stat`, in hundredths of a second.
fn seconds(stat: &str) -> Option<[f64; 2]> {
    // The second field is the program's name in parentheses, which may have spaces.
    let mut fields = stat.rsplit_once(')')?.1.split_ascii_whitespace().skip(11);
    let mut next = || Some(fields.next()?.parse::<f64>().ok()? / 100.0);
    Some([next()?, next()?])
}

/// The number of keys in each database, if a plugin has Redis's DBSIZE. How many of them have a deadline is not known. Libraries expect at
/// least two values, and 0 means in Redis that the average is not known.
async fn keyspace<S: Service>(node: &Node<'_, S>) -> String {
    let mut lines = String::new();
    for database in 0..node.shared.service.cluster_info().database_count {
        let Some(mut call) = known(node.shared, database, &[b"dbsize"]) else {
            break;
        };
        // This node's own state, so that INFO is answered without a leader too.
        call.call.consistency = Consistency::Stale;
        match node.submit(call, Mode::ReadOnly, false).await {
            Ok(Reply::Integer(keys @ 1..)) => {
                // Writing to memory does not fail.
                let _ = write!(lines, "db{database}:keys={keys},avg_ttl=0\r\n");
            }
            Ok(_) => {}
            // The audit log gets one refusal, not one for each database.
            Err(_) => break,
        }
    }
    lines
}

/// Every node says `role:master`, because every node accepts writes. `raft_role` has its role in Raft.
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
            "raft_role:{role}\r\nraft_term:{}\r\nraft_leader:{}\r\nraft_applied_index:{}\r\n",
            raft.term,
            leader.map_or("".into(), |(_, address)| one_line(address)),
            raft.applied,
        )
}

fn capitalised(name: &str) -> String {
    if name == "cpu" {
        return "CPU".into();
    }
    let mut letters = name.chars();
    letters.next().map_or_else(String::new, |first| {
        first.to_ascii_uppercase().to_string() + letters.as_str()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processor_time_is_found_behind_any_name() {
        let stat = "7 (my (own) hostd) S 1 7 7 0 -1 4194304 90 0 0 0 250 25 0 0 20";
        assert_eq!(seconds(stat), Some([2.5, 0.25]));
        assert_eq!(seconds(""), None);
    }

    #[test]
    fn memory_is_shown_in_bytes_and_for_people() {
        let status = "Name:\thostd\nVmHWM:\t    2048 kB\nVmRSS:\t    1536 kB\n";
        assert_eq!(bytes(status, "VmRSS:"), Some(1_572_864));
        assert_eq!(bytes(status, "VmHWM:"), Some(2 << 20));
        assert_eq!(bytes("", "VmRSS:"), None);
        let shown = [1_023, 1_536, 1_572_864, 5 << 30].map(human);
        assert_eq!(shown, ["1023B", "1.50K", "1.50M", "5.00G"]);
    }
}
