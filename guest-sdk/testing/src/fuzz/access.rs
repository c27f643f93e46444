//! Judges the breaches of ownership checks, and notes what a campaign has learnt about access.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hostd_machine::{Breach, BreachKind, CallRecord, OwnershipChecks, RowAccess, Subject};

use super::callers;
use super::run::{Fault, Run, Shown};
use super::step::{Act, Call, Caller};

/// What a campaign has checked about access to rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Access {
    /// How many calls of end users the access rules have let through.
    pub end_user_calls: u64,
    /// How many calls were repeated as another user, or with a value of another tenant.
    pub crossings: u64,
    /// For tables without ownership checks: by command, what it has done with rows that another user had written.
    pub foreign_rows: BTreeMap<String, ForeignRows>,
    /// How often each breach that a script accepts has happened, by its name.
    pub accepted_breaches: BTreeMap<String, u64>,
    /// For the commands that scripts call: whether a call has succeeded for the second tenant too.
    pub copied: BTreeMap<String, bool>,
}

/// The tables in which a command has reached the rows of another user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ForeignRows {
    /// It has changed or deleted a row of these.
    pub changed: BTreeSet<String>,
    /// It has shown a value of these.
    pub seen: BTreeSet<String>,
    /// Whether it has done so for a visitor, or for a user of another tenant than the row's.
    pub crosses_tenants: bool,
}

impl Access {
    pub(super) fn note_copy(&mut self, command: &str, has_succeeded: bool) {
        *self.copied.entry(command.to_owned()).or_default() |= has_succeeded;
    }

    /// Adds what another worker has learnt.
    pub(super) fn merge(&mut self, other: Self) {
        self.end_user_calls += other.end_user_calls;
        self.crossings += other.crossings;
        for (command, rows) in other.foreign_rows {
            let own = self.foreign_rows.entry(command).or_default();
            own.changed.extend(rows.changed);
            own.seen.extend(rows.seen);
            own.crosses_tenants |= rows.crosses_tenants;
        }
        for (name, count) in other.accepted_breaches {
            *self.accepted_breaches.entry(name).or_default() += count;
        }
        for (command, has_succeeded) in other.copied {
            self.note_copy(&command, has_succeeded);
        }
    }
}

impl Run {
    /// Lets the user who has inserted a row stand in for the checks that its table lacks. For a command that is listed already, that
    /// user's whole tenant does. `second` has the identities of the second tenant.
    pub(super) fn compare_with_writers(&mut self, command: &str, second: Arc<BTreeSet<String>>) {
        let listed = self.access.foreign_rows.get(command);
        if listed.is_some_and(|it| it.crosses_tenants) {
            return;
        }
        let (writers, is_listed) = (Arc::clone(&self.world.writers), listed.is_some());
        let visitor = Caller::visitor().identity();
        let is_own = move |it: &RowAccess<'_>| {
            writers.get(it.key).is_none_or(|writer| {
                let is_same_tenant = second.contains(writer) == second.contains(it.caller);
                writer == it.caller || is_listed && is_same_tenant && it.caller != visitor
            })
        };
        self.story.host.set_ownership_checks(Some(OwnershipChecks {
            fallback: Some(Arc::new(is_own)),
            ..OwnershipChecks::default()
        }));
    }

    pub(super) fn stop_comparing(&mut self) {
        self.story
            .host
            .set_ownership_checks(Some(OwnershipChecks::default()));
    }

    /// Notes the logins and the rows that a step has made. The rows of a sign-up are those of the user whom it logs in.
    pub(super) fn note_users(&mut self, (id, act): (u64, &Act), records: &[CallRecord]) {
        let known = self.world.logins.len();
        self.world.logins.resize(self.story.host.tokens().len(), id);
        let user = match act {
            Act::Call(
                call @ Call {
                    caller: Some(caller),
                    ..
                },
            ) => {
                let user = Some(caller.clone()).filter(|it| it.claims.is_some());
                if user.is_some() && !self.is_old() && callers::is_allowed(self, call) {
                    self.access.end_user_calls += 1;
                }
                callers::of_login(self, known + 1).or(user)
            }
            _ => None,
        };
        let own = records
            .iter()
            .filter(|it| it.plugin.as_deref() == Some(&self.schema.name));
        for change in own
            .flat_map(|it| &it.writes)
            .filter(|it| it.subject == Subject::Key)
        {
            if change.value.is_none() {
                Arc::make_mut(&mut self.world.writers).remove(&change.key);
            } else if let Some(user) = &user {
                let writer = Arc::make_mut(&mut self.world.writers).entry(change.key.clone());
                writer.or_insert_with(|| Caller::identity(user));
            }
        }
    }

    /// The first breach of a declared check that no script accepts.
    pub(super) fn judge_breaches(&mut self, breaches: &[Breach]) -> Option<Fault> {
        let was_listed = (self.access.foreign_rows).contains_key(&breaches.first()?.command);
        for breach in breaches {
            let view = self.story.host.view();
            let checks = hostd_machine::ownership_of(view.catalogue().plugin(&self.schema.name)?);
            if checks.iter().any(|it| it.table == breach.table) {
                if !self.known.accepted.contains(&breach.name()) {
                    // As a script shows it, with all fields of the row.
                    let same = breaches.iter().filter(|it| it.name() == breach.name());
                    let lines = Breach::lines(&same.cloned().collect::<Vec<_>>());
                    return Some(Fault {
                        name: breach.name(),
                        message: lines.into_iter().next()?,
                        shown: Shown::Breach,
                        is_out_of_fuel: matches!(&breach.kind, BreachKind::Unchecked { reason } if reason.contains("fuel")),
                    });
                }
                *self
                    .access
                    .accepted_breaches
                    .entry(breach.name())
                    .or_default() += 1;
            } else if !breach.is_unchecked() {
                let rows = self
                    .access
                    .foreign_rows
                    .entry(breach.command.clone())
                    .or_default();
                rows.crosses_tenants |= was_listed;
                match breach.kind {
                    BreachKind::Shown { .. } => rows.seen.insert(breach.table.clone()),
                    _ => rows.changed.insert(breach.table.clone()),
                };
            }
        }
        None
    }
}
