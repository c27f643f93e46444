//! Admission control: limits on connections, memory and calls in progress, the same for every protocol.
//!
//! One rule decides whether a connection gets more: what it has, plus what its address has, must stay below three times
//! what is free. One address alone can take three quarters of everything, two addresses less each, and there is always
//! room for another one. A small amount is free for every connection. An [end user](end_users) counts like an address.
//!
//! A request for which there is no room is refused at once (`overloaded`). Answers that a client does not read, and
//! requests that it does not finish, are [`Backlog`]s. The [`reaper`] disconnects clients that make no progress with
//! them. When a request was refused, it also disconnects the client whose backlog takes the most room.
//!
//! It must not know what a client asks for.

mod backlogs;
mod connections;
mod end_users;
mod handshakes;
mod memory;
mod reaper;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::Limits;
pub(crate) use backlogs::Backlog;
use backlogs::Backlogs;
pub use connections::ConnectionPermit;
use connections::Connections;
pub(crate) use connections::{BusyGuard, Transport, VISITORS_MAX, network};
pub(crate) use end_users::END_USER_CONNECTIONS_MAX;
use end_users::{END_USER_CALLS_MAX, EndUsers};
pub(crate) use handshakes::Handshakes;
pub use memory::MemoryPermit;
pub(crate) use memory::{RequestPermit, WatchPermit};
pub(crate) use reaper::reap_slow_clients;

/// Error message for a request for which there is no memory.
pub(crate) const BUSY: &str =
    "the node has no memory for further requests at present; try again shortly";

/// Memory that every connection may take, however much others have: enough for a health check or a few small commands.
pub(crate) const FREE_BYTES: usize = 16 << 10;

/// Buffers up to this size are not counted, because every connection has some.
pub(crate) const BUFFER_BYTES: usize = 64 << 10;

/// Calls that every connection may have in progress.
const FREE_CALLS: usize = 16;

/// What a connection and its address have together may be this many times of what is free.
const SHARE: usize = 3;

/// What clients use at present.
#[derive(Debug)]
pub struct Load {
    connections: Connections,
    end_users: EndUsers,
    backlogs: Arc<Backlogs>,
    usage: Usage,
    memory_bytes_max: usize,
    calls_max: usize,
    /// By transport.
    connections_max: [usize; 2],
    requests: AtomicUsize,
    watches: AtomicUsize,
}

/// Memory and calls in progress, of a connection, of an address, or of all clients.
#[derive(Debug, Default)]
struct Usage {
    bytes: AtomicUsize,
    calls: AtomicUsize,
}

impl Load {
    pub(crate) fn new(limits: &Limits) -> Self {
        Self {
            connections: Connections::default(),
            end_users: EndUsers::default(),
            backlogs: Arc::default(),
            usage: Usage::default(),
            memory_bytes_max: limits.memory_bytes_max,
            calls_max: limits.calls_max,
            connections_max: [limits.connections_max, limits.quic_connections_max],
            requests: AtomicUsize::new(0),
            watches: AtomicUsize::new(0),
        }
    }

    /// Connections of clients.
    pub fn connections(&self) -> usize {
        self.connections.count()
    }

    /// Unanswered requests.
    pub fn requests(&self) -> usize {
        self.requests.load(Ordering::Relaxed)
    }

    /// Watches.
    pub fn watches(&self) -> usize {
        self.watches.load(Ordering::Relaxed)
    }

    /// Bytes of memory that clients hold.
    pub fn memory_bytes(&self) -> usize {
        self.usage.bytes.load(Ordering::Relaxed)
    }

    /// Registers a new connection.
    pub(crate) fn permit(
        self: &Arc<Self>,
        from: IpAddr,
        transport: Transport,
    ) -> Arc<ConnectionPermit> {
        Arc::new(ConnectionPermit::new(self, from, transport))
    }
}

/// Whether a connection may take `more` of a resource. `own` is what it has, `address` what all connections of its
/// address have, `all` what all clients have; there is `max` in total. Every connection may always have `free`.
#[hostd_planted::site("take-all")]
fn fits(more: usize, own: usize, address: usize, all: usize, max: usize, free: usize) -> bool {
    let has_share = own + address + more <= budget(all, max);
    own + more <= free || has_share
}

/// How much of a buffer with so many bytes is counted.
pub(crate) fn counted(bytes: usize) -> usize {
    if bytes > BUFFER_BYTES { bytes } else { 0 }
}

fn budget(all: usize, max: usize) -> usize {
    SHARE * max.saturating_sub(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets connections take as much as they may, a little at a time in turn, and returns what each has.
    fn shares(addresses: usize, connections: usize, max: usize) -> Vec<usize> {
        let mut own = vec![0; addresses * connections];
        let mut moved = true;
        while moved {
            moved = false;
            for taker in 0..own.len() {
                let all = own.iter().sum();
                let address = taker / connections * connections;
                let address = own[address..address + connections].iter().sum();
                if fits(1, own[taker], address, all, max, 0) {
                    own[taker] += 1;
                    moved = true;
                }
            }
        }
        own
    }

    #[test]
    fn a_client_that_takes_most_leaves_room_for_the_next() {
        for (addresses, connections) in [(1, 1), (1, 2), (1, 30), (2, 1), (2, 10), (20, 2)] {
            const MAX: usize = 20_000;
            let own = shares(addresses, connections, MAX);
            let (least, most) = (own.iter().min().unwrap(), own.iter().max().unwrap());
            assert!(
                most - least <= most / 10 + 3,
                "{addresses} {connections}: {own:?}"
            );
            let all: usize = own.iter().sum();
            assert!(all < MAX);
            // A new connection of the address that already uses most.
            let address = own[..connections].iter().sum();
            assert!(
                fits(least / 2, 0, address, all, MAX, 0),
                "{addresses} {connections}"
            );
        }
    }

    #[test]
    fn an_end_user_leaves_room_for_the_others_on_the_connection_of_a_proxy() {
        let load = Arc::new(Load::new(&Limits::default()));
        let connect = || load.permit([192, 0, 2, 1].into(), Transport::Tcp);
        let of = |name: &str| connect().for_end_user(name.into());
        let mut greedy: Vec<_> = std::iter::from_fn(|| of("jwt:ann")).collect();
        assert_eq!(greedy.len(), END_USER_CONNECTIONS_MAX);
        let mut memory = Vec::new();
        for permit in &greedy {
            memory.extend(std::iter::from_fn(|| permit.take(64 << 10)));
        }
        let mut calls = greedy[0].begin_vital(0);
        let count = std::iter::from_fn(|| calls.add_call().then_some(())).count();
        assert_eq!(count, END_USER_CALLS_MAX);
        assert!(!greedy[1].begin_vital(0).add_call());
        assert!(greedy[255].take(1 << 20).is_none());

        let other = greedy[255].for_end_user("jwt:bob".into()).unwrap();
        assert!(other.take(32 << 20).is_some() && connect().take(32 << 20).is_some());
        drop((memory, calls, other, greedy.pop()));
        assert!(of("jwt:ann").is_some());
        drop(greedy);
        assert_eq!((load.connections(), load.memory_bytes()), (0, 0));
        assert!(load.end_users.is_empty());
    }

    #[test]
    fn ten_thousand_end_users_come_from_one_address() {
        let load = Arc::new(Load::new(&Limits::default()));
        let subscribe = |number| {
            let connection = load.permit([192, 0, 2, 1].into(), Transport::Tcp);
            assert!(!connection.is_over_limit());
            let user = connection.for_end_user(format!("jwt:{number}").into());
            user.unwrap().watch(100).unwrap()
        };
        let _watches: Vec<_> = (0..10_000).map(subscribe).collect();
        assert_eq!((load.connections(), load.watches()), (10_000, 10_000));
    }

    #[test]
    fn one_address_gets_three_quarters_at_most() {
        let all: usize = shares(1, 100, 10_000).iter().sum();
        assert!((7_000..=7_500).contains(&all), "{all}");
        let alone = shares(1, 1, 10_000)[0];
        assert!((5_900..=6_000).contains(&alone), "{alone}");
    }

    #[test]
    fn a_run_of_calls_gets_no_more_than_single_calls() {
        let load = Arc::new(Load::new(&Limits::default()));
        let client = load.permit([192, 0, 2, 1].into(), Transport::Tcp);
        let end_user = client.for_end_user("jwt:ann".into()).unwrap();
        for (permit, bytes) in [(&client, 1), (&client, 1 << 20), (&end_user, 1)] {
            let mut single = permit.begin_vital(0);
            let add = || (single.add(bytes) && single.add_call()).then_some(());
            let most = std::iter::from_fn(add).count();
            drop(single);
            let mut run = permit.begin_vital(0);
            assert!(!run.add_calls(most + 1, (most + 1) * bytes));
            assert!(run.add_calls(most - 1, (most - 1) * bytes));
            assert!(!run.add_calls(2, 2 * bytes));
        }
        assert_eq!(load.memory_bytes(), 0);
        assert_eq!(load.usage.calls.load(Ordering::Relaxed), 0);
    }
}
