//! RAFT: shows the leader, the members and the state of this node, and changes the members.

use hostd_glob::Pattern;
use hostd_protocol::{Access, Member, MemberChange, RaftInfo, Request, Response, Role};

use super::snapshot::snapshot;
use super::{Invocation, Step, help, number, subcommand, unknown_subcommand};
use crate::resp::session::Session;
use crate::resp::wire::encode::Value;
use crate::shown::field;
use crate::{Redirection, Service};

/// Patterns of one RAFT INFO or CONFIG GET, and bytes of each. All names are much shorter.
const PATTERNS_MAX: usize = 64;
const PATTERN_BYTES_MAX: usize = 256;

const HELP: &[&str] = &[
    "RAFT HELP: this text",
    "RAFT INFO [pattern ...]: the state of this node",
    "RAFT LEADER: the leader's address",
    "RAFT SERVER ADD id address [VOTER|NONVOTER]: adds a node",
    "RAFT SERVER DEMOTE id: makes a voter a learner",
    "RAFT SERVER LIST: the members",
    "RAFT SERVER PROMOTE id: makes a learner a voter",
    "RAFT SERVER REMOVE id: removes a node; hostd --recover brings it back",
    "RAFT SNAPSHOT FILE id: the path of a snapshot on this node",
    "RAFT SNAPSHOT LIST: the snapshots of this node",
    "RAFT SNAPSHOT NOW: takes a snapshot",
    "RAFT SNAPSHOT READ id [RANGE start end]: the bytes of a snapshot, or those from start to end",
];

pub(super) fn raft<'a, S: Service>(
    invocation: &Invocation<'_, 'a, S>,
    arguments: &[Vec<u8>],
) -> Step<'a> {
    let (wanted, rest) = subcommand(arguments);
    match (wanted.as_str(), rest) {
        ("leader", []) => invocation.ask(Request::Raft, |response| match response {
            Response::Raft(info) => {
                let address = info.leader.map(|(_, address)| address);
                Some(Value::from(address.unwrap_or_default()))
            }
            _ => None,
        }),
        ("info", wanted) => match patterns(wanted) {
            Ok(patterns) => invocation.ask(Request::Raft, move |response| match response {
                Response::Raft(info) => Some(info_of(&info, &patterns)),
                _ => None,
            }),
            Err(refusal) => Step::Now(refusal),
        },
        ("server", rest) => server(invocation, rest),
        ("snapshot", rest) => snapshot(invocation, rest),
        ("help", []) => Step::Now(help(HELP)),
        (wanted, _) => Step::Now(unknown_subcommand("raft", wanted)),
    }
}

/// Compiles patterns of names that are in lowercase, or says why they are refused.
pub(super) fn patterns(wanted: &[Vec<u8>]) -> Result<Vec<Pattern>, Value> {
    let longest = wanted.iter().map(Vec::len).max().unwrap_or_default();
    if wanted.len() > PATTERNS_MAX || longest > PATTERN_BYTES_MAX {
        return Err(Value::error(format!(
            "too_large the limit is {PATTERNS_MAX} patterns of {PATTERN_BYTES_MAX} bytes, and these are {} of up to {longest}",
            wanted.len()
        )));
    }
    let wanted = wanted.iter().map(|one| one.to_ascii_lowercase());
    Ok(wanted.map(|one| Pattern::new(&one)).collect())
}

fn server<'a, S: Service>(invocation: &Invocation<'_, 'a, S>, arguments: &[Vec<u8>]) -> Step<'a> {
    let (wanted, rest) = subcommand(arguments);
    let change = match (wanted.as_str(), rest) {
        ("list", []) => {
            return invocation.ask(Request::Raft, |response| match response {
                Response::Raft(info) => {
                    Some(Value::Array(info.members.iter().map(member).collect()))
                }
                _ => None,
            });
        }
        ("add", [id, address]) => add(id, address, b"voter"),
        ("add", [id, address, kind]) => add(id, address, kind),
        ("remove", [id]) => number(id).map(MemberChange::Remove),
        ("promote", [id]) => number(id).map(MemberChange::Promote),
        ("demote", [id]) => number(id).map(MemberChange::Demote),
        (wanted, _) => return Step::Now(unknown_subcommand("raft", wanted)),
    };
    let Some(change) = change else {
        let usage =
            "invalid argument: a node's id must be a number, and its kind VOTER or NONVOTER";
        return Step::Now(Value::error(usage));
    };
    if let Some(redirection) = redirect_error(
        &invocation.shared.service,
        invocation.session,
        Access::Write,
    ) {
        return Step::Now(redirection);
    }
    invocation.ask(Request::Member(change), |response| match response {
        Response::Done => Some(Value::from("1")),
        _ => None,
    })
}

/// The answer that redirects a client, if another node must serve it. A visitor is told no address: its calls are forwarded.
pub(in crate::resp) fn redirect_error(
    service: &impl Service,
    session: &Session,
    access: Access,
) -> Option<Value> {
    let redirection = service.redirection(access)?;
    if session.is_visitor(service) {
        return None;
    }
    Some(Value::Error(match redirection {
        Redirection::Moved(address) => format!("MOVED 0 {address}"),
        Redirection::Try(address) => format!("TRY {address}"),
        Redirection::Nowhere => "CLUSTERDOWN no leader is known; try again shortly".into(),
    }))
}

fn add(id: &[u8], address: &[u8], kind: &[u8]) -> Option<MemberChange> {
    let learner = match kind.to_ascii_lowercase().as_slice() {
        b"voter" => false,
        b"nonvoter" => true,
        _ => return None,
    };
    Some(MemberChange::Add {
        node: number(id)?,
        address: std::str::from_utf8(address).ok()?.to_owned(),
        learner,
    })
}

fn member(member: &Member) -> Value {
    Value::sorted([
        ("id", member.id.to_string()),
        ("address", member.address.clone()),
        ("leader", member.leader.to_string()),
        ("voter", member.voter.to_string()),
    ])
}

/// The pairs whose names match one of the patterns, or all pairs if there are no patterns.
fn info_of(info: &RaftInfo, patterns: &[Pattern]) -> Value {
    let configuration: Vec<String> = info
        .members
        .iter()
        .map(|member| {
            let kind = if member.voter { "Voter" } else { "Nonvoter" };
            format!(
                "{{Suffrage:{kind} ID:{} Address:{}}}",
                member.id,
                field(&member.address)
            )
        })
        .collect();
    let others = info.members.iter();
    let others = others.filter(|member| member.voter && member.id != info.id);
    let contact = info
        .last_contact_ms
        .map_or_else(|| "never".into(), |since| format!("{since}ms"));
    let pairs = [
        ("applied_index", info.applied.to_string()),
        ("commit_index", info.committed.to_string()),
        (
            "fsm_pending",
            info.committed.saturating_sub(info.applied).to_string(),
        ),
        ("id", info.id.to_string()),
        ("last_contact", contact),
        ("last_log_index", info.last_log.1.to_string()),
        ("last_log_term", info.last_log.0.to_string()),
        ("last_snapshot_index", info.snapshot.1.to_string()),
        ("last_snapshot_term", info.snapshot.0.to_string()),
        (
            "latest_configuration",
            format!("[{}]", configuration.join(" ")),
        ),
        (
            "leader",
            info.leader
                .as_ref()
                .map_or(String::new(), |(_, address)| address.clone()),
        ),
        // By this node's own log. It does not know what else the leader has.
        (
            "logs_behind",
            info.last_log.1.saturating_sub(info.applied).to_string(),
        ),
        ("num_peers", others.count().to_string()),
        ("state", state(info.role).to_owned()),
        ("term", info.term.to_string()),
        ("voter", info.voter.to_string()),
    ];
    let wanted = |name: &str| {
        patterns.is_empty()
            || patterns
                .iter()
                .any(|pattern| pattern.matches(name.as_bytes()))
    };
    Value::sorted(pairs.into_iter().filter(|(name, _)| wanted(name)))
}

fn state(role: Role) -> &'static str {
    match role {
        Role::Leader => "Leader",
        Role::Candidate => "Candidate",
        Role::Follower | Role::Learner => "Follower",
        Role::Unknown => "Shutdown",
    }
}
