//! Messages between nodes. A peer has a certificate, but it may run another version or be faulty.

use hostd_machine::{FoundRow, Revision, RowsAnswer, RowsQuestion};
use hostd_protocol::{
    ClockComparison, Command, EngineIdentity, EnrollRequest, Failure, FailureCode, MemberChange,
    Outcome, Reply,
};
use hostd_replica::network::{
    ControlRequest, ControlResponse, Hello, HelloRejection, Joiner, NodeInfo, Opening, PeerRequest,
    PeerResponse, Refusal, RequestFrame, ResponseFrame, SnapshotHead, SnapshotPart, SnapshotReport,
    SnapshotResult,
};
use hostd_replica::types::wire::{AppendRequest, AppendResponse};
use hostd_replica::types::{LogEntry, Membership, Node, Payload, TypeConfig, log_id};
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;

use super::{Target, decoded_as, round_trip, seed};

pub(super) const TARGET: Target = Target {
    name: "peers",
    what: "frames between nodes are decoded or refused, in memory proportional to their size",
    run,
    seeds,
    bytes_max: 16_384,
    inputs: 20_000,
};

/// A log entry, a member or a nested reply needs dozens of bytes in memory for a few in the network, and collections
/// grow by doubling.
const FACTOR: usize = 512;

fn run(bytes: &[u8]) {
    let Some((choice, bytes)) = decoded_as(bytes) else {
        return;
    };
    let bytes = &*bytes;
    match choice % 10 {
        0 => round_trip::<Opening>(bytes, FACTOR),
        1 => round_trip::<Result<Hello, HelloRejection>>(bytes, FACTOR),
        2 => round_trip::<RequestFrame<ControlRequest>>(bytes, FACTOR),
        3 => round_trip::<ResponseFrame<ControlResponse>>(bytes, FACTOR),
        4 => round_trip::<RequestFrame<AppendRequest>>(bytes, FACTOR),
        5 => round_trip::<ResponseFrame<AppendResponse>>(bytes, FACTOR),
        6 => round_trip::<RequestFrame<PeerRequest>>(bytes, FACTOR),
        7 => round_trip::<ResponseFrame<Result<PeerResponse, Refusal>>>(bytes, FACTOR),
        8 => round_trip::<SnapshotHead>(bytes, FACTOR),
        _ => {
            round_trip::<SnapshotPart>(bytes, FACTOR);
            round_trip::<SnapshotReport>(bytes, FACTOR);
            round_trip::<SnapshotResult>(bytes, FACTOR);
        }
    }
}

fn node() -> Node {
    Node {
        address: "127.0.0.1:11001".into(),
        incarnation: 7,
        standing: hostd_replica::types::Standing::Voter,
    }
}

fn engine() -> EngineIdentity {
    EngineIdentity {
        wasmtime: "48.0.8".into(),
        target: "x86_64-unknown-linux-gnu".into(),
        rules: 5,
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = first_messages();
    seeds.extend(added_messages());
    seeds
}

/// Messages that this version of the protocol has contained since its first release.
fn first_messages() -> Vec<Vec<u8>> {
    let hello = Hello {
        protocol: hostd_replica::network::PROTOCOL_VERSION,
        software: "0.1.0".into(),
        node: 1,
        identity: node(),
        boot: 9,
        cluster: Some("c0ffee".into()),
        member_as_of: Some(3),
        replaces: false,
    };
    let asks = [
        PeerRequest::Write {
            command: Box::new(Command::Wake),
            within: std::time::Duration::from_secs(1),
        },
        PeerRequest::ReadIndex,
        PeerRequest::Change {
            change: MemberChange::Promote(2),
            within: std::time::Duration::MAX,
        },
        PeerRequest::Join(Joiner {
            id: 2,
            node: node(),
            replaces: true,
            honours: vec![engine()],
        }),
        PeerRequest::Status,
        PeerRequest::Enroll(Box::new(EnrollRequest {
            id: "0123456789".into(),
            proof: [7; 32],
            node: 4,
            hosts: vec!["node-4.example".into()],
            request: vec![0x30, 0],
        })),
        PeerRequest::Rows {
            checkpoint: 7,
            question: RowsQuestion::Sums {
                start: vec![7],
                ends: vec![vec![7, 1], vec![8]],
            },
            within: std::time::Duration::from_secs(1),
        },
        PeerRequest::Writes {
            commands: vec![Command::Wake, Command::Work],
            within: std::time::Duration::from_secs(1),
        },
    ];
    let outcome: Outcome = Ok(Reply::Array(vec![Reply::Nil, Reply::Integer(3)]));
    let tells: [Result<PeerResponse, Refusal>; 9] = [
        Ok(PeerResponse::Status(Box::new(super::protocol::status()))),
        Ok(PeerResponse::Outcome(outcome.clone())),
        Ok(PeerResponse::ReadIndex(7)),
        Ok(PeerResponse::Done),
        Ok(PeerResponse::Damaged("row 07".into())),
        Ok(PeerResponse::Rows(Box::new(RowsAnswer::Page {
            rows: vec![FoundRow {
                key: vec![7, 1],
                revision: Revision::default(),
                value: [3; 32],
            }],
            more: true,
        }))),
        Ok(PeerResponse::Identity(NodeInfo {
            id: 1,
            node: node(),
            initialized: true,
            joined: true,
            members: [(1, node())].into(),
            membership: Some(3),
            honours: vec![engine()],
        })),
        Err(Refusal::unknown(Failure::new(
            FailureCode::Timeout,
            "too late",
        ))),
        Ok(PeerResponse::Outcomes(vec![
            Ok(outcome),
            Err(Refusal::untouched(Failure::new(
                FailureCode::NoLeader,
                "none",
            ))),
        ])),
    ];
    let nodes = [1, 2, 3].map(|id| (id, Node::default()));
    let membership = Membership::new(vec![[1, 2].into()], nodes.into());
    let entries: Vec<LogEntry> = [
        EntryPayload::Blank,
        EntryPayload::Normal(Payload::from_bytes(vec![1, 2, 3].into())),
        EntryPayload::Membership(membership),
    ]
    .into_iter()
    .zip(5..)
    .map(|(payload, index)| LogEntry {
        log_id: log_id(3, index),
        payload,
    })
    .collect();
    let append = AppendEntriesRequest::<TypeConfig> {
        vote: openraft::impls::Vote::new(3, 1),
        prev_log_id: Some(log_id(3, 4)),
        entries,
        leader_commit: Some(log_id(3, 4)),
    };
    let question = |body| RequestFrame {
        group: 0,
        id: 1,
        body,
    };
    let mut seeds = vec![
        seed(0, &Opening::Control(hello.clone())),
        // `Opening::Retired`, which no node sends.
        seed(0, &3_u8),
        seed(1, &Ok::<_, HelloRejection>(hello)),
        seed(4, &question(AppendRequest::from(append))),
        seed(9, &SnapshotPart::Chunk(vec![1, 2, 3])),
    ];
    for body in asks {
        let (group, id) = (0, 1);
        seeds.push(seed(6, &RequestFrame { group, id, body }));
    }
    for body in tells {
        seeds.push(seed(
            7,
            &ResponseFrame {
                id: 1,
                body: Ok(body),
            },
        ));
    }
    seeds
}

/// Messages that later releases added. An older node does not know them and refuses them.
fn added_messages() -> Vec<Vec<u8>> {
    let ask = RequestFrame {
        group: 0,
        id: 1,
        body: PeerRequest::Clock {
            wall: u64::MAX,
            time: Some(7),
        },
    };
    let tell = ResponseFrame {
        id: 1,
        body: Ok(Ok::<_, Refusal>(PeerResponse::Clock {
            time: Some(7),
            compared: ClockComparison {
                ahead_ns: [(2, -5)].into(),
                dates_ahead_ns: 1,
            },
        })),
    };
    vec![seed(6, &ask), seed(7, &tell)]
}

#[cfg(test)]
mod tests {
    use hostd_replica::network::PROTOCOL_VERSION;

    use super::*;

    fn digest(messages: Vec<Vec<u8>>) -> String {
        let mut hasher = blake3::Hasher::new();
        for message in messages {
            hasher.update(&message);
        }
        hasher.finalize().to_hex()[..16].to_owned()
    }

    /// Nodes of different releases talk to each other during a rolling upgrade. A change that alters these bytes needs
    /// a new protocol number, and a note in the changelog that all nodes must be stopped. New messages go to
    /// [`added_messages`] and change only the second digest.
    #[test]
    fn the_bytes_of_a_version_of_the_protocol_stay_as_they_are() {
        assert_eq!(PROTOCOL_VERSION, 3);
        assert_eq!(digest(first_messages()), "1a9b5a9189e90f9b");
        assert_eq!(digest(added_messages()), "2c651eb30a7e8ad2");
    }
}
