//! Cancels jobs for an operator, as the SDKs do for a plugin: the job's row and its timer go together.

use std::sync::Arc;

use hostd_protocol::timers::{job_row, show_id};
use hostd_protocol::{Outcome, Rejection, RejectionCode, Reply, TimerChange, database};
use hostd_store::Writes;

use crate::machine::Machine;
use crate::plugins::commands::convert::in_space;
use crate::time::moment::Moment;
use crate::{Fault, timers};

impl Machine {
    /// Cancels those of the named jobs that have not ended meanwhile. `number` is that of their timers. The reply is how
    /// many they were.
    pub(crate) fn cancel_jobs(
        &mut self,
        moment: &Moment<'_>,
        change: &TimerChange,
        number: u32,
    ) -> Result<Outcome, Fault> {
        let (plugin, _) = database::split(&change.plugin);
        let refuse = |code, problem: &str| {
            let message = format!("{problem}; see `hostctl timer list --pending {plugin}`");
            Ok(Err(Rejection::new(code, message)))
        };
        let (Some(ids), Some((installed, database))) =
            (&change.ids, self.state.catalogue.by_timers(number))
        else {
            return refuse(RejectionCode::InvalidArgument, "name the jobs to cancel");
        };
        let installed = Arc::clone(installed);
        if self.state.writes_wait(installed.id) {
            return Ok(Err(installed.migrating()));
        }
        let (layers, mut writes, mut count) = (&self.state.layers, Writes::new(), 0);
        for id in ids {
            let Some((row, token)) = job_row(id) else {
                let shown = show_id(&id[..id.len().min(100)]);
                let problem = format!("{shown} is no job, and only jobs can be cancelled");
                return refuse(RejectionCode::InvalidArgument, &problem);
            };
            let key = in_space(installed.databases[database as usize].space, row);
            // With another token, the job has ended and was started anew.
            let stored = layers.get_with(&writes, &key)?;
            if stored.is_some_and(|stored| stored.starts_with(token)) {
                timers::cancel(layers, &mut writes, number, id)?;
                writes.insert(key, None);
                count += 1;
            }
        }
        if count == 0 {
            return refuse(RejectionCode::NotFound, "these jobs have ended already");
        }
        // The recorder would give these writes to the next call.
        let recorder = self.recorder.take();
        let committed = self.commit_rows(moment, &[&*installed], writes);
        self.recorder = recorder;
        Ok(committed?.map(|()| Reply::Integer(count)))
    }
}
