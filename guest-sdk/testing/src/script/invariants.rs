//! Checks the invariants after each line of a script.

use std::collections::{BTreeMap, BTreeSet};

use hostd_protocol::invariants::Verdict;

use super::Line;
use crate::Host;

/// Ends a script in which an invariant fails, unless the line `invariants` shows that.
#[derive(Default)]
pub(crate) struct Guard {
    /// Whether the running block has that line.
    pub(super) waits: bool,
    /// Whether the version of the line `from` runs. Its faults are not those of the version under test.
    pub(crate) is_old: bool,
    /// The invariants that were shown to fail, and have not held since.
    shown: BTreeSet<String>,
    /// How the others have failed.
    hidden: BTreeMap<String, String>,
}

impl Guard {
    pub(super) fn check(&mut self, host: &Host) -> Line<()> {
        if self.is_old {
            return Ok(());
        }
        for checked in host.invariants() {
            if checked.verdict() == Verdict::Holds {
                self.shown.remove(&checked.name);
            } else if !self.shown.contains(&checked.name) {
                let line = checked.to_string();
                self.hidden.entry(checked.name).or_insert(line);
            }
        }
        if self.waits { Ok(()) } else { self.verdict() }
    }

    /// The line `invariants`.
    pub(super) fn show(&mut self, host: &Host) -> Vec<String> {
        let all = host.invariants();
        for failed in all.iter().filter(|it| it.verdict() != Verdict::Holds) {
            self.hidden.remove(&failed.name);
            self.shown.insert(failed.name.clone());
        }
        all.iter().map(ToString::to_string).collect()
    }

    pub(super) fn verdict(&mut self) -> Line<()> {
        let lines: Vec<_> = std::mem::take(&mut self.hidden).into_values().collect();
        if lines.is_empty() {
            return Ok(());
        }
        Err(lines.join("\n").into())
    }
}
