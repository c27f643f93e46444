//! A migration takes over only if the new version's invariants hold on its result.
//!
//! Invariants may take any time, so they do not run while the log is applied. A migration that has converted all rows waits.
//! The leader checks one view here, and logs the verdict (`migrations::commands`). Writes after that view are
//! converted, but not checked.

use hostd_protocol::cause::MigrationFailure;
use hostd_protocol::invariants::{Checked, Verdict};
use hostd_protocol::migration::MigrationVerdict;
use hostd_protocol::{Command, TimeNs};

use crate::Fault;
use crate::invariants::reads::{Audit, AuditsReader};
use crate::view::View;

/// Invariants that a failure names.
const NAMED_MAX: usize = 3;

/// A check of a migration's result that is under way.
pub struct MigrationCheck {
    plugin: String,
    since: TimeNs,
    audit: Audit,
}

impl AuditsReader<'_> {
    /// Begins to check the oldest migration that waits for a verdict.
    pub fn check_migration(&self) -> Option<MigrationCheck> {
        let (plugin, since) = self
            .view
            .plugins()
            .awaited_verdicts()
            .min_by_key(|it| it.1)?;
        Some(MigrationCheck {
            plugin: plugin.to_owned(),
            since,
            audit: self.audit_migration(plugin).ok()?,
        })
    }

    /// The next command of the background work, for a machine that has no leader; `None` if all is done. It may run
    /// invariants, which can take long.
    pub fn next_work(&self) -> Result<Option<Command>, Fault> {
        Ok(match self.check_migration() {
            Some(check) => Some(Command::MigrationVerdict(check.finish()?)),
            None => self.view.has_work().then_some(Command::Work),
        })
    }
}

impl MigrationCheck {
    /// Whether the migration still waits in a later view.
    pub fn is_awaited(&self, view: &View) -> bool {
        (view.plugins().awaited_verdicts()).any(|it| it == (&*self.plugin, self.since))
    }

    /// Does a bounded piece of the check. Returns the verdict after the last one.
    pub fn step(&mut self) -> Result<Option<MigrationVerdict>, Fault> {
        let is_done = !self.audit.step()?;
        Ok(is_done.then(|| MigrationVerdict {
            plugin: self.plugin.clone(),
            since: self.since,
            failure: failure(self.audit.checked()),
        }))
    }

    /// Does all remaining steps.
    pub fn finish(mut self) -> Result<MigrationVerdict, Fault> {
        loop {
            if let Some(verdict) = self.step()? {
                return Ok(verdict);
            }
        }
    }
}

/// Why a migration with these results must not take over.
fn failure(checked: &[Checked]) -> Option<String> {
    let failed = checked.iter().filter(|it| it.verdict() != Verdict::Holds);
    let named: Vec<_> = failed.take(NAMED_MAX).map(ToString::to_string).collect();
    let lines = named.iter().map(String::as_str).collect();
    (!named.is_empty()).then(|| MigrationFailure::Invariants(lines).to_string())
}

#[cfg(test)]
mod tests {
    use hostd_protocol::invariants::Failure;

    use super::*;

    #[test]
    fn an_unknown_invariant_stops_a_migration() {
        let mut checked = ["solvent", "ends"].map(|name| Checked {
            name: name.into(),
            ..Checked::default()
        });
        assert_eq!(failure(&checked), None);
        checked[1].add(Failure {
            verdict: Verdict::Unknown,
            key: None,
            message: "no fuel".into(),
        });
        assert_eq!(
            failure(&checked).unwrap(),
            "in the migrated data, invariant ends is unknown: no fuel. Correct that, or upgrade with --skip-invariants"
        );
    }
}
