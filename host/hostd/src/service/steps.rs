//! Reads in steps: several calls that see one state, while writes go on.

use std::sync::Arc;

use hostd_gateway::Caller;
use hostd_machine::QueryTime;
use hostd_protocol::{Call, CallError, FailureCode, Reply};
use tokio::time::Instant;

use super::calls::{Query, no_answer};
use super::{Service, TIMEOUT_MAX, failure};

impl Service {
    /// See [`hostd_gateway::Service::read_in_steps`].
    pub(crate) async fn read_steps(
        &self,
        caller: &Caller,
        first: Call,
        mut next: impl FnMut(Result<Reply, CallError>) -> Result<Option<Call>, CallError>,
    ) -> Result<(), CallError> {
        // The disk cannot reuse what the view may still read, so the time is limited.
        let deadline = Instant::now() + TIMEOUT_MAX;
        // All steps see the time of this entry, so no key expires between them.
        self.replica.log_time(deadline).await?;
        let view = self.views.latest();
        let mut step = Some(first);
        while let Some(call) = step {
            if Instant::now() > deadline {
                let message = "this read takes too long; ask for less at a time";
                return Err(failure(FailureCode::Timeout, message));
            }
            let query = Query {
                principal: &caller.identity,
                from: caller.network(),
                call: &call,
                deadline,
            };
            let found = query.run(QueryTime::OfView, || Arc::clone(&view), &self.long_queries);
            let outcome = found.await?.ok_or_else(no_answer)?.outcome;
            step = next(outcome.map_err(CallError::from))?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}
