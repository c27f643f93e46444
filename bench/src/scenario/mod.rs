//! The scenarios, each in its own file. Some are loads, which are repeated in rounds, others run once.

pub(crate) mod budget;
pub(crate) mod clients;
pub(crate) mod commands;
pub(crate) mod edit;
pub(crate) mod failover;
pub(crate) mod follower;
pub(crate) mod get;
pub(crate) mod growth;
pub(crate) mod idle;
pub(crate) mod live;
pub(crate) mod log;
pub(crate) mod memory;
pub(crate) mod mixed;
pub(crate) mod outbox;
pub(crate) mod resp;
pub(crate) mod set;
pub(crate) mod tables;
pub(crate) mod ticket;
pub(crate) mod tpcc;
pub(crate) mod transfer;

use crate::case::Case;
use crate::options::{Options, Scenario};

/// The selected loads, in the order of a round. Systems that are compared run directly after each other.
pub(crate) fn cases(options: &Options) -> Vec<Case> {
    let mut seen = Vec::new();
    [
        (Scenario::Ticket, ticket::cases()),
        (Scenario::Set, set::cases()),
        (Scenario::Get, get::cases()),
        (Scenario::Follower, follower::cases()),
        (Scenario::Clients, clients::cases()),
        (Scenario::Resp, resp::cases(&options.peers)),
    ]
    .into_iter()
    .filter(|(scenario, _)| options.wants(*scenario))
    .flat_map(|(_, cases)| cases)
    .filter(|case| case.is_wanted(options))
    // Redis's own figures belong to several scenarios.
    .filter(|case| {
        let new = !seen.contains(case);
        seen.push(*case);
        new
    })
    .collect()
}
