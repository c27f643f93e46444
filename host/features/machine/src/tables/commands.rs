//! Applies an admin's write of rows, once: `write_rows` (idempotency key) or `import_rows` (mark) → `edit_rows` → `commit`.
//! The steps of a bulk change take the same way if they write to a table that is in use.

use std::sync::Arc;

use hostd_kernel::sessions::{Admission, CallIdentity};
use hostd_kernel::time::Moment;
use hostd_protocol::cluster_version::VERSION_TABLE_SPACES;
use hostd_protocol::rows::bulk::{BulkChange, Destination, Phase, Stepped};
use hostd_protocol::rows::write::{
    Mark, OUT_OF_ORDER, Order, Purpose, Step, Write, Written, at_row, rejection,
};
use hostd_protocol::{Once, Outcome, Rejection, Reply, database};
use hostd_store::encode;

use super::reads::edits::{Edited, Marks, NamedTable};
use crate::Fault;
use crate::bulk::commands::Next;
use crate::machine::record::changes;
use crate::machine::{Called, Machine};

impl Machine {
    #[hostd_planted::site("write-rows-twice")]
    pub(crate) fn write_rows(
        &mut self,
        moment: &Moment<'_>,
        principal: &str,
        write: &Write,
    ) -> Result<Outcome, Fault> {
        if let Purpose::Import(step) = write.purpose {
            return Ok(self
                .import_rows(moment, principal, write, step)?
                .map(Written::to_reply));
        }
        let edit = |machine: &mut Self| {
            let written = machine.edit_rows(moment, principal, write)?;
            Ok(written.map(Written::to_reply))
        };
        match write.once.clone().map(Once::Key) {
            Some(once) => self.run_once(&once, encode(write), principal, edit, |_| true),
            None => edit(self),
        }
    }

    /// Only the end of an action is recorded under its key, so each attempt before that is a further step.
    pub(crate) fn change_bulk(
        &mut self,
        moment: &Moment<'_>,
        principal: &str,
        change: &BulkChange,
    ) -> Result<Outcome, Fault> {
        let step = |machine: &mut Self| {
            let stepped = match machine.bulk(moment).step(change)? {
                Ok(Next::Reply(stepped)) => Ok(stepped),
                Ok(Next::Write(write, pending)) => {
                    let written = machine.edit_rows(moment, principal, &write)?;
                    machine.bulk(moment).resume(pending, written.map(drop))?
                }
                Err(rejection) => Err(rejection),
            };
            Ok(stepped.map(Stepped::to_reply))
        };
        let is_last =
            |it: &Reply| Stepped::from_reply(it).is_some_and(|it| it.phase == Phase::Done);
        let once = Once::Key(change.once.clone());
        self.run_once(&once, encode(change), principal, step, is_last)
    }

    /// Runs a command unless its idempotency key has an outcome. The key keeps a lasting rejection, or a reply that `is_last`.
    fn run_once(
        &mut self,
        once: &Once,
        content: Vec<u8>,
        principal: &str,
        run: impl FnOnce(&mut Self) -> Result<Outcome, Fault>,
        is_last: impl FnOnce(&Reply) -> bool,
    ) -> Result<Outcome, Fault> {
        let version = self.cluster_version();
        let identity = Some(CallIdentity::new(
            (None, ""),
            None,
            &[content.into()],
            version,
        ));
        let steady = self.kernel.state.system.running.steady;
        let (sessions, limits) = (&mut self.kernel.state.sessions, &self.kernel.state.limits);
        match sessions.admit(once, identity, principal, steady, limits) {
            Ok(Admission::Run) => {}
            Ok(Admission::Replay(outcome)) => return Ok(outcome),
            Err(rejection) => return Ok(Err(rejection)),
        }
        let outcome = run(self)?;
        let has_ended = match &outcome {
            Ok(reply) => is_last(reply),
            Err(rejection) => !rejection.code.is_for_now(),
        };
        if has_ended {
            let (sessions, limits) = (&mut self.kernel.state.sessions, &self.kernel.state.limits);
            sessions.record(once, identity, principal, &outcome, steady, limits);
        }
        Ok(outcome)
    }

    /// Writes a batch if it is the next one of its import. The outcome is that of all batches so far.
    fn import_rows(
        &mut self,
        moment: &Moment<'_>,
        principal: &str,
        write: &Write,
        step: Step,
    ) -> Result<Result<Written, Rejection>, Fault> {
        let name = write
            .parts
            .first()
            .map_or("", |it| database::split(&it.plugin).0);
        let Some(plugin) = self.kernel.state.catalogue.get(name).map(|it| it.id) else {
            // This refuses it.
            return self.edit_rows(moment, principal, write);
        };
        let mut marks = Marks::load(&self.kernel.state.layers)?;
        let mut mark = Mark::for_step(step, marks.take(plugin, step.id));
        match step.order(write.count(), mark.next) {
            Order::Next => {}
            Order::Repeated => return Ok(Ok(mark.written)),
            Order::Early | Order::Displaced => {
                let message = format!(
                    "this batch is not the next one of its import, which has {} rows so far; is the same import running twice?",
                    mark.next.from
                );
                return Ok(Err(rejection(OUT_OF_ORDER, message)));
            }
        }
        let written = match step.destination() {
            Destination::Staging if self.cluster_version() >= VERSION_TABLE_SPACES => {
                self.bulk(moment).stage_rows(write, step)?
            }
            _ => self.edit_rows(moment, principal, write)?,
        };
        Ok(written.map(|written| {
            (mark.next, mark.written.revision) = (step.after(write.count()), written.revision);
            mark.written.counts += written.counts;
            marks.save_with(plugin, mark, &mut self.kernel.state.layers, moment.revision);
            mark.written
        }))
    }

    pub(crate) fn edit_rows(
        &mut self,
        moment: &Moment<'_>,
        principal: &str,
        write: &Write,
    ) -> Result<Result<Written, Rejection>, Fault> {
        if let Some(skipped) = self.kernel.cursor.rejection() {
            return Ok(Err(skipped));
        }
        let catalogue = Arc::clone(&self.kernel.state.catalogue);
        let places = match NamedTable::all(&catalogue, write) {
            Ok(places) => places,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let mut plugins: Vec<_> = places.iter().map(|it| it.installed).collect();
        plugins.sort_by_key(|it| it.id);
        plugins.dedup_by_key(|it| it.id);
        if let Some(waiting) = plugins
            .iter()
            .find(|it| self.kernel.state.writes_wait(it.id))
        {
            return Ok(Err(waiting.migrating()));
        }
        let Edited {
            writes,
            mut checked,
            fuel,
            ..
        } = Edited::new(&mut self.kernel.state.layers, write, &places, 1)?;
        self.kernel.state.system.running.fuel += fuel;
        let recorded = plugins.iter().filter(|_| self.recorder.is_some());
        let recorded: Vec<_> = recorded.map(|it| (*it, changes(it, &writes))).collect();
        let overwritten = self
            .bulk(moment)
            .overwritten(write, &places, &writes, checked.counts)?;
        let users = self.changed_accounts(&plugins, &writes)?;
        let committed = match (checked.refused.pop(), write.purpose) {
            (None, _) => {
                match self
                    .bulk(moment)
                    .check_journal(write, places[0], overwritten.as_deref())
                {
                    Ok(()) => self.commit_rows(moment, &plugins, writes)?,
                    refused => refused,
                }
            }
            (Some((number, refusal)), Purpose::Import(step)) => {
                Err(at_row(step.from + number, refusal))
            }
            (Some((_, refusal)), _) if write.count() == 1 => Err(refusal),
            (Some((number, refusal)), _) => Err(at_row(number, refusal)),
        };
        if committed.is_ok() {
            self.log_out(moment, &users)?;
        }
        self.kernel.state.layers.forget_reads();
        if let (Ok(()), Purpose::Import(step)) = (&committed, write.purpose) {
            self.bulk(moment)
                .keep_overwritten(write, places[0], step, overwritten)?;
        }
        Ok(committed.map(|()| {
            let written = Written {
                revision: moment.revision,
                counts: checked.counts,
            };
            for (installed, changes) in recorded {
                if let Some(recorder) = &mut self.recorder {
                    recorder.changes = changes;
                }
                let called = Called::Rows {
                    verb: write.verb(),
                    subject: write.subject(),
                };
                self.record_call(
                    moment,
                    principal,
                    Some(installed),
                    called,
                    &Ok(written.to_reply()),
                    fuel,
                );
            }
            written
        }))
    }
}
