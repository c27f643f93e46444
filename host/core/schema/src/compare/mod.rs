//! Schema compatibility: what an upgrade or a rollback would misread, and which callers it would break.

mod callers;
mod calls;
mod compat;
mod defaults;
mod difference;
mod stored;
mod strictness;
#[cfg(test)]
pub(crate) mod tests;

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::steps::Chain;
use crate::{Language, Schema, Transition};
use callers::Callers;
pub use calls::Plugins;
pub use compat::{Declarations, Once, OtherConversion, Past};
pub(crate) use difference::name as type_name;
pub(crate) use difference::{Difference, packed_differences, tagged_differences};

/// A report has at most so many findings of each severity.
const FINDINGS_MAX: usize = 200;

/// A version that is to take over, and what it finds.
#[derive(Clone, Copy, Debug)]
pub struct Upgrade<'a> {
    /// The version that runs; `None` if the plugin was removed and its state kept.
    pub running: Option<&'a Schema>,
    /// The version that ran last, if the plugin was removed. A removal before cluster version 16 has kept only its tables.
    pub removed: Option<&'a Schema>,
    /// The version that is to take over.
    pub next: &'a Schema,
    /// The [stored parts](Schema::stored_parts) of all versions whose rows may still exist, each with its version.
    pub writers: &'a [Schema],
    /// The version of the stored data.
    pub state_version: u32,
    /// Whether the next version migrates them.
    pub migrates: bool,
    /// Whether timers are pending that belong to no job.
    pub has_timers: bool,
    /// Whether the outbox has requests of the plugin.
    pub has_requests: bool,
    /// Whether there are cells, maps, lists or plain keys.
    pub has_other_rows: bool,
    /// Whether some of those are neither declared by the running version nor copied by the steps.
    pub has_undeclared_rows: bool,
    /// Whether a migration accounts for the data, and hostd converts times and joins rows: from cluster version 13 on.
    pub accounts: bool,
    /// Whether hostd erases the leftovers of earlier removals that the next version would read.
    pub erases: bool,
    /// Whether the advice may name defaults: from cluster version 14 on.
    pub knows_defaults: bool,
    /// Whether the advice may name steps: from cluster version 16 on.
    pub knows_steps: bool,
    /// Whether it may name them for collections too, and so names no conversions: from cluster version 17 on.
    pub knows_collections: bool,
    /// The steps that migrate the data, if any may. `next` is its schema then, and `migrates` is true.
    pub chain: Option<&'a Chain>,
    /// The schema version that the next version declares. That of its schema also counts its steps.
    pub next_state_version: u32,
    /// The language of the advice.
    pub language: Language,
}

/// What an upgrade changes, the worst first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The changes.
    pub findings: Vec<Finding>,
}

/// One change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// What it means for the upgrade.
    pub severity: Severity,
    /// Such as `table orders, field status`.
    pub place: String,
    /// The rest of a sentence that begins with the place.
    pub change: String,
    /// What to do; may be empty.
    pub advice: String,
    /// The installed plugins that the change breaks, sorted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub callers: Vec<String>,
}

/// What a change means for an upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Stored data would be misread. The cluster refuses the upgrade.
    Misreads,
    /// Callers would fail, or data would be out of reach. The operator has to allow it.
    Breaks,
    /// Calls between plugins fail or may fail, but none that works today.
    Warning,
    /// It needs nothing.
    Safe,
    /// hostd cannot tell.
    Unchecked,
}

impl<'a> Upgrade<'a> {
    /// The version that runs, or that ran last.
    fn last(&self) -> Option<&'a Schema> {
        self.running.or(self.removed)
    }

    /// The way from the running version to the next, if the migration accounts for the data.
    fn transition(&self) -> Option<Transition<'a>> {
        Some(Transition {
            old: self.running.filter(|_| self.accounts)?,
            new: self.next,
            from: self.migrates.then_some(self.state_version),
        })
    }

    /// Compares the next version with the running one, and with all that have written rows.
    pub fn check(&self) -> Report {
        let mut report = Report::default();
        for schema in self.running.into_iter().chain([self.next]) {
            if !schema.declared {
                let place = format!("version {}", schema.version);
                let change = "declares no schema, so hostd cannot check its data or its callers";
                report.add(Severity::Unchecked, place, change, "");
            }
        }
        if self.next.declared {
            self.compare_stored(&mut report);
            self.compare_conversions(&mut report);
            self.compare_handlers(&mut report);
            self.compare_strictness(&mut report);
            if let Some(old) = self.running.filter(|running| running.declared) {
                let (new, report) = (self.next, &mut report);
                Callers {
                    old,
                    new,
                    report,
                    language: self.language,
                }
                .compare();
            }
            if self.has_undeclared_rows {
                let place = "plain keys and undeclared collections".to_owned();
                let change = "have no types in the schema, so hostd cannot check what they hold";
                let advice = "if their types have changed, the version needs a step of a migration";
                report.add(Severity::Unchecked, place, change, advice);
            }
        }
        report.findings.sort_by_key(|finding| finding.severity);
        report
    }
}

impl Report {
    /// Whether a finding has this severity.
    pub fn has(&self, severity: Severity) -> bool {
        self.of(severity).next().is_some()
    }

    /// The findings with this severity.
    pub fn of(&self, severity: Severity) -> impl Iterator<Item = &Finding> {
        let findings = self.findings.iter();
        findings.filter(move |finding| finding.severity == severity)
    }

    /// A change that is found twice counts with the worse severity.
    fn add(&mut self, severity: Severity, place: String, change: &str, advice: &str) {
        if self.of(severity).count() == FINDINGS_MAX {
            return;
        }
        let finding = Finding {
            severity,
            place,
            change: change.to_owned(),
            advice: advice.to_owned(),
            callers: Vec::new(),
        };
        let mut findings = self.findings.iter_mut();
        match findings.find(|one| one.place == finding.place && one.change == change) {
            Some(known) if severity < known.severity => *known = finding,
            Some(_) => {}
            None => self.findings.push(finding),
        }
    }

    fn add_difference(
        &mut self,
        severity: Severity,
        (place, path): (&str, &str),
        difference: &Difference,
        advice: &str,
    ) {
        let place = if path.is_empty() {
            place.to_owned()
        } else {
            format!("{place}, field {path}")
        };
        self.add(severity, place, &difference.describe(), advice);
    }
}

impl Finding {
    /// Whether it is about an edited step. That breaks no caller, and needs a consent of its own.
    pub fn is_edited_step(&self) -> bool {
        self.change == crate::steps::EDITED
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.place, self.change)?;
        if !self.callers.is_empty() {
            write!(formatter, " (called by {})", self.callers.join(", "))?;
        }
        if !self.advice.is_empty() {
            write!(formatter, "; {}", self.advice)?;
        }
        Ok(())
    }
}
