//! Makes what a command wrote part of the state, unless it is too much.

use std::sync::Arc;

use hostd_planted::{self as planted, Bug};
use hostd_protocol::{Outcome, Rejection, RejectionCode};
use hostd_schema::{Dates, Schema};

use super::Machine;
use super::run::Ran;
use crate::catalogue::Installed;
use crate::cluster_version::VERSION_SCHEMA;
use crate::databases::Selection;
use crate::moment::Moment;
use crate::sandbox::Event;
use crate::store::writes_bytes;
use crate::system::Dropping;
use crate::{Fault, writers};

impl Machine {
    /// Takes in what guest code wrote and published. Over a limit nothing of it takes effect, and the outcome is a
    /// rejection.
    pub(super) fn commit(
        &mut self,
        moment: &Moment<'_>,
        step: u32,
        installed: &Installed,
        ran: Ran,
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        let Ran {
            outcome,
            databases,
            mut writes,
            events: mut told,
        } = ran;
        let dates = self.schema_dates(moment);
        decode_payloads(installed.plugin.schema(), &mut told, dates);
        if writes.is_empty() && databases.is_none() {
            self.collector
                .note(installed, &writes, &told, (step > 0, dates));
            events.append(&mut told);
            return Ok(outcome);
        }
        let shapes = installed.plugin.shapes();
        if !shapes.is_empty() && self.cluster_version() >= VERSION_SCHEMA {
            writers::note(&self.state.layers, installed.id, shapes, &mut writes)?;
        }
        let mut halted = None;
        // Otherwise a migration begins again.
        if databases.is_none() {
            match self.mirrored(moment, installed, &writes)? {
                Ok(mirrored) => writes.extend(mirrored),
                Err(reason) => halted = Some(reason),
            }
        }
        let overlay_bytes = self.state.layers.overlay_bytes() + writes_bytes(&writes);
        // A timer's handler, which no client would repeat, is let through; `wake` stops behind it.
        if step == 0 && overlay_bytes > self.state.limits.overlay_bytes_max {
            return Ok(Err(overlay_is_full()));
        }
        let counted = self.state.count(&writes)?;
        let all = databases
            .as_ref()
            .map_or(&installed.databases, |new| &new.all);
        if let Some(reason) =
            self.state
                .over_quota(&counted, [&installed.databases, all], &installed.limits)
            && !planted::active(Bug::IgnoreQuota)
        {
            return Ok(Err(Rejection::new(RejectionCode::NoSpace, reason)));
        }
        let replaced = databases.map(|new| self.replace_databases(moment, installed, &new));
        let installed = replaced.as_deref().unwrap_or(installed);
        if let Some(recorder) = &mut self.recorder {
            recorder.note(installed, &writes);
        }
        self.collector
            .note(installed, &writes, &told, (step > 0, dates));
        let is_shown = |row_key: &[u8]| {
            let own = installed.own_key(row_key);
            own.is_some_and(|(_, key)| installed.plugin.watched().of(key).is_some())
        };
        let removals = &mut self.state.system.removals;
        removals.note(&writes, is_shown, moment.revision.index);
        self.state.merge(writes, counted, moment.revision)?;
        if replaced.is_some() {
            self.restart_migration(moment, installed)?;
        }
        events.append(&mut told);
        if let Some(reason) = halted {
            self.fail_migration(moment, installed.id, reason)?;
        }
        Ok(outcome)
    }

    /// Gives a plugin the databases that its command has left, and returns the plugin as it is then.
    fn replace_databases(
        &mut self,
        moment: &Moment<'_>,
        installed: &Installed,
        new: &Selection,
    ) -> Arc<Installed> {
        let mut databases = new.all.to_vec();
        let running = &mut self.state.system.running;
        running.next_plugin = new.next_number;
        for (number, old) in installed.databases.iter().enumerate() {
            if databases[number].space != old.space {
                databases[number].since = moment.revision;
                databases[number].before = (old.space, old.since);
                self.collector.note_database(installed, number);
            }
            if !new.all.iter().any(|kept| kept.space == old.space) {
                running.dropping.push(Dropping::new(old.space));
            }
        }
        let mut record = installed.record.clone();
        self.instances.remove(&record.space);
        record.set_databases(databases);
        self.put_record(moment, record, Arc::clone(&installed.plugin));
        if planted::active(Bug::ForgetSwap) {
            let (key, row) = installed.record.row(&installed.name);
            self.state.layers.set(key, row, moment.revision);
        }
        let replaced = self.state.catalogue.get(&installed.name);
        Arc::clone(replaced.expect("the record was just set"))
    }
}

/// Subscribers get the payloads of typed topics as JSON. One that does not have its type is `null`, as a row is.
fn decode_payloads(schema: &Schema, events: &mut [Event], dates: Dates) {
    for event in events {
        if let Some(topic) = schema.topic_of(&event.topic) {
            let json = schema.value_json(&topic.payload, &event.payload, dates);
            event.payload = json.unwrap_or_default().to_string().into_bytes().into();
        }
    }
}

pub(super) fn overlay_is_full() -> Rejection {
    Rejection::new(
        RejectionCode::NoSpace,
        "too much was changed since the last checkpoint; try again after the next one",
    )
}
