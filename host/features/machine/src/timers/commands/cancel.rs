//! Cancels jobs for an operator, as the SDKs do for a plugin: the job's row and its timer go together.

use std::sync::Arc;

use hostd_kernel::plugins::migrations::in_space;
use hostd_kernel::time::{Moment, timers};
use hostd_protocol::timers::{JobCancellation, TIMERS_MAX, job_row, show_id};
use hostd_protocol::{Outcome, Rejection, RejectionCode, Reply, database};
use hostd_store::Writes;

use crate::Fault;
use crate::machine::Machine;

impl Machine {
    /// Cancels those of the named jobs that have not ended meanwhile. The reply is how many they were.
    pub(crate) fn cancel_jobs(
        &mut self,
        moment: &Moment<'_>,
        jobs: &JobCancellation,
    ) -> Result<Outcome, Fault> {
        let number = match self.kernel.state.catalogue.timer_numbers(&jobs.plugin) {
            Ok(databases) => databases[0].1,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let (plugin, _) = database::split(&jobs.plugin);
        let refuse = |code, problem: &str| {
            let message = format!("{problem}; see `hostctl timer list --pending {plugin}`");
            Ok(Err(Rejection::new(code, message)))
        };
        let owner = self.kernel.state.catalogue.by_timers(number);
        let Some((installed, database)) = owner.filter(|_| jobs.ids.len() <= TIMERS_MAX) else {
            let problem = format!("name at most {TIMERS_MAX} jobs of an installed plugin");
            return refuse(RejectionCode::InvalidArgument, &problem);
        };
        let installed = Arc::clone(installed);
        if self.kernel.state.writes_wait(installed.id) {
            return Ok(Err(installed.migrating()));
        }
        let (layers, mut writes, mut count) = (&self.kernel.state.layers, Writes::new(), 0);
        for id in &jobs.ids {
            let Some((row, token)) = job_row(id) else {
                let shown = show_id(&id[..id.len().min(100)]);
                let problem = format!("{shown} is no job, and only jobs can be cancelled");
                return refuse(RejectionCode::InvalidArgument, &problem);
            };
            let key = in_space(installed.databases[database as usize].space_of(row), row);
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
