//! The parts of a dry run's verdict for which the released [`Trial`] has no field. They travel among its invariants, under
//! names with a space, which no invariant has. So an older client shows them too, and fails for them.

use hostd_protocol::invariants::{Checked, Failure, Verdict};
use hostd_protocol::trial::{Trial, TriedInvariant};

const COMPARISON: &str = "comparison of ";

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
}

impl Remarks {
    /// Removes them from a trial's invariants.
    pub fn take_from(trial: &mut Trial) -> Self {
        let mut remarks = Self::default();
        trial.invariants.retain(|TriedInvariant { checked, .. }| {
            let Some(what) = checked.name.strip_prefix(COMPARISON) else {
                return true;
            };
            remarks.omissions.push(Omission {
                what: what.into(),
                calls: checked.unknown,
                reason: checked.failures.iter().map(|it| &*it.message).collect(),
            });
            false
        });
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
        let omissions = self.omissions.into_iter().map(|it| TriedInvariant {
            checked: Checked {
                name: format!("{COMPARISON}{}", it.what),
                runs: it.calls,
                unknown: it.calls,
                failures: vec![Failure {
                    verdict: Verdict::Unknown,
                    key: None,
                    message: it.reason,
                }],
                ..Checked::default()
            },
            was_broken: false,
            replayed: None,
        });
        trial.invariants.extend(omissions);
    }
}
