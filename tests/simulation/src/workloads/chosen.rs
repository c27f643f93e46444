//! Workloads that a run has instead of the usual ones: if `--load` names them, and in a few seeds. Beside the usual ones,
//! they would change the runs of seeds that once found a fault.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Result;
use clap::ValueEnum;

use super::{
    Workload, billing, calls, declared_limits, end_users, floods, handovers, invariants, live,
    outbox, references, resets, runaways, settings, tables, timers, transactions, triggers,
};
use crate::world::{CLIENTS, World};

/// A workload that `--load` can name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Chosen {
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
    /// Timers that must be on time, beside writes that fill checkpoints
    Timers,
    /// Transactions over the Redis protocol, which some of the usual runs have too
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
    /// References, counts and sums beside a model, over an upgrade and a migration
    References,
}

impl Chosen {
    /// Those of a seed without `--load`: some in every twentieth seed, none of which has found a fault with the usual ones.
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

    /// Its name on the command line.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Floods => "floods",
            Self::Calls => "calls",
            Self::Resets => "resets",
            Self::Outbox => "outbox",
            Self::Live => "live",
            Self::Handovers => "handovers",
            Self::DeclaredLimits => "declared-limits",
            Self::EndUsers => "end-users",
            Self::Timers => "timers",
            Self::Transactions => "transactions",
            Self::Tables => "tables",
            Self::Triggers => "triggers",
            Self::Settings => "settings",
            Self::Runaways => "runaways",
            Self::Billing => "billing",
            Self::Invariants => "invariants",
            Self::References => "references",
        }
    }

    /// The files of its plugins. Those that are not in `plugins` are made in `directory`.
    pub(crate) fn plugins(self, plugins: &Path, directory: &Path) -> Result<Vec<PathBuf>> {
        match self {
            Self::Calls | Self::Resets => calls::plugins(plugins, directory),
            Self::Outbox => Ok(vec![plugins.join("sender.wasm")]),
            Self::Billing => Ok(vec![plugins.join("billing.wasm")]),
            Self::Tables => Ok(vec![plugins.join("purses.wasm")]),
            Self::References => Ok(vec![plugins.join("sales-loose.wasm")]),
            Self::Settings => Ok(vec![plugins.join("tariff.wasm")]),
            Self::Floods
            | Self::Live
            | Self::Handovers
            | Self::DeclaredLimits
            | Self::EndUsers
            | Self::Timers
            | Self::Triggers
            | Self::Runaways
            | Self::Invariants
            | Self::Transactions => Ok(Vec::new()),
        }
    }

    /// The workload, and the numbers of its clients.
    pub(super) fn workload(self, world: &World) -> (Arc<dyn Workload>, RangeInclusive<u64>) {
        match self {
            Self::Floods => (
                Arc::new(floods::Floods::new(world)),
                floods::NEIGHBOUR..=floods::NEIGHBOUR,
            ),
            Self::Calls => (
                Arc::new(calls::Calls::default()),
                CLIENTS + 31..=CLIENTS + 32,
            ),
            Self::Resets => (
                Arc::new(resets::Resets::default()),
                CLIENTS + 91..=CLIENTS + 92,
            ),
            Self::Outbox => (
                Arc::new(outbox::Outbox::default()),
                CLIENTS + 33..=CLIENTS + 34,
            ),
            Self::EndUsers => (
                Arc::new(end_users::EndUsers::new(world.net.local.clone())),
                end_users::NUMBERS,
            ),
            Self::Timers => (Arc::new(timers::Timers::default()), timers::NUMBERS),
            Self::Settings => (Arc::new(settings::Settings::default()), settings::NUMBERS),
            Self::Runaways => (
                Arc::new(runaways::Runaways::default()),
                runaways::NUMBER..=runaways::NUMBER,
            ),
            Self::Tables => (Arc::new(tables::Tables::new(world)), tables::NUMBERS),
            Self::Triggers => (Arc::new(triggers::Triggers::new(world)), triggers::NUMBERS),
            Self::Transactions => (
                Arc::new(transactions::Transactions::new(world.net.local.clone())),
                CLIENTS + 19..=CLIENTS + 21,
            ),
            Self::Billing => (Arc::new(billing::Billing::default()), billing::NUMBERS),
            Self::Invariants => (
                Arc::new(invariants::Invariants::new(world)),
                invariants::OPERATOR..=invariants::OPERATOR + 1,
            ),
            Self::References => (
                Arc::new(references::References::new(world)),
                references::WRITER..=references::WRITER + 1,
            ),
            Self::Live => (Arc::new(live::Live::new(world)), live::WRITERS),
            Self::Handovers => (
                Arc::new(handovers::Handovers::new(world.net.local.clone())),
                CLIENTS + 37..=CLIENTS + 37,
            ),
            Self::DeclaredLimits => (
                Arc::new(declared_limits::DeclaredLimits),
                CLIENTS + 38..=CLIENTS + 38,
            ),
        }
    }
}
