//! Backs off from steps that keep failing, so that they leave the machine to others.
//!
//! Each kind of step of a plugin has its own backoff: a loop in one job does not delay the plugin's other jobs. Failures
//! count by their fuel. Cheap ones delay nobody, and are better shown as failed at once.
//!
//! It must not know: how a step runs, and where those wait that may not run.

use std::collections::BTreeMap;
use std::sync::Arc;

use hostd_protocol::TimeNs;
use hostd_protocol::timers::{job_of, parse_run};
use hostd_schema::Schema;
use hostd_store::{Layers, Revision, Table};
use serde::{Deserialize, Serialize};

use crate::Fault;

/// Fuel after which background work of one sort ends for its log entry, so that clients get their turn. The step that
/// reaches it still has all of its own fuel. Fixed by the cluster version, as are the next four.
pub(crate) const TURN_FUEL: u64 = 100_000_000;

/// The delays begin when failures have wasted so many turns.
const WASTED_TURNS_MIN: u32 = 3;
const DELAY_NS_MAX: TimeNs = 30_000_000_000;
const LASTING_DELAYS: u32 = 6;
/// Wasted turns are forgotten after so long without a failure.
const FORGOTTEN_NS: TimeNs = 600_000_000_000;

/// The name of the row with all [`Backoffs`]. It exists only while there are any.
const ROW: &[u8] = b"backoffs";

/// The steps of a plugin that share a backoff. Only declared names count, because clients can choose the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kind<'a> {
    sort: &'static str,
    name: &'a str,
}

impl<'a> Kind<'a> {
    /// That of the timer with this id.
    pub fn of_timer(schema: &'a Schema, id: &[u8]) -> Self {
        let schedule = || {
            let (name, _) = parse_run(id)?;
            let command = schema.commands.iter().find(|it| it.name == name)?;
            Some(("schedule", &*command.name))
        };
        let job = || Some(("job", &*schema.job_named(job_of(id)?.0)?.name));
        let (sort, name) = schedule().or_else(job).unwrap_or(("timer", "*"));
        Self { sort, name }
    }

    /// That of a [`Cause::Handler`](crate::observer::Cause::Handler).
    pub fn of_handler(schema: &'a Schema, sort: &'static str, handler: &str) -> Self {
        let declared = schema.handlers.iter().find(|it| it.name == handler);
        Self {
            sort,
            name: declared.map_or("*", |it| &it.name),
        }
    }
}

/// The recent failures of one kind of steps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backoff {
    sort: String,
    name: String,
    /// Failures since the last success.
    pub failures: u32,
    /// Their fuel, as far as it has not been counted as a turn.
    wasted_fuel: u64,
    /// A success leaves these. Otherwise steps of which every other one loops would never be delayed.
    wasted_turns: u32,
    /// Delays since the last success.
    delays: u32,
    /// No step runs before this time. Without a delay, it is the time of the last failure.
    pub until: TimeNs,
}

impl Backoff {
    /// Its kind, as `hostctl plugin profile` names it.
    pub fn steps(&self) -> String {
        format!("{}:{}", self.sort, self.name)
    }

    fn is(&self, kind: Kind<'_>) -> bool {
        self.sort == kind.sort && self.name == kind.name
    }

    #[hostd_planted::site("never-back-off")]
    fn add_failure(&mut self, fuel: u64, now: TimeNs) {
        self.failures = self.failures.saturating_add(1);
        self.wasted_fuel = self.wasted_fuel.saturating_add(fuel);
        self.until = self.until.max(now);
        if self.wasted_fuel < TURN_FUEL {
            return;
        }
        // A unit of fuel takes up to a nanosecond, and `now` is from before the step.
        let spent_ns = std::mem::take(&mut self.wasted_fuel);
        self.wasted_turns = self.wasted_turns.saturating_add(1);
        if self.wasted_turns >= WASTED_TURNS_MIN {
            let delay_ns = spent_ns.saturating_mul(1 << self.delays.min(32));
            self.until = now.saturating_add(spent_ns + delay_ns.min(DELAY_NS_MAX));
            self.delays = self.delays.saturating_add(1);
        }
    }
}

/// The backoffs of all plugins, by their ids. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct Backoffs(Arc<BTreeMap<u32, Vec<Backoff>>>);

impl Backoffs {
    pub(crate) fn load(layers: &Layers) -> Result<Self, Fault> {
        let all = layers.value(&Table::System.key(&[ROW]))?;
        Ok(Self(Arc::new(all.unwrap_or_default())))
    }

    pub(crate) fn save(&self, layers: &mut Layers, revision: Revision) {
        let key = Table::System.key(&[ROW]);
        if self.0.is_empty() {
            layers.set(key, None, revision);
        } else {
            layers.set_value(key, &*self.0, revision);
        }
    }

    fn get(&self, plugin: u32, kind: Kind<'_>) -> Option<&Backoff> {
        self.0.get(&plugin)?.iter().find(|it| it.is(kind))
    }

    /// Until when steps of this kind wait, if they do.
    pub fn until(&self, plugin: u32, kind: Kind<'_>, now: TimeNs) -> Option<TimeNs> {
        let backoff = self.get(plugin, kind)?;
        (backoff.until > now).then_some(backoff.until)
    }

    /// Whether steps of this kind have failed after each of many delays, so that more delays are unlikely to help.
    pub fn is_lasting(&self, plugin: u32, kind: Kind<'_>) -> bool {
        self.get(plugin, kind)
            .is_some_and(|it| it.delays >= LASTING_DELAYS)
    }

    /// Those whose steps wait, each with its plugin.
    pub fn in_force(&self, now: TimeNs) -> impl Iterator<Item = (u32, &Backoff)> {
        let all = self.0.iter();
        all.flat_map(|(plugin, own)| own.iter().map(move |it| (*plugin, it)))
            .filter(move |(_, it)| it.until > now)
    }

    /// Counts a step that has failed after using this fuel.
    pub(crate) fn add_failure(&mut self, plugin: u32, kind: Kind<'_>, fuel: u64, now: TimeNs) {
        self.retain(|_, it| now < it.until.saturating_add(FORGOTTEN_NS));
        let own = Arc::make_mut(&mut self.0).entry(plugin).or_default();
        let position = own.iter().position(|it| it.is(kind)).unwrap_or_else(|| {
            own.push(Backoff {
                sort: kind.sort.to_owned(),
                name: kind.name.to_owned(),
                ..Backoff::default()
            });
            own.len() - 1
        });
        own[position].add_failure(fuel, now);
    }

    /// Counts a step that has succeeded. Returns whether that changes anything.
    pub(crate) fn add_success(&mut self, plugin: u32, kind: Kind<'_>, now: TimeNs) -> bool {
        if self.get(plugin, kind).is_none_or(|it| it.failures == 0) {
            return false;
        }
        self.retain(|id, it| {
            if id == plugin && it.is(kind) {
                (it.failures, it.wasted_fuel, it.delays) = (0, 0, 0);
                it.until = it.until.min(now);
            }
            it.failures > 0 || it.wasted_turns > 0
        });
        true
    }

    /// Forgets the failures of a plugin. Returns whether it had any.
    pub(crate) fn forget(&mut self, plugin: u32) -> bool {
        self.0.contains_key(&plugin) && Arc::make_mut(&mut self.0).remove(&plugin).is_some()
    }

    fn retain(&mut self, mut keeps: impl FnMut(u32, &mut Backoff) -> bool) {
        Arc::make_mut(&mut self.0).retain(|plugin, own| {
            own.retain_mut(|it| keeps(*plugin, it));
            !own.is_empty()
        });
    }
}
