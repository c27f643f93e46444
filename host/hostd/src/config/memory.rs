//! How much memory a node may use.

use hostd_gateway::Limits;

use super::error::ConfigError;
use super::flags::flags;
use crate::values;

/// How much memory the node may use.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MemoryConfig {
    /// The budget for all caches and buffers, 256 MiB or more. `None`: half of the machine's memory, and at most three quarters
    /// of a control group's limit. It also lowers [`Self::watch_bytes`] and [`Self::client_bytes`] if they have
    /// their defaults.
    pub budget_bytes: Option<usize>,
    /// Size of the newest changes that are kept for watchers, in memory and on disk.
    pub watch_bytes: usize,
    /// Memory that clients may take with their requests, answers and watches.
    pub client_bytes: usize,
    /// `--watch-history` is given, so it counts even if it equals the default.
    pub(crate) is_watch_history_set: bool,
}

/// The default of [`MemoryConfig::watch_bytes`].
pub(crate) const WATCH_BYTES: usize = 32 << 20;

impl Default for MemoryConfig {
    fn default() -> Self {
        Self {
            budget_bytes: None,
            watch_bytes: WATCH_BYTES,
            client_bytes: Limits::default().memory_bytes_max,
            is_watch_history_set: false,
        }
    }
}

flags! {
    MemoryFlags, "Memory" {
        /// Memory for all caches and buffers, 256MiB or more; leave room for a quarter more [default: half of the machine's, at
        /// most three quarters of a cgroup's limit]
        #[arg(long, value_name = "SIZE", env = "HOSTD_MEMORY")]
        #[serde(deserialize_with = "values::de::text")]
        pub(crate) memory: Option<String>,

        /// How much of the newest changes is kept for watchers that reconnect, in memory and on disk [default: 32MiB, or a 32nd
        /// of --memory if that is less]
        #[arg(long, value_name = "SIZE", env = "HOSTD_WATCH_HISTORY")]
        #[serde(deserialize_with = "values::de::text")]
        pub(crate) watch_history: Option<String>,
    }
}

impl MemoryFlags {
    pub(crate) fn into_config(self) -> Result<MemoryConfig, ConfigError> {
        let mut config = MemoryConfig::default();
        if let Some(text) = &self.memory {
            let advice = format!("{text:?} is not a size; write one such as 2GiB");
            let bytes = values::size(text).map_err(|_| ConfigError::flag("--memory", advice))?;
            config.budget_bytes = Some(check_budget(bytes)?);
        }
        if let Some(text) = &self.watch_history {
            config.watch_bytes = values::size(text)
                .map_err(|detail| ConfigError::flag("--watch-history", detail))?;
            config.is_watch_history_set = true;
        }
        Ok(config)
    }
}

/// The smallest budget.
pub(crate) const TOTAL_BYTES_MIN: usize = 256 << 20;

/// Refuses a budget that is too small.
pub(crate) fn check_budget(bytes: usize) -> Result<usize, ConfigError> {
    if bytes >= TOTAL_BYTES_MIN {
        return Ok(bytes);
    }
    let least = TOTAL_BYTES_MIN >> 20;
    let detail = format!("{bytes} bytes are too few; write {least}MiB or more, such as 2GiB");
    Err(ConfigError::flag("--memory", detail))
}
