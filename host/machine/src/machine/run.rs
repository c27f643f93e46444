//! Runs a plugin's code for a command. What it writes is not part of the state yet.

use std::collections::btree_map;
use std::sync::Arc;

use hostd_protocol::{Access, Outcome, Rejection};

use super::Machine;
use crate::Fault;
use crate::catalogue::Installed;
use crate::databases::{Database, Selection};
use crate::moment::Moment;
use crate::sandbox::{
    CommandTime, Event, Finished, Generator, Instance, Messages, Plugin, Purpose, Task, out_of_fuel,
};
use crate::store::Writes;

/// Which code runs, and on what.
pub(super) struct Code<'a> {
    /// The databases that it sees. There is an instance for the key space of the first one.
    pub(super) databases: Arc<[Database]>,
    pub(super) origin: Origin<'a>,
    pub(super) plugin: &'a Plugin,
    /// Whether it migrates a state of an older layout.
    pub(super) migrating: bool,
}

/// Where a command comes from.
#[derive(Clone, Copy)]
pub(super) struct Origin<'a> {
    /// 0 for a call, and the timer's number for a timer.
    pub(super) step: u32,
    /// The database in which it begins.
    pub(super) database: u32,
    /// Empty unless it is a call.
    pub(super) principal: &'a str,
}

/// The result of guest code, before any of it is part of the state.
pub(super) struct Ran {
    pub(super) outcome: Outcome,
    /// `None` unless the outcome is ok and the command has replaced a database.
    pub(super) databases: Option<Selection>,
    /// Empty unless the outcome is ok.
    pub(super) writes: Writes,
    pub(super) events: Vec<Event>,
}

impl Machine {
    /// Runs guest code as one atomic command.
    pub(super) fn run(
        &mut self,
        moment: &Moment<'_>,
        origin: Origin<'_>,
        installed: &Installed,
        access: Access,
        events: &mut Vec<Event>,
        call: impl FnOnce(&mut Instance, Task) -> Finished,
    ) -> Result<Outcome, Fault> {
        let code = Code {
            databases: Arc::clone(&installed.databases),
            origin,
            plugin: &installed.plugin,
            migrating: false,
        };
        match self.guest(moment, installed, code, access, call)? {
            Ok(ran) => self.commit(moment, origin.step, installed, ran, events),
            Err(rejection) => Ok(Err(rejection)),
        }
    }

    /// Runs guest code. What it wrote is not part of the state yet.
    pub(super) fn guest(
        &mut self,
        moment: &Moment<'_>,
        installed: &Installed,
        code: Code<'_>,
        access: Access,
        call: impl FnOnce(&mut Instance, Task) -> Finished,
    ) -> Result<Result<Ran, Rejection>, Fault> {
        let limits = &installed.limits;
        // The migration of a command's writes must not depend on earlier commands.
        let fuel_max = match self.fuel_together {
            Some(fuel) if !code.migrating => fuel.min(limits.fuel_per_command),
            _ => limits.fuel_per_command,
        };
        if fuel_max == 0 {
            return Ok(Err(out_of_fuel()));
        }
        let cluster_version = self.cluster_version();
        let reply_room = self.reply_room(limits);
        let (space, origin) = (code.databases[0].space, code.origin);
        let instance = match self.instances.entry(space) {
            btree_map::Entry::Occupied(place) => place.into_mut(),
            btree_map::Entry::Vacant(place) => {
                let purpose = if self.rehearses {
                    Purpose::Replay
                } else {
                    Purpose::Log
                };
                let instance = Instance::new(
                    &self.engine,
                    purpose,
                    code.plugin,
                    limits.memory_bytes_max,
                    limits.fuel_per_command,
                );
                match instance? {
                    Ok(instance) => place.insert(instance),
                    Err(rejection) => return Ok(Err(rejection)),
                }
            }
        };
        let next_number = self.state.system.running.next_plugin;
        let task = Task {
            databases: Selection::new(code.databases, origin.database, next_number),
            caller: code.plugin.caller(origin.principal),
            plugin_name: Arc::clone(&installed.name),
            access,
            migrating: code.migrating,
            time: CommandTime::new(moment.now, moment.now, self.state.system.dates),
            generator: Generator::new(moment.seed, moment.revision.position, origin.step),
            layers: self.state.layers.lend(),
            limits: Arc::clone(limits),
            fuel_max,
            cluster_version,
            reply_room,
            messages: if self.rehearses {
                Messages::Dropped
            } else {
                Messages::Logged
            },
        };
        let finished = call(instance, task);
        if instance.poisoned {
            self.instances.remove(&space);
        }
        self.state.system.running.fuel += finished.fuel;
        if let Some(fuel) = &mut self.fuel_together {
            *fuel = fuel.saturating_sub(finished.fuel);
        }
        installed.spent.add(&finished.outcome, finished.fuel);
        self.state.layers.take_back(finished.layers);
        let outcome = finished.outcome?;
        Ok(Ok(Ran {
            databases: Some(finished.databases).filter(|all| all.is_changed && outcome.is_ok()),
            outcome,
            writes: finished.writes,
            events: finished.events,
        }))
    }
}
