//! The parts of a dry run's verdict for which the released [`Trial`] has no field. They travel among its invariants, under
//! names with a space, which no invariant has. So an older client shows them too, and fails for them.

use hostd_protocol::Revision;
use hostd_protocol::invariants::{Checked, Failure};
use hostd_protocol::trial::{Trial, TriedInvariant};

use super::breaches::{BreachGroup, Breaches};

/// The beginnings of the names. What was left out, or a command, follows the first two.
const COMPARISON: &str = "comparison of ";
const BREACHES: &str = "ownership in ";
const OWNERSHIP: &str = "count of calls with ownership checks";
const SHARED: &str = "count of breaches that both versions share";
const BEFORE_UPGRADE: &str = "count of calls before the last upgrade";

/// Something that a dry run could not compare.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Omission {
    /// `calls`, or `rows` if the other effects of the calls were compared.
    pub what: String,
    /// How many calls this concerns; 0 if that is not known.
    pub calls: u64,
    /// Why, for people.
    pub reason: String,
}

/// What a [`Trial`] has beside real invariants.
#[derive(Debug, Default)]
pub struct Remarks {
    /// What was not compared.
    pub omissions: Vec<Omission>,
    /// How many of the wanted calls are left out because an earlier version ran them.
    pub before_upgrade: u64,
    /// `None` if the new version has no ownership checks.
    pub ownership: Option<Breaches>,
}

impl Remarks {
    /// Removes them from a trial's invariants.
    pub fn take_from(trial: &mut Trial) -> Self {
        let mut remarks = Self::default();
        trial.invariants.retain(
            |TriedInvariant {
                 checked, replayed, ..
             }| {
                let text = checked.failures.iter().map(|it| &*it.message).collect();
                if let Some(what) = checked.name.strip_prefix(COMPARISON) {
                    let (what, calls) = (what.into(), checked.unknown);
                    remarks.omissions.push(Omission {
                        what,
                        calls,
                        reason: text,
                    });
                } else if let Some(command) = checked.name.strip_prefix(BREACHES) {
                    remarks
                        .ownership
                        .get_or_insert_default()
                        .groups
                        .push(BreachGroup {
                            command: command.into(),
                            table: checked.table.clone().unwrap_or_default(),
                            broken: checked.broken,
                            unchecked: checked.unknown,
                            first: replayed.as_ref().map(|it| it.0).unwrap_or_default(),
                            example: text,
                        });
                } else if checked.name == OWNERSHIP {
                    let all = remarks.ownership.get_or_insert_default();
                    (all.calls, all.broken, all.unchecked) =
                        (checked.runs, checked.broken, checked.unknown);
                } else if checked.name == SHARED {
                    remarks.ownership.get_or_insert_default().shared = checked.runs;
                } else if checked.name == BEFORE_UPGRADE {
                    remarks.before_upgrade = checked.runs;
                } else {
                    return true;
                }
                false
            },
        );
        remarks
    }

    /// Counts calls of which something is not compared. The first reason stands for all.
    pub(super) fn omit(&mut self, what: &str, calls: u64, reason: &str) {
        match self.omissions.iter_mut().find(|it| it.what == what) {
            Some(known) => known.calls += calls,
            None if calls == 0 => {}
            None => self.omissions.push(Omission {
                what: what.into(),
                calls,
                reason: reason.into(),
            }),
        }
    }

    pub(super) fn add_to(self, trial: &mut Trial) {
        let mut add = |mut checked: Checked, message: Option<String>, first: Option<Revision>| {
            let (verdict, key) = (checked.verdict(), None);
            checked.failures.extend(message.map(|message| Failure {
                verdict,
                key,
                message,
            }));
            trial.invariants.push(TriedInvariant {
                replayed: first.map(|it| (it, checked.clone())),
                checked,
                was_broken: false,
            });
        };
        let counted = |name: String, broken, unknown| Checked {
            name,
            runs: broken + unknown,
            broken,
            unknown,
            ..Checked::default()
        };
        for it in self.omissions {
            add(
                counted(format!("{COMPARISON}{}", it.what), 0, it.calls),
                Some(it.reason),
                None,
            );
        }
        let shared = self.ownership.as_ref().map_or(0, |it| it.shared);
        for (name, runs) in [(BEFORE_UPGRADE, self.before_upgrade), (SHARED, shared)] {
            if runs > 0 {
                add(
                    Checked {
                        runs,
                        ..counted(name.into(), 0, 0)
                    },
                    None,
                    None,
                );
            }
        }
        let Some(all) = self.ownership else {
            return;
        };
        add(
            Checked {
                runs: all.calls,
                ..counted(OWNERSHIP.into(), all.broken, all.unchecked)
            },
            None,
            None,
        );
        for it in all.groups {
            let checked = counted(format!("{BREACHES}{}", it.command), it.broken, it.unchecked);
            add(
                Checked {
                    table: Some(it.table),
                    ..checked
                },
                Some(it.example),
                Some(it.first),
            );
        }
    }
}
