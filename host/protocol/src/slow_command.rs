//! A command that holds up all writes, because the state machine runs one at a time.

use std::fmt;

use serde::Serialize;

use crate::{CertificateWarning, NodeId};

/// Code of a plugin for which the state machine has been waiting.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct SlowCommand {
    /// The plugin's name.
    pub plugin: String,
    /// The name in the plugin's profile: that of a command, or one such as `job:NAME`, `timer:*` and `migration:*`.
    pub command: String,
    /// How long its runs have taken so far.
    pub seconds: f64,
    /// The number of these runs.
    pub runs: u64,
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

impl SlowCommand {
    /// The line for the status of a node, at the date `now`. The released status has no field for it, and older programs show
    /// such a line too.
    pub fn warning(&self, node: NodeId, now: String) -> CertificateWarning {
        CertificateWarning {
            certificate: CertificateWarning::SLOW_COMMAND.to_owned(),
            expires: now,
            problem: format!("on node {node}, {self}"),
        }
    }

    /// Reads what [`SlowCommand::warning`] has written.
    pub fn of(warning: &CertificateWarning) -> Option<Self> {
        if warning.certificate != CertificateWarning::SLOW_COMMAND {
            return None;
        }
        // From the end, because a plugin chooses the names of its jobs.
        let (names, took) = warning
            .problem
            .rsplit_once(" has held up all writes for ")?;
        let (command, plugin) = names.split_once('`')?.1.rsplit_once("` of the plugin ")?;
        let (seconds, runs) = match took.strip_suffix(" runs") {
            Some(took) => took.split_once(" s in ")?,
            None => (took.strip_suffix(" s")?, "1"),
        };
        Some(Self {
            plugin: plugin.to_owned(),
            command: command.to_owned(),
            seconds: seconds.parse().ok()?,
            runs: runs.parse().ok()?,
        })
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
    fn a_warning_is_read_back_whatever_the_name_of_a_job() {
        let odd = "job:a` of the plugin b has held up all writes for 1 s";
        for (command, runs) in [("grind", 1), ("timer:*", 40), (odd, 2)] {
            let slow = SlowCommand {
                plugin: "app".into(),
                command: command.into(),
                seconds: 2.5,
                runs,
            };
            assert_eq!(SlowCommand::of(&slow.warning(3, String::new())), Some(slow));
        }
    }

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
