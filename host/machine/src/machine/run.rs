//! Runs a plugin's code for a command. What it writes is not part of the state yet.

use std::collections::btree_map;
use std::sync::Arc;

use hostd_protocol::{Access, Outcome, Rejection};

use super::Machine;
use crate::Fault;
use crate::catalogue::Installed;
use crate::moment::Moment;
use crate::sandbox::{
    CommandTime, Event, Finished, Generator, Instance, Messages, Plugin, Task, out_of_fuel,
};
use crate::store::Writes;

/// Which code runs, and on what.
pub(super) struct Code<'a> {
    /// The key space that it sees. Each has an instance of its own.
    pub(super) space: u32,
    pub(super) plugin: &'a Plugin,
    /// Whether it migrates a state of an older layout.
    pub(super) migrating: bool,
}

/// The result of guest code, before any of it is part of the state.
pub(super) struct Ran {
    pub(super) outcome: Outcome,
    /// Empty unless the outcome is ok.
    pub(super) writes: Writes,
    pub(super) events: Vec<Event>,
}

impl Machine {
    /// Runs guest code as one atomic command. `step` is 0 for a call, and the timer's number for a timer.
    pub(super) fn run(
        &mut self,
        moment: &Moment<'_>,
        step: u32,
        installed: &Installed,
        access: Access,
        events: &mut Vec<Event>,
        call: impl FnOnce(&mut Instance, Task) -> Finished,
    ) -> Result<Outcome, Fault> {
        let code = Code {
            space: installed.record.space,
            plugin: &installed.plugin,
            migrating: false,
        };
        match self.guest(moment, step, installed, code, access, call)? {
            Ok(ran) => self.commit(moment, step, installed, ran, events),
            Err(rejection) => Ok(Err(rejection)),
        }
    }

    /// Runs guest code. What it wrote is not part of the state yet.
    pub(super) fn guest(
        &mut self,
        moment: &Moment<'_>,
        step: u32,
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
        let rules = self.rules();
        let reply_room = self.reply_room(limits);
        let instance = match self.instances.entry(code.space) {
            btree_map::Entry::Occupied(place) => place.into_mut(),
            btree_map::Entry::Vacant(place) => {
                let instance = Instance::new(
                    &self.engine,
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
        let task = Task {
            plugin: installed.id,
            space: code.space,
            plugin_name: Arc::clone(&installed.name),
            access,
            migrating: code.migrating,
            time: CommandTime::new(moment.now, moment.now, self.state.system.dates),
            generator: Generator::new(moment.seed, moment.revision.position, step),
            layers: self.state.layers.lend(),
            limits: Arc::clone(limits),
            fuel_max,
            rules,
            reply_room,
            messages: if self.rehearses {
                Messages::Dropped
            } else {
                Messages::Logged
            },
        };
        let finished = call(instance, task);
        if instance.poisoned {
            self.instances.remove(&code.space);
        }
        self.state.system.running.fuel += finished.fuel;
        if let Some(fuel) = &mut self.fuel_together {
            *fuel = fuel.saturating_sub(finished.fuel);
        }
        installed.spent.add(&finished.outcome, finished.fuel);
        self.state.layers.take_back(finished.layers);
        Ok(Ok(Ran {
            outcome: finished.outcome?,
            writes: finished.writes,
            events: finished.events,
        }))
    }
}
