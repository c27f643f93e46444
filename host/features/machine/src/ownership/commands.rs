//! Checks the calls that a machine with a recorder applies.

use std::sync::Arc;

use hostd_kernel::apply::Run;
use hostd_kernel::plugins::catalogue::Target;
use hostd_kernel::time::Moment;
use hostd_protocol::Outcome;
use serde_bytes::ByteBuf;

use super::reads::{CheckedCall, Checker, Logged};
use super::{Breach, OwnershipChecks};
use crate::Fault;
use crate::machine::Machine;
use crate::view::View;

impl Machine {
    /// Fills [`CallRecord::breaches`](crate::CallRecord::breaches) from now on, or no longer. Call it after [`Self::record`].
    pub fn check_ownership(&mut self, checks: Option<OwnershipChecks>) {
        if let Some(recorder) = &mut self.recorder {
            recorder.checker = checks.map(|checks| Checker {
                checks,
                pool: Arc::default(),
                running: None,
            });
        }
    }

    /// Keeps what is needed to check a call that is about to run.
    #[cold]
    pub(crate) fn begin_ownership_check(
        &mut self,
        moment: &Moment<'_>,
        target: &Target,
        run: &Run<'_>,
        arguments: &[ByteBuf],
    ) {
        let checker = self.recorder.as_mut().and_then(|it| it.checker.as_mut());
        let state = &self.kernel.state;
        if let Some(checker) = checker
            && (checker.checks).cover(&self.features.policy, target, run.principal)
        {
            let call = CheckedCall {
                target: target.clone(),
                database: run.database,
                identity: run.principal.to_owned(),
                claims: run.claims.cloned(),
                arguments: arguments.to_vec(),
                time: moment.now,
                logged: Some(Logged {
                    revision: moment.revision,
                    seed: *moment.seed,
                    unused_number: state.system.running.next_plugin,
                }),
            };
            checker.running = Some((View::new(&self.kernel, &self.features), call));
        }
    }

    /// The breaches of the call that has just ended. `sent` has its arguments as the client gave them.
    pub(crate) fn end_ownership_check(
        &mut self,
        sent: &[ByteBuf],
        outcome: &Outcome,
    ) -> Result<Vec<Breach>, Fault> {
        if let Some(checker) = self.recorder.as_mut().and_then(|it| it.checker.as_mut())
            && let Some((view, call)) = checker.running.take()
        {
            return view.ownership().breaches(
                &checker.checks,
                &checker.pool,
                &call,
                sent,
                Some(outcome),
            );
        }
        Ok(Vec::new())
    }
}
