//! Finds the calls between plugins that would fail, by what the plugins declare in [`Schema::calls`].
//!
//! Only a change to a plugin that runs can break something. What a first installation leaves unmet is a warning, so that
//! plugins can be installed in any order.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};

use super::callers::{CHANGE_CALLERS, WRITES_NOW};
use super::difference::NEW_VARIANT;
use super::{Finding, Report, Severity};
use crate::{Command, Kind, Schema};

/// The plugins that run in a cluster.
#[derive(Clone, Copy)]
pub struct Plugins<'a> {
    /// Their schemas.
    pub schemas: &'a [&'a Schema],
    /// Whether the access rules let a plugin (the first name) call a command of another, with some arguments.
    pub allows: &'a dyn Fn(&str, &str, &Command) -> bool,
}

/// A declared call.
#[derive(Clone, Copy)]
struct Call<'a> {
    caller: &'a str,
    plugin: &'a str,
    command: &'a str,
}

/// Why a call is rejected.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Obstacle {
    MissingPlugin,
    MissingCommand,
    Denied { has_keys: bool },
}

impl Schema {
    /// The commands of a plugin that this one declares that it calls.
    pub fn calls_to<'a>(&'a self, plugin: &'a str) -> impl Iterator<Item = &'a str> {
        let calls = self.declared_calls();
        calls.filter_map(move |call| (call.plugin == plugin).then_some(call.command))
    }

    fn declared_calls(&self) -> impl Iterator<Item = Call<'_>> {
        self.calls.iter().filter_map(|call| {
            let (plugin, command) = call.split_once('.')?;
            Some(Call {
                caller: &self.name,
                plugin,
                command,
            })
        })
    }
}

impl Plugins<'_> {
    /// Adds what a version means for its calls of other plugins and for theirs of it, and names the plugins that the
    /// breaking changes in the report affect.
    pub fn check(&self, next: &Schema, report: &mut Report) {
        let running = self.get(&next.name);
        let mut schemas = self.schemas.to_vec();
        schemas.retain(|schema| schema.name != next.name);
        schemas.push(next);
        let after = Plugins {
            schemas: &schemas,
            allows: self.allows,
        };
        for call in after.calls() {
            let is_own = call.caller == next.name;
            if !is_own && call.plugin != next.name {
                continue;
            }
            let before = running.and_then(|running| running.command(call.command));
            if let Some(old) = before.filter(|_| !is_own) {
                let is_typed = next.declared && running.is_some_and(|running| running.declared);
                compare_untyped(old, next.command(call.command), is_typed, report);
                warn_of_new_variants(call, report);
            }
            let Some(obstacle) = after.obstacle(call) else {
                continue;
            };
            let is_new = if is_own {
                running.is_some_and(|old| old.calls_to(call.plugin).all(|one| one != call.command))
            } else {
                self.obstacle(call).is_none()
            };
            match (is_new, obstacle) {
                // It is listed as a command that is removed.
                (true, Obstacle::MissingCommand) if !is_own => {}
                (true, _) => obstacle.add_to(report, Severity::Breaks, call),
                (false, _) => obstacle.add_to(report, Severity::Warning, call),
            }
        }
        after.add_cycle(&next.name, report);
        after.name_callers(&next.name, report);
        report.findings.sort_by_key(|finding| finding.severity);
    }

    /// Warnings about the calls of a plugin that runs.
    pub fn warnings(&self, plugin: &str) -> Report {
        let mut report = Report::default();
        for call in self.calls().filter(|call| call.caller == plugin) {
            if let Some(obstacle) = self.obstacle(call) {
                obstacle.add_to(&mut report, Severity::Warning, call);
            }
        }
        self.add_cycle(plugin, &mut report);
        report
    }

    /// The calls that work among these plugins, and would fail among those `after` a change of several plugins and rules.
    pub fn broken_in(&self, after: &Plugins<'_>) -> Report {
        let mut report = Report::default();
        for call in after.calls() {
            let is_made =
                |caller: &Schema| caller.calls_to(call.plugin).any(|it| it == call.command);
            if let Some(obstacle) = after.obstacle(call)
                && self.get(call.caller).is_some_and(is_made)
                && self.obstacle(call).is_none()
            {
                obstacle.add_to(&mut report, Severity::Breaks, call);
            }
        }
        report
    }

    fn get(&self, name: &str) -> Option<&Schema> {
        let mut schemas = self.schemas.iter().copied();
        schemas.find(|schema| schema.name == name)
    }

    fn calls(&self) -> impl Iterator<Item = Call<'_>> {
        let schemas = self.schemas.iter();
        schemas.flat_map(|schema| schema.declared_calls())
    }

    fn obstacle(&self, call: Call<'_>) -> Option<Obstacle> {
        let Some(callee) = self.get(call.plugin) else {
            return Some(Obstacle::MissingPlugin);
        };
        let Some(command) = callee.command(call.command) else {
            return Some(Obstacle::MissingCommand);
        };
        let has_keys = !command.keys.is_empty() || command.arguments.iter().any(|one| one.key);
        (!(self.allows)(call.caller, call.plugin, command)).then_some(Obstacle::Denied { has_keys })
    }

    /// A cycle is only a warning: a schema does not say which command makes which call, so it may never be followed.
    fn add_cycle(&self, plugin: &str, report: &mut Report) {
        if let Some(cycle) = self.cycle(plugin) {
            let place = format!("calls {}", cycle.join(" -> "));
            let advice = "no plugin is entered twice: a call is rejected if its plugin is waiting for a call of its own";
            report.add(Severity::Warning, place, "form a cycle", advice);
        }
    }

    /// The shortest chain of calls from a plugin back to it, with the plugin at both ends.
    fn cycle<'a>(&'a self, plugin: &'a str) -> Option<Vec<&'a str>> {
        let mut reached_from = BTreeMap::new();
        let mut pending = VecDeque::from([plugin]);
        while !reached_from.contains_key(plugin) {
            let caller = self.get(pending.pop_front()?);
            for call in caller.into_iter().flat_map(Schema::declared_calls) {
                reached_from.entry(call.plugin).or_insert_with(|| {
                    pending.push_back(call.plugin);
                    call.caller
                });
            }
        }
        let mut chain = vec![plugin, reached_from[plugin]];
        while let Some(&last) = chain.last().filter(|last| **last != plugin) {
            chain.push(reached_from[last]);
        }
        chain.reverse();
        Some(chain)
    }

    /// Names the plugins that call a command with a breaking change.
    fn name_callers(&self, plugin: &str, report: &mut Report) {
        let calls = self.calls();
        for call in calls.filter(|call| call.plugin == plugin && call.caller != plugin) {
            let command = format!("command {}", call.command);
            for finding in &mut report.findings {
                if finding.severity == Severity::Breaks
                    && finding.place.split(',').next() == Some(&command)
                {
                    finding.add_caller(call.caller);
                }
            }
        }
    }
}

impl Report {
    /// The calls that would fail if one of these plugins were removed.
    pub fn of_removal(schemas: &[&Schema], plugin: &str) -> Self {
        let plugins = Plugins {
            schemas,
            allows: &|_, _, _| true,
        };
        let mut report = Self::default();
        for call in plugins.calls() {
            if call.plugin == plugin && call.caller != plugin && plugins.obstacle(call).is_none() {
                let place = format!("command {}", call.command);
                let advice = "remove or change the callers first";
                report.add(Severity::Breaks, place, "is removed", advice);
            }
        }
        plugins.name_callers(plugin, &mut report);
        report
    }
}

impl Finding {
    fn add_caller(&mut self, name: &str) {
        if let Err(position) = self.callers.binary_search_by(|known| (**known).cmp(name)) {
            self.callers.insert(position, name.to_owned());
        }
    }
}

impl Obstacle {
    fn add_to(self, report: &mut Report, severity: Severity, call: Call<'_>) {
        let Call {
            caller,
            plugin,
            command,
        } = call;
        let (change, advice) = match self {
            Self::MissingPlugin => (
                format!("fails, because {plugin} is not installed"),
                format!("install {plugin}"),
            ),
            Self::MissingCommand => (
                format!("fails, because {plugin} has no such command"),
                format!("upgrade {plugin} to a version that has it, or change {caller}"),
            ),
            Self::Denied { has_keys } => (
                "fails, because no access rule allows it".to_owned(),
                format!(
                    "hostctl policy allow plugin:{caller} call {plugin}.{command} {}",
                    if has_keys { "PATH" } else { "/" }
                ),
            ),
        };
        let place = format!("call of {plugin}.{command} by {caller}");
        report.add(severity, place, &change, &advice);
    }
}

/// A plugin cannot decode a variant that it does not know. That is only a warning, because the caller may know it already.
fn warn_of_new_variants(call: Call<'_>, report: &mut Report) {
    let reply = format!("command {}, reply", call.command);
    for finding in &mut report.findings {
        if finding.place.starts_with(&reply) && finding.change.starts_with(NEW_VARIANT) {
            finding.severity = Severity::Warning;
            finding.advice =
                "a plugin fails on a variant that it does not know; upgrade the callers first"
                    .into();
            finding.add_caller(call.caller);
        }
    }
}

/// Compares a command that a plugin calls, as far as that needs no types: a version without a schema has none.
fn compare_untyped(old: &Command, new: Option<&Command>, is_typed: bool, report: &mut Report) {
    let required = |command: &Command| {
        let arguments = command.arguments.iter();
        arguments.filter(|one| one.kind == Kind::Required).count()
    };
    let change = match new {
        // The comparison of the schemas has listed these changes.
        _ if is_typed => return,
        None => "is removed",
        Some(new) if new.writes && !old.writes => WRITES_NOW,
        Some(new) if required(new) > required(old) => "needs more arguments",
        Some(new) if new.arguments.len() < old.arguments.len() => "takes fewer arguments",
        Some(_) => return,
    };
    let place = format!("command {}", old.name);
    report.add(Severity::Breaks, place, change, CHANGE_CALLERS);
}
