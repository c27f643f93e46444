//! CLUSTER: describes the nodes in the format of Redis Cluster.
//!
//! The answering node claims all slots, because every node accepts every command and forwards it if necessary. With
//! `--redirect` nodes do not forward, so the leader has all slots. The other nodes are listed as replicas, so that
//! clients know them when that node is down.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use hostd_protocol::{Access, Member, NodeId, RaftInfo, Request, Response, Role};

use super::{Invocation, Step, help, subcommand, unexpected, unknown_subcommand};
use crate::resp::wire::encode::Value;
use crate::shown::field;
use crate::{Redirection, Service};

/// Slots of a Redis cluster.
const SLOTS: i64 = 16_384;

/// In Redis Cluster, a node's port for other nodes is its client port plus this.
const BUS_PORT_OFFSET: u32 = 10_000;

const HELP: &[&str] = &[
    "CLUSTER HELP: this text",
    "CLUSTER INFO: the state of the cluster",
    "CLUSTER KEYSLOT key: the slot of a key",
    "CLUSTER MYID: the id of this node",
    "CLUSTER NODES: the nodes, one per line",
    "CLUSTER SHARDS: the nodes, for newer clients",
    "CLUSTER SLOTS: the nodes, for older clients",
];

pub(super) fn cluster<'a, S: Service>(
    invocation: &Invocation<'_, 'a, S>,
    arguments: &[Vec<u8>],
) -> Step<'a> {
    let (wanted, rest) = subcommand(arguments);
    let render: fn(&Nodes) -> Value = match (wanted.as_str(), rest) {
        ("info", []) => info,
        ("myid", []) => |nodes| Value::from(id(nodes.own)),
        ("nodes", []) => lines,
        ("slots", []) => slots,
        ("shards", []) => shards,
        ("keyslot", [key]) => return Step::Now(Value::Integer(i64::from(slot(key)))),
        ("help", []) => return Step::Now(help(HELP)),
        (wanted, _) => return Step::Now(unknown_subcommand("cluster", wanted)),
    };
    // A node that redirects its clients has no slots.
    let redirection = invocation.shared.service.redirection(Access::Write);
    let leads = matches!(
        redirection,
        Some(Redirection::Moved(_) | Redirection::Try(_))
    );
    let Some(node) = invocation.node() else {
        return super::not_logged_in();
    };
    // Only these say which nodes are down. To ask all nodes can take a second, and clients ask for the slots often.
    let with_health = matches!(wanted.as_str(), "nodes" | "shards");
    Step::Later(Box::pin(async move {
        if let Ok(Response::Raft(info)) = node.ask(Request::Raft).await {
            let mut nodes = Nodes::of(&info, leads);
            if with_health
                && let Ok(Response::Status(statuses)) =
                    node.ask(Request::Status { all: true }).await
            {
                let down = statuses.iter().filter(|status| !status.reachable);
                nodes.down = down.map(|status| status.id).collect();
            }
            return render(&nodes);
        }
        // A client without the right to observe the node may still see the members.
        match node.ask(Request::Members).await {
            Ok(Response::Members(members)) => render(&Nodes::of_members(members)),
            Ok(_) => unexpected(),
            Err(error) => error,
        }
    }))
}

/// The nodes, the owner of all slots first.
struct Nodes {
    own: u64,
    term: u64,
    members: Vec<Member>,
    /// Those that did not answer this node.
    down: BTreeSet<NodeId>,
    /// There is a leader.
    ok: bool,
}

impl Nodes {
    fn of(info: &RaftInfo, leader_first: bool) -> Self {
        let mut members = info.members.clone();
        if info.role == Role::Unknown {
            // It was removed from the cluster, so its clients must go to the others.
            members.retain(|member| member.id != info.id);
        }
        let leader = info.leader.as_ref().map(|(id, _)| *id);
        let owner = leader.filter(|_| leader_first).unwrap_or(info.id);
        members.sort_by_key(|member| (member.id != owner, member.id));
        Self {
            own: info.id,
            term: info.term,
            members,
            down: BTreeSet::new(),
            ok: leader.is_some(),
        }
    }

    /// The nodes with the leader as the owner.
    fn of_members(mut members: Vec<Member>) -> Self {
        members.sort_by_key(|member| (!member.leader, member.id));
        let first = members.first();
        Self {
            own: first.map_or(0, |member| member.id),
            term: 0,
            ok: first.is_some_and(|member| member.leader),
            members,
            down: BTreeSet::new(),
        }
    }
}

/// An id as a Redis cluster has them: 40 hexadecimal digits.
fn id(node: u64) -> String {
    format!("{node:040x}")
}

fn host_and_port(member: &Member) -> (&str, u16) {
    let (host, port) = member
        .address
        .rsplit_once(':')
        .unwrap_or((&member.address, "0"));
    let host = host.trim_start_matches('[').trim_end_matches(']');
    (host, port.parse().unwrap_or(0))
}

fn info(nodes: &Nodes) -> Value {
    let count = nodes.members.len();
    let (state, slots) = if nodes.ok { ("ok", SLOTS) } else { ("fail", 0) };
    let term = nodes.term;
    Value::from(format!(
        "cluster_enabled:1\r\ncluster_state:{state}\r\ncluster_slots_assigned:{SLOTS}\r\n\
         cluster_slots_ok:{slots}\r\ncluster_slots_pfail:0\r\ncluster_slots_fail:{}\r\n\
         cluster_known_nodes:{count}\r\ncluster_size:1\r\ncluster_current_epoch:{term}\r\n\
         cluster_my_epoch:{term}\r\n",
        SLOTS - slots
    ))
}

fn lines(nodes: &Nodes) -> Value {
    let mut text = String::new();
    let owner = nodes.members.first().map(|member| member.id);
    for (position, member) in nodes.members.iter().enumerate() {
        let (host, port) = host_and_port(member);
        let bus = u32::from(port) + BUS_PORT_OFFSET;
        let own = if member.id == nodes.own {
            "myself,"
        } else {
            ""
        };
        let (role, master, slots) = match (position, owner) {
            (0, _) | (_, None) => ("master", "-".to_owned(), format!(" 0-{}", SLOTS - 1)),
            (_, Some(owner)) => ("slave", id(owner), String::new()),
        };
        // In Redis Cluster, `fail?` is what one node finds, and `fail` what most nodes agree on.
        let (failed, link) = if nodes.down.contains(&member.id) {
            (",fail?", "disconnected")
        } else {
            ("", "connected")
        };
        // Writing to memory does not fail.
        let _ = writeln!(
            text,
            "{} {}:{port}@{bus} {own}{role}{failed} {master} 0 0 {} {link}{slots}",
            id(member.id),
            field(host),
            nodes.term,
        );
    }
    Value::from(text)
}

fn slots(nodes: &Nodes) -> Value {
    let mut all = vec![Value::Integer(0), Value::Integer(SLOTS - 1)];
    all.extend(nodes.members.iter().map(|member| {
        let (host, port) = host_and_port(member);
        Value::Array(vec![
            Value::from(host),
            Value::Integer(port.into()),
            Value::from(id(member.id)),
            Value::Array(Vec::new()),
        ])
    }));
    Value::Array(vec![Value::Array(all)])
}

fn shards(nodes: &Nodes) -> Value {
    let member = |(position, member): (usize, &Member)| {
        let (host, port) = host_and_port(member);
        let role = if position == 0 { "master" } else { "replica" };
        let health = if nodes.down.contains(&member.id) {
            "failed"
        } else {
            "online"
        };
        let pairs = [
            ("id", Value::from(id(member.id))),
            ("port", Value::Integer(port.into())),
            ("ip", Value::from(host)),
            ("endpoint", Value::from(host)),
            ("role", Value::from(role)),
            ("replication-offset", Value::Integer(0)),
            ("health", Value::from(health)),
        ];
        Value::map(pairs)
    };
    let range = vec![Value::Integer(0), Value::Integer(SLOTS - 1)];
    let members = nodes.members.iter().enumerate().map(member).collect();
    let shard = [
        ("slots", Value::Array(range)),
        ("nodes", Value::Array(members)),
    ];
    Value::Array(vec![Value::map(shard)])
}

/// The slot of a key. If the key has text between its first `{` and the next `}`, only that counts.
fn slot(key: &[u8]) -> u16 {
    let tag = key.iter().position(|byte| *byte == b'{').and_then(|open| {
        let rest = &key[open + 1..];
        let length = rest.iter().position(|byte| *byte == b'}')?;
        (length > 0).then(|| &rest[..length])
    });
    crc16(tag.unwrap_or(key)) % SLOTS as u16
}

/// CRC16-CCITT (XMODEM), as the specification of Redis Cluster says.
fn crc16(bytes: &[u8]) -> u16 {
    bytes.iter().fold(0, |crc: u16, byte| {
        (0..8).fold(crc ^ (u16::from(*byte) << 8), |crc, _| {
            let carried = crc & 0x8000 != 0;
            (crc << 1) ^ if carried { 0x1021 } else { 0 }
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_those_of_redis() {
        assert_eq!(crc16(b"123456789"), 0x31c3);
        assert_eq!(slot(b"foo"), 12_182);
        assert_eq!(slot(b"{foo}.bar"), slot(b"foo"));
        assert_eq!(slot(b"{}.bar"), crc16(b"{}.bar") % 16_384);
    }

    #[test]
    fn the_answering_node_comes_first_unless_it_redirects_its_clients() {
        let member = |id: u64| Member {
            id,
            address: format!("[::1]:{id}"),
            voter: true,
            leader: id == 2,
        };
        let info = RaftInfo {
            id: 3,
            address: "[::1]:3".into(),
            role: Role::Follower,
            voter: true,
            leader: Some((2, "[::1]:2".into())),
            term: 4,
            last_log: (4, 9),
            committed: 9,
            applied: 9,
            snapshot: (0, 0),
            members: (1..=3).map(member).collect(),
            last_contact_ms: None,
        };
        let order = |leader_first| -> Vec<u64> {
            let nodes = Nodes::of(&info, leader_first);
            nodes.members.iter().map(|member| member.id).collect()
        };
        assert_eq!(order(false), [3, 1, 2]);
        assert_eq!(order(true), [2, 1, 3]);
        assert_eq!(host_and_port(&member(7)), ("::1", 7));
        let Value::Bulk(text) = lines(&Nodes::of(&info, false)) else {
            panic!("no text");
        };
        let text = String::from_utf8(text).unwrap();
        let own = format!(
            "{} ::1:3@10003 myself,master - 0 0 4 connected 0-16383\n",
            id(3)
        );
        assert!(text.starts_with(&own), "{text}");
        let removed = RaftInfo {
            role: Role::Unknown,
            ..info
        };
        let others = Nodes::of(&removed, false).members;
        assert_eq!(others, [member(1), member(2)]);
    }

    #[test]
    fn nodes_that_do_not_answer_are_shown_as_failed() {
        let member = |id: u64| Member {
            id,
            address: format!("h:{id}"),
            voter: true,
            leader: id == 1,
        };
        let nodes = Nodes {
            down: BTreeSet::from([3]),
            ..Nodes::of_members((1..=3).map(member).collect())
        };
        let Value::Bulk(text) = lines(&nodes) else {
            panic!("no text");
        };
        let text = String::from_utf8(text).unwrap();
        let flags: Vec<Vec<&str>> = text
            .lines()
            .map(|line| line.split(' ').collect::<Vec<_>>())
            .map(|fields| vec![fields[2], fields[7]])
            .collect();
        let expected = [
            ["myself,master", "connected"],
            ["slave", "connected"],
            ["slave,fail?", "disconnected"],
        ];
        assert_eq!(flags, expected);
        let shown = format!("{:?}", shards(&nodes));
        let online = format!("{:?}", Value::from("online"));
        let failed = format!("{:?}", Value::from("failed"));
        let counts = (
            shown.matches(&online).count(),
            shown.matches(&failed).count(),
        );
        assert_eq!(counts, (2, 1), "{shown}");
    }
}
