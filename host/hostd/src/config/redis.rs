//! What Redis clients get.

use super::error::ConfigError;
use super::flags::flags;
use crate::values;

/// What Redis clients get.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RedisConfig {
    /// How a follower sends RESP clients to the leader. `None`: it forwards their calls.
    pub redirect: Option<Redirect>,
    /// The plugin that RESP clients mean by a command's name alone, if it has that command and others have it too.
    pub plugin: Option<String>,
}

/// The error with which a follower sends a RESP client to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Redirect {
    /// `MOVED 0 host:port`
    Moved,
    /// `TRY host:port`
    Try,
}

flags! {
    RedisFlags, "Redis clients" {
        /// If this node is not the leader, answer Redis clients with MOVED and the leader's address, and do not forward their calls
        #[arg(long, env = "HOSTD_REDIRECT", value_parser = values::switch)]
        pub(crate) redirect: bool,

        /// Like --redirect, with TRY in place of MOVED
        #[arg(long, env = "HOSTD_TRY_ERRORS", value_parser = values::switch)]
        pub(crate) try_errors: bool,

        /// The plugin that Redis clients mean if they call a command by its name alone and several plugins have it, such as kv
        #[arg(long, value_name = "NAME", env = "HOSTD_REDIS_PLUGIN")]
        pub(crate) redis_plugin: Option<String>,
    }
}

impl RedisFlags {
    pub(crate) fn into_config(self) -> Result<RedisConfig, ConfigError> {
        if let Some(name) = self
            .redis_plugin
            .as_ref()
            .filter(|it| !hostd_machine::is_name(it))
        {
            let detail = format!(
                "'{name}' cannot be a plugin's name; write it as `hostctl plugin list` does, such as kv"
            );
            return Err(ConfigError::flag("--redis-plugin", detail));
        }
        let redirect = match (self.try_errors, self.redirect) {
            (true, _) => Some(Redirect::Try),
            (false, true) => Some(Redirect::Moved),
            (false, false) => None,
        };
        Ok(RedisConfig {
            redirect,
            plugin: self.redis_plugin,
        })
    }
}
