//! `--memory`: divides one budget among a node's caches and buffers. It must not know what is in them.
//!
//! Each buffer gets a fraction, up to the size beyond which it gains nothing. The state's caches get the rest.

use hostd_files::system;
use hostd_gateway::Limits;
use hostd_replica::CheckpointPolicy;
use rustix::process::{Resource, getrlimit};

use crate::config::memory::{TOTAL_BYTES_MIN, WATCH_BYTES, check_budget};
use crate::config::{ConfigError, NodeConfig};

/// The budget from which on every buffer has its full size.
const AMPLE_BYTES: usize = 4 << 30;

/// The memory that a machine is assumed to have if the system does not say it.
const UNKNOWN_BYTES: u64 = 2 << 30;

/// The program, its threads, the page cache of `log.redb`, and the code and idle instances of a few plugins.
const FIXED_BYTES: usize = 48 << 20;

/// Enough for the largest request or reply.
const CLIENTS_BYTES_MIN: usize = 64 << 20;

const STATE_BYTES_MIN: usize = 16 << 20;

/// Memory of changed rows, in multiples of the size at which a checkpoint begins. One layer is written while the next one
/// fills, each can exceed that size, and a row takes about 2.5 times its bytes.
const CHANGES_FACTOR: usize = 8;

/// Replies to the reads within all pipelines.
const PIPELINES_BYTES_MAX: usize = 256 << 20;

/// Replies to live queries that are kept for further subscribers.
const LIVE_BYTES_MAX: usize = 64 << 20;

/// Enough for the pages of a usual checkpoint.
const WRITE_BUFFER_BYTES_MAX: usize = 32 << 20;

/// The shares of a node's memory, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    pub(crate) total: usize,
    pub(crate) clients: usize,
    pub(crate) pipelines: usize,
    /// What the instances of all ordinary reads grow by.
    pub(crate) reads: usize,
    pub(crate) live: usize,
    pub(crate) watch: usize,
    pub(crate) checkpoint: CheckpointPolicy,
}

impl Budget {
    /// Does not look at the machine, so that a simulated node is the same everywhere: [`resolve`] does.
    pub(crate) fn of(config: &NodeConfig) -> Self {
        let total = config.memory.budget_bytes.unwrap_or(AMPLE_BYTES);
        let (mut clients, mut watch) = (config.memory.client_bytes, config.memory.watch_bytes);
        if clients == Limits::default().memory_bytes_max {
            clients = (total / 8).clamp(CLIENTS_BYTES_MIN, clients);
        }
        if watch == WATCH_BYTES && !config.memory.is_watch_history_set {
            watch = watch.min(total / 32);
        }
        let full = CheckpointPolicy::default();
        Self {
            total,
            clients,
            pipelines: PIPELINES_BYTES_MAX.min(total / 16),
            reads: total / 16,
            live: LIVE_BYTES_MAX.min(total / 64),
            watch,
            checkpoint: CheckpointPolicy {
                bytes: full.bytes.min(total as u64 / 32),
                tail_bytes: full.tail_bytes.min(total / 64),
                ..full
            },
        }
    }

    /// The share of the state's caches.
    pub(crate) fn state(&self) -> usize {
        self.rest().max(STATE_BYTES_MIN)
    }

    /// The most that the compiler's process may take for a new file, beside the budget. A large plugin in Go needs 500 MiB.
    pub(crate) fn compiler(&self) -> u64 {
        (self.total as u64).max(1 << 30)
    }

    /// What one read at a time may take: the quarter for which an operator leaves room beyond the budget.
    pub(crate) fn large_read(&self) -> usize {
        self.total / 4
    }

    /// Pages of the state's file that wait for a sync. They take a part of the allocator's reserve for that moment.
    pub(crate) fn write_buffer(&self) -> usize {
        WRITE_BUFFER_BYTES_MAX.min(self.total / 64)
    }

    fn changes(&self) -> usize {
        self.checkpoint.bytes as usize * CHANGES_FACTOR
    }

    fn rest(&self) -> usize {
        let allocator = self.total / 20;
        let others = [
            FIXED_BYTES,
            allocator,
            self.changes(),
            self.checkpoint.tail_bytes,
            self.clients,
            self.pipelines,
            self.reads,
            self.live,
            self.watch,
            // The keys of changed rows.
            self.watch / 4,
        ];
        others.into_iter().fold(self.total, usize::saturating_sub)
    }

    pub(crate) fn log(&self) {
        tracing::info!(
            total_mib = self.total >> 20,
            state_mib = self.state() >> 20,
            changes_mib = self.changes() >> 20,
            clients_mib = self.clients >> 20,
            "memory budget (--memory)"
        );
    }
}

impl NodeConfig {
    /// The [budget](crate::config::MemoryConfig::budget_bytes), or its default on this machine.
    pub fn memory_budget(&self) -> usize {
        self.memory
            .budget_bytes
            .unwrap_or_else(|| Available::here().default_budget())
    }
}

/// Sets the default budget for this machine if there is none, and warns of one that cannot be kept.
pub(crate) fn resolve(config: &mut NodeConfig) -> Result<(), ConfigError> {
    let total = check_budget(config.memory_budget())?;
    config.memory.budget_bytes = Some(total);
    if let Some(warning) = Available::here().warning(total) {
        tracing::warn!("{warning}");
    }
    if Budget::of(config).rest() < STATE_BYTES_MIN {
        tracing::warn!(
            "--memory: the budget of {} MiB leaves too little for the state's caches; raise it, or lower --watch-history",
            total >> 20
        );
    }
    Ok(())
}

/// The limits of this process, in bytes.
struct Available {
    machine: Option<u64>,
    group: Option<u64>,
    addresses: Option<u64>,
}

impl Available {
    fn here() -> Self {
        Self {
            machine: system::memory().total,
            group: system::memory_limit(),
            addresses: getrlimit(Resource::As).current,
        }
    }

    /// A machine is shared with other programs, while a control group needs room only for peaks and the kernel's buffers.
    /// Plugins reserve most addresses.
    fn default_budget(&self) -> usize {
        let half = self.machine.unwrap_or(UNKNOWN_BYTES) / 2;
        let limits = [
            self.group.map(|bytes| bytes / 4 * 3),
            self.addresses.map(|bytes| bytes / 32),
        ];
        let least = limits.into_iter().flatten().fold(half, u64::min);
        (least as usize).max(TOTAL_BYTES_MIN)
    }

    fn warning(&self, total: usize) -> Option<String> {
        let limits = [
            self.machine.zip(Some("this machine")),
            self.group.zip(Some("this process's control group")),
        ];
        let (limit, owner) = limits.into_iter().flatten().min()?;
        (total as u64 > limit / 5 * 4).then(|| {
            format!(
                "--memory: the budget is {} MiB, and {owner} has {} MiB, so the system may kill this node under load. Leave \
                 room for a quarter more than the budget",
                total >> 20,
                limit >> 20
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(mib: usize) -> NodeConfig {
        let mut config = NodeConfig::new("");
        config.memory.budget_bytes = Some(mib << 20);
        config
    }

    #[test]
    fn the_shares_fit_into_every_budget() {
        let rest = |mib| Budget::of(&config(mib)).rest();
        assert!(rest(256) >= STATE_BYTES_MIN);
        assert!((256..8192).map(rest).is_sorted());
        // As in docs/reference/install.md.
        assert_eq!(
            [256, 1024, 4096].map(|mib| rest(mib) >> 20),
            [17, 340, 2571]
        );
    }

    #[test]
    fn explicit_sizes_win_and_the_state_gets_less() {
        let mut config = config(512);
        let before = Budget::of(&config);
        config.memory.is_watch_history_set = true;
        config.memory.client_bytes = 100 << 20;
        let after = Budget::of(&config);
        assert_eq!((after.watch, after.clients), (32 << 20, 100 << 20));
        assert_eq!(before.state() - after.state(), (16 + 4 + 36) << 20);
        config.memory.watch_bytes = usize::MAX;
        assert_eq!(Budget::of(&config).state(), STATE_BYTES_MIN);
    }

    #[test]
    fn the_default_and_the_warning_follow_the_lowest_limit() {
        let within = |group| Available {
            machine: Some(16 << 30),
            group,
            addresses: None,
        };
        // Version 1 of control groups has a huge number for no limit.
        let groups = [None, Some(u64::MAX / 2), Some(1 << 30), Some(100 << 20)];
        assert_eq!(
            groups.map(|group| within(group).default_budget() >> 20),
            [8192, 8192, 768, 256]
        );
        assert_eq!(within(Some(1280 << 20)).warning(1 << 30), None);
        let warning = within(Some(1 << 30)).warning(1 << 30).unwrap();
        assert!(warning.contains("control group has 1024 MiB"), "{warning}");
        assert!(within(None).warning(17 << 30).unwrap().contains("machine"));
    }
}
