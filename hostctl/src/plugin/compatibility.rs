//! Asks the cluster what a version of a plugin changes for callers and for stored data, and decides whether it may run.

use hostd_client::{Client, UpgradeOptions};
use hostd_protocol::{Candidate, RejectionCode, UpgradeCheck};
use hostd_schema::{Finding, Report, Severity};
use serde_json::{Value, json};

use crate::exit::Exit;
use crate::output::progress::Progress;
use crate::output::{self, Page};

/// The groups of findings with their headings, worst first.
const GROUPS: [(Severity, &str); 5] = [
    (
        Severity::Misreads,
        "changes that would misread stored data:",
    ),
    (Severity::Breaks, "breaking changes:"),
    (Severity::Warning, "warnings:"),
    (Severity::Safe, "compatible changes:"),
    (Severity::Unchecked, "not checked:"),
];

/// The options of all commands that activate a version.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(crate) struct Consent {
    /// Go on although the version has breaking changes
    #[arg(long)]
    pub(crate) allow_breaking: bool,
    /// Go on although the files of a step that has run were edited. The step does not run again
    #[arg(long)]
    pub(crate) allow_edited_steps: bool,
    /// Go on although the migration loses rows or values. Without --keep-old-values, erases what is left of a removed field or table whose name is used again
    #[arg(long)]
    allow_data_loss: bool,
    /// Give a field or table the values that are left of a removed one with its name, also secret ones, as a rollback does
    #[arg(long)]
    keep_old_values: bool,
    /// Do not check the version's invariants on the result of its migration, also if that has begun already
    #[arg(long)]
    skip_invariants: bool,
}

impl Consent {
    /// The part that the cluster enforces.
    pub(super) fn options(self, checked: Option<&Compatibility>) -> UpgradeOptions {
        let mut options = UpgradeOptions::default();
        options.check_renames =
            !self.allow_breaking && checked.is_some_and(|checked| !checked.0.tables.is_empty());
        options.allow_data_loss = self.allow_data_loss;
        options.keep_old_values = self.keep_old_values;
        options.skip_invariants = self.skip_invariants;
        options
    }

    /// The same where it is not known whether the plugin has tables.
    pub(crate) fn options_with_tables(self) -> UpgradeOptions {
        let mut options = self.options(None);
        options.check_renames = !self.allow_breaking;
        options
    }
}

/// The result of a check.
pub(crate) struct Compatibility(pub(crate) UpgradeCheck<Report>);

impl Compatibility {
    /// Checks a version.
    pub(super) async fn of(client: &Client, candidate: Candidate) -> Result<Self, Exit> {
        let progress = Progress::start("the nodes compile the plugin");
        let check = client.check_upgrade(candidate, |report| progress.set(report));
        Ok(Self(check.await?))
    }

    /// Whether the cluster itself refuses the version.
    pub(crate) fn misreads(&self) -> bool {
        self.0.report.has(Severity::Misreads)
    }

    /// An error if the version must not run. `foreign_state` is the version of a state that it is not written for. The cluster's
    /// check leaves that out, and only the activation is refused for it.
    pub(crate) fn verdict(&self, consent: Consent, foreign_state: Option<u32>) -> Result<(), Exit> {
        let UpgradeCheck {
            plugin,
            version,
            report,
            ..
        } = &self.0;
        let has_breaking = |is_edited_step| {
            report
                .of(Severity::Breaks)
                .any(|it| it.is_edited_step() == is_edited_step)
        };
        let (code, message) = if self.misreads() {
            let message = format!(
                "{plugin} {version} would misread stored data, so nothing was changed; follow the advice, and try \
                 again with --dry-run"
            );
            ("incompatible_schema", message)
        } else if has_breaking(true) && !consent.allow_edited_steps {
            let message = format!(
                "{plugin} {version} has a step that was edited after it ran, so nothing was changed; undo the edit, or if it \
                 changes no data, repeat the command with --allow-edited-steps"
            );
            ("breaking_changes", message)
        } else if has_breaking(false) && !consent.allow_breaking {
            let advice = match foreign_state {
                None => {
                    "if you are ready for them, repeat the command with --allow-breaking".into()
                }
                Some(state) => format!(
                    "it is also not written for the state's version {state}, so upgrade to a version that reads {state}, or \
                     restore a snapshot. --allow-breaking helps only if {version} declares that it reads that state"
                ),
            };
            let message = format!(
                "{plugin} {version} has breaking changes, so nothing was changed; {advice}"
            );
            ("breaking_changes", message)
        } else {
            return Ok(());
        };
        Err(Exit::rejected(
            RejectionCode::Rejected(code.into()),
            message,
        ))
    }

    /// The findings in groups, each followed by an empty line.
    pub(crate) fn page(&self, with_unchecked: bool) -> Page {
        page(&self.0.report, with_unchecked)
    }

    /// All findings, worst first.
    pub(crate) fn to_json(&self) -> Value {
        let findings = GROUPS
            .iter()
            .flat_map(|(severity, _)| self.findings(*severity));
        json!(findings.collect::<Vec<_>>())
    }

    /// The JSON of a command that ends with the refusal.
    pub(super) fn refused_json(&self) -> Value {
        json!({ "result": "refused", "plugin": self.0.plugin, "version": self.0.version, "findings": self.to_json() })
    }

    /// Whether the check has found changes, and not only things that it cannot check.
    pub(crate) fn has_changes(&self) -> bool {
        let mut findings = self.0.report.findings.iter();
        findings.any(|finding| finding.severity != Severity::Unchecked)
    }

    /// Says in one line what could not be checked.
    pub(super) fn note_unchecked(&self) {
        let mut unchecked = self.findings(Severity::Unchecked);
        let Some(first) = unchecked.next() else {
            return;
        };
        let more = match unchecked.count() {
            0 => String::new(),
            count => format!(" (and {count} more: see --dry-run)"),
        };
        output::note(&format!(
            "note: not checked for compatibility: {} {}{more}",
            first.place, first.change
        ));
    }

    fn findings(&self, severity: Severity) -> impl Iterator<Item = &Finding> {
        self.0.report.of(severity)
    }
}

/// The findings of a report in groups, each followed by an empty line.
pub(crate) fn page(report: &Report, with_unchecked: bool) -> Page {
    let mut page = Page::default();
    for (severity, heading) in GROUPS {
        if !report.has(severity) || (severity == Severity::Unchecked && !with_unchecked) {
            continue;
        }
        page.line(heading);
        for finding in report.of(severity) {
            page.line(&format!("  {}: {}", finding.place, finding.change));
            if !finding.callers.is_empty() {
                page.wrapped("    called by: ", &finding.callers.join(", "));
            }
            if !finding.advice.is_empty() {
                page.wrapped("    to do: ", &finding.advice);
            }
        }
        page.line("");
    }
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(severities: &[Severity]) -> Compatibility {
        let findings = severities
            .iter()
            .enumerate()
            .map(|(number, severity)| Finding {
                severity: *severity,
                place: format!("place {number}"),
                change: "changed".into(),
                advice: if *severity == Severity::Safe {
                    ""
                } else {
                    "undo it"
                }
                .into(),
                callers: Vec::new(),
            });
        Compatibility(UpgradeCheck {
            plugin: "orders".into(),
            version: "2.0.0".into(),
            tables: Vec::new(),
            report: Report {
                findings: findings.collect(),
            },
        })
    }

    #[test]
    fn only_breaking_changes_can_be_allowed() {
        let passes = |severity, allow_breaking| {
            let consent = Consent {
                allow_breaking,
                ..Consent::default()
            };
            found(&[severity]).verdict(consent, None).is_ok()
        };
        assert!(passes(Severity::Safe, false) && passes(Severity::Unchecked, false));
        assert!(passes(Severity::Breaks, true) && !passes(Severity::Breaks, false));
        assert!(!passes(Severity::Misreads, true));
    }

    #[test]
    fn an_edited_step_and_a_breaking_change_each_need_their_own_consent() {
        let mut both = found(&[Severity::Breaks; 2]);
        both.0.report.findings[0].change = hostd_schema::steps::EDITED.into();
        for flags in [[false, true], [true, false], [true, true]] {
            let consent = Consent {
                allow_breaking: flags[0],
                allow_edited_steps: flags[1],
                ..Consent::default()
            };
            assert_eq!(both.verdict(consent, None).is_ok(), flags == [true; 2]);
        }
    }

    #[test]
    fn consent_is_not_advised_for_a_state_of_another_version() {
        let breaks = found(&[Severity::Breaks]);
        let advice = |state| format!("{:?}", breaks.verdict(Consent::default(), state));
        assert!(advice(None).contains("repeat the command with --allow-breaking"));
        assert!(!advice(Some(2)).contains("repeat the command"));
        assert!(advice(Some(2)).contains("a version that reads 2"));
    }

    #[test]
    fn findings_are_grouped_with_the_worst_first() {
        let found = found(&[Severity::Unchecked, Severity::Safe, Severity::Misreads]);
        let expected = "\
changes that would misread stored data:
  place 2: changed
    to do: undo it

compatible changes:
  place 1: changed

";
        assert_eq!(found.page(false).text(), expected);
        assert!(found.page(true).text().contains("not checked:\n  place 0"));
    }
}
