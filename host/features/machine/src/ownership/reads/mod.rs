//! Checks one call. It runs the call again on the state before it, which shows what it reads and writes.
//!
//! | file | what it does |
//! |---|---|
//! | `runs` | runs the call and the plugin's checks, without any effect |
//! | `changes` | judges the rows that the call changes |
//! | `sight` | finds the values of hidden rows that the call shows |
//! | `outputs` | looks for a value or its mark in what the call shows |

mod changes;
mod outputs;
mod runs;
mod sight;

use std::sync::Arc;

use hostd_kernel::data::tables::{Mode, Scratch, Stop, Tables};
use hostd_kernel::plugins::catalogue::{Installed, Target};
use hostd_kernel::sandbox::{InstancePool, Plugin};
use hostd_protocol::text::shortened;
use hostd_protocol::{Access, Claims, Outcome, Policy, Rejection, RejectionCode, Revision, TimeNs};
use hostd_schema::{Layout, Ownership, OwnershipAction};
use hostd_store::{Key, Writes, space_prefix};
use serde_bytes::ByteBuf;

use super::breach::VISITOR;
use super::{Breach, BreachKind, Fallback, OwnershipChecks};
use crate::Fault;
use crate::access::policy::{self, Action};
use crate::invariants::reads::has_secret_key;
use crate::view::{Query, View};

/// The most breaches of one call that have the same [name](Breach::name).
const ALIKE_MAX: usize = 10;

/// The most runs of the plugin's checks for one call.
const QUESTIONS_MAX: u32 = 5_000;

/// No further run for a call begins once those before have used the fuel of this number of reads.
const FUEL_TIMES: u64 = 4;

/// The recorder's part of the checks.
pub(crate) struct Checker {
    pub(super) checks: OwnershipChecks,
    /// For the instances of another version.
    pub(super) pool: Arc<InstancePool>,
    /// The running call, with the state before it.
    pub(super) running: Option<(View, CheckedCall)>,
}

/// A call, with all that is needed to run it again.
pub(super) struct CheckedCall {
    pub(super) target: Target,
    pub(super) database: u32,
    pub(super) identity: String,
    pub(super) claims: Option<Claims>,
    /// As the plugin takes them.
    pub(super) arguments: Vec<ByteBuf>,
    pub(super) time: TimeNs,
    /// `None` for a query.
    pub(super) logged: Option<Logged>,
}

/// What a call gets from its place in the log.
pub(super) struct Logged {
    pub(super) revision: Revision,
    pub(super) seed: [u8; 16],
    /// The next number for a key space.
    pub(super) unused_number: u32,
}

/// The check of one call.
struct Check<'a> {
    /// The state before the call.
    view: &'a View,
    call: &'a CheckedCall,
    installed: &'a Installed,
    /// The version whose functions judge, and where its instances are kept.
    judge: (&'a Plugin, &'a Arc<InstancePool>),
    fallback: Option<&'a Fallback>,
    /// The identity and the claims of the caller, and of each user that the call logs in.
    callers: Vec<(String, Option<Claims>)>,
    questions_left: u32,
    fuel_left: u64,
    breaches: Vec<Breach>,
}

/// Who decides about the rows of a table.
#[derive(Clone, Copy)]
enum Rule<'a> {
    Declared(&'a Ownership),
    Fallback(&'a Fallback),
}

#[derive(Clone, PartialEq)]
enum Verdict {
    Allowed,
    Refused,
    /// With the reason.
    Unknown(String),
}

/// The place of a row.
struct Row<'a> {
    /// As it is stored.
    key: Key,
    database: usize,
    layout: &'a Layout,
}

impl Row<'_> {
    fn table(&self) -> &str {
        &self.layout.table().name
    }

    /// The key as the plugin knows it.
    fn own_key(&self) -> &[u8] {
        &self.key[space_prefix(0).len()..]
    }

    fn primary_key(&self) -> &[u8] {
        &self.own_key()[self.layout.prefix().len()..]
    }
}

impl Rule<'_> {
    /// Whether everybody may see, or may change, a field.
    fn frees(self, action: OwnershipAction, field: &str) -> bool {
        matches!(self, Self::Declared(it) if it.action == action && it.fields.iter().any(|it| it == field))
    }
}

/// Why a call that exceeds a limit is unchecked.
fn over_limit(excess: &str) -> String {
    format!(
        "the call {excess}; let it use fewer rows, as with an index, or name it in the check's `except`"
    )
}

impl OwnershipChecks {
    /// Whether the calls of an identity are checked: those of visitors, and of end users who are no admins.
    pub fn apply_to(policy: &Policy, identity: &str) -> bool {
        identity == VISITOR
            || (policy::subject_of(policy, identity).is_some()
                && !policy::allows(policy, identity, Action::Administer))
    }

    /// Whether they have anything to check in a call.
    pub(super) fn cover(&self, policy: &Policy, target: &Target, identity: &str) -> bool {
        let judge = self.version.as_ref().unwrap_or(&target.installed.plugin);
        (self.fallback.is_some()
            || !super::declared_checks(judge)
                .as_ref()
                .is_ok_and(Vec::is_empty))
            && *judge.description().name == *target.installed.name
            && Self::apply_to(policy, identity)
    }
}

/// Reads whether a query shows rows that its caller may not see.
pub struct OwnershipReader<'a> {
    pub(crate) view: &'a View,
}

impl OwnershipReader<'_> {
    /// Checks that use the functions of another version, which must read the plugin's state as it is.
    pub fn checks_of(
        &self,
        plugin: &str,
        version: Arc<Plugin>,
    ) -> Result<OwnershipChecks, Rejection> {
        self.view
            .plugins()
            .record_read_by(plugin, &version, "check")?;
        Ok(OwnershipChecks {
            version: Some(version),
            fallback: None,
        })
    }

    /// The breaches of a read at this time, or at the view's if that is later. One that would not reach its plugin has none.
    pub fn query_breaches(
        &self,
        time: TimeNs,
        query: Query<'_>,
        checks: &OwnershipChecks,
    ) -> Result<Vec<Breach>, Fault> {
        let (version, time) = (self.view.cluster_version(), time.max(self.view.time));
        let clock = (self.view.time, self.view.schema_dates());
        if let Ok((target, database)) = self.view.catalogue.locate(query.plugin, query.command)
            && checks.cover(&self.view.policy, target, query.principal)
            && target.description().access == Access::Read
            && target.check_arguments(query.arguments, version).is_ok()
            && (self
                .view
                .authorize(query.principal, &target.spec, query.arguments))
            .is_ok()
            && !self
                .view
                .logins()
                .has_ended(query.principal, query.claims, time)?
            && let Ok(typed) = target.typed_arguments(query.arguments, clock, version)
        {
            let call = CheckedCall {
                target: target.clone(),
                database,
                identity: query.principal.to_owned(),
                claims: query.claims.cloned(),
                arguments: typed.unwrap_or_else(|| query.arguments.to_vec()),
                time,
                logged: None,
            };
            return self.breaches(checks, &Arc::default(), &call, query.arguments, None);
        }
        Ok(Vec::new())
    }

    /// Checks a call that begins in this state. `real` is the outcome that it has had in the log.
    pub(super) fn breaches(
        &self,
        checks: &OwnershipChecks,
        pool: &Arc<InstancePool>,
        call: &CheckedCall,
        sent: &[ByteBuf],
        real: Option<&Outcome>,
    ) -> Result<Vec<Breach>, Fault> {
        let installed = &*call.target.installed;
        let own = (&*installed.plugin, &installed.instance_pool);
        let mut check = Check {
            view: self.view,
            call,
            installed,
            judge: checks.version.as_deref().map_or(own, |it| (it, pool)),
            fallback: checks.fallback.as_ref(),
            callers: vec![(call.identity.clone(), call.claims.clone())],
            questions_left: QUESTIONS_MAX,
            fuel_left: installed.query_fuel.saturating_mul(FUEL_TIMES),
            breaches: Vec::new(),
        };
        check.check(sent, real)?;
        Ok(check.breaches)
    }
}

impl<'a> Check<'a> {
    fn check(&mut self, sent: &[ByteBuf], real: Option<&Outcome>) -> Result<(), Fault> {
        if let Err(problem) = super::declared_checks(self.judge.0) {
            self.give_up(&format!("the declarations are wrong: {problem}"));
            return Ok(());
        }
        let rejection = real.and_then(|it| it.as_ref().err());
        let may_write =
            rejection.is_none() && self.call.target.description().access == Access::Write;
        let mut tables = self.installed.plugin.schema().tables.iter();
        if rejection.is_some_and(|it| it.code == RejectionCode::FuelExhausted)
            || !(may_write || tables.any(|it| self.rule(&it.name, OwnershipAction::See).is_some()))
        {
            return Ok(());
        }
        let mut ran = self.run_call(&mut Writes::new())?;
        match (real, &ran.outcome) {
            // hostd has undone the call, as for a quota.
            (Some(Err(_)), Ok(_)) => return Ok(()),
            (Some(Ok(_)), Err(it)) => {
                self.give_up(&format!("the call fails when it runs again: {it}"));
                return Ok(());
            }
            _ if ran.has_replaced_database => self.give_up("the call replaces a whole database"),
            _ => {}
        }
        for (plugin, logins) in crate::logins::issuers::all(&self.view.catalogue) {
            let made = logins.made_by(plugin, &ran.writes)?.into_iter();
            (self.callers).extend(made.map(|it| (it.identity, Some(it.claims))));
        }
        self.check_changes(&ran.writes)?;
        self.check_sight(&mut ran, sent)
    }

    fn declared(&self, table: &str, action: OwnershipAction) -> Option<&'a Ownership> {
        let mut all = super::ownership_of(self.judge.0).iter();
        all.find(|it| it.table == table && it.action == action)
    }

    fn has_check(&self, table: &str) -> bool {
        super::ownership_of(self.judge.0)
            .iter()
            .any(|it| it.table == table)
    }

    /// `None` if this call may do that with every row of the table.
    fn rule(&self, table: &str, action: OwnershipAction) -> Option<Rule<'a>> {
        let own = self.declared(table, action);
        let command = &self.call.target.description().name;
        match own.or_else(|| self.declared(table, OwnershipAction::See)) {
            Some(it) => (!it.except.contains(command)).then_some(Rule::Declared(it)),
            None if self.declared(table, OwnershipAction::Change).is_some() => None,
            None => self.fallback.map(Rule::Fallback),
        }
    }

    /// The row of the plugin that a stored key names, if it names one.
    fn row_at(&self, key: &Key) -> Option<Row<'a>> {
        let (database, own) = self.installed.own_key(key)?;
        let (layout, order) = self.installed.plugin.layouts().of_key(own)?;
        order.index.is_none().then(|| Row {
            key: key.clone(),
            database,
            layout,
        })
    }

    /// Adds a row or its removal to some writes, with its index entries and totals as far as it can have them.
    fn put(&self, writes: &mut Writes, row: &Row<'_>, value: Option<&[u8]>) -> Result<(), Fault> {
        let mut tables = Tables {
            layers: &mut self.view.layers.snapshot(),
            writes,
            space: self.installed.databases[row.database].table_space(row.layout),
            limits: &self.installed.limits,
            fuel: u64::MAX,
            scratch: &mut Scratch::default(),
        };
        let written = match value {
            Some(value) => tables.write(row.layout, value, Mode::Put).map(drop),
            None => tables.delete(row.layout, &row.key).map(drop),
        };
        if let Err(Stop::Fault(fault)) = written {
            return Err(fault);
        }
        writes.insert(row.key.clone(), value.map(Into::into));
        Ok(())
    }

    fn report(&mut self, row: &Row<'_>, kind: BreachKind) {
        let key = (!has_secret_key(self.installed, row.layout))
            .then(|| shortened(&row.layout.key_text(row.primary_key()), 400).into_owned());
        self.add(row.table(), key, kind);
    }

    /// Reports that the call is unchecked for all tables.
    fn give_up(&mut self, reason: &str) {
        let reason = reason.to_owned();
        self.add("all tables", None, BreachKind::Unchecked { reason });
    }

    fn add(&mut self, table: &str, key: Option<String>, kind: BreachKind) {
        let breach = Breach {
            command: self.call.target.description().name.clone(),
            caller: self.call.identity.clone(),
            table: table.to_owned(),
            key,
            kind,
        };
        let kind = std::mem::discriminant(&breach.kind);
        let is_alike = |it: &&Breach| it.table == table && std::mem::discriminant(&it.kind) == kind;
        let count_max = if breach.is_unchecked() { 1 } else { ALIKE_MAX };
        if self.breaches.iter().filter(is_alike).count() < count_max {
            self.breaches.push(breach);
        }
    }
}
