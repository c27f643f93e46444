//! A command that holds up all writes, because the state machine runs one at a time.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::NodeId;

/// Code of a plugin for which the state machine has been waiting.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SlowCommand {
    /// The plugin's name.
    pub plugin: String,
    /// The name in the plugin's profile: that of a command, or one such as `job:NAME`, `timer:*` and `migration:*`.
    pub command: String,
    /// How long its runs have taken so far, to a tenth of a second.
    pub seconds: f64,
    /// The number of these runs.
    pub runs: u64,
}

impl SlowCommand {
    /// The line for the status of a node.
    pub(crate) fn on_node(&self, node: NodeId) -> String {
        format!("on node {node}, {self}")
    }
}

impl fmt::Display for SlowCommand {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (command, plugin, seconds) = (&self.command, &self.plugin, self.seconds);
        write!(
            out,
            "`{command}` of the plugin {plugin} has held up all writes for {seconds:.1} s"
        )?;
        match self.runs {
            1 => Ok(()),
            runs => write!(out, " in {runs} runs"),
        }
    }
}

/// Fuel that plugins use in a second, at the slow end of what was measured: see "Fuel and time" in `docs/reference/limits.md`.
const FUEL_PER_SECOND: u64 = 1_000_000_000;

/// Says how long a command with this much fuel can make other writes wait.
pub fn delay_by(fuel: u64) -> String {
    let time = match fuel.div_ceil(FUEL_PER_SECOND / 10) {
        tenths @ ..10 => format!("0.{tenths} s"),
        _ => format!("{} s", fuel.div_ceil(FUEL_PER_SECOND)),
    };
    format!(
        "can hold up all other writes for about {time} at the slowest measured rate, a billion units of fuel a second"
    )
}

/// What more fuel costs, for an error that advises it.
pub const PRICE: &str = "a write holds up all others, for up to about 1 s for each billion units";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_is_rounded_up() {
        for (fuel, time) in [
            (100_000_001, "0.2"),
            (950_000_000, "1"),
            (100_000_000_000, "100"),
        ] {
            assert!(
                delay_by(fuel).contains(&format!("about {time} s ")),
                "{fuel}"
            );
        }
    }
}
