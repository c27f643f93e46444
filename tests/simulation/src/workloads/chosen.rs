//! The list of all workloads, and which of them a run has.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Result;
use clap::ValueEnum;

use super::{
    Workload, access, billing, calls, charges, collections, counters, databases, declared_limits,
    deploys, end_users, expiry, floods, handovers, hostile, indexes, invariants, jobs, live, locks,
    logins, mirrors, outbox, pipelines, queries, references, registers, resets, runaways, sets,
    settings, shares, sockets, steps, streams, tables, tallies, tickets, timers, tokens,
    transactions, triggers, watches,
};
use crate::chance::Chance;
use crate::faults::Fault as _;
use crate::faults::partition::IsolateLong;
use crate::operations::{SessionLimits, policy};
use crate::plan::Plan;
use crate::world::{CLIENTS, World};

/// A workload that `--load` can name. No client starts in any other way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Chosen {
    /// Unique, rising numbers
    Tickets,
    /// Concurrent reads and writes of a few keys
    Registers,
    /// Increments that are repeated
    Counters,
    /// Appends to one list
    Tokens,
    /// Keys with a TTL
    Expiry,
    /// A plugin that traps, loops and allocates
    Hostile,
    /// Counts of a plugin that the operations `plugin-…` change
    Tallies,
    /// A guest under the rules that the operation `policy` changes
    Access,
    /// Pipelines over the Redis protocol
    Pipelines,
    /// A client that hoards a node's memory, beside one that needs little
    Shares,
    /// Watches of keys
    Watches,
    /// Databases that are swapped and emptied
    Databases,
    /// Writes and watches over the WebSocket
    Sockets,
    /// Producers and consumers of the plugin `log`
    Streams,
    /// Copies of the objects of the plugin `secrets`
    Mirrors,
    /// Sets of the plugin `orset`
    Sets,
    /// Locks with fencing tokens
    Locks,
    /// A job queue with blocking commands
    Jobs,
    /// Many expensive writes of one identity beside those of another
    Floods,
    /// Calls between plugins
    Calls,
    /// Calls that leave traces in a plugin's memory, beside nodes with a new instance for each
    Resets,
    /// HTTP requests of a plugin to an unreliable service
    Outbox,
    /// Live queries of kv
    Live,
    /// Pushes to lists on which a client is blocked
    Handovers,
    /// Scripts that need the limits that kv declares
    DeclaredLimits,
    /// End users with tokens that expire, under rules for their own keys
    EndUsers,
    /// A plugin's users, who log in and out and change their passwords at any node
    Logins,
    /// Timers that must be on time, beside writes that fill checkpoints
    Timers,
    /// Transactions over the Redis protocol
    Transactions,
    /// Indexes, writes of operators, read snapshots and the feed, over a migration
    Tables,
    /// Signed webhooks and schedules, over upgrades and updates of time zones
    Triggers,
    /// An operator's changes of settings, beside calls that read them
    Settings,
    /// Timers with endless loops, beside one of another plugin
    Runaways,
    /// Checkouts beside billing runs, at an endpoint with a rate limit
    Billing,
    /// Audits, and migrations that keep or break an invariant
    Invariants,
    /// Declared queries with joins, ranges and pages beside a model
    Queries,
    /// References, counts and sums beside a model, over an upgrade and a migration
    References,
    /// Partial indexes, and those that ignore case, beside a model and over upgrades
    Indexes,
    /// Two deployers of one application, who give up some runs, and rollbacks of another
    Deploys,
    /// Named steps of migrations that run and are taken back, beside writes and a model
    Steps,
    /// Requests to a service that forgets idempotency keys and stores errors
    Charges,
    /// Steps that convert a map, a list, a cell and a counter, and are taken back
    Collections,
}

impl Chosen {
    /// Those that replace the usual ones in every twentieth seed, unless `--load` is given.
    /// End users run alone, because their access rules would keep other clients out.
    pub(crate) fn of(seed: u64) -> &'static [Self] {
        match seed % 60 {
            // Without floods, whose check needs a network that loses little.
            17 | 37 => &[
                Self::Calls,
                Self::Outbox,
                Self::Live,
                Self::Handovers,
                Self::DeclaredLimits,
                Self::Tables,
                Self::Triggers,
            ],
            57 => &[Self::EndUsers],
            _ => &[],
        }
    }

    /// The chosen workloads, or the usual ones of a plan if none is chosen.
    pub(crate) fn or_usual(chosen: &[Self], plan: &Plan) -> Vec<Self> {
        if !chosen.is_empty() {
            return chosen.to_vec();
        }
        // Each has its own random stream, so that a new workload does not change which others a seed has.
        let draws = |stream, percent| Chance::new(plan.seed, stream).percent(percent);
        let has = |kind: &str| plan.events.iter().any(|event| event.what == kind);
        let changes_plugins = plan.events.iter().any(|it| it.what.starts_with("plugin-"));
        // Access rules keep out the clients that log in with the password.
        let is_open = !has(policy::NAME);
        // Only pipelines and transactions have several writes in a session at once.
        let limits = has(SessionLimits.name());
        let pipelines = limits || draws("pipelines", 40);
        let transactions = limits || plan.has_backup || draws("transactions", 25);
        let watches = has(IsolateLong.name()) || draws("watchers", 30);
        let usual = [
            (Self::Tickets, true),
            (Self::Registers, true),
            (Self::Counters, true),
            (Self::Tokens, true),
            (Self::Expiry, true),
            (Self::Hostile, true),
            (Self::Tallies, changes_plugins),
            (Self::Access, !is_open),
            (Self::Pipelines, is_open && pipelines),
            (Self::Transactions, is_open && transactions),
            (Self::Shares, is_open && draws("shares", 15)),
            (Self::Watches, watches),
            (Self::Databases, draws("databases", 20)),
            (Self::Sockets, is_open && draws("WebSockets", 20)),
            (Self::Streams, draws("load of log now", 15)),
            (Self::Mirrors, draws("load of secrets now", 15)),
            (Self::Sets, draws("load of orset now", 15)),
            (Self::Locks, draws("load of lock now", 15)),
            (Self::Jobs, draws("load of kv now", 15)),
        ];
        let usual = usual.into_iter().filter(|(_, is_there)| *is_there);
        usual.map(|(workload, _)| workload).collect()
    }

    /// The files of its plugins. Those that are not in `plugins` are made in `directory`.
    pub(crate) fn plugins(self, plugins: &Path, directory: &Path) -> Result<Vec<PathBuf>> {
        let file = match self {
            Self::Calls | Self::Resets => return calls::plugins(plugins, directory),
            Self::Streams => "log.wasm",
            Self::Mirrors => "secrets.wasm",
            Self::Sets => "orset.wasm",
            Self::Locks => "lock.wasm",
            Self::Outbox | Self::Charges => "sender.wasm",
            Self::Billing => "billing.wasm",
            Self::Tables => "purses.wasm",
            Self::References => "sales-loose.wasm",
            Self::Queries => "forum.wasm",
            Self::Indexes => "members-loose.wasm",
            Self::Logins => "accounts.wasm",
            Self::Settings => "tariff.wasm",
            _ => return Ok(Vec::new()),
        };
        Ok(vec![plugins.join(file)])
    }

    /// The workload, and the numbers of its clients.
    pub(super) fn workload(self, world: &World) -> (Arc<dyn Workload>, RangeInclusive<u64>) {
        fn of(
            workload: impl Workload + 'static,
            clients: RangeInclusive<u64>,
        ) -> (Arc<dyn Workload>, RangeInclusive<u64>) {
            (Arc::new(workload), clients)
        }
        let more = |first, last| CLIENTS + first..=CLIENTS + last;
        let only = |number| number..=number;
        let ports = world.net.local.clone();
        match self {
            Self::Tickets => of(tickets::Tickets::default(), only(1)),
            Self::Counters => of(counters::Counters::new(world.seed), only(2)),
            Self::Tokens => of(tokens::Tokens::default(), only(3)),
            Self::Expiry => of(expiry::Expiry::new(world.dialing().clone()), only(4)),
            Self::Hostile => of(hostile::Hostile::default(), only(5)),
            Self::Registers => of(registers::Registers::new(world.seed), 6..=CLIENTS),
            Self::Tallies => of(tallies::Tallies::new(world), more(1, 2)),
            Self::Access => of(
                access::Access::new(Arc::clone(&world.access)),
                access::GUESTS,
            ),
            Self::Watches => {
                watches::check_cut_off_nodes(world);
                of(watches::Watches::default(), more(5, 6))
            }
            Self::Pipelines => of(pipelines::Pipelines::new(ports), more(7, 8)),
            Self::Streams => of(streams::Streams::default(), more(9, 11)),
            Self::Mirrors => of(mirrors::Mirrors::default(), more(12, 13)),
            Self::Sets => of(sets::Sets::default(), more(14, 16)),
            Self::Locks => of(locks::Locks::default(), more(17, 18)),
            Self::Transactions => of(transactions::Transactions::new(ports), more(19, 21)),
            Self::Shares => of(
                shares::Shares::new(ports),
                shares::HOARDER..=shares::NEIGHBOUR,
            ),
            Self::Jobs => of(jobs::Jobs::default(), more(24, 26)),
            Self::Databases => of(databases::Databases::default(), more(27, 28)),
            Self::Sockets => of(sockets::Sockets::new(ports), more(29, 30)),
            Self::Calls => of(calls::Calls::default(), more(31, 32)),
            Self::Outbox => of(outbox::Outbox::default(), more(33, 34)),
            Self::Handovers => of(handovers::Handovers::new(ports), more(37, 37)),
            Self::DeclaredLimits => of(declared_limits::DeclaredLimits, more(38, 38)),
            Self::Resets => of(resets::Resets::default(), more(91, 92)),
            Self::Floods => of(floods::Floods::new(world), only(floods::NEIGHBOUR)),
            Self::EndUsers => of(end_users::EndUsers::new(ports), end_users::NUMBERS),
            Self::Logins => of(logins::Logins::new(world), logins::NUMBERS),
            Self::Timers => of(timers::Timers::default(), timers::NUMBERS),
            Self::Settings => of(settings::Settings::default(), settings::NUMBERS),
            Self::Deploys => of(deploys::Deploys::new(world), deploys::NUMBERS),
            Self::Runaways => of(runaways::Runaways::default(), only(runaways::NUMBER)),
            Self::Tables => of(tables::Tables::new(world), tables::NUMBERS),
            Self::Triggers => of(triggers::Triggers::new(world), triggers::NUMBERS),
            Self::Charges => of(charges::Charges, charges::NUMBERS),
            Self::Billing => of(billing::Billing::default(), billing::NUMBERS),
            Self::Invariants => of(
                invariants::Invariants::new(world),
                invariants::OPERATOR..=invariants::OPERATOR + 1,
            ),
            Self::References => of(
                references::References::new(world),
                references::WRITER..=references::WRITER + 1,
            ),
            Self::Queries => of(queries::Queries::default(), only(queries::WRITER)),
            Self::Indexes => of(
                indexes::Indexes::new(world),
                indexes::WRITER..=indexes::WRITER + 1,
            ),
            Self::Steps => of(
                steps::Steps::new(world),
                steps::OPERATOR..=steps::OPERATOR + 1,
            ),
            Self::Collections => of(
                collections::Collections::new(world),
                collections::OPERATOR..=collections::OPERATOR + 1,
            ),
            Self::Live => of(live::Live::new(world), live::WRITERS),
        }
    }
}
