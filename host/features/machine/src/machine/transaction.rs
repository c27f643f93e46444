//! Transactions: either all calls of a group run, or none of them does.
//!
//! This is decided before the first of them runs. After that each is an ordinary command: if one is rejected, the
//! others still take effect, as in Redis (<https://redis.io/docs/latest/develop/using-commands/transactions/>).

use hostd_kernel::apply::overlay_is_full;
use hostd_kernel::data::keyspace::databases::Database;
use hostd_kernel::sandbox::{Event, busy};
use hostd_kernel::state::State;
use hostd_kernel::time::Moment;
use hostd_protocol::cluster_version::{VERSION_CALLS, VERSION_WHOLE_TRANSACTIONS};
use hostd_protocol::{Access, Command, Outcome, Policy, Rejection, RejectionCode, Reply, SeenKey};
use hostd_store::space_prefix;

use super::Machine;
use crate::Fault;
use crate::access::callees::can_reach_migration;
use crate::access::policy::{self, Action};

/// All calls of a transaction together may use this many times the fuel of a command. No node applies anything else
/// meanwhile.
const FUEL_TIMES: u64 = 10;

impl Machine {
    /// Decides whether the next `calls` commands run. `following` has all commands after this one.
    #[hostd_planted::site("cut-transaction", "overlook-changes")]
    pub(super) fn begin_transaction(
        &mut self,
        moment: &Moment<'_>,
        principal: &str,
        calls: u32,
        seen: &[(u32, SeenKey)],
        following: &[Command],
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        let Some(following) = following.get(..calls as usize) else {
            return Ok(not_begun());
        };
        if self.kernel.has_large_replies() {
            return Ok(Err(busy()));
        }
        // There is room for all writes of its calls, so none of them is refused for lack of space.
        if self.kernel.state.layers.overlay_bytes() > self.kernel.state.limits.overlay_bytes_max / 2
        {
            return Ok(Err(overlay_is_full()));
        }
        for (_, SeenKey { key, .. }) in seen {
            if let Err(denied) = self.judge(principal, Action::See { key }) {
                return Ok(Err(denied));
            }
        }
        for command in following {
            if let Err(rejection) = may_run(&self.kernel.state, &self.features.policy, command) {
                return Ok(Err(rejection));
            }
        }
        let numbers = following.iter().filter_map(|command| match command {
            Command::Call { once, .. } => once.as_ref(),
            _ => None,
        });
        if self.cluster_version() >= VERSION_WHOLE_TRANSACTIONS
            && self
                .kernel
                .state
                .sessions
                .admits_only_some(numbers, &self.kernel.state.limits)
        {
            let message = "the session has no room for all commands of the transaction; try again";
            return Ok(Err(Rejection::new(RejectionCode::Busy, message)));
        }
        if !seen.is_empty()
            && let Err(rejection) = self.fire_due_timers(moment, events)?
        {
            return Ok(Err(rejection));
        }
        for (database, seen) in seen {
            let mut plugins = self.kernel.state.catalogue.showing(&seen.key);
            if plugins.any(|installed| self.kernel.state.writes_wait(installed.id)) {
                return Ok(Err(migrating()));
            }
            if has_changed(&self.kernel.state, *database, seen)? {
                return Ok(Ok(Reply::Nil));
            }
        }
        let mut fuel = self
            .kernel
            .state
            .limits
            .fuel_per_command
            .saturating_mul(FUEL_TIMES);
        if self.cluster_version() >= VERSION_WHOLE_TRANSACTIONS {
            // What a command can do alone, it can do in a transaction.
            let plugins = self.kernel.state.catalogue.installed();
            fuel = plugins.fold(fuel, |fuel, it| fuel.max(it.limits.fuel_per_command));
        }
        self.kernel.set_transaction_fuel(Some(fuel));
        Ok(Ok(Reply::Ok))
    }

    /// Fires due timers first, so that expired keys are gone for the calls. There may be more timers than fire at
    /// once. Those that a backoff delays do not hold up a transaction.
    fn fire_due_timers(
        &mut self,
        moment: &Moment<'_>,
        events: &mut Vec<Event>,
    ) -> Result<Result<(), Rejection>, Fault> {
        drop(self.wake(moment, events)?);
        let first = self.kernel.state.timer_to_fire()?;
        let more = first.is_some_and(|timer| timer.due <= moment.now);
        Ok(if more { Err(busy()) } else { Ok(()) })
    }
}

/// Whether anything was written under a key since it was seen.
fn has_changed(state: &State, database: u32, seen: &SeenKey) -> Result<bool, Fault> {
    let mut written = Vec::new();
    for (installed, own) in state.catalogue.state_keys(database, &seen.key) {
        let row_key = |space| [&space_prefix(space)[..], &own].concat();
        let was_removed = |space| state.system.removals.since(&row_key(space), seen.at);
        let database @ &Database { since, before, .. } = &installed.databases[database as usize];
        let space = database.space_of(&own);
        let revision = state.layers.revision(&row_key(space))?;
        if revision.is_none() && was_removed(space) {
            return Ok(true);
        }
        // After one exchange, a key that neither database has had since counts as unchanged. Revisions tell nothing:
        // one command may have written different values into both.
        if since.index > seen.at {
            let (old, old_since) = before;
            let kept = installed.databases.iter().find(|one| one.space == old);
            let old = kept.map_or(old, |one| one.space_of(&own));
            let is_known = kept.is_some() && old_since.index <= seen.at;
            if !is_known
                || revision.is_some()
                || was_removed(old)
                || state.layers.revision(&row_key(old))?.is_some()
            {
                return Ok(true);
            }
        }
        written.extend(revision);
    }
    Ok(written != seen.written)
}

/// Checks a call as far as possible before it runs.
fn may_run(state: &State, rules: &Policy, command: &Command) -> Result<(), Rejection> {
    let Command::Call {
        principal,
        plugin,
        command,
        arguments,
        ..
    } = command
    else {
        let message = "a transaction can only contain calls";
        return Err(Rejection::new(RejectionCode::InvalidArgument, message));
    };
    let target = state.catalogue.resolve(plugin.as_deref(), command)?;
    let description = target.description();
    let version = state.system.cluster_version();
    target.check_arguments(arguments, version)?;
    let (identity, _) = policy::caller_of(rules, principal);
    policy::judge_trigger(rules, version, identity, None, &target.spec)?;
    policy::judge_call(rules, version, identity, &target.spec, arguments)?;
    // Whether it calls a plugin that is migrated would show only when the calls before it have taken effect.
    let waits = || match version {
        VERSION_CALLS.. => {
            can_reach_migration(&state.catalogue, &state.migrations, &target.installed)
        }
        // An older node does not read which calls a plugin declares.
        _ => state.writes_wait(target.installed.id),
    };
    if description.access == Access::Write && waits() {
        return Err(migrating());
    }
    Ok(())
}

/// The number of following commands that belong to this one.
pub(super) fn calls(command: &Command) -> u32 {
    command.begins_transaction().map_or(0, |(_, calls)| calls)
}

/// The outcome of a call whose transaction did not begin.
pub(super) fn not_begun() -> Outcome {
    Err(Rejection::new(
        RejectionCode::InvalidArgument,
        "the transaction did not begin",
    ))
}

fn migrating() -> Rejection {
    Rejection::new(
        RejectionCode::Migrating,
        "the state of a plugin is being migrated; the transaction can run when that is done",
    )
}
